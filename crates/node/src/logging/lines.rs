//! Writes log messages to standard error, one line each.

use crate::logging::{ADMIN, AUTHORIZER, GROUPS, Levels, RECOVERY, REQUESTS};
use arc_swap::ArcSwap;
use ottla_system as system;
use ottla_system::log_format::Line;
use ottla_system::log_limit::{RETENTION, Statement};
use ottla_system::standard_error;
use ottla_text::json::Json;
use std::fmt::Debug;
use std::sync::Arc;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// Longest message and longest value of a field, in bytes. Clients may use names of 32 KiB, and a few lines with such
/// names would leave no room for other messages.
const MAX_MESSAGE_LENGTH: usize = 4_000;
const MAX_VALUE_LENGTH: usize = 1_000;

/// How many similar lines one cause may have before they are summed up.
const MAX_SIMILAR_LINES: usize = 10;
/// The same for changes, refusals and rebalances, of which a script or a deployment causes many.
const MAX_SIMILAR_CHANGES: usize = 100;
/// A broker with many partitions may take minutes to recover, so those lines are summed up for a minute.
const RECOVERY_WINDOWS: usize = 6;
/// Retention deletes segments all the time, so each topic has one line and one summary in five minutes.
const RETENTION_WINDOWS: usize = 30;

/// Crates whose modules would mean little without the name of the crate.
const NAMED_CRATES: [&str; 5] = ["format", "http", "page", "system", "tls"];

/// Filters log messages by these levels, and writes them.
pub struct Lines(pub Arc<ArcSwap<Levels>>);

impl<S: Subscriber> Layer<S> for Lines {
    /// The default `register_callsite` would not know that a statement is off, and ask each time.
    fn register_callsite(&self, about: &'static Metadata<'static>) -> Interest {
        if self.is_enabled(about) {
            Interest::always()
        } else {
            Interest::never()
        }
    }

    fn enabled(&self, about: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.is_enabled(about)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.0.load().0.values().max().copied()
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // Its tasks see each other disappear, which is no news.
        if system::is_killed() {
            return;
        }
        let about = event.metadata();
        let mut line = Line::new(*about.level(), without_crate(about.target()), "");
        event.record(&mut Fields(&mut line));
        if line.target == REQUESTS || self.0.load().of(&line.target) >= Level::DEBUG {
            return standard_error::write_line(&line.format());
        }
        let (max_lines, max_total_lines, windows) = match (about.name(), line.target.as_str()) {
            (RETENTION, _) => (1, 2 * MAX_SIMILAR_LINES, RETENTION_WINDOWS),
            (RECOVERY, _) => (MAX_SIMILAR_LINES, 2 * MAX_SIMILAR_LINES, RECOVERY_WINDOWS),
            (_, ADMIN | AUTHORIZER | GROUPS) => (MAX_SIMILAR_CHANGES, 2 * MAX_SIMILAR_CHANGES, 1),
            _ => (MAX_SIMILAR_LINES, 2 * MAX_SIMILAR_LINES, 1),
        };
        let statement = Statement {
            id: std::ptr::from_ref(about).addr(),
            max_lines,
            max_total_lines,
            windows,
            // Each of these changes has cost a record in the metadata log, and needs the rights of an administrator.
            is_audited: line.target == ADMIN
                && about
                    .module_path()
                    .is_some_and(|path| path.ends_with("events::controller")),
        };
        standard_error::write_limited(statement, line);
    }
}

impl Lines {
    fn is_enabled(&self, about: &Metadata<'_>) -> bool {
        self.0.load().of(&without_crate(about.target())) >= *about.level()
    }
}

/// Copies the message and the fields of an event into a line.
struct Fields<'a>(&'a mut Line);

impl Visit for Fields<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => self.0.message = shortened(value, MAX_MESSAGE_LENGTH),
            name => self
                .0
                .fields
                .push((name, Json::Text(shortened(value, MAX_VALUE_LENGTH)))),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.fields.push((field.name(), Json::number(value)));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.fields.push((field.name(), Json::number(value)));
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        if value.is_finite() {
            self.0.fields.push((field.name(), Json::number(value)));
        } else {
            self.record_debug(field, &value);
        }
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.fields.push((field.name(), Json::Bool(value)));
    }
}

pub(super) fn shortened(text: &str, max: usize) -> String {
    if text.len() <= max {
        return text.to_owned();
    }
    let start = String::from_utf8_lossy(&text.as_bytes()[..max]);
    format!("{start}... ({} bytes)", text.len())
}

/// Names modules as if the program was one crate, so that people can search for a name wherever the code lies:
/// `ottla::net` instead of `ottla_node::net`.
pub fn without_crate(target: &str) -> String {
    match target.strip_prefix("ottla_").and_then(|rest| rest.split_once("::")) {
        Some((name, inside)) if NAMED_CRATES.contains(&name) => format!("ottla::{name}::{inside}"),
        Some((_, inside)) => format!("ottla::{inside}"),
        None => target.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_the_module_but_not_its_crate() {
        for (target, expected) in [
            ("ottla_a::net", "ottla::net"),
            ("rustls::client", "rustls::client"),
            ("ottla_tls::stores", "ottla::tls::stores"),
            ("ottla::cli", "ottla::cli"),
        ] {
            assert_eq!(without_crate(target), expected);
        }
    }
}
