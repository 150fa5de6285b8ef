//! Reads properties for tools, from files and from `key=value` arguments.

use crate::exit::ToolExit;
use crate::java_exceptions::no_such_file;
use crate::options::Options;
use ottla_config::providers::expand;
use ottla_config::{Properties, properties};
use ottla_security::config_providers;
use std::io;

/// Reads a client's properties, and resolves the variables of its config providers.
pub fn in_file(file: &str) -> Result<Properties, ToolExit> {
    expand(&as_written(file)?, config_providers::open).map_err(ToolExit::failed)
}

/// Reads a properties file.
pub fn as_written(file: &str) -> Result<Properties, ToolExit> {
    let text = std::fs::read_to_string(file).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => ToolExit::failed(no_such_file(file)),
        _ => ToolExit::failed(format!("{file}: {error}")),
    })?;
    properties::parse(&text)
        .map_err(|wrong| ToolExit::failed(format!("{file}: malformed \\uxxxx encoding in line {}", wrong.line)))
}

/// Parses arguments like `key=value`. A key alone has an empty value.
pub fn from_arguments(words: &[&str]) -> Properties {
    let pairs = words.iter().map(|word| word.split_once('=').unwrap_or((word, "")));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Reads the properties from a file, if the option `file` is given, and adds those from the option `words`.
pub fn given(options: &Options, file: &str, words: &str) -> Result<Properties, ToolExit> {
    let mut all = match options.text(file)? {
        Some(file) => in_file(file)?,
        None => Properties::new(),
    };
    all.extend(from_arguments(&options.texts(words)));
    Ok(all)
}

/// Sets the property `key`. The option wins over a value that is already there, and the default `default` is used if
/// there is neither. If the default is a number, the option must be a number, too.
pub fn merge(
    properties: &mut Properties,
    key: &str,
    options: &Options,
    option: &str,
    default: &str,
) -> Result<(), ToolExit> {
    if default.parse::<u64>().is_ok() {
        options.parsed::<i64>(option)?;
    }
    match options.text(option)? {
        Some(text) => drop(properties.insert(key.to_owned(), text.to_owned())),
        None => drop(properties.entry(key.to_owned()).or_insert_with(|| default.to_owned())),
    }
    Ok(())
}
