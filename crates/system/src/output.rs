//! Standard output. A closed terminal is not an error.

use crate::line_writer::LineWriter;
use crate::{log_format, standard_error};
use std::fmt::Display;
use std::io;
use std::io::Write;
use std::time::Duration;

static OUTPUT: LineWriter = LineWriter::new("standard-output", rustix::stdio::stdout, || None);

/// Maximum time for which an ending process waits for a slow reader.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// Writes a line and waits for the reader. Unlike `println!`, it does not panic if the reader has gone.
pub fn print_line(line: impl Display) {
    let _ = writeln!(io::stdout(), "{line}");
}

/// Writes a line without waiting for the reader, so that a slow terminal does not delay a node's clients.
pub fn announce(line: impl Display) {
    let line = log_format::verbatim(tracing::Level::INFO, line);
    OUTPUT.leave(format!("{line}\n").into_bytes(), 0);
}

/// Writes a line to standard error.
pub fn print_error(line: impl Display) {
    let _ = writeln!(io::stderr(), "{line}");
}

pub fn print_warning(message: impl Display) {
    print_error(log_format::warning(message));
}

/// Called before the process ends. Waits until all lines are written, as long as they are being read.
pub fn finish() {
    OUTPUT.finish(FINISH_TIMEOUT);
    standard_error::finish(FINISH_TIMEOUT);
}
