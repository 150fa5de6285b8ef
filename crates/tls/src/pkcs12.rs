//! Reads PKCS#12 files, as keytool and openssl write them.
//!
//! A file (RFC 7292) contains parts, which may be encrypted, and an HMAC over all of them. Each part contains bags, and
//! each bag one private key or one certificate.

use crate::certificate::Certificate;
use crate::der::{Der, OBJECT_ID, OCTET_STRING, SEQUENCE, SET};
use crate::encrypted::Use;
use crate::store::{Entries, KeyEntry};
use crate::{TlsError, encrypted};
use ring::{digest, hmac};

/// Tag of explicitly tagged content. The number of the field is added to it.
const WITHIN: u8 = 0xa0;
/// Prefix of the object ids for the parts: 1 follows for plain data, 6 for encrypted data.
const PKCS7: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7];
/// Prefix of the object ids for bags: 1 follows for a key, 2 for an encrypted key, 3 for a certificate.
const BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1];
const LOCAL_KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 21];
/// Attribute with which keytool marks trusted certificates.
const TRUSTED: &[u8] = &[0x60, 0x86, 0x48, 1, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 1, 1];

const UNREADABLE: &str = "it cannot be read as PKCS12";

#[derive(Default)]
struct Bags {
    keys: Vec<Bag>,
    certificates: Vec<Bag>,
}

struct Bag {
    content: Vec<u8>,
    /// Id that a key and its certificate have in common.
    id: Option<Vec<u8>>,
    trusted: bool,
}

/// Reads all keys and certificates. `password` protects the file and its parts, and `key_password` the private keys.
pub fn read(file: &[u8], password: &str, key_password: &str) -> Result<Entries, TlsError> {
    let parts = || {
        let mut file = Der(file).enter(SEQUENCE)?;
        file.number()?;
        let safe = data(file.enter(SEQUENCE)?)?;
        Some((safe, file.enter(SEQUENCE)))
    };
    let (safe, integrity) = parts().ok_or(UNREADABLE)?;
    if let Some(integrity) = integrity {
        check(safe, integrity, password)?;
    }
    let mut bags = Bags::default();
    for part in Der(safe).enter(SEQUENCE).ok_or(UNREADABLE)? {
        let content = contents(Der(part.content), password)?;
        let found = Der(&content).enter(SEQUENCE).ok_or(UNREADABLE)?;
        for bag in found {
            bags.add(Der(bag.content), key_password)?;
        }
    }
    Ok(bags.into_entries())
}

/// Returns the content of a ContentInfo that is not encrypted.
fn data(mut info: Der<'_>) -> Option<&[u8]> {
    let kind = info.field(OBJECT_ID)?;
    let mut content = info.enter(WITHIN)?;
    content
        .field(OCTET_STRING)
        .filter(|_| kind.strip_prefix(PKCS7) == Some(&[1]))
}

/// The bags of one part, decrypted if necessary.
fn contents(info: Der<'_>, password: &str) -> Result<Vec<u8>, TlsError> {
    if let Some(plain) = data(info) {
        return Ok(plain.to_vec());
    }
    let encrypted = || {
        let mut info = info;
        info.field(OBJECT_ID)
            .filter(|kind| kind.strip_prefix(PKCS7) == Some(&[6]))?;
        let mut fields = info.enter(WITHIN)?.enter(SEQUENCE)?;
        fields.number()?;
        let mut fields = fields.enter(SEQUENCE)?;
        fields.field(OBJECT_ID)?;
        let algorithm = fields.enter(SEQUENCE)?;
        let content = fields.next()?;
        Some((algorithm, content))
    };
    let (algorithm, content) = encrypted().ok_or(UNREADABLE)?;
    // Java and openssl write the content as a single string.
    encrypted::decrypt(algorithm, content.content, password)
}

/// Checks the password and the integrity of the file.
fn check(safe: &[u8], mut integrity: Der<'_>, password: &str) -> Result<(), TlsError> {
    let fields = || {
        let mut sum = integrity.enter(SEQUENCE)?;
        let algorithm = sum.enter(SEQUENCE)?.field(OBJECT_ID)?;
        let sum = sum.field(OCTET_STRING)?;
        let salt = integrity.field(OCTET_STRING)?;
        Some((algorithm, sum, salt, integrity.number().unwrap_or(1)))
    };
    let mut fields = fields;
    let (algorithm, sum, salt, rounds) = fields().ok_or(UNREADABLE)?;
    let (hash, by): (&'static digest::Algorithm, _) = match algorithm {
        [0x2b, 0x0e, 3, 2, 0x1a] => (&digest::SHA1_FOR_LEGACY_USE_ONLY, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1] => (&digest::SHA256, hmac::HMAC_SHA256),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 2] => (&digest::SHA384, hmac::HMAC_SHA384),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3] => (&digest::SHA512, hmac::HMAC_SHA512),
        _ => return Err("its MAC algorithm is not supported".into()),
    };
    let key = encrypted::derive(
        hash,
        Use::Integrity,
        password,
        encrypted::KeyDerivation { salt, rounds },
        hash.output_len(),
    );
    hmac::verify(&hmac::Key::new(by, &key), safe, sum).map_err(|_| "the password is wrong".into())
}

impl Bags {
    fn add(&mut self, mut bag: Der<'_>, key_password: &str) -> Result<(), TlsError> {
        let fields = || {
            let kind = bag.field(OBJECT_ID)?.strip_prefix(BAG)?;
            Some((kind, bag.field(WITHIN)?, bag.enter(SET)))
        };
        let mut fields = fields;
        let (kind, value, attributes) = fields().ok_or(UNREADABLE)?;
        let attribute = |wanted: &[u8]| {
            let named = attributes.into_iter().flatten().filter_map(|attribute| {
                let mut fields = Der(attribute.content);
                let is_wanted = fields.field(OBJECT_ID)? == wanted;
                fields.field(SET).filter(|_| is_wanted)
            });
            named.last().map(<[u8]>::to_vec)
        };
        let with = |content: Vec<u8>| Bag {
            content,
            id: attribute(LOCAL_KEY_ID),
            trusted: attribute(TRUSTED).is_some(),
        };
        match kind {
            [1] => self.keys.push(with(value.to_vec())),
            [2] => self.keys.push(with(encrypted::private_key(value, key_password)?)),
            [3] => {
                let certificate = || {
                    let mut fields = Der(value).enter(SEQUENCE)?;
                    fields.field(OBJECT_ID)?;
                    fields.enter(WITHIN)?.field(OCTET_STRING)
                };
                self.certificates.push(with(certificate().ok_or(UNREADABLE)?.to_vec()));
            }
            _ => {}
        }
        Ok(())
    }

    fn into_entries(self) -> Entries {
        let keys = self.keys.iter().map(|key| KeyEntry {
            key: key.content.clone(),
            chain: self.chain_of(key),
        });
        let keys: Vec<KeyEntry> = keys.collect();
        // If the file contains no keys, openssl has written only certificates, and all of them are trusted.
        let is_trusted = |bag: &&Bag| bag.trusted || keys.is_empty();
        let trusted = self.certificates.iter().filter(is_trusted);
        Entries {
            trusted: trusted.map(|bag| bag.content.clone()).collect(),
            keys,
        }
    }

    /// The certificate of a key, followed by the certificates of its issuers.
    fn chain_of(&self, key: &Bag) -> Vec<Vec<u8>> {
        let own = self
            .certificates
            .iter()
            .find(|bag| bag.id.is_some() && bag.id == key.id);
        let mut chain = Vec::new();
        let mut next = own.or(self.certificates.first());
        while let Some(bag) = next {
            chain.push(bag.content.clone());
            let Some(last) = Certificate::read(&bag.content) else {
                break;
            };
            next = self.certificates.iter().find(|bag| {
                let known = Certificate::read(&bag.content);
                known.is_some_and(|known| known.subject == last.issuer) && !chain.contains(&bag.content)
            });
        }
        chain
    }
}
