//! The records of the topic `_schemas`, in Confluent's format. Compaction compares the bytes of keys, so the order of
//! their fields matters.

use crate::error::{ApiError, Code, Result};
use crate::model::content::{Content, Guid};
use crate::model::fields::{self, Fields, Object, PackedObject, present};
use crate::model::settings::Mode;
use serde_json::Value;
use std::sync::Arc;

/// One change. `None` as a value is a tombstone, and as a subject means the whole registry.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    Schema {
        subject: String,
        version: i32,
        value: Option<SchemaValue>,
    },
    Config {
        subject: Option<String>,
        value: Option<PackedObject>,
    },
    Mode {
        subject: Option<String>,
        value: Option<Mode>,
    },
    /// Soft-deletes the versions up to this one.
    DeleteSubject { subject: String, value: Option<i32> },
    /// Removes the soft-deleted versions. Only Confluent's server writes it.
    ClearSubject { subject: Option<String> },
    /// Keeps an id from being used again after compaction has removed its schema. Its key is that of Confluent's record
    /// without effect.
    HighestId(i32),
}

/// What a record says about a version of a subject.
#[derive(Clone, Debug, PartialEq)]
pub struct SchemaValue {
    pub id: i32,
    pub guid: Guid,
    pub content: Arc<Content>,
    pub is_deleted: bool,
}

/// A key and its value.
pub type Encoded = (Vec<u8>, Option<Vec<u8>>);

impl Record {
    pub fn key(&self) -> Vec<u8> {
        let (kind, subject, version) = self.name();
        to_bytes(present(vec![
            ("keytype", kind.into()),
            ("subject", subject.into()),
            ("version", version.into()),
            ("magic", i32::from(version.is_some()).into()),
        ]))
    }

    pub fn encode(&self) -> Encoded {
        let one = |name, value: Value| present(vec![(name, value)]);
        let value = match self {
            Record::Schema { value, .. } => value.as_ref().map(SchemaValue::fields),
            Record::Config { value, .. } => value.as_ref().map(PackedObject::unpack),
            Record::Mode { value, .. } => value.map(|mode| one("mode", mode.name().into())),
            Record::DeleteSubject { value, .. } => value.map(|last| one("version", last.into())),
            Record::ClearSubject { .. } => Some(Object::new()),
            Record::HighestId(id) => Some(one("highestId", (*id).into())),
        };
        let (_, subject, version) = self.name();
        let name = present(vec![("subject", subject.into()), ("version", version.into())]);
        (
            self.key(),
            value.map(|value| to_bytes(name.into_iter().chain(value).collect())),
        )
    }

    /// The type of the key, its subject and its version.
    fn name(&self) -> (&'static str, Option<&str>, Option<i32>) {
        match self {
            Record::Schema { subject, version, .. } => ("SCHEMA", Some(subject), Some(*version)),
            Record::Config { subject, .. } => ("CONFIG", subject.as_deref(), None),
            Record::Mode { subject, .. } => ("MODE", subject.as_deref(), None),
            Record::DeleteSubject { subject, .. } => ("DELETE_SUBJECT", Some(subject), None),
            Record::ClearSubject { subject } => ("CLEAR_SUBJECT", subject.as_deref(), None),
            Record::HighestId(_) => ("NOOP", None, None),
        }
    }

    /// `None` for a record that has no effect here.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Record>> {
        let (key, value) = (fields::parse(key)?, value.map(fields::parse).transpose()?);
        let subject = key.text("subject")?.map(str::to_owned);
        // Each context counts its own ids, which would be mistaken for those of the default context.
        if subject.as_ref().is_some_and(|subject| subject.starts_with(":.")) {
            return Err(ApiError::unsupported("Contexts"));
        }
        Ok(Some(match (key.text("keytype")?.unwrap_or_default(), value) {
            ("SCHEMA", value) => Record::Schema {
                subject: required(subject, "subject")?,
                version: required(key.number("version")?, "version")?,
                value: value.as_ref().map(SchemaValue::read).transpose()?,
            },
            ("CONFIG", value) => Record::Config {
                subject,
                value: value.map(config),
            },
            ("MODE", value) => {
                let mode = |value: Object| Mode::named(required(value.text("mode")?, "mode")?);
                Record::Mode {
                    subject,
                    value: value.map(mode).transpose()?,
                }
            }
            ("DELETE_SUBJECT", value) => Record::DeleteSubject {
                subject: required(subject, "subject")?,
                value: value.map_or(Ok(None), |value| value.number("version"))?,
            },
            ("CLEAR_SUBJECT", Some(_)) => Record::ClearSubject { subject },
            ("NOOP", Some(value)) => Record::HighestId(value.number("highestId")?.unwrap_or(0)),
            _ => return Ok(None),
        }))
    }
}

impl SchemaValue {
    fn read(object: &Object) -> Result<SchemaValue> {
        let content = Content::read(object)?;
        Ok(SchemaValue {
            id: required(object.number("id")?, "id")?,
            guid: object
                .text("guid")?
                .and_then(Guid::parse)
                .unwrap_or_else(|| content.guid()),
            content: content.into(),
            is_deleted: object.flag("deleted")?.unwrap_or(false),
        })
    }

    fn fields(&self) -> Object {
        let guid = (self.guid != self.content.guid()).then(|| self.guid.to_string());
        let mut fields = present(vec![("id", self.id.into()), ("guid", guid.into())]);
        fields.extend(self.content.fields());
        fields.insert("deleted".into(), self.is_deleted.into());
        fields
    }
}

fn to_bytes(object: Object) -> Vec<u8> {
    Value::Object(object).to_string().into_bytes()
}

fn config(mut value: Object) -> PackedObject {
    value.retain(|name, value| !value.is_null() && !["subject", "offset", "ts"].contains(&name.as_str()));
    PackedObject::of(value)
}

fn required<T>(field: Option<T>, name: &str) -> Result<T> {
    field.ok_or_else(|| Code::BadRequest.because(format!("The field '{name}' is missing")))
}
