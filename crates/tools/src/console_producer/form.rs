//! Splits an input line into headers, key and value.
//!
//! With the default separators, a full line is `h1:v1,h2:v2`, a tab, the key, a tab, and the value. Headers and key are
//! expected only if `parse.headers` and `parse.key` are set.

use crate::exit::ToolExit;
use ottla_config::Properties;
use ottla_records::build::RecordHeader;
use regex::Regex;

/// The properties that tell how to split a line (`--reader-property`).
pub struct LineFormat {
    parses_key: bool,
    key_separator: String,
    parses_headers: bool,
    /// Ends the whole list of headers.
    headers_delimiter: String,
    /// Separates one header from the next. Unlike the other separators, it is a regular expression.
    header_separator: Regex,
    /// Separates the key of a header from its value.
    header_key_separator: String,
    /// Whether a missing separator is tolerated (`ignore.error`). The part is then null.
    ignores_errors: bool,
    /// Text that stands for null (`null.marker`). Without it, no text does.
    null: Option<String>,
}

/// The parts of an input line.
pub struct Parts<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: Vec<RecordHeader<'a>>,
}

impl LineFormat {
    pub fn new(given: &Properties) -> Result<LineFormat, ToolExit> {
        let text = |key: &str, default: &str| given.get(key).map_or(default, String::as_str).to_owned();
        let flag = |key: &str| {
            given
                .get(key)
                .is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
        };
        let headers_separator = text("headers.separator", ",");
        let form = LineFormat {
            parses_key: flag("parse.key"),
            key_separator: text("key.separator", "\t"),
            parses_headers: flag("parse.headers"),
            headers_delimiter: text("headers.delimiter", "\t"),
            header_separator: Regex::new(&headers_separator)
                .map_err(|_| ToolExit::failed(format!("{headers_separator} is an invalid regex.")))?,
            header_key_separator: text("headers.key.separator", ":"),
            ignores_errors: flag("ignore.error"),
            null: given.get("null.marker").cloned(),
        };
        form.check(&headers_separator)?;
        Ok(form)
    }

    /// Checks that the separators and the null marker differ from each other.
    fn check(&self, headers_separator: &str) -> Result<(), ToolExit> {
        let delimiter = &self.headers_delimiter[..];
        let key = &self.header_key_separator[..];
        let differ = |one: &str, name: &str, other: &str, other_name: &str| {
            if one == other {
                Err(ToolExit::failed(format!("{name} and {other_name} may not be equal")))
            } else {
                Ok(())
            }
        };
        differ(delimiter, "headers.delimiter", headers_separator, "headers.separator")?;
        differ(delimiter, "headers.delimiter", key, "headers.key.separator")?;
        differ(headers_separator, "headers.separator", key, "headers.key.separator")?;
        let Some(null) = &self.null else { return Ok(()) };
        differ(null, "null.marker", &self.key_separator, "key.separator")?;
        differ(null, "null.marker", headers_separator, "headers.separator")?;
        differ(null, "null.marker", delimiter, "headers.delimiter")?;
        differ(null, "null.marker", key, "headers.key.separator")
    }

    /// Splits a line. `number` is its line number, for error messages.
    pub fn split<'a>(&self, line: &'a str, number: u64) -> Result<Parts<'a>, ToolExit> {
        let missing = |what: &str| ToolExit::failed(format!("No {what} found on line number {number}: '{line}'"));
        let part = |wanted: bool, rest: &'a str, separator: &str, what: &str| match rest.split_once(separator) {
            _ if !wanted => Ok((None, rest)),
            Some((part, rest)) => Ok((Some(part), rest)),
            None if self.ignores_errors => Ok((None, rest)),
            None => Err(missing(what)),
        };
        let (headers, rest) = part(self.parses_headers, line, &self.headers_delimiter, "headers delimiter")?;
        let (key, value) = part(self.parses_key, rest, &self.key_separator, "key separator")?;
        Ok(Parts {
            key: key.and_then(|key| self.bytes(key)),
            value: self.bytes(value),
            headers: match headers.filter(|headers| !self.is_null(headers)) {
                Some(headers) => self.headers(headers, number)?,
                None => Vec::new(),
            },
        })
    }

    fn is_null(&self, text: &str) -> bool {
        self.null.as_deref() == Some(text)
    }

    fn bytes<'a>(&self, text: &'a str) -> Option<&'a [u8]> {
        (!self.is_null(text)).then_some(text.as_bytes())
    }

    /// Splits the list of headers. With `ignore.error`, a header without a separator is a key with a null value.
    fn headers<'a>(&self, headers: &'a str, number: u64) -> Result<Vec<RecordHeader<'a>>, ToolExit> {
        let mut pairs: Vec<&str> = self.header_separator.split(headers).collect();
        // Like Java's `split`, drop empty parts at the end, but keep the first part.
        while pairs.len() > 1 && pairs.last().is_some_and(|pair| pair.is_empty()) {
            pairs.pop();
        }
        let header = |pair: &'a str| match pair.split_once(&self.header_key_separator) {
            Some((key, _)) if self.is_null(key) => Err(ToolExit::failed(format!(
                "Header keys should not be equal to the null marker '{key}' as they can't be null"
            ))),
            Some((key, value)) => Ok((key.as_bytes(), self.bytes(value))),
            None if self.ignores_errors => Ok((pair.as_bytes(), None)),
            None => Err(ToolExit::failed(format!(
                "No header key separator found in pair '{pair}' on line number {number}"
            ))),
        };
        pairs.into_iter().map(header).collect()
    }
}
