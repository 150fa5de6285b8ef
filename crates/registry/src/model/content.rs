//! A schema with all that belongs to it. Equal contents share an id, whatever their subjects.

use crate::error::{Code, Result};
use crate::model::contract::Contract;
use crate::model::fields::{Fields, Object, PackedObject, present};
use md5::{Digest, Md5};
use ottla_schemas::Format;
use serde_json::{Value, json};
use sha2::Sha256;
use std::fmt;

/// A schema's text, references, metadata and rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    pub format: Format,
    /// Empty if a request has none.
    pub text: String,
    pub references: Vec<Reference>,
    pub contract: Contract,
}

/// Binds a name in a schema to a version of another subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    /// In a request, -1 means the latest one.
    pub version: i32,
}

impl Content {
    /// Requests, responses and records have the same fields for it.
    pub fn read(object: &Object) -> Result<Content> {
        let name = object
            .text("schemaType")?
            .filter(|name| !name.is_empty())
            .unwrap_or("AVRO");
        let unknown = || Code::InvalidSchema.because(format!("Invalid schema type {name:.100}"));
        Ok(Content {
            format: Format::named(name).ok_or_else(unknown)?,
            text: object.text("schema")?.unwrap_or_default().to_owned(),
            references: object
                .objects("references")?
                .into_iter()
                .map(Reference::read)
                .collect::<Result<_>>()?,
            contract: Contract::read(object, "metadata", "ruleSet")?,
        })
    }

    pub fn fields(&self) -> Object {
        let reference = |it: &Reference| json!({"name": it.name, "subject": it.subject, "version": it.version});
        let references = Value::from_iter(self.references.iter().map(reference));
        let unpack = |part: &Option<PackedObject>| part.as_ref().map(PackedObject::unpack).into();
        present(vec![
            ("schemaType", self.format.name().into()),
            ("references", (!self.references.is_empty()).then_some(references).into()),
            ("metadata", unpack(&self.contract.metadata)),
            ("ruleSet", unpack(&self.contract.rules)),
            ("schema", self.text.as_str().into()),
        ])
    }

    pub fn guid(&self) -> Guid {
        let mut hash = Md5::new_with_prefix(&self.text);
        for reference in &self.references {
            hash.update(&reference.name);
            hash.update(&reference.subject);
            hash.update(reference.version.to_be_bytes());
        }
        hash.update(self.contract.hashed_bytes());
        Guid(u128::from_be_bytes(hash.finalize().into()))
    }

    /// A GUID for the case that another content has the usual one.
    pub fn unforgeable_guid(&self) -> Guid {
        Guid(fingerprint(&Value::Object(self.fields()).to_string()))
    }

    /// About how much memory it takes.
    pub fn size(&self) -> usize {
        let references = self
            .references
            .iter()
            .map(|it| 2 * size_of::<Reference>() + it.name.len() + it.subject.len());
        self.text.len() + self.contract.size() + references.sum::<usize>()
    }
}

impl Reference {
    fn read(object: &Object) -> Result<Reference> {
        let missing = || Code::InvalidSchema.because("A reference needs a name, a subject and a version");
        Ok(Reference {
            name: object.text("name")?.ok_or_else(missing)?.to_owned(),
            subject: object.text("subject")?.ok_or_else(missing)?.to_owned(),
            version: object.number("version")?.ok_or_else(missing)?,
        })
    }
}

/// A hash that no other text can be made to have.
pub fn fingerprint(text: &str) -> u128 {
    Sha256::digest(text)
        .iter()
        .take(16)
        .fold(0, |all, byte| all << 8 | u128::from(*byte))
}

/// The MD5 of a content. Different contents can be made to have the same one, so it never proves that two are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Guid(pub u128);

impl Guid {
    pub fn parse(text: &str) -> Option<Guid> {
        let guid = Guid(u128::from_str_radix(&text.replace('-', ""), 16).ok()?);
        guid.to_string().eq_ignore_ascii_case(text).then_some(guid)
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        f.write_str(&[0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &hex[part]).join("-"))
    }
}
