//! The rules that only a new schema must follow: valid names, no duplicates, and defaults that fit their types.

use super::model::{Body, Definition, Field, Model, Primitive, Type};
use super::output::Output;
use super::printer::{self, Form};
use super::syntax::{Json, Members};
use super::{deeper, excerpt, invalid, spend_on_name};
use crate::{Budget, Error, MAX_SCHEMA_BYTES};
use apache_avro::schema::Name;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};

/// The library checks names with regular expressions, which are slow.
const STEPS_PER_CHECKED_BYTE: usize = 4;

pub(super) fn validate(model: &Model, budget: &Budget) -> Result<(), Error> {
    let validator = Validator { model, budget };
    validator.unions(&model.root)?;
    let mut namespaces = HashSet::from([""]);
    for definition in &model.definitions[model.imported..] {
        if namespaces.insert(definition.name.namespace()) {
            for part in definition.name.namespace().split('.') {
                validator.name("Namespace part", part)?;
            }
        }
        validator.definition(definition)?;
    }
    Ok(())
}

/// Only the first definition of a name is kept. If a later one differs, the schema would be taken for another.
pub(super) fn check_repeated(model: &Model, repeated: &[(usize, Definition)]) -> Result<(), Error> {
    for (index, again) in repeated {
        if printer::outline(model, again)? != printer::outline(model, &model.definitions[*index])? {
            return Err(invalid("Can't redefine", &again.name.full));
        }
    }
    Ok(())
}

struct Validator<'a> {
    model: &'a Model,
    budget: &'a Budget,
}

impl Validator<'_> {
    fn definition(&self, definition: &Definition) -> Result<(), Error> {
        if let Err(error) = apache_avro::Schema::parse(self.flattened(definition)?) {
            let kind = definition.body.kind();
            let name = excerpt(&definition.name.full);
            return Err(invalid(&format!("Invalid {kind} {name}"), &error.to_string()));
        }
        for alias in &definition.aliases {
            self.name("Alias", alias.simple())?;
        }
        if let Body::Record { fields, .. } = &definition.body {
            for field in fields {
                self.unions(&field.schema)?;
                self.default(field)?;
            }
        }
        Ok(())
    }

    /// One definition for the library, without the parts on which it differs from Java or takes more than linear time.
    fn flattened(&self, definition: &Definition) -> Result<Value, Error> {
        let mut flat = json!({"type": definition.body.kind(), "name": self.in_ascii(definition.name.simple())?});
        match &definition.body {
            Body::Record { fields, .. } => {
                let flatten = |field: &Field| Ok(json!({"name": self.in_ascii(&field.name)?, "type": "null"}));
                flat["fields"] = fields.iter().map(flatten).collect::<Result<_, Error>>()?;
            }
            Body::Enum { symbols, default } => {
                flat["symbols"] = symbols
                    .iter()
                    .map(|symbol| self.in_ascii(symbol))
                    .collect::<Result<_, _>>()?;
                if let Some(default) = default {
                    flat["default"] = self.in_ascii(default)?.into();
                }
            }
            Body::Fixed { size } => flat["size"] = (*size).into(),
        }
        Ok(flat)
    }

    fn name(&self, what: &str, name: &str) -> Result<(), Error> {
        match Name::new(self.in_ascii(name)?) {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::Invalid(format!(
                "{what} \"{}\" is invalid: it must start with a letter or '_', and contain only letters, digits and '_'",
                excerpt(name)
            ))),
        }
    }

    /// Java allows the letters and digits of all scripts. The library does not, so it gets their codes.
    fn in_ascii(&self, name: &str) -> Result<String, Error> {
        let mut ascii = String::new();
        for character in name.chars() {
            match u32::from(character) {
                code @ 0x80..=0xffff if character.is_numeric() => ascii += &format!("0u{code:X}_"),
                code @ 0x80..=0xffff if character.is_alphabetic() => ascii += &format!("_u{code:X}_"),
                _ => ascii.push(character),
            }
        }
        self.budget.spend((ascii.len() + 1) * STEPS_PER_CHECKED_BYTE)?;
        Ok(ascii)
    }

    /// This does not follow names, so the parser has limited its depth.
    fn unions(&self, schema: &Type) -> Result<(), Error> {
        match schema {
            Type::Primitive(..) | Type::Named(_) => Ok(()),
            Type::Array(element, _) | Type::Map(element, _) => self.unions(element),
            Type::Union(branches) => {
                let mut labels = HashSet::new();
                for branch in branches {
                    let label = self.model.label(branch);
                    if !labels.insert(label) {
                        return Err(invalid("Duplicate in union", label));
                    }
                    self.unions(branch)?;
                }
                Ok(())
            }
        }
    }

    fn default(&self, field: &Field) -> Result<(), Error> {
        let Some(default) = &field.default else { return Ok(()) };
        if self.fits(&field.schema, default, 0)? {
            return Ok(());
        }
        let mut value = Output::new(MAX_SCHEMA_BYTES);
        value.value(default, false, 0)?;
        let schema = printer::print(self.model, &field.schema, Form::Outline)?;
        let [name, value, schema] = [&*field.name, &value.text, &schema].map(excerpt);
        Err(Error::Invalid(format!(
            "Invalid default for field {name}: {value} not a {schema}"
        )))
    }

    fn fits(&self, schema: &Type, value: &Json, depth: usize) -> Result<bool, Error> {
        let depth = deeper(depth)?;
        self.budget.spend(1)?;
        match (schema, value) {
            (Type::Primitive(primitive, _), _) => Ok(fits_primitive(*primitive, value)),
            (Type::Array(item, _), Json::Array(items)) => self.all_fit(item, &mut items.iter(), depth),
            (Type::Map(item, _), Json::Object(members)) => {
                self.all_fit(item, &mut members.0.iter().map(|member| &member.1), depth)
            }
            (Type::Union(branches), _) => {
                for branch in branches {
                    if self.fits(branch, value, depth)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            (Type::Named(index), _) => match (&self.model.definitions[*index].body, value) {
                (Body::Record { fields, .. }, Json::Object(members)) => self.fits_record(fields, members, depth),
                // Java checks neither the symbol nor the length.
                (Body::Enum { .. } | Body::Fixed { .. }, Json::String(_)) => Ok(true),
                _ => Ok(false),
            },
            _ => Ok(false),
        }
    }

    fn all_fit(&self, schema: &Type, values: &mut dyn Iterator<Item = &Json>, depth: usize) -> Result<bool, Error> {
        for value in values {
            if !self.fits(schema, value, depth)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn fits_record(&self, fields: &[Field], members: &Members, depth: usize) -> Result<bool, Error> {
        let mut given = HashMap::with_capacity(members.0.len());
        for (key, value) in &members.0 {
            spend_on_name(self.budget, key)?;
            given.insert(key, value);
        }
        for field in fields {
            spend_on_name(self.budget, &field.name)?;
            match given.get(&field.name).copied().or(field.default.as_ref()) {
                Some(value) if self.fits(&field.schema, value, depth)? => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }
}

fn fits_primitive(primitive: Primitive, value: &Json) -> bool {
    match (primitive, value) {
        (Primitive::Int, Json::Integer(digits)) => digits.parse::<i32>().is_ok(),
        (Primitive::Long, Json::Integer(digits)) => digits.parse::<i64>().is_ok(),
        (Primitive::Null, Json::Null)
        | (Primitive::Boolean, Json::Boolean(_))
        | (Primitive::Float | Primitive::Double, Json::Integer(_) | Json::Float(..))
        | (Primitive::Bytes | Primitive::String, Json::String(_)) => true,
        _ => false,
    }
}
