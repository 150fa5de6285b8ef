//! A record with its origin, and its line of JSON.

use crate::decoder::Decoded;
use crate::limited_buffer::LimitedBuffer;
use crate::piece::Outcome;
use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use ottla_records::Record;
use ottla_types::PartitionId;
use serde_json::json;
use std::io::{self, Write};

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

    /// Writes the whole record as one line of JSON, without the line break. Decoded JSON is put in as it is, so that
    /// its numbers stay exact.
    pub fn write_line(&self, topic: &str, output: &mut dyn Write) -> io::Result<()> {
        let record = &self.record;
        write!(output, "{},", self.line_start(topic))?;
        for (name, decoded, bytes) in [("key", &self.key, record.key), ("value", &self.value, record.value)] {
            match decoded.json() {
                Some(json) => write!(output, r#""{name}":{json}"#)?,
                None => write_field(name, bytes, output)?,
            }
            write!(output, ",")?;
        }
        write!(output, r#""headers":["#)?;
        for (index, (name, value)) in record.headers().enumerate() {
            write!(output, "{}{{", if index > 0 { "," } else { "" })?;
            write_field("key", Some(name), output)?;
            write!(output, ",")?;
            write_field("value", value, output)?;
            write!(output, "}}")?;
        }
        output.write_all(match self.outcome {
            Outcome::Committed => br#"],"aborted":false}"#,
            Outcome::Aborted => br#"],"aborted":true}"#,
            Outcome::Undecided => br#"],"aborted":false,"undecided":true}"#,
        })
    }

    /// Returns the record as one line of JSON. If that would have more than `max_bytes`, the line has only the position
    /// of the record and an `error`. A batch of 16 kB can expand to a line of 250 MB.
    pub fn to_line_within(&self, topic: &str, max_bytes: usize) -> String {
        let mut line = LimitedBuffer::new(max_bytes);
        let written = self.write_line(topic, &mut line).ok();
        written.and_then(|()| line.into_text()).unwrap_or_else(|| {
            let error = "The record is too large for the web UI. Read it with ottla search.";
            format!(r#"{},"error":"{error}"}}"#, self.line_start(topic))
        })
    }

    fn line_start(&self, topic: &str) -> String {
        let (topic, partition) = (json!(topic), self.partition);
        let Record { offset, timestamp, .. } = self.record;
        format!(r#"{{"topic":{topic},"partition":{partition},"offset":{offset},"timestamp":{timestamp}"#)
    }
}

fn write_field(name: &str, bytes: Option<&[u8]>, output: &mut dyn Write) -> io::Result<()> {
    if let Ok(text) = bytes.map(str::from_utf8).transpose() {
        write!(output, r#""{name}":"#)?;
        return Ok(serde_json::to_writer(output, &text)?);
    }
    let encoded = Base64Display::new(bytes.unwrap_or_default(), &BASE64_STANDARD);
    write!(output, r#""{name}_base64":"{encoded}""#)
}
