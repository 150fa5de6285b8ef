//! All that a node and the schema registry in it know of each other. `page` has the same for the web page.
//!
//! The registry is a Kafka client: it gets no logs and no metadata, only a way to send requests. The node, in turn,
//! does not depend on the registry's crate, so it is the same with and without that feature.

pub mod page;

use bytes::Bytes;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_http::server::{Request, Response};
use ottla_messages::create_topics_request::CreatableTopic;
use ottla_records::Record;
use ottla_system::locks::Mutex;
use ottla_types::protocol::any_request::{AnyAnswer, AnyRequest};
use ottla_types::{NodeId, Timestamp};
use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Creates a registry. It does nothing before `Registry::run`.
pub type RegistryFactory = fn(Box<dyn Host>) -> Arc<dyn Registry>;

/// The broker in which a registry runs. Requests have the rights of that broker.
pub trait Host: Send + Sync {
    fn id(&self) -> NodeId;
    fn now(&self) -> Timestamp;
    /// The replication factor of `__consumer_offsets`, which tells how much this cluster cares for its own state.
    fn internal_replication_factor(&self) -> i16;
    fn registry_limits(&self) -> RegistryLimits;
    /// Makes one attempt to send a request to this or another broker.
    fn ask<'a>(
        &'a self,
        broker: NodeId,
        version: i16,
        request: &'a dyn AnyRequest,
    ) -> BoxFuture<'a, io::Result<AnyAnswer>>;
    /// The GUID for each id that was ever used. Only a broker whose data a test can reset keeps this.
    fn used_ids(&self) -> Option<&Mutex<BTreeMap<i32, u128>>>;

    /// Succeeds also if the topic exists.
    fn create_topic(&self, topic: CreatableTopic) -> BoxFuture<'_, io::Result<()>>;
}

/// How much memory the schemas and settings of a registry may take on each node.
#[derive(Clone, Copy)]
pub struct RegistryLimits {
    /// Beyond this, no schema can be registered.
    pub max_bytes: usize,
    /// The same for the versions of one subject, so that one client cannot fill the registry for all.
    pub max_subject_bytes: usize,
    /// Beyond this, the node stops loading schemas. Other programs may write to the topic, and know no limit.
    pub max_loaded_bytes: usize,
}

/// What ACLs allow the sender of a request.
pub trait Caller: Send + Sync {
    /// A refusal is logged.
    fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool;
    /// Like `allows`, but for filtering a list: a refusal is not logged.
    fn would_allow(&self, operation: Operation, resource: Resource<'_>) -> bool;
    /// Logs a change that this caller has made. It is not confirmed if the registry cannot tell whether it was stored.
    fn log_change(&self, change: &RegistryChange, is_confirmed: bool);
}

/// A change of the registry, as the logs show it.
pub struct RegistryChange {
    pub action: &'static str,
    /// `None` for the settings of the whole registry.
    pub subject: Option<String>,
    pub version: Option<i32>,
    pub schema_id: Option<i32>,
    /// The new config or mode.
    pub to: Option<String>,
}

/// A schema registry. The node has checked the login of each caller.
pub trait Registry: Send + Sync {
    /// Follows the registry's topic. It never ends.
    fn run(&self) -> BoxFuture<'_, ()>;
    /// Answers a request of the REST API.
    fn answer(&self, request: Request, caller: Arc<dyn Caller>) -> BoxFuture<'_, Response>;
    fn find_schema(&self, name: SchemaName, caller: Arc<dyn Caller>) -> BoxFuture<'_, FoundSchema>;
}

pub type FoundSchema = Result<Arc<dyn RecordSchema>, SchemaError>;

/// A parsed schema of a registry. The errors say why the data does not fit it.
pub trait RecordSchema: Send + Sync {
    /// A subject and a version that have it.
    fn origin(&self) -> (&str, i32);

    /// Returns the size of its text and of all that it refers to. Parsed, it takes up to 25 times as much memory.
    fn text_bytes(&self) -> usize;

    /// Whether its JSON has wrappers like `{"int":7}`, as Avro's has.
    fn wraps_unions(&self) -> bool;

    /// Turns the payload of an `EncodedPart` into JSON.
    fn decode(&self, payload: &[u8]) -> Result<String, String>;

    /// Like `decode`, with the names and defaults that Protobuf's JSON leaves out. `None` for other formats.
    fn decode_all_fields(&self, payload: &[u8]) -> Option<String>;

    /// Like `decode`, but without Avro's wrappers around the values of nullable fields. `None` for other formats.
    fn decode_unwrapped(&self, payload: &[u8]) -> Option<String>;

    /// The `message` with which `encode` writes the same type as this payload has.
    fn message_of(&self, payload: &[u8]) -> Option<&str>;

    /// Turns JSON into what Confluent's serializers write. `message` chooses among the types of a Protobuf schema.
    fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, String>;
}

/// What a schema is looked up by.
pub enum SchemaName {
    Id(SchemaId),
    /// A subject with a version, or its latest one.
    Subject(String, Option<i32>),
}

/// How a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    Number(i32),
    Guid(u128),
}

/// A key or value that looks like the output of one of Confluent's serializers.
#[derive(Clone)]
pub struct EncodedPart {
    pub schema: SchemaId,
    /// For Protobuf, it starts with the message indexes.
    pub payload: Bytes,
}

/// Why there is no schema.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SchemaError {
    /// It does not exist, or the user may not see it.
    #[error("{0}")]
    Missing(String),
    /// The registry does not answer, or refuses the user.
    #[error("{0}")]
    Unavailable(String),
}

impl EncodedPart {
    pub const KEY_HEADER: &[u8] = b"__key_schema_id";
    pub const VALUE_HEADER: &[u8] = b"__value_schema_id";

    pub fn key_of(record: &Record<'_>) -> Option<EncodedPart> {
        EncodedPart::of(record, EncodedPart::KEY_HEADER, record.key?)
    }

    pub fn value_of(record: &Record<'_>) -> Option<EncodedPart> {
        EncodedPart::of(record, EncodedPart::VALUE_HEADER, record.value?)
    }

    /// The schema id and the message indexes are either in a header or before the data.
    fn of(record: &Record<'_>, header: &[u8], data: &[u8]) -> Option<EncodedPart> {
        let in_header = record.headers().filter(|(name, _)| *name == header).last();
        let (first, second) = match in_header {
            Some((_, Some(prefix))) => (prefix, data),
            _ => (data, &[][..]),
        };
        let (schema, rest) = match first.split_first()? {
            (0, rest) => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest))?,
            (1, rest) => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Guid(u128::from_be_bytes(*id)), rest))?,
            _ => return None,
        };
        let payload = [rest, second].concat().into();
        Some(EncodedPart { schema, payload })
    }
}
