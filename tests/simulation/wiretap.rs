//! Reads the requests and responses on the controllers' listeners, and hands votes and fetches to `quorum_checks`.
//! It can also hold up the requests of one type between nodes, while all others go on.

use crate::cluster::{CLIENTS, PORT};
use crate::controllers::CONTROLLER_PORT;
use crate::quorum_checks::QuorumChecks;
use bytes::{Buf, Bytes, BytesMut};
use ottla_messages::Message;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::vote_request::{PartitionData as Candidacy, VoteRequest};
use ottla_messages::vote_response::VoteResponse;
use ottla_messages::wire::Reader;
use ottla_system::simulated::net;
use ottla_system::simulated::net::host_at;
use ottla_types::LeaderEpoch;
use ottla_types::protocol::header;
use ottla_types::protocol::header::Prefix;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

static DELAY: Mutex<Option<Delay>> = Mutex::new(None);

/// Holds up the requests of one type that nodes send to each other.
pub struct Delay {
    pub api_key: i16,
    /// How many of them still arrive in time, before the delay begins.
    pub timely: u32,
    pub seconds: u64,
}

/// Applies to requests that are sent from now on.
pub fn set_delay(delay: Option<Delay>) {
    *DELAY.lock().expect("nobody panics with it") = delay;
}

/// Nodes send the length of a request on its own, so the bytes after it begin with the API key.
fn delay_of(bytes: &[u8]) -> Duration {
    let mut delay = DELAY.lock().expect("nobody panics with it");
    let applies = |delay: &&mut Delay| bytes.len() > 4 && bytes.starts_with(&delay.api_key.to_be_bytes());
    match delay.as_mut().filter(applies) {
        Some(Delay { timely: 0, seconds, .. }) => return Duration::from_secs(*seconds),
        Some(delay) => delay.timely -= 1,
        None => {}
    }
    Duration::ZERO
}

/// A request that waits for its response.
enum PendingRequest {
    Vote(Candidacy),
    Fetch { epoch: LeaderEpoch, is_premature: bool },
}

struct Wiretap {
    checks: Arc<QuorumChecks>,
    /// The beginnings of frames, by sender and receiver.
    incomplete: BTreeMap<(SocketAddr, SocketAddr), BytesMut>,
    /// Requests with their versions, by the address of their sender. Each connection has at most one.
    asked: BTreeMap<SocketAddr, (PendingRequest, i16)>,
}

pub fn listen(checks: Arc<QuorumChecks>) {
    let wiretap = Mutex::new(Wiretap {
        checks,
        incomplete: BTreeMap::new(),
        asked: BTreeMap::new(),
    });
    net::tap(Box::new(move |from, to, bytes| {
        if from.port() == CONTROLLER_PORT || to.port() == CONTROLLER_PORT {
            wiretap.lock().expect("nobody panics with it").sent(from, to, bytes);
        }
        let is_request_of_node = [PORT, CONTROLLER_PORT].contains(&to.port()) && host_at(from.ip()) != CLIENTS;
        if is_request_of_node {
            delay_of(bytes)
        } else {
            Duration::ZERO
        }
    }));
}

impl Wiretap {
    fn sent(&mut self, from: SocketAddr, to: SocketAddr, bytes: &[u8]) {
        let mut buffer = self.incomplete.remove(&(from, to)).unwrap_or_default();
        buffer.extend_from_slice(bytes);
        while let Some(frame) = take_frame(&mut buffer) {
            if to.port() == CONTROLLER_PORT {
                self.request(from, frame);
            } else {
                self.response(from, to, frame);
            }
        }
        if !buffer.is_empty() {
            self.incomplete.insert((from, to), buffer);
        }
    }

    fn request(&mut self, from: SocketAddr, frame: Bytes) {
        let prefix = Prefix::read(&frame).expect("a request header");
        let sender = host_at(from.ip());
        let asked = match prefix.key {
            VoteRequest::KEY => {
                let mut request: VoteRequest = read_request(frame, prefix.version);
                let candidacy = request.topics.remove(0).partitions.remove(0);
                if sender != CLIENTS {
                    self.checks.asks_for_vote(sender, &candidacy);
                }
                PendingRequest::Vote(candidacy)
            }
            FetchRequest::KEY => {
                let mut request: FetchRequest = read_request(frame, prefix.version);
                let position = request.topics.remove(0).partitions.remove(0);
                PendingRequest::Fetch {
                    epoch: position.current_leader_epoch,
                    is_premature: self.checks.is_premature(sender, &position),
                }
            }
            _ => {
                self.asked.remove(&from);
                return;
            }
        };
        self.asked.insert(from, (asked, prefix.version));
    }

    fn response(&mut self, from: SocketAddr, to: SocketAddr, frame: Bytes) {
        let sender = host_at(from.ip());
        match self.asked.remove(&to) {
            Some((PendingRequest::Vote(candidacy), version)) => {
                let response: VoteResponse = read_response(frame, version);
                let mut votes = response.topics.iter().flat_map(|topic| &topic.partitions);
                if votes.any(|vote| vote.vote_granted) && !candidacy.pre_vote {
                    self.checks.votes(sender, &candidacy);
                }
            }
            Some((PendingRequest::Fetch { epoch, is_premature }, version)) => {
                let response: FetchResponse = read_response(frame, version);
                let mut all = response.responses.iter().flat_map(|topic| &topic.partitions);
                if let Some(data) = all.find(|data| data.error_code == 0) {
                    self.checks.leads(sender, epoch, data);
                    if is_premature {
                        self.checks.answers_premature(host_at(to.ip()), data);
                    }
                }
            }
            None => {}
        }
    }
}

fn take_frame(buffer: &mut BytesMut) -> Option<Bytes> {
    let size = u32::from_be_bytes(*buffer.first_chunk()?) as usize;
    if buffer.len() < 4 + size {
        return None;
    }
    buffer.advance(4);
    Some(buffer.split_to(size).freeze())
}

/// Nodes of the same release use only flexible versions with each other.
fn read_request<Q: Message>(frame: Bytes, version: i16) -> Q {
    let mut reader = Reader::new(frame);
    header::client_id(&mut reader, true).expect("a request header");
    Q::decode(&mut reader, version).expect("a request")
}

/// The header has a correlation id and no tagged fields.
fn read_response<A: Message>(frame: Bytes, version: i16) -> A {
    A::decode(&mut Reader::new(frame.slice(5..)), version).expect("a response")
}
