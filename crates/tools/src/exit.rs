//! How a tool ends early: its last message and its exit code.

use crate::{failures, style};
use ottla_client::client::failure::ClientError;
use ottla_config::keys;
use std::process::ExitCode;

/// The release of Apache Kafka whose tools these correspond to.
const VERSION: &str = "4.3.1";

/// Last message and exit code of a tool. Tools return it as their error, also for the help and the version, so that `?`
/// ends them from anywhere. Nothing is printed until `report` is called.
///
/// In Ottla's style, every error goes to standard error with an exit code other than 0, whatever Kafka's tool does.
#[derive(Debug, PartialEq, Eq)]
pub struct ToolExit {
    code: u8,
    /// Text for standard output.
    output: Option<String>,
    /// Text for standard error.
    error: Option<String>,
}

impl ToolExit {
    /// Prints an error to standard error. The exit code is 1.
    pub fn failed(error: impl ToString) -> ToolExit {
        ToolExit {
            code: 1,
            output: None,
            error: Some(error.to_string()),
        }
    }

    /// An error that Kafka's tool prints to standard output. The exit code is 1.
    pub fn failed_openly(error: impl Into<String>) -> ToolExit {
        if style::is_kafka() {
            ToolExit::told(error).with_code(1)
        } else {
            ToolExit::failed(error.into())
        }
    }

    /// An error that Kafka's tool prints to standard output, and after which it exits with 0.
    pub fn failed_with_success(error: impl Into<String>) -> ToolExit {
        if style::is_kafka() {
            ToolExit::told(error)
        } else {
            ToolExit::failed(error.into())
        }
    }

    /// The line with which Kafka's tool sums up the failures that it has reported. The exit code is 1.
    pub fn summary(error: impl ToString) -> ToolExit {
        if style::is_kafka() {
            ToolExit::failed(error)
        } else {
            ToolExit::with(1)
        }
    }

    pub fn with_code(self, code: u8) -> ToolExit {
        ToolExit { code, ..self }
    }

    /// Prints nothing more and exits with this code.
    pub fn with(code: u8) -> ToolExit {
        ToolExit {
            code,
            output: None,
            error: None,
        }
    }

    /// Prints a text to standard output. The exit code is 0.
    pub fn told(output: impl Into<String>) -> ToolExit {
        ToolExit {
            code: 0,
            output: Some(output.into()),
            error: None,
        }
    }

    /// The answer to `--version`. It is Kafka's version, not that of this program.
    pub fn version() -> ToolExit {
        ToolExit::told(VERSION)
    }

    /// The message, for a tool that prints it differently.
    pub fn into_text(self) -> String {
        self.error.or(self.output).unwrap_or_default()
    }

    /// Prints the message and returns the exit code.
    pub fn report(self) -> ExitCode {
        let meant = self
            .output
            .iter()
            .chain(&self.error)
            .find_map(|text| meant_topic_config(text));
        if let Some(output) = self.output {
            crate::print_line(output);
        }
        if let Some(error) = self.error {
            failures::report(error);
        }
        if let Some(meant) = meant {
            crate::print_error(format!("{}: did you mean {meant}?", style::wording("ottla", "hint")));
        }
        ExitCode::from(self.code)
    }
}

/// The broker cannot suggest this itself, because its message must be Kafka's.
fn meant_topic_config(message: &str) -> Option<&'static str> {
    let name = message.split_once("Unknown topic config name: ")?.1.lines().next()?;
    keys::closest(name, keys::topic::TOPIC.iter().map(|key| key.name))
}

/// Exit code of a process that was ended by a signal, as shells report it.
pub fn by_signal(number: u8) -> u8 {
    128 + number
}

impl From<ClientError> for ToolExit {
    fn from(failure: ClientError) -> ToolExit {
        ToolExit::failed(style::reason(&failure))
    }
}
