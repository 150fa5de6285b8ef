//! Deletes a topic and creates it again under the same name. Records of the old topic must never appear in the new one.

use crate::client::Client;
use crate::cluster::losses;
use crate::history::History;
use crate::readers::{Source, read_from};
use crate::topics;
use crate::writers::batch;
use ottla_messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_messages::delete_topics_response::DeleteTopicsResponse;
use ottla_messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::writer::Records;
use ottla_records::build::BatchSpec;
use ottla_system::Instant;
use ottla_system::simulated::random;
use ottla_types::Uuid;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

pub const NAME: &str = "again";
/// Time limit for acknowledged records to be readable. The high watermark may stay behind for as long as faults go on.
const TIMEOUT: Duration = Duration::from_secs(200);
const UNKNOWN_TOPIC_ID: i16 = 100;

/// One incarnation of the topic, from its creation to its deletion.
pub struct Life {
    id: Uuid,
    number: u64,
    tried: u64,
    /// How often a single-node cluster had lost unflushed data when the topic was created.
    losses: u64,
    /// Acknowledged records by offset.
    written: BTreeMap<i64, String>,
}

/// Deletes and recreates the topic.
pub struct Recreator {
    client: Client,
    history: Arc<History>,
    /// Ids of all incarnations so far. A broker that was offline may still know any of them.
    ids: Vec<Uuid>,
}

impl Life {
    /// Whether `all` has every acknowledged record. A power failure of a single-node cluster may lose unflushed
    /// records, so they no longer count then.
    fn is_in(&mut self, all: &BTreeMap<i64, String>) -> bool {
        if self.losses != losses() {
            self.written.clear();
        }
        let mut written = self.written.iter();
        written.all(|(offset, value)| all.get(offset) == Some(value))
    }
}

impl Recreator {
    pub fn new(history: Arc<History>) -> Recreator {
        Recreator {
            client: Client::new("recreator", NAME),
            history,
            ids: Vec::new(),
        }
    }

    /// Creates and deletes one topic after the other. The last one is kept.
    pub async fn run(mut self, stop: watch::Receiver<bool>) {
        for number in 0.. {
            let mut life = self.begin(number).await;
            for _ in 0..1 + random::below(20) {
                self.write(&mut life).await;
                sleep(Duration::from_millis(random::below(300))).await;
            }
            self.check(&mut life).await;
            if *stop.borrow() {
                return;
            }
            self.delete(&life).await;
        }
    }

    /// Creates the topic and waits for its id.
    pub async fn begin(&mut self, number: u64) -> Life {
        let losses = losses();
        topics::create(NAME, 1, Vec::new()).await;
        let id = self.id().await;
        self.ids.push(id);
        self.history
            .note(format_args!("{NAME} is there for life {number}: {id}"));
        Life {
            id,
            number,
            tried: 0,
            losses,
            written: BTreeMap::new(),
        }
    }

    async fn id(&mut self) -> Uuid {
        loop {
            let topic = MetadataRequestTopic {
                name: Some(NAME.into()),
                ..Default::default()
            };
            let request = MetadataRequest {
                topics: Some(vec![topic]),
                allow_auto_topic_creation: false,
                ..Default::default()
            };
            let answer: Result<MetadataResponse, _> = self.client.ask(Client::anybody(), &request, 12).await;
            let topic = answer.ok().and_then(|answer| answer.topics.into_iter().next());
            match topic {
                Some(topic) if topic.error_code == 0 && !self.ids.contains(&topic.topic_id) => return topic.topic_id,
                topic => {
                    let code = topic.map(|topic| topic.error_code);
                    self.history.note(format_args!("{NAME} has no id yet: {code:?}"));
                    sleep(Duration::from_millis(100)).await;
                    // A controller that does not know yet that it was replaced may have said that the old topic exists,
                    // as Kafka's does.
                    topics::create(NAME, 1, Vec::new()).await;
                }
            }
        }
    }

    /// Repeats the request until the record is acknowledged, which may write it more than once. Since Produce v13 the
    /// request names the topic by id, so the leader cannot write to the wrong incarnation.
    pub async fn write(&mut self, life: &mut Life) {
        life.tried += 1;
        let value = format!("life {}/{}", life.number, life.tried);
        let batch = batch(BatchSpec::default(), std::slice::from_ref(&value), None);
        loop {
            let data = PartitionProduceData {
                index: 0,
                records: Some(Records::Bytes(batch.clone())),
            };
            let request = ProduceRequest {
                acks: -1,
                timeout_ms: 3_000,
                topic_data: vec![TopicProduceData {
                    topic_id: life.id,
                    partition_data: vec![data],
                    ..Default::default()
                }],
                ..Default::default()
            };
            let leader = self.client.leader(0).await;
            let answer: Result<ProduceResponse, _> = self.client.ask(leader, &request, 13).await;
            let answer = answer.ok().and_then(|answer| answer.responses.into_iter().next());
            let answer = answer.and_then(|topic| topic.partition_responses.into_iter().next());
            match answer {
                Some(answer) if answer.error_code == 0 => {
                    life.written.insert(answer.base_offset, value);
                    return;
                }
                answer => {
                    let code = answer.map(|answer| answer.error_code);
                    self.history
                        .note(format_args!("{NAME}: {value} again: {code:?} from {leader}"));
                }
            }
            self.client.forget_leaders();
            sleep(Duration::from_millis(100)).await;
        }
    }

    pub async fn check(&mut self, life: &mut Life) {
        let source = Source {
            name: NAME,
            id: Some(life.id),
            index: 0,
        };
        let mut all = read_from(&mut self.client, &source, 0, &self.history)
            .await
            .unwrap_or_default();
        // A new leader learns the high watermark only from its followers' fetches. The first read may have waited
        // for the end of an outage, so the time is counted from here.
        let began = Instant::now();
        while !life.is_in(&all) && began.elapsed() < TIMEOUT {
            sleep(Duration::from_millis(500)).await;
            all = read_from(&mut self.client, &source, 0, &self.history)
                .await
                .unwrap_or_default();
        }
        self.history.note(format_args!(
            "{NAME} holds {} records of life {}",
            all.len(),
            life.number
        ));
        for (offset, value) in &life.written {
            if all.get(offset) != Some(value) {
                let held = all.get(offset);
                self.history.wrong(format_args!(
                    "{NAME}@{offset} was acknowledged as {value}, and is {held:?}"
                ));
            }
        }
        let number = life.number;
        let own = format!("life {number}/");
        if let Some((offset, value)) = all.iter().find(|(_, value)| !value.starts_with(&own)) {
            self.history.wrong(format_args!(
                "{NAME}@{offset} has {value}, which was written to a topic that is deleted; this is life {number}"
            ));
        }
    }

    /// Deletes the topic by id, so that a delayed request cannot delete the next incarnation.
    pub async fn delete(&mut self, life: &Life) {
        loop {
            let request = DeleteTopicsRequest {
                topics: vec![DeleteTopicState {
                    name: None,
                    topic_id: life.id,
                }],
                timeout_ms: 3_000,
                ..Default::default()
            };
            let answer: io::Result<DeleteTopicsResponse> = self.client.ask(Client::anybody(), &request, 6).await;
            let code = answer.map(|answer| answer.responses.first().map(|topic| topic.error_code));
            if matches!(code, Ok(Some(0 | UNKNOWN_TOPIC_ID))) {
                self.history.note(format_args!("{NAME} is deleted"));
                self.client.forget_leaders();
                return;
            }
            self.history.note(format_args!("{NAME} is not deleted yet: {code:?}"));
            sleep(Duration::from_millis(100)).await;
        }
    }
}
