//! The keys and signatures of SCRAM (RFC 5802). Only keys that are derived from a password are stored, never the
//! password.
//!
//! The password is salted with PBKDF2. Two HMACs of the result are the ClientKey and the ServerKey. The server stores
//! the ServerKey, and a hash of the ClientKey that is called StoredKey. `sasl/scram.rs` has the exchange in which they
//! are used.

use hmac::{Hmac, KeyInit, Mac};
use ring::{digest, pbkdf2};
use sha2::{Digest, Sha256, Sha512};
use std::num::NonZeroU32;

/// Minimum number of iterations, as in Kafka. With fewer, a password would be too easy to guess from its stored keys.
pub(crate) const MIN_ITERATIONS: i32 = 4096;

/// Hash function of a SCRAM mechanism. The numbers are those of Kafka's protocol and of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Mechanism {
    Sha256 = 1,
    Sha512 = 2,
}

impl Mechanism {
    pub fn from_number(number: i8) -> Option<Mechanism> {
        let all = [Mechanism::Sha256, Mechanism::Sha512];
        all.into_iter().find(|mechanism| *mechanism as i8 == number)
    }

    pub fn from_name(name: &str) -> Option<Mechanism> {
        [Mechanism::Sha256, Mechanism::Sha512]
            .into_iter()
            .find(|mechanism| mechanism.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Sha256 => "SCRAM-SHA-256",
            Mechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Name of the constant in Kafka, which appears in its messages.
    pub fn constant(self) -> &'static str {
        match self {
            Mechanism::Sha256 => "SCRAM_SHA_256",
            Mechanism::Sha512 => "SCRAM_SHA_512",
        }
    }

    /// The length of a hash, and so of a salted password and of each key.
    pub(crate) fn digest_bytes(self) -> usize {
        match self {
            Mechanism::Sha256 => 32,
            Mechanism::Sha512 => 64,
        }
    }

    fn hmac(self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        fn run<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
            // HMAC accepts keys of any length, so this cannot fail.
            let Ok(mut mac) = <M as KeyInit>::new_from_slice(key) else {
                return Vec::new();
            };
            parts.iter().for_each(|part| mac.update(part));
            mac.finalize().into_bytes().to_vec()
        }
        match self {
            Mechanism::Sha256 => run::<Hmac<Sha256>>(key, parts),
            Mechanism::Sha512 => run::<Hmac<Sha512>>(key, parts),
        }
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Mechanism::Sha256 => Sha256::digest(bytes).to_vec(),
            Mechanism::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }

    /// `Hi` in RFC 5802: PBKDF2 with one block of output.
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
        let (algorithm, length) = match self {
            Mechanism::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            Mechanism::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        };
        // The first iteration always runs.
        let iterations = u32::try_from(iterations)
            .ok()
            .and_then(NonZeroU32::new)
            .unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; length];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }

    /// StoredKey in RFC 5802: the hash of the ClientKey. It can verify a client's proof, but is not enough to make one.
    pub fn stored_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hash(&self.hmac(salted_password, &[b"Client Key"]))
    }

    /// ServerKey in RFC 5802. The server signs with it to prove that it has the user's credential.
    pub fn server_key(self, salted_password: &[u8]) -> Vec<u8> {
        self.hmac(salted_password, &[b"Server Key"])
    }

    /// The HMAC of `text` under `key`, with this mechanism's hash function.
    pub fn sign(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        self.hmac(key, &[text])
    }

    /// The client's proof, which replaces the password.
    pub fn prove(self, salted_password: &[u8], text: &[u8]) -> Vec<u8> {
        let key = self.hmac(salted_password, &[b"Client Key"]);
        let signature = self.sign(&self.hash(&key), text);
        key.iter()
            .zip(&signature)
            .map(|(key, signature)| key ^ signature)
            .collect()
    }

    /// Computes the stored key from a proof. It equals the known one if the client knows the password and has signed
    /// this text.
    pub(crate) fn key_behind(self, proof: &[u8], stored_key: &[u8], text: &[u8]) -> Vec<u8> {
        let signature = self.sign(stored_key, text);
        if proof.len() != signature.len() {
            return Vec::new();
        }
        let key: Vec<u8> = proof
            .iter()
            .zip(&signature)
            .map(|(proof, signature)| proof ^ signature)
            .collect();
        self.hash(&key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scram_keys_match_the_example_in_rfc_7677() {
        // RFC 7677, section 3: user "user", password "pencil".
        let salted = [
            0xc4, 0xa4, 0x95, 0x10, 0x32, 0x3a, 0xb4, 0xf9, 0x52, 0xca, 0xc1, 0xfa, 0x99, 0x44, 0x19, 0x39, 0xe7, 0x8e,
            0xa7, 0x4d, 0x6b, 0xe8, 0x1d, 0xdf, 0x70, 0x96, 0xe8, 0x75, 0x13, 0xdc, 0x61, 0x5d,
        ];
        let stored = Mechanism::Sha256.stored_key(&salted);
        let server = Mechanism::Sha256.server_key(&salted);
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(
            hex(&stored),
            "586e5df283e6dceb5c3e791d8b8528ec191e664045ce971792e2e6b5bb13e2a6"
        );
        assert_eq!(
            hex(&server),
            "c1f3cbc1c13a9d35a14c0990eed97629ea225863e566a4314ab99f3f00e5d9d5"
        );
    }
}
