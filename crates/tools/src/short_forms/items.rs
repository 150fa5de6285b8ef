//! Splits a command line into options and words. It accepts every spelling that the tool's own parser does.

use crate::commands::{complete, is_option};
use crate::exit::ToolExit;
use crate::short_forms::{find_command, mistake, no_command};
use crate::similar;
use crate::style::with_hint;
use crate::usage::{OptionDeclaration, Usage, Value};
use std::iter::Peekable;
use std::slice;

type Rest<'a> = Peekable<slice::Iter<'a, String>>;

#[derive(Clone)]
pub enum Item {
    Option(GivenOption),
    Word(String),
}

#[derive(Clone)]
pub struct GivenOption {
    pub declared: &'static OptionDeclaration,
    pub values: Vec<String>,
    /// Whether the value follows after `=`.
    is_attached: bool,
}

/// Returns the command, if the tool has commands, and all other items. Ends the tool for `--help` and `--version`.
pub fn read(tool: &'static Usage, arguments: &[String]) -> Result<(Option<&'static Usage>, Vec<Item>), ToolExit> {
    let (mut command, mut items) = (None, Vec::new());
    let mut rest = arguments.iter().peekable();
    let mut has_options = true;
    while let Some(word) = rest.next() {
        if has_options && word == "--" {
            has_options = false;
        } else if has_options && is_option(word) {
            items.push(Item::Option(option(tool, command, word, &mut rest)?));
        } else if command.is_none() && !tool.commands.is_empty() {
            command = Some(find_command(tool, word)?);
        } else {
            items.push(Item::Word(word.clone()));
        }
    }
    if command.is_none() && !tool.commands.is_empty() {
        return Err(no_command(tool, tool.commands.iter().map(|command| command.name)));
    }
    // An option before the command was looked up among those of all commands.
    let known = || command.into_iter().chain([tool]).flat_map(Usage::options);
    for given in items.iter_mut().filter_map(Item::option_mut) {
        let name = given.declared.name();
        let declared = known().find(|option| option.name() == name);
        given.declared = declared.ok_or_else(|| unknown_option(name, known()))?;
    }
    Ok((command, items))
}

/// Reads the option in `word`, with its values.
fn option(
    tool: &'static Usage,
    command: Option<&'static Usage>,
    word: &str,
    rest: &mut Rest<'_>,
) -> Result<GivenOption, ToolExit> {
    let commands = command.map_or(tool.commands, slice::from_ref);
    let known = || commands.iter().chain([tool]).flat_map(Usage::options);
    let (name, attached) = word
        .split_once('=')
        .map_or((word, None), |(name, value)| (name, Some(value)));
    let found = find(tool, name, known).map(|declared| (declared, attached));
    // `-b1` means `-b 1`.
    let found = found.or_else(|| {
        let (short, value) = word.split_at_checked(2)?;
        let declared = known().find(|option| option.short_name() == Some(short) && option.value() != Value::None)?;
        Some((declared, Some(value)))
    });
    let (declared, attached) = found.ok_or_else(|| unknown_option(name, known()))?;
    let name = declared.name();
    let mut values = Vec::from_iter(attached.map(str::to_owned));
    match declared.value() {
        Value::None if name == "--help" => return Err(ToolExit::told(tool.short_help(command).to_string())),
        Value::None if name == "--version" => return Err(ToolExit::version()),
        Value::None if attached.is_some() => return Err(mistake(format!("{name} does not take a value."))),
        Value::Optional | Value::Required | Value::Many if attached.is_none() => {
            // A value may begin with a dash, like some ids. But it is more likely to be missing than to be an option.
            let is_value = |next: &&String| match declared.value() {
                Value::Optional => !is_option(next),
                _ => !known().any(|option| option.name() == *next),
            };
            values.extend(rest.next_if(is_value).cloned());
        }
        _ => {}
    }
    while declared.value() == Value::Many
        && let Some(next) = rest.next_if(|next| !is_option(next))
    {
        values.push(next.clone());
    }
    if values.is_empty() && matches!(declared.value(), Value::Required | Value::Many) {
        return Err(mistake(format!("{name} needs a value: {}.", declared.placeholder())));
    }
    Ok(GivenOption {
        declared,
        values,
        is_attached: attached.is_some(),
    })
}

/// Tools that `commands.rs` parses accept abbreviations. The others accept one dash instead of two.
fn find<I>(tool: &Usage, name: &str, known: impl Fn() -> I) -> Option<&'static OptionDeclaration>
where
    I: Iterator<Item = &'static OptionDeclaration>,
{
    if !tool.options().any(|option| option.short_name().is_some()) {
        let bare = if name == "-h" {
            "help"
        } else {
            name.trim_start_matches('-')
        };
        return known().find(|option| option.bare_name() == bare);
    }
    let names = known().flat_map(|option| option.names().map(move |name| (name, option.origin)));
    let mut names = complete(name, names);
    names.dedup();
    let [only] = names[..] else { return None };
    known().find(|option| option.names().any(|name| name == only))
}

fn unknown_option(name: &str, known: impl Iterator<Item = &'static OptionDeclaration>) -> ToolExit {
    let message = format!("Unknown option {name}.");
    let names = Vec::from_iter(known.map(OptionDeclaration::bare_name));
    match &similar::meant(name.trim_start_matches('-'), &names)[..] {
        [] => mistake(message),
        meant => ToolExit::failed(with_hint(
            message,
            format_args!("did you mean --{}?", meant.join(" or --")),
        )),
    }
}

/// Returns alternative readings of a command line. The word after an option with an optional value is ambiguous: it
/// may be that value, or an action or subject. Each reading takes one such word for an action or subject.
pub fn without_one_optional_value(items: &[Item]) -> impl Iterator<Item = Vec<Item>> {
    items.iter().enumerate().filter_map(|(index, item)| {
        let given = item.option()?;
        let value = given.values.first()?;
        // One of Kafka's tools declares the address as optional, but cannot do without it.
        let is_address = given.declared.name().starts_with("--bootstrap-");
        if given.declared.value() != Value::Optional || given.is_attached || is_address {
            return None;
        }
        let mut items = items.to_vec();
        let split = [
            Item::Option(GivenOption::new(given.declared, None)),
            Item::Word(value.clone()),
        ];
        items.splice(index..=index, split);
        Some(items)
    })
}

impl Item {
    pub fn option(&self) -> Option<&GivenOption> {
        match self {
            Item::Option(given) => Some(given),
            Item::Word(_) => None,
        }
    }

    fn option_mut(&mut self) -> Option<&mut GivenOption> {
        match self {
            Item::Option(given) => Some(given),
            Item::Word(_) => None,
        }
    }

    pub fn word(&self) -> Option<&str> {
        match self {
            Item::Option(_) => None,
            Item::Word(word) => Some(word),
        }
    }
}

impl GivenOption {
    pub fn new(declared: &'static OptionDeclaration, value: Option<&str>) -> GivenOption {
        GivenOption {
            declared,
            values: Vec::from_iter(value.map(str::to_owned)),
            is_attached: true,
        }
    }

    /// Spells the option so that no parser can mistake a value for an option.
    pub fn arguments(&self) -> Vec<String> {
        let name = self.declared.name();
        if self.values.is_empty() {
            return vec![name.to_owned()];
        }
        self.values.iter().map(|value| format!("{name}={value}")).collect()
    }
}
