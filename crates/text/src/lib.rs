//! Text formats as Java and Kafka read and write them: dates, regular expressions, JSON, URLs and base64, and
//! quoting for shells. No I/O.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod calendar;
pub mod java_regex;
pub mod json;
pub mod percent;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::NO_PAD;

/// Decodes base64 without padding. As in Java, leftover bits at the end are ignored.
pub fn from_base64(digits: &[u8]) -> Option<Vec<u8>> {
    const AS_JAVA: GeneralPurpose = GeneralPurpose::new(&STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    AS_JAVA.decode(digits).ok()
}

/// Quotes a word if necessary, for a command that the user is to paste into a shell.
pub fn shell_word(word: &str) -> String {
    if !word.is_empty()
        && word
            .chars()
            .all(|letter| letter.is_alphanumeric() || "-_.,:/".contains(letter))
    {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
