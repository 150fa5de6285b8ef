//! Writes log messages to standard error, one line each.

use ottla_system as system;
use ottla_system::{log_format, standard_error};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};
use tracing_subscriber::layer::{Context, Layer};

/// Longest message, in bytes. Clients may use names of 32 KiB, and a few lines with such names would leave no room for
/// other messages.
const MAX_LENGTH: usize = 4_000;

/// Crates whose modules would mean little without the name of the crate.
const NAMED_CRATES: [&str; 4] = ["http", "page", "system", "tls"];

/// Receives the log messages that have passed the filter.
pub struct Lines;

impl<S: Subscriber> Layer<S> for Lines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // Its tasks see each other disappear, which is no news.
        if system::is_killed() {
            return;
        }
        let mut message = String::new();
        // After an error, the text so far is still worth logging.
        let _ = DefaultFields::new().format_fields(Writer::new(&mut message), event);
        if message.len() > MAX_LENGTH {
            let start = String::from_utf8_lossy(&message.as_bytes()[..MAX_LENGTH]);
            message = format!("{start}... ({} bytes)", message.len());
        }
        let about = event.metadata();
        standard_error::write_line(&log_format::line(
            *about.level(),
            &without_crate(about.target()),
            &message,
        ));
    }
}

/// Names modules as if the program was one crate, so that people can search for a name wherever the code lies:
/// `ottla::net` instead of `ottla_node::net`.
fn without_crate(target: &str) -> String {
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
