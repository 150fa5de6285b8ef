//! Avro, Protobuf and JSON Schema, as a schema registry needs them: parsing, printing, compatibility, and records as
//! JSON.
//!
//! Nothing here does I/O. A schema sees only the texts that are passed with it, so no `$ref` or `import` can open a
//! file or a URL. Schemas and records are untrusted: `limits.rs` bounds the time, the memory and the stack they take.

mod avro;
mod input;
mod json;
mod limits;
mod protobuf;

pub use limits::{Budget, MAX_DECODED_BYTES, MAX_DEPTH, MAX_SCHEMA_BYTES, MAX_TOTAL_BYTES};

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    Avro,
    Json,
    Protobuf,
}

impl Format {
    pub const ALL: [Format; 3] = [Format::Json, Format::Protobuf, Format::Avro];

    /// The value of `schemaType`.
    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Json => "JSON",
            Format::Protobuf => "PROTOBUF",
        }
    }

    /// The value of the query parameter `format` that has an effect: Avro with its references in place, or Protobuf as
    /// a descriptor in base64.
    pub fn other_form(self) -> Option<&'static str> {
        match self {
            Format::Avro => Some("resolved"),
            Format::Json => None,
            Format::Protobuf => Some("serialized"),
        }
    }

    pub fn named(name: &str) -> Option<Format> {
        Format::ALL.into_iter().find(|format| format.name() == name)
    }
}

/// The text of a schema, and all that it refers to.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub text: &'a str,
    /// Direct and indirect references. Each comes after those that it needs, and each name occurs once.
    pub dependencies: &'a [Dependency<'a>],
    pub origin: Origin,
}

/// A stored schema that another one refers to.
#[derive(Clone, Copy)]
pub struct Dependency<'a> {
    /// The name in the reference: an Avro type, the path of an `import`, or the address in a `$ref`.
    pub name: &'a str,
    pub text: &'a str,
}

/// Where a text comes from, which decides how strictly it is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A client wants to register it.
    New,
    /// A registry has accepted it, perhaps an older one that allowed invalid names or defaults.
    Stored,
}

/// Why a schema or a record was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Invalid(String),
    /// It may be valid, but it exceeds a limit.
    #[error("{0}")]
    TooComplex(String),
}

/// One reason why a reader cannot read all that a writer may write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// A constant that scripts can search for, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub kind: &'static str,
    /// A sentence that names the field, its path and the reason.
    pub description: String,
}

/// Which of two versions reads the records of the other. It only affects the wording of an [`Incompatibility`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The new schema reads what the old one wrote.
    Backward,
    /// The old schema reads what the new one wrote.
    Forward,
}

impl Direction {
    fn reader(self) -> &'static str {
        match self {
            Direction::Backward => "new",
            Direction::Forward => "old",
        }
    }

    fn writer(self) -> &'static str {
        match self {
            Direction::Backward => "old",
            Direction::Forward => "new",
        }
    }
}

/// A parsed schema, with its references resolved.
pub struct Schema {
    parsed: Parsed,
    text_bytes: usize,
}

enum Parsed {
    Avro(Box<avro::AvroSchema>),
    Json(Box<json::JsonSchema>),
    Protobuf(Box<protobuf::ProtobufSchema>),
}

macro_rules! for_any_format {
    ($parsed:expr, $schema:ident => $body:expr) => {
        match $parsed {
            Parsed::Avro($schema) => $body,
            Parsed::Json($schema) => $body,
            Parsed::Protobuf($schema) => $body,
        }
    };
}

impl Schema {
    pub fn parse(format: Format, source: Source, budget: &Budget) -> Result<Schema, Error> {
        let text_bytes = limits::admit(source, budget)?;
        let parsed = match format {
            Format::Avro => Parsed::Avro(avro::AvroSchema::parse(source, budget)?.into()),
            Format::Json => Parsed::Json(json::JsonSchema::parse(source, budget)?.into()),
            Format::Protobuf => Parsed::Protobuf(protobuf::ProtobufSchema::parse(source, budget)?.into()),
        };
        Ok(Schema { parsed, text_bytes })
    }

    /// Returns the size of the texts that it was parsed from, including those of its references.
    pub fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// The text to store. A schema's GUID is a hash of it, so it must be the same as in Confluent's registry.
    pub fn text(&self) -> String {
        for_any_format!(&self.parsed, schema => schema.text())
    }

    /// The text to store with `normalize=true`.
    pub fn normalized(&self) -> String {
        for_any_format!(&self.parsed, schema => schema.normalized())
    }

    /// A text that two schemas share if a subject takes them for the same version. For Avro, neither the order of
    /// properties counts, nor whether a type is defined in place or in a reference.
    pub fn identity(&self) -> Result<String, Error> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.identity(),
            Parsed::Json(schema) => Ok(schema.text()),
            Parsed::Protobuf(schema) => Ok(schema.identity()),
        }
    }

    /// The text in the form that `Format::other_form` names.
    pub fn in_other_form(&self) -> Result<String, Error> {
        match &self.parsed {
            Parsed::Avro(schema) => schema.resolved(),
            Parsed::Json(schema) => Ok(schema.text()),
            Parsed::Protobuf(schema) => Ok(schema.serialized()),
        }
    }

    /// Why this schema cannot follow `old`. Empty if it can.
    pub fn compare(&self, old: &Schema, direction: Direction, budget: &Budget) -> Result<Vec<Incompatibility>, Error> {
        let (reader, writer) = match direction {
            Direction::Backward => (&self.parsed, &old.parsed),
            Direction::Forward => (&old.parsed, &self.parsed),
        };
        match (reader, writer) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.check_reads(writer, direction, budget),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.check_reads(writer, direction, budget),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.check_reads(writer, direction, budget),
            _ => Ok(vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                description: "The new schema has a different schema type than the old one".into(),
            }]),
        }
    }

    /// Turns a record into one line of JSON. `payload` is what follows the schema id: for Protobuf, it starts with the
    /// message indexes.
    pub fn decode(&self, payload: &[u8]) -> Result<String, Error> {
        self.decode_within(payload, &Budget::default())
    }

    /// Like `decode`, for one of many records. A record that turns out to be invalid pays for its work too.
    pub fn decode_within(&self, payload: &[u8], budget: &Budget) -> Result<String, Error> {
        budget.spend(1 + payload.len() / limits::BYTES_PER_STEP)?;
        match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload, avro::Nullables::Wrapped, budget),
            Parsed::Json(schema) => schema.decode(payload),
            Parsed::Protobuf(schema) => schema.decode(payload, budget),
        }
    }

    /// For a search in Protobuf: fields have the names of the schema, and those with their default are there, too.
    pub fn decode_all_fields(&self, payload: &[u8], budget: &Budget) -> Option<String> {
        let Parsed::Protobuf(schema) = &self.parsed else {
            return None;
        };
        schema.decode_all_fields(payload, budget).ok()
    }

    /// Decodes an Avro record for people to read: a nullable field has its plain value, such as `7` instead of
    /// `{"int":7}`. `encode` turns the result into the same record.
    pub fn decode_unwrapped(&self, payload: &[u8], budget: &Budget) -> Option<String> {
        let Parsed::Avro(schema) = &self.parsed else {
            return None;
        };
        schema.decode(payload, avro::Nullables::Plain, budget).ok()
    }

    /// The name of the Protobuf message that a record has.
    pub fn message_of(&self, payload: &[u8]) -> Option<&str> {
        let Parsed::Protobuf(schema) = &self.parsed else {
            return None;
        };
        schema.message_of(payload)
    }

    pub fn is_avro(&self) -> bool {
        matches!(self.parsed, Parsed::Avro(_))
    }

    /// The reverse of `decode`. `message` is the name of a Protobuf message, with or without its package; the default
    /// is the first one. An error in a field begins with its path, as in `items[2].qty: expected int, found "3"`.
    pub fn encode(&self, json: &str, message: Option<&str>, budget: &Budget) -> Result<Vec<u8>, Error> {
        input::admit(json, budget)?;
        let payload = match &self.parsed {
            Parsed::Protobuf(schema) => schema.encode(json, message, budget),
            _ if message.is_some() => Err(Error::Invalid(
                "only a Protobuf schema has messages to choose from".into(),
            )),
            Parsed::Avro(schema) => schema.encode(json, budget),
            Parsed::Json(schema) => schema.encode(json, budget),
        }?;
        input::check_size(payload.len())?;
        Ok(payload)
    }
}
