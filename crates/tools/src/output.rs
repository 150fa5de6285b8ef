//! `--output json`, an option that Kafka's tools do not have. `docs/reference/tools.md` lists the fields.
//!
//! With it, standard output has one JSON array and nothing else. Errors go to standard error and set the exit code to
//! 1, even where Kafka's tool prints them to standard output or exits with 0.

use crate::exit::ToolExit;
use crate::options::Options;
use crate::print_line;
use crate::usage::{OptionDeclaration, option};
use ottla_text::json::Json;
use std::fmt::Display;

pub const OPTION: OptionDeclaration = option("--output <text|json>", "With json, print one JSON array").only_in_ottla();

/// How a tool prints its result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Output {
    /// Like Kafka's tool.
    Text,
    Json,
}

impl Output {
    /// Reads `--output`. JSON is refused together with the actions in `without`, which have no result to print.
    pub fn read(options: &Options, without: &[&str]) -> Result<Output, ToolExit> {
        match options.text(OPTION.bare_name())? {
            None | Some("text") => Ok(Output::Text),
            Some("json") => match without.iter().find(|action| options.has(action)) {
                Some(action) => Err(ToolExit::failed(format!(
                    "--output json cannot be used with --{action}"
                ))),
                None => Ok(Output::Json),
            },
            Some(other) => Err(ToolExit::failed(format!(
                "--output must be text or json, not '{other}'"
            ))),
        }
    }

    /// Returns the way in which a tool ends after this error.
    pub fn failure(self, ended: ToolExit) -> ToolExit {
        match self {
            Output::Text => ended,
            Output::Json => ToolExit::failed(ended.into_text().trim_start()),
        }
    }
}

/// Prints the result.
pub fn print(entries: impl IntoIterator<Item = Json>) {
    print_line(list(entries));
}

pub fn list(entries: impl IntoIterator<Item = Json>) -> Json {
    Json::List(entries.into_iter().collect())
}

pub fn numbers(numbers: &[i32]) -> Json {
    list(numbers.iter().map(Json::number))
}

pub fn number_or_null(number: Option<impl Display>) -> Json {
    number.map_or(Json::Null, Json::number)
}

pub fn text_or_null(text: Option<&str>) -> Json {
    text.map_or(Json::Null, Json::text)
}
