//! Formats distinguished names like Java's `X500Principal.getName`: by RFC 2253, with the last part first. Principals
//! and mapping rules depend on every character.

use crate::der::{Der, OBJECT_ID, SEQUENCE};
use std::fmt::Write;

/// Object id 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];

/// Attributes that have a short name in RFC 2253.
const NAMED: [(&[u8], &str); 9] = [
    (COMMON_NAME, "CN"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1], "UID"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25], "DC"),
];

/// UTF8String, PrintableString, T61String, IA5String, GeneralString, UniversalString and BMPString. Java reads all of
/// them as UTF-8.
const TEXTS: [u8; 7] = [0x0c, 0x13, 0x14, 0x16, 0x1b, 0x1c, 0x1e];

/// Formats a name. `name` is the content of the DER sequence.
pub fn rfc_2253(name: &[u8]) -> String {
    let mut parts: Vec<String> = Der(name).map(|part| attributes(part.content)).collect();
    parts.reverse();
    parts.join(",")
}

/// Returns the last common name, which is the most specific one.
pub fn common_name(name: &[u8]) -> Option<String> {
    let attributes = Der(name).flat_map(|part| Der(part.content));
    let named = attributes.filter_map(|attribute| {
        let mut fields = Der(attribute.content);
        let is_common = fields.field(OBJECT_ID)? == COMMON_NAME;
        let value = fields.next()?;
        is_common.then(|| String::from_utf8_lossy(value.content).into_owned())
    });
    named.last()
}

fn attributes(part: &[u8]) -> String {
    let written = Der(part).filter(|value| value.tag == SEQUENCE);
    let written = written.filter_map(|attribute| write_attribute(attribute.content));
    written.collect::<Vec<_>>().join("+")
}

/// Formats `TYPE=value`. Unknown types are written as object ids, and their values, like all that are no text, as `#`
/// and hexadecimal DER.
fn write_attribute(attribute: &[u8]) -> Option<String> {
    let mut fields = Der(attribute);
    let id = fields.field(OBJECT_ID)?;
    let value = fields.next()?;
    let named = NAMED.iter().find(|(known, _)| *known == id);
    Some(match named.filter(|_| TEXTS.contains(&value.tag)) {
        Some((_, name)) => format!("{name}={}", escaped(&String::from_utf8_lossy(value.content))),
        None => {
            let name = named.map_or_else(|| dotted(id), |(_, name)| (*name).to_owned());
            let mut text = format!("{name}=#");
            for byte in value.whole {
                let _ = write!(text, "{byte:02x}");
            }
            text
        }
    })
}

/// Escapes special characters, and spaces at the beginning and the end.
fn escaped(value: &str) -> String {
    let inner = value.trim_matches(' ');
    let before = value.len() - value.trim_start_matches(' ').len();
    let after = value.len() - before - inner.len();
    let mut text = "\\ ".repeat(before);
    for character in inner.chars() {
        match character {
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => text.extend(['\\', character]),
            '\0' => text.push_str("\\00"),
            _ => text.push(character),
        }
    }
    text.push_str(&"\\ ".repeat(after));
    text
}

/// Formats an object id, such as `1.2.840`.
fn dotted(id: &[u8]) -> String {
    // Each number is stored in groups of seven bits. The highest bit of a byte is set if another one follows.
    let mut numbers = Vec::new();
    let mut number = 0u128;
    for byte in id {
        number = number << 7 | u128::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            numbers.push(std::mem::take(&mut number));
        }
    }
    let first = numbers.first().copied().unwrap_or(0);
    // The first two numbers are stored as one: 40 times the first plus the second.
    let root = (first / 40).min(2);
    let mut text = format!("{root}.{}", first - root * 40);
    for number in numbers.iter().skip(1) {
        let _ = write!(text, ".{number}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names created with openssl, and their format in Java 17.
    const WRITTEN: [(&str, &str); 12] = [
        (
            "3052310b30090603550406130244453110300e06035504080c0742617661726961310f300d06035504070c064d756e69636831143012060355040a0c0b4f74746c612c20496e632e310a3008060355040b0c0161",
            "OU=a,O=Ottla\\, Inc.,L=Munich,ST=Bavaria,C=DE",
        ),
        (
            "30323119301706035504030c10206c65616420616e6420747261696c2031153013060355040a0c0c783d793b7a3c3e23225c5c22",
            "O=x\\=y\\;z\\<\\>\\#\\\"\\\\\\\\\\\",CN=\\ lead and trail\\ ",
        ),
        (
            "3034310e300c06035504030c0523686173683114301206092a864886f70d01090116056140622e63310c300a06035504030c0374776f",
            "CN=two,1.2.840.113549.1.9.1=#16056140622e63,CN=\\#hash",
        ),
        (
            "305131133011060a0992268993f22c64011916036f726731173015060a0992268993f22c64011916076578616d706c6531133011060a0992268993f22c6401010c036a6f65310c300a06035504030c036a6f65",
            "CN=joe,UID=joe,DC=example,DC=org",
        ),
        (
            "30573112301006035504030c094ac3b6726720e282ac310f300d06035504090c064d61696e2031310b3009060355040513023737310b3009060355040c0c024472310a3008060355042a0c0147310a300806035504040c0153",
            "2.5.4.4=#0c0153,2.5.4.42=#0c0147,2.5.4.12=#0c024472,2.5.4.5=#13023737,STREET=Main 1,CN=Jörg €",
        ),
        (
            "302d311f300c06035504030c056d756c7469300f060a0992268993f22c6401010c0137310a3008060355040a0c016f",
            "O=o,CN=multi+UID=7",
        ),
        (
            "301f310e300c06035504030c057461620978310d300b060355040a0c0461202062",
            "O=a  b,CN=tab\tx",
        ),
        (
            "3030310a300806035504030c0161310a3008060355042e130171310a3008060355042b0c0169310a3008060355040d0c0164",
            "2.5.4.13=#0c0164,2.5.4.43=#0c0169,2.5.4.46=#130171,CN=a",
        ),
        ("300f310d300b060355040a0c046f6e6c79", "O=only"),
        ("300f310d300b06035504030c04c384c3b6", "CN=Äö"),
        (
            "301f3111300f06035504031e08004a00f600720067310a3008060355040a130178",
            "O=x,CN=\\00J\\00�\\00r\\00g",
        ),
        (
            "301b310d300b060355040314044af67267310a3008060355040a130178",
            "O=x,CN=J�rg",
        ),
    ];

    #[test]
    fn distinguished_names_are_written_as_in_java() {
        for (encoded, written) in WRITTEN {
            let digits = encoded.as_bytes().chunks(2);
            let bytes = digits.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap());
            let bytes: Vec<u8> = bytes.collect();
            let name = Der(&bytes).field(SEQUENCE).unwrap();
            assert_eq!(rfc_2253(name), written);
        }
    }
}
