//! Reads and writes JSON in the same way as Kafka's tools.

use std::fmt;

/// Maximum depth of nested values. The parser is recursive, so deeper input could overflow the stack.
const MAX_DEPTH: usize = 100;

/// A JSON value.
#[derive(Clone, Debug, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    /// The number as it was written.
    Number(String),
    Text(String),
    List(Vec<Json>),
    /// The fields in their original order. A name may occur more than once.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Parses a value. Returns `None` for invalid JSON. Text after the value is ignored.
    pub fn parse(text: &str) -> Option<Json> {
        Reader { rest: text }.value(0)
    }

    /// Like `parse`, but also returns `None` if there is text after the value.
    pub(crate) fn parse_whole(text: &str) -> Option<Json> {
        let mut reader = Reader { rest: text };
        let value = reader.value(0)?;
        reader.peek().is_none().then_some(value)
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

    /// This and the following functions expect a certain type of value. Their errors are the same as in Kafka's tools.
    pub(crate) fn object(&self) -> Result<&[(String, Json)], String> {
        match self {
            Json::Object(fields) => Ok(fields),
            _ => Err(format!("Expected JSON object, received {self}")),
        }
    }

    pub fn list(&self) -> Result<&[Json], String> {
        match self {
            Json::List(values) => Ok(values),
            _ => Err(format!("Expected JSON array, received {self}")),
        }
    }

    /// Finds a field. If several have this name, the last one counts.
    pub fn find(&self, name: &str) -> Result<Option<&Json>, String> {
        let fields = self.object()?.iter().rev();
        let found = fields.into_iter().find(|(known, _)| known == name);
        Ok(found.map(|(_, value)| value))
    }

    /// Like `find`, but a missing field is an error.
    pub fn field(&self, name: &str) -> Result<&Json, String> {
        self.find(name)?
            .ok_or_else(|| format!("No such field exists: `{name}`"))
    }

    pub fn as_text(&self) -> Result<&str, String> {
        match self {
            Json::Text(text) => Ok(text),
            _ => Err(format!("Expected `String` value, received {self}")),
        }
    }

    pub fn as_int(&self) -> Result<i32, String> {
        self.parsed("Integer")
    }

    pub fn as_long(&self) -> Result<i64, String> {
        self.parsed("Long")
    }

    fn parsed<T: std::str::FromStr>(&self, kind: &str) -> Result<T, String> {
        let number = match self {
            Json::Number(number) => number.parse().ok(),
            _ => None,
        };
        number.ok_or_else(|| format!("Expected `{kind}` value, received {self}"))
    }
}

/// A recursive descent parser. Its methods return `None` for invalid JSON.
struct Reader<'a> {
    rest: &'a str,
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize) -> Option<Json> {
        if depth > MAX_DEPTH {
            return None;
        }
        let words = [
            ("null", Json::Null),
            ("true", Json::Bool(true)),
            ("false", Json::Bool(false)),
        ];
        match self.peek()? {
            '{' => self.object(depth),
            '[' => self.list(depth),
            '"' => self.text().map(Json::Text),
            '-' | '0'..='9' => self.number(),
            _ => {
                let (word, value) = words.into_iter().find(|(word, _)| self.rest.starts_with(word))?;
                self.rest = self.rest.strip_prefix(word)?;
                Some(value)
            }
        }
    }

    /// Skips white space and returns the next character.
    fn peek(&mut self) -> Option<char> {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
        self.rest.chars().next()
    }

    /// Consumes the next character after any white space, if it is this one.
    fn take(&mut self, letter: char) -> bool {
        let taken = self.peek() == Some(letter);
        if taken {
            self.rest = self.rest.get(letter.len_utf8()..).unwrap_or_default();
        }
        taken
    }

    fn object(&mut self, depth: usize) -> Option<Json> {
        let mut fields = Vec::new();
        self.take('{');
        if self.take('}') {
            return Some(Json::Object(fields));
        }
        loop {
            self.peek().filter(|letter| *letter == '"')?;
            let name = self.text()?;
            self.take(':').then_some(())?;
            fields.push((name, self.value(depth + 1)?));
            if !self.take(',') {
                return self.take('}').then_some(Json::Object(fields));
            }
        }
    }

    fn list(&mut self, depth: usize) -> Option<Json> {
        let mut values = Vec::new();
        self.take('[');
        if self.take(']') {
            return Some(Json::List(values));
        }
        loop {
            values.push(self.value(depth + 1)?);
            if !self.take(',') {
                return self.take(']').then_some(Json::List(values));
            }
        }
    }

    fn number(&mut self) -> Option<Json> {
        let inside = |letter: char| letter.is_ascii_digit() || "+-.eE".contains(letter);
        let end = self.rest.find(|letter| !inside(letter)).unwrap_or(self.rest.len());
        let (number, rest) = self.rest.split_at(end);
        number.parse::<f64>().ok()?;
        self.rest = rest;
        Some(Json::Number(number.to_owned()))
    }

    fn text(&mut self) -> Option<String> {
        let mut text = String::new();
        let mut letters = self.rest.strip_prefix('"')?.chars();
        loop {
            match letters.next()? {
                '"' => break,
                '\\' => text.push(escaped(&mut letters)?),
                letter if letter < ' ' => return None,
                letter => text.push(letter),
            }
        }
        self.rest = letters.as_str();
        Some(text)
    }
}

/// Reads the rest of an escape after its backslash.
fn escaped(letters: &mut std::str::Chars<'_>) -> Option<char> {
    Some(match letters.next()? {
        'n' => '\n',
        't' => '\t',
        'r' => '\r',
        'b' => '\u{8}',
        'f' => '\u{c}',
        'u' => {
            let unit = code_unit(letters)?;
            // Characters above U+FFFF are written as two code units.
            let units = match unit {
                0xd800..0xdc00 => {
                    letters.next().filter(|letter| *letter == '\\')?;
                    letters.next().filter(|letter| *letter == 'u')?;
                    vec![unit, code_unit(letters)?]
                }
                _ => vec![unit],
            };
            char::decode_utf16(units).next()?.ok()?
        }
        letter @ ('"' | '\\' | '/') => letter,
        _ => return None,
    })
}

fn code_unit(letters: &mut std::str::Chars<'_>) -> Option<u16> {
    // `from_str_radix` alone would also accept a sign.
    let is_hex = |digits: &&str| digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let digits = letters.as_str().get(..4).filter(is_hex)?;
    *letters = letters.as_str().get(4..)?.chars();
    u16::from_str_radix(digits, 16).ok()
}

/// Writes no spaces, like Kafka's tools.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Json::Null => f.write_str("null"),
            Json::Bool(value) => write!(f, "{value}"),
            Json::Number(number) => f.write_str(number),
            Json::Text(text) => quoted(text, f),
            Json::List(values) => {
                f.write_str("[")?;
                for (index, value) in values.iter().enumerate() {
                    f.write_str(if index > 0 { "," } else { "" })?;
                    value.fmt(f)?;
                }
                f.write_str("]")
            }
            Json::Object(fields) => {
                f.write_str("{")?;
                for (index, (name, value)) in fields.iter().enumerate() {
                    f.write_str(if index > 0 { "," } else { "" })?;
                    quoted(name, f)?;
                    write!(f, ":{value}")?;
                }
                f.write_str("}")
            }
        }
    }
}

fn quoted(text: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str("\"")?;
    for letter in text.chars() {
        match letter {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            '\n' => f.write_str("\\n")?,
            '\r' => f.write_str("\\r")?,
            '\t' => f.write_str("\\t")?,
            _ if letter < ' ' => write!(f, "\\u{:04X}", u32::from(letter))?,
            _ => write!(f, "{letter}")?,
        }
    }
    f.write_str("\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parsed_json_can_be_written_again() {
        let text = r#"{"a":[1,-2.5e3,true,null],"b":{"c":"x\"\\\n"},"d":[],"e":{}}"#;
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
        assert_eq!(json.field("b").unwrap_err(), "No such field exists: `b`");
        let wrong = json.field("a").unwrap().as_int().unwrap_err();
        assert_eq!(wrong, "Expected `Integer` value, received \"1\"");
    }
}
