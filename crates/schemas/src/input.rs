//! What encoding shares among the three formats: the JSON of a record, and errors that name a field in it.

pub(crate) use crate::avro::syntax::{Json, Members};
use crate::json::Tokens;
use crate::limits::{BYTES_PER_STEP, excerpt};
use crate::{Budget, Error, MAX_DECODED_BYTES};

/// It bounds the memory of a record's tree. A text of 1 MiB has fewer tokens.
const MAX_TOKENS: usize = 1_100_000;
/// Without optimization, the libraries take up to 30 KiB of stack for each level of a record.
const MAX_LEVELS: usize = 50;
/// The cost of an alternative that does not fit, whose message was written in vain.
const STEPS_PER_REFUSAL: usize = 8;

/// Checks the syntax and the size of a record's JSON, and pays for reading it.
pub(crate) fn admit(json: &str, budget: &Budget) -> Result<(), Error> {
    check_size(json.len())?;
    budget.spend(json.len() / BYTES_PER_STEP)?;
    let tokens = Tokens::of_record(json.as_bytes())?.count();
    if tokens > MAX_TOKENS {
        return Err(Error::TooComplex("the record has too many values".into()));
    }
    budget.spend(tokens)
}

pub(crate) fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes > MAX_DECODED_BYTES {
        return Err(Error::TooComplex(format!(
            "the record has more than {MAX_DECODED_BYTES} bytes"
        )));
    }
    Ok(())
}

/// The depth within an object or array that a library will encode, if that is allowed.
pub(crate) fn deeper(depth: usize) -> Result<usize, Error> {
    if depth >= MAX_LEVELS {
        return Err(Error::TooComplex(format!(
            "the record has more than {MAX_LEVELS} levels"
        )));
    }
    Ok(depth + 1)
}

/// Reads a text that `admit` has accepted.
pub(crate) fn read(json: &str) -> Result<Json, Error> {
    Ok(crate::avro::syntax::read(json)?.0)
}

/// A number, or the name of a value for which JSON has no number.
pub(crate) fn double(value: &Json) -> Option<f64> {
    match value {
        Json::Float(number, _) => Some(*number),
        Json::Integer(digits) => digits.parse().ok(),
        Json::String(name) if matches!(&**name, "NaN" | "Infinity" | "-Infinity") => name.parse().ok(),
        _ => None,
    }
}

/// `None` if the number is too large for 32 bits.
pub(crate) fn narrow(double: f64) -> Option<f32> {
    Some(double as f32).filter(|float| float.is_finite() == double.is_finite())
}

/// Lists the first few of the allowed names or values for a message.
pub(crate) fn one_of<T: AsRef<str>>(choices: impl IntoIterator<Item = T>) -> String {
    let mut choices = choices.into_iter();
    let first: Vec<_> = choices
        .by_ref()
        .take(8)
        .map(|choice| excerpt(choice.as_ref()))
        .collect();
    let more = if choices.next().is_some() { ", ..." } else { "" };
    format!("one of [{}{more}]", first.join(", "))
}

/// Why a value was refused. Each enclosing value adds its part of the path, so valid records pay nothing for paths.
pub(crate) struct Refusal {
    error: Error,
    /// The innermost part comes first.
    path: Vec<String>,
}

impl Refusal {
    pub fn new(problem: impl Into<String>) -> Refusal {
        Error::Invalid(problem.into()).into()
    }

    pub fn expected(what: &str, found: &Json) -> Refusal {
        let found = match found {
            Json::Null => "null".into(),
            Json::Boolean(boolean) => boolean.to_string(),
            Json::Integer(digits) | Json::Float(_, digits) => excerpt(digits),
            Json::String(text) => format!("{:?}", excerpt(text)),
            Json::Array(_) => "an array".into(),
            Json::Object(_) => "an object".into(),
        };
        Refusal::new(format!("expected {what}, found {found}"))
    }

    pub fn missing(field: &str) -> Refusal {
        Refusal::new("this field is required").in_field(field)
    }

    pub fn unknown(field: &str) -> Refusal {
        Refusal::new("the schema has no such field").in_field(field)
    }

    pub fn in_field(mut self, name: &str) -> Refusal {
        self.path.push(format!(".{}", excerpt(name).escape_debug()));
        self
    }

    pub fn in_item(mut self, index: usize) -> Refusal {
        self.path.push(format!("[{index}]"));
        self
    }

    /// Of several alternatives that do not fit, the one with the deepest refusal was probably meant.
    pub fn depth(&self) -> usize {
        self.path.len()
    }

    /// Pays for a refusal after which another alternative is tried. An exceeded limit ends all attempts.
    pub fn tolerate(self, budget: &Budget) -> Result<Refusal, Refusal> {
        let Error::Invalid(problem) = &self.error else {
            return Err(self);
        };
        let bytes = problem.len() + self.path.iter().map(String::len).sum::<usize>();
        budget.spend(STEPS_PER_REFUSAL + bytes / BYTES_PER_STEP)?;
        Ok(self)
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal {
            error,
            path: Vec::new(),
        }
    }
}

impl From<Refusal> for Error {
    fn from(Refusal { mut error, path }: Refusal) -> Error {
        let path: String = path.into_iter().rev().collect();
        if !path.is_empty() {
            let (Error::Invalid(problem) | Error::TooComplex(problem)) = &mut error;
            *problem = format!("{}: {problem}", excerpt(path.strip_prefix('.').unwrap_or(&path)));
        }
        error
    }
}
