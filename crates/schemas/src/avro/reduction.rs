//! Describes a model to `apache_avro`, which encodes records.
//!
//! The library gets only what decides the encoding: no aliases, defaults or logical types, and numbers for names. Its
//! parser is not involved; `mod.rs` says why.

use super::model::{Body, Model, Primitive, Type};
use super::{deeper, invalid};
use crate::Error;
use apache_avro::Schema;
use apache_avro::schema::{Name, RecordField};

pub(super) fn reduce(model: &Model) -> Result<Schema, Error> {
    let names = vec![None; model.definitions.len()];
    Reducer { model, names }.schema(&model.root, 0)
}

pub(super) fn unusable(error: apache_avro::Error) -> Error {
    invalid("the schema cannot be used for writing", &error.to_string())
}

struct Reducer<'a> {
    model: &'a Model,
    /// A type is defined at its first use, and has a name from then on.
    names: Vec<Option<Name>>,
}

impl Reducer<'_> {
    fn schema(&mut self, of: &Type, depth: usize) -> Result<Schema, Error> {
        match of {
            Type::Primitive(kind, _) => Ok(primitive(*kind)),
            Type::Array(items, _) => self
                .schema(items, deeper(depth)?)
                .map(|items| Schema::array(items).build()),
            Type::Map(values, _) => self
                .schema(values, deeper(depth)?)
                .map(|values| Schema::map(values).build()),
            Type::Named(index) => self.named(*index, depth),
            Type::Union(branches) => {
                let mut reduced = Vec::new();
                for branch in branches {
                    reduced.push(self.schema(branch, depth)?);
                }
                Schema::union(reduced).map_err(unusable)
            }
        }
    }

    fn named(&mut self, index: usize, depth: usize) -> Result<Schema, Error> {
        if let Some(name) = self.names[index].clone() {
            return Ok(Schema::Ref { name });
        }
        let name = Name::new(format!("T{index}")).map_err(unusable)?;
        self.names[index] = Some(name.clone());
        Ok(match &self.model.definitions[index].body {
            Body::Fixed { size } => Schema::fixed(name, *size).build(),
            Body::Enum { symbols, .. } => Schema::r#enum(name, symbols.clone()).build(),
            Body::Record { fields, .. } => {
                let mut reduced = Vec::new();
                for field in fields {
                    let schema = self.schema(&field.schema, deeper(depth)?)?;
                    reduced.push(RecordField::builder().name(&*field.name).schema(schema).build());
                }
                Schema::record(name).fields(reduced).build()
            }
        })
    }
}

fn primitive(kind: Primitive) -> Schema {
    match kind {
        Primitive::Null => Schema::Null,
        Primitive::Boolean => Schema::Boolean,
        Primitive::Int => Schema::Int,
        Primitive::Long => Schema::Long,
        Primitive::Float => Schema::Float,
        Primitive::Double => Schema::Double,
        Primitive::Bytes => Schema::Bytes,
        Primitive::String => Schema::String,
    }
}
