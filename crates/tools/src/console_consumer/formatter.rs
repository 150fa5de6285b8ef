//! Prints records like the `MessageFormatter` classes of Kafka's tool.
//!
//! The default formatter prints the parts of a record as text. The others decode one kind of record from an internal
//! topic: committed offsets, group metadata, share groups or transactions.

use crate::console_consumer::deserializer::Deserializer;
use crate::internal;
use crate::internal::Internal;
use crate::schemas;
use crate::schemas::Schemas;
use ottla_client::client::consumer::chunk::FetchedRecord;
use ottla_client::hosting::EncodedPart;
use ottla_config::Properties;
use ottla_text::json::Json;
use std::io;
use std::io::Write;

const PACKAGE: &str = "org.apache.kafka.tools.consumer.";

/// Types of records in `__consumer_offsets`: committed offsets, then classic groups, then share groups.
const OFFSETS: &[i16] = &[0, 1];
const GROUPS: &[i16] = &[2];
const SHARE_GROUPS: &[i16] = &[10, 11, 12, 13, 14, 15];

/// How records are printed.
pub enum Formatter {
    /// The default: the chosen parts of each record on one line.
    Fields(Box<Fields>),
    /// `NoOpMessageFormatter`: records are only counted.
    Nothing,
    /// Records of an internal topic as JSON. If types are listed, other records are skipped.
    Internal(internal::Topic, &'static [i16]),
}

/// Why a record is not printed.
pub enum Problem {
    /// Standard output is closed.
    Output,
    /// The record cannot be decoded.
    Record(String),
}

impl From<io::Error> for Problem {
    fn from(_: io::Error) -> Problem {
        Problem::Output
    }
}

/// Which parts of a record are printed (`print.timestamp` and so on), and how. The parts appear in the order of these
/// fields.
pub struct Fields {
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    /// Printed between any two parts, not only after the key.
    key_separator: Vec<u8>,
    line_separator: Vec<u8>,
    headers_separator: Vec<u8>,
    /// Stands in for a null key, value or header value (`null.literal`). It goes through the deserializer like real
    /// bytes.
    null: Vec<u8>,
    /// Without a deserializer, the bytes are written unchanged.
    key_deserializer: Option<Deserializer>,
    value_deserializer: Option<Deserializer>,
    headers_deserializer: Option<Deserializer>,
    schemas: Option<Schemas>,
}

impl Formatter {
    /// Whether this is the full name of a formatter class that is imitated here. Users' own classes cannot be loaded.
    pub fn is_known(class: &str) -> bool {
        let name = class
            .strip_prefix(PACKAGE)
            .and_then(|name| name.strip_suffix("MessageFormatter"));
        let known = [
            "Default",
            "Logging",
            "NoOp",
            "Offsets",
            "GroupMetadata",
            "TransactionLog",
            "ShareGroup",
        ];
        name.is_some_and(|name| known.contains(&name))
    }

    /// Creates the formatter for a class that `is_known` accepts, or the default one for `None`. `given` contains the
    /// formatter properties.
    pub fn new(class: Option<&str>, given: &Properties) -> Result<Formatter, String> {
        let name = class.and_then(|class| class.strip_prefix(PACKAGE)).unwrap_or_default();
        Ok(match name.trim_end_matches("MessageFormatter") {
            "NoOp" => Formatter::Nothing,
            "Offsets" => Formatter::Internal(internal::Topic::Offsets, OFFSETS),
            "GroupMetadata" => Formatter::Internal(internal::Topic::Offsets, GROUPS),
            "ShareGroup" => Formatter::Internal(internal::Topic::Offsets, SHARE_GROUPS),
            "TransactionLog" => Formatter::Internal(internal::Topic::Transactions, &[]),
            _ => Formatter::Fields(Box::new(Fields::new(given)?)),
        })
    }

    /// Writes a record. The formatters for internal topics skip records without a key, and those of other types.
    pub fn write(&self, arrived: &FetchedRecord<'_>, output: &mut impl Write) -> Result<(), Problem> {
        match self {
            Formatter::Nothing => Ok(()),
            Formatter::Fields(fields) => fields.write(arrived, output),
            Formatter::Internal(topic, kinds) => {
                let Some(key) = arrived.record.key else {
                    return Ok(());
                };
                let json = internal(*topic, kinds, key, arrived.record.value).map_err(|reason| {
                    let offset = arrived.record.offset;
                    Problem::Record(format!("Could not read record at offset {offset} due to: {reason}"))
                })?;
                if let Some(json) = json {
                    writeln!(output, "{json}")?;
                }
                Ok(())
            }
        }
    }
}

/// Converts a record of an internal topic to JSON. Returns `None` if its type is unknown or not among `kinds`.
fn internal(topic: internal::Topic, kinds: &[i16], key: &[u8], value: Option<&[u8]>) -> Result<Option<Json>, String> {
    let Internal::Known { kind, key, value } = internal::read(topic, key, value)? else {
        return Ok(None);
    };
    if !kinds.is_empty() && !kinds.contains(&kind) {
        return Ok(None);
    }
    let value = match value {
        Some((version, data)) => Json::of([("version", Json::number(version)), ("data", data)]),
        None => Json::Null,
    };
    let key = Json::of([("type", Json::number(kind)), ("data", key)]);
    Ok(Some(Json::of([("key", key), ("value", value)])))
}

impl Fields {
    fn new(given: &Properties) -> Result<Fields, String> {
        let flag = |key: &str, default: bool| {
            let text = given.get(key);
            text.map_or(default, |text| text.trim().eq_ignore_ascii_case("true"))
        };
        let bytes = |key: &str, default: &str| given.get(key).map_or(default, String::as_str).as_bytes().to_vec();
        let deserializer = |key: &str| given.get(key).and_then(|class| Deserializer::find(class));
        Ok(Fields {
            timestamp: flag("print.timestamp", false),
            partition: flag("print.partition", false),
            offset: flag("print.offset", false),
            delivery: flag("print.delivery", false),
            epoch: flag("print.epoch", false),
            headers: flag("print.headers", false),
            key: flag("print.key", false),
            value: flag("print.value", true),
            key_separator: bytes("key.separator", "\t"),
            line_separator: bytes("line.separator", "\n"),
            headers_separator: bytes("headers.separator", ","),
            null: bytes("null.literal", "null"),
            key_deserializer: deserializer("key.deserializer"),
            value_deserializer: deserializer("value.deserializer"),
            headers_deserializer: deserializer("headers.deserializer"),
            schemas: given
                .get(schemas::URL)
                .map(|urls| Schemas::new(urls, given))
                .transpose()?,
        })
    }

    /// Writes the chosen parts. The last one is followed by the line separator, all others by the key separator.
    fn write(&self, arrived: &FetchedRecord<'_>, output: &mut impl Write) -> Result<(), Problem> {
        let record = &arrived.record;
        let wanted = [
            self.timestamp,
            self.partition,
            self.offset,
            self.delivery,
            self.epoch,
            self.headers,
            self.key,
            self.value,
        ];
        // A deserializer that the user has named wins over the registry.
        let json = |deserializer: Option<Deserializer>, part: fn(&_) -> Option<EncodedPart>| {
            let schemas = self.schemas.as_ref().filter(|_| deserializer.is_none());
            let found = schemas.and_then(|schemas| schemas.json(&part(record)?).transpose());
            found.transpose().map_err(Problem::Record)
        };
        let last = wanted.iter().rposition(|wanted| *wanted);
        for (column, _) in wanted.iter().enumerate().filter(|(_, wanted)| **wanted) {
            match column {
                0 if arrived.is_append_time => write!(output, "LogAppendTime:{}", record.timestamp)?,
                0 => write!(output, "CreateTime:{}", record.timestamp)?,
                1 => write!(output, "Partition:{}", arrived.partition)?,
                2 => write!(output, "Offset:{}", record.offset)?,
                3 => match arrived.delivery_count {
                    Some(count) => write!(output, "Delivery:{count}")?,
                    None => output.write_all(b"Delivery:NOT_PRESENT")?,
                },
                // Kafka's tools do not pass the leader epoch on to their formatter.
                4 => output.write_all(b"Epoch:NOT_PRESENT")?,
                5 => self.write_headers(arrived, output)?,
                6 => match json(self.key_deserializer, EncodedPart::key_of)? {
                    Some(json) => output.write_all(json.as_bytes())?,
                    None => self.write_field(record.key, self.key_deserializer, output)?,
                },
                _ => match json(self.value_deserializer, EncodedPart::value_of)? {
                    Some(json) => output.write_all(json.as_bytes())?,
                    None => self.write_field(record.value, self.value_deserializer, output)?,
                },
            }
            output.write_all(if Some(column) == last {
                &self.line_separator
            } else {
                &self.key_separator
            })?;
        }
        Ok(())
    }

    /// Writes the headers as `key:value`, or `NO_HEADERS` if there are none.
    fn write_headers(&self, arrived: &FetchedRecord<'_>, output: &mut impl Write) -> Result<(), Problem> {
        if arrived.record.header_count == 0 {
            output.write_all(b"NO_HEADERS")?;
        }
        for (index, (key, value)) in arrived.record.headers().enumerate() {
            if index > 0 {
                output.write_all(&self.headers_separator)?;
            }
            output.write_all(String::from_utf8_lossy(key).as_bytes())?;
            output.write_all(b":")?;
            self.write_field(value, self.headers_deserializer, output)?;
        }
        Ok(())
    }

    fn write_field(
        &self,
        bytes: Option<&[u8]>,
        deserializer: Option<Deserializer>,
        output: &mut impl Write,
    ) -> Result<(), Problem> {
        let bytes = bytes.unwrap_or(&self.null);
        match deserializer {
            None => output.write_all(bytes)?,
            Some(deserializer) => {
                let text = deserializer.text(bytes).map_err(Problem::Record)?;
                output.write_all(text.as_bytes())?;
            }
        }
        Ok(())
    }
}
