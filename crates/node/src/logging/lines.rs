//! Writes log messages to standard error, one line each.

use ottla_system as system;
use ottla_system::standard_error;
use std::borrow::Cow;
use std::io;
use std::io::Write;

/// Longest message, in bytes. Clients may use names of 32 KiB, and a few lines with such names would leave no room for
/// other messages.
const MAX_LENGTH: usize = 4 << 10;

/// Crates whose modules would mean little without the name of the crate.
const NAMED_CRATES: [&str; 4] = ["http", "page", "system", "tls"];

/// The writer that receives formatted log messages.
pub struct Lines;

impl Write for Lines {
    /// Receives one whole message at a time, including the end of its line.
    fn write(&mut self, message: &[u8]) -> io::Result<usize> {
        // Its tasks see each other disappear, which is no news.
        if system::is_killed() {
            return Ok(message.len());
        }
        let text = String::from_utf8_lossy(message.get(..MAX_LENGTH).unwrap_or(message));
        let text = text.strip_suffix('\n').unwrap_or(&text);
        let text = &*without_crate(text);
        if message.len() > MAX_LENGTH {
            standard_error::write_line(&format!("{text}... ({} bytes)", message.len()))
        } else {
            standard_error::write_line(text)
        }
        Ok(message.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Names modules as if the program was one crate, so that people can search for a name wherever the code lies:
/// `ottla::net` instead of `ottla_node::net`.
fn without_crate(line: &str) -> Cow<'_, str> {
    let named = line.split_once(" ottla_").and_then(|(before, rest)| {
        let (name, inside) = rest.split_once("::")?;
        let module = if NAMED_CRATES.contains(&name) { rest } else { inside };
        // The name of the module comes after the time and the level.
        (before.split_whitespace().count() == 2).then(|| format!("{before} ottla::{module}"))
    });
    named.map_or(Cow::Borrowed(line), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_the_module_but_not_its_crate() {
        for (line, expected) in [
            (
                "now  INFO ottla_a::net: a ottla_b::c",
                "now  INFO ottla::net: a ottla_b::c",
            ),
            (
                "now ERROR rustls::client: an ottla_b::c",
                "now ERROR rustls::client: an ottla_b::c",
            ),
            ("now  WARN ottla_tls::stores: a", "now  WARN ottla::tls::stores: a"),
            ("now  WARN ottla::cli: a", "now  WARN ottla::cli: a"),
        ] {
            assert_eq!(without_crate(line), expected);
        }
    }
}
