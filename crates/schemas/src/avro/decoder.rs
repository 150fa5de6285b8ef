//! Turns Avro's binary encoding into its JSON encoding, except that [logical types](super::logical) are converted.
//!
//! An item can take no bytes of the record, but it always adds to the output. So the limit of the output ends every
//! loop.

use super::deeper;
use super::logical::{Decimal, Logical, decimal_text, duration_text};
use super::model::{Body, Model, Primitive, Type};
use super::output::Output;
use crate::limits::BYTES_PER_STEP;
use crate::{Budget, Error, MAX_DECODED_BYTES};
use apache_avro::Uuid;

/// How to print the value of a union that has only one branch besides `null`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Nullables {
    /// `{"int":7}`, as in Avro's JSON encoding.
    Wrapped,
    /// `7`
    Plain,
}

pub(super) fn decode(model: &Model, payload: &[u8], nullables: Nullables, budget: &Budget) -> Result<String, Error> {
    let mut decoder = Decoder {
        model,
        nullables,
        budget,
        input: Input(payload),
        out: Output::new(MAX_DECODED_BYTES),
    };
    let decoded = match &model.root {
        // Confluent's serializers write these without a length.
        Type::Primitive(Primitive::Bytes, _) => match Logical::of(model, &model.root, budget)? {
            Some(logical) => decoder.logical_bytes(logical, payload),
            None => decoder.out.bytes(payload),
        },
        // Bytes after the value are ignored, as by Java's deserializer.
        root => decoder.value(root, 0),
    };
    budget.spend(decoder.out.text.len() / BYTES_PER_STEP)?;
    decoded.map(|()| decoder.out.text)
}

struct Decoder<'a> {
    model: &'a Model,
    nullables: Nullables,
    budget: &'a Budget,
    input: Input<'a>,
    out: Output,
}

impl Decoder<'_> {
    fn value(&mut self, schema: &Type, depth: usize) -> Result<(), Error> {
        self.budget.spend(1)?;
        if let Some(logical) = Logical::of(self.model, schema, self.budget)? {
            return self.logical(logical);
        }
        match schema {
            Type::Primitive(primitive, _) => self.primitive(*primitive),
            Type::Array(items, _) => self.blocks(items, false, deeper(depth)?),
            Type::Map(values, _) => self.blocks(values, true, deeper(depth)?),
            Type::Named(index) => self.named(&self.model.definitions[*index].body, deeper(depth)?),
            // A union does not count as a level, because its branch cannot be a union.
            Type::Union(branches) => match &branches[self.input.index(branches.len(), "union branch")?] {
                Type::Primitive(Primitive::Null, _) => self.out.literal("null"),
                branch if self.omits_wrapper(branches, branch) => self.value(branch, depth),
                branch => {
                    self.out.open("{")?;
                    self.out.key(self.model.label(branch))?;
                    self.value(branch, depth)?;
                    self.out.close("}")
                }
            },
        }
    }

    /// A wrapper is needed to tell several branches apart. It also stays around an object that the encoder would
    /// mistake for a wrapper, such as the map `{"map":{}}`.
    fn omits_wrapper(&self, branches: &[Type], branch: &Type) -> bool {
        let is_null = |branch: &Type| matches!(branch, Type::Primitive(Primitive::Null, _));
        let is_nullable = branches.len() <= 2 && branches.iter().filter(|branch| !is_null(branch)).count() == 1;
        let is_label = |key: &[u8]| branches.iter().any(|branch| self.model.label(branch).as_bytes() == key);
        self.nullables == Nullables::Plain && is_nullable && !self.first_key(branch).is_some_and(is_label)
    }

    /// Returns the first key of the next value, if that is a record or a map.
    fn first_key(&self, schema: &Type) -> Option<&[u8]> {
        match schema {
            Type::Named(index) => match &self.model.definitions[*index].body {
                Body::Record { fields, .. } => Some(fields.first()?.name.as_bytes()),
                _ => None,
            },
            Type::Map(..) => {
                let mut input = Input(self.input.0);
                let has_entries = input.block_count().ok()? > 0;
                has_entries.then(|| input.bytes().ok())?
            }
            _ => None,
        }
    }

    fn logical(&mut self, logical: Logical) -> Result<(), Error> {
        let Decoder { input, out, .. } = self;
        match logical {
            Logical::Decimal(Decimal {
                size: Some(size),
                scale,
                ..
            }) => out.literal(&decimal_text(input.take(size)?, scale, self.budget)?),
            Logical::Decimal(_) | Logical::BigDecimal => {
                let bytes = input.bytes()?;
                self.logical_bytes(logical, bytes)
            }
            Logical::TextUuid => self.primitive(Primitive::String),
            Logical::FixedUuid => out.string(&Uuid::from_bytes(input.array()?).to_string()),
            Logical::Duration => out.literal(&duration_text(input.take(12)?)),
            Logical::Clock(clock, unit) => {
                let units = input.long()?;
                match clock.text(unit, units) {
                    Some(text) => out.string(&text),
                    None => out.literal(&units.to_string()),
                }
            }
        }
    }

    /// Only the two kinds of decimals are based on bytes.
    fn logical_bytes(&mut self, logical: Logical, bytes: &[u8]) -> Result<(), Error> {
        let (unscaled, scale) = match logical {
            Logical::Decimal(decimal) => (bytes, decimal.scale),
            _ => {
                let mut parts = Input(bytes);
                (parts.bytes()?, parts.long()?)
            }
        };
        self.out.literal(&decimal_text(unscaled, scale, self.budget)?)
    }

    fn primitive(&mut self, primitive: Primitive) -> Result<(), Error> {
        let Decoder { input, out, .. } = self;
        match primitive {
            Primitive::Null => out.literal("null"),
            Primitive::Boolean => out.literal(if input.array()? == [1] { "true" } else { "false" }),
            Primitive::Int => {
                let int = i32::try_from(input.long()?).map_err(|_| malformed("an int has more than 32 bits"))?;
                out.literal(&int.to_string())
            }
            Primitive::Long => out.literal(&input.long()?.to_string()),
            Primitive::Float => out.float(&f32::from_le_bytes(input.array()?)),
            Primitive::Double => out.float(&f64::from_le_bytes(input.array()?)),
            Primitive::Bytes => out.bytes(input.bytes()?),
            Primitive::String => out.string(&String::from_utf8_lossy(input.bytes()?)),
        }
    }

    fn named(&mut self, body: &Body, depth: usize) -> Result<(), Error> {
        match body {
            Body::Record { fields, .. } => {
                self.out.open("{")?;
                for field in fields {
                    self.out.key(&field.name)?;
                    self.value(&field.schema, depth)?;
                }
                self.out.close("}")
            }
            Body::Enum { symbols, .. } => self
                .out
                .string(&symbols[self.input.index(symbols.len(), "enum symbol")?]),
            Body::Fixed { size } => self.out.bytes(self.input.take(*size)?),
        }
    }

    fn blocks(&mut self, item: &Type, has_keys: bool, depth: usize) -> Result<(), Error> {
        self.out.open(if has_keys { "{" } else { "[" })?;
        while let count @ 1.. = self.input.block_count()? {
            for _ in 0..count {
                if has_keys {
                    self.out.key(&String::from_utf8_lossy(self.input.bytes()?))?;
                }
                self.value(item, depth)?;
            }
        }
        self.out.close(if has_keys { "}" } else { "]" })
    }
}

/// The rest of a record.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn long(&mut self) -> Result<i64, Error> {
        let mut zigzag = 0;
        for position in 0..10 {
            let [byte] = self.array()?;
            zigzag |= u64::from(byte & 0x7f) << (7 * position);
            if byte < 0x80 {
                return Ok((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        Err(malformed("a number has more than 64 bits"))
    }

    fn block_count(&mut self) -> Result<usize, Error> {
        let count = self.long()?;
        if count < 0 {
            self.long()?; // The size of the block, for readers that skip it.
        }
        within_limit(count.unsigned_abs())
    }

    fn index(&mut self, count: usize, what: &str) -> Result<usize, Error> {
        let index = self.long()?;
        let valid = usize::try_from(index).ok().filter(|&index| index < count);
        valid.ok_or_else(|| malformed(&format!("there is no {what} {index}")))
    }

    fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let length = usize::try_from(self.long()?).map_err(|_| malformed("a length is negative"))?;
        let bytes = self.take(length)?;
        within_limit(length as u64).map(|_| bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Error> {
        self.0.split_off(..length).ok_or_else(|| malformed("it is truncated"))
    }
}

/// Refuses at once a number of items or bytes that cannot fit into the output.
fn within_limit(count: u64) -> Result<usize, Error> {
    if count > MAX_DECODED_BYTES as u64 {
        return Err(Error::TooComplex(format!(
            "the record has a value with {count} items or bytes"
        )));
    }
    Ok(count as usize)
}

fn malformed(problem: &str) -> Error {
    Error::Invalid(format!("The record does not match its schema: {problem}"))
}
