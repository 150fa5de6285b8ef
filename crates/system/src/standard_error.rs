//! Standard error: log lines and panic messages, in the order in which they occur.

use crate::line_writer::LineWriter;
use crate::locks::Mutex;
use crate::log_format::{Line, failure};
use crate::log_limit::{LogLimit, Statement};
use std::backtrace::{Backtrace, BacktraceStatus};
use std::cell::Cell;
use std::fmt::Write;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::PanicHookInfo;
use std::thread;
use std::time::{Duration, Instant};

static ERRORS: LineWriter = LineWriter::new("standard-error", rustix::stdio::stderr, write_due_summaries);
static LIMIT: Mutex<LogLimit> = Mutex::new(LogLimit::new());

thread_local! {
    /// Number of the client that causes the current log lines of this thread; 0 for this process itself.
    static CAUSE: Cell<u64> = const { Cell::new(0) };
}

/// Runs a function whose log messages a client has caused. If there are too many messages, those of this client are
/// left out, and not those of others.
pub fn caused_by<T>(client: impl Hash, act: impl FnOnce() -> T) -> T {
    let mut hasher = DefaultHasher::new();
    client.hash(&mut hasher);
    let before = CAUSE.replace(hasher.finish());
    let done = act();
    CAUSE.set(before);
    done
}

/// How long a panicking thread waits until its message is written.
const PANIC: Duration = Duration::from_secs(1);

/// Writes a message as a single line. Control characters are escaped, because names in messages come from clients,
/// who could otherwise forge log lines.
pub fn write_line(message: &str) {
    let mut line = String::with_capacity(message.len() + 1);
    for letter in message.chars() {
        // Other characters than `\n` can also end a line, for example a zero byte in the systemd journal.
        if letter < ' ' {
            line.extend((letter as u8).escape_ascii().map(char::from));
        } else if letter.is_control() || matches!(letter, '\u{2028}' | '\u{2029}') {
            // JSON leaves these as they are, and understands this notation. Writing to a string cannot fail.
            let _ = write!(line, "\\u{:04x}", u32::from(letter));
        } else {
            line.push(letter);
        }
    }
    line.push('\n');
    ERRORS.leave(line.into_bytes(), CAUSE.get());
}

/// Writes a line, unless its statement has logged too many. Then it becomes part of a summary.
pub fn write_limited(statement: Statement, line: Line) {
    // A simulation has no thread that would end a window.
    if cfg!(simulation) {
        return write_line(&line.format());
    }
    let admitted = LIMIT.lock().admit(Instant::now(), statement, CAUSE.get(), line);
    admitted.iter().for_each(|line| write_line(&line.format()));
}

/// Returns when to call it again.
fn write_due_summaries() -> Option<Duration> {
    let is_due = LIMIT.lock().window_end()? <= Instant::now();
    if is_due {
        write_summaries(false);
    }
    Some(LIMIT.lock().window_end()?.saturating_duration_since(Instant::now()))
}

fn write_summaries(is_last: bool) {
    let summaries = LIMIT.lock().end_window(Instant::now(), is_last);
    summaries.iter().for_each(|line| write_line(&line.format()));
}

/// Waits until everything is written, but at most for `max`, and only while the reader keeps reading.
pub fn finish(max: Duration) {
    write_summaries(true);
    ERRORS.finish(max);
}

/// Writes panic messages to the log from now on. The panicking thread waits until its message is written, because the
/// process may end right after it.
pub fn log_panics() {
    std::panic::set_hook(Box::new(|panic: &PanicHookInfo<'_>| {
        let thread = thread::current();
        let name = thread.name().unwrap_or("without a name");
        // Replace line breaks, so that the message is one line.
        write_line(&failure(format!("ottla: thread {name} {panic}").replace('\n', " ")));
        let trace = Backtrace::capture();
        if trace.status() == BacktraceStatus::Captured {
            trace.to_string().lines().for_each(|line| write_line(&failure(line)));
        }
        finish(PANIC);
    }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    /// Environment variable that marks the child process of this test.
    const DIES: &str = "OTTLA_TEST_DIES";

    struct PanicsAgain;

    impl Drop for PanicsAgain {
        fn drop(&mut self) {
            panic!("the second");
        }
    }

    #[test]
    fn messages_before_a_panic_are_written_even_if_the_process_dies() {
        if std::env::var_os(DIES).is_some() {
            log_panics();
            (0..1000).for_each(|number| write_line(&format!("told {number}")));
            let _dropped = PanicsAgain;
            panic!("the first\nottla: error: forged");
        }
        let name = thread::current().name().unwrap().to_owned();
        let mut dying = Command::new(std::env::current_exe().unwrap());
        let died = dying.args(["--exact", &name]).env(DIES, "").output().unwrap();
        assert_eq!(died.status.code(), None, "it was a signal");
        let said = String::from_utf8(died.stderr).unwrap();
        let mut lines = said.lines();
        for number in 0..1000 {
            assert_eq!(lines.next(), Some(format!("told {number}").as_str()));
        }
        let mut next = |text: &str| lines.find(|line| line.contains(text)).unwrap();
        assert!(next("panicked at crates/system/src/standard_error.rs").contains("the first"));
        next("the second");
        assert!(!said.lines().any(|line| line.starts_with("ottla: error")), "{said}");
    }
}
