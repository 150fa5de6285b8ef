//! Reads the command line of one of Kafka's tools under the name `ottla`, and translates it into Kafka's form.
//!
//! | under the name `ottla` | for the tool |
//! |---|---|
//! | `topics create orders --partitions 6` | `--partitions=6 --create --topic=orders` |
//! | `features describe --bootstrap-server a:1` | `--bootstrap-server=a:1 describe` |
//!
//! The first word selects an action or a command, and further words are its subject. Options may stand anywhere.
//! Everything is derived from the tool's `Usage`. The tool then checks the options as it does under Kafka's names.

mod items;
#[cfg(test)]
pub mod tests;

use crate::commands::complete;
use crate::environment::{self, Defaults, Given};
use crate::exit::ToolExit;
use crate::short_forms::items::{GivenOption, Item};
use crate::similar;
use crate::style::{with_help_hint, with_hint};
use crate::target_cluster::{self, CommandLine};
use crate::usage::{Effect, OptionDeclaration, Origin, Subject, Usage, Value};

/// A command line in which all words are replaced by what they stand for.
struct Resolved {
    tool: &'static Usage,
    command: Option<&'static Usage>,
    options: Vec<GivenOption>,
}

/// Returns the arguments for the tool, including the connection options from the environment. Ends the tool if the
/// user asks for the help or the version.
pub fn translate(tool: &'static Usage, arguments: &[String]) -> Result<Vec<String>, ToolExit> {
    let resolved = Resolved::read(tool, arguments)?;
    let defaults = resolved.defaults()?;
    let arguments = resolved.arguments(&defaults);
    target_cluster::remember(CommandLine {
        is_destructive: resolved.is_destructive(),
        address_source: defaults.address_source,
    });
    Ok(arguments)
}

impl Resolved {
    fn read(tool: &'static Usage, arguments: &[String]) -> Result<Resolved, ToolExit> {
        let (command, items) = items::read(tool, arguments)?;
        Resolved::new(tool, command, &items).or_else(|mistake| {
            // In `describe --state billing`, the optional value of `--state` has taken the subject.
            let mut readings = items::without_one_optional_value(&items).filter(|_| tool.actions().next().is_some());
            let resolved = readings.find_map(|items| Resolved::new(tool, command, &items).ok());
            resolved.ok_or(mistake)
        })
    }

    fn new(tool: &'static Usage, command: Option<&'static Usage>, items: &[Item]) -> Result<Resolved, ToolExit> {
        let mut resolved = Resolved {
            tool,
            command,
            options: items.iter().filter_map(Item::option).cloned().collect(),
        };
        let mut words = items.iter().filter_map(Item::word);
        let action = resolved.action(items, &mut words)?;
        let mut others = tool.actions().filter(|other| resolved.has(other.name()));
        if let (Some(one), Some(other)) = (others.next(), others.next()) {
            let (one, other) = (one.bare_name(), other.bare_name());
            return Err(mistake(format!("The commands {one} and {other} cannot be combined.")));
        }
        let subject = action.map_or(command.unwrap_or(tool).subject, |action| action.subject);
        let name = action
            .map(OptionDeclaration::bare_name)
            .or(command.map(|command| command.name));
        let name = Vec::from_iter([tool.name].into_iter().chain(name)).join(" ");
        if let Some(subject) = subject {
            resolved.add_subject(&name, subject, &mut words)?;
        }
        match words.next() {
            Some(word) => Err(mistake(format!("Unexpected argument '{word}' for `{name}`."))),
            None => Ok(resolved),
        }
    }

    /// Finds the action, and adds its option if it is given as a word. Returns `None` if the tool has no actions.
    fn action<'w>(
        &mut self,
        items: &[Item],
        words: &mut impl Iterator<Item = &'w str>,
    ) -> Result<Option<&'static OptionDeclaration>, ToolExit> {
        let tool = self.tool;
        if tool.actions().next().is_none() {
            return Ok(None);
        }
        let names = || tool.actions().map(OptionDeclaration::bare_name);
        // `--create list` creates the topic `list`, but `describe billing --delete` must not delete anything.
        let before = items
            .iter()
            .take_while(|item| item.word().is_none_or(|word| !names().any(|name| name == word)));
        let mut given = before.filter_map(Item::option).map(|given| given.declared);
        if let Some(action) = given.find(|option| names().any(|name| name == option.bare_name())) {
            return Ok(Some(action));
        }
        let word = words.next().ok_or_else(|| no_command(tool, names()))?;
        let action = tool.actions().find(|action| action.bare_name() == word);
        let action = action.ok_or_else(|| unknown_command(tool, word, names()))?;
        let value = if action.value() == Value::None {
            None
        } else {
            let missing = || mistake(format!("`{} {word}` needs {}.", tool.name, action.placeholder()));
            Some(words.next().ok_or_else(missing)?)
        };
        self.options.push(GivenOption::new(action, value));
        Ok(Some(action))
    }

    /// Adds an option for each word of the subject. `name` is the command line up to the subject.
    fn add_subject<'w>(
        &mut self,
        name: &str,
        subject: Subject,
        words: &mut impl Iterator<Item = &'w str>,
    ) -> Result<(), ToolExit> {
        let option = self.declared(subject.option);
        if let Some(option) = option.filter(|option| subject.is_repeated() || !self.has(option.name())) {
            let words = words.take(if subject.is_repeated() { usize::MAX } else { 1 });
            self.options
                .extend(words.map(|word| GivenOption::new(option, Some(word))));
        }
        if !subject.is_required() || self.has(subject.option) || subject.alternative.is_some_and(|name| self.has(name))
        {
            return Ok(());
        }
        let alternative = subject
            .alternative
            .map(|name| format!(" or {name}"))
            .unwrap_or_default();
        let placeholder = subject.placeholder.trim_end_matches('.');
        Err(mistake(format!("`{name}` needs {placeholder}{alternative}.")))
    }

    fn declared(&self, name: &str) -> Option<&'static OptionDeclaration> {
        let mut options = self.command.into_iter().chain([self.tool]).flat_map(Usage::options);
        options.find(|option| option.name() == name)
    }

    fn has(&self, name: &str) -> bool {
        self.options.iter().any(|given| given.declared.name() == name)
    }

    fn has_effect(&self, effect: Effect) -> bool {
        self.command.unwrap_or(self.tool).effect == effect
            || self.options.iter().any(|given| given.declared.effect == effect)
    }

    fn is_destructive(&self) -> bool {
        let has_destructive_value = |given: &GivenOption| match given.declared.effect {
            Effect::DestructiveWith(value) => given.values.iter().any(|given| given.eq_ignore_ascii_case(value)),
            _ => false,
        };
        !self.has("--dry-run")
            && (self.has_effect(Effect::Destructive) || self.options.iter().any(has_destructive_value))
    }

    fn defaults(&self) -> Result<Defaults, ToolExit> {
        if self.declared("--bootstrap-server").is_none() || self.has_effect(Effect::Offline) {
            return Ok(Defaults::default());
        }
        let values = |name: &'static str| {
            let options = self.options.iter().filter(move |given| given.declared.stands_for(name));
            options.flat_map(|given| &given.values)
        };
        let mut properties = values("--command-property");
        let has_property = properties.any(|property| property.starts_with("bootstrap.servers="));
        let given = Given {
            has_address: self.has("--bootstrap-server") || self.has("--bootstrap-controller") || has_property,
            file: values("--command-config").next_back().map(String::as_str),
        };
        let defaults = Defaults::find(&given)?;
        if given.has_address || defaults.address.is_some() {
            return Ok(defaults);
        }
        Err(ToolExit::failed(with_hint(
            "A client properties file is never used with the default address.",
            format_args!(
                "set --bootstrap-server, {}, or bootstrap.servers in the file",
                environment::BOOTSTRAP_SERVER
            ),
        )))
    }

    /// Kafka's form has the options of the tool before the command, and those of the command after it.
    fn arguments(&self, defaults: &Defaults) -> Vec<String> {
        let given = self.options.iter().flat_map(GivenOption::arguments);
        let is_of_command = |argument: &String| {
            let mut options = self.command.into_iter().flat_map(Usage::options);
            options.any(|option| argument.split('=').next() == Some(option.name()))
        };
        let (after, before): (Vec<String>, Vec<String>) = given.chain(defaults.options()).partition(is_of_command);
        let command = self.command.map(|command| command.name.to_owned());
        before.into_iter().chain(command).chain(after).collect()
    }
}

/// Finds the command that a word names. As under Kafka's names, it may be abbreviated.
fn find_command(tool: &'static Usage, word: &str) -> Result<&'static Usage, ToolExit> {
    let commands = || tool.commands.iter();
    let names: Vec<(&str, Origin)> = commands().map(|command| (command.name, command.origin)).collect();
    let found = match complete(word, names.into_iter())[..] {
        [name] => commands().find(|command| command.name == name),
        _ => None,
    };
    found.ok_or_else(|| unknown_command(tool, word, commands().map(|command| command.name)))
}

fn no_command(tool: &Usage, names: impl Iterator<Item = &'static str>) -> ToolExit {
    let names = Vec::from_iter(names).join(", ");
    mistake(format!("`{}` needs one of these commands: {names}.", tool.name))
}

fn unknown_command(tool: &Usage, word: &str, names: impl Iterator<Item = &'static str>) -> ToolExit {
    let (tool, names) = (tool.name, Vec::from_iter(names));
    let hint = match &similar::meant(word, &names)[..] {
        [] => format!("its commands are {}", names.join(", ")),
        meant => format!("did you mean `{tool} {}`?", meant.join(&format!("` or `{tool} "))),
    };
    ToolExit::failed(with_hint(format_args!("`{tool}` has no command '{word}'."), hint))
}

fn mistake(message: String) -> ToolExit {
    ToolExit::failed(with_help_hint(message))
}
