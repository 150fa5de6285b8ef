//! Reads JKS files, Java's old key store format, which is still common.
//!
//! A file has a magic number, a version, the number of entries, the entries, and a SHA-1 checksum that includes the
//! password. An entry is either a private key with its certificate chain (type 1) or a trusted certificate (type 2).

use crate::TlsError;
use crate::der::{Der, OCTET_STRING, SEQUENCE};
use crate::store::{Entries, KeyEntry};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};

/// The first bytes of every JKS file.
pub const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const UNREADABLE: &str = "it cannot be read as JKS";
/// Size of a SHA-1 hash.
const SUM: usize = 20;

/// Reads all entries, and decrypts the private keys with `key_password`. Without `password`, the checksum is not
/// verified.
pub fn read(file: &[u8], password: Option<&str>, key_password: &str) -> Result<Entries, TlsError> {
    let (content, sum) = file.split_last_chunk::<SUM>().ok_or(UNREADABLE)?;
    // The format prescribes this phrase as part of the checksum.
    if password.is_some_and(|password| hash(password, &[b"Mighty Aphrodite", content]) != *sum) {
        return Err("the password is wrong".into());
    }
    let mut fields = Fields(content);
    let head = (fields.number(), fields.number(), fields.number());
    let (_, Some(version @ 1..=2), Some(count)) = head else {
        return Err(UNREADABLE.into());
    };
    let mut entries = Entries::default();
    let with_kind = version == 2;
    for _ in 0..count {
        let kind = fields.number().ok_or(UNREADABLE)?;
        // The alias of the entry is not needed.
        fields.name().ok_or(UNREADABLE)?;
        fields.bytes(8).ok_or(UNREADABLE)?; // Creation time.
        match kind {
            1 => {
                let key = fields.sized().ok_or(UNREADABLE)?;
                let length = fields.number().ok_or(UNREADABLE)?;
                let chain: Option<Vec<_>> = (0..length).map(|_| fields.certificate(with_kind)).collect();
                entries.keys.push(KeyEntry {
                    key: unlock(key, key_password)?,
                    chain: chain.ok_or(UNREADABLE)?,
                });
            }
            2 => entries.trusted.push(fields.certificate(with_kind).ok_or(UNREADABLE)?),
            _ => return Err(UNREADABLE.into()),
        }
    }
    Ok(entries)
}

struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn bytes(&mut self, length: usize) -> Option<&'a [u8]> {
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }

    fn number(&mut self) -> Option<u32> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u32::from_be_bytes(*bytes))
    }

    /// Reads bytes with a 4-byte length in front.
    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.bytes(length as usize)
    }

    /// Reads a string with a 2-byte length in front.
    fn name(&mut self) -> Option<&'a [u8]> {
        let length = self.bytes(2)?;
        self.bytes(length.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)))
    }

    /// From version 2 on, the name of the certificate's type comes first.
    fn certificate(&mut self, with_kind: bool) -> Option<Vec<u8>> {
        if with_kind {
            self.name()?;
        }
        self.sized().map(<[u8]>::to_vec)
    }
}

/// Decrypts a key. It is XORed with a chain of hashes: each is the hash of the password and the previous one, starting
/// with a salt.
fn unlock(entry: &[u8], password: &str) -> Result<Vec<u8>, TlsError> {
    let covered = || {
        let mut fields = Der(entry).enter(SEQUENCE)?;
        fields.field(SEQUENCE)?;
        let (first, rest) = fields.field(OCTET_STRING)?.split_first_chunk::<SUM>()?;
        let (key, sum) = rest.split_last_chunk::<SUM>()?;
        Some((*first, key, sum))
    };
    let (mut cover, key, sum) = covered().ok_or(UNREADABLE)?;
    let mut plain = Vec::with_capacity(key.len());
    for block in key.chunks(SUM) {
        cover = hash(password, &[&cover]);
        plain.extend(block.iter().zip(cover).map(|(byte, over)| byte ^ over));
    }
    if hash(password, &[&plain]) == *sum {
        Ok(plain)
    } else {
        Err("the password of the key is wrong".into())
    }
}

/// SHA-1 of the password in UTF-16, followed by `more`.
fn hash(password: &str, more: &[&[u8]]) -> [u8; SUM] {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    password
        .encode_utf16()
        .for_each(|letter| context.update(&letter.to_be_bytes()));
    more.iter().for_each(|bytes| context.update(bytes));
    let mut sum = [0; SUM];
    sum.copy_from_slice(context.finish().as_ref());
    sum
}
