//! Percent-encoding in URLs (RFC 3986), where `%40` stands for `@`.

/// Decodes a part of a path. Returns `None` if an escape is malformed or the result is not valid UTF-8.
pub fn decode_strictly(text: &str) -> Option<String> {
    let decoded = decode(text, b'+');
    String::from_utf8(decoded.bytes).ok().filter(|_| decoded.is_well_formed)
}

/// Decodes text from a browser: `+` is a space, malformed escapes are kept, and invalid UTF-8 is replaced.
pub fn decode_leniently(text: &str) -> String {
    String::from_utf8_lossy(&decode(text, b' ').bytes).into_owned()
}

struct Decoded {
    bytes: Vec<u8>,
    /// Whether every percent sign began an escape.
    is_well_formed: bool,
}

/// `plus` is the byte that a plus sign stands for.
fn decode(text: &str, plus: u8) -> Decoded {
    let (mut bytes, mut is_well_formed) = (Vec::with_capacity(text.len()), true);
    let mut rest = text.as_bytes();
    while let [first, after @ ..] = rest {
        let digits = after.split_at_checked(2).filter(|_| *first == b'%');
        let escaped = digits.and_then(|(digits, after)| {
            // `from_str_radix` alone would also accept a sign.
            let digits = std::str::from_utf8(digits)
                .ok()
                .filter(|_| digits.iter().all(u8::is_ascii_hexdigit))?;
            Some((u8::from_str_radix(digits, 16).ok()?, after))
        });
        is_well_formed &= *first != b'%' || escaped.is_some();
        let (byte, after) = escaped.unwrap_or((if *first == b'+' { plus } else { *first }, after));
        bytes.push(byte);
        rest = after;
    }
    Decoded { bytes, is_well_formed }
}

/// Encodes a text for a path, so that `decode_strictly` can decode it.
pub fn encode(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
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
        assert_eq!(encode("a@b+c/\u{fc}"), "a%40b%2Bc%2F%C3%BC");
    }
}
