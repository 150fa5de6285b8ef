//! Decides whether a record matches. There are no scripts or patterns, so the work follows the size of the record.

use crate::decoder::Decoded;
use crate::field::Field;
use crate::found::Found;
use crate::piece::Outcome;
use memchr::memmem::Finder;
use ottla_client::client::failure::ClientError;
use ottla_client::hosting::EncodedPart;
use ottla_types::{ErrorCode, PartitionId, Timestamp};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;

/// What a user searches for. All conditions must hold.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Conditions {
    pub topic: String,
    pub partition: Option<PartitionId>,
    /// The whole key: its text, its JSON, or its bytes in hexadecimal after `0x`.
    pub key: Option<String>,
    /// A part of the key, the value or a header.
    pub text: Option<String>,
    /// `NAME` or `NAME=VALUE`.
    pub header: Option<String>,
    /// `PATH=VALUE`, in the JSON of the value.
    pub field: Option<String>,
    pub since: Option<Timestamp>,
    /// The first time that is too late.
    pub until: Option<Timestamp>,
    /// Whether to read only what a consumer with `read_committed` gets.
    pub committed: bool,
}

/// The conditions, prepared for many records.
pub struct Filter<'a> {
    pub conditions: &'a Conditions,
    binary_key: Option<Vec<u8>>,
    json_key: Option<Value>,
    /// The text, and its form in a JSON string if that differs.
    texts: Vec<Finder<'static>>,
    header: Option<(&'a str, Option<&'a str>)>,
    field: Option<(&'a str, &'a str)>,
}

impl<'a> Filter<'a> {
    pub fn new(conditions: &'a Conditions) -> Result<Filter<'a>, ClientError> {
        let no_value = || {
            ClientError::new(
                ErrorCode::InvalidRequest,
                "A field needs a value, as in customer.id=42.",
            )
        };
        let split_header = |text: &'a str| {
            text.split_once('=')
                .map_or((text, None), |(name, value)| (name, Some(value)))
        };
        Ok(Filter {
            conditions,
            binary_key: conditions.key.as_deref().and_then(from_hex),
            json_key: conditions.key.as_ref().and_then(|key| serde_json::from_str(key).ok()),
            texts: conditions
                .text
                .iter()
                .flat_map(|text| spellings(text))
                .map(|text| Finder::new(&text).into_owned())
                .collect(),
            header: conditions.header.as_deref().map(split_header),
            field: conditions
                .field
                .as_ref()
                .map(|text| text.split_once('=').ok_or_else(no_value))
                .transpose()?,
        })
    }

    /// The conditions that need no decoded value.
    pub fn admits(&self, found: &Found<'_>) -> bool {
        let (
            Conditions {
                since,
                until,
                committed,
                key,
                ..
            },
            record,
        ) = (self.conditions, &found.record);
        let has_header = |(name, value): (&str, Option<&str>)| {
            record
                .headers()
                .any(|own| own.0 == name.as_bytes() && value.is_none_or(|value| own.1 == Some(value.as_bytes())))
        };
        (!committed || found.outcome == Outcome::Committed)
            && since.is_none_or(|since| since <= record.timestamp)
            && until.is_none_or(|until| record.timestamp < until)
            && self.header.is_none_or(has_header)
            && key.as_ref().is_none_or(|key| self.has_key(found, key))
    }

    fn has_key(&self, found: &Found<'_>, key: &str) -> bool {
        let is_equal = |own: Value| own == key || Some(&own) == self.json_key.as_ref();
        // An escape has at most six bytes for one, so a longer key needs no tree.
        let is_json = |json: &str| json.len() <= 6 * key.len() + 2 && serde_json::from_str(json).is_ok_and(is_equal);
        let is_same = |own: &[u8]| own == key.as_bytes() || self.binary_key.as_deref() == Some(own);
        found.record.key.is_some_and(is_same) || found.key.json().is_some_and(is_json)
    }

    /// The other conditions.
    pub fn matches(&self, found: &Found<'_>) -> bool {
        let key = found.key.json().map(str::as_bytes).or(found.record.key);
        let value = found.value.json().map(str::as_bytes).or(found.record.value);
        let has_text = |text: &Finder<'_>| {
            let is_in = |part: Option<&[u8]>| part.is_some_and(|bytes| text.find(bytes).is_some());
            is_in(value)
                || is_in(key)
                || found
                    .record
                    .headers()
                    .any(|(name, value)| is_in(Some(name)) || is_in(value))
        };
        let skips_wrappers = matches!(&found.value, Decoded::Json(_, schema) if schema.wraps_unions());
        let field = self.field.map(|(path, value)| Field {
            path,
            value,
            skips_wrappers,
        });
        let has_field = |field: Field<'_>| {
            field.is_in(value.unwrap_or_default()) || all_fields(found).is_some_and(|json| field.is_in(json.as_bytes()))
        };
        (self.texts.is_empty() || self.texts.iter().any(has_text)) && field.is_none_or(has_field)
    }

    /// Whether a condition has seen bytes where it should have seen JSON.
    pub fn lacks_schema(&self, found: &Found<'_>) -> bool {
        let has_text = !self.texts.is_empty();
        let needs_key = has_text || (self.conditions.key.is_some() && self.binary_key.is_none());
        (needs_key && found.key.has_failed()) || ((has_text || self.field.is_some()) && found.value.has_failed())
    }
}

fn all_fields(found: &Found<'_>) -> Option<String> {
    let Decoded::Json(_, schema) = &found.value else {
        return None;
    };
    schema.decode_all_fields(&EncodedPart::value_of(&found.record)?.payload)
}

/// Python's `json.dumps` and others escape all that is not ASCII.
fn spellings(text: &str) -> BTreeSet<String> {
    let escape = |unit: u16| {
        if unit < 128 {
            char::from(unit as u8).to_string()
        } else {
            format!("\\u{unit:04x}")
        }
    };
    [text.to_owned(), text.encode_utf16().map(escape).collect()].into()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("0x")?;
    (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok())
        .collect()
}
