//! Decrypts private keys (PKCS#8) and PKCS#12 files with a password. Also supports ciphers of old versions of Java and
//! OpenSSL.
//!
//! There are two families of schemes. PBES2 (RFC 8018) derives the key with PBKDF2, and names its cipher and hash in
//! parameters. The older schemes of PKCS#12 have one object id for each cipher, and their own derivation with SHA-1.

use crate::TlsError;
use crate::der::{Der, OBJECT_ID, OCTET_STRING, SEQUENCE};
use aes::{Aes128, Aes192, Aes256};
use cbc::Decryptor;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use des::TdesEde3;
use rc2::Rc2;
use ring::{digest, pbkdf2};
use std::num::NonZeroU32;

/// Maximum number of iterations; a file with more would only delay the start.
const MAX_ROUNDS: u32 = 10_000_000;

/// Purpose of a key that PKCS#12 derives from a password. The number is part of the hashed input.
#[derive(Clone, Copy)]
pub enum Use {
    Key = 1,
    /// The initialization vector.
    Start = 2,
    /// The key for the HMAC of the file.
    Integrity = 3,
}

#[derive(Clone, Copy)]
enum Cipher {
    Aes128,
    Aes192,
    Aes256,
    TripleDes,
    Rc2,
}

/// Decrypts an EncryptedPrivateKeyInfo. Returns the private key as PKCS#8.
pub fn private_key(bytes: &[u8], password: &str) -> Result<Vec<u8>, TlsError> {
    let fields = || {
        let mut fields = Der(bytes).enter(SEQUENCE)?;
        Some((fields.enter(SEQUENCE)?, fields.field(OCTET_STRING)?))
    };
    let (algorithm, content) = fields().ok_or("it is not an encrypted key")?;
    decrypt(algorithm, content, password)
}

/// Decrypts `content`. `algorithm` includes its parameters.
pub fn decrypt(algorithm: Der<'_>, content: &[u8], password: &str) -> Result<Vec<u8>, TlsError> {
    let Decryption { cipher, key, start } = prepare(algorithm, password)?;
    let plain = match cipher {
        Cipher::Aes128 => unlock::<Aes128>(&key, &start, content),
        Cipher::Aes192 => unlock::<Aes192>(&key, &start, content),
        Cipher::Aes256 => unlock::<Aes256>(&key, &start, content),
        Cipher::TripleDes => unlock::<TdesEde3>(&key, &start, content),
        Cipher::Rc2 => unlock::<Rc2>(&key, &start, content),
    };
    plain.ok_or_else(|| "the password is wrong".into())
}

/// Decrypts in CBC mode. Returns `None` if the padding is invalid, which is how a wrong password usually shows.
fn unlock<C: BlockCipherDecrypt + KeyInit>(key: &[u8], start: &[u8], content: &[u8]) -> Option<Vec<u8>> {
    let cipher = C::new_from_slice(key).ok()?;
    let cipher = Decryptor::inner_iv_slice_init(cipher, start).ok()?;
    let mut content = content.to_vec();
    cipher.decrypt_padded::<Pkcs7>(&mut content).ok().map(<[u8]>::to_vec)
}

/// What is needed to decrypt a part of a key store.
struct Decryption {
    cipher: Cipher,
    key: Vec<u8>,
    /// The initialization vector.
    start: Vec<u8>,
}

/// Returns the cipher, its key and its initialization vector.
fn prepare(mut algorithm: Der<'_>, password: &str) -> Result<Decryption, TlsError> {
    // The object id of PBES2, and the prefix of the ids of PKCS#12's own schemes.
    const WITH_PARAMETERS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 13];
    const OF_PKCS12: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1];
    let unreadable = || "its encryption cannot be read".to_owned();
    let unsupported = || "it is encrypted by a method that is not supported".to_owned();
    let id = algorithm.field(OBJECT_ID).ok_or_else(unreadable)?;
    let mut parameters = algorithm.enter(SEQUENCE).ok_or_else(unreadable)?;
    if id == WITH_PARAMETERS {
        return by_parameters(parameters, password);
    }
    // The lengths are those of the keys in bytes, so the last one is RC2 with 40 bits.
    let (cipher, length) = match id.strip_prefix(OF_PKCS12) {
        Some([3]) => (Cipher::TripleDes, 24),
        Some([5]) => (Cipher::Rc2, 16),
        Some([6]) => (Cipher::Rc2, 5),
        _ => return Err(unsupported().into()),
    };
    let salt = parameters.field(OCTET_STRING).ok_or_else(unreadable)?;
    let rounds = parameters.number().ok_or_else(unreadable)?;
    let hash = &digest::SHA1_FOR_LEGACY_USE_ONLY;
    let key = derive(hash, Use::Key, password, KeyDerivation { salt, rounds }, length);
    let start = derive(hash, Use::Start, password, KeyDerivation { salt, rounds }, 8);
    Ok(Decryption { cipher, key, start })
}

/// Reads the parameters of PBES2 (PKCS#5): a key derivation function and a cipher.
fn by_parameters(mut parameters: Der<'_>, password: &str) -> Result<Decryption, TlsError> {
    const DERIVED: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 12];
    const TRIPLE_DES: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 3, 7];
    const AES: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1];
    let unsupported = || "it is encrypted by a method that is not supported".to_owned();
    let fields = || {
        let (mut derivation, mut encryption) = (parameters.enter(SEQUENCE)?, parameters.enter(SEQUENCE)?);
        let by = derivation.field(OBJECT_ID)?;
        Some((
            by,
            derivation.enter(SEQUENCE)?,
            encryption.field(OBJECT_ID)?,
            encryption.field(OCTET_STRING)?,
        ))
    };
    let mut fields = fields;
    let (by, mut derivation, cipher, start) = fields().ok_or_else(unsupported)?;
    let (cipher, length) = match (cipher, cipher.strip_prefix(AES)) {
        (TRIPLE_DES, _) => (Cipher::TripleDes, 24),
        (_, Some([2])) => (Cipher::Aes128, 16),
        (_, Some([22])) => (Cipher::Aes192, 24),
        (_, Some([42])) => (Cipher::Aes256, 32),
        _ => return Err(unsupported().into()),
    };
    let salt = derivation
        .field(OCTET_STRING)
        .filter(|_| by == DERIVED)
        .ok_or_else(unsupported)?;
    let rounds = derivation.number().ok_or_else(unsupported)?.min(MAX_ROUNDS);
    derivation.number(); // The optional length of the key.
    let hash = derivation.enter(SEQUENCE).and_then(|mut hash| hash.field(OBJECT_ID));
    // The last number of the object id names the HMAC. SHA-1 is the default.
    let hash = match hash.and_then(|id| id.last()) {
        None | Some(7) => pbkdf2::PBKDF2_HMAC_SHA1,
        Some(9) => pbkdf2::PBKDF2_HMAC_SHA256,
        Some(10) => pbkdf2::PBKDF2_HMAC_SHA384,
        Some(11) => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return Err(unsupported().into()),
    };
    let mut key = vec![0; length];
    let rounds = NonZeroU32::new(rounds).ok_or_else(unsupported)?;
    pbkdf2::derive(hash, rounds, salt, password.as_bytes(), &mut key);
    Ok(Decryption {
        cipher,
        key,
        start: start.to_vec(),
    })
}

/// The parameters that make a password expensive to guess.
pub struct KeyDerivation<'a> {
    pub salt: &'a [u8],
    pub rounds: u32,
}

/// Derives a key from a password as in PKCS#12 (RFC 7292, appendix B). `rounds` is the number of hash iterations.
pub fn derive(
    hash: &'static digest::Algorithm,
    purpose: Use,
    password: &str,
    KeyDerivation { salt, rounds }: KeyDerivation<'_>,
    length: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let whole_blocks = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().div_ceil(block) * block;
        bytes.iter().copied().cycle().take(length).collect()
    };
    // The password is hashed as big-endian UTF-16 with a terminating zero.
    let letters = password.encode_utf16().chain([0]);
    let password: Vec<u8> = letters.flat_map(u16::to_be_bytes).collect();
    let mut input = [whole_blocks(salt), whole_blocks(&password)].concat();
    let mut key = Vec::new();
    while key.len() < length {
        let first = [&vec![purpose as u8; block][..], &input].concat();
        let mut hashed = digest::digest(hash, &first);
        for _ in 1..rounds.min(MAX_ROUNDS) {
            hashed = digest::digest(hash, hashed.as_ref());
        }
        key.extend_from_slice(hashed.as_ref());
        let added: Vec<u8> = hashed.as_ref().iter().copied().cycle().take(block).collect();
        input.chunks_mut(block).for_each(|piece| add_one_more(piece, &added));
    }
    key.truncate(length);
    key
}

/// Adds a number and 1 to another number. Both are stored as bytes.
fn add_one_more(to: &mut [u8], number: &[u8]) {
    let mut carried = 1;
    for (digit, more) in to.iter_mut().zip(number).rev() {
        let sum = u16::from(*digit) + u16::from(*more) + carried;
        *digit = sum as u8;
        carried = sum >> 8;
    }
}
