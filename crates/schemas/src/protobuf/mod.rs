//! Protobuf schemas.
//!
//! A schema arrives as text (`text.rs`) or as a descriptor in base64 (`descriptor.rs`). Both become a syntax tree
//! (`tree.rs`), from which all printed forms are made. Comparisons and records use the table of `types.rs`.

mod builtin;
mod compatibility;
mod descriptor;
mod lexer;
mod normalization;
mod option_encoding;
mod options;
mod pool;
mod printer;
mod record;
mod record_encoding;
mod scalar;
mod serialization;
mod tags;
#[cfg(test)]
mod tests;
mod text;
mod tree;
mod types;
mod validation;
mod wire;

use crate::{Budget, Direction, Error, Incompatibility, MAX_SCHEMA_BYTES, Origin, Source, input};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use prost_reflect::DescriptorPool;
use std::collections::{HashMap, HashSet};
use std::sync::OnceLock;
use tree::File;
use types::Types;

/// Deepest nesting of declarations, as in `protoc`, and of an option's value.
const MAX_NESTING: usize = 31;
/// Longest name, including its package and the enclosing messages.
const MAX_NAME_BYTES: usize = 1024;
/// Copying or looking up this many bytes of a name counts as one step.
const NAME_BYTES_PER_STEP: usize = 16;
/// The steps that parsing a new schema with its imports may take. They are enough for about 25,000 fields.
const MAX_PARSE_STEPS: usize = 800_000;
const MAX_ERROR_CHARS: usize = 300;

/// A `.proto` file, and the types that it and its imports declare.
pub(crate) struct ProtobufSchema {
    file: File,
    types: Types,
    /// Built for the first record that is encoded.
    pool: OnceLock<Result<DescriptorPool, Error>>,
}

impl ProtobufSchema {
    pub(crate) fn parse(source: Source, budget: &Budget) -> Result<Self, Error> {
        let allowance = Allowance::new(source.origin, budget);
        let mut schema = Self::link(source, &allowance)?;
        if from_base64(source.text).is_some() {
            // Only the text is stored. Parsing it now makes sure that it is valid, and means the same after a restart.
            option_encoding::decode_all(&mut schema.file, &schema.types, &allowance)?;
            normalization::fold_map_entries(&mut schema.file.package);
            let text = &storable(schema.text())?;
            drop(schema);
            schema = Self::link(Source { text, ..source }, &Allowance::new(source.origin, budget))?;
        }
        option_encoding::encode_all(&mut schema.file, &schema.types, &allowance)?;
        if source.origin == Origin::New {
            validation::check(&schema.file, &schema.types)?;
            storable(schema.text())?;
            storable(schema.normalized())?;
        }
        Ok(schema)
    }

    /// Reads the file and all that it imports, and resolves the type names.
    fn link(source: Source, allowance: &Allowance) -> Result<Self, Error> {
        let references: HashMap<_, _> = source.dependencies.iter().map(|d| (d.name, d.text)).collect();
        let mut files = vec![read(source.text, allowance)?];
        let mut seen = HashSet::new();
        let mut next = 0;
        while let Some(file) = files.get(next) {
            for import in file.imports.clone() {
                if !seen.insert(import.path.clone()) {
                    continue;
                }
                if let Some(text) = references.get(import.path.as_str()) {
                    files.push(read(text, allowance).map_err(|error| match error {
                        Error::Invalid(reason) => invalid(&format!("in \"{}\": {reason}", import.path)),
                        Error::TooComplex(_) => error,
                    })?);
                } else if let Some(file) = builtin::file(&import.path) {
                    files.push(file);
                } else if next == 0 && source.origin == Origin::New {
                    return Err(invalid(&format!(
                        "there is no reference for the import \"{}\"",
                        import.path
                    )));
                }
            }
            next += 1;
        }
        let types = Types::link(&mut files, allowance)?;
        Ok(ProtobufSchema {
            file: files.swap_remove(0),
            types,
            pool: OnceLock::new(),
        })
    }

    pub(crate) fn text(&self) -> String {
        printer::print(&self.file)
    }

    pub(crate) fn normalized(&self) -> String {
        printer::print(&normalization::normalize(self.file.clone()))
    }

    /// Older registries have stored the maps of a descriptor as entry messages.
    pub(crate) fn identity(&self) -> String {
        let mut file = self.file.clone();
        normalization::fold_map_entries(&mut file.package);
        printer::print(&file)
    }

    pub(crate) fn serialized(&self) -> String {
        STANDARD.encode(serialization::serialize(&self.file))
    }

    pub(crate) fn check_reads(
        &self,
        writer: &Self,
        direction: Direction,
        budget: &Budget,
    ) -> Result<Vec<Incompatibility>, Error> {
        compatibility::check(self, writer, direction, budget)
    }

    pub(crate) fn decode(&self, payload: &[u8], budget: &Budget) -> Result<String, Error> {
        record::decode(self, payload, false, budget)
    }

    pub(crate) fn decode_all_fields(&self, payload: &[u8], budget: &Budget) -> Result<String, Error> {
        record::decode(self, payload, true, budget)
    }

    pub(crate) fn message_of(&self, mut payload: &[u8]) -> Option<&str> {
        record::addressed_message(&self.file.package, &mut payload).map(|message| &*message.full_name)
    }

    pub(crate) fn encode(&self, json: &str, message: Option<&str>, budget: &Budget) -> Result<Vec<u8>, Error> {
        Ok(record_encoding::encode(self, &input::read(json)?, message, budget)?)
    }
}

fn read(text: &str, allowance: &Allowance) -> Result<File, Error> {
    match from_base64(text) {
        Some(bytes) => descriptor::read(&bytes, None, allowance),
        None => text::read(text, allowance),
    }
}

/// No `.proto` text is mistaken for base64, because each statement has a `;` or a `{`.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    let bytes = STANDARD_NO_PAD.decode(text.trim().trim_end_matches('=')).ok()?;
    (!bytes.is_empty()).then_some(bytes)
}

/// Refuses a printed text that would be too large to be parsed again.
fn storable(text: String) -> Result<String, Error> {
    at_most(MAX_SCHEMA_BYTES, text.len(), "bytes in the printed schema")?;
    Ok(text)
}

/// The part of a request's budget that one schema or record may use. It also bounds their memory.
struct Allowance<'a> {
    own: Budget,
    request: &'a Budget,
    refusal: &'static str,
}

impl Allowance<'_> {
    fn new(origin: Origin, request: &Budget) -> Allowance<'_> {
        // The printed form of a schema can take more steps than the form that was accepted.
        let factor = if origin == Origin::New { 1 } else { 3 };
        Allowance {
            own: Budget::of(factor * MAX_PARSE_STEPS),
            request,
            refusal: "the schema has too many declarations or options",
        }
    }

    fn spend(&self, steps: usize) -> Result<(), Error> {
        self.request.spend(steps)?;
        self.own
            .spend(steps)
            .map_err(|_| Error::TooComplex(self.refusal.into()))
    }

    fn spend_on_name(&self, name: &str) -> Result<(), Error> {
        self.spend(1 + name.len() / NAME_BYTES_PER_STEP)
    }
}

fn at_most(limit: usize, count: usize, what: &str) -> Result<(), Error> {
    if count > limit {
        return Err(Error::TooComplex(format!("there are more than {limit} {what}")));
    }
    Ok(())
}

fn invalid(reason: &str) -> Error {
    Error::Invalid(reason.chars().take(MAX_ERROR_CHARS).collect())
}
