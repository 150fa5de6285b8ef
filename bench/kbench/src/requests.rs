//! Metadata, Produce and Fetch requests for one topic, and their responses.

use crate::wire::{Answer, Body, Connection};
use crate::{be32, be64};
use std::collections::BTreeMap;
use std::io;

/// What a broker knows about the cluster and one topic.
#[derive(Default)]
pub struct Metadata {
    pub addresses: BTreeMap<i32, String>,
    /// The leader of each partition.
    pub leaders: BTreeMap<i32, i32>,
    /// Number of partitions that have a leader and a full ISR.
    pub in_sync: usize,
}

pub fn metadata(connection: &mut Connection, topic: &str) -> io::Result<Metadata> {
    let mut answer = connection.try_ask(3, 4, &Body::default().i32(1).text(topic).i8(0))?;
    let mut found = Metadata::default();
    answer.i32();
    for _ in 0..answer.i32() {
        let id = answer.i32();
        let host = answer.text();
        let port = answer.i32();
        let _rack = answer.text();
        found.addresses.insert(id, format!("{host}:{port}"));
    }
    let _cluster = answer.text();
    let _controller = answer.i32();
    let _topics = answer.i32();
    let _error = answer.i16();
    let _name = answer.text();
    let _internal = answer.i8();
    for _ in 0..answer.i32() {
        let _error = answer.i16();
        let index = answer.i32();
        let leader = answer.i32();
        let (replicas, isr) = (answer.skip_array(4), answer.skip_array(4));
        found.leaders.insert(index, leader);
        found.in_sync += usize::from(leader >= 0 && isr == replicas);
    }
    Ok(found)
}

/// The body of a Produce v7 with a batch for each of these partitions.
pub fn produce(topic: &str, acks: i16, batches: &[(i32, &[u8])]) -> Body {
    let body = Body::default()
        .i16(-1)
        .i16(acks)
        .i32(30_000)
        .i32(1)
        .text(topic)
        .i32(batches.len() as i32);
    batches
        .iter()
        .fold(body, |body, (index, batch)| body.i32(*index).bytes(batch))
}

/// A partition of a Produce response.
pub struct Produced {
    pub index: i32,
    pub error: i16,
    pub offset: i64,
}

pub fn produced(mut answer: Answer) -> Vec<Produced> {
    let _topics = answer.i32();
    let _name = answer.text();
    let count = answer.i32();
    let partition = |_| {
        let (index, error, offset, _) = (answer.i32(), answer.i16(), answer.i64(), answer.raw(16));
        Produced { index, error, offset }
    };
    (0..count).map(partition).collect()
}

/// A fetch session (KIP-227).
#[derive(Clone, Copy, PartialEq)]
pub struct Session {
    pub id: i32,
    pub epoch: i32,
}

impl Session {
    pub const NONE: Session = Session { id: 0, epoch: -1 };
    pub const NEW: Session = Session { id: 0, epoch: 0 };
}

/// The body of a Fetch v7 for these partitions and offsets.
pub fn fetch(topic: &str, session: Session, offsets: &[(i32, i64)]) -> Body {
    let body = Body::default()
        .i32(-1)
        .i32(500)
        .i32(1)
        .i32(50 << 20)
        .i8(0)
        .i32(session.id)
        .i32(session.epoch);
    let body = body.i32(1).text(topic).i32(offsets.len() as i32);
    offsets
        .iter()
        .fold(body, |body, (index, offset)| {
            body.i32(*index).i64(*offset).i64(-1).i32(1 << 20)
        })
        .i32(0)
}

/// A partition of a Fetch response.
pub struct Fetched {
    pub index: i32,
    pub error: i16,
    records: Vec<u8>,
}

impl Fetched {
    /// The complete batches, each with its base offset.
    pub fn batches(&self) -> impl Iterator<Item = (i64, &[u8])> {
        let mut rest = &self.records[..];
        std::iter::from_fn(move || {
            let batch = rest.split_off(..12 + be32(rest.get(..12)?, 8) as usize)?;
            Some((be64(batch, 0), batch))
        })
    }
}

/// Returns the session id and the partitions.
pub fn fetched(mut answer: Answer) -> (i32, Vec<Fetched>) {
    let _throttle = answer.i32();
    let error = answer.i16();
    let session = answer.i32();
    assert_eq!(error, 0, "the error of a Fetch");
    let mut partitions = Vec::new();
    for _ in 0..answer.i32() {
        answer.text();
        for _ in 0..answer.i32() {
            let index = answer.i32();
            let error = answer.i16();
            let _offsets = answer.raw(24);
            answer.skip_array(16); // Aborted transactions.
            partitions.push(Fetched {
                index,
                error,
                records: answer.bytes(),
            });
        }
    }
    (session, partitions)
}
