//! Decodes the keys and values of records, especially those of internal topics.

use crate::declared::MessageDeclaration;
use crate::dump_log::remote_log;
use crate::exit::ToolExit;
use crate::internal;
use crate::internal::Internal;
use crate::java_exceptions::no_such_class;
use crate::options::Options;
use crate::style::decoration;
use bytes::Bytes;
use ottla_messages::consumer_protocol_assignment::ConsumerProtocolAssignment;
use ottla_messages::group_metadata_value::GroupMetadataValue;
use ottla_messages::wire::Reader;
use ottla_messages::{Message, declarations};
use ottla_records::Record;
use ottla_text::json::Json;
use ottla_types::error_code::constant;

const PACKAGE: &str = "org.apache.kafka.tools.api.";

/// How keys and values are decoded.
pub enum Decoder {
    /// Records of a coordinator's topic, as JSON.
    Internal(internal::Topic),
    /// Records of the metadata log, as JSON.
    Metadata,
    RemoteLog,
    /// Records of ordinary topics.
    Plain {
        key: Plain,
        value: Plain,
    },
}

/// Kafka's decoder classes for simple keys and values.
#[derive(Clone, Copy)]
pub enum Plain {
    String,
    Integer,
    Long,
}

impl Decoder {
    /// Chooses the decoder that the options ask for. Without any, keys and values are printed as text.
    pub fn new(options: &Options) -> Result<Decoder, ToolExit> {
        if options.has("offsets-decoder") {
            Ok(Decoder::Internal(internal::Topic::Offsets))
        } else if options.has("transaction-log-decoder") {
            Ok(Decoder::Internal(internal::Topic::Transactions))
        } else if options.has("cluster-metadata-decoder") {
            Ok(Decoder::Metadata)
        } else if options.has("remote-log-metadata-decoder") {
            Ok(Decoder::RemoteLog)
        } else if options.has("share-group-state-decoder") {
            Ok(Decoder::Internal(internal::Topic::ShareState))
        } else {
            Ok(Decoder::Plain {
                key: Plain::find(options.text("key-decoder-class")?)?,
                value: Plain::find(options.text("value-decoder-class")?)?,
            })
        }
    }

    /// Returns key and value as text, or `None` for what is not printed.
    pub fn decode(&self, record: &Record<'_>) -> Result<(Option<String>, Option<String>), ToolExit> {
        match self {
            Decoder::Internal(topic) => {
                let key = record.key.ok_or_else(|| {
                    let offset = record.offset;
                    ToolExit::failed(format!(
                        "Failed to decode message at offset {offset} using the specified decoder (message had a missing key)"
                    ))
                })?;
                Ok(internal(*topic, key, record))
            }
            Decoder::Metadata => Ok((None, Some(metadata(record)))),
            Decoder::RemoteLog => {
                let skipped = || {
                    format!(
                        "Error at offset {}, skipping. The record does not describe a remote segment",
                        record.offset
                    )
                };
                Ok((
                    None,
                    Some(record.value.and_then(remote_log::describe).unwrap_or_else(skipped)),
                ))
            }
            Decoder::Plain { key, value } => Ok((
                record.key.map(|bytes| key.text(bytes)),
                record.value.map(|bytes| value.text(bytes)),
            )),
        }
    }
}

impl Plain {
    /// Finds a decoder by its class name, with or without the package. Without a name, bytes are shown as text.
    fn find(class: Option<&str>) -> Result<Plain, ToolExit> {
        match class.map(|class| class.strip_prefix(PACKAGE).unwrap_or(class)) {
            None | Some("StringDecoder") => Ok(Plain::String),
            Some("IntegerDecoder") => Ok(Plain::Integer),
            Some("LongDecoder") => Ok(Plain::Long),
            Some(unknown) => Err(ToolExit::failed(format!(
                "{}{}",
                decoration("Failed to load decoder class\n"),
                no_such_class(unknown)
            ))),
        }
    }

    /// Decodes a key or value. Numbers are big-endian; if there are too few bytes for one, the text is empty.
    fn text(self, bytes: &[u8]) -> String {
        match self {
            Plain::String => String::from_utf8_lossy(bytes).into_owned(),
            Plain::Integer => bytes
                .first_chunk()
                .map_or_else(String::new, |bytes| i32::from_be_bytes(*bytes).to_string()),
            Plain::Long => bytes
                .first_chunk()
                .map_or_else(String::new, |bytes| i64::from_be_bytes(*bytes).to_string()),
        }
    }
}

/// Returns key and value as JSON. A tombstone has the value `<DELETE>`. If the record cannot be decoded, the message
/// takes the place of the key, and the dump continues.
fn internal(topic: internal::Topic, key: &[u8], record: &Record<'_>) -> (Option<String>, Option<String>) {
    let offset = record.offset;
    match internal::read(topic, key, record.value) {
        Err(reason) => (Some(format!("Error at offset {offset}, skipping. {reason}")), None),
        Ok(Internal::Unknown(kind)) => (
            Some(format!("Unknown record type {kind} at offset {offset}, skipping.")),
            None,
        ),
        Ok(Internal::Known { kind, key, value }) => {
            let key = Json::of([("type", Json::text(kind.to_string())), ("data", key)]);
            let value = value.map(|(version, mut data)| {
                if matches!(topic, internal::Topic::Offsets) && kind == GroupMetadataValue::KEY {
                    show_members(&mut data, record.value, version);
                }
                Json::of([("version", Json::text(version.to_string())), ("data", data)]).to_string()
            });
            (Some(key.to_string()), value.or_else(|| Some("<DELETE>".to_owned())))
        }
    }
}

/// Replaces the base64 of each member's subscription and assignment in `group` by their decoded form. `bytes` is the
/// record's value. Only groups of consumers are changed, because other protocol types have their own formats.
fn show_members(group: &mut Json, bytes: Option<&[u8]>, version: i16) {
    let bytes = bytes.and_then(|bytes| bytes.get(2..)).unwrap_or_default();
    let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
    let Ok(told) = GroupMetadataValue::decode(&mut reader, version) else {
        return;
    };
    let Some(Json::List(members)) = group.field_mut("members") else {
        return;
    };
    if told.protocol_type != "consumer" {
        return;
    }
    for (member, told) in members.iter_mut().zip(told.members) {
        let fields = [
            ("subscription", "ConsumerProtocolSubscription", told.subscription),
            ("assignment", "ConsumerProtocolAssignment", told.assignment),
        ];
        for (field, name, bytes) in fields {
            if let Some((place, json)) = member.field_mut(field).zip(between_members(name, &bytes)) {
                *place = json;
            }
        }
    }
}

/// Decodes a subscription or an assignment, which starts with its version. A newer version is read like the last known
/// one, because versions only add fields at the end.
fn between_members(name: &str, bytes: &Bytes) -> Option<Json> {
    let version = i16::from_be_bytes(*bytes.first_chunk::<2>()?);
    let declared = MessageDeclaration::find(declarations::CONSUMER, |known, _| known == name)?;
    let version = version.min(ConsumerProtocolAssignment::LAST_VERSION);
    declared.json(bytes.slice(2..), version).ok()
}

/// Decodes a record of the metadata log. Its value starts with the frame version, the record type and the record's
/// version.
fn metadata(record: &Record<'_>) -> String {
    let read = || -> Result<Json, String> {
        let mut reader = Reader::new(Bytes::copy_from_slice(record.value.unwrap_or_default()));
        let mut number = |what: &str| reader.uvarint().map_err(|_| format!("Error while reading {what}"));
        let frame = number("frame version")?;
        if frame != 1 {
            return Err(format!(
                "Could not deserialize metadata record due to unknown frame version {frame}(only frame version 1 is supported)"
            ));
        }
        let (kind, version) = (number("type")?, number("version")?);
        let kind = kind as i16;
        let version = version as i16;
        let declared = MessageDeclaration::find(declarations::METADATA, |_, key| key == Some(kind));
        let declared = declared.ok_or_else(|| format!("Unknown metadata id {kind}"))?;
        let data = declared.json(reader.rest(), version);
        let data = data.map_err(|_| format!("Failed to deserialize record with type {kind}"))?;
        Ok(Json::of([
            ("type", Json::text(constant(declared.name))),
            ("version", Json::number(version)),
            ("data", data),
        ]))
    };
    match read() {
        Ok(json) => json.to_string(),
        Err(reason) => format!("Error at {}, skipping. {reason}", record.offset),
    }
}
