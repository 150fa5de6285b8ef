//! Reads a certificate: subject, alternative names, extensions and validity.

use crate::der::{BIT_STRING, Der, SEQUENCE};
use crate::name;
use std::net::IpAddr;
use x509_parser::asn1_rs::{FromDer, Oid, Tag};
use x509_parser::certificate::TbsCertificateParser;
use x509_parser::extensions::{BasicConstraints, ExtendedKeyUsage, GeneralName, KeyUsage, SubjectAlternativeName};
use x509_parser::nom::Parser;
use x509_parser::oid_registry::{
    OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_KEY_USAGE,
    OID_X509_EXT_SUBJECT_ALT_NAME,
};
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

/// Tag of a host name among the alternative names.
const DNS_NAME: Tag = Tag(2);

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
    pub alternatives: Vec<GeneralName<'a>>,
    /// Whether the key may be used to authenticate in a TLS handshake.
    pub signs: bool,
    /// Whether its key may sign other certificates.
    pub is_authority: bool,
    /// Whether the certificate is restricted to certain purposes.
    pub is_limited: bool,
}

impl<'a> Certificate<'a> {
    /// Parses a certificate. Returns `None` if it is invalid.
    pub fn read(bytes: &'a [u8]) -> Option<Certificate<'a>> {
        // Verifying the signature takes the encoded bytes of these three parts, which the library does not return.
        let mut whole = Der(bytes).enter(SEQUENCE)?;
        let signed = whole.next().filter(|signed| signed.tag == SEQUENCE)?;
        let algorithm = whole.field(SEQUENCE)?;
        // The first byte of a bit string is the number of unused bits.
        let signature = whole.field(BIT_STRING)?.strip_prefix(&[0])?;
        // Only the four extensions below are parsed, because the certificate may come from a stranger.
        let mut parser = TbsCertificateParser::new().with_deep_parse_extensions(false);
        let (_, fields) = parser.parse(signed.whole).ok()?;
        let extension = |id: Oid<'_>| {
            fields
                .iter_extensions()
                .find(|found| found.oid == id)
                .map(|found| found.value)
        };
        // Without the key usage extension, the key may be used for anything. With an invalid one, for nothing.
        let usage = extension(OID_X509_EXT_KEY_USAGE).map(KeyUsage::from_der);
        let may = |allows: fn(&KeyUsage) -> bool| match &usage {
            Some(parsed) => parsed.as_ref().is_ok_and(|(_, usage)| allows(usage)),
            None => true,
        };
        let constraints = extension(OID_X509_EXT_BASIC_CONSTRAINTS).map(BasicConstraints::from_der);
        let is_authority = matches!(constraints, Some(Ok((_, constraints))) if constraints.ca);
        let purposes = extension(OID_X509_EXT_EXTENDED_KEY_USAGE).map(ExtendedKeyUsage::from_der);
        let alternatives = match extension(OID_X509_EXT_SUBJECT_ALT_NAME) {
            Some(names) => SubjectAlternativeName::from_der(names).ok()?.1.general_names,
            None => Vec::new(),
        };
        Some(Certificate {
            signed: signed.whole,
            algorithm,
            signature,
            issuer: Der(fields.issuer.as_raw()).field(SEQUENCE)?,
            valid: [
                seconds(fields.validity.not_before)?,
                seconds(fields.validity.not_after)?,
            ],
            subject: Der(fields.subject.as_raw()).field(SEQUENCE)?,
            public_key: fields.subject_pki.raw,
            alternatives,
            signs: may(KeyUsage::digital_signature),
            // Certificates of version 1 and 2 have no extensions, so they cannot restrict this.
            is_authority: fields.version.0 < X509Version::V3.0 || is_authority && may(KeyUsage::key_cert_sign),
            is_limited: purposes.is_some_and(|parsed| !parsed.is_ok_and(|(_, purposes)| purposes.any)),
        })
    }

    /// The subject in the form that Java uses.
    pub fn subject(&self) -> String {
        name::rfc_2253(self.subject)
    }

    /// Whether the certificate is valid for this host. As in Java, the common name is used if the alternative names
    /// contain no host names.
    pub fn is_for(&self, host: &str) -> bool {
        // An IP address must be among the alternative names. The common name does not count for it.
        if let Ok(address) = host.parse::<IpAddr>() {
            return match address {
                IpAddr::V4(address) => self.alternatives.contains(&GeneralName::IPAddress(&address.octets())),
                IpAddr::V6(address) => self.alternatives.contains(&GeneralName::IPAddress(&address.octets())),
            };
        }
        let hosts = self.alternatives.iter().filter_map(|name| match name {
            GeneralName::DNSName(pattern) => Some(pattern.as_bytes()),
            GeneralName::Invalid(DNS_NAME, pattern) => Some(*pattern),
            _ => None,
        });
        let mut hosts = hosts.map(String::from_utf8_lossy).peekable();
        if hosts.peek().is_some() {
            return hosts.any(|pattern| fits(&pattern, host));
        }
        name::common_name(self.subject).is_some_and(|name| fits(&name, host))
    }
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

/// Seconds since 1970, or `None` for an earlier time.
fn seconds(time: ASN1Time) -> Option<u64> {
    u64::try_from(time.timestamp()).ok()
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
            (0x17, "2612200102Z", Some(1_797_728_520)),
            (0x17, "26122001Z", None),
            (0x17, "26122001020xZ", None),
            (0x17, "260020010203Z", None),
        ] {
            let encoded = [&[tag, text.len() as u8], text.as_bytes()].concat();
            let time = ASN1Time::from_der(&encoded).ok();
            assert_eq!(time.and_then(|(_, time)| seconds(time)), expected, "{text}");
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

    #[test]
    fn a_damaged_certificate_causes_no_panic() {
        let mut wanted = rcgen::CertificateParams::new(["a.example".to_owned(), "127.0.0.1".to_owned()]).unwrap();
        wanted.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(1));
        wanted.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign];
        wanted.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
        let made = wanted.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let read = Certificate::read(made.der()).unwrap();
        assert!(read.is_authority && !read.signs && read.is_limited);
        assert!(read.is_for("a.example") && read.is_for("127.0.0.1") && !read.is_for("127.0.0.2"));
        for position in 0..made.der().len() {
            let mut damaged = made.der().to_vec();
            for byte in 0..=u8::MAX {
                damaged[position] = byte;
                Certificate::read(&damaged);
            }
        }
    }
}
