//! Failures after which a tool carries on, such as one group of three that cannot be deleted.
//!
//! The functions differ only in what they do in Kafka's style, where no such failure changes the exit code. In Ottla's
//! style, each prints the message to standard error, and the tool exits with 1 when it has finished.

use crate::{date, print_error, print_line, style};
use ottla_system as system;
use ottla_system::locks::Mutex;
use std::fmt::Display;

/// The last message in Ottla's style.
static LAST: Mutex<Option<String>> = Mutex::new(None);

/// Kafka's tool prints this failure to standard error.
pub fn report(message: impl Display) {
    if style::is_kafka() {
        print_error(message);
    } else {
        report_as_ottla(message);
    }
}

/// Kafka's tool prints this failure to standard output.
pub fn report_openly(message: impl Display) {
    if style::is_kafka() {
        print_line(message);
    } else {
        report_as_ottla(message);
    }
}

/// Kafka's tool logs this failure. `logger` is the Java class that the line names as its source.
pub fn log(logger: &str, message: impl Display) {
    if style::is_kafka() {
        let time = date::format(system::date(), date::LOG).unwrap_or_default();
        print_error(format_args!("[{time}] ERROR {message} ({logger})"));
    } else {
        report_as_ottla(message);
    }
}

/// Kafka's tool does not print this failure, or shows it as a part of its result.
pub fn report_as_ottla(message: impl Display) {
    if style::is_kafka() {
        return;
    }
    let message = message.to_string();
    let mut last = LAST.lock();
    // A producer may fail for thousands of records in the same way.
    if last.as_ref() != Some(&message) {
        print_error(format_args!("ottla: {}", message.trim()));
        *last = Some(message);
    }
}

/// Returns true if a failure was reported in Ottla's style.
pub fn any() -> bool {
    LAST.lock().is_some()
}
