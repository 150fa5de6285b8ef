//! Writes Kafka's primitive types. The result is a list of parts: bytes, and ranges of files that are sent without a
//! copy.
//!
//! A string that is too long for its field is cut, so that the message can still be read. Responses are sent that way.
//! Requests and stored records must be complete, so `into_bytes` returns an error for them instead.

use crate::file_range::FileRange;
use crate::uuid::Uuid;
use bytes::{BufMut, Bytes, BytesMut};
use std::fmt;

/// Shorter values are copied, because that costs less than a separate part.
const COPY_BELOW: usize = 4096;

/// Maximum length of a string in bytes. Compact lengths could express more, but Kafka's readers accept no more.
pub const MAX_STRING_LENGTH: usize = i16::MAX as usize;

/// A string does not fit into its field. Even a string that a client sent may not, because invalid UTF-8 grows when it
/// is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLong;

impl fmt::Display for TooLong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a text has more than {MAX_STRING_LENGTH} bytes")
    }
}

impl std::error::Error for TooLong {}

/// Record batches inside a message.
#[derive(Clone, Debug)]
pub enum Records {
    Bytes(Bytes),
    /// Ranges of log segments, in order. Only responses use them.
    Files(Vec<FileRange>),
}

impl Default for Records {
    fn default() -> Records {
        Records::Bytes(Bytes::new())
    }
}

impl Records {
    /// The batches in a field of a decoded message. Empty if the field is null.
    pub fn received(field: Option<Records>) -> Bytes {
        match field {
            Some(Records::Bytes(bytes)) => bytes,
            _ => Bytes::new(),
        }
    }

    pub fn len(&self) -> usize {
        match self {
            Records::Bytes(bytes) => bytes.len(),
            Records::Files(ranges) => ranges.iter().map(|range| range.length as usize).sum(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// File ranges are compared by length only: for a response it makes no difference where in a file the bytes are.
impl PartialEq for Records {
    fn eq(&self, other: &Records) -> bool {
        match (self, other) {
            (Records::Bytes(one), Records::Bytes(two)) => one == two,
            _ => self.len() == other.len(),
        }
    }
}

/// A piece of the output.
#[derive(Debug)]
pub enum Part {
    /// Bytes that the writer encoded.
    Own(BytesMut),
    /// Bytes from the caller, sent without a copy.
    Shared(Bytes),
    File(FileRange),
}

impl Part {
    /// Returns the number of bytes that the part adds to its message.
    pub fn size(&self) -> usize {
        match self {
            Part::Own(bytes) => bytes.len(),
            Part::Shared(bytes) => bytes.len(),
            Part::File(range) => range.length as usize,
        }
    }
}

/// Encodes values, one after the other. `flexible` selects compact lengths (KIP-482).
#[derive(Default)]
pub struct Writer {
    parts: Vec<Part>,
    tail: BytesMut,
    length: usize,
    /// Whether the first four bytes are reserved for the length of the rest.
    framed: bool,
    /// Whether a string was cut.
    cut: bool,
}

macro_rules! integers {
    ($($name:ident)*) => {
        $(pub fn $name(&mut self, value: $name) {
            self.tail.put_slice(&value.to_be_bytes());
        })*
    };
}

impl Writer {
    pub fn with_capacity(bytes: usize) -> Writer {
        Writer {
            tail: BytesMut::with_capacity(bytes),
            ..Writer::default()
        }
    }

    /// Starts a frame. Its first four bytes contain the length of the rest; `into_parts` fills them in.
    pub fn frame(bytes: usize) -> Writer {
        let mut writer = Writer::with_capacity(bytes + 4);
        writer.i32(0);
        writer.framed = true;
        writer
    }

    /// Length of the output in bytes, including file ranges.
    pub fn len(&self) -> usize {
        self.length + self.tail.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn into_parts(mut self) -> Vec<Part> {
        self.seal();
        if self.framed {
            let follows = (self.length - 4) as u32;
            if let Some(Part::Own(first)) = self.parts.first_mut() {
                first[..4].copy_from_slice(&follows.to_be_bytes());
            }
        }
        self.parts
    }

    /// Returns the message as one piece. Only for messages without file ranges.
    pub fn into_bytes(self) -> Result<Bytes, TooLong> {
        if self.cut { Err(TooLong) } else { Ok(self.joined()) }
    }

    /// Like `into_bytes`, but accepts strings that were cut.
    pub(super) fn joined(mut self) -> Bytes {
        if self.parts.is_empty() {
            return self.tail.freeze();
        }
        self.seal();
        let mut all = BytesMut::with_capacity(self.length);
        for part in &self.parts {
            match part {
                Part::Own(bytes) => all.put_slice(bytes),
                Part::Shared(bytes) => all.put_slice(bytes),
                Part::File(_) => {}
            }
        }
        all.freeze()
    }

    integers! { i8 i16 i32 i64 u16 u32 f64 }

    pub fn bool(&mut self, value: bool) {
        self.i8(value.into());
    }

    pub fn uuid(&mut self, value: Uuid) {
        self.tail.put_slice(&value.0);
    }

    pub fn uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.tail.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.tail.put_u8(value as u8);
    }

    pub fn string(&mut self, flexible: bool, value: &str) {
        let fits = beginning(value);
        self.cut |= fits.len() < value.len();
        self.text_length(flexible, fits.len());
        self.tail.put_slice(fits.as_bytes());
    }

    pub fn null_string(&mut self, flexible: bool) {
        if flexible { self.uvarint(0) } else { self.i16(-1) }
    }

    /// Writes an empty string, for versions that do not allow null.
    pub fn empty_string(&mut self, flexible: bool) {
        self.text_length(flexible, 0);
    }

    pub fn bytes(&mut self, flexible: bool, value: &Bytes) {
        self.length(flexible, value.len());
        self.append(value);
    }

    pub fn null_bytes(&mut self, flexible: bool) {
        self.null_array(flexible);
    }

    pub fn records(&mut self, flexible: bool, value: &Records) {
        self.length(flexible, value.len());
        match value {
            Records::Bytes(bytes) => self.append(bytes),
            Records::Files(ranges) => {
                self.seal();
                for range in ranges.iter().filter(|range| range.length > 0) {
                    self.length += range.length as usize;
                    self.parts.push(Part::File(range.clone()));
                }
            }
        }
    }

    pub fn null_records(&mut self, flexible: bool) {
        self.null_array(flexible);
    }

    pub fn array<T>(&mut self, flexible: bool, values: &[T], element: impl Fn(&mut Writer, &T)) {
        self.length(flexible, values.len());
        for value in values {
            element(self, value);
        }
    }

    pub fn null_array(&mut self, flexible: bool) {
        if flexible { self.uvarint(0) } else { self.i32(-1) }
    }

    pub fn empty_array(&mut self, flexible: bool) {
        self.length(flexible, 0);
    }

    pub fn no_tags(&mut self) {
        self.tail.put_u8(0);
    }

    /// Bytes as they are, without a length before them.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.tail.put_slice(bytes);
    }

    fn length(&mut self, flexible: bool, length: usize) {
        if flexible {
            self.uvarint(length as u32 + 1)
        } else {
            self.i32(length as i32)
        }
    }

    fn text_length(&mut self, flexible: bool, length: usize) {
        if flexible {
            self.uvarint(length as u32 + 1)
        } else {
            self.i16(length as i16)
        }
    }

    fn append(&mut self, bytes: &Bytes) {
        if bytes.len() < COPY_BELOW {
            return self.tail.put_slice(bytes);
        }
        self.seal();
        self.length += bytes.len();
        self.parts.push(Part::Shared(bytes.clone()));
    }

    fn seal(&mut self) {
        if !self.tail.is_empty() {
            self.length += self.tail.len();
            self.parts.push(Part::Own(self.tail.split()));
        }
    }
}

/// Returns the longest beginning of a text that fits into a field, without splitting a letter.
fn beginning(text: &str) -> &str {
    if text.len() <= MAX_STRING_LENGTH {
        return text;
    }
    let mut ends = (0..=MAX_STRING_LENGTH).rev();
    ends.find_map(|end| text.get(..end)).unwrap_or_default()
}

/// The tagged fields of one struct, ordered by tag. Fields that have their default value are left out.
#[derive(Default)]
pub struct Tags {
    count: u32,
    body: Writer,
}

impl Tags {
    pub fn add(&mut self, tag: u32, value: impl FnOnce(&mut Writer)) {
        let mut field = Writer::default();
        value(&mut field);
        self.body.cut |= field.cut;
        let field = field.joined();
        self.count += 1;
        self.body.uvarint(tag);
        self.body.uvarint(field.len() as u32);
        self.body.raw(&field);
    }

    pub fn write(self, writer: &mut Writer) {
        writer.cut |= self.body.cut;
        writer.uvarint(self.count);
        writer.raw(&self.body.joined());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Reader;

    #[test]
    fn strings_that_are_too_long_to_store_cause_an_error() {
        for (length, flexible, fits) in [
            (MAX_STRING_LENGTH, false, true),
            (MAX_STRING_LENGTH, true, true),
            (MAX_STRING_LENGTH + 1, false, false),
            (MAX_STRING_LENGTH + 1, true, false),
            (70_000, false, false),
        ] {
            let mut writer = Writer::default();
            writer.string(flexible, &"x".repeat(length));
            assert_eq!(writer.into_bytes().is_ok(), fits, "{length} {flexible}");
        }
    }

    #[test]
    fn strings_that_are_too_long_are_cut_between_two_characters() {
        let mut writer = Writer::default();
        writer.string(false, &"\u{fffd}".repeat(20_000));
        writer.i32(7);
        let mut reader = Reader::new(writer.joined());
        assert_eq!(
            reader.string(false).map(|text| text.len()),
            Ok(MAX_STRING_LENGTH / 3 * 3)
        );
        assert_eq!(reader.i32(), Ok(7), "what follows is in its place");
    }

    #[test]
    fn strings_that_are_too_long_in_tagged_fields_cause_an_error() {
        let mut tags = Tags::default();
        tags.add(0, |writer| writer.string(true, &"x".repeat(40_000)));
        let mut writer = Writer::default();
        tags.write(&mut writer);
        assert_eq!(writer.into_bytes(), Err(TooLong));
    }
}
