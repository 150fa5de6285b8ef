//! A record with its origin, and its line of JSON.

use crate::decoder::Decoded;
use crate::piece::Outcome;
use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_records::Record;
use ottla_types::PartitionId;
use serde_json::json;

pub struct Found<'a> {
    pub partition: PartitionId,
    pub record: Record<'a>,
    pub outcome: Outcome,
    pub key: Decoded,
    pub value: Decoded,
}

impl<'a> Found<'a> {
    /// The key and the value are not decoded yet.
    pub fn new(partition: PartitionId, record: Record<'a>, outcome: Outcome) -> Found<'a> {
        Found {
            partition,
            record,
            outcome,
            key: Decoded::Plain,
            value: Decoded::Plain,
        }
    }

    /// The whole record. Decoded JSON is put in as it is, so that its numbers stay exact.
    pub fn to_line(&self, topic: &str) -> String {
        let Found { partition, record, .. } = self;
        let Record { offset, timestamp, .. } = record;
        let mut line = format!(
            r#"{{"topic":{},"partition":{partition},"offset":{offset},"timestamp":{timestamp},"#,
            json!(topic)
        );
        for (name, decoded, bytes) in [("key", &self.key, record.key), ("value", &self.value, record.value)] {
            line += &decoded
                .json()
                .map_or_else(|| field(name, bytes), |json| format!(r#""{name}":{json}"#));
            line += ",";
        }
        line += r#""headers":["#;
        for (index, (name, value)) in record.headers().enumerate() {
            let comma = if index > 0 { "," } else { "" };
            line += &format!("{comma}{{{},{}}}", field("key", Some(name)), field("value", value));
        }
        line + match self.outcome {
            Outcome::Committed => r#"],"aborted":false}"#,
            Outcome::Aborted => r#"],"aborted":true}"#,
            Outcome::Undecided => r#"],"aborted":false,"undecided":true}"#,
        }
    }
}

fn field(name: &str, bytes: Option<&[u8]>) -> String {
    match bytes.map(str::from_utf8).transpose() {
        Ok(text) => format!(r#""{name}":{}"#, json!(text)),
        Err(_) => format!(
            r#""{name}_base64":"{}""#,
            BASE64_STANDARD.encode(bytes.unwrap_or_default())
        ),
    }
}
