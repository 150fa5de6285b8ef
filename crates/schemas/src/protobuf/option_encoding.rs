//! Converts options between their text and their encoding in a descriptor.
//!
//! An option that is not declared, or whose value does not fit, stays in the text but is left out of the descriptor.

use super::options::{Assignment, Key, Value};
use super::tree::{File, Type};
use super::types::{Definition, Member, Types, look_up};
use super::wire::{self, Encoder, Item, Items};
use super::{Allowance, MAX_NESTING, at_most, builtin, invalid, scalar};
use crate::Error;

/// Sets the written options of a file that was read from a descriptor.
pub fn decode_all(file: &mut File, types: &Types, allowance: &Allowance) -> Result<(), Error> {
    file.visit_options(&mut |options, type_name, scope| {
        if !options.encoded.is_empty() {
            let (types, definition) = options_type(types, type_name)?;
            options.written = Codec {
                types,
                scope,
                allowance,
            }
            .decode(definition, &options.encoded)?;
        }
        Ok(())
    })
}

/// Sets the encoded and the normalized options of a file that was read from text.
pub fn encode_all(file: &mut File, types: &Types, allowance: &Allowance) -> Result<(), Error> {
    file.visit_options(&mut |options, type_name, scope| {
        if options.written.is_empty() {
            return Ok(());
        }
        let (types, definition) = options_type(types, type_name)?;
        let codec = Codec {
            types,
            scope,
            allowance,
        };
        for option in &options.written {
            allowance.spend(option.path.len())?;
            match codec.encode(definition, &option.path, &option.value) {
                Ok(bytes) => options.encoded.extend(bytes),
                Err(Error::Invalid(_)) => options.normalized.push(option.clone()),
                Err(error) => return Err(error),
            }
        }
        // Decoding gives all spellings of a value the same form.
        options.normalized.extend(codec.decode(definition, &options.encoded)?);
        options.normalized.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(())
    })
}

/// The standard options need no import of `descriptor.proto`.
fn options_type<'a>(types: &'a Types, name: &str) -> Result<(&'a Types, &'a Definition), Error> {
    let name = format!("google.protobuf.{name}");
    let find = |types: &'a Types| Some((types, types.message(&name)?));
    find(types)
        .or_else(|| find(builtin::descriptor_types()?))
        .ok_or_else(mismatch)
}

fn mismatch() -> Error {
    invalid("an option does not match its declaration")
}

struct Codec<'a> {
    types: &'a Types,
    scope: &'a str,
    allowance: &'a Allowance<'a>,
}

impl Codec<'_> {
    /// Encodes a message of the type `owner` in which only `path` is set.
    fn encode(&self, owner: &Definition, path: &[Key], value: &Value) -> Result<Vec<u8>, Error> {
        let (key, rest) = path.split_first().ok_or_else(mismatch)?;
        let number = if key.is_extension {
            look_up(&owner.extensions, &key.name, self.scope, self.allowance)?
        } else {
            owner.numbers.get(&key.name).copied()
        };
        let member = number
            .and_then(|number| owner.members.get(&number))
            .ok_or_else(mismatch)?;
        let values = match value {
            Value::List(values) if rest.is_empty() && member.is_repeated() => values,
            _ => std::slice::from_ref(value),
        };
        let mut encoder = Encoder::default();
        for value in values {
            let (bits, bytes) = self.encode_value(member, rest, value)?;
            encoder.item(Item {
                number: member.number,
                wire_type: wire::wire_type(member.kind),
                bits,
                bytes: &bytes,
            });
        }
        Ok(encoder.0)
    }

    /// Returns the bits and the bytes of an `Item`.
    fn encode_value(&self, member: &Member, path: &[Key], value: &Value) -> Result<(u64, Vec<u8>), Error> {
        match (self.types.get(member.type_id), path, value) {
            (Some(message), [_, ..], _) if member.is_message() => Ok((0, self.encode(message, path, value)?)),
            (Some(message), [], Value::Message(fields)) if member.is_message() => {
                let mut bytes = Vec::new();
                for (key, value) in fields {
                    bytes.extend(self.encode(message, std::slice::from_ref(key), value)?);
                }
                Ok((0, bytes))
            }
            (_, [], Value::String(bytes)) if matches!(member.kind, Type::String | Type::Bytes) => {
                Ok((0, bytes.clone()))
            }
            (enumeration, [], Value::Word(word)) if !member.is_message() => {
                let named = enumeration
                    .and_then(|found| found.numbers.get(word))
                    .map(|&number| number as u64);
                let bits = named.or_else(|| scalar::to_bits(member.kind, word));
                Ok((bits.ok_or_else(mismatch)?, Vec::new()))
            }
            _ => Err(mismatch()),
        }
    }

    fn decode(&self, owner: &Definition, bytes: &[u8]) -> Result<Vec<Assignment>, Error> {
        let mut options = Vec::new();
        for (key, value) in self.decode_fields(owner, Items::parse(bytes, self.allowance)?, 0)? {
            // `protoc` allows a list only inside braces, so a repeated option is written once for each value.
            let values = match value {
                Value::List(values) => values,
                single => vec![single],
            };
            for value in values {
                self.allowance.spend_on_name(&key.name)?;
                options.push(Assignment {
                    path: vec![key.clone()],
                    value,
                });
            }
        }
        Ok(options)
    }

    fn decode_fields(&self, owner: &Definition, mut items: Items, depth: usize) -> Result<Vec<(Key, Value)>, Error> {
        at_most(MAX_NESTING, depth, "levels in an option")?;
        let mut fields = Vec::new();
        for items in items.by_field() {
            let Some(member) = owner.members.get(&items[0].number) else {
                continue;
            };
            let items = wire::values(items, member.kind, member.is_repeated(), self.allowance)?;
            if items
                .last()
                .is_none_or(|last| last.is_zero() && member.omits_zero() && !owner.map_entry)
            {
                continue;
            }
            let value = if member.is_repeated() {
                let values = items.chunks(1).map(|item| self.decode_value(member, item, depth));
                let mut values = values.collect::<Result<Vec<_>, _>>()?;
                if self.types.is_map(member) {
                    // Clients encode a map in any order.
                    values.sort();
                }
                Value::List(values)
            } else {
                self.decode_value(member, &items, depth)?
            };
            self.allowance.spend_on_name(&member.name)?;
            fields.push((
                Key {
                    name: member.name.clone(),
                    is_extension: member.is_extension,
                },
                value,
            ));
        }
        Ok(fields)
    }

    fn decode_value(&self, member: &Member, parts: &[Item], depth: usize) -> Result<Value, Error> {
        let definition = self.types.get(member.type_id);
        if member.is_message() {
            let items = Items::merge(parts, self.allowance)?;
            return self
                .decode_fields(definition.ok_or_else(mismatch)?, items, depth + 1)
                .map(Value::Message);
        }
        let last = parts.last().ok_or_else(mismatch)?;
        if !wire::is_numeric(member.kind) {
            return Ok(Value::String(last.bytes.to_vec()));
        }
        let name = definition.and_then(|found| found.values.get(&(last.bits as i32)));
        let word = name.cloned().unwrap_or_else(|| scalar::to_word(member.kind, last.bits));
        self.allowance.spend_on_name(&word)?;
        Ok(Value::Word(word))
    }
}
