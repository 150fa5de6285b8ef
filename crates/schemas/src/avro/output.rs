//! JSON text of limited length, with strings and numbers spelled as Java spells them.

use super::deeper;
use super::syntax::{Json, Members};
use crate::Error;
use std::fmt::LowerExp;

/// A JSON text under construction. It puts in the commas.
pub(super) struct Output {
    pub text: String,
    limit: usize,
    needs_comma: bool,
}

impl Output {
    pub fn new(limit: usize) -> Output {
        Output {
            text: String::new(),
            limit,
            needs_comma: false,
        }
    }

    pub fn open(&mut self, bracket: &str) -> Result<(), Error> {
        self.literal(bracket)?;
        self.needs_comma = false;
        Ok(())
    }

    pub fn close(&mut self, bracket: &str) -> Result<(), Error> {
        self.needs_comma = true;
        self.push(bracket)
    }

    pub fn key(&mut self, key: &str) -> Result<&mut Output, Error> {
        self.string(key)?;
        self.push(":")?;
        self.needs_comma = false;
        Ok(self)
    }

    pub fn literal(&mut self, literal: &str) -> Result<(), Error> {
        if self.needs_comma {
            self.push(",")?;
        }
        self.needs_comma = true;
        self.push(literal)
    }

    pub fn string(&mut self, string: &str) -> Result<(), Error> {
        self.characters(&mut string.chars())
    }

    /// Writes a string with one character for each byte.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.characters(&mut bytes.iter().map(|&byte| char::from(byte)))
    }

    fn characters(&mut self, characters: &mut dyn Iterator<Item = char>) -> Result<(), Error> {
        self.literal("\"")?;
        for character in characters {
            match character {
                '"' => self.push("\\\""),
                '\\' => self.push("\\\\"),
                '\x08' => self.push("\\b"),
                '\x0c' => self.push("\\f"),
                '\n' => self.push("\\n"),
                '\r' => self.push("\\r"),
                '\t' => self.push("\\t"),
                ..' ' => self.push(&format!("\\u{:04X}", u32::from(character))),
                _ => self.push(character.encode_utf8(&mut [0; 4])),
            }?;
        }
        self.push("\"")
    }

    /// Writes an `f32` or an `f64` like `Double.toString` since Java 19.
    pub fn float(&mut self, number: &dyn LowerExp) -> Result<(), Error> {
        let mut scientific = format!("{number:e}");
        if !scientific.contains('.') {
            scientific = format!("{number:.1e}");
        }
        match scientific.split_once('e') {
            None => self.string(&scientific.replace("inf", "Infinity")),
            Some((_, exponent)) if matches!(exponent.parse(), Ok(-3..7)) => {
                self.literal(&format!("{:?}", scientific.parse::<f64>().unwrap_or_default()))
            }
            Some((digits, exponent)) => self.literal(&format!("{digits}E{exponent}")),
        }
    }

    pub fn value(&mut self, value: &Json, sorted: bool, depth: usize) -> Result<(), Error> {
        let depth = deeper(depth)?;
        match value {
            Json::Null => self.literal("null"),
            Json::Boolean(boolean) => self.literal(&boolean.to_string()),
            Json::Integer(digits) => self.literal(digits),
            Json::Float(number, _) => self.float(number),
            Json::String(string) => self.string(string),
            Json::Array(items) => {
                self.open("[")?;
                for item in items {
                    self.value(item, sorted, depth)?;
                }
                self.close("]")
            }
            Json::Object(members) => {
                self.open("{")?;
                self.members(members, sorted, depth)?;
                self.close("}")
            }
        }
    }

    pub fn members(&mut self, members: &Members, sorted: bool, depth: usize) -> Result<(), Error> {
        let mut members: Vec<_> = members.0.iter().collect();
        if sorted {
            members.sort_by_key(|member| &member.0);
        }
        for (key, value) in members {
            self.key(key)?.value(value, sorted, depth)?;
        }
        Ok(())
    }

    fn push(&mut self, text: &str) -> Result<(), Error> {
        if self.text.len() + text.len() > self.limit {
            return Err(Error::TooComplex(format!(
                "the JSON text would be longer than {} bytes",
                self.limit
            )));
        }
        self.text.push_str(text);
        Ok(())
    }
}
