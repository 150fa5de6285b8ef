//! Parses the command lines of most Kafka tools.
//!
//! The help text declares the options: `--partitions <Integer: # of partitions>` requires a value, `--state [String]`
//! may have one.
//!
//! Kafka parses these command lines with the library jopt-simple, whose messages are matched here. Names are passed
//! without their dashes: `options.text("topic")`. Tools that have commands use `commands.rs` instead.

use crate::additions;
use crate::exit::ToolExit;
use ottla_config::voters::parse_address;
use std::fmt::Display;
use std::str::FromStr;

/// Title of the column to the right of the options.
const DESCRIPTION: &str = "Description";

/// A parsed command line.
pub struct Options {
    help: &'static str,
    own: &'static [OwnOption],
    declared: Vec<OptionDeclaration>,
    /// The options in the order of the command line: index in `declared`, and the value if there is one.
    given: Vec<(usize, Option<String>)>,
    /// Words that belong to no option.
    pub others: Vec<String>,
}

/// An option that Kafka's tool does not have. The help lists it below Kafka's text.
pub struct OwnOption {
    pub name: &'static str,
    /// The placeholder for its value in the help. `None` if it takes no value.
    pub value: Option<&'static str>,
    pub about: &'static str,
}

/// An option of a tool.
struct OptionDeclaration {
    name: &'static str,
    value: Value,
    /// The help marks required options with an asterisk.
    required: bool,
}

/// Whether an option has a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Value {
    None,
    /// The next word is the value, unless it looks like an option.
    Optional,
    /// An optional number. It may be negative, although it then looks like an option.
    OptionalNumber,
    /// The next word is the value, whatever it looks like.
    Required,
}

impl Options {
    /// Parses the command line against the options that `help` declares. One dash is as good as two, and words after
    /// `--` belong to no option. Fails for an unknown option, a missing value, or a missing option that the help marks
    /// as required. Errors have the words of Kafka's tools.
    pub fn parse(help: &'static str, arguments: &[String]) -> Result<Options, ToolExit> {
        Options::parse_with(help, &[], arguments)
    }

    /// Like `parse`, for a tool that has more options than Kafka's.
    pub fn parse_with(
        help: &'static str,
        own: &'static [OwnOption],
        arguments: &[String],
    ) -> Result<Options, ToolExit> {
        let more = own.iter().map(|option| OptionDeclaration {
            name: option.name,
            value: option.value.map_or(Value::None, |_| Value::Required),
            required: false,
        });
        let mut options = Options {
            help,
            own,
            declared: declared(help).into_iter().chain(more).collect(),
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
        let required = options.declared.iter().filter(|declared| declared.required);
        let missing: Vec<&str> = required
            .map(|declared| declared.name)
            .filter(|name| !options.has(name))
            .collect();
        if !missing.is_empty() && !options.has("help") && !options.has("version") {
            let missing = missing.join(", ");
            return Err(ToolExit::failed(format!("Missing required option(s) [{missing}]")));
        }
        Ok(options)
    }

    /// Like `parse`, for tools that print the help after an error.
    pub fn parse_or_explain(help: &'static str, arguments: &[String]) -> Result<Options, ToolExit> {
        Options::parse(help, arguments).map_err(|wrong| explained(help, wrong.into_text()))
    }

    /// Reads one option, given without its dashes. Its value follows after `=`, or is taken from `rest`.
    fn take(&mut self, option: &str, rest: &mut std::slice::Iter<'_, String>) -> Result<(), ToolExit> {
        let (name, attached) = match option.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (option, None),
        };
        let found = self.declared.iter().position(|declared| declared.name == name);
        let index = found.ok_or_else(|| {
            let meant = ottla_config::keys::closest(name, self.declared.iter().map(|declared| declared.name));
            // On a line of its own, so that Kafka's message stays the same.
            let hint = meant
                .map(|meant| format!("\nottla: did you mean --{meant}?"))
                .unwrap_or_default();
            ToolExit::failed(format!("{name} is not a recognized option{hint}"))
        })?;
        let looks_like_an_option = |word: &&String| word.len() > 1 && word.starts_with('-');
        let value = match self.declared[index].value {
            Value::None => None,
            Value::Required => match attached.or_else(|| rest.next().cloned()) {
                None => return Err(ToolExit::failed(format!("Option {name} requires an argument"))),
                value => value,
            },
            Value::Optional | Value::OptionalNumber if attached.is_some() => attached,
            Value::Optional => match rest.as_slice().first() {
                Some(next) if !looks_like_an_option(&next) => rest.next().cloned(),
                _ => None,
            },
            Value::OptionalNumber => match rest.as_slice().first() {
                Some(next) if next.parse::<i64>().is_ok() => rest.next().cloned(),
                _ => None,
            },
        };
        self.given.push((index, value));
        Ok(())
    }

    /// Whether the command line has no words at all.
    pub fn is_empty(&self) -> bool {
        self.given.is_empty() && self.others.is_empty()
    }

    /// Whether an option is given, with or without a value. Here and in the other methods, the help must declare
    /// `name`.
    pub fn has(&self, name: &str) -> bool {
        let index = self.index(name);
        self.given.iter().any(|(given, _)| *given == index)
    }

    /// Returns all values of an option, in the order of the command line.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        let index = self.index(name);
        let given = self.given.iter().filter(|(given, _)| *given == index);
        given.filter_map(|(_, value)| value.as_deref()).collect()
    }

    /// Returns the names of all options that were given, in the order of the command line.
    pub fn names(&self) -> Vec<&'static str> {
        let given = self.given.iter().filter_map(|(index, _)| self.declared.get(*index));
        given.map(|declared| declared.name).collect()
    }

    /// Returns the names and values of several options together, in the order of the command line. This is for options
    /// whose order among each other matters.
    pub fn mixed(&self, names: &[&str]) -> Vec<(&'static str, Option<&str>)> {
        let named = |index: &usize| self.declared.get(*index).map(|declared| declared.name);
        let given = self
            .given
            .iter()
            .filter_map(|(index, value)| Some((named(index)?, value.as_deref())));
        given.filter(|(name, _)| names.contains(name)).collect()
    }

    /// Returns the value of an option, or `None` if the option is missing or has no value. Fails if there are several
    /// values.
    pub fn text(&self, name: &str) -> Result<Option<&str>, ToolExit> {
        match self.texts(name)[..] {
            [] => Ok(None),
            [only] => Ok(Some(only)),
            _ => Err(ToolExit::failed(format!(
                "Found multiple arguments for option {name}, but you asked for only one"
            ))),
        }
    }

    /// Returns the value of an option, converted to a number or another type.
    pub fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, ToolExit> {
        let parse = |text: &str| {
            let parsed = text.parse();
            parsed.map_err(|_| ToolExit::failed(format!("Cannot parse argument '{text}' of option {name}")))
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
    pub fn help_or_version(&self, purpose: &str) -> Result<(), ToolExit> {
        if self.is_empty() || self.has("help") {
            let own = self.own.iter().map(|option| {
                let value = option.value.map(|value| format!(" <{value}>")).unwrap_or_default();
                format!("\n\nOnly in Ottla: --{}{value}  {}", option.name, option.about)
            });
            Err(ToolExit::failed(
                self.usage(purpose).into_text() + &own.collect::<String>(),
            ))
        } else if self.has("version") {
            Err(ToolExit::version())
        } else {
            Ok(())
        }
    }

    /// Fails with the help if one of these options is missing.
    pub fn require(&self, names: &[&str]) -> Result<(), ToolExit> {
        match names.iter().find(|name| !self.has(name)) {
            Some(missing) => Err(self.usage(format_args!("Missing required argument \"[{missing}]\""))),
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

    /// Returns an error that consists of the message and the help.
    pub fn usage(&self, wrong: impl Display) -> ToolExit {
        explained(self.help, wrong)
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

    /// Returns the index of an option. A name that the help does not declare is a bug in the tool.
    fn index(&self, name: &str) -> usize {
        let found = self.declared.iter().position(|declared| declared.name == name);
        debug_assert!(found.is_some(), "no option {name}");
        found.unwrap_or(usize::MAX)
    }
}

pub fn explained(help: &str, wrong: impl Display) -> ToolExit {
    ToolExit::failed(format!("{wrong}\n{}", help.trim_end_matches('\n')))
}

/// Reads the options in the left column of a help text, and the additions below it.
fn declared(help: &'static str) -> Vec<OptionDeclaration> {
    // The left column ends where the title of the right one begins. Descriptions may mention options, too, and must not
    // be read.
    let width = help
        .lines()
        .next()
        .and_then(|header| header.find(DESCRIPTION))
        .unwrap_or(0);
    let mut declared: Vec<OptionDeclaration> = Vec::new();
    for line in help.lines().take_while(|line| !additions::is_declaration(line)) {
        let left = line.get(..width).unwrap_or(line);
        let (required, left) = match left.strip_prefix("* ") {
            Some(left) => (true, left),
            None => (false, left),
        };
        let (option, value) = left.split_at(left.find(['<', '[']).unwrap_or(left.len()));
        let name = option.trim_end().trim_start_matches('-');
        if left.starts_with('-') && !name.is_empty() {
            declared.push(OptionDeclaration {
                name,
                value: Value::None,
                required,
            });
        }
        // After a long name, the value is on the next line.
        let Some(last) = declared.last_mut().filter(|last| last.value == Value::None) else {
            continue;
        };
        last.value = match value.chars().next() {
            Some('<') => Value::Required,
            Some(_) if value.starts_with("[Long") || value.starts_with("[Integer") => Value::OptionalNumber,
            Some(_) => Value::Optional,
            None => Value::None,
        };
    }
    declared.extend(additions::declared(help).map(|added| OptionDeclaration {
        name: added.name.trim_start_matches('-'),
        value: if added.has_value { Value::Required } else { Value::None },
        required: false,
    }));
    declared
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELP: &str = "\
Option                             Description
------                             -----------
--a-rather-long-name-of-an-option  Its value stands below.
  <Integer: number>
--age [Long]                       Perhaps a number.
--flag                             No value.
--help                             Print usage information.
--state [String]                   Perhaps a value.
--topic <String: topic>            A value with --
                                     flag in its description.
--version                          Display Kafka version.
";

    fn parse(line: &str) -> Result<Options, ToolExit> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Options::parse(HELP, &words)
    }

    #[test]
    fn options_take_arguments_as_described_in_the_help() {
        let options =
            parse("--topic=a=b --state --flag --a-rather-long-name-of-an-option 7 rest --state x -- --flag").unwrap();
        assert_eq!(options.text("topic"), Ok(Some("a=b")));
        assert_eq!(options.texts("state"), ["x"]);
        assert_eq!(options.parsed("a-rather-long-name-of-an-option"), Ok(Some(7)));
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
        let number = parse("--a-rather-long-name-of-an-option x").unwrap();
        let said = number
            .parsed::<i32>("a-rather-long-name-of-an-option")
            .unwrap_err()
            .into_text();
        assert_eq!(
            said,
            "Cannot parse argument 'x' of option a-rather-long-name-of-an-option"
        );
    }
}
