//! JSON as Avro's Java library reads it. Unlike `serde_json`, it allows comments, keeps the digits of large integers,
//! and can be nested deeply enough for `MAX_DEPTH` records.

use crate::{Error, MAX_DEPTH};
use std::collections::HashMap;

/// A record takes three levels, and the innermost type may have a nested property.
const MAX_JSON_DEPTH: usize = 4 * (MAX_DEPTH + 1);

/// A JSON value.
pub(crate) enum Json {
    Null,
    Boolean(bool),
    Integer(Box<str>),
    /// The text has all digits, for decimals.
    Float(f64, Box<str>),
    String(Box<str>),
    Array(Vec<Json>),
    Object(Members),
}

/// The members of an object, in the order of the text. Each key occurs once.
#[derive(Default)]
pub(crate) struct Members(pub Vec<(Box<str>, Json)>);

impl Members {
    pub fn get(&self, key: &str) -> Option<&Json> {
        self.0.iter().find(|member| &*member.0 == key).map(|member| &member.1)
    }

    pub fn take(&mut self, key: &str) -> Option<Json> {
        let position = self.0.iter().position(|member| &*member.0 == key)?;
        Some(self.0.remove(position).1)
    }

    /// As in Java, a value that is not a string counts as missing.
    pub fn take_string(&mut self, key: &str) -> Option<Box<str>> {
        match self.take(key) {
            Some(Json::String(text)) => Some(text),
            _ => None,
        }
    }

    pub fn without(mut self, keys: &[&str]) -> Members {
        self.0.retain(|member| !keys.contains(&&*member.0));
        self.0.shrink_to_fit();
        self
    }
}

/// Reads one value, and returns it with the text that follows.
pub(crate) fn read(text: &str) -> Result<(Json, &str), Error> {
    let mut reader = Reader { text, position: 0 };
    let value = reader.value(0)?;
    Ok((value, reader.rest()))
}

struct Reader<'a> {
    text: &'a str,
    position: usize,
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize) -> Result<Json, Error> {
        if depth > MAX_JSON_DEPTH {
            return Err(Error::TooComplex(format!(
                "the JSON is nested more than {MAX_JSON_DEPTH} levels deep"
            )));
        }
        match self.peek() {
            Some(b'{') => self.object(depth + 1),
            Some(b'[') => self.array(depth + 1),
            Some(b'"') => self.string().map(Json::String),
            _ => self.literal(),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json, Error> {
        self.expect(b'{')?;
        let mut members = Vec::new();
        let mut positions = HashMap::new();
        while !self.accept(b'}') {
            if !members.is_empty() {
                self.expect(b',')?;
            }
            let key = self.string()?;
            self.expect(b':')?;
            // A repeated key keeps its first position and its last value.
            let position = *positions.entry(key.clone()).or_insert(members.len());
            let member = (key, self.value(depth)?);
            match members.get_mut(position) {
                Some(earlier) => *earlier = member,
                None => members.push(member),
            }
        }
        members.shrink_to_fit();
        Ok(Json::Object(Members(members)))
    }

    fn array(&mut self, depth: usize) -> Result<Json, Error> {
        self.expect(b'[')?;
        let mut items = Vec::new();
        while !self.accept(b']') {
            if !items.is_empty() {
                self.expect(b',')?;
            }
            items.push(self.value(depth)?);
        }
        items.shrink_to_fit();
        Ok(Json::Array(items))
    }

    fn string(&mut self) -> Result<Box<str>, Error> {
        self.peek();
        let mut strings = serde_json::Deserializer::from_str(self.rest()).into_iter::<String>();
        let Some(Ok(string)) = strings.next() else {
            return Err(self.expected("a string"));
        };
        self.position += strings.byte_offset();
        Ok(string.into())
    }

    fn literal(&mut self) -> Result<Json, Error> {
        let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.');
        let word = &self.rest()[..self.rest().bytes().take_while(is_part).count()];
        let value = match word {
            "null" => Json::Null,
            "true" | "false" => Json::Boolean(word == "true"),
            "-0" => Json::Integer("0".into()),
            _ if serde_json::from_str::<&serde_json::value::RawValue>(word).is_err() => {
                return Err(self.expected("a value"));
            }
            _ if word.contains(['.', 'e', 'E']) => {
                Json::Float(word.parse().map_err(|_| self.expected("a number"))?, word.into())
            }
            _ => Json::Integer(word.into()),
        };
        self.position += word.len();
        Ok(value)
    }

    /// Skips spaces and comments, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        loop {
            let rest = self.rest();
            self.position += match rest.as_bytes() {
                [b' ' | b'\t' | b'\r' | b'\n', ..] => 1,
                [b'/', b'/', ..] => rest.find(['\r', '\n'])?,
                [b'/', b'*', ..] => rest[2..].find("*/")? + 4,
                bytes => return bytes.first().copied(),
            };
        }
    }

    fn accept(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.position += usize::from(found);
        found
    }

    fn expect(&mut self, byte: u8) -> Result<(), Error> {
        if self.accept(byte) {
            Ok(())
        } else {
            Err(self.expected(&format!("'{}'", char::from(byte))))
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.position..]
    }

    fn expected(&self, what: &str) -> Error {
        let before = &self.text[..self.position];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|&c| c != '\n').count() + 1;
        Error::Invalid(format!("Invalid JSON: expected {what} at line {line}, column {column}"))
    }
}
