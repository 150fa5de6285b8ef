//! Reads and writes JSON in the same way as Kafka's tools.
//!
//! `serde_json` parses and writes the text. Its own `Value` is not used, because the order of its fields depends on a
//! Cargo feature, and because it cannot write numbers as Java does.

use serde_core::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_core::{Serialize, Serializer};
use serde_json::ser::{CharEscape, CompactFormatter, Formatter};
use std::{fmt, io};

/// JSON that does not have the expected form. The messages are those of Kafka's tools.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    #[error("No such field exists: `{0}`")]
    MissingField(String),
    #[error("Expected {expected}, received {received}")]
    WrongType { expected: String, received: String },
}

/// Maximum depth of nested values. The parser is recursive, so deeper input could overflow the stack.
const MAX_DEPTH: usize = 100;

/// A JSON value.
#[derive(Clone, Debug, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    /// The text of the number. It is written unchanged, so that tools can use Java's notation.
    Number(String),
    Text(String),
    List(Vec<Json>),
    /// The fields in their original order. A name may occur more than once.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Parses a value. Returns `None` for invalid JSON. Text after the value is ignored.
    pub fn parse(text: &str) -> Option<Json> {
        Builder { depth: 0 }
            .deserialize(&mut serde_json::Deserializer::from_str(text))
            .ok()
    }

    /// Like `parse`, but also returns `None` if there is text after the value.
    pub fn parse_whole(text: &str) -> Option<Json> {
        let mut parser = serde_json::Deserializer::from_str(text);
        let value = Builder { depth: 0 }.deserialize(&mut parser).ok()?;
        parser.end().is_ok().then_some(value)
    }

    pub fn text(text: impl Into<String>) -> Json {
        Json::Text(text.into())
    }

    pub fn number(number: impl fmt::Display) -> Json {
        Json::Number(number.to_string())
    }

    /// Creates an object with these fields.
    pub fn of<const N: usize>(fields: [(&str, Json); N]) -> Json {
        let fields = fields.into_iter().map(|(name, value)| (name.to_owned(), value));
        Json::Object(fields.collect())
    }

    /// The first field with this name. `None` if there is none, or if this is no object.
    pub fn field_mut(&mut self, name: &str) -> Option<&mut Json> {
        let Json::Object(fields) = self else { return None };
        let found = fields.iter_mut().find(|(known, _)| known == name);
        found.map(|(_, value)| value)
    }

    /// Replaces or adds a field, if this is an object.
    pub fn set(&mut self, name: &str, value: Json) {
        if let Some(field) = self.field_mut(name) {
            *field = value;
        } else if let Json::Object(fields) = self {
            fields.push((name.to_owned(), value));
        }
    }

    /// This and the following functions expect a certain type of value. Their errors are the same as in Kafka's tools.
    pub fn object(&self) -> Result<&[(String, Json)], JsonError> {
        match self {
            Json::Object(fields) => Ok(fields),
            _ => Err(self.is_not("JSON object")),
        }
    }

    pub fn list(&self) -> Result<&[Json], JsonError> {
        match self {
            Json::List(values) => Ok(values),
            _ => Err(self.is_not("JSON array")),
        }
    }

    /// Finds a field. If several have this name, the last one counts.
    pub fn find(&self, name: &str) -> Result<Option<&Json>, JsonError> {
        let fields = self.object()?.iter().rev();
        let found = fields.into_iter().find(|(known, _)| known == name);
        Ok(found.map(|(_, value)| value))
    }

    /// Like `find`, but a missing field is an error.
    pub fn field(&self, name: &str) -> Result<&Json, JsonError> {
        self.find(name)?.ok_or_else(|| JsonError::MissingField(name.to_owned()))
    }

    pub fn as_text(&self) -> Result<&str, JsonError> {
        match self {
            Json::Text(text) => Ok(text),
            _ => Err(self.is_not("`String` value")),
        }
    }

    pub fn as_int(&self) -> Result<i32, JsonError> {
        self.parsed("Integer")
    }

    pub fn as_long(&self) -> Result<i64, JsonError> {
        self.parsed("Long")
    }

    fn parsed<T: std::str::FromStr>(&self, kind: &str) -> Result<T, JsonError> {
        let number = match self {
            Json::Number(number) => number.parse().ok(),
            _ => None,
        };
        number.ok_or_else(|| self.is_not(&format!("`{kind}` value")))
    }

    fn is_not(&self, expected: &str) -> JsonError {
        JsonError::WrongType {
            expected: expected.to_owned(),
            received: self.to_string(),
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Json {
        Json::text(text)
    }
}

impl<T: Into<Json>> From<Option<T>> for Json {
    fn from(value: Option<T>) -> Json {
        value.map_or(Json::Null, T::into)
    }
}

impl FromIterator<Json> for Json {
    fn from_iter<I: IntoIterator<Item = Json>>(values: I) -> Json {
        Json::List(values.into_iter().collect())
    }
}

/// Builds a value from what the parser finds.
#[derive(Clone, Copy)]
struct Builder {
    /// Number of lists and objects around the value.
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for Builder {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Json, D::Error> {
        if self.depth > MAX_DEPTH {
            return Err(de::Error::custom("nested too deeply"));
        }
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Json, E> {
        Ok(Json::number(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Json, E> {
        Ok(Json::number(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Json, E> {
        // `Debug` keeps the fraction of `1.0`, which Kafka does not accept as an integer.
        Ok(Json::Number(format!("{value:?}")))
    }

    fn visit_str<E>(self, value: &str) -> Result<Json, E> {
        Ok(Json::text(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Json, A::Error> {
        let inner = Builder { depth: self.depth + 1 };
        let mut values = Vec::new();
        while let Some(value) = list.next_element_seed(inner)? {
            values.push(value);
        }
        Ok(Json::List(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        let inner = Builder { depth: self.depth + 1 };
        let mut fields = Vec::new();
        while let Some(name) = object.next_key()? {
            fields.push((name, object.next_value_seed(inner)?));
        }
        Ok(Json::Object(fields))
    }
}

/// Writes no spaces, like Kafka's tools.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = serde_json::Serializer::with_formatter(Vec::new(), KafkaFormatter);
        Output(self).serialize(&mut writer).map_err(|_| fmt::Error)?;
        f.write_str(&String::from_utf8_lossy(&writer.into_inner()))
    }
}

/// A value to write with `KafkaFormatter`. Serde has no type for a formatted number, so it is passed as bytes.
struct Output<'a>(&'a Json);

impl Serialize for Output<'_> {
    fn serialize<S: Serializer>(&self, writer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Json::Null => writer.serialize_unit(),
            Json::Bool(value) => writer.serialize_bool(*value),
            Json::Number(number) => writer.serialize_bytes(number.as_bytes()),
            Json::Text(text) => writer.serialize_str(text),
            Json::List(values) => writer.collect_seq(values.iter().map(Output)),
            Json::Object(fields) => writer.collect_map(fields.iter().map(|(name, value)| (name, Output(value)))),
        }
    }
}

/// Writes numbers as they are given, and hexadecimal escapes in upper case.
struct KafkaFormatter;

impl Formatter for KafkaFormatter {
    fn write_byte_array<W: ?Sized + io::Write>(&mut self, writer: &mut W, number: &[u8]) -> io::Result<()> {
        writer.write_all(number)
    }

    fn write_char_escape<W: ?Sized + io::Write>(&mut self, writer: &mut W, escape: CharEscape) -> io::Result<()> {
        match escape {
            CharEscape::AsciiControl(byte) => write!(writer, "\\u{byte:04X}"),
            other => CompactFormatter.write_char_escape(writer, other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsed_json_can_be_written_again() {
        let text = r#"{"a":[1,-2500.0,true,null],"b":{"c":"x\"\\\n"},"d":[],"e":{}}"#;
        assert_eq!(Json::parse(text).unwrap().to_string(), text);
        assert_eq!(
            Json::parse(r#" [ "\u00e4\ud83d\ude00" ] "#).unwrap().to_string(),
            r#"["ä😀"]"#
        );
    }

    #[test]
    fn invalid_json_is_refused() {
        for text in [
            "",
            "{",
            "[1,]",
            "{\"a\"}",
            "{\"a\":}",
            "\"\\x\"",
            "\"a",
            "nul",
            "01",
            "1.",
            "-",
            "{a:1}",
            "\"\\u12\"",
            "\"\\u+041\"",
        ] {
            assert_eq!(Json::parse(text), None, "{text}");
        }
        assert_eq!(Json::parse(&"[".repeat(100_000)), None);
        let more = "{} x";
        assert_eq!((Json::parse(more).is_some(), Json::parse_whole(more)), (true, None));
    }

    #[test]
    fn errors_name_missing_json_fields_and_wrong_types() {
        let json = Json::parse(r#"{"a":"1"}"#).unwrap();
        assert_eq!(json.field("b").unwrap_err().to_string(), "No such field exists: `b`");
        let wrong = json.field("a").unwrap().as_int().unwrap_err().to_string();
        assert_eq!(wrong, "Expected `Integer` value, received \"1\"");
    }

    #[test]
    fn field_order_escapes_and_numbers_are_written_as_in_kafka() {
        let text = r#"{"z":9223372036854775807,"a":"\u001F\b","z":1.0}"#;
        let json = Json::parse(text).unwrap();
        assert_eq!(json.to_string(), text);
        assert!(json.field("z").unwrap().as_int().is_err());
        assert_eq!(Json::parse("-2.5e3").unwrap().to_string(), "-2500.0");
        assert_eq!(Json::number("1.0E10").to_string(), "1.0E10");
    }

    #[test]
    fn the_depth_is_limited() {
        let nested = |depth| Json::parse(&format!("{}1{}", "[".repeat(depth), "]".repeat(depth)));
        assert!(nested(MAX_DEPTH).is_some());
        assert_eq!(nested(MAX_DEPTH + 1), None);
    }
}
