//! Percent-encoding in URLs (RFC 3986), where `%40` stands for `@`.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// All characters but those that RFC 3986 calls unreserved.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Decodes a part of a path. Returns `None` if an escape is malformed or the result is not valid UTF-8.
pub fn decode_strictly(text: &str) -> Option<String> {
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    // The library keeps malformed escapes. Each valid one makes the text two bytes shorter.
    let is_well_formed = decoded.len() + 2 * text.matches('%').count() == text.len();
    is_well_formed.then(|| decoded.into_owned())
}

/// Decodes text from a browser: `+` is a space, malformed escapes are kept, and invalid UTF-8 is replaced.
pub fn decode_leniently(text: &str) -> String {
    percent_decode_str(&text.replace('+', " "))
        .decode_utf8_lossy()
        .into_owned()
}

/// Encodes a text for a path, so that `decode_strictly` can decode it.
pub fn encode(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_encoded_names_are_decoded_and_encoded() {
        for (text, name) in [
            ("alice", Some("alice")),
            ("a%40b+c%C3%BC", Some("a@b+c\u{fc}")),
            ("%4", None),
            ("%zz", None),
            ("%+1", None),
            ("%\u{fc}", None),
            ("%ff", None),
        ] {
            assert_eq!(decode_strictly(text).as_deref(), name, "{text}");
        }
        assert_eq!(decode_leniently("a+%2B%zz%ff"), "a +%zz\u{fffd}");
        assert_eq!(encode("a@b+c/\u{fc}"), "a%40b%2Bc%2F%C3%BC");
    }
}
