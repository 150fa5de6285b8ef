//! Reads a certificate: subject, alternative names, extensions and validity.

use crate::calendar::Date;
use crate::tls::der::{BIT_STRING, Der, INTEGER, OBJECT_ID, OCTET_STRING, SEQUENCE};
use crate::tls::name;
use std::net::IpAddr;

/// Object ids of certificate extensions, such as 2.5.29.15.
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 37];
const ANY_USAGE: &[u8] = &[0x55, 0x1d, 37, 0];
/// Bits of `KEY_USAGE`.
const SIGNS: u8 = 0x80;
const SIGNS_CERTIFICATES: u8 = 0x04;
/// Version numbers are counted from 0.
const THIRD_VERSION: u32 = 2;
// DER tags of the fields that are read here.
const BOOLEAN: u8 = 0x01;
const EXTENSIONS: u8 = 0xa3;
const VERSION: u8 = 0xa0;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

/// The parts of an X.509 certificate that are needed here.
pub struct Certificate<'a> {
    /// The signed part.
    pub signed: &'a [u8],
    /// Signature algorithm, and the signature.
    pub algorithm: &'a [u8],
    pub signature: &'a [u8],
    /// Distinguished name of the signing authority, in DER. It equals the `subject` of that authority's certificate.
    pub issuer: &'a [u8],
    /// Start and end of the validity, in seconds since 1970.
    pub valid: [u64; 2],
    /// Distinguished name of the owner, in DER.
    pub subject: &'a [u8],
    /// Public key with its algorithm.
    pub public_key: &'a [u8],
    /// Alternative names of the subject, each with its type.
    pub alternatives: Vec<(u8, &'a [u8])>,
    /// Whether the key may be used to authenticate in a TLS handshake.
    pub signs: bool,
    /// Whether its key may sign other certificates.
    pub vouches: bool,
    /// Whether the certificate is restricted to certain purposes.
    pub is_limited: bool,
}

impl<'a> Certificate<'a> {
    /// Parses a certificate. Returns `None` if it is invalid.
    pub fn read(bytes: &'a [u8]) -> Option<Certificate<'a>> {
        let mut whole = Der(bytes).enter(SEQUENCE)?;
        let signed = whole.next().filter(|signed| signed.tag == SEQUENCE)?;
        let algorithm = whole.field(SEQUENCE)?;
        // The first byte of a bit string is the number of unused bits.
        let signature = whole.field(BIT_STRING)?.strip_prefix(&[0])?;
        let mut fields = Der(signed.content);
        let version = fields.enter(VERSION).and_then(|mut version| version.number());
        // Skip the serial number, and the second copy of the signature algorithm.
        fields.field(INTEGER)?;
        fields.field(SEQUENCE)?;
        let issuer = fields.field(SEQUENCE)?;
        let mut valid = fields.enter(SEQUENCE)?;
        let valid = [valid.next()?, valid.next()?].map(|time| seconds(time.tag, time.content));
        let subject = fields.field(SEQUENCE)?;
        let public_key = fields.next().filter(|key| key.tag == SEQUENCE)?;
        let extensions = fields.find(|field| field.tag == EXTENSIONS);
        let extension = |id| extensions.and_then(|extensions| extension(extensions.content, id));
        let usage = extension(KEY_USAGE).map(|usage| {
            let bits = Der(usage).field(BIT_STRING);
            bits.and_then(|bits| bits.get(1).copied()).unwrap_or(0)
        });
        // Without the key usage extension, the key may be used for anything.
        let may = |bit| usage.is_none_or(|usage| usage & bit != 0);
        let constraints = extension(BASIC_CONSTRAINTS).and_then(|constraints| Der(constraints).enter(SEQUENCE));
        let is_authority = constraints.and_then(|mut constraints| constraints.field(BOOLEAN));
        let is_authority = is_authority.is_some_and(|value| value != [0]);
        Some(Certificate {
            signed: signed.whole,
            algorithm,
            signature,
            issuer,
            valid: [valid[0]?, valid[1]?],
            subject,
            public_key: public_key.whole,
            alternatives: extension(SUBJECT_ALT_NAME).map_or(Some(Vec::new()), alternatives)?,
            signs: may(SIGNS),
            // Certificates of version 1 and 2 have no extensions, so they cannot restrict this.
            vouches: version.is_none_or(|version| version < THIRD_VERSION) || is_authority && may(SIGNS_CERTIFICATES),
            is_limited: extension(EXTENDED_KEY_USAGE).is_some_and(|purposes| {
                let purposes = Der(purposes).enter(SEQUENCE);
                purposes.is_none_or(|mut purposes| !purposes.any(|purpose| purpose.content == ANY_USAGE))
            }),
        })
    }

    /// The subject in the form that Java uses.
    pub fn subject(&self) -> String {
        name::rfc_2253(self.subject)
    }

    /// Whether the certificate is valid for this host. As in Java, the common name is used if the alternative names
    /// contain no host names.
    pub fn is_for(&self, host: &str) -> bool {
        let of_kind = |wanted: u8| {
            let names = self.alternatives.iter();
            names.filter(move |(kind, _)| *kind == wanted).map(|(_, name)| *name)
        };
        // An IP address must be among the alternative names. The common name does not count for it.
        if let Ok(address) = host.parse::<IpAddr>() {
            return match address {
                IpAddr::V4(address) => of_kind(IP_ADDRESS).any(|known| known == address.octets()),
                IpAddr::V6(address) => of_kind(IP_ADDRESS).any(|known| known == address.octets()),
            };
        }
        let mut hosts = of_kind(DNS_NAME).map(String::from_utf8_lossy).peekable();
        if hosts.peek().is_some() {
            return hosts.any(|pattern| fits(&pattern, host));
        }
        name::common_name(self.subject).is_some_and(|name| fits(&name, host))
    }
}

/// The value of the extension with this object id.
fn extension<'a>(extensions: &'a [u8], id: &[u8]) -> Option<&'a [u8]> {
    let mut all = Der(extensions).enter(SEQUENCE)?;
    let found = all.find(|extension| Der(extension.content).field(OBJECT_ID) == Some(id))?;
    let value = Der(found.content).find(|field| field.tag == OCTET_STRING);
    value.map(|value| value.content)
}

fn alternatives(names: &[u8]) -> Option<Vec<(u8, &[u8])>> {
    let names = Der(names).enter(SEQUENCE)?;
    Some(names.map(|name| (name.tag, name.content)).collect())
}

/// Whether a host name matches a pattern. `*.example.com` matches only one more level.
fn fits(pattern: &str, host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    match pattern.strip_prefix("*.") {
        Some(domain) => {
            let below = host.split_once('.');
            domain.contains('.') && below.is_some_and(|(_, of_host)| of_host.eq_ignore_ascii_case(domain))
        }
        None => pattern.eq_ignore_ascii_case(host),
    }
}

/// Parses a time, either as `YYMMDDhhmmssZ` or, depending on the tag, as `YYYYMMDDhhmmssZ`.
fn seconds(tag: u8, text: &[u8]) -> Option<u64> {
    const WITH_CENTURY: u8 = 0x18;
    let digits = text.strip_suffix(b"Z")?;
    let mut pairs = digits.chunks_exact(2).map(|pair| match pair {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => Some(i64::from(tens - b'0') * 10 + i64::from(ones - b'0')),
        _ => None,
    });
    let mut next = || pairs.next().flatten();
    let year = match next()? {
        century if tag == WITH_CENTURY => century * 100 + next()?,
        // Two-digit years stand for 1950 to 2049 (RFC 5280).
        year @ 50.. => 1900 + year,
        year => 2000 + year,
    };
    let (month, day) = (next()?, next()?);
    let (hour, minute, second) = (next()?, next()?, next()?);
    if !(1970..).contains(&year) || !(1..=12).contains(&month) || day == 0 {
        return None;
    }
    let days = Date { year, month, day }.days_since_1970();
    u64::try_from(((days * 24 + hour) * 60 + minute) * 60 + second).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_dates_are_converted_to_unix_time() {
        for (tag, text, expected) in [
            (0x17, "700101000000Z", Some(0)),
            (0x17, "261220010203Z", Some(1_797_728_523)),
            (0x18, "20000229235959Z", Some(951_868_799)),
            (0x18, "20000301000000Z", Some(951_868_800)),
            (0x18, "99991231235959Z", Some(253_402_300_799)),
            (0x17, "2612200102Z", None),
            (0x17, "26122001020xZ", None),
            (0x17, "260020010203Z", None),
        ] {
            assert_eq!(seconds(tag, text.as_bytes()), expected, "{text}");
        }
    }

    #[test]
    fn a_wildcard_in_a_certificate_matches_exactly_one_label() {
        for (pattern, host, expected) in [
            ("a.example", "A.Example", true),
            ("a.example", "a.example.", true),
            ("*.example.com", "a.example.com", true),
            ("*.example.com", "b.a.example.com", false),
            ("*.example.com", "example.com", false),
            ("*.com", "example.com", false),
            ("*", "a", false),
        ] {
            assert_eq!(fits(pattern, host), expected, "{pattern} {host}");
        }
    }
}
