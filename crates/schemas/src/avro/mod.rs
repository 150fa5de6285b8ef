//! Avro schemas, with the behaviour of Avro's Java library, on which Confluent's registry is built.
//!
//! The crate `apache-avro` parses and checks each named type of a new schema (`validation.rs`), and encodes records
//! (`encoding.rs`). It cannot do the rest:
//!
//! - Its tree loses what Java prints, such as the order of properties and those of primitive types.
//! - It refuses `error` records, comments, names used before their definition, and the invalid names of stored schemas.
//! - It copies a type for each alias and each enclosing record, so a small schema can take gigabytes.
//! - Its checks of defaults and of compatibility cannot be given a budget, nor do they list all reasons with paths.
//! - Its decoder needs its own tree, and builds the whole record before we could limit the size of the JSON.

mod compatibility;
mod decoder;
mod encoding;
mod logical;
mod model;
mod output;
mod parser;
mod printer;
mod reduction;
pub(crate) mod syntax;
#[cfg(test)]
mod tests;
mod validation;

pub(crate) use decoder::Nullables;

use crate::limits::excerpt;
use crate::{Budget, Direction, Error, Incompatibility, MAX_DEPTH, Source, input};
use model::Model;
use printer::Form;
use std::sync::OnceLock;

/// An Avro schema with the types of its dependencies.
pub(crate) struct AvroSchema {
    model: Model,
    /// Printed at once, because it can be longer or deeper than the source, and must then be refused.
    text: String,
    /// Built for the first record that is encoded.
    reduced: OnceLock<Result<Box<apache_avro::Schema>, Error>>,
}

impl AvroSchema {
    pub(crate) fn parse(source: Source, budget: &Budget) -> Result<Self, Error> {
        let model = parser::parse(source, budget)?;
        let text = printer::print(&model, &model.root, Form::Text)?;
        Ok(AvroSchema {
            model,
            text,
            reduced: OnceLock::new(),
        })
    }

    pub(crate) fn text(&self) -> String {
        self.text.clone()
    }

    pub(crate) fn normalized(&self) -> String {
        // This does not fail: sorting changes neither the length nor the depth.
        self.print(Form::Normalized).unwrap_or_else(|_| self.text())
    }

    pub(crate) fn identity(&self) -> Result<String, Error> {
        self.print(Form::Identity)
    }

    pub(crate) fn resolved(&self) -> Result<String, Error> {
        self.print(Form::Resolved)
    }

    pub(crate) fn check_reads(
        &self,
        writer: &Self,
        direction: Direction,
        budget: &Budget,
    ) -> Result<Vec<Incompatibility>, Error> {
        compatibility::check(&self.model, &writer.model, direction, budget)
    }

    pub(crate) fn decode(&self, payload: &[u8], nullables: Nullables, budget: &Budget) -> Result<String, Error> {
        decoder::decode(&self.model, payload, nullables, budget)
    }

    pub(crate) fn encode(&self, json: &str, budget: &Budget) -> Result<Vec<u8>, Error> {
        let reduced = self
            .reduced
            .get_or_init(|| reduction::reduce(&self.model).map(Box::new));
        let reduced = reduced.as_ref().map_err(Error::clone)?;
        encoding::encode(&self.model, reduced, &input::read(json)?, budget)
    }

    fn print(&self, form: Form) -> Result<String, Error> {
        printer::print(&self.model, &self.model.root, form)
    }
}

/// The depth of the next level, if that is allowed.
fn deeper(depth: usize) -> Result<usize, Error> {
    if depth > MAX_DEPTH {
        return Err(Error::TooComplex(format!(
            "types or values are nested more than {MAX_DEPTH} levels deep"
        )));
    }
    Ok(depth + 1)
}

/// Pays for hashing or copying a name. A name that is written once can be used many times.
fn spend_on_name(budget: &Budget, name: &str) -> Result<(), Error> {
    budget.spend(2 + name.len() / 8)
}

fn invalid(problem: &str, subject: &str) -> Error {
    Error::Invalid(format!("{problem}: {}", excerpt(subject)))
}
