//! JSON documents. `serde_json` checks the syntax, but its `Value` would round numbers, so the tree is our own.

use super::decimal::Decimal;
use super::excerpt;
use crate::{Budget, Error, MAX_DEPTH};
use serde_json::value::RawValue;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// A nested schema takes two levels of JSON, such as `properties` and a name.
const MAX_JSON_DEPTH: usize = 2 * MAX_DEPTH;
/// Most values in a schema and its dependencies together. It bounds the memory of the trees.
const MAX_VALUES: usize = 400_000;

/// A JSON value.
#[derive(Hash)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Number(Decimal),
    String(Arc<str>),
    Array(Box<[Json]>),
    Object(Object),
}

/// A JSON object.
pub(super) struct Object {
    /// Sorted by name.
    pub members: Box<[Member]>,
    /// A hash of the content, regardless of the order of members.
    pub digest: u64,
    has_references: bool,
}

/// A name and its value in an object.
pub(super) struct Member {
    pub name: Arc<str>,
    pub value: Json,
    position: usize,
}

/// How to print a value.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    Original,
    Sorted,
    /// Equal values get the same text, even `1` and `1.0`.
    Canonical,
}

/// The keywords that refer to another schema. Dynamic references are taken for static ones.
pub(super) const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

impl Json {
    pub fn members(&self) -> &[Member] {
        match self {
            Json::Object(object) => &object.members,
            _ => &[],
        }
    }

    pub fn get(&self, name: &str) -> Option<&Json> {
        let members = self.members();
        let index = members.binary_search_by(|member| (*member.name).cmp(name)).ok()?;
        Some(&members[index].value)
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Json::String(text) => Some(text),
            _ => None,
        }
    }

    pub fn has_references(&self) -> bool {
        match self {
            Json::Array(items) => items.iter().any(Json::has_references),
            Json::Object(object) => object.has_references,
            _ => false,
        }
    }

    /// Prints without spaces, as Java's Jackson does.
    pub fn print(&self, style: Style) -> String {
        let mut out = String::new();
        self.write(style, &mut out);
        out
    }

    fn write(&self, style: Style, out: &mut String) {
        match self {
            Json::Null => out.push_str("null"),
            Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number(number) if style == Style::Canonical => out.push_str(&number.canonical().to_string()),
            Json::Number(number) => out.push_str(&number.to_string()),
            Json::String(text) => write_string(text, out),
            Json::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    item.write(style, out);
                }
                out.push(']');
            }
            Json::Object(object) => {
                let mut members: Vec<_> = object.members.iter().collect();
                if style == Style::Original {
                    members.sort_by_key(|member| member.position);
                }
                out.push('{');
                for (index, member) in members.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    write_string(&member.name, out);
                    out.push(':');
                    member.value.write(style, out);
                }
                out.push('}');
            }
        }
    }
}

fn write_string(text: &str, out: &mut String) {
    out.push('"');
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            // Unlike `serde_json`, Jackson uses capital letters.
            ..' ' => out.push_str(&format!("\\u{:04X}", u32::from(character))),
            _ => out.push(character),
        }
    }
    out.push('"');
}

impl Object {
    fn new(mut members: Vec<Member>) -> Object {
        members.sort_by(|a, b| a.name.cmp(&b.name));
        // As in Jackson, a repeated name keeps its first position and its last value.
        members.dedup_by(|later, first| {
            let repeated = later.name == first.name;
            if repeated {
                std::mem::swap(&mut later.value, &mut first.value);
            }
            repeated
        });
        let refers = |member: &Member| REFERENCES.contains(&&*member.name) || member.value.has_references();
        Object {
            digest: digest(&members),
            has_references: members.iter().any(refers),
            members: members.into(),
        }
    }
}

impl Hash for Object {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest.hash(hasher);
    }
}

impl Hash for Member {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (&self.name, &self.value).hash(hasher);
    }
}

/// Schemas with the same digest count as equal. The hash is not cryptographic: a client that crafts two versions with
/// the same digest only skips the compatibility check between those two.
pub(super) fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Builds the trees of a schema and its dependencies, or the tree of a record.
pub(super) struct Parser<'a> {
    /// What the errors call the text.
    subject: &'static str,
    budget: &'a Budget,
    values: usize,
}

impl<'a> Parser<'a> {
    pub fn new(subject: &'static str, budget: &'a Budget) -> Self {
        Parser {
            subject,
            budget,
            values: 0,
        }
    }

    pub fn parse(&mut self, text: &str) -> Result<Json, Error> {
        let mut tokens = Tokens::new(text.as_bytes()).map_err(|error| self.syntax_error(error))?;
        self.value(tokens.next().unwrap_or_default(), &mut tokens, 0)
    }

    fn value(&mut self, first: &str, tokens: &mut Tokens, depth: usize) -> Result<Json, Error> {
        self.admit(depth)?;
        Ok(match first {
            "{" => {
                let mut members = Vec::new();
                while let Some(name) = tokens.next_in_container() {
                    let value = self.value(tokens.next_in_container().unwrap_or_default(), tokens, depth + 1)?;
                    members.push(Member {
                        name: self.unquote(name)?,
                        value,
                        position: members.len(),
                    });
                }
                Json::Object(Object::new(members))
            }
            "[" => {
                let mut items = Vec::new();
                while let Some(token) = tokens.next_in_container() {
                    items.push(self.value(token, tokens, depth + 1)?);
                }
                Json::Array(items.into())
            }
            "null" => Json::Null,
            "true" | "false" => Json::Bool(first == "true"),
            _ if first.starts_with('"') => Json::String(self.unquote(first)?),
            _ => Json::Number(
                Decimal::parse(first)
                    .ok_or_else(|| Error::TooComplex(format!("the number {} has too many digits", excerpt(first))))?,
            ),
        })
    }

    fn admit(&mut self, depth: usize) -> Result<(), Error> {
        let subject = self.subject;
        self.values += 1;
        if depth > MAX_JSON_DEPTH {
            return Err(Error::TooComplex(format!(
                "the {subject} has more than {MAX_JSON_DEPTH} levels of JSON"
            )));
        }
        if self.values > MAX_VALUES {
            return Err(Error::TooComplex(format!(
                "the {subject} has more than {MAX_VALUES} JSON values"
            )));
        }
        self.budget.spend(2)
    }

    fn unquote(&self, token: &str) -> Result<Arc<str>, Error> {
        let text: String = serde_json::from_str(token).map_err(|error| self.syntax_error(error))?;
        Ok(text.into())
    }

    fn syntax_error(&self, error: serde_json::Error) -> Error {
        Error::Invalid(format!("the {} is not JSON: {error}", self.subject))
    }
}

/// The tokens of a valid JSON text, without the spaces between them.
pub(crate) struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
    /// Checks the syntax. For a `RawValue`, `serde_json` does that without recursion.
    pub fn new(text: &'a [u8]) -> Result<Self, serde_json::Error> {
        Ok(Tokens(serde_json::from_slice::<&RawValue>(text)?.get()))
    }

    pub fn of_record(text: &'a [u8]) -> Result<Self, Error> {
        Tokens::new(text).map_err(|error| Error::Invalid(format!("the record is not JSON: {error}")))
    }

    /// The start of the next name or value. `None` at the end of the object or array.
    fn next_in_container(&mut self) -> Option<&'a str> {
        self.find(|token| !matches!(token.as_bytes(), b"," | b":"))
            .filter(|token| !matches!(token.as_bytes(), b"}" | b"]"))
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let text = self.0.trim_ascii_start();
        let bytes = text.as_bytes();
        let mut end = 1;
        match bytes.first()? {
            b'{' | b'}' | b'[' | b']' | b',' | b':' => {}
            b'"' => {
                while end < bytes.len() && bytes[end] != b'"' {
                    end += if bytes[end] == b'\\' { 2 } else { 1 };
                }
                end += 1;
            }
            _ => {
                while end < bytes.len() && !matches!(bytes[end], b'}' | b']' | b',' | ..=b' ') {
                    end += 1;
                }
            }
        }
        let (token, rest) = text.split_at_checked(end)?;
        self.0 = rest;
        Some(token)
    }
}
