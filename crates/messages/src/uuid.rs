//! Kafka's 16-byte ids.

use std::fmt;

/// Id of a topic, log dir, broker incarnation or cluster. Printed in base64url, as in Kafka.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct Uuid(pub [u8; 16]);

impl Uuid {
    pub const ZERO: Uuid = Uuid([0; 16]);
    /// The topic id of `__cluster_metadata`; as a directory id it means "lost".
    pub const ONE: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);

    /// Makes a version-4 UUID from random bytes. Its text has no hyphen, so that it cannot be taken for an option on a
    /// command line, and can be selected as one word (KAFKA-20072).
    pub fn from_random(mut bytes: [u8; 16]) -> Uuid {
        bytes[6] = (bytes[6] & 0x0f) | 0x40;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        let mut bits = u128::from_be_bytes(bytes);
        // Each character stands for six bits, and 62 is the hyphen. Clearing its highest bit leaves the version and the
        // variant intact.
        for shift in (2..128).step_by(6) {
            if (bits >> shift) & 63 == 62 {
                bits ^= 32 << shift;
            }
        }
        Uuid(bits.to_be_bytes())
    }

    /// Kafka reserves the first hundred ids for special meanings (none, lost, migrating …).
    pub fn is_reserved(&self) -> bool {
        self.0[..15].iter().all(|byte| *byte == 0) && self.0[15] < 100
    }

    /// Reads the 22 characters that `Display` writes.
    pub fn parse(text: &str) -> Option<Uuid> {
        if text.len() != 22 {
            return None;
        }
        let mut bits: u128 = 0;
        for (index, character) in text.bytes().enumerate() {
            let six = ALPHABET.iter().position(|known| *known == character)? as u128;
            // The last character holds two bits of the id; Java's decoder ignores the other four.
            bits = if index < 21 {
                (bits << 6) | six
            } else {
                (bits << 2) | (six >> 4)
            };
        }
        Some(Uuid(bits.to_be_bytes()))
    }
}

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bits = u128::from_be_bytes(self.0);
        let text: String = (0..22)
            .map(|index| {
                let six = if index < 21 {
                    bits >> (122 - 6 * index)
                } else {
                    bits << 4
                };
                char::from(ALPHABET[(six & 63) as usize])
            })
            .collect();
        f.write_str(&text)
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_random_uuid_has_no_hyphen() {
        let hyphens = Uuid::parse("---------------------w").unwrap();
        assert_eq!(Uuid::from_random(hyphens.0).to_string(), "eeeeeeeeSeeeeeeeeeeeew");
    }

    #[test]
    fn a_uuid_reads_back_as_it_was_written() {
        assert_eq!(Uuid::ONE.to_string(), "AAAAAAAAAAAAAAAAAAAAAQ");
        for id in [Uuid::ZERO, Uuid::ONE, Uuid([0xfb; 16]), Uuid::from_random([7; 16])] {
            assert_eq!(Uuid::parse(&id.to_string()), Some(id));
        }
        assert_eq!(Uuid::parse("too short"), None);
        assert_eq!(Uuid::parse("!AAAAAAAAAAAAAAAAAAAAQ"), None);
    }
}
