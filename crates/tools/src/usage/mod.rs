//! Declares the command line of a tool. The parsers (`options.rs`, `commands.rs`), the short forms
//! (`short_forms/`) and the help (`help.rs`) all read this declaration, so an option is written down once.
//!
//! An option is declared as the help shows it:
//!
//! | declaration | meaning |
//! |---|---|
//! | `--list` | It has no value. |
//! | `-i, --id <ID>` | It needs a value, and has a short name. |
//! | `--state [STATES]` | It may have a value. |
//! | `--command-property <KEY=VALUE>...` | It takes all words up to the next option. |
//!
//! Under the name `ottla`, the options in `actions` are also words, and a `Subject` says which option the words after
//! an action or a command stand for.
//!
//! Declarations are tables with a row per option, so `rustfmt` is told to skip them.

mod help;
#[cfg(test)]
mod tests;

pub use help::{Help, examples};

pub const BOOTSTRAP_SERVER: OptionDeclaration = option("--bootstrap-server <HOST:PORT,...>", "Brokers to connect to");
pub const BOOTSTRAP_CONTROLLER: OptionDeclaration = option(
    "--bootstrap-controller <HOST:PORT,...>",
    "Controllers to connect to, instead of brokers",
);
pub const COMMAND_CONFIG: OptionDeclaration = option(
    "--command-config <FILE>",
    "Client properties file, for example with TLS and SASL settings",
);
pub const HELP: OptionDeclaration = option("--help", "Print this help");
/// For the tools that `commands.rs` parses.
pub const SHORT_HELP: OptionDeclaration = option("-h, --help", HELP.about);
pub const VERSION: OptionDeclaration = option("--version", "Print the release of Kafka that this tool matches");

/// The subject of the tools that read or write one topic.
pub const TOPIC: Subject = subject("<TOPIC>", "--topic");

/// The options of most tools that talk to brokers.
pub const GENERAL: Section = section(
    "General options",
    &[BOOTSTRAP_SERVER.required(), COMMAND_CONFIG, HELP, VERSION],
);
/// For tools that talk to brokers or to controllers.
pub const CONNECTION: Section = exactly_one("Connection", &[BOOTSTRAP_SERVER, BOOTSTRAP_CONTROLLER]);

/// The command line of a tool, or of one of its commands.
pub struct Usage {
    /// What the user types: `ottla topics` for a tool, `unregister` for a command.
    pub name: &'static str,
    /// What it does, in one line.
    pub about: &'static str,
    pub sections: &'static [Section],
    /// Placeholder for the words that belong to no option.
    pub arguments: &'static str,
    /// In the order in which Kafka's message about an unknown command lists them.
    pub commands: &'static [Usage],
    /// A paragraph below the options.
    pub notes: &'static str,
    /// The help of a command shows those examples of its tool that use the command.
    pub examples: &'static [Example],
    pub origin: Origin,
    pub subject: Option<Subject>,
    pub effect: Effect,
}

/// What the words after a tool, a command or an action stand for, under the name `ottla`.
#[derive(Clone, Copy)]
pub struct Subject {
    /// As the help shows it: `<GROUP>` is required, `[GROUP]` is optional, and `<GROUP>...` may be repeated.
    pub placeholder: &'static str,
    /// The option that gets each word as its value.
    pub option: &'static str,
    /// An option that can replace a required subject, such as `--all-groups`.
    pub alternative: Option<&'static str>,
}

/// What a tool, a command or an option does to the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It needs no cluster.
    Offline,
    Ordinary,
    /// It deletes something or cannot be undone, unless `--dry-run` is given. See `target_cluster.rs`.
    Destructive,
    /// The option is destructive if it has this value.
    DestructiveWith(&'static str),
}

/// What an example does, and its command line.
pub type Example = (&'static str, &'static str);

/// Options below one heading of the help.
pub struct Section {
    pub title: &'static str,
    pub choice: Choice,
    /// Whether the options select what the tool does.
    pub has_actions: bool,
    pub options: &'static [OptionDeclaration],
}

/// How many options of a section may be given.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    Any,
    AtMostOne,
    ExactlyOne,
}

/// An option of a tool.
#[derive(Clone, Copy)]
pub struct OptionDeclaration {
    /// The names and the placeholder of the value.
    syntax: &'static str,
    about: &'static str,
    pub is_required: bool,
    pub number: Option<Number>,
    pub origin: Origin,
    /// Only an action has a subject.
    pub subject: Option<Subject>,
    pub effect: Effect,
}

/// Whether an option has a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Value {
    None,
    Optional,
    Required,
    Many,
}

/// The Java type of a numeric value. It decides the allowed range, and appears in Kafka's error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Number {
    Short,
    Integer,
    Long,
    Double,
}

/// Which tools have an option or a command. The help marks all that Kafka 4.3 lacks, because a command line with them
/// does not work everywhere.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Kafka43,
    Kafka44,
    Ottla,
}

pub const fn option(syntax: &'static str, about: &'static str) -> OptionDeclaration {
    OptionDeclaration {
        syntax,
        about,
        is_required: false,
        number: None,
        origin: Origin::Kafka43,
        subject: None,
        effect: Effect::Ordinary,
    }
}

pub const fn section(title: &'static str, options: &'static [OptionDeclaration]) -> Section {
    Section {
        title,
        choice: Choice::Any,
        has_actions: false,
        options,
    }
}

pub const fn at_most_one(title: &'static str, options: &'static [OptionDeclaration]) -> Section {
    Section {
        choice: Choice::AtMostOne,
        ..section(title, options)
    }
}

pub const fn exactly_one(title: &'static str, options: &'static [OptionDeclaration]) -> Section {
    Section {
        choice: Choice::ExactlyOne,
        ..section(title, options)
    }
}

/// The options that select what a tool does. Under the name `ottla`, `--list` is also the word `list`.
pub const fn actions(options: &'static [OptionDeclaration]) -> Section {
    Section {
        has_actions: true,
        ..exactly_one("Actions", options)
    }
}

pub const fn subject(placeholder: &'static str, option: &'static str) -> Subject {
    Subject {
        placeholder,
        option,
        alternative: None,
    }
}

pub const fn command(name: &'static str, about: &'static str, sections: &'static [Section]) -> Usage {
    Usage {
        name,
        about,
        sections,
        ..Usage::EMPTY
    }
}

impl Usage {
    pub const EMPTY: Usage = Usage {
        name: "",
        about: "",
        sections: &[],
        arguments: "",
        commands: &[],
        notes: "",
        examples: &[],
        origin: Origin::Kafka43,
        subject: None,
        effect: Effect::Ordinary,
    };

    pub const fn of(mut self, subject: Subject) -> Usage {
        self.subject = Some(subject);
        self
    }

    pub const fn effect(mut self, effect: Effect) -> Usage {
        self.effect = effect;
        self
    }

    pub const fn since_kafka_4_4(mut self) -> Usage {
        self.origin = Origin::Kafka44;
        self
    }

    pub const fn with_arguments(mut self, arguments: &'static str) -> Usage {
        self.arguments = arguments;
        self
    }

    /// The options of all sections, without those of commands.
    pub fn options(&self) -> impl Iterator<Item = &'static OptionDeclaration> + use<> {
        self.sections.iter().flat_map(|section| section.options)
    }

    pub fn actions(&self) -> impl Iterator<Item = &'static OptionDeclaration> + use<> {
        let sections = self.sections.iter().filter(|section| section.has_actions);
        sections.flat_map(|section| section.options)
    }

    /// The help of the tool itself, or of one of its commands.
    pub fn help(&'static self, command: Option<&'static Usage>) -> Help {
        Help {
            tool: self,
            command,
            has_short_forms: false,
        }
    }

    /// Like `help`, but for the name `ottla`.
    pub fn short_help(&'static self, command: Option<&'static Usage>) -> Help {
        Help {
            has_short_forms: true,
            ..self.help(command)
        }
    }
}

impl Subject {
    pub const fn or(mut self, alternative: &'static str) -> Subject {
        self.alternative = Some(alternative);
        self
    }

    pub fn is_required(self) -> bool {
        self.placeholder.starts_with('<')
    }

    pub fn is_repeated(self) -> bool {
        self.placeholder.ends_with("...")
    }
}

impl OptionDeclaration {
    pub const fn of(mut self, subject: Subject) -> OptionDeclaration {
        self.subject = Some(subject);
        self
    }

    pub const fn effect(mut self, effect: Effect) -> OptionDeclaration {
        self.effect = effect;
        self
    }

    pub const fn required(mut self) -> OptionDeclaration {
        self.is_required = true;
        self
    }

    pub const fn number(mut self, number: Number) -> OptionDeclaration {
        self.number = Some(number);
        self
    }

    pub const fn since_kafka_4_4(mut self) -> OptionDeclaration {
        self.origin = Origin::Kafka44;
        self
    }

    pub const fn only_in_ottla(mut self) -> OptionDeclaration {
        self.origin = Origin::Ottla;
        self
    }

    /// The long name, such as `--id`.
    pub fn name(&self) -> &'static str {
        self.long_syntax().split(' ').next().unwrap_or_default()
    }

    /// The long name without its dashes.
    pub fn bare_name(&self) -> &'static str {
        self.name().trim_start_matches('-')
    }

    /// The short name, such as `-i`.
    pub fn short_name(&self) -> Option<&'static str> {
        self.syntax.split_once(", ").map(|(short, _)| short)
    }

    /// The long name, then the short one.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name()).chain(self.short_name())
    }

    /// Returns true if the option has this name, or is a deprecated name for that option.
    pub fn stands_for(&self, name: &str) -> bool {
        self.name() == name || self.about.strip_prefix("Deprecated name of ") == Some(name)
    }

    /// The placeholder of the value, such as `<ID>`. It is empty if the option has no value.
    pub fn placeholder(&self) -> &'static str {
        self.long_syntax().split_once(' ').map_or("", |(_, value)| value)
    }

    pub fn value(&self) -> Value {
        match self.long_syntax().split_once(' ') {
            None => Value::None,
            Some((_, value)) if value.starts_with('[') => Value::Optional,
            Some((_, value)) if value.ends_with("...") => Value::Many,
            Some(_) => Value::Required,
        }
    }

    fn long_syntax(&self) -> &'static str {
        self.syntax.split_once(", ").map_or(self.syntax, |(_, long)| long)
    }
}
