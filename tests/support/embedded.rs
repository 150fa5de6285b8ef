//! A cluster in the process of the test, with its control API and simple clients.

use crate::support::client::Client;
use crate::support::groups::{coordinator, try_commit};
use crate::support::log::read_all;
use crate::support::transactional::until_ready;
use crate::support::waiting::eventually;
use bytes::Bytes;
use ottla::{Builder, Cluster, Error};
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::MetadataResponse;
use ottla_records::batch::Batch;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use ottla_system as system;
use ottla_types::Uuid;
use serde_json::{Value, json};

/// A cluster with test controls.
pub struct Controlled(pub Cluster);

impl Controlled {
    /// One broker, with the topic `t` of two partitions.
    pub fn single() -> Controlled {
        Controlled::start(Cluster::builder().topic("t:2"))
    }

    pub fn start(builder: Builder) -> Controlled {
        Controlled(builder.test_controls().start().unwrap())
    }

    pub fn client(&self, broker: i32) -> Client {
        connect(self.0.nodes()[broker as usize - 1].address.as_ref().unwrap())
    }

    /// Makes a call such as `POST /reset`. The error has the status and the body.
    pub fn try_call(&self, call: &str, body: Value) -> Result<Value, (u16, Value)> {
        let (method, path) = call.split_once(' ').unwrap();
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        match self.0.control(method, path, &body) {
            Ok(answer) => Ok(serde_json::from_str(&answer).unwrap()),
            Err(Error::Refused { status, body }) => Err((status, serde_json::from_str(&body).unwrap())),
            Err(error) => panic!("{error}"),
        }
    }

    #[track_caller]
    pub fn call(&self, call: &str, body: Value) -> Value {
        self.try_call(call, body).unwrap()
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.call(&format!("GET {path}"), Value::Null)
    }

    /// Adds a rule, and returns its path.
    #[track_caller]
    pub fn rule(&self, conditions: Value, effects: Value) -> String {
        format!(
            "/faults/{}",
            self.call("POST /faults", json!({"match": conditions, "do": effects}))["id"]
        )
    }
}

pub fn connect(address: &str) -> Client {
    let (host, port) = address.rsplit_once(':').unwrap();
    Client::connect((host, port.parse().unwrap())).unwrap()
}

/// A batch of one record with the current time: `key=value`, or only a key for a tombstone.
pub fn record(text: &str) -> Bytes {
    let (key, value) = text
        .split_once('=')
        .map_or((text, None), |(key, value)| (key, Some(value)));
    let mut builder = BatchBuilder::new(BatchSpec::default());
    builder.push(system::date(), Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    builder.finish(Compression::NONE)
}

/// Writes records to partition 0.
pub fn write(client: &mut Client, topic: &str, records: &[&str]) {
    for text in records {
        assert_eq!(
            until_ready(|| (client.produce(topic, 0, record(text)).unwrap().error_code, ())).0,
            0
        );
    }
}

/// The records of a partition, in the notation of `record`.
pub fn read(client: &mut Client, topic: &str, partition: i32) -> Vec<String> {
    let mut found = Vec::new();
    // A new leader knows the end only when its followers have fetched.
    let mut at = eventually(|| read_all(client, topic, partition).ok()).start;
    while let Some(ottla_messages::writer::Records::Bytes(bytes)) = client.fetch(topic, partition, at).unwrap().records
        && let Some(batch) = Batch::parse(&bytes)
    {
        let visit = |record: ottla_records::reader::Record<'_>| {
            let parts = record.key.into_iter().chain(record.value).map(String::from_utf8_lossy);
            found.push(Vec::from_iter(parts).join("="));
            true
        };
        batch.for_each_record(1 << 20, visit).unwrap();
        at = batch.header.next_offset();
    }
    found
}

/// Commits an offset of `t-0` for the group `g`, without being a member.
#[track_caller]
pub fn commit(client: &mut Client, offset: i64) {
    coordinator(client);
    assert_eq!(until_ready(|| (try_commit(client, offset), ())).0, 0);
}

/// The id of the first topic.
pub fn topic_id(client: &mut Client) -> Uuid {
    let request = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    client.call::<_, MetadataResponse>(12, &request).unwrap().topics[0].topic_id
}
