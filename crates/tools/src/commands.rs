//! Parses command lines of Kafka's tools that have commands, like `kafka-cluster unregister --id 1`.
//!
//! As in `options.rs`, the help text is the declaration. The help file of a tool contains its own help, then that of
//! each command.
//!
//! Kafka parses these command lines with the library argparse4j, whose behaviour and messages are matched here:
//! commands and options may be abbreviated, and an unknown name gets suggestions. A `Parser` holds what one help text
//! declares, and a `ParseState` goes through the words with it.
//!
//! Unlike in `options.rs`, names keep their dashes: `arguments.text("--id")`.

use crate::exit::ToolExit;
use crate::{additions, justified, similar};

/// Separates the help texts in a help file.
const NEXT: &str = "\n\nusage: ";

/// A parsed command line.
pub struct Arguments {
    /// Name of the command; empty if the tool has no commands.
    pub command: &'static str,
    /// Options and values in the order of the command line, under the option's first name. Options without a value have
    /// an empty one.
    given: Vec<(&'static str, String)>,
}

/// Why the tool does not run.
#[derive(Debug)]
pub enum NotRun {
    /// The user asked for help.
    Help(&'static str),
    /// The user asked for the version.
    Version,
    Mistake(UsageError),
}

/// A mistake in the command line, and what the user is told about it.
#[derive(Debug)]
pub struct UsageError {
    /// The first paragraph of the help, which is printed before the message.
    usage: String,
    tool: &'static str,
    /// The mistake alone, for tools that print it without the usage text.
    pub message: String,
    /// Options or commands with a similar name, as suggestions.
    similar: Vec<&'static str>,
}

/// The options of the tool itself or of one of its commands.
struct Parser {
    help: &'static str,
    options: Vec<OptionDeclaration>,
    /// Groups of options that exclude each other, and whether one option of the group is required.
    alternatives: Vec<(Vec<&'static str>, bool)>,
    commands: Vec<&'static str>,
    /// Names of the options and commands that Kafka 4.4 has added. These commands are not in `commands`.
    added: Vec<&'static str>,
}

/// An option, as the help text declares it.
struct OptionDeclaration {
    /// All names of the option, with their dashes. Its values are stored under the first one.
    names: Vec<&'static str>,
    /// Whether the option takes a value.
    valued: bool,
    /// Whether it takes all words up to the next option as its values.
    many: bool,
    required: bool,
    /// Whether the help lists it below a `Group:` headline.
    grouped: bool,
}

impl Arguments {
    /// Parses the command line of a tool with commands: its own options, the command, then the command's options.
    /// `numbers` lists the options with numeric values, each with its Java type, which decides the allowed range and
    /// appears in the error message.
    pub fn parse(help: &'static str, arguments: &[String], numbers: &[(&str, &str)]) -> Result<Arguments, NotRun> {
        let mut helps = help_sections(help);
        let main = Parser::new(helps.next().unwrap_or_default(), None);
        let tool = tool_of(help);
        let mut reading = ParseState::new(tool, numbers, arguments);
        let mistake = |message| NotRun::Mistake(main.mistake(tool, message));
        let Some(word) = reading.options_of(&main)? else {
            return Err(mistake("too few arguments".to_owned()));
        };
        let added = main.added.iter().filter(|name| !is_option(name));
        let known = Vec::from_iter(main.commands.iter().chain(added).copied());
        let command = match main.complete(word, &known)[..] {
            [only] => only,
            [] => return Err(main.unknown_command(tool, word)),
            ref several => {
                let several = several.join(", ");
                return Err(mistake(format!("ambiguous command: {word} could match {several}")));
            }
        };
        // The help file has the commands' texts in the order in which the tool's own help lists the commands.
        let position = known.iter().position(|known| *known == command);
        let own = position.and_then(|position| helps.nth(position)).unwrap_or_default();
        let parser = Parser::new(own, Some(command));
        reading.finish(&parser, command)
    }

    /// Like `parse`, for a tool without commands.
    pub fn parse_alone(
        help: &'static str,
        arguments: &[String],
        numbers: &[(&str, &str)],
    ) -> Result<Arguments, ToolExit> {
        Arguments::of_options(help, arguments, numbers).map_err(|wrong| match wrong {
            // Kafka's tools without commands print the help to standard output, but exit with an error code.
            NotRun::Help(help) => ToolExit::failed_openly(help.trim_end()),
            wrong => wrong.into(),
        })
    }

    fn of_options(help: &'static str, arguments: &[String], numbers: &[(&str, &str)]) -> Result<Arguments, NotRun> {
        ParseState::new(tool_of(help), numbers, arguments).finish(&Parser::new(help, None), "")
    }

    /// Returns the error for a mistake that the tool finds after parsing.
    pub fn refuse(help: &'static str, message: impl Into<String>) -> ToolExit {
        let mistake = Parser::new(help, None).mistake(tool_of(help), message.into());
        NotRun::Mistake(mistake).into()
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

/// Returns the name of the tool, which is the word after `usage:`.
fn tool_of(help: &'static str) -> &'static str {
    help.split([' ', '\n']).nth(1).unwrap_or_default()
}

/// Splits a help file into the help of the tool and that of each command.
fn help_sections(help: &'static str) -> impl Iterator<Item = &'static str> {
    let starts = std::iter::once(0).chain(help.match_indices(NEXT).map(|(at, _)| at + 2));
    starts.map(move |start| {
        let help = help.get(start..).unwrap_or_default();
        help.find(NEXT).and_then(|end| help.get(..end)).unwrap_or(help)
    })
}

/// How far the command line has been read.
struct ParseState<'a> {
    tool: &'static str,
    numbers: &'a [(&'a str, &'a str)],
    rest: std::slice::Iter<'a, String>,
    given: Vec<(&'static str, String)>,
    /// The error for a missing required option. It is reported only if there is no other mistake.
    late: Option<UsageError>,
}

impl<'a> ParseState<'a> {
    fn new(tool: &'static str, numbers: &'a [(&'a str, &'a str)], arguments: &'a [String]) -> ParseState<'a> {
        ParseState {
            tool,
            numbers,
            rest: arguments.iter(),
            given: Vec::new(),
            late: None,
        }
    }

    /// Reads the options that come last: those of the command, or of a tool without commands. No other word may follow.
    fn finish(mut self, parser: &Parser, command: &'static str) -> Result<Arguments, NotRun> {
        if let Some(word) = self.options_of(parser)? {
            let rest: Vec<&str> = std::iter::once(word).chain(self.rest).map(String::as_str).collect();
            let message = format!("unrecognized arguments: '{}'", rest.join(" "));
            return Err(NotRun::Mistake(parser.mistake(self.tool, message)));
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
    fn options_of(&mut self, parser: &Parser) -> Result<Option<&'a String>, NotRun> {
        let from = self.given.len();
        let word = loop {
            match self.rest.next() {
                Some(word) if is_option(word) => self.option(parser, word, from)?,
                word => break word,
            }
        };
        let used = |name: &str| self.given.iter().skip(from).any(|(given, _)| *given == name);
        // If the command is missing, the error is "too few arguments", and missing options are not looked for.
        if (word.is_some() || parser.commands.is_empty()) && self.late.is_none() {
            self.late = parser.missing(&used).map(|message| parser.mistake(self.tool, message));
        }
        Ok(word)
    }

    /// Reads one option with its values. `from` is the index in `given` at which the options of this parser begin; only
    /// those can exclude each other.
    fn option(&mut self, parser: &Parser, word: &'a str, from: usize) -> Result<(), NotRun> {
        let mistake = |message| NotRun::Mistake(parser.mistake(self.tool, message));
        let (name, mut value) = match word.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (word, None),
        };
        let mut found = parser.find(name).map_err(mistake)?;
        if found.is_none() && !word.starts_with("--") {
            // `-b1` means `-b 1`.
            let (short, attached) = word.split_at(word.char_indices().nth(2).map_or(word.len(), |(at, _)| at));
            found = parser.find(short).map_err(mistake)?.filter(|option| option.valued);
            value = Some(attached);
        }
        let Some(option) = found else {
            return Err(parser.unknown_option(self.tool, word));
        };
        let wrong = |message: String| mistake(format!("argument {}: {message}", option.names.join("/")));
        let name = option.names[0];
        match name {
            "-h" => return Err(NotRun::Help(parser.help)),
            "-v" => return Err(NotRun::Version),
            _ => {}
        }
        // Refuse the option if an alternative to it was given before.
        let used = self.given.iter().skip(from).map(|(given, _)| *given);
        if let Some(other) = used
            .filter(|other| *other != name)
            .find(|other| parser.excludes(name, other))
        {
            let other = parser.options.iter().find(|option| option.names[0] == other);
            let other = other.map(|option| option.names.join("/")).unwrap_or_default();
            return Err(wrong(format!("not allowed with argument {other}")));
        }
        let value = match (option.valued, value) {
            (false, None) => String::new(),
            (false, Some(value)) => return Err(wrong(format!("ignore implicit argument '{value}'"))),
            (true, Some(value)) => value.to_owned(),
            (true, None) => match self.rest.as_slice().first().filter(|next| !is_option(next)) {
                Some(next) => {
                    self.rest.next();
                    next.clone()
                }
                None if option.many => return Err(wrong("expected 1 argument(s)".to_owned())),
                None => return Err(wrong("expected one argument".to_owned())),
            },
        };
        if let Some((_, kind)) = self.numbers.iter().find(|(numeric, _)| *numeric == name) {
            let fits = match *kind {
                "Integer" => value.parse::<i32>().is_ok(),
                "Short" => value.parse::<i16>().is_ok(),
                "Double" => value.parse::<f64>().is_ok(),
                _ => value.parse::<i64>().is_ok(),
            };
            if !fits {
                let why = if *kind == "Short" && value.parse::<i32>().is_ok() {
                    format!("Value out of range. Value:\"{value}\" Radix:10")
                } else {
                    format!("For input string: \"{value}\"")
                };
                return Err(wrong(format!("could not convert '{value}' to {kind} ({why})")));
            }
        }
        self.given.push((name, value));
        while option.many
            && let Some(next) = self.rest.as_slice().first().filter(|next| !is_option(next))
        {
            self.rest.next();
            self.given.push((name, next.clone()));
        }
        Ok(())
    }
}

/// Whether a word is an option. Negative numbers are not.
fn is_option(word: &str) -> bool {
    let number = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit()) && rest.parse::<f64>().is_ok();
    word.strip_prefix('-')
        .is_some_and(|rest| !rest.is_empty() && !number(rest))
}

impl Parser {
    /// Reads the declarations in a help text. `command` is `None` for the tool's own help.
    fn new(help: &'static str, command: Option<&str>) -> Parser {
        let usage = usage(help);
        // The usage line shows the options of the tool itself before the command.
        let own = match command {
            Some(command) => usage.split_once(&format!(" {command} ")).map_or("", |(_, own)| own),
            None => &usage,
        };
        let alternatives = alternatives(own);
        let lines = help.lines().filter(|line| line.starts_with("  -"));
        // A title looks like `--id ID, -i ID`. A word after a name stands for the value.
        let options = lines.map(|line| {
            // The description of an option follows after two blanks, or on the next line.
            let title = line.trim_start().split("  ").next().unwrap_or_default();
            let names: Vec<&str> = title.split(", ").filter_map(|name| name.split(' ').next()).collect();
            OptionDeclaration {
                valued: title.split(", ").any(|name| name.contains(' ')),
                many: title.ends_with(" ...]"),
                required: is_required(own, names[0]),
                grouped: help
                    .find("Group:\n")
                    .is_some_and(|start| help.get(start..).is_some_and(|group| group.contains(line))),
                names,
            }
        });
        let added = additions::declared(help).filter(|added| is_option(added.name));
        let added = added.map(|added| OptionDeclaration {
            names: vec![added.name],
            valued: added.has_value,
            many: false,
            required: false,
            grouped: false,
        });
        let options: Vec<OptionDeclaration> = options.chain(added).collect();
        // Commands are indented by exactly four blanks.
        let commands = help
            .lines()
            .filter_map(|line| line.strip_prefix("    ").filter(|line| !line.starts_with(' ')));
        Parser {
            help,
            alternatives: alternatives
                .into_iter()
                .map(|(names, required)| (first_names(&options, &names), required))
                .collect(),
            options,
            commands: commands.filter_map(|line| line.split(' ').next()).collect(),
            added: additions::declared(help).map(|added| added.name).collect(),
        }
    }

    fn mistake(&self, tool: &'static str, message: String) -> UsageError {
        UsageError {
            usage: self.help.split("\n\n").next().unwrap_or_default().trim_end().to_owned(),
            tool,
            message,
            similar: Vec::new(),
        }
    }

    /// Returns the mistake for a word that is no command, with all commands and the most similar ones.
    fn unknown_command(&self, tool: &'static str, word: &str) -> NotRun {
        let choices: Vec<String> = self.commands.iter().map(|command| format!("'{command}'")).collect();
        let message = format!("invalid choice: '{word}' (choose from {})", choices.join(", "));
        let pairs = self.commands.iter().map(|command| (*command, *command)).collect();
        NotRun::Mistake(UsageError {
            similar: similar::to(word, pairs),
            ..self.mistake(tool, message)
        })
    }

    /// Returns the mistake for an unknown option. Names are compared without their dashes, and single letters neither
    /// get nor are suggestions.
    fn unknown_option(&self, tool: &'static str, word: &str) -> NotRun {
        let names = self.options.iter().flat_map(|option| option.names.iter().copied());
        let names = names.filter(|name| !self.added.contains(name));
        let bodies = names.map(|name| (name, name.trim_start_matches('-')));
        let bodies: Vec<(&str, &str)> = bodies.filter(|(_, body)| body.len() > 1).collect();
        let body = word.trim_start_matches('-');
        NotRun::Mistake(UsageError {
            similar: if body.len() > 1 {
                similar::to(body, bodies)
            } else {
                Vec::new()
            },
            ..self.mistake(tool, format!("unrecognized arguments: '{word}'"))
        })
    }

    /// Finds an option by any of its names, or by the beginning of one. Fails if several names begin like that.
    fn find(&self, name: &str) -> Result<Option<&OptionDeclaration>, String> {
        let names = Vec::from_iter(self.options.iter().flat_map(|option| option.names.iter().copied()));
        match self.complete(name, &names)[..] {
            [] => Ok(None),
            [only] => Ok(self.options.iter().find(|option| option.names.contains(&only))),
            ref several => Err(format!("ambiguous option: {name} could match {}", several.join(", "))),
        }
    }

    /// Returns the names that a word may stand for, sorted: the same name, or else all that begin with the word.
    fn complete(&self, word: &str, names: &[&'static str]) -> Vec<&'static str> {
        if let Some(exact) = names.iter().find(|name| **name == word) {
            return vec![exact];
        }
        let candidates = names.iter().copied().filter(|name| name.starts_with(word));
        // An abbreviation that works with Kafka 4.3 must not become ambiguous.
        let (added, older): (Vec<_>, Vec<_>) = candidates.partition(|name| self.added.contains(name));
        let mut candidates = if older.is_empty() { added } else { older };
        candidates.sort_unstable();
        candidates
    }

    /// Whether two options, given by their first names, are alternatives that cannot be combined.
    fn excludes(&self, one: &str, other: &str) -> bool {
        self.alternatives
            .iter()
            .any(|(names, _)| names.contains(&one) && names.contains(&other))
    }

    /// Returns the message for a required option, or a required group of options, that is not given.
    fn missing(&self, used: &dyn Fn(&str) -> bool) -> Option<String> {
        let required = self
            .options
            .iter()
            .filter(|option| option.required && !used(option.names[0]));
        // Kafka's tools report the missing option that was declared last, and declare grouped options first.
        let (grouped, others): (Vec<_>, Vec<_>) = required.partition(|option| option.grouped);
        if let Some(option) = others.last().or(grouped.last()) {
            // If the help says `REQUIRED:`, the tool requires the group, not the option, and words the error
            // differently.
            if option.grouped && self.help.contains("REQUIRED:") {
                return Some(format!("one of the arguments {} is required", option.names.join("/")));
            }
            return Some(format!("argument {} is required", option.names.join("/")));
        }
        let mut groups = self.alternatives.iter().filter(|(_, required)| *required);
        let (names, _) = groups.find(|(names, _)| !names.iter().any(|name| used(name)))?;
        let options = self.options.iter().filter(|option| names.contains(&option.names[0]));
        let options: Vec<String> = options.map(|option| option.names.join("/")).collect();
        Some(format!("one of the arguments {} is required", options.join(" ")))
    }
}

/// Returns the usage text on one line.
fn usage(help: &str) -> String {
    let usage = help.split("\n\n").next().unwrap_or_default();
    let words: Vec<&str> = usage.split_whitespace().collect();
    // The final blank lets callers search for `name `, even if the name comes last.
    format!("{} ", words.join(" "))
}

/// Finds groups of options that exclude each other, like `[--a A | --b B]`. Round brackets mean that one of them is
/// required.
fn alternatives(usage: &str) -> Vec<(Vec<String>, bool)> {
    let groups = usage.split_inclusive([']', ')']).filter_map(|part| {
        let (at, bracket) = part.char_indices().rfind(|(_, letter)| "[(".contains(*letter))?;
        let names = part.get(at + 1..)?.split(" | ");
        let names: Vec<String> = names
            .filter_map(|option| option.split([' ', ']', ')']).next())
            .map(str::to_owned)
            .collect();
        (names.len() > 1).then_some((names, bracket == '('))
    });
    groups.collect()
}

/// Returns the first name of each option in a group. The usage text contains only the longest name.
fn first_names(options: &[OptionDeclaration], names: &[String]) -> Vec<&'static str> {
    let named = options.iter().filter(|option| {
        option
            .names
            .iter()
            .any(|name| names.iter().any(|wanted| wanted == name))
    });
    named.map(|option| option.names[0]).collect()
}

/// Whether an option is required. The usage text puts optional ones in brackets.
fn is_required(usage: &str, name: &str) -> bool {
    let Some(at) = usage.find(&format!("{name} ")) else {
        return false;
    };
    let before = usage.get(..at).unwrap_or_default();
    let count = |letters: [char; 2]| before.matches(letters).count();
    // The option is outside of all brackets if each one before it is closed.
    count(['[', '(']) == count([']', ')'])
}

impl UsageError {
    /// Formats the error as Kafka's tools do: the usage text, the mistake, then similar names.
    pub fn text(&self) -> String {
        let message = justified::paragraph(&format!("{}: error: {}\n", self.tool, self.message));
        let message = message.trim_end();
        let similar: String = self.similar.iter().map(|name| format!("\n\t{name}")).collect();
        let similar = if similar.is_empty() {
            similar
        } else {
            format!("\n\nDid you mean:{similar}")
        };
        format!("{}\n{message}{similar}", self.usage)
    }
}

impl From<NotRun> for ToolExit {
    fn from(wrong: NotRun) -> ToolExit {
        match wrong {
            NotRun::Help(help) => ToolExit::told(help.trim_end()),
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
        Arguments::parse(include_str!("help/cluster.txt"), &words, &[("--id", "Integer")])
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
