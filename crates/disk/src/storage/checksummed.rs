//! The format of Ottla's own notes on a disk: lines of words, between a line with the version and one with a CRC-32C.
//! A file that fails the check, or has another version, counts as missing.

use crate::storage::limits;
use crate::storage::replace::read_if_small;
use std::io;
use std::path::Path;

const VERSION: &str = "version 1\n";
/// Enough for a million segments or replicas.
const MAX_BYTES: u64 = 512 << 20;

/// Each of the lines must end with a newline.
pub fn encode(lines: &str) -> Vec<u8> {
    format!("{VERSION}{lines}{}", last_line(lines)).into_bytes()
}

/// The lines of a file; `None` if it is missing or damaged.
pub fn read(path: &Path) -> io::Result<Option<String>> {
    match read_if_small(path, MAX_BYTES) {
        Err(error) if limits::is_bad_sector(&error) => Ok(None),
        read => Ok(read?.as_deref().and_then(decode).map(String::from)),
    }
}

fn decode(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?.strip_prefix(VERSION)?;
    let (lines, last) = text.split_at_checked(text.len().checked_sub(last_line("").len())?)?;
    (last == last_line(lines)).then_some(lines)
}

fn last_line(lines: &str) -> String {
    format!("crc32c {:08x}\n", crc32c::crc32c(lines.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flipped_bit_and_each_lost_end_is_noticed() {
        let bytes = encode("segment 0 10\n");
        assert_eq!(decode(&bytes), Some("segment 0 10\n"));
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(&flipped), decode(&bytes[..bit / 8])), (None, None));
        }
    }
}
