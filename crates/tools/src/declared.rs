//! Prints records of Kafka's internal topics as JSON, using the declarations in `crates/messages/definitions/`.
//!
//! The generated Rust types do not know the names of their fields, so this file interprets the same declarations at run
//! time. A declaration is a block of lines: a head with name, key and versions, then one row per field, like
//! `name: []type? @1+ #0`. `[]` marks an array, `?` a nullable field, `@` the versions that have the field, and `#` its
//! tag. The fields of a struct are indented below it.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use ottla_config::value::java_double;
use ottla_messages::wire::{DecodeError, Reader};
use ottla_text::json::Json;
use std::ops::RangeInclusive;

/// The declaration of a message.
pub struct MessageDeclaration {
    pub name: &'static str,
    versions: RangeInclusive<i16>,
    /// The versions with compact lengths and tagged fields (KIP-482).
    flexible: RangeInclusive<i16>,
    /// Indentation and text of each row after the first.
    rows: Vec<(usize, &'static str)>,
}

/// A field, parsed from its row.
struct Field {
    name: &'static str,
    is_array: bool,
    /// Versions in which the field may be null.
    nullable: RangeInclusive<i16>,
    /// The type without `[]` and `?`. The names of structs begin with a capital letter.
    base: &'static str,
    versions: RangeInclusive<i16>,
    /// The tag of a tagged field; `None` for a field at a fixed position.
    tag: Option<u32>,
    /// Index of the row with the first field of its struct.
    inside: usize,
}

const ALL: RangeInclusive<i16> = 0..=i16::MAX;
#[expect(clippy::reversed_empty_ranges, reason = "no version")]
const NONE: RangeInclusive<i16> = 1..=0;

/// Reads versions like `3`, `1-3`, `2+` or `none`. An empty text means all versions.
fn versions(text: &str) -> RangeInclusive<i16> {
    let number = |text: &str| text.parse().unwrap_or_default();
    match (text, text.split_once('-'), text.strip_suffix('+')) {
        ("none", ..) => NONE,
        ("", ..) => ALL,
        (_, Some((first, last)), _) => number(first)..=number(last),
        (_, _, Some(first)) => number(first)..=i16::MAX,
        _ => number(text)..=number(text),
    }
}

impl MessageDeclaration {
    /// Finds the first message whose name and key pass the test. `declarations` is the text of a file of declarations,
    /// in which empty lines separate the messages. The key is the record type, if the message has one.
    pub fn find(
        declarations: &'static str,
        is_wanted: impl Fn(&str, Option<i16>) -> bool,
    ) -> Option<MessageDeclaration> {
        for block in declarations.split("\n\n") {
            let mut rows = block.trim_matches('\n').lines();
            let head: Vec<&str> = rows.next()?.split(' ').collect();
            let value = |word| {
                let place = head.iter().position(|found| *found == word)?;
                head.get(place + 1).copied()
            };
            let name = head.get(1).copied().unwrap_or_default();
            if is_wanted(name, value("key").and_then(|key| key.parse().ok())) {
                return Some(MessageDeclaration {
                    name,
                    versions: versions(value("versions")?),
                    flexible: versions(value("flexible")?),
                    rows: rows
                        .map(|row| (row.len() - row.trim_start().len(), row.trim()))
                        .collect(),
                });
            }
        }
        None
    }

    pub fn knows(&self, version: i16) -> bool {
        self.versions.contains(&version)
    }

    /// Decodes a message of this version. Tagged fields that are not in the bytes are left out, and unknown tags are
    /// skipped.
    pub fn json(&self, bytes: Bytes, version: i16) -> Result<Json, DecodeError> {
        self.structure(&mut Reader::new(bytes), version, 0)
    }

    /// Reads a struct whose first field is declared in row `from`.
    fn structure(&self, reader: &mut Reader, version: i16, from: usize) -> Result<Json, DecodeError> {
        let depth = self.rows.get(from).map_or(0, |(depth, _)| *depth);
        let rows = self.rows.iter().enumerate().skip(from);
        // The struct ends at the first row that is indented less. Rows that are indented more belong to nested structs.
        let rows = rows.take_while(|(_, (inner, _))| *inner >= depth);
        let rows = rows.filter(|(_, (inner, row))| *inner == depth && !row.starts_with("struct "));
        let fields: Vec<Field> = rows.filter_map(|(index, (_, row))| self.field(index, row)).collect();
        // First come the fields at fixed positions, then the tagged ones. The JSON has all of them in the order of
        // their declaration.
        let mut values: Vec<Option<Json>> = Vec::with_capacity(fields.len());
        for field in &fields {
            let is_here = field.tag.is_none() && field.versions.contains(&version);
            values.push(is_here.then(|| self.value(reader, version, field)).transpose()?);
        }
        if self.flexible.contains(&version) {
            for _ in 0..reader.tag_count()? {
                let (tag, end) = reader.tag()?;
                let known = |field: &Field| field.tag == Some(tag) && field.versions.contains(&version);
                match fields
                    .iter()
                    .position(known)
                    .and_then(|place| fields.get(place).zip(values.get_mut(place)))
                {
                    Some((field, value)) => *value = Some(self.value(reader, version, field)?),
                    None => reader.skip_to(end)?,
                }
                reader.end_tag(end)?;
            }
        }
        let named = fields.iter().zip(values);
        let named = named.filter_map(|(field, value)| Some((camel(field.name), value?)));
        Ok(Json::Object(named.collect()))
    }

    /// Parses the row at `index`. Returns `None` if it does not declare a field.
    fn field(&self, index: usize, row: &'static str) -> Option<Field> {
        let row = row.split(" = ").next()?;
        let mut words = row.split(' ');
        let name = words.next()?.strip_suffix(':')?;
        let kind = words.next()?;
        let (kind, nullable) = match kind.split_once('?') {
            Some((kind, null)) => (kind, versions(null)),
            None => (kind, NONE),
        };
        let (is_array, base) = match kind.strip_prefix("[]") {
            Some(base) => (true, base),
            None => (false, kind),
        };
        let mut field = Field {
            name,
            is_array,
            nullable,
            base,
            versions: ALL,
            tag: None,
            inside: self.inside(index, base),
        };
        for word in words {
            match (word.strip_prefix('@'), word.strip_prefix('#')) {
                (Some(text), _) => field.versions = versions(text),
                (_, Some(tag)) => field.tag = tag.parse().ok(),
                _ => {}
            }
        }
        Some(field)
    }

    /// Finds the first field of a struct: below the field itself, or where several fields share the declaration.
    fn inside(&self, index: usize, base: &str) -> usize {
        let depth = |index: usize| self.rows.get(index).map_or(0, |(depth, _)| *depth);
        if depth(index + 1) > depth(index) {
            return index + 1;
        }
        let is_declaration = |(_, row): &(usize, &str)| {
            let declared = row.strip_prefix("struct ");
            declared == Some(base)
                || row
                    .split([' ', '?'])
                    .nth(1)
                    .is_some_and(|kind| kind.trim_start_matches("[]") == base)
        };
        let found = self.rows.iter().position(is_declaration);
        found.map_or(usize::MAX, |place| place + 1)
    }

    /// Reads a whole field, which may be an array or null.
    fn value(&self, reader: &mut Reader, version: i16, field: &Field) -> Result<Json, DecodeError> {
        let flexible = self.flexible.contains(&version);
        if field.is_array {
            let element = |reader: &mut Reader| self.element(reader, version, field);
            return match reader.nullable_array(flexible, element)? {
                Some(elements) => Ok(Json::List(elements)),
                None => null(field, version),
            };
        }
        let is_structure = field.base.starts_with(|first: char| first.is_ascii_uppercase());
        if is_structure && field.nullable.contains(&version) {
            // A marker before a nullable struct tells whether it is null: an unsigned varint in tagged fields, else an
            // `int8`.
            let is_null = match field.tag {
                Some(_) => reader.uvarint()? == 0,
                None => reader.i8()? < 0,
            };
            if is_null {
                return Ok(Json::Null);
            }
        }
        self.element(reader, version, field)
    }

    /// Reads a single value of the field's base type. Bytes are shown in base64.
    fn element(&self, reader: &mut Reader, version: i16, field: &Field) -> Result<Json, DecodeError> {
        let flexible = self.flexible.contains(&version);
        Ok(match field.base {
            "bool" => Json::Bool(reader.bool()?),
            "i8" => Json::number(reader.i8()?),
            "i16" => Json::number(reader.i16()?),
            "u16" => Json::number(reader.u16()?),
            "i32" => Json::number(reader.i32()?),
            "i64" => Json::number(reader.i64()?),
            "f64" => Json::Number(java_double(reader.f64()?)),
            "uuid" => Json::text(reader.uuid()?.to_string()),
            "string" => match reader.nullable_string(flexible)? {
                Some(text) => Json::text(text),
                None => null(field, version)?,
            },
            "bytes" => match reader.nullable_bytes(flexible)? {
                Some(bytes) => Json::Text(base64(&bytes)),
                None => null(field, version)?,
            },
            _ => self.structure(reader, version, field.inside)?,
        })
    }
}

/// Returns JSON's null, or an error if the field may not be null in this version.
fn null(field: &Field, version: i16) -> Result<Json, DecodeError> {
    if field.nullable.contains(&version) {
        Ok(Json::Null)
    } else {
        Err(DecodeError::BadLength)
    }
}

/// Turns `a_name_like_this` into `aNameLikeThis`, as in Kafka's JSON.
fn camel(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    let mut words = name.split('_');
    out.extend(words.next());
    for word in words {
        let mut letters = word.chars();
        out.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        out.push_str(letters.as_str());
    }
    out
}

fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_messages::consumer_group_member_metadata_value::{
        ClassicMemberMetadata, ConsumerGroupMemberMetadataValue,
    };
    use ottla_messages::{Message, declarations};

    #[test]
    fn a_record_is_shown_as_json_according_to_its_schema() {
        let declarations = declarations::OFFSETS;
        let declared =
            MessageDeclaration::find(declarations, |name, _| name == "ConsumerGroupMemberMetadataValue").unwrap();
        let mut value = ConsumerGroupMemberMetadataValue {
            instance_id: None,
            subscribed_topic_names: vec!["a\"b".into()],
            classic_member_metadata: None,
            ..Default::default()
        };
        let start = r#"{"instanceId":null,"rackId":"","clientId":"","clientHost":"","subscribedTopicNames":["a\"b"],"#;
        let middle = r#""subscribedTopicRegex":"","rebalanceTimeoutMs":-1,"serverAssignor":"""#;
        let json = |value: &ConsumerGroupMemberMetadataValue| declared.json(value.to_bytes(0), 0).unwrap().to_string();
        assert!(json(&value).starts_with(&format!("{start}{middle}")));
        value.classic_member_metadata = Some(ClassicMemberMetadata {
            session_timeout_ms: 7,
            ..Default::default()
        });
        let last = r#","classicMemberMetadata":{"sessionTimeoutMs":7,"supportedProtocols":[]}}"#;
        assert_eq!(json(&value), format!("{start}{middle}{last}"));
        assert!(declared.json(Bytes::from_static(&[9, 9]), 0).is_err());
    }

    #[test]
    fn bytes_are_written_in_base64() {
        assert_eq!(
            ["", "a", "ab", "abc"].map(|text| base64(text.as_bytes())),
            ["", "YQ==", "YWI=", "YWJj"]
        );
    }
}
