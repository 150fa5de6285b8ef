//! The parameters of a call, and the errors that name them.

use crate::error::Error;
use ottla_text::json::Json;
use ottla_text::percent;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

const MAX_WAIT_MS: u64 = 300_000;

/// Why a call fails.
pub struct Refusal {
    status: u16,
    /// The JSON object of the response. It begins with `error`.
    fields: Vec<(String, Json)>,
}

/// The fields of a JSON object, or the parameters of a query. A field that is `null` counts as missing.
pub struct Input {
    /// Where the object is in the body, such as `match.`.
    prefix: String,
    fields: Vec<(String, Json)>,
    /// In a query, numbers are texts.
    is_query: bool,
}

impl Refusal {
    pub fn new(status: u16, message: impl Into<String>) -> Refusal {
        Refusal {
            status,
            fields: vec![("error".into(), Json::text(message))],
        }
    }

    pub fn with(mut self, name: &str, value: Json) -> Refusal {
        self.fields.push((name.into(), value));
        self
    }

    pub fn into_response(self) -> (u16, String) {
        (self.status, Json::Object(self.fields).to_string())
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        let status = match error {
            Error::Option(_) => 400,
            Error::NotFound(_) => 404,
            Error::Conflict(_) | Error::Fixture { .. } => 409,
            Error::Timeout(_) => 504,
            _ => 500,
        };
        Refusal::new(status, error.to_string())
    }
}

impl Input {
    /// GET and DELETE have a query, and the other methods a body.
    pub fn of(method: &str, query: &str, body: &[u8]) -> Result<Input, Refusal> {
        let (is_query, has_body) = (matches!(method, "GET" | "DELETE"), !body.trim_ascii().is_empty());
        let json = has_body.then(|| Json::parse_whole(&String::from_utf8_lossy(body)));
        let fields = match json {
            _ if !is_query && !query.is_empty() => {
                return Err(Refusal::new(400, format!("{method} takes JSON, and no query")));
            }
            None => query.split_terminator('&').map(parameter).collect(),
            Some(Some(Json::Object(fields))) if !is_query || (fields.is_empty() && query.is_empty()) => fields,
            Some(_) if is_query => return Err(Refusal::new(400, format!("{method} takes a query, and no body"))),
            Some(_) => return Err(Refusal::new(400, "The body is no JSON object")),
        };
        Ok(Input {
            prefix: String::new(),
            fields,
            is_query,
        })
    }

    /// Refuses all other fields, and those that occur twice.
    pub fn only(&self, known: &[&str]) -> Result<&Input, Refusal> {
        for (place, (name, _)) in self.fields.iter().enumerate() {
            if !known.contains(&name.as_str()) {
                let others = if known.is_empty() {
                    "none".to_owned()
                } else {
                    known.join(", ")
                };
                return Err(self.invalid(name, format!("is unknown. The fields here are: {others}")));
            }
            if self.fields[..place].iter().any(|(earlier, _)| earlier == name) {
                return Err(self.invalid(name, "occurs twice"));
            }
        }
        Ok(self)
    }

    pub fn fields(&self) -> Vec<(String, Json)> {
        self.fields.clone()
    }

    pub fn get(&self, name: &str) -> Option<&Json> {
        let found = self.fields.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value).filter(|value| **value != Json::Null)
    }

    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// A missing object is an empty one.
    pub fn object(&self, name: &str) -> Result<Input, Refusal> {
        let fields = match self.get(name) {
            None => Vec::new(),
            Some(Json::Object(fields)) => fields.clone(),
            Some(_) => return Err(self.invalid(name, "must be an object")),
        };
        Ok(Input {
            prefix: format!("{}{name}.", self.prefix),
            fields,
            is_query: false,
        })
    }

    pub fn text(&self, name: &str) -> Result<Option<&str>, Refusal> {
        match self.get(name) {
            None => Ok(None),
            Some(Json::Text(text)) if !text.is_empty() => Ok(Some(text)),
            Some(_) => Err(self.invalid(name, "must be a text that is not empty")),
        }
    }

    pub fn required_text(&self, name: &str) -> Result<&str, Refusal> {
        self.text(name)?.ok_or_else(|| self.missing(name))
    }

    pub fn number<T: FromStr + PartialOrd + Display>(
        &self,
        name: &str,
        range: RangeInclusive<T>,
    ) -> Result<Option<T>, Refusal> {
        let text = match self.get(name) {
            None => return Ok(None),
            // Some languages write whole numbers with a fraction.
            Some(Json::Number(text)) => text.strip_suffix(".0").unwrap_or(text),
            Some(Json::Text(text)) if self.is_query => text,
            Some(_) => "",
        };
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| {
            self.invalid(
                name,
                format!("must be a number from {} to {}", range.start(), range.end()),
            )
        })
    }

    pub fn flag(&self, name: &str) -> Result<bool, Refusal> {
        match self.get(name) {
            None => Ok(false),
            Some(Json::Bool(flag)) => Ok(*flag),
            Some(_) => Err(self.invalid(name, "must be true or false")),
        }
    }

    /// `wait_ms`, which is zero by default.
    pub fn wait(&self) -> Result<Duration, Refusal> {
        Ok(Duration::from_millis(
            self.number("wait_ms", 0..=MAX_WAIT_MS)?.unwrap_or(0),
        ))
    }

    pub fn missing(&self, name: &str) -> Refusal {
        self.invalid(name, "is missing")
    }

    pub fn invalid(&self, name: &str, problem: impl Display) -> Refusal {
        let field = format!("{}{name}", self.prefix);
        Refusal::new(400, format!("{field} {problem}")).with("field", Json::Text(field))
    }
}

fn parameter(pair: &str) -> (String, Json) {
    let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
    (
        percent::decode_leniently(name),
        Json::Text(percent::decode_leniently(&value.replace('+', " "))),
    )
}
