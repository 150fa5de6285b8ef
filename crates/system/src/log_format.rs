//! The format of the lines that this process logs. A node chooses one, and tools keep their short messages.

use ottla_text::calendar;
use ottla_text::json::Json;
use std::fmt::Display;
use std::sync::OnceLock;
use tracing::Level;

/// The source of lines that belong to no module.
const PROGRAM: &str = "ottla";

static IS_JSON: OnceLock<bool> = OnceLock::new();

/// Makes this process log like a node. Only the first call counts.
pub fn choose(is_json: bool) {
    IS_JSON.get_or_init(|| is_json);
}

pub fn line(level: Level, target: &str, message: &str) -> String {
    let time = calendar::rfc_3339(crate::date());
    if IS_JSON.get() != Some(&true) {
        return format!("{time} {level:>5} {target}: {message}");
    }
    let fields = [
        ("timestamp", &*time),
        ("level", level.as_str()),
        ("target", target),
        ("message", message),
    ];
    let object = Json::Object(fields.map(|(key, value)| (key.to_owned(), Json::text(value))).into());
    // JSON allows this control character, but `write_line` would escape it in another notation.
    object.to_string().replace('\x7f', "\\u007f")
}

/// A warning from code that may run before the log has started, or in a tool.
pub fn warning(message: impl Display) -> String {
    match IS_JSON.get() {
        Some(_) => line(Level::WARN, PROGRAM, &message.to_string()),
        None => format!("{PROGRAM}: warning: {message}"),
    }
}

/// A line that scripts wait for, or the last words of the program. Only JSON changes it.
pub fn verbatim(level: Level, message: impl Display) -> String {
    match IS_JSON.get() {
        Some(true) => line(level, PROGRAM, &message.to_string()),
        _ => message.to_string(),
    }
}

pub fn failure(message: impl Display) -> String {
    verbatim(Level::ERROR, message)
}
