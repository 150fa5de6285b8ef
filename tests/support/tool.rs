//! Runs the program as a tool. Command lines are split at spaces.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

const PROGRAM: &str = env!("CARGO_BIN_EXE_ottla");

/// The exit code and the output of a tool.
#[derive(Debug)]
pub struct Ran {
    pub code: Option<i32>,
    pub output: String,
    pub errors: String,
}

pub fn command(line: &str) -> Command {
    let mut command = Command::new(PROGRAM);
    command.args(line.split_whitespace());
    command
}

pub fn run(line: &str) -> Ran {
    finish(command(line), "")
}

/// Runs a tool for the broker at this port, checks that it succeeds, and returns its output.
#[track_caller]
pub fn ask(port: u16, line: &str) -> String {
    feed(port, line, "")
}

/// Like `ask`, with this standard input.
#[track_caller]
pub fn feed(port: u16, line: &str, input: &str) -> String {
    let ran = finish(command(&format!("{line} --bootstrap-server 127.0.0.1:{port}")), input);
    assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
    ran.output
}

/// Writes the settings to `file`, and formats the log dirs that they name.
#[track_caller]
pub fn format(file: &Path, settings: &str, options: &str) {
    std::fs::write(file, settings).unwrap();
    let mut command = command(&format!("storage format {options} -c"));
    command.arg(file);
    let ran = finish(command, "");
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

pub fn finish(mut command: Command, input: &str) -> Ran {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program can be run");
    // With wrong arguments the program exits before it reads its input.
    let written = child.stdin.take().unwrap().write_all(input.as_bytes());
    let done = child.wait_with_output().unwrap();
    assert!(written.is_ok() || !done.status.success(), "{written:?}: {done:?}");
    Ran {
        code: done.status.code(),
        output: String::from_utf8_lossy(&done.stdout).into_owned(),
        errors: String::from_utf8_lossy(&done.stderr).into_owned(),
    }
}
