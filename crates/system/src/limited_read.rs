//! Reads files whose path comes from a setting.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads a whole file. The limit matters because the path may name a huge file, or an endless one such as `/dev/zero`.
///
/// # Errors
///
/// Fails if the file cannot be read, or if it has more than `max_bytes` bytes.
pub fn read_limited(path: impl AsRef<Path>, max_bytes: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > max_bytes {
        let reason = format!("it is too large: the limit is {max_bytes} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    Ok(bytes)
}
