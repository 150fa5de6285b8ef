//! Kafka's messages and records, declared in `definitions/` and turned into structs by `build.rs`.
//!
//! Each message has a module named after it: `ottla_messages::fetch_request::FetchRequest`. `README.md` explains the
//! notation.

pub mod file_range;
pub mod uuid;
pub mod wire;
pub mod writer;

use crate::wire::{DecodeError, Reader};
use crate::writer::Writer;
use bytes::Bytes;

/// A declared message. Callers must pass a version within `FIRST_VERSION..=LAST_VERSION`.
pub trait Message: Sized + Default + Send + Sync + 'static {
    /// The API key or record type; -1 for messages without one.
    const KEY: i16;
    const FIRST_VERSION: i16;
    const LAST_VERSION: i16;
    /// First version with compact lengths and tagged fields (KIP-482).
    const FIRST_FLEXIBLE: i16;

    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError>;
    fn encode(&self, writer: &mut Writer, version: i16);

    /// The field that tells the client how long to wait before its next request, if the message has one.
    fn throttle_time(&mut self) -> Option<&mut i32> {
        None
    }

    /// The first error code of a response, at any depth.
    fn first_error(&self) -> Option<i16> {
        self.first_refusal().map(|(code, _)| code)
    }

    /// Like `first_error`, with the message that the response has beside that code.
    fn first_refusal(&self) -> Option<(i16, Option<&str>)> {
        None
    }

    /// Encodes the message without a header, as the value of a record. Strings that are too long are cut.
    fn to_bytes(&self, version: i16) -> Bytes {
        let mut writer = Writer::with_capacity(128);
        self.encode(&mut writer, version);
        writer.joined()
    }
}

/// Something that a request or a response names, and that a log may show.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mention<'a> {
    Topic(&'a str),
    TopicId(uuid::Uuid),
    Group(&'a str),
    TransactionalId(&'a str),
    /// An error code other than 0.
    Error(i16),
}

/// A request or a response.
pub trait Mentions {
    /// Visits them at any depth. The names in a structure come before its errors and its lists.
    fn mentions(&self, visit: &mut dyn FnMut(Mention<'_>));
}

/// A request, with the type of its response.
pub trait Request: Message {
    type Answer: Message;
}

/// A response with an error code for the whole request.
pub trait Failing: Message {
    /// A response that contains nothing but this error.
    fn failed(error_code: i16) -> Self;
}

/// The declarations as text, for tools that print stored records field by field.
pub mod declarations {
    pub const CONSUMER: &str = include_str!("../definitions/consumer.txt");
    pub const CONTROL: &str = include_str!("../definitions/control.txt");
    pub const METADATA: &str = include_str!("../definitions/metadata.txt");
    pub const OFFSETS: &str = include_str!("../definitions/offsets.txt");
    pub const REMOTE_LOG: &str = include_str!("../definitions/remote_log.txt");
    pub const SHARE_STATE: &str = include_str!("../definitions/share_state.txt");
    pub const TRANSACTIONS: &str = include_str!("../definitions/txn.txt");
}

mod prelude {
    pub use crate::Failing;
    pub use crate::Message;
    pub use crate::Request;
    pub use crate::uuid::Uuid;
    pub use crate::wire::{DecodeError, Reader};
    pub use crate::writer::{Records, Tags, Writer};
    pub use crate::{Mention, Mentions};
    pub use bytes::Bytes;
    pub use compact_str::CompactString;
}

mod messages {
    #![allow(unused_braces, unused_imports, unused_variables, unused_mut, clippy::all)]
    include!(concat!(env!("OUT_DIR"), "/messages.rs"));
}

pub use messages::*;
