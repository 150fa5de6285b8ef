//! Protobuf's binary encoding, one level at a time. Nothing here recurses, so the caller decides about the depth.

use super::tree::Type;
use super::{Allowance, invalid};
use crate::Error;
use protox::prost_reflect::prost::encoding::{WireType, decode_key, decode_varint, encode_varint};

/// One encoded value.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    pub number: i32,
    pub wire_type: WireType,
    /// The value, if it is a number.
    pub bits: u64,
    /// The value, if it is a string, a message, a group or a packed list.
    pub bytes: &'a [u8],
}

/// The values of one message, in the order of their encoding.
#[derive(Default)]
pub struct Items<'a>(pub Vec<Item<'a>>);

impl<'a> Items<'a> {
    pub fn parse(mut bytes: &'a [u8], allowance: &Allowance) -> Result<Self, Error> {
        let mut items = Vec::new();
        while !bytes.is_empty() {
            let mut item = read_item(&mut bytes, allowance)?;
            match item.wire_type {
                WireType::StartGroup => item.bytes = read_group(&mut bytes, allowance)?,
                WireType::EndGroup => return Err(malformed()),
                _ => {}
            }
            items.push(item);
        }
        Ok(Items(items))
    }

    /// A message that occurs several times in a singular field has the values of all its parts.
    pub fn merge(parts: &[Item<'a>], allowance: &Allowance) -> Result<Self, Error> {
        let mut items = Vec::new();
        for part in parts {
            items.append(&mut Items::parse(part.bytes, allowance)?.0);
        }
        Ok(Items(items))
    }

    pub fn all(&self, number: i32) -> Vec<Item<'a>> {
        self.0.iter().filter(|item| item.number == number).copied().collect()
    }

    pub fn last(&self, number: i32) -> Option<Item<'a>> {
        self.0.iter().rfind(|item| item.number == number).copied()
    }

    pub fn bits(&self, number: i32) -> u64 {
        self.last(number).map_or(0, |item| item.bits)
    }

    pub fn bytes(&self, number: i32) -> &'a [u8] {
        self.last(number).map_or(&[], |item| item.bytes)
    }

    pub fn string(&self, number: i32) -> Option<String> {
        self.last(number).map(Item::string)
    }

    /// The values of each field, in the order of the field numbers.
    pub fn by_field(&mut self) -> impl Iterator<Item = &[Item<'a>]> {
        self.0.sort_by_key(|item| item.number);
        self.0.chunk_by(|a, b| a.number == b.number)
    }
}

impl Item<'_> {
    pub fn string(self) -> String {
        String::from_utf8_lossy(self.bytes).into()
    }

    pub fn is_zero(self) -> bool {
        self.bits == 0 && self.bytes.is_empty()
    }
}

/// Unpacks the values of a field. Values of another wire type are skipped, like unknown fields.
pub fn values<'a>(
    items: &[Item<'a>],
    kind: Type,
    repeated: bool,
    allowance: &Allowance,
) -> Result<Vec<Item<'a>>, Error> {
    let mut values = Vec::new();
    for item in items {
        if item.wire_type == wire_type(kind) {
            values.push(*item);
        } else if repeated && is_numeric(kind) && item.wire_type == WireType::LengthDelimited {
            let mut packed = item.bytes;
            while !packed.is_empty() {
                allowance.spend(1)?;
                values.push(read_value(&mut packed, item.number, wire_type(kind)).ok_or_else(malformed)?);
            }
        }
    }
    Ok(values)
}

pub fn wire_type(kind: Type) -> WireType {
    match kind {
        Type::Double | Type::Fixed64 | Type::Sfixed64 => WireType::SixtyFourBit,
        Type::Float | Type::Fixed32 | Type::Sfixed32 => WireType::ThirtyTwoBit,
        Type::String | Type::Bytes | Type::Message => WireType::LengthDelimited,
        Type::Group => WireType::StartGroup,
        _ => WireType::Varint,
    }
}

pub fn is_numeric(kind: Type) -> bool {
    !matches!(kind, Type::String | Type::Bytes | Type::Message | Type::Group)
}

fn read_item<'a>(input: &mut &'a [u8], allowance: &Allowance) -> Result<Item<'a>, Error> {
    allowance.spend(1)?;
    let (number, wire_type) = decode_key(input).map_err(|_| malformed())?;
    read_value(input, number as i32, wire_type).ok_or_else(malformed)
}

fn read_value<'a>(input: &mut &'a [u8], number: i32, wire_type: WireType) -> Option<Item<'a>> {
    let mut item = Item {
        number,
        wire_type,
        bits: 0,
        bytes: &[],
    };
    match wire_type {
        WireType::Varint => item.bits = decode_varint(input).ok()?,
        WireType::SixtyFourBit => item.bits = u64::from_le_bytes(input.split_off(..8)?.try_into().ok()?),
        WireType::ThirtyTwoBit => item.bits = u32::from_le_bytes(input.split_off(..4)?.try_into().ok()?).into(),
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(input).ok()?).ok()?;
            item.bytes = input.split_off(..length)?;
        }
        WireType::StartGroup | WireType::EndGroup => {}
    }
    Some(item)
}

fn read_group<'a>(input: &mut &'a [u8], allowance: &Allowance) -> Result<&'a [u8], Error> {
    let start = *input;
    let mut nested = 0usize;
    loop {
        let length = start.len() - input.len();
        match read_item(input, allowance)?.wire_type {
            WireType::StartGroup => nested += 1,
            WireType::EndGroup if nested == 0 => return Ok(&start[..length]),
            WireType::EndGroup => nested -= 1,
            _ => {}
        }
    }
}

pub fn malformed() -> Error {
    invalid("the bytes are not a valid Protobuf message")
}

/// A message that is being encoded.
#[derive(Default)]
pub struct Encoder(pub Vec<u8>);

impl Encoder {
    pub fn item(&mut self, item: Item) {
        encode_varint((item.number as u64) << 3 | item.wire_type as u64, &mut self.0);
        match item.wire_type {
            WireType::Varint => encode_varint(item.bits, &mut self.0),
            WireType::SixtyFourBit => self.0.extend(item.bits.to_le_bytes()),
            WireType::ThirtyTwoBit => self.0.extend((item.bits as u32).to_le_bytes()),
            WireType::LengthDelimited => {
                encode_varint(item.bytes.len() as u64, &mut self.0);
                self.0.extend_from_slice(item.bytes);
            }
            WireType::StartGroup | WireType::EndGroup => {
                self.0.extend_from_slice(item.bytes);
                encode_varint((item.number as u64) << 3 | WireType::EndGroup as u64, &mut self.0);
            }
        }
    }

    pub fn int(&mut self, number: i32, value: i32) {
        self.item(Item {
            number,
            wire_type: WireType::Varint,
            bits: value as u64,
            bytes: &[],
        });
    }

    pub fn bytes(&mut self, number: i32, bytes: &[u8]) {
        self.item(Item {
            number,
            wire_type: WireType::LengthDelimited,
            bits: 0,
            bytes,
        });
    }

    pub fn string(&mut self, number: i32, text: &str) {
        self.bytes(number, text.as_bytes());
    }

    pub fn unless_empty(&mut self, number: i32, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.bytes(number, bytes);
        }
    }
}
