//! Zigzag varints, and a common interface to read records from memory or from a decompressor.
//!
//! Zigzag encoding maps 0, -1, 1, -2 to 0, 1, 2, 3, so that small negative numbers stay short. A varint stores seven
//! bits in each byte, the lowest first. The highest bit of a byte is set if another byte follows.
//!
//! Validation reads six varints in each produced record. A call would cost more than most of them, so they are inlined.

use std::io;
use std::io::BufRead;

/// Source of the bytes of records. All methods return `None` if the source has ended or failed.
pub trait Source {
    fn byte(&mut self) -> Option<u8>;
    fn skip(&mut self, count: usize) -> Option<()>;
    /// Passes the next `count` bytes to `to`, in pieces.
    fn read_in_pieces(&mut self, count: usize, to: &mut dyn FnMut(&[u8])) -> Option<()>;
    /// Counts the bytes that were taken. Only differences are meaningful.
    fn taken(&self) -> u64;

    /// Reads a 64-bit number. Returns `None` if it does not end within ten bytes.
    #[inline(always)]
    fn varlong(&mut self) -> Option<i64> {
        let mut value: u64 = 0;
        for shift in (0..70).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f).checked_shl(shift).unwrap_or(0);
            if byte & 0x80 == 0 {
                return Some((value >> 1) as i64 ^ -((value & 1) as i64));
            }
        }
        None
    }

    /// Reads a 32-bit number. Returns `None` if it does not end within five bytes.
    #[inline(always)]
    fn varint(&mut self) -> Option<i32> {
        let mut value: u32 = 0;
        for shift in (0..35).step_by(7) {
            let byte = self.byte()?;
            value |= u32::from(byte & 0x7f).checked_shl(shift).unwrap_or(0);
            if byte & 0x80 == 0 {
                return Some((value >> 1) as i32 ^ -((value & 1) as i32));
            }
        }
        None
    }
}

impl Source for &[u8] {
    #[inline]
    fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.split_first()?;
        *self = rest;
        Some(*first)
    }

    #[inline]
    fn skip(&mut self, count: usize) -> Option<()> {
        *self = self.get(count..)?;
        Some(())
    }

    fn read_in_pieces(&mut self, count: usize, to: &mut dyn FnMut(&[u8])) -> Option<()> {
        let (taken, rest) = self.split_at_checked(count)?;
        to(taken);
        *self = rest;
        Some(())
    }

    /// A slice only knows what is left. The negated length grows by one with each byte that is taken.
    #[inline]
    fn taken(&self) -> u64 {
        (self.len() as u64).wrapping_neg()
    }
}

/// Records from a decompressor. They are read through a small window, so that the memory does not depend on the size of
/// the batch.
pub struct Stream<R> {
    input: R,
    taken: u64,
    /// Error of the decompressor. The end of the input is not an error.
    pub failure: Option<io::Error>,
}

impl<R: BufRead> Stream<R> {
    pub fn new(input: R) -> Stream<R> {
        Stream {
            input,
            taken: 0,
            failure: None,
        }
    }

    pub fn input(&self) -> &R {
        &self.input
    }

    /// Returns the bytes that are available without another read. There is at least one.
    pub fn window(&mut self) -> Option<&[u8]> {
        // Call `fill_buf` twice, because the borrow of a failed call must end before the error is stored.
        if let Err(error) = self.input.fill_buf() {
            self.failure = Some(error);
            return None;
        }
        self.input.fill_buf().ok().filter(|window| !window.is_empty())
    }

    /// Takes this many bytes from the window.
    pub fn consume(&mut self, count: usize) {
        self.input.consume(count);
        self.taken += count as u64;
    }
}

impl<R: BufRead> Source for Stream<R> {
    fn taken(&self) -> u64 {
        self.taken
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = *self.window()?.first()?;
        self.consume(1);
        Some(byte)
    }

    fn skip(&mut self, count: usize) -> Option<()> {
        self.read_in_pieces(count, &mut |_| {})
    }

    fn read_in_pieces(&mut self, mut count: usize, to: &mut dyn FnMut(&[u8])) -> Option<()> {
        while count > 0 {
            let window = self.window()?;
            let step = window.len().min(count);
            to(window.get(..step)?);
            self.consume(step);
            count -= step;
        }
        Some(())
    }
}

pub fn put_varlong(out: &mut Vec<u8>, value: i64) {
    let mut rest = ((value << 1) ^ (value >> 63)) as u64;
    while rest >= 0x80 {
        out.push((rest as u8 & 0x7f) | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

pub fn put_varint(out: &mut Vec<u8>, value: i32) {
    put_varlong(out, i64::from(value));
}

/// Writes the length and the bytes, or -1 for null.
pub fn put_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => {
            put_varint(out, bytes.len() as i32);
            out.extend_from_slice(bytes);
        }
        None => put_varint(out, -1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variable_length_integers_read_back() {
        for value in [
            0,
            1,
            -1,
            63,
            -64,
            64,
            1 << 20,
            i64::from(i32::MAX),
            i64::from(i32::MIN),
            i64::MAX,
            i64::MIN,
        ] {
            let mut bytes = Vec::new();
            put_varlong(&mut bytes, value);
            assert_eq!((&bytes[..]).varlong(), Some(value));
            if let Ok(small) = i32::try_from(value) {
                assert_eq!((&bytes[..]).varint(), Some(small));
            }
        }
    }

    #[test]
    fn unterminated_variable_length_integers_are_refused() {
        assert_eq!((&[0xff; 11][..]).varlong(), None);
        assert_eq!((&[0xff; 6][..]).varint(), None);
        assert_eq!((&[0x80][..]).varint(), None);
    }
}
