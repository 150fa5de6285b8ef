//! Reads the JSON objects of requests and records. Unknown fields are ignored, and null counts as absent.

use crate::error::{Code, Result};
use serde_json::{Map, Value};

pub type Object = Map<String, Value>;

/// A parsed value takes up to 300 bytes, and two bytes of JSON can make one. The largest valid request has 64 KiB of
/// metadata and 1,000 references, and so fewer values than this.
const MAX_VALUES: usize = 50_000;

pub fn parse(bytes: &[u8]) -> Result<Object> {
    if count_values(bytes) > MAX_VALUES {
        return Err(Code::TooLarge.because(format!("The JSON may have {MAX_VALUES} values at most")));
    }
    match serde_json::from_slice(bytes) {
        Ok(Value::Object(object)) => Ok(object),
        Ok(_) => Err(Code::BadRequest.because("Expected a JSON object")),
        Err(error) => Err(Code::BadRequest.because(format!("Invalid JSON: {error}"))),
    }
}

/// Returns an upper bound for the number of nested values, without building them. Each follows a bracket or a comma.
fn count_values(json: &[u8]) -> usize {
    let (mut count, mut is_in_string) = (0, false);
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b'[' | b'{' | b',' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// Fields of an expected type.
pub trait Fields {
    fn typed<'a, T>(&'a self, name: &str, expected: &str, read: fn(&'a Value) -> Option<T>) -> Result<Option<T>>;

    fn text(&self, name: &str) -> Result<Option<&str>> {
        self.typed(name, "a string", Value::as_str)
    }

    /// Scripts often put numbers and flags in quotes, and Confluent's server accepts that.
    fn number(&self, name: &str) -> Result<Option<i32>> {
        self.typed(name, "a 32-bit integer", |value| match value {
            Value::String(text) => text.parse().ok(),
            _ => value.as_i64()?.try_into().ok(),
        })
    }

    fn flag(&self, name: &str) -> Result<Option<bool>> {
        self.typed(name, "true or false", |value| {
            value.as_bool().or_else(|| value.as_str()?.parse().ok())
        })
    }

    fn object(&self, name: &str) -> Result<Option<&Object>> {
        self.typed(name, "an object", Value::as_object)
    }

    fn objects(&self, name: &str) -> Result<Vec<&Object>> {
        let list = self.typed(name, "a list of objects", |list| {
            list.as_array()?.iter().map(Value::as_object).collect()
        });
        list.map(Option::unwrap_or_default)
    }
}

impl Fields for Object {
    fn typed<'a, T>(&'a self, name: &str, expected: &str, read: fn(&'a Value) -> Option<T>) -> Result<Option<T>> {
        let wrong = || Code::BadRequest.because(format!("The field '{name}' must be {expected}"));
        let value = self.get(name).filter(|value| !value.is_null());
        value.map(|value| read(value).ok_or_else(wrong)).transpose()
    }
}

/// An object with these fields, except those that are null.
pub fn present(fields: Vec<(&str, Value)>) -> Object {
    let fields = fields.into_iter().filter(|(_, value)| !value.is_null());
    fields.map(|(name, value)| (name.to_owned(), value)).collect()
}

/// A JSON object that is kept as text, because a parsed one may take 40 times the memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedObject(Box<str>);

impl PackedObject {
    pub fn of(object: Object) -> PackedObject {
        PackedObject(Value::Object(object).to_string().into())
    }

    pub fn unpack(&self) -> Object {
        parse(self.0.as_bytes()).unwrap_or_default()
    }

    pub fn text(&self) -> &str {
        &self.0
    }
}
