//! The headers of requests and responses.
//!
//! A request begins with API key, API version, correlation id and client id. A response begins with only the
//! correlation id. In flexible versions (KIP-482), tagged fields follow in both.

use crate::protocol::any_request::AnyRequest;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::Message;
use ottla_messages::request_header::RequestHeader;
use ottla_messages::wire::{DecodeError, Reader};
use ottla_messages::writer::{TooLong, Writer};

/// API key of ApiVersions.
pub const API_VERSIONS: i16 = 18;

/// Fields at the beginning of every request, whatever its API and version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prefix {
    pub key: i16,
    pub version: i16,
    /// Chosen by the client and repeated in the response.
    pub correlation_id: i32,
}

impl Prefix {
    /// `frame` starts after the length field. Returns `None` if it has fewer than 8 bytes.
    pub fn read(frame: &[u8]) -> Option<Prefix> {
        let (prefix, _) = frame.split_first_chunk::<8>()?;
        let [k0, k1, v0, v1, c0, c1, c2, c3] = *prefix;
        Some(Prefix {
            key: i16::from_be_bytes([k0, k1]),
            version: i16::from_be_bytes([v0, v1]),
            correlation_id: i32::from_be_bytes([c0, c1, c2, c3]),
        })
    }
}

/// Reads the whole header and returns the client id. `flexible` tells whether the request's version is flexible.
pub fn client_id(reader: &mut Reader, flexible: bool) -> Result<Option<CompactString>, DecodeError> {
    // The client id is an ordinary string even in a flexible header. The tagged fields follow it.
    let header = RequestHeader::decode(reader, 1)?;
    if flexible {
        skip_tags(reader)?;
    }
    Ok(header.client_id)
}

/// The rest of a request after its client id. This decodes nothing else.
pub fn after_client_id(frame: &[u8]) -> Option<&[u8]> {
    let (length, rest) = frame.get(8..)?.split_first_chunk()?;
    rest.get(usize::try_from(i16::from_be_bytes(*length)).unwrap_or(0)..)
}

/// Begins a response. The header of an ApiVersions response never has tagged fields, because a client must be able to
/// read it before it knows the broker's versions. `room` is the expected size of the body, and is only used to reserve
/// memory.
pub fn answer(prefix: Prefix, flexible: bool, room: usize) -> Writer {
    let mut writer = Writer::frame(room + 8);
    writer.i32(prefix.correlation_id);
    if flexible && prefix.key != API_VERSIONS {
        writer.no_tags();
    }
    writer
}

/// Encodes a request, without the length in front of it.
pub fn request(prefix: Prefix, client_id: Option<&CompactString>, request: &dyn AnyRequest) -> Result<Bytes, TooLong> {
    let mut writer = Writer::with_capacity(256);
    let header = RequestHeader {
        request_api_key: prefix.key,
        request_api_version: prefix.version,
        correlation_id: prefix.correlation_id,
        client_id: client_id.cloned(),
    };
    header.encode(&mut writer, 1);
    if prefix.version >= request.first_flexible() {
        writer.no_tags();
    }
    request.write(&mut writer, prefix.version);
    writer.into_bytes()
}

/// Skips the tagged fields of a header. None of them is known so far.
pub(super) fn skip_tags(reader: &mut Reader) -> Result<(), DecodeError> {
    for _ in 0..reader.tag_count()? {
        let (_, end) = reader.tag()?;
        reader.skip_to(end)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_headers_are_read_completely() {
        for (case, bytes, flexible) in [
            ("plain", &b"\0\x03\0\x01\0\0\0\x07\0\x02me"[..], false),
            (
                "flexible, with an unknown tag",
                &b"\0\x03\0\x0c\0\0\0\x07\0\x02me\x01\x05\x01x"[..],
                true,
            ),
        ] {
            let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
            assert_eq!(
                client_id(&mut reader, flexible).unwrap().as_deref(),
                Some("me"),
                "{case}"
            );
            assert_eq!(reader.remaining(), 0, "{case}");
        }
        assert_eq!(Prefix::read(b"\0\x03\0\x01\0\0\0"), None);
    }
}
