//! Parses the command lines of most Kafka tools.
//!
//! The tool's `Usage` says which options there are, and which have a value. The tool itself checks for missing options
//! and those that exclude each other, because each of Kafka's tools does that in its own order and words.
//!
//! Kafka parses these command lines with the library jopt-simple, whose messages are matched here. Names are passed
//! without their dashes: `options.text("topic")`. Tools that have commands use `commands.rs` instead.

use crate::exit::ToolExit;
use crate::style::{self, wording};
use crate::usage::{OptionDeclaration, Usage, Value};
use ottla_config::voters::parse_address;
use std::fmt::Display;
use std::str::FromStr;

/// A parsed command line.
pub struct Options {
    usage: &'static Usage,
    /// The options in the order of the command line: the name, and the value if there is one.
    given: Vec<(&'static str, Option<String>)>,
    /// Words that belong to no option.
    pub others: Vec<String>,
}

impl Options {
    /// Parses the command line. One dash is as good as two, and words after `--` belong to no option. Fails for an
    /// unknown option or a missing value, in the words of Kafka's tools.
    pub fn parse(usage: &'static Usage, arguments: &[String]) -> Result<Options, ToolExit> {
        let mut options = Options {
            usage,
            given: Vec::new(),
            others: Vec::new(),
        };
        let mut arguments = arguments.iter();
        while let Some(word) = arguments.next() {
            match word.as_str() {
                "--" => options.others.extend(arguments.by_ref().cloned()),
                "-" => options.others.push(word.clone()),
                _ => match word.strip_prefix("--").or_else(|| word.strip_prefix('-')) {
                    Some(option) => options.take(option, &mut arguments)?,
                    None => options.others.push(word.clone()),
                },
            }
        }
        Ok(options)
    }

    /// Like `parse`, for tools that print the help after an error.
    pub fn parse_or_explain(usage: &'static Usage, arguments: &[String]) -> Result<Options, ToolExit> {
        Options::parse(usage, arguments).map_err(|wrong| explained(usage, wrong.into_text()))
    }

    /// Reads one option, given without its dashes. Its value follows after `=`, or is taken from `rest`.
    fn take(&mut self, option: &str, rest: &mut std::slice::Iter<'_, String>) -> Result<(), ToolExit> {
        let (name, attached) = match option.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (option, None),
        };
        let declared = self.declared(name).ok_or_else(|| {
            let meant = ottla_config::keys::closest(name, self.usage.options().map(OptionDeclaration::bare_name));
            // On a line of its own, so that Kafka's message stays the same.
            let hint = meant
                .map(|meant| format!("\nottla: did you mean --{meant}?"))
                .unwrap_or_default();
            ToolExit::failed(format!("{name} is not a recognized option{hint}"))
        })?;
        let value = match declared.value() {
            Value::None => None,
            // The next word is the value, whatever it looks like.
            Value::Required | Value::Many => match attached.or_else(|| rest.next().cloned()) {
                None => return Err(ToolExit::failed(format!("Option {name} requires an argument"))),
                value => value,
            },
            Value::Optional if attached.is_some() => attached,
            Value::Optional => {
                let is_value = rest.as_slice().first().is_some_and(|next| match declared.number {
                    // A negative number is a value, although it looks like an option.
                    Some(_) => next.parse::<i64>().is_ok(),
                    None => next.len() <= 1 || !next.starts_with('-'),
                });
                if is_value { rest.next().cloned() } else { None }
            }
        };
        self.given.push((declared.bare_name(), value));
        Ok(())
    }

    /// Whether the command line has no words at all.
    fn is_empty(&self) -> bool {
        self.given.is_empty() && self.others.is_empty()
    }

    /// Whether an option is given, with or without a value. Here and in the other methods, the tool must declare
    /// `name`.
    pub fn has(&self, name: &str) -> bool {
        self.values(name).next().is_some()
    }

    /// Returns all values of an option, in the order of the command line.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        self.values(name).flatten().collect()
    }

    /// Returns the names of all options that were given, in the order of the command line.
    pub fn names(&self) -> Vec<&'static str> {
        self.given.iter().map(|(name, _)| *name).collect()
    }

    /// Returns the names and values of several options together, in the order of the command line. This is for options
    /// whose order among each other matters.
    pub fn mixed(&self, names: &[&str]) -> Vec<(&'static str, Option<&str>)> {
        let given = self.given.iter().filter(|(name, _)| names.contains(name));
        given.map(|(name, value)| (*name, value.as_deref())).collect()
    }

    /// Returns the value of an option, or `None` if the option is missing or has no value. Fails if there are several
    /// values.
    pub fn text(&self, name: &str) -> Result<Option<&str>, ToolExit> {
        match self.texts(name)[..] {
            [] => Ok(None),
            [only] => Ok(Some(only)),
            _ => Err(ToolExit::failed(wording(
                format_args!("Found multiple arguments for option {name}, but you asked for only one"),
                format_args!("--{name} can be given only once."),
            ))),
        }
    }

    /// Returns the value of an option, converted to a number or another type.
    pub fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, ToolExit> {
        let parse = |text: &str| {
            let parsed = text.parse();
            parsed.map_err(|_| invalid_value(name, text, None))
        };
        self.text(name)?.map(parse).transpose()
    }

    /// Returns the principals in an option. Each must have a type, like `User:name`.
    pub fn principals(&self, name: &str) -> Result<Vec<String>, ToolExit> {
        let named = self.texts(name).into_iter().map(str::trim);
        let checked = named.map(|principal| {
            if principal.contains(':') {
                Ok(principal.to_owned())
            } else {
                Err(ToolExit::failed(format!(
                    "expected a string in format principalType:principalName but got {principal}"
                )))
            }
        });
        checked.collect()
    }

    /// Ends the tool with the help or the version if the user asks for it. Without any arguments, prints the help, too.
    /// The exit code after the help is 1.
    pub fn help_or_version(&self) -> Result<(), ToolExit> {
        if self.is_empty() && style::is_kafka() || self.has("help") {
            Err(ToolExit::failed(self.usage.help(None)))
        } else if self.has("version") {
            Err(ToolExit::version())
        } else {
            Ok(())
        }
    }

    /// Fails with the help if one of these options is missing.
    pub fn require(&self, names: &[&str]) -> Result<(), ToolExit> {
        match names.iter().find(|name| !self.has(name)) {
            Some(missing) => Err(self.usage(wording(
                format_args!("Missing required argument \"[{missing}]\""),
                format_args!("--{missing} is required."),
            ))),
            None => Ok(()),
        }
    }

    /// Fails with the help unless exactly one of these options is given.
    pub fn exactly_one(&self, names: &[&str]) -> Result<(), ToolExit> {
        if names.iter().filter(|name| self.has(name)).count() == 1 {
            return Ok(());
        }
        let names: Vec<String> = names.iter().map(|name| format!("[{name}]")).collect();
        let names = names.join(", ");
        Err(self.usage(format_args!(
            "Exactly one of the following arguments is required: {names}"
        )))
    }

    /// Refuses all `others` if `used` is given.
    pub fn exclude(&self, used: &str, others: &[&str]) -> Result<(), ToolExit> {
        match others.iter().find(|other| self.has(used) && self.has(other)) {
            Some(other) => Err(self.usage(format_args!(
                "Option \"[{used}]\" can't be used with option \"[{other}]\""
            ))),
            None => Ok(()),
        }
    }

    /// Returns the error for options that are given without the action that they belong to.
    pub fn unavailable(&self, names: &[&str]) -> ToolExit {
        if style::is_kafka() {
            let names = names.join(", ");
            ToolExit::failed(format!(
                "Option(s) [{names}] are unavailable given other options on the command line"
            ))
        } else {
            self.usage(format_args!("This command does not take --{}.", names.join(" or --")))
        }
    }

    /// Returns the error for a mistake in the command line. Kafka's tools print the help after it.
    pub fn usage(&self, wrong: impl Display) -> ToolExit {
        explained(self.usage, wrong)
    }

    /// Checks that `--bootstrap-server` contains valid addresses.
    pub fn check_servers(&self) -> Result<(), ToolExit> {
        let servers = self.text("bootstrap-server")?.unwrap_or_default();
        let wrong = match servers.trim() {
            "" => "Error while validating the bootstrap address\n",
            _ if servers.split(',').any(|server| parse_address(server).is_err()) => {
                "Please provide valid host:port like host1:9091,host2:9092\n"
            }
            _ => return Ok(()),
        };
        Err(self.usage(wrong))
    }

    /// Returns an item for each time that an option is given. A name that is not declared is a bug in the tool.
    fn values<'o>(&'o self, name: &str) -> impl Iterator<Item = Option<&'o str>> {
        debug_assert!(self.declared(name).is_some(), "no option {name}");
        let given = self.given.iter().filter(move |(given, _)| *given == name);
        given.map(|(_, value)| value.as_deref())
    }

    fn declared(&self, name: &str) -> Option<&'static OptionDeclaration> {
        self.usage.options().find(|option| option.bare_name() == name)
    }
}

/// Returns the error for a value that an option cannot have. `detail` says which values are allowed.
pub fn invalid_value(name: &str, text: &str, detail: Option<&str>) -> ToolExit {
    let message = wording(
        format_args!("Cannot parse argument '{text}' of option {name}"),
        format_args!("'{text}' is not a valid value for --{name}."),
    );
    ToolExit::failed(match detail {
        Some(detail) => wording(format_args!("{message}\n{detail}"), style::with_help_hint(&message)),
        None => message,
    })
}

fn explained(usage: &'static Usage, wrong: impl Display) -> ToolExit {
    let mut message = wrong.to_string();
    if style::is_kafka() {
        return ToolExit::failed(format!("{}\n\n{}", message.trim_end(), usage.help(None)));
    }
    // Kafka's messages write an option as `[name]` or `"[name]"`.
    for option in usage.options() {
        let bracketed = format!("[{}]", option.bare_name());
        message = message.replace(&format!("\"{bracketed}\""), option.name());
        message = message.replace(&bracketed, option.name());
    }
    ToolExit::failed(style::with_help_hint(message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::usage::{HELP, Number, option, section};

    const USAGE: Usage = Usage {
        sections: &[section(
            "Options",
            &[
                option("--count <N>", ""),
                option("--age [MS]", "").number(Number::Long),
                option("--flag", ""),
                option("--state [STATE]", ""),
                option("--topic <NAME>", ""),
                HELP,
            ],
        )],
        ..Usage::EMPTY
    };

    fn parse(line: &str) -> Result<Options, ToolExit> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Options::parse(&USAGE, &words)
    }

    #[test]
    fn options_take_arguments_as_declared() {
        let options = parse("--topic=a=b --state --flag --count 7 rest --state x -- --flag").unwrap();
        assert_eq!(options.text("topic"), Ok(Some("a=b")));
        assert_eq!(options.texts("state"), ["x"]);
        assert_eq!(options.parsed("count"), Ok(Some(7)));
        assert!(options.has("flag") && options.has("state") && !options.has("help"));
        assert_eq!(options.others, ["rest", "--flag"]);
        let options = parse("--age -1 --flag --age --flag").unwrap();
        assert_eq!(options.texts("age"), ["-1"]);
    }

    #[test]
    fn invalid_options_cause_the_same_errors_as_in_kafka_tools() {
        let failed = |line| parse(line).err().map(ToolExit::into_text);
        assert_eq!(failed("--what").unwrap(), "what is not a recognized option");
        assert_eq!(failed("--topic").unwrap(), "Option topic requires an argument");
        let twice = parse("--topic a --topic b").unwrap();
        let said = twice.text("topic").unwrap_err().into_text();
        assert_eq!(
            said,
            "Found multiple arguments for option topic, but you asked for only one"
        );
        let number = parse("--count x").unwrap();
        let said = number.parsed::<i32>("count").unwrap_err().into_text();
        assert_eq!(said, "Cannot parse argument 'x' of option count");
    }
}
