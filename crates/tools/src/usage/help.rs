//! Prints a declaration in the layout of `ottla --help`.
//!
//! The completion scripts in `src/cli/completions/` and the comparison with Kafka's tools read this layout.

use crate::environment::{BOOTSTRAP_SERVER, COMMAND_CONFIG, DEFAULT_SERVER};
use crate::usage::{Choice, Effect, Example, OptionDeclaration, Origin, Section, Usage};
use std::fmt;

/// Maximum length of a line.
pub const WIDTH: usize = 120;

/// The help of a tool, or of one of its commands.
#[derive(Clone, Copy)]
pub struct Help {
    pub tool: &'static Usage,
    pub command: Option<&'static Usage>,
    /// Whether this is the help under the name `ottla`, where actions and subjects are words.
    pub has_short_forms: bool,
}

impl Help {
    /// The command if there is one, or else the tool.
    pub fn subject(self) -> &'static Usage {
        self.command.unwrap_or(self.tool)
    }

    /// The line that begins with `Usage:`. It names the options that must be given.
    pub fn synopsis(self) -> String {
        let mut words = synopsis_words(self.tool);
        match self.command {
            Some(command) => words.extend(synopsis_words(command)),
            None if self.tool.commands.is_empty() => {}
            None => words.push("<COMMAND>".to_owned()),
        }
        wrapped("Usage: ", words, "")
    }

    /// The paragraphs about the command line, under Kafka's names.
    fn paragraphs(self) -> Vec<String> {
        let usage = self.subject();
        let commands = usage.commands.iter();
        let commands = commands.map(|command| (command.name.to_owned(), marked(command.about, command.origin)));
        let mut paragraphs = vec![self.synopsis(), table("Commands", commands.collect())];
        paragraphs.extend(usage.sections.iter().map(|each| section(each, each.choice)));
        paragraphs
    }

    /// Like `paragraphs`, for the name `ottla`. Actions are listed as commands, and the address is optional.
    fn short_paragraphs(self) -> Vec<String> {
        let usage = self.subject();
        let row = |name: &str, placeholder: &str| format!("{name} {placeholder}").trim_end().to_owned();
        let commands = usage.commands.iter().map(|command| {
            let placeholder = command.subject.map_or("", |subject| subject.placeholder);
            (row(command.name, placeholder), marked(command.about, command.origin))
        });
        let actions = usage.actions().map(|action| {
            let placeholder = action
                .subject
                .map_or(action.placeholder(), |subject| subject.placeholder);
            (
                row(action.bare_name(), placeholder),
                marked(action.about, action.origin),
            )
        });
        let commands = Vec::from_iter(commands.chain(actions));
        let mut paragraphs = vec![self.short_synopsis(!commands.is_empty()), table("Commands", commands)];
        if let Some(action) = usage.actions().next() {
            let name = action.name();
            paragraphs.push(format!(
                "As in Kafka's tool, a command can also be an option, such as {name}."
            ));
        }
        for each in usage.sections.iter().filter(|each| !each.has_actions) {
            let has_default = each.choice == Choice::ExactlyOne && each.options.iter().any(is_address);
            paragraphs.push(section(each, if has_default { Choice::Any } else { each.choice }));
        }
        if self.command.is_some() {
            let inherited = self.tool.options().filter(|option| option.name() != "--help");
            paragraphs.push(options("General options", &Vec::from_iter(inherited.copied())));
        }
        if usage.effect != Effect::Offline && self.tool.options().chain(usage.options()).any(is_address) {
            let address = format!("The default of --bootstrap-server. Without it, that is {DEFAULT_SERVER}");
            let rows = vec![
                (BOOTSTRAP_SERVER.to_owned(), vec![address.as_str()]),
                (COMMAND_CONFIG.to_owned(), vec!["The default of --command-config"]),
            ];
            paragraphs.push(table("Environment", rows));
        }
        paragraphs
    }

    fn short_synopsis(self, has_commands: bool) -> String {
        let usage = self.subject();
        let mut words = vec![self.tool.name];
        words.extend(self.command.map(|command| command.name));
        words.extend(has_commands.then_some("<COMMAND>"));
        words.extend(usage.subject.map(|subject| subject.placeholder));
        words.push("[OPTIONS]");
        let is_subject =
            |option: &OptionDeclaration| usage.subject.is_some_and(|subject| subject.option == option.name());
        let is_action = |option: &OptionDeclaration| usage.actions().any(|action| action.name() == option.name());
        let required = usage.options().filter(|option| option.is_required);
        let required = required.filter(|option| !is_subject(option) && !is_action(option) && !is_address(option));
        words.extend(required.map(OptionDeclaration::long_syntax));
        wrapped("Usage: ", words, "")
    }

    fn examples(self) -> Vec<Example> {
        let is_used = |line: &str, command: &Usage| format!("{line} ").contains(&format!(" {} ", command.name));
        let all = self.tool.examples.iter().copied();
        all.filter(|(_, line)| self.command.is_none_or(|command| is_used(line, command)))
            .collect()
    }
}

impl fmt::Display for Help {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let usage = self.subject();
        let mut paragraphs = vec![usage.about.to_owned()];
        paragraphs.extend(if self.has_short_forms {
            self.short_paragraphs()
        } else {
            self.paragraphs()
        });
        paragraphs.extend([usage.notes.to_owned(), examples(&self.examples())]);
        paragraphs.retain(|paragraph| !paragraph.is_empty());
        f.write_str(&paragraphs.join("\n\n"))
    }
}

/// Formats examples below their heading. A long command line is continued as in a shell, before an option.
pub fn examples(examples: &[Example]) -> String {
    let shown = examples.iter().map(|(purpose, line)| {
        let mut parts = line.split(" --");
        let first = parts.next().map(str::to_owned);
        let words = first.into_iter().chain(parts.map(|part| format!("--{part}")));
        // Further lines are indented more than the first.
        format!("\n  # {purpose}\n  {}", wrapped("        ", words, " \\").trim_start())
    });
    below("Examples", shown.collect())
}

fn synopsis_words(usage: &Usage) -> Vec<String> {
    let mut words = vec![usage.name.to_owned()];
    if usage.options().any(|option| option.name() != "--help") {
        words.push("[OPTIONS]".to_owned());
    }
    for section in usage.sections {
        let options = section.options.iter();
        if section.choice == Choice::ExactlyOne && options.len() > 1 {
            let names = Vec::from_iter(options.map(OptionDeclaration::name));
            words.push(format!("<{}>", names.join("|")));
        } else {
            let required = options.filter(|option| option.is_required || section.choice == Choice::ExactlyOne);
            words.extend(required.map(|option| option.long_syntax().to_owned()));
        }
    }
    words.extend((!usage.arguments.is_empty()).then(|| usage.arguments.to_owned()));
    words
}

fn is_address(option: &OptionDeclaration) -> bool {
    option.name() == "--bootstrap-server"
}

fn section(section: &Section, choice: Choice) -> String {
    let choice = match choice {
        Choice::AtMostOne => " (at most one)",
        Choice::ExactlyOne if section.options.len() > 1 => " (exactly one)",
        _ => "",
    };
    options(&format!("{}{choice}", section.title), section.options)
}

fn options(heading: &str, options: &[OptionDeclaration]) -> String {
    let has_short_names = options.iter().any(|option| option.short_name().is_some());
    let rows = options.iter().map(|option| {
        let indent = if has_short_names && option.short_name().is_none() {
            "    "
        } else {
            ""
        };
        (
            format!("{indent}{}", option.syntax),
            marked(option.about, option.origin),
        )
    });
    table(heading, rows.collect())
}

/// The words of a description. The mark of the origin counts as one, so that it stays on one line.
fn marked(about: &'static str, origin: Origin) -> Vec<&'static str> {
    let mark = match origin {
        Origin::Kafka43 => None,
        Origin::Kafka44 => Some("[since Kafka 4.4]"),
        Origin::Ottla => Some("[only in Ottla]"),
    };
    about.split(' ').chain(mark).collect()
}

/// Formats names with their descriptions in a second column.
fn table(heading: &str, rows: Vec<(String, Vec<&str>)>) -> String {
    let width = rows.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let lines = rows
        .into_iter()
        .map(|(name, about)| format!("\n{}", wrapped(&format!("  {name:<width$}  "), about, "")));
    below(heading, lines.collect())
}

/// Puts a heading above lines that each begin with a line break. Without lines, there is no heading either.
fn below(heading: &str, lines: String) -> String {
    if lines.is_empty() {
        lines
    } else {
        format!("{heading}:{lines}")
    }
}

/// Fills lines with words. Further lines are indented as far as `start` is long, and all but the last get `line_end`.
fn wrapped(start: &str, words: impl IntoIterator<Item = impl AsRef<str>>, line_end: &str) -> String {
    let mut text = start.to_owned();
    let mut column = start.len();
    for word in words {
        let word = word.as_ref();
        if column > start.len() {
            if column + 1 + word.len() + line_end.len() <= WIDTH {
                text.push(' ');
                column += 1;
            } else {
                column = start.len();
                text += &format!("{line_end}\n{:column$}", "");
            }
        }
        text += word;
        column += word.len();
    }
    text
}
