//! Comparing texts with or without regard to upper and lower case.

use std::borrow::Cow;

/// Whether upper and lower case differ.
#[derive(Clone, Copy, PartialEq)]
pub enum Case {
    Exact,
    Any,
}

impl Case {
    pub fn equals(self, one: &[u8], other: &[u8]) -> bool {
        // Folding shrinks a text at most to a sixth, so a long one needs no copy.
        one == other || (self == Case::Any && one.len() <= 6 * other.len() && self.fold(one) == self.fold(other))
    }

    /// The form in which a text is compared. Without regard to case, that includes the letters that JSON has escaped.
    pub fn fold(self, bytes: &[u8]) -> Cow<'_, [u8]> {
        if self == Case::Exact {
            return bytes.into();
        }
        let text = String::from_utf8_lossy(bytes);
        let mut parts = text.split("\\u");
        let mut plain = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let unit = part.get(..4).and_then(|digits| u32::from_str_radix(digits, 16).ok());
            match unit.and_then(char::from_u32) {
                Some(letter) => plain.extend([letter.encode_utf8(&mut [0; 4]), &part[4..]]),
                None => plain.extend(["\\u", part]),
            }
        }
        // Greek has another small sigma at the end of a word.
        plain.to_lowercase().replace('ς', "σ").into_bytes().into()
    }
}
