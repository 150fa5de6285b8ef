//! Refuses a new schema that clients could not load. Stored schemas and references are not checked.

use super::tree::{Enum, Field, File, Label, Message, Reservation, TypeName, join};
use super::types::{Definition, Types};
use super::{invalid, scalar};
use crate::Error;
use std::collections::{BTreeMap, HashSet};

pub fn check(file: &File, types: &Types) -> Result<(), Error> {
    let validator = Validator {
        types,
        proto3: file.is_proto3(),
    };
    for method in file.services.iter().flat_map(|service| &service.methods) {
        validator.check_is_message(&method.input)?;
        validator.check_is_message(&method.output)?;
    }
    validator.check_message(&file.package)
}

struct Validator<'a> {
    types: &'a Types,
    proto3: bool,
}

impl Validator<'_> {
    fn check_message(&self, message: &Message) -> Result<(), Error> {
        let scope = &message.full_name;
        check_unique_names(message)?;
        if message.map_entry && !message.is_valid_map_entry() {
            return Err(invalid(&format!("{scope} is not a valid map entry")));
        }
        let mut numbers = BTreeMap::new();
        for field in &message.fields {
            if numbers.insert(field.number, field.name.as_str()).is_some() {
                return Err(invalid(&format!(
                    "the field number {} is used twice in {scope}",
                    field.number
                )));
            }
        }
        check_unused(&message.reserved, &numbers, scope)?;
        check_unused(&message.extension_ranges, &numbers, scope)?;
        if message
            .extension_ranges
            .iter()
            .any(|statement| !statement.names.is_empty())
        {
            return Err(invalid(&format!("'extensions' needs numbers in {scope}")));
        }
        for field in message.fields.iter().chain(&message.extensions) {
            self.check_field(field)?;
        }
        for enumeration in &message.enums {
            self.check_enum(enumeration)?;
        }
        message
            .messages
            .iter()
            .try_for_each(|nested| self.check_message(nested))
    }

    fn check_field(&self, field: &Field) -> Result<(), Error> {
        let definition = field.type_name.as_ref().map(|name| self.resolved(name)).transpose()?;
        if let Some(extendee) = &field.extendee {
            self.check_is_message(extendee)?;
        }
        let Some(default) = &field.default else { return Ok(()) };
        let fits = scalar::encode_default(field.kind, default)
            .is_some_and(|text| definition.is_none_or(|found| found.numbers.contains_key(&text)));
        if !fits || self.proto3 || field.label == Some(Label::Repeated) {
            return Err(invalid(&format!("the field {} cannot have this default", field.name)));
        }
        Ok(())
    }

    fn check_enum(&self, enumeration: &Enum) -> Result<(), Error> {
        let Enum { name, values, .. } = enumeration;
        let numbers: BTreeMap<_, _> = values.iter().map(|value| (value.number, value.name.as_str())).collect();
        let problem = if values.is_empty() {
            "has no values"
        } else if self.proto3 && values[0].number != 0 {
            "must start with the number 0"
        } else if numbers.len() < values.len() && !enumeration.options.is_true("allow_alias") {
            "uses a number twice without allow_alias"
        } else {
            return check_unused(&enumeration.reserved, &numbers, name);
        };
        Err(invalid(&format!("the enum {name} {problem}")))
    }

    fn check_is_message(&self, name: &TypeName) -> Result<(), Error> {
        if self.resolved(name)?.is_enum {
            return Err(invalid(&format!("{} is not a message", name.written)));
        }
        Ok(())
    }

    fn resolved(&self, name: &TypeName) -> Result<&Definition, Error> {
        self.types
            .get(name.id)
            .ok_or_else(|| invalid(&format!("Could not resolve type: {}", name.written)))
    }
}

/// Two enums may have a value of the same name: `protoc` refuses that, but Java clients load it.
fn check_unique_names(message: &Message) -> Result<(), Error> {
    let mut names = Vec::new();
    names.extend(
        message
            .fields
            .iter()
            .chain(&message.extensions)
            .map(|field| field.name.clone()),
    );
    names.extend(message.oneofs.iter().map(|oneof| oneof.name.clone()));
    names.extend(message.messages.iter().map(|nested| nested.name.clone()));
    for enumeration in &message.enums {
        names.push(enumeration.name.clone());
        names.extend(
            enumeration
                .values
                .iter()
                .map(|value| join(&enumeration.name, &value.name)),
        );
    }
    let mut seen = HashSet::new();
    match names.iter().find(|&name| !seen.insert(name)) {
        Some(name) => Err(invalid(&format!("{} is defined twice", join(&message.full_name, name)))),
        None => Ok(()),
    }
}

fn check_unused(statements: &[Reservation], used: &BTreeMap<i32, &str>, scope: &str) -> Result<(), Error> {
    let mut reserved_names = HashSet::new();
    for statement in statements {
        reserved_names.extend(statement.names.iter().map(String::as_str));
        for &(first, last) in &statement.ranges {
            if first > last {
                return Err(invalid(&format!("the range {first} to {last} is empty in {scope}")));
            }
            if let Some((number, name)) = used.range(first..=last).next() {
                return Err(invalid(&format!("{name} has the reserved number {number} in {scope}")));
            }
        }
    }
    match used.values().find(|&name| reserved_names.contains(name)) {
        Some(name) => Err(invalid(&format!("the name {name} is reserved in {scope}"))),
        None => Ok(()),
    }
}
