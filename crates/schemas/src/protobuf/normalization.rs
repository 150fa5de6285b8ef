//! Gives the same form to files that differ only in spelling, or in an order that means nothing.
//!
//! Messages keep their order, because records address them by index.

use super::options::Options;
use super::scalar;
use super::tree::{Enum, Field, File, Message, Reservation, camel_case};
use std::collections::HashMap;

pub fn normalize(mut file: File) -> File {
    file.syntax.get_or_insert("proto2");
    file.imports.sort();
    file.imports.dedup();
    normalize_message(&mut file.package);
    fold_map_entries(&mut file.package);
    for service in &mut file.services {
        normalize_options(&mut service.options);
        for method in &mut service.methods {
            method.input.written = method.input.qualified();
            method.output.written = method.output.qualified();
            normalize_options(&mut method.options);
        }
    }
    file
}

fn normalize_message(message: &mut Message) {
    normalize_options(&mut message.options);
    split_and_sort(&mut message.reserved);
    split_and_sort(&mut message.extension_ranges);
    message
        .fields
        .iter_mut()
        .chain(&mut message.extensions)
        .for_each(normalize_field);
    message.fields.sort_by_key(|field| field.number);
    message
        .extensions
        .sort_by_cached_key(|field| (field.extendee.as_ref().map(|name| name.qualified()), field.number));
    normalize_oneofs(message);
    message.enums.iter_mut().for_each(normalize_enum);
    message.messages.iter_mut().for_each(normalize_message);
}

fn normalize_field(field: &mut Field) {
    for name in field.type_name.iter_mut().chain(&mut field.extendee) {
        name.written = name.qualified();
    }
    normalize_options(&mut field.options);
    field.json_name.take_if(|name| *name == camel_case(&field.name));
    if let Some(default) = &mut field.default
        && let Some(text) = scalar::encode_default(field.kind, default)
    {
        *default = scalar::decode_default(field.kind, text);
    }
}

/// Puts the oneofs in the order of their first fields.
fn normalize_oneofs(message: &mut Message) {
    let mut old = std::mem::take(&mut message.oneofs);
    let mut new_indexes = vec![None; old.len()];
    for index in message.fields.iter_mut().filter_map(|field| field.oneof.as_mut()) {
        *index = *new_indexes[*index].get_or_insert_with(|| {
            normalize_options(&mut old[*index].options);
            message.oneofs.push(old[*index].clone());
            message.oneofs.len() - 1
        });
    }
}

/// Turns the entry messages that came from a descriptor back into `map` fields. Go's client cannot parse them as text.
pub fn fold_map_entries(message: &mut Message) {
    message.messages.iter_mut().for_each(fold_map_entries);
    let mut nested: HashMap<_, _> = message
        .messages
        .iter_mut()
        .map(|nested| (nested.name.clone(), nested))
        .collect();
    for field in &message.fields {
        if let Some(entry) = field
            .type_name
            .as_ref()
            .and_then(|name| nested.get_mut(name.last_part()))
        {
            entry.implicit |= entry.is_entry_of(field);
        }
    }
}

fn normalize_enum(enumeration: &mut Enum) {
    normalize_options(&mut enumeration.options);
    split_and_sort(&mut enumeration.reserved);
    for value in &mut enumeration.values {
        normalize_options(&mut value.options);
    }
    // The first value is the default, so it must stay first.
    if let [_, others @ ..] = &mut enumeration.values[..] {
        others.sort_by_key(|value| value.number);
    }
}

fn normalize_options(options: &mut Options) {
    options.written = std::mem::take(&mut options.normalized);
}

/// Makes a statement of each range and name. Their options are dropped: only compilers read them.
fn split_and_sort(statements: &mut Vec<Reservation>) {
    let (mut ranges, mut names) = (Vec::new(), Vec::new());
    for statement in statements.drain(..) {
        ranges.extend(statement.ranges);
        names.extend(statement.names);
    }
    ranges.sort();
    names.sort();
    statements.extend(ranges.into_iter().map(|range| Reservation {
        ranges: vec![range],
        ..Reservation::default()
    }));
    statements.extend(names.into_iter().map(|name| Reservation {
        names: vec![name],
        ..Reservation::default()
    }));
}
