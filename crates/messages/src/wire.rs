//! Reads Kafka's primitive types from a frame, within a budget.
//!
//! A length in a frame is not trusted when memory is allocated. Before a vector is created, its elements must fit into
//! the remaining bytes (each takes at least one), and their size in memory is charged to the frame's budget. Strings
//! and bytes are slices of the frame. Unknown tagged fields are skipped, not kept.

use crate::uuid::Uuid;
use crate::writer::{MAX_STRING_LENGTH, Records};
use bytes::Bytes;
use compact_str::CompactString;
use std::fmt;
use std::mem::size_of;

/// Memory that decoding may use besides the frame itself: eight times the frame's size plus 1 MiB.
const BUDGET_PER_BYTE: usize = 8;
const BUDGET_FIXED: usize = 1 << 20;

/// Kafka's limit for topic names. A log's folder is named `topic-partition`, and file names have at most 255
/// characters.
pub const MAX_TOPIC_LENGTH: usize = 249;
/// Limit for the copies of topic names, one for each partition in a request. It is enough for 290,000 partitions whose
/// topics have the longest names.
const BUDGET_OF_NAMES: usize = 64 << 20;

/// Why a frame cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The frame ends inside a number.
    Truncated,
    /// A length or count beyond the frame, or null where null is not allowed.
    BadLength,
    /// A varint that is too long for its type.
    BadVarint,
    /// A tagged field whose value does not have the declared size.
    BadTag,
    /// Decoding would take more memory than a frame of this size may ask for.
    OverBudget,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DecodeError::Truncated => "the frame ends inside a number",
            DecodeError::BadLength => "a length or count is out of range",
            DecodeError::BadVarint => "a variable-length integer is too long",
            DecodeError::BadTag => "a tagged field does not have the size it claims",
            DecodeError::OverBudget => "decoding asks for more memory than a frame of this size may",
        })
    }
}

impl std::error::Error for DecodeError {}

type Result<T> = std::result::Result<T, DecodeError>;

/// Reads values from a frame, one after the other. `flexible` selects compact lengths (KIP-482).
pub struct Reader {
    frame: Bytes,
    at: usize,
    budget: usize,
    budget_of_names: usize,
}

macro_rules! integers {
    ($($name:ident)*) => {
        $(pub fn $name(&mut self) -> Result<$name> {
            Ok($name::from_be_bytes(self.fixed()?))
        })*
    };
}

impl Reader {
    pub fn new(frame: Bytes) -> Reader {
        Reader::within(frame, usize::MAX)
    }

    /// Creates a reader with a budget of at most `max` bytes, for callers that treat larger requests differently.
    pub fn within(frame: Bytes, max: usize) -> Reader {
        let budget = frame.len().saturating_mul(BUDGET_PER_BYTE).saturating_add(BUDGET_FIXED);
        let budget = budget.min(max);
        Reader {
            frame,
            at: 0,
            budget,
            budget_of_names: BUDGET_OF_NAMES,
        }
    }

    pub fn remaining(&self) -> usize {
        self.frame.len() - self.at
    }

    /// Returns the bytes that have not been read yet.
    pub fn rest(&self) -> Bytes {
        self.frame.slice(self.at..)
    }

    integers! { i8 i16 i32 i64 u16 u32 f64 }

    pub fn bool(&mut self) -> Result<bool> {
        Ok(self.i8()? != 0)
    }

    pub fn uuid(&mut self) -> Result<Uuid> {
        Ok(Uuid(self.fixed()?))
    }

    /// An unsigned varint of at most 32 bits.
    pub fn uvarint(&mut self) -> Result<u32> {
        let mut value: u32 = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::BadVarint)
    }

    pub fn string(&mut self, flexible: bool) -> Result<CompactString> {
        self.nullable_string(flexible)?.ok_or(DecodeError::BadLength)
    }

    /// Replaces invalid UTF-8, as Java does.
    pub fn nullable_string(&mut self, flexible: bool) -> Result<Option<CompactString>> {
        let length = if flexible {
            self.compact_length()?
        } else {
            length(self.i16()?.into())
        };
        let Some(length) = length else { return Ok(None) };
        if length > MAX_STRING_LENGTH {
            return Err(DecodeError::BadLength);
        }
        let bytes = self.frame.get(self.at..self.at + length);
        let bytes = bytes.ok_or(DecodeError::BadLength)?;
        // Valid text is the common case, and `from_utf8_lossy` is slower because it goes letter by letter.
        let text = match std::str::from_utf8(bytes) {
            Ok(text) => CompactString::new(text),
            Err(_) => CompactString::from_utf8_lossy(bytes),
        };
        self.at += length;
        // Charge the decoded length: replaced bytes take more room than they did in the frame.
        self.charge(text.len())?;
        Ok(Some(text))
    }

    pub fn bytes(&mut self, flexible: bool) -> Result<Bytes> {
        self.nullable_bytes(flexible)?.ok_or(DecodeError::BadLength)
    }

    pub fn nullable_bytes(&mut self, flexible: bool) -> Result<Option<Bytes>> {
        let length = self.long_length(flexible)?;
        length.map(|length| self.take(length)).transpose()
    }

    pub fn records(&mut self, flexible: bool) -> Result<Records> {
        Ok(Records::Bytes(self.bytes(flexible)?))
    }

    pub fn nullable_records(&mut self, flexible: bool) -> Result<Option<Records>> {
        Ok(self.nullable_bytes(flexible)?.map(Records::Bytes))
    }

    pub fn array<T>(&mut self, flexible: bool, element: impl Fn(&mut Reader) -> Result<T>) -> Result<Vec<T>> {
        self.nullable_array(flexible, element)?.ok_or(DecodeError::BadLength)
    }

    pub fn nullable_array<T>(
        &mut self,
        flexible: bool,
        element: impl Fn(&mut Reader) -> Result<T>,
    ) -> Result<Option<Vec<T>>> {
        let Some(count) = self.count(flexible, size_of::<T>())? else {
            return Ok(None);
        };
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(Some(elements))
    }

    /// Reads the number of array elements. Each takes `memory` bytes once decoded.
    fn count(&mut self, flexible: bool, memory: usize) -> Result<Option<usize>> {
        let count = self.long_length(flexible)?;
        if let Some(count) = count {
            if count > self.remaining() {
                return Err(DecodeError::BadLength);
            }
            self.charge(count.saturating_mul(memory))?;
        }
        Ok(count)
    }

    /// Reads the number of tagged fields. Each takes at least two bytes.
    pub fn tag_count(&mut self) -> Result<u32> {
        let count = self.uvarint()?;
        if count as usize > self.remaining() / 2 {
            return Err(DecodeError::Truncated);
        }
        Ok(count)
    }

    /// Reads the start of a tagged field. Returns its number and the position where the field ends.
    pub fn tag(&mut self) -> Result<(u32, usize)> {
        let tag = self.uvarint()?;
        let size = self.uvarint()? as usize;
        if size > self.remaining() {
            return Err(DecodeError::Truncated);
        }
        Ok((tag, self.at + size))
    }

    pub fn skip_to(&mut self, end: usize) -> Result<()> {
        if end < self.at || end > self.frame.len() {
            return Err(DecodeError::BadTag);
        }
        self.at = end;
        Ok(())
    }

    pub fn end_tag(&mut self, end: usize) -> Result<()> {
        if self.at == end {
            Ok(())
        } else {
            Err(DecodeError::BadTag)
        }
    }

    /// Reads the length of bytes or of an array. Strings have a shorter length field, unless the version is flexible.
    fn long_length(&mut self, flexible: bool) -> Result<Option<usize>> {
        if flexible {
            self.compact_length()
        } else {
            Ok(length(self.i32()?))
        }
    }

    fn compact_length(&mut self) -> Result<Option<usize>> {
        let more = self.uvarint()?;
        Ok(length(more.wrapping_sub(1).cast_signed()))
    }

    fn take(&mut self, length: usize) -> Result<Bytes> {
        if length > self.remaining() {
            return Err(DecodeError::BadLength);
        }
        let taken = self.frame.slice(self.at..self.at + length);
        self.at += length;
        Ok(taken)
    }

    fn fixed<const N: usize>(&mut self) -> Result<[u8; N]> {
        let found = self.frame.get(self.at..).and_then(|rest| rest.first_chunk::<N>());
        let bytes = *found.ok_or(DecodeError::Truncated)?;
        self.at += N;
        Ok(bytes)
    }

    /// Charges one copy of a topic's name for each of its partitions, because handlers use it in keys and error
    /// messages. An invalid name may be far longer than a valid one, so the rest of it counts against the smaller
    /// budget of the frame.
    pub fn charge_topic(&mut self, name: &str, partitions: usize) -> Result<()> {
        let beyond = |length: usize| name.len().saturating_sub(length).saturating_mul(partitions);
        let left = self.budget_of_names.checked_sub(beyond(size_of::<CompactString>()));
        self.budget_of_names = left.ok_or(DecodeError::OverBudget)?;
        self.charge(beyond(MAX_TOPIC_LENGTH))
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        self.budget = self.budget.checked_sub(bytes).ok_or(DecodeError::OverBudget)?;
        Ok(())
    }
}

/// Converts a length from the wire. Kafka writes -1 for null; other negative numbers count as null, too.
fn length(value: i32) -> Option<usize> {
    usize::try_from(value).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_array_longer_than_its_frame_is_refused_before_memory_is_allocated() {
        let mut reader = Reader::new(Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff, 1, 2, 3]));
        assert_eq!(reader.array(false, |reader| reader.i64()), Err(DecodeError::BadLength));
    }

    #[test]
    fn many_small_elements_that_are_large_in_memory_are_refused() {
        const COUNT: usize = 4 << 20;
        let mut frame = (COUNT as i32).to_be_bytes().to_vec();
        frame.resize(4 + COUNT, 0);
        let mut reader = Reader::new(Bytes::from(frame));
        let decoded = reader.array(false, |reader| Ok([i64::from(reader.i8()?); 16]));
        assert_eq!(decoded, Err(DecodeError::OverBudget));
    }

    #[test]
    fn a_request_is_refused_if_its_topic_names_would_be_copied_too_often() {
        use crate::describe_producers_request::{DescribeProducersRequest, TopicRequest};
        use crate::{Message, writer::Writer};
        for (length, partitions, is_accepted) in [
            (249, 200_000, true),
            (249, 400_000, false),
            (10, 400_000, true),
            (32_000, 10, true),
            (32_000, 100, false),
        ] {
            let topics = vec![TopicRequest {
                name: "x".repeat(length).into(),
                partition_indexes: (0..partitions).collect(),
            }];
            let mut writer = Writer::default();
            DescribeProducersRequest { topics }.encode(&mut writer, 0);
            let decoded = DescribeProducersRequest::decode(&mut Reader::new(writer.into_bytes().unwrap()), 0);
            assert_eq!(
                decoded.is_ok(),
                is_accepted,
                "{length} letters, {partitions} partitions"
            );
        }
    }

    #[test]
    fn invalid_string_lengths_return_the_matching_error() {
        for (case, bytes, expected) in [
            ("negative", &[0xff, 0xfe][..], DecodeError::BadLength),
            ("null where a text must be", &[0xff, 0xff], DecodeError::BadLength),
            ("longer than the frame", &[0, 9, b'x'], DecodeError::BadLength),
            ("cut inside of its length", &[0], DecodeError::Truncated),
        ] {
            let read = Reader::new(Bytes::copy_from_slice(bytes)).string(false);
            assert_eq!(read, Err(expected), "{case}");
        }
    }

    #[test]
    fn invalid_utf8_is_replaced_and_negative_lengths_mean_null() {
        let mut reader = Reader::new(Bytes::from_static(&[0, 2, b'x', 0xff, 0x80, 0, 0, 0, 0, 0]));
        assert_eq!(reader.string(false).as_deref(), Ok("x\u{fffd}"));
        assert_eq!(reader.nullable_bytes(false), Ok(None));
    }

    #[test]
    fn replaced_invalid_utf8_uses_the_memory_budget_with_its_new_size() {
        let mut reader = Reader::new(Bytes::from([&[0, 100][..], &[0xff; 100]].concat()));
        let before = reader.budget;
        assert_eq!(reader.string(false).map(|text| text.len()), Ok(300));
        assert_eq!(before - reader.budget, 300);
    }

    #[test]
    fn a_varint_longer_than_five_bytes_is_refused() {
        let read = Reader::new(Bytes::from_static(&[0x80; 9])).uvarint();
        assert_eq!(read, Err(DecodeError::BadVarint));
    }
}
