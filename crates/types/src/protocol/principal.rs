//! The principal of a client, in the form in which brokers send it to controllers (KIP-590).
//!
//! A broker forwards some requests, such as CreateTopics, in an Envelope. The controller only sees the broker's
//! connection, so the Envelope also says which client has sent the request.

use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::Message;
use ottla_messages::default_principal_data::DefaultPrincipalData;
use ottla_messages::wire::Reader;
use ottla_messages::writer::{TooLong, Writer};
use std::fmt;

/// Version of the encoding, which is written in front of the data.
const VERSION: i16 = 0;

/// An authenticated user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// Always `User`, except with a custom principal builder in Kafka.
    pub kind: CompactString,
    pub name: CompactString,
    /// Whether the client logged in with a delegation token.
    pub by_token: bool,
}

impl Principal {
    /// The principal of unauthenticated clients.
    pub fn anonymous() -> Principal {
        Principal {
            kind: "User".into(),
            name: "ANONYMOUS".into(),
            by_token: false,
        }
    }

    /// Encodes the principal for an Envelope request, so that the controller can authorize the original client.
    pub fn encode(&self) -> Result<Bytes, TooLong> {
        let mut writer = Writer::with_capacity(32);
        writer.i16(VERSION);
        let data = DefaultPrincipalData {
            r#type: self.kind.clone(),
            name: self.name.clone(),
            token_authenticated: self.by_token,
        };
        data.encode(&mut writer, VERSION);
        writer.into_bytes()
    }

    /// Returns `None` if the data is invalid.
    pub fn decode(bytes: Bytes) -> Option<Principal> {
        let mut reader = Reader::new(bytes);
        if reader.i16().ok()? != VERSION {
            return None;
        }
        let data = DefaultPrincipalData::decode(&mut reader, VERSION).ok()?;
        Some(Principal {
            kind: data.r#type,
            name: data.name,
            by_token: data.token_authenticated,
        })
    }
}

/// Formats the principal as in configurations and ACLs: `User:name`.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_is_written_as_kafka_writes_it() {
        let bytes = Bytes::from_static(b"\0\0\x05User\x0aANONYMOUS\0\0");
        assert_eq!(Principal::anonymous().encode(), Ok(bytes.clone()));
        assert_eq!(Principal::decode(bytes.clone()), Some(Principal::anonymous()));
        for (case, wrong) in [
            ("cut", bytes.slice(..5)),
            (
                "another version",
                Bytes::from_static(b"\0\x01\x05User\x0aANONYMOUS\0\0"),
            ),
            ("nothing", Bytes::new()),
        ] {
            assert!(Principal::decode(wrong).is_none(), "{case}");
        }
    }
}
