//! A line on the terminal that shows how far long work is. Pipes and files never get it.
//!
//! Tools print through `print_line` and `print_error` of this module, which erase the line first.

use crate::failures;
use ottla_system as system;
use std::fmt::Display;
use std::io;
use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns to the start of the line and erases it.
const ERASE: &str = "\r\x1b[K";

static IS_SHOWN: AtomicBool = AtomicBool::new(false);

/// Whether a person sees both standard output and standard error.
pub fn is_watched() -> bool {
    io::stdout().is_terminal() && io::stderr().is_terminal()
}

/// Shows this text in place of the previous one. It should be short, because a line that wraps cannot be erased.
pub fn show(text: impl Display) {
    if is_watched() {
        IS_SHOWN.store(true, Ordering::Relaxed);
        let _ = io::stderr().write_all(format!("{ERASE}{text}").as_bytes());
    }
}

/// Removes the line, if it is shown.
pub fn erase() {
    if IS_SHOWN.swap(false, Ordering::Relaxed) {
        let _ = io::stderr().write_all(ERASE.as_bytes());
    }
}

/// Writes a line to standard output.
pub fn print_line(line: impl Display) {
    erase();
    // A reader that has closed the pipe, such as `head`, has all that it wants.
    if let Err(error) = writeln!(io::stdout(), "{line}")
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        failures::report_as_ottla(format_args!("Cannot write the output: {error}"));
    }
}

/// Writes a line to standard error.
pub fn print_error(line: impl Display) {
    erase();
    system::print_error(line);
}
