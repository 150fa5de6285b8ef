//! Requests to other nodes and their responses as trait objects. So the code that sends them is compiled only once, not
//! for each type of message.

use crate::protocol::header;
use crate::protocol::header::Prefix;
use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::wire::{DecodeError, Reader};
use ottla_messages::writer::Writer;

/// A request of any type.
pub trait AnyRequest: Send + Sync {
    /// The API key.
    fn key(&self) -> i16;
    /// First and last version that this node supports.
    fn versions(&self) -> (i16, i16);
    /// First version with compact encodings and tagged fields (KIP-482).
    fn first_flexible(&self) -> i16;
    /// Writes the body, without the request header.
    fn write(&self, writer: &mut Writer, version: i16);
}

impl<Q: Message> AnyRequest for Q {
    fn key(&self) -> i16 {
        Q::KEY
    }

    fn versions(&self) -> (i16, i16) {
        (Q::FIRST_VERSION, Q::LAST_VERSION)
    }

    fn first_flexible(&self) -> i16 {
        Q::FIRST_FLEXIBLE
    }

    fn write(&self, writer: &mut Writer, version: i16) {
        self.encode(writer, version);
    }
}

/// A response of any type. Only its correlation id has been read.
pub struct AnyAnswer {
    /// Key and version of the request. The response does not repeat them, but cannot be decoded without them.
    asked: Prefix,
    rest: Reader,
}

impl AnyAnswer {
    /// Returns `None` if the response belongs to another request.
    pub fn open(frame: Bytes, asked: Prefix) -> Result<Option<AnyAnswer>, DecodeError> {
        let mut rest = Reader::new(frame);
        let is_ours = rest.i32()? == asked.correlation_id;
        Ok(is_ours.then_some(AnyAnswer { asked, rest }))
    }

    /// Decodes the rest of the header and the body. `A` must be the response type of the request that was sent.
    pub fn read<A: Message>(mut self) -> Result<A, DecodeError> {
        let version = self.asked.version;
        if version >= A::FIRST_FLEXIBLE && self.asked.key != header::API_VERSIONS {
            header::skip_tags(&mut self.rest)?;
        }
        A::decode(&mut self.rest, version)
    }
}
