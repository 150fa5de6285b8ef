//! The format of the lines that this process logs. A node chooses one, and tools keep their short messages.

use ottla_text::calendar;
use ottla_text::json::Json;
use std::fmt::{Display, Write};
use std::sync::OnceLock;
use tracing::Level;

/// The source of lines that belong to no module.
const PROGRAM: &str = "ottla";

static IS_JSON: OnceLock<bool> = OnceLock::new();

/// Makes this process log like a node. Only the first call counts.
pub fn choose(is_json: bool) {
    IS_JSON.get_or_init(|| is_json);
}

/// One line of the log.
pub struct Line {
    pub level: Level,
    pub target: String,
    pub message: String,
    /// The first one should name what the line is about.
    pub fields: Vec<(&'static str, Json)>,
}

impl Line {
    pub fn new(level: Level, target: impl Display, message: impl Display) -> Line {
        Line {
            level,
            target: target.to_string(),
            message: message.to_string(),
            fields: Vec::new(),
        }
    }

    /// The line with the current time, in the format of this process.
    pub fn format(&self) -> String {
        let time = calendar::rfc_3339(crate::date());
        if IS_JSON.get() == Some(&true) {
            self.as_json(&time)
        } else {
            self.as_text(&time)
        }
    }

    fn as_text(&self, time: &str) -> String {
        let mut text = format!("{time} {:>5} {}: {}", self.level, self.target, self.message);
        let is_plain = |letter: char| letter.is_ascii_graphic() && !matches!(letter, '"' | '=' | '\\');
        for (name, value) in &self.fields {
            // Without quotes, a client could add fields to its name. Writing to a string cannot fail.
            let _ = match value {
                Json::Text(value) if !value.is_empty() && value.chars().all(is_plain) => {
                    write!(text, " {name}={value}")
                }
                Json::Text(value) => write!(text, " {name}={value:?}"),
                value => write!(text, " {name}={value}"),
            };
        }
        text
    }

    fn as_json(&self, time: &str) -> String {
        let head = [
            ("timestamp", Json::text(time)),
            ("level", Json::text(self.level.as_str())),
            ("target", Json::text(&self.target)),
            ("message", Json::text(&self.message)),
        ];
        let fields = head.into_iter().chain(self.fields.iter().cloned());
        Json::Object(fields.map(|(name, value)| (name.to_owned(), value)).collect()).to_string()
    }
}

/// A warning from code that may run before the log has started, or in a tool.
pub fn warning(message: impl Display) -> String {
    match IS_JSON.get() {
        Some(_) => Line::new(Level::WARN, PROGRAM, message).format(),
        None => format!("{PROGRAM}: warning: {message}"),
    }
}

/// A line that scripts wait for, or the last words of the program. Only JSON changes it.
pub fn verbatim(level: Level, message: impl Display) -> String {
    match IS_JSON.get() {
        Some(true) => Line::new(level, PROGRAM, message).format(),
        _ => message.to_string(),
    }
}

pub fn failure(message: impl Display) -> String {
    verbatim(Level::ERROR, message)
}
