//! A request of any API, as rules see it: what it names, and where an error belongs in its response.

use crate::faults::{APIS, Sender};
use bytes::Bytes;
use compact_str::CompactString;
use ottla_decisions::metadata::Image;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::wire::Reader;
use ottla_messages::{Message, Request};
use ottla_node::broker::{Answer, Intercepted, NodeAccess};
use ottla_types::protocol::any_request::AnyAnswer;
use ottla_types::protocol::header;
use ottla_types::protocol::header::Prefix;
use ottla_types::{ErrorCode, NodeId, PartitionId, Uuid};

/// A part of a request that can fail by itself: a partition, a topic, a group, or all of it.
#[derive(Clone, Default)]
pub struct Target {
    pub group: Option<CompactString>,
    pub transactional_id: Option<CompactString>,
    pub topic: Option<CompactString>,
    /// Zero unless the request names the topic by its id.
    pub topic_id: Uuid,
    pub partition: Option<PartitionId>,
}

/// A field of `Target` that a rule can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    Topic,
    Partition,
    Group,
    TransactionalId,
}

/// An API of clients.
pub struct Api {
    pub key: i16,
    pub name: &'static str,
    /// The fields that its requests can have.
    pub fields: &'static [Field],
    pub takes_errors: bool,
    decode: fn(&Bytes, Prefix) -> Option<Decoded>,
}

/// A request and its client id.
type Decoded = (Box<dyn ClientRequest>, Option<CompactString>);

/// Says whether a target is meant.
pub type Filter<'a> = &'a mut dyn FnMut(Target) -> bool;

/// The layout of one API. `apis.rs` has the implementations.
pub trait Faultable: Request + Clone {
    const FIELDS: &'static [Field] = &[];
    const TAKES_ERRORS: bool = true;

    /// Calls `is_selected` for each target, and removes those that are meant if they can be removed.
    fn remove(&mut self, is_selected: Filter<'_>);

    /// Puts an error on one target in the response, in place of what that says about it.
    fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, version: i16);

    /// Changes the request so that it has no effect on the targets that get an error. Returns whether the node must
    /// still see it.
    fn spare(&mut self, is_hit: Filter<'_>, _: ErrorCode) -> bool {
        let mut has_others = false;
        self.remove(&mut |target| {
            let is_hit = is_hit(target);
            has_others |= !is_hit;
            is_hit
        });
        has_others
    }

    /// Called before `spare`.
    fn note_refused(&self, _is_hit: Filter<'_>, _: ErrorCode, _: &Intercepted) {}

    /// All targets, if the request means more than it names.
    fn session(&self, _: &NodeAccess) -> Option<Vec<Target>> {
        None
    }

    /// The group and the id of the member that has sent the request. The id is empty for a client that is no member.
    fn member(&self) -> Option<(CompactString, CompactString)> {
        None
    }

    fn has_response(&self) -> bool {
        true
    }
}

/// A decoded request of any API.
pub trait ClientRequest: Send + Sync {
    fn targets(&mut self) -> Vec<Target>;
    fn session_targets(&self, node: &NodeAccess) -> Option<Vec<Target>>;
    fn member(&self) -> Option<(CompactString, CompactString)>;
    /// Whether its client can recover from a fault. A producer with `acks=0` cannot, and an administrator may not
    /// retry.
    fn survives_faults(&self) -> bool;
    /// The frame for the node if these targets get an error instead. `None` if nothing is left to do.
    fn without(&self, is_hit: &dyn Fn(Target) -> bool, error: ErrorCode, to: &Intercepted) -> Option<Bytes>;
    /// The node's response, or an empty one, with an error on these targets.
    fn fail(&self, response: Option<&Bytes>, hits: &[&Target], error: ErrorCode) -> Answer;
    fn error_in(&self, response: &Bytes) -> Option<ErrorCode>;
}

/// `None` if the API is not for clients, or the request cannot be read.
pub fn decode(frame: &Bytes, node: NodeId) -> Option<(Sender, Box<dyn ClientRequest>)> {
    let prefix = Prefix::read(frame)?;
    let api = APIS.iter().find(|api| api.key == prefix.key)?;
    let (request, client_id) = (api.decode)(frame, prefix)?;
    let version = prefix.version;
    let client_id = client_id.unwrap_or_default();
    Some((
        Sender {
            api,
            version,
            client_id,
            node,
        },
        request,
    ))
}

/// The response to a Fetch request, as if there had been no records yet. Its session goes on.
pub fn without_records(request: &Bytes, response: &Bytes) -> Option<Answer> {
    let prefix = Prefix::read(request)?;
    let mut response: FetchResponse = AnyAnswer::open(response.slice(4..), prefix).ok()??.read().ok()?;
    for partition in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.records = Some(Default::default());
    }
    let mut writer = header::answer(prefix, prefix.version >= FetchResponse::FIRST_FLEXIBLE, 256);
    response.encode(&mut writer, prefix.version);
    Some(Answer::of_parts(writer.into_parts()))
}

impl Api {
    pub const fn of<Q: Faultable>(name: &'static str) -> Api {
        Api {
            key: Q::KEY,
            name: name.split_at(name.len() - "Request".len()).0,
            fields: Q::FIELDS,
            takes_errors: Q::TAKES_ERRORS,
            decode: Typed::<Q>::decode,
        }
    }
}

impl Target {
    /// Adds the name of a topic that the request names by its id.
    pub fn with_name(mut self, image: &Image) -> Target {
        if self.topic_id != Uuid::ZERO {
            self.topic = image.topic_by_id(self.topic_id).map(|topic| topic.name.clone());
        }
        self
    }

    /// Whether a row of a response is about this topic.
    pub fn is_topic(&self, name: Option<CompactString>, id: Uuid) -> bool {
        if self.topic_id == Uuid::ZERO {
            self.topic == name
        } else {
            self.topic_id == id
        }
    }
}

impl Field {
    pub fn name(self) -> &'static str {
        match self {
            Field::Topic => "topic",
            Field::Partition => "partition",
            Field::Group => "group",
            Field::TransactionalId => "transactional_id",
        }
    }
}

struct Typed<Q> {
    prefix: Prefix,
    client_id: Option<CompactString>,
    request: Q,
}

impl<Q: Faultable> Typed<Q> {
    fn decode(frame: &Bytes, prefix: Prefix) -> Option<Decoded> {
        if !(Q::FIRST_VERSION..=Q::LAST_VERSION).contains(&prefix.version) {
            return None;
        }
        let mut reader = Reader::new(frame.clone());
        let client_id = header::client_id(&mut reader, prefix.version >= Q::FIRST_FLEXIBLE).ok()?;
        let request = Q::decode(&mut reader, prefix.version).ok()?;
        Some((
            Box::new(Typed {
                prefix,
                client_id: client_id.clone(),
                request,
            }),
            client_id,
        ))
    }

    fn read(&self, response: &Bytes) -> Option<Q::Answer> {
        AnyAnswer::open(response.slice(4..), self.prefix).ok()??.read().ok()
    }
}

impl<Q: Faultable> ClientRequest for Typed<Q> {
    fn targets(&mut self) -> Vec<Target> {
        let mut targets = Vec::new();
        self.request.remove(&mut |target| {
            targets.push(target);
            false
        });
        targets
    }

    fn session_targets(&self, node: &NodeAccess) -> Option<Vec<Target>> {
        self.request.session(node)
    }

    fn member(&self) -> Option<(CompactString, CompactString)> {
        self.request.member()
    }

    fn survives_faults(&self) -> bool {
        self.request.has_response() && self.request.member().is_none_or(|(_, member)| !member.is_empty())
    }

    fn without(&self, is_hit: &dyn Fn(Target) -> bool, error: ErrorCode, to: &Intercepted) -> Option<Bytes> {
        let mut rest = self.request.clone();
        rest.note_refused(&mut |target| is_hit(target), error, to);
        let is_needed = rest.spare(&mut |target| is_hit(target), error);
        header::request(self.prefix, self.client_id.as_ref(), &rest)
            .ok()
            .filter(|_| is_needed)
    }

    fn fail(&self, response: Option<&Bytes>, hits: &[&Target], error: ErrorCode) -> Answer {
        if !self.request.has_response() {
            return Answer::Close(format!(
                "{} was injected, and the client reads no response",
                error.name()
            ));
        }
        let version = self.prefix.version;
        let mut response = response.and_then(|frame| self.read(frame)).unwrap_or_default();
        hits.iter()
            .for_each(|target| self.request.fail(&mut response, target, error, version));
        let mut writer = header::answer(self.prefix, version >= Q::Answer::FIRST_FLEXIBLE, 256);
        response.encode(&mut writer, version);
        Answer::of_parts(writer.into_parts())
    }

    fn error_in(&self, response: &Bytes) -> Option<ErrorCode> {
        self.read(response)?.first_error().map(ErrorCode::from_code)
    }
}
