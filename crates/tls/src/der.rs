//! Reads DER, the binary format of certificates, keys and PKCS#12 files. It is a sequence of values, each with a tag.
//!
//! A value is a tag byte, a length and the content. A length below 128 takes one byte. Otherwise the lower bits of the
//! first byte tell how many bytes of length follow.

/// Tags of values.
pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
pub const OBJECT_ID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;

/// A reader of consecutive DER values. It holds the bytes that have not been read yet.
#[derive(Clone, Copy)]
pub struct Der<'a>(pub &'a [u8]);

/// A value with its tag. `whole` also includes the tag and the length.
#[derive(Clone, Copy)]
pub struct Value<'a> {
    pub tag: u8,
    pub content: &'a [u8],
    pub whole: &'a [u8],
}

/// Iterates over the values. Ends when there is no valid value left.
impl<'a> Iterator for Der<'a> {
    type Item = Value<'a>;

    fn next(&mut self) -> Option<Value<'a>> {
        let [tag, first, rest @ ..] = self.0 else { return None };
        let (length, rest) = match first {
            0..=0x7f => (usize::from(*first), rest),
            // Lengths above 4 GiB do not occur.
            0x81..=0x84 => {
                let (bytes, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                let length = bytes
                    .iter()
                    .fold(0usize, |length, byte| length << 8 | usize::from(*byte));
                (length, rest)
            }
            _ => return None,
        };
        let (content, after) = rest.split_at_checked(length)?;
        let whole = &self.0[..self.0.len() - after.len()];
        self.0 = after;
        Some(Value {
            tag: *tag,
            content,
            whole,
        })
    }
}

impl<'a> Der<'a> {
    /// Returns the next value if it has this tag. Otherwise nothing is read.
    pub fn field(&mut self, tag: u8) -> Option<&'a [u8]> {
        let mut ahead = *self;
        let value = ahead.next().filter(|value| value.tag == tag)?;
        *self = ahead;
        Some(value.content)
    }

    /// Like `field`, for a value that contains other values.
    pub fn enter(&mut self, tag: u8) -> Option<Der<'a>> {
        self.field(tag).map(Der)
    }

    /// Reads an INTEGER as an unsigned number. `None` if another type comes next, or if it needs more than 32 bits.
    pub fn number(&mut self) -> Option<u32> {
        let bytes = self.field(INTEGER)?;
        let bytes = bytes.strip_prefix(&[0]).unwrap_or(bytes);
        (bytes.len() <= 4).then(|| bytes.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }
}
