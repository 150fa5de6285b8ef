//! Options as they are written in a `.proto` file.

use super::lexer::Lexer;
use super::{MAX_NESTING, at_most};
use crate::Error;

/// The options of one declaration. `option_encoding.rs` derives the other forms from the one that was read.
#[derive(Clone, Default)]
pub struct Options {
    pub written: Vec<Assignment>,
    pub normalized: Vec<Assignment>,
    /// The options as a descriptor has them.
    pub encoded: Vec<u8>,
}

/// One option. Its name is a path, such as `(confluent.field_meta).doc`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Assignment {
    pub path: Vec<Key>,
    pub value: Value,
}

/// A part of an option's name, or the name of a field in its value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub name: String,
    pub is_extension: bool,
}

/// The value of an option, in Protobuf's text format.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    /// A number, a boolean or an enum value, as it was spelled.
    Word(String),
    String(Vec<u8>),
    List(Vec<Value>),
    Message(Vec<(Key, Value)>),
}

impl Options {
    pub fn is_true(&self, name: &str) -> bool {
        self.has_word(name, "true")
    }

    pub fn is_false(&self, name: &str) -> bool {
        self.has_word(name, "false")
    }

    fn has_word(&self, name: &str, word: &str) -> bool {
        self.written
            .iter()
            .any(|option| option.is(name) && option.value == Value::Word(word.into()))
    }

    /// Removes all options of this name, and returns the value of the last one.
    pub fn remove(&mut self, name: &str) -> Option<Value> {
        Some(self.written.extract_if(.., |option| option.is(name)).last()?.value)
    }
}

impl Assignment {
    pub fn new(name: &str, value: Value) -> Self {
        Assignment {
            path: vec![Key::field(name)],
            value,
        }
    }

    fn is(&self, name: &str) -> bool {
        matches!(&self.path[..], [key] if !key.is_extension && key.name == name)
    }
}

impl Key {
    fn field(name: &str) -> Key {
        Key {
            name: name.into(),
            is_extension: false,
        }
    }
}

/// Parses `[a = 1, b = 2]`, if that comes next.
pub fn parse_bracketed(lexer: &mut Lexer) -> Result<Options, Error> {
    let mut options = Options::default();
    if lexer.take_if("[")? {
        while !lexer.take_if("]")? {
            options.written.push(parse_assignment(lexer)?);
            if lexer.token != "]" {
                lexer.require(",")?;
            }
        }
    }
    Ok(options)
}

pub fn parse_assignment(lexer: &mut Lexer) -> Result<Assignment, Error> {
    let mut path = Vec::new();
    let mut after_dot = true;
    while after_dot || lexer.token.starts_with('.') {
        if lexer.take_if("(")? {
            path.push(parse_extension(lexer, ")")?);
            after_dot = false;
        } else {
            let word = lexer.word()?;
            path.extend(word.split('.').filter(|part| !part.is_empty()).map(Key::field));
            after_dot = word.ends_with('.');
        }
        at_most(MAX_NESTING, path.len(), "levels in an option")?;
    }
    lexer.require("=")?;
    let value = parse_value(lexer, path.len())?;
    Ok(Assignment { path, value })
}

fn parse_extension(lexer: &mut Lexer, end: &str) -> Result<Key, Error> {
    let mut name = lexer.word()?.to_owned();
    // The content of an `Any` is named by a URL.
    while lexer.take_if("/")? {
        name.extend(["/", lexer.word()?]);
    }
    lexer.require(end)?;
    Ok(Key {
        name,
        is_extension: true,
    })
}

/// A list does not count as a level, because normalizing may put a value into one.
fn parse_value(lexer: &mut Lexer, depth: usize) -> Result<Value, Error> {
    at_most(MAX_NESTING, depth, "levels in an option")?;
    if !lexer.take_if("[")? {
        return parse_single(lexer, depth);
    }
    let mut items = Vec::new();
    while !lexer.take_if("]")? {
        items.push(parse_single(lexer, depth)?);
        lexer.take_if(",")?;
    }
    Ok(Value::List(items))
}

fn parse_single(lexer: &mut Lexer, depth: usize) -> Result<Value, Error> {
    let end = match lexer.token {
        "{" => "}",
        "<" => ">",
        _ if lexer.at_string() => return lexer.bytes().map(Value::String),
        _ => return lexer.signed_word().map(Value::Word),
    };
    lexer.take()?;
    let mut fields = Vec::new();
    while !lexer.take_if(end)? {
        let key = if lexer.take_if("[")? {
            parse_extension(lexer, "]")?
        } else {
            Key::field(lexer.word()?)
        };
        lexer.take_if(":")?;
        fields.push((key, parse_value(lexer, depth + 1)?));
        if matches!(lexer.token, "," | ";") {
            lexer.take()?;
        }
    }
    Ok(Value::Message(fields))
}
