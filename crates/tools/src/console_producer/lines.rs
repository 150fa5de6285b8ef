//! Splits the input into lines like Java's `BufferedReader`: each line ends with `\n`, `\r` or both.

use std::borrow::Cow;
use std::io;
use std::io::{BufRead, ErrorKind};

/// Reads lines from an input.
pub struct Lines<R> {
    input: R,
    line: Vec<u8>,
    /// Whether the last line ended with `\r`. A `\n` after it belongs to the same line end and is skipped with the next
    /// line. Waiting for it would delay a line that a user has typed.
    is_after_return: bool,
    /// Maximum length of a line in bytes. The rest is dropped, because no broker accepts such a large record.
    limit: usize,
}

impl<R: BufRead> Lines<R> {
    pub fn new(input: R, limit: usize) -> Lines<R> {
        Lines {
            input,
            line: Vec::new(),
            is_after_return: false,
            limit,
        }
    }

    /// Returns the next line, or `None` at the end of the input. Invalid UTF-8 is replaced.
    pub fn next(&mut self) -> io::Result<Option<Cow<'_, str>>> {
        self.line.clear();
        // Tells an empty line from the end of the input.
        let mut has_begun = false;
        loop {
            let read = match self.input.fill_buf() {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                read => read?,
            };
            let Some(first) = read.first() else { break };
            if std::mem::take(&mut self.is_after_return) && *first == b'\n' {
                self.input.consume(1);
                continue;
            }
            has_begun = true;
            let end = find_end(read);
            let part = read.get(..end.unwrap_or(read.len())).unwrap_or_default();
            let kept = part.len().min(self.limit - self.line.len());
            self.line.extend_from_slice(&part[..kept]);
            let Some(end) = end else {
                let length = read.len();
                self.input.consume(length);
                continue;
            };
            self.is_after_return = read.get(end) == Some(&b'\r');
            self.input.consume(end + 1);
            break;
        }
        Ok(has_begun.then(|| String::from_utf8_lossy(&self.line)))
    }
}

/// Number of bytes that are checked at once, which is several times faster than one by one.
const STEP: usize = 32;

/// Returns the position of the first `\n` or `\r`. Whole pieces are tested without branches, so that the compiler can
/// use vector instructions.
fn find_end(bytes: &[u8]) -> Option<usize> {
    let is_end = |byte: &u8| (*byte == b'\n') | (*byte == b'\r');
    let has_end = |piece: &[u8; STEP]| piece.iter().fold(false, |found, byte| found | is_end(byte));
    let (pieces, _) = bytes.as_chunks();
    let before = pieces.iter().take_while(|piece| !has_end(piece)).count() * STEP;
    let found = bytes.get(before..)?.iter().position(is_end);
    found.map(|at| before + at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(input: &[u8], limit: usize) -> Vec<String> {
        let mut lines = Lines::new(input, limit);
        let mut all = Vec::new();
        while let Some(line) = lines.next().unwrap() {
            all.push(line.into_owned());
        }
        all
    }

    #[test]
    fn lines_end_as_in_java() {
        assert_eq!(read(b"a\nb\r\nc\rd\r\r\n\ne", 100), ["a", "b", "c", "d", "", "", "e"]);
        assert_eq!(read(b"a\r", 100), ["a"]);
        assert_eq!(read(b"\n", 100), [""]);
        assert!(read(b"", 100).is_empty());
        assert_eq!(read(b"\xffa\n", 100), ["\u{fffd}a"]);
    }

    #[test]
    fn the_length_limit_applies_to_each_line_whatever_its_line_ending() {
        let lines: Vec<String> = (0..100).map(|number| number.to_string().repeat(20)).collect();
        for end in ["\r", "\n", "\r\n"] {
            assert_eq!(read(lines.join(end).as_bytes(), 50), lines, "{end:?}");
        }
    }

    #[test]
    fn a_line_is_returned_without_waiting_for_the_next_byte() {
        /// An input that panics if more is read than it contains.
        struct Typed(&'static [u8]);
        impl io::Read for Typed {
            fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
                assert!(!self.0.is_empty(), "nothing more was typed");
                self.0.read(into)
            }
        }
        for typed in ["a\r", "a\n"] {
            let mut lines = Lines::new(io::BufReader::new(Typed(typed.as_bytes())), 100);
            assert_eq!(lines.next().unwrap().as_deref(), Some("a"));
        }
    }

    #[test]
    fn lines_over_the_length_limit_are_cut() {
        assert_eq!(read(b"abcdefgh\nij\n", 4), ["abcd", "ij"]);
    }
}
