//! Collects text whose size a client controls.

use std::io::{self, Write};

/// A buffer that fails instead of growing beyond its limit.
pub struct LimitedBuffer {
    bytes: Vec<u8>,
    max_bytes: usize,
}

impl LimitedBuffer {
    pub fn new(max_bytes: usize) -> LimitedBuffer {
        LimitedBuffer {
            bytes: Vec::new(),
            max_bytes,
        }
    }

    /// Returns `None` if the content is not UTF-8.
    pub fn into_text(self) -> Option<String> {
        String::from_utf8(self.bytes).ok()
    }
}

impl Write for LimitedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes.len() + bytes.len() > self.max_bytes {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
