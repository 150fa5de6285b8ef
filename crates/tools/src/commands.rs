//! Parses command lines of Kafka's tools that have commands, like `kafka-cluster unregister --id 1`.
//!
//! The tool's `Usage` declares its own options and those of each command. Unlike in `options.rs`, the parser also
//! enforces what is declared about required options, alternatives and numbers.
//!
//! Kafka parses these command lines with the library argparse4j, whose behaviour and messages are matched here:
//! commands and options may be abbreviated, and an unknown name gets suggestions. A `Parser` knows the options of the
//! tool or of one command, and a `ParseState` goes through the words with it.
//!
//! Unlike in `options.rs`, names keep their dashes: `arguments.text("--id")`.

use crate::exit::ToolExit;
use crate::usage::{Choice, Help, Number, OptionDeclaration, Origin, Usage, Value};
use crate::{justified, similar, style};

/// A parsed command line.
pub struct Arguments {
    /// Name of the command; empty if the tool has no commands.
    pub command: &'static str,
    /// Options and values in the order of the command line, under the option's long name. Options without a value have
    /// an empty one.
    given: Vec<(&'static str, String)>,
}

/// Why the tool does not run.
#[derive(Debug)]
pub enum NotRun {
    /// The user asked for help.
    Help(String),
    /// The user asked for the version.
    Version,
    Mistake(UsageError),
}

/// A mistake in the command line, and what the user is told about it.
#[derive(Debug)]
pub struct UsageError {
    /// The line of the help that is printed before the message.
    synopsis: String,
    /// The name of Kafka's tool in its messages.
    program: String,
    /// The mistake alone, for tools that print it without the synopsis.
    pub message: String,
    /// Options or commands with a similar name, as suggestions.
    similar: Vec<&'static str>,
}

/// The options of the tool itself or of one of its commands.
#[derive(Clone, Copy)]
struct Parser(Help);

impl Arguments {
    /// Parses the command line of a tool with commands: its own options, the command, then the command's options.
    pub fn parse(usage: &'static Usage, arguments: &[String]) -> Result<Arguments, NotRun> {
        let main = Parser(usage.help(None));
        let mut reading = ParseState::new(arguments);
        let mistake = |message| NotRun::Mistake(main.mistake(message));
        let Some(word) = reading.options_of(main)? else {
            return Err(mistake("too few arguments".to_owned()));
        };
        let known = usage.commands.iter().map(|command| (command.name, command.origin));
        let name = match complete(word, known)[..] {
            [only] => only,
            [] => return Err(main.unknown_command(word)),
            ref several => {
                let several = several.join(", ");
                return Err(mistake(format!("ambiguous command: {word} could match {several}")));
            }
        };
        let command = usage.commands.iter().find(|command| command.name == name);
        reading.finish(Parser(usage.help(command)), name)
    }

    /// Like `parse`, for a tool without commands. Without any arguments, the tool prints its help and succeeds.
    pub fn parse_alone(usage: &'static Usage, arguments: &[String]) -> Result<Arguments, ToolExit> {
        if arguments.is_empty() {
            return Err(ToolExit::told(usage.help(None).to_string()));
        }
        let parsed = ParseState::new(arguments).finish(Parser(usage.help(None)), "");
        parsed.map_err(NotRun::failing_after_help)
    }

    /// Returns the error for a mistake that the tool finds after parsing.
    pub fn refuse(usage: &'static Usage, message: impl Into<String>) -> ToolExit {
        NotRun::Mistake(Parser(usage.help(None)).mistake(message.into())).into()
    }

    pub fn has(&self, name: &str) -> bool {
        self.given.iter().any(|(given, _)| *given == name)
    }

    /// Returns the last value of an option.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.texts(name).last().copied()
    }

    /// Returns all values of an option, in the order of the command line.
    pub fn texts(&self, name: &str) -> Vec<&str> {
        let given = self.given.iter().filter(|(given, _)| *given == name);
        given.map(|(_, value)| value.as_str()).collect()
    }

    /// Returns the value of a numeric option, which `parse` has checked.
    pub fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.text(name)?.parse().ok()
    }
}

/// How far the command line has been read.
struct ParseState<'a> {
    rest: std::slice::Iter<'a, String>,
    given: Vec<(&'static str, String)>,
    /// The error for a missing required option. It is reported only if there is no other mistake.
    late: Option<UsageError>,
}

impl<'a> ParseState<'a> {
    fn new(arguments: &'a [String]) -> ParseState<'a> {
        ParseState {
            rest: arguments.iter(),
            given: Vec::new(),
            late: None,
        }
    }

    /// Reads the options that come last: those of the command, or of a tool without commands. No other word may follow.
    fn finish(mut self, parser: Parser, command: &'static str) -> Result<Arguments, NotRun> {
        if let Some(word) = self.options_of(parser)? {
            let rest: Vec<&str> = std::iter::once(word).chain(self.rest).map(String::as_str).collect();
            let message = format!("unrecognized arguments: '{}'", rest.join(" "));
            return Err(NotRun::Mistake(parser.mistake(message)));
        }
        match self.late {
            Some(late) => Err(NotRun::Mistake(late)),
            None => Ok(Arguments {
                command,
                given: self.given,
            }),
        }
    }

    /// Reads up to the first word that is not an option, and returns that word.
    fn options_of(&mut self, parser: Parser) -> Result<Option<&'a String>, NotRun> {
        let from = self.given.len();
        let word = loop {
            match self.rest.next() {
                Some(word) if is_option(word) => self.option(parser, word, from)?,
                word => break word,
            }
        };
        let used = |name: &str| self.given.iter().skip(from).any(|(given, _)| *given == name);
        // If the command is missing, the error is "too few arguments", and missing options are not looked for.
        if (word.is_some() || parser.usage().commands.is_empty()) && self.late.is_none() {
            self.late = parser.missing(&used).map(|message| parser.mistake(message));
        }
        Ok(word)
    }

    /// Reads one option with its values. `from` is the index in `given` at which the options of this parser begin; only
    /// those can exclude each other.
    fn option(&mut self, parser: Parser, word: &'a str, from: usize) -> Result<(), NotRun> {
        let mistake = |message| NotRun::Mistake(parser.mistake(message));
        let (name, mut value) = match word.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (word, None),
        };
        let mut found = parser.find(name).map_err(mistake)?;
        if found.is_none() && !word.starts_with("--") {
            // `-b1` means `-b 1`.
            let (short, attached) = word.split_at(word.char_indices().nth(2).map_or(word.len(), |(at, _)| at));
            found = parser
                .find(short)
                .map_err(mistake)?
                .filter(|option| option.value() != Value::None);
            value = Some(attached);
        }
        let Some(option) = found else {
            return Err(parser.unknown_option(word));
        };
        let wrong = |message: String| mistake(format!("argument {}: {message}", shown(option)));
        let name = option.name();
        match name {
            "--help" => return Err(NotRun::Help(parser.0.to_string())),
            "--version" => return Err(NotRun::Version),
            _ => {}
        }
        let mut used = self.given.iter().skip(from);
        if let Some(other) = used.find_map(|(other, _)| parser.alternative(name, other)) {
            return Err(wrong(format!("not allowed with argument {}", shown(other))));
        }
        let takes_many = option.value() == Value::Many;
        let value = match (option.value() != Value::None, value) {
            (false, None) => String::new(),
            (false, Some(value)) => return Err(wrong(format!("ignore implicit argument '{value}'"))),
            (true, Some(value)) => value.to_owned(),
            (true, None) => match self.rest.as_slice().first().filter(|next| !is_option(next)) {
                Some(next) => {
                    self.rest.next();
                    next.clone()
                }
                None if takes_many => return Err(wrong("expected 1 argument(s)".to_owned())),
                None => return Err(wrong("expected one argument".to_owned())),
            },
        };
        if let Some(number) = option.number {
            check_number(&value, number).map_err(wrong)?;
        }
        self.given.push((name, value));
        while takes_many && let Some(next) = self.rest.as_slice().first().filter(|next| !is_option(next)) {
            self.rest.next();
            self.given.push((name, next.clone()));
        }
        Ok(())
    }
}

/// Checks that a value fits into a Java type. The error is Java's.
fn check_number(value: &str, number: Number) -> Result<(), String> {
    let fits = match number {
        Number::Short => value.parse::<i16>().is_ok(),
        Number::Integer => value.parse::<i32>().is_ok(),
        Number::Long => value.parse::<i64>().is_ok(),
        Number::Double => value.parse::<f64>().is_ok(),
    };
    if fits {
        return Ok(());
    }
    let why = if number == Number::Short && value.parse::<i32>().is_ok() {
        format!("Value out of range. Value:\"{value}\" Radix:10")
    } else {
        format!("For input string: \"{value}\"")
    };
    Err(style::wording(
        format_args!("could not convert '{value}' to {number:?} ({why})"),
        format_args!("'{value}' is not a valid number"),
    ))
}

/// Whether a word is an option. Negative numbers are not.
pub fn is_option(word: &str) -> bool {
    let number = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit()) && rest.parse::<f64>().is_ok();
    word.strip_prefix('-')
        .is_some_and(|rest| !rest.is_empty() && !number(rest))
}

impl Parser {
    fn usage(self) -> &'static Usage {
        self.0.subject()
    }

    fn mistake(self, message: String) -> UsageError {
        let program = match self.0.tool.name.trim_start_matches("ottla ") {
            "transactions" => "kafka-transactions.sh".to_owned(),
            tool if tool.starts_with("verifiable-") => tool.to_owned(),
            tool => format!("kafka-{tool}"),
        };
        UsageError {
            synopsis: self.0.synopsis(),
            program,
            message,
            similar: Vec::new(),
        }
    }

    /// Returns the mistake for a word that is no command, with the commands of Kafka 4.3 and the most similar ones.
    fn unknown_command(self, word: &str) -> NotRun {
        let commands = self.usage().commands.iter();
        let commands = commands.filter(|command| command.origin == Origin::Kafka43);
        let names = commands.map(|command| command.name);
        let choices: Vec<String> = names.clone().map(|name| format!("'{name}'")).collect();
        let message = format!("invalid choice: '{word}' (choose from {})", choices.join(", "));
        NotRun::Mistake(UsageError {
            similar: similar::to(word, names.map(|name| (name, name)).collect()),
            ..self.mistake(message)
        })
    }

    /// Returns the mistake for an unknown option. Names are compared without their dashes, and single letters neither
    /// get nor are suggestions.
    fn unknown_option(self, word: &str) -> NotRun {
        let options = self.usage().options().filter(|option| option.origin == Origin::Kafka43);
        let bodies = options.map(|option| (option.name(), option.bare_name())).collect();
        let body = word.trim_start_matches('-');
        NotRun::Mistake(UsageError {
            similar: if body.len() > 1 {
                similar::to(body, bodies)
            } else {
                Vec::new()
            },
            ..self.mistake(format!("unrecognized arguments: '{word}'"))
        })
    }

    /// Finds an option by any of its names, or by the beginning of one. Fails if several names begin like that.
    fn find(self, name: &str) -> Result<Option<&'static OptionDeclaration>, String> {
        let options = || self.usage().options();
        let known = options().flat_map(|option| option.names().map(move |name| (name, option.origin)));
        match complete(name, known)[..] {
            [] => Ok(None),
            [only] => Ok(options().find(|option| option.names().any(|name| name == only))),
            ref several => Err(format!("ambiguous option: {name} could match {}", several.join(", "))),
        }
    }

    /// Returns the option `other` if it cannot be combined with the option `name`.
    fn alternative(self, name: &str, other: &str) -> Option<&'static OptionDeclaration> {
        let mut sections = self.usage().sections.iter();
        let section = sections.find(|section| section.options.iter().any(|option| option.name() == name))?;
        let are_exclusive = section.choice != Choice::Any && name != other;
        let mut options = section.options.iter();
        options.find(|option| are_exclusive && option.name() == other)
    }

    /// Returns the message for a required option, or a required choice of options, that is not given.
    fn missing(self, used: &dyn Fn(&str) -> bool) -> Option<String> {
        let options = self.usage().options();
        let missing = options.filter(|option| option.is_required && !used(option.name()));
        // Kafka's tools report the missing option that was declared last, so the order of the declaration matters.
        if let Some(option) = missing.last() {
            return Some(format!("argument {} is required", shown(option)));
        }
        let sections = self.usage().sections.iter();
        let mut choices = sections.filter(|section| section.choice == Choice::ExactlyOne);
        let open = choices.find(|section| !section.options.iter().any(|option| used(option.name())))?;
        let options: Vec<String> = open.options.iter().map(shown).collect();
        Some(format!("one of the arguments {} is required", options.join(" ")))
    }
}

/// Returns the names that a word may stand for, sorted: the same name, or else all that begin with the word.
pub fn complete(word: &str, names: impl Iterator<Item = (&'static str, Origin)>) -> Vec<&'static str> {
    let mut candidates: Vec<_> = names.filter(|(name, _)| name.starts_with(word)).collect();
    if let Some((exact, _)) = candidates.iter().find(|(name, _)| *name == word) {
        return vec![exact];
    }
    // An abbreviation that works with Kafka 4.3 must not become ambiguous.
    if candidates.iter().any(|(_, origin)| *origin == Origin::Kafka43) {
        candidates.retain(|(_, origin)| *origin == Origin::Kafka43);
    }
    let mut names = Vec::from_iter(candidates.into_iter().map(|(name, _)| name));
    names.sort_unstable();
    names
}

/// Formats the names of an option as Kafka's error messages do: `--id/-i`.
fn shown(option: &OptionDeclaration) -> String {
    style::wording(Vec::from_iter(option.names()).join("/"), option.name())
}

impl NotRun {
    /// For those of Kafka's tools that print the help to standard output, but exit with an error code.
    pub fn failing_after_help(self) -> ToolExit {
        match self {
            NotRun::Help(help) => ToolExit::failed_openly(help),
            wrong => wrong.into(),
        }
    }
}

impl UsageError {
    /// Formats the error as Kafka's tools do: the synopsis, the mistake, then similar names.
    pub fn text(&self) -> String {
        if !style::is_kafka() {
            return style::with_help_hint(&self.message);
        }
        let message = justified::paragraph(&format!("{}: error: {}\n", self.program, self.message));
        let message = message.trim_end();
        let similar: String = self.similar.iter().map(|name| format!("\n\t{name}")).collect();
        let similar = if similar.is_empty() {
            similar
        } else {
            format!("\n\nDid you mean:{similar}")
        };
        format!("{}\n{message}{similar}", self.synopsis)
    }
}

impl From<NotRun> for ToolExit {
    fn from(wrong: NotRun) -> ToolExit {
        match wrong {
            NotRun::Help(help) => ToolExit::told(help),
            NotRun::Version => ToolExit::version(),
            NotRun::Mistake(mistake) => ToolExit::failed(mistake.text()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, NotRun> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        Arguments::parse(&crate::cluster::USAGE, &words)
    }

    #[test]
    fn commands_and_options_may_be_abbreviated() {
        let arguments = parse("unreg -i 5 --bootstrap-s=a:1").unwrap();
        assert_eq!(arguments.command, "unregister");
        assert_eq!(arguments.number("--id"), Some(5));
        assert_eq!(arguments.text("--bootstrap-server"), Some("a:1"));
        assert!(!arguments.has("--bootstrap-controller"));
    }

    #[test]
    fn a_command_of_kafka_4_4_is_abbreviated_only_where_no_older_one_fits() {
        for (line, expected) in [
            ("unregiste -i 5 -b a:1", "unregister"),
            ("unregister- -i 5 -b a:1", "unregister-controller"),
            ("api -b a:1", "api-versions"),
        ] {
            assert_eq!(parse(line).unwrap().command, expected, "{line}");
        }
    }

    #[test]
    fn missing_arguments_are_reported_only_if_there_is_no_other_mistake() {
        for (line, expected) in [
            ("", "too few arguments"),
            (
                "unregister --id 1 -b a -C b",
                "argument --bootstrap-controller/-C: not allowed with argument --bootstrap-server/-b",
            ),
            ("unregister -b a", "argument --id/-i is required"),
            (
                "unregister --id 1",
                "one of the arguments --bootstrap-server/-b --bootstrap-controller/-C is required",
            ),
            ("unregister --id -b a", "argument --id/-i: expected one argument"),
            ("unregister --what", "unrecognized arguments: '--what'"),
            (
                "unregister --id 1 -b a more words",
                "unrecognized arguments: 'more words'",
            ),
        ] {
            let Err(NotRun::Mistake(mistake)) = parse(line) else {
                panic!("{line}");
            };
            assert_eq!(mistake.message, expected, "{line}");
        }
    }
}
