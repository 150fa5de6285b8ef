//! A record as the page shows it.

use ottla_client::hosting::EncodedPart;
use ottla_records::Record;
use ottla_search::{Decoded, Decoder, Found, Outcome, header_number, integer};
use ottla_types::{Offset, PartitionId, Timestamp};
use serde::Serialize;

/// Maximum length of a key or value on the page, in bytes.
const MAX_LENGTH: usize = 16 << 10;
/// Maximum length of the name or value of a header, in bytes.
const MAX_IN_HEADER: usize = 1 << 10;
/// Maximum number of headers on the page. A record may have millions.
const MAX_HEADERS: usize = 32;

/// One record. Long keys and values are cut off.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Message {
    pub partition: PartitionId,
    pub offset: Offset,
    #[serde(rename = "time")]
    timestamp: Timestamp,
    key: Option<String>,
    /// The key as an integer, if it is not text. It is a string, because JavaScript would round a long.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_number: Option<String>,
    value: Option<String>,
    /// Whether the key and the value are shown whole and not in hexadecimal, so that they can be edited.
    editable: [bool; 2],
    /// The full length of the value.
    size: usize,
    /// Whether the value is cut off.
    cut: bool,
    aborted: bool,
    undecided: bool,
    headers: Vec<[Option<String>; 2]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_schema: Option<SchemaUse>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_schema: Option<SchemaUse>,
    /// Size of the parts of this message that are shown.
    #[serde(skip)]
    pub bytes: usize,
    /// The key and the value, if a schema may turn them into JSON.
    #[serde(skip)]
    encoded: Vec<(Part, EncodedPart)>,
}

enum Part {
    Key,
    Value,
}

/// The schema that has turned a key or value into JSON, or why none has.
#[derive(Serialize)]
#[serde(untagged)]
enum SchemaUse {
    Decoded { subject: String, version: i32 },
    Failed { problem: String },
}

impl Message {
    pub fn comes_before(&self, other: &Message, newest_first: bool) -> bool {
        if newest_first {
            self.timestamp > other.timestamp
        } else {
            self.timestamp < other.timestamp
        }
    }

    /// With `decodes_later`, the message keeps what `decode` needs.
    pub fn of(found: Found<'_>, decodes_later: bool) -> Message {
        let record = &found.record;
        let mut encoded = Vec::new();
        if decodes_later {
            encoded.extend(EncodedPart::key_of(record).map(|part| (Part::Key, part)));
            encoded.extend(EncodedPart::value_of(record).map(|part| (Part::Value, part)));
        }
        let kept = encoded.iter().map(|(_, part)| part.payload.len());
        let length = |bytes: Option<&[u8]>, longest: usize| bytes.map_or(0, |bytes| bytes.len().min(longest));
        let headers = record.headers().take(MAX_HEADERS);
        let headers = headers.map(|(name, value)| length(Some(name), MAX_IN_HEADER) + length(value, MAX_IN_HEADER));
        let mut message = Message {
            aborted: found.outcome == Outcome::Aborted,
            undecided: found.outcome == Outcome::Undecided,
            timestamp: record.timestamp,
            partition: found.partition,
            offset: record.offset,
            key: record.key.map(|key| text(key, MAX_LENGTH)),
            key_number: record.key.and_then(key_number).map(|number| number.to_string()),
            editable: [record.key, record.value].map(|part| part.is_none_or(is_whole_text)),
            value: record.value.map(|value| text(value, MAX_LENGTH)),
            size: record.value.map_or(0, <[u8]>::len),
            cut: record.value.is_some_and(is_cut),
            headers: headers_of(record),
            key_schema: None,
            value_schema: None,
            bytes: length(record.key, MAX_LENGTH)
                + length(record.value, MAX_LENGTH)
                + headers.chain(kept).sum::<usize>(),
            encoded,
        };
        message.show(Part::Key, readable(found.key, || EncodedPart::key_of(record)));
        message.show(Part::Value, readable(found.value, || EncodedPart::value_of(record)));
        message
    }

    pub async fn decode(&mut self, decoder: &mut Decoder<'_>) {
        for (part, encoded) in std::mem::take(&mut self.encoded) {
            let decoded = decoder.decode(Some(encoded.clone())).await;
            let decoded = decoded.unwrap_or_else(|error| Decoded::Failed(error.to_string()));
            self.show(part, readable(decoded, || Some(encoded)));
            // All viewers share one thread.
            tokio::task::yield_now().await;
        }
    }

    /// Replaces the key or the value by its JSON.
    fn show(&mut self, part: Part, decoded: Decoded) {
        let [key_is_editable, value_is_editable] = &mut self.editable;
        let (shown, used, is_editable) = match part {
            Part::Key => {
                self.key_number.take_if(|_| decoded.json().is_some());
                (&mut self.key, &mut self.key_schema, key_is_editable)
            }
            Part::Value => {
                self.cut = decoded.json().map_or(self.cut, |json| json.len() > MAX_LENGTH);
                (&mut self.value, &mut self.value_schema, value_is_editable)
            }
        };
        *used = match decoded {
            Decoded::Json(json, schema) => {
                *shown = Some(text(json.as_bytes(), MAX_LENGTH));
                *is_editable = is_whole_text(json.as_bytes());
                let (subject, version) = schema.origin();
                Some(SchemaUse::Decoded {
                    subject: subject.to_owned(),
                    version,
                })
            }
            Decoded::Failed(problem) => Some(SchemaUse::Failed { problem }),
            Decoded::Plain | Decoded::NoRegistry => None,
        };
    }
}

/// Removes Avro's wrappers from nullable fields. A search has matched the JSON with wrappers, like `ottla search`.
fn readable(mut decoded: Decoded, original: impl FnOnce() -> Option<EncodedPart>) -> Decoded {
    if let Decoded::Json(json, schema) = &mut decoded
        && let Some(unwrapped) = original().and_then(|part| schema.decode_unwrapped(&part.payload))
    {
        *json = unwrapped;
    }
    decoded
}

/// The names and values of the first headers.
fn headers_of(record: &Record<'_>) -> Vec<[Option<String>; 2]> {
    let header = |(name, value): (_, Option<_>)| {
        let shown =
            |value| header_number(name, value).map_or_else(|| text(value, MAX_IN_HEADER), |number| number.to_string());
        [Some(text(name, MAX_IN_HEADER)), value.map(shown)]
    };
    let mut headers: Vec<_> = record.headers().take(MAX_HEADERS + 1).map(header).collect();
    if let Some(rest) = headers.get_mut(MAX_HEADERS) {
        *rest = [Some("\u{2026}".into()), Some("and more".into())];
    }
    headers
}

pub fn key_number(key: &[u8]) -> Option<i64> {
    integer(key).filter(|_| !is_whole_text(key))
}

fn is_whole_text(bytes: &[u8]) -> bool {
    bytes.len() <= MAX_LENGTH && as_text(bytes, MAX_LENGTH).is_some()
}

/// Whether `text` shows only the beginning of this value.
fn is_cut(value: &[u8]) -> bool {
    value.len() > MAX_LENGTH || (value.len() > MAX_LENGTH / 8 && as_text(value, MAX_LENGTH).is_none())
}

/// Shows a key or value as text, or else in hexadecimal.
fn text(bytes: &[u8], longest: usize) -> String {
    let digits = bytes.iter().take(longest / 8).map(|byte| format!("{byte:02x}"));
    as_text(bytes, longest).map_or_else(|| format!("0x{}", String::from_iter(digits)), str::to_owned)
}

/// `None` if the beginning is not UTF-8, or has control characters, as small numbers in binary do.
fn as_text(bytes: &[u8], longest: usize) -> Option<&str> {
    let shown = bytes.get(..longest).unwrap_or(bytes);
    let text = match str::from_utf8(shown) {
        // The length limit has cut a character in half.
        Err(error) if error.error_len().is_none() && shown.len() < bytes.len() => {
            str::from_utf8(&shown[..error.valid_up_to()])
        }
        text => text,
    };
    // Logs have escapes for their colors.
    text.ok()
        .filter(|text| text.bytes().all(|byte| byte >= b' ' || b"\t\n\r\x1b".contains(&byte)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_bytes_are_shown_in_hexadecimal() {
        assert_eq!(text(b"\0\0\0\0\x01\x0e", 100), "0x00000000010e");
        assert_eq!(text(b"two\nlines", 100), "two\nlines");
    }
}
