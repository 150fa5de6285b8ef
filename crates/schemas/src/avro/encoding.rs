//! Turns JSON into a value of `apache_avro`, which encodes it. Unlike in Avro's JSON encoding, a union's value needs no
//! wrapper, a field with a default may be missing, and [logical types](super::logical) are converted.
//!
//! The library's own `Value::resolve` reads no wrappers, drops unknown fields, and tries branches without a budget.

use super::logical::Logical;
use super::model::{Body, Field, Model, Primitive, Type};
use super::reduction::unusable;
use super::spend_on_name;
use crate::input::{self, Json, Members, Refusal, deeper, one_of};
use crate::limits::BYTES_PER_STEP;
use crate::{Budget, Error};
use apache_avro::Schema;
use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use std::collections::HashMap;

/// It bounds the memory of the library's tree, which defaults can make much larger than the JSON.
const STEPS_PER_VALUE: usize = 4;
/// A few characters can stand for a decimal of hundreds of bytes.
const STEPS_PER_CONVERSION: usize = 50;

pub(super) fn encode(model: &Model, reduced: &Schema, json: &Json, budget: &Budget) -> Result<Vec<u8>, Error> {
    let converter = Converter {
        model,
        budget,
        in_default: false,
    };
    match converter.value(&model.root, json, 0)? {
        // Confluent's serializers write these without a length.
        Value::Bytes(bytes) => Ok(bytes),
        value => {
            let writer = GenericDatumWriter::builder(reduced).validate(false).build();
            writer
                .and_then(|writer| writer.write_value_to_vec(value))
                .map_err(unusable)
        }
    }
}

#[derive(Clone, Copy)]
struct Converter<'a> {
    model: &'a Model,
    budget: &'a Budget,
    /// In a default, logical types do not count. A union's value has no wrapper there, and gets the first branch that
    /// fits.
    in_default: bool,
}

impl Converter<'_> {
    fn value(&self, schema: &Type, value: &Json, depth: usize) -> Result<Value, Refusal> {
        self.budget.spend(STEPS_PER_VALUE)?;
        if let Json::String(text) | Json::Integer(text) | Json::Float(_, text) = value {
            self.budget.spend(text.len() / BYTES_PER_STEP)?;
        }
        if let Some(logical) = Logical::of(self.model, schema, self.budget)?.filter(|_| !self.in_default) {
            self.budget.spend(STEPS_PER_CONVERSION)?;
            return logical.encode(value);
        }
        match (schema, value) {
            (Type::Primitive(kind, _), _) => {
                primitive(*kind, value).ok_or_else(|| Refusal::expected(kind.name(), value))
            }
            (Type::Named(index), _) => self.named(&self.model.definitions[*index].body, value, depth),
            (Type::Union(branches), _) => self.union(branches, value, depth),
            (Type::Array(schema, _), Json::Array(items)) => self.array(schema, items, deeper(depth)?),
            (Type::Map(schema, _), Json::Object(members)) => self.map(schema, members, deeper(depth)?),
            (Type::Array(..), _) => Err(Refusal::expected("an array", value)),
            (Type::Map(..), _) => Err(Refusal::expected("an object", value)),
        }
    }

    fn named(&self, body: &Body, value: &Json, depth: usize) -> Result<Value, Refusal> {
        match (body, value) {
            (Body::Record { fields, .. }, Json::Object(members)) => self.record(fields, members, deeper(depth)?),
            (Body::Record { .. }, _) => Err(Refusal::expected("an object", value)),
            (Body::Enum { symbols, .. }, _) => {
                if let Json::String(name) = value {
                    self.budget.spend_on_search(symbols.len(), name)?;
                    if let Some(index) = symbols.iter().position(|symbol| symbol == name) {
                        return Ok(Value::Enum(index as u32, name.to_string()));
                    }
                }
                Err(Refusal::expected(&one_of(symbols), value))
            }
            (Body::Fixed { size }, _) => match bytes(value) {
                Some(bytes) if bytes.len() == *size => Ok(Value::Fixed(*size, bytes)),
                _ => Err(Refusal::expected(&format!("{size} bytes"), value)),
            },
        }
    }

    fn record(&self, fields: &[Field], members: &Members, depth: usize) -> Result<Value, Refusal> {
        let mut given = HashMap::new();
        for field in fields {
            spend_on_name(self.budget, &field.name)?;
            given.insert(&field.name, None);
        }
        for (name, value) in &members.0 {
            spend_on_name(self.budget, name)?;
            // Java ignores unknown fields in a default.
            if given.insert(name, Some(value)).is_none() && !self.in_default {
                return Err(Refusal::unknown(name));
            }
        }
        let for_defaults = Converter {
            in_default: true,
            ..*self
        };
        let mut record = Vec::with_capacity(fields.len());
        for Field {
            name, schema, default, ..
        } in fields
        {
            let value = match (given[name], default) {
                (Some(value), _) => self.value(schema, value, depth),
                (None, Some(default)) => for_defaults.value(schema, default, depth),
                (None, None) => return Err(Refusal::missing(name)),
            };
            record.push((name.to_string(), value.map_err(|refusal| refusal.in_field(name))?));
        }
        Ok(Value::Record(record))
    }

    fn union(&self, branches: &[Type], value: &Json, depth: usize) -> Result<Value, Refusal> {
        self.budget.spend(branches.len())?;
        let is_null = |index: &usize| matches!(branches[*index], Type::Primitive(Primitive::Null, _));
        let mut candidates: Vec<_> = (0..branches.len()).collect();
        candidates.retain(|index| is_null(index) == matches!(value, Json::Null));
        if !self.in_default {
            candidates.sort_by_key(|&index| rank(&branches[index]));
        }
        let wrapped = self.unwrapped(branches, value)?;
        let mut best: Option<Refusal> = None;
        // What looks like a wrapper may also be a map or a record with one field, so the other branches are tried too.
        for (index, value) in wrapped
            .into_iter()
            .chain(candidates.iter().map(|&index| (index, value)))
        {
            let refusal = match self.value(&branches[index], value, depth) {
                Ok(value) => return Ok(Value::Union(index as u32, value.into())),
                Err(refusal) => refusal.tolerate(self.budget)?,
            };
            if best
                .as_ref()
                .is_none_or(|best| wrapped.is_none() && refusal.depth() > best.depth())
            {
                best = Some(refusal);
            }
        }
        let specific = best.filter(|best| best.depth() > 0 || wrapped.is_some() || candidates.len() == 1);
        let labels = branches.iter().map(|branch| self.model.label(branch));
        Err(specific.unwrap_or_else(|| Refusal::expected(&one_of(labels), value)))
    }

    /// The branch that a wrapper such as `{"int":1}` names, and the value in it.
    fn unwrapped<'v>(&self, branches: &[Type], value: &'v Json) -> Result<Option<(usize, &'v Json)>, Refusal> {
        if let Json::Object(members) = value
            && let [(label, inner)] = &members.0[..]
            && !self.in_default
        {
            self.budget.spend_on_search(branches.len(), label)?;
            let index = branches.iter().position(|branch| self.model.label(branch) == &**label);
            return Ok(index.map(|index| (index, inner)));
        }
        Ok(None)
    }

    fn array(&self, schema: &Type, items: &[Json], depth: usize) -> Result<Value, Refusal> {
        let convert = |(index, item)| self.value(schema, item, depth).map_err(|error| error.in_item(index));
        let items: Result<_, _> = items.iter().enumerate().map(convert).collect();
        items.map(Value::Array)
    }

    fn map(&self, schema: &Type, members: &Members, depth: usize) -> Result<Value, Refusal> {
        let mut map = HashMap::new();
        for (key, value) in &members.0 {
            spend_on_name(self.budget, key)?;
            let value = self.value(schema, value, depth);
            map.insert(key.to_string(), value.map_err(|refusal| refusal.in_field(key))?);
        }
        Ok(Value::Map(map))
    }
}

fn primitive(kind: Primitive, value: &Json) -> Option<Value> {
    match (kind, value) {
        (Primitive::Null, Json::Null) => Some(Value::Null),
        (Primitive::Boolean, Json::Boolean(boolean)) => Some(Value::Boolean(*boolean)),
        (Primitive::Int, Json::Integer(digits)) => digits.parse().ok().map(Value::Int),
        (Primitive::Long, Json::Integer(digits)) => digits.parse().ok().map(Value::Long),
        (Primitive::Float, _) => input::double(value).and_then(input::narrow).map(Value::Float),
        (Primitive::Double, _) => input::double(value).map(Value::Double),
        (Primitive::Bytes, _) => bytes(value).map(Value::Bytes),
        (Primitive::String, Json::String(text)) => Some(Value::String(text.to_string())),
        _ => None,
    }
}

/// Avro's JSON has one character for each byte.
fn bytes(value: &Json) -> Option<Vec<u8>> {
    let Json::String(text) = value else { return None };
    text.chars().map(|character| character.try_into().ok()).collect()
}

/// Branches that would round a number, or take a text for bytes, are tried last.
fn rank(branch: &Type) -> u8 {
    match branch {
        Type::Primitive(Primitive::Float | Primitive::Bytes, _) => 2,
        Type::Primitive(Primitive::Double, _) => 1,
        _ => 0,
    }
}
