//! The topics of a simulated cluster, and which of their records must be kept.

use crate::client::Client;
use crate::cluster::brokers;
use crate::mirror::SOURCE;
use crate::tier;
use ottla_messages::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::delete_topics_request::DeleteTopicsRequest;
use ottla_messages::delete_topics_response::DeleteTopicsResponse;
use std::cmp::Ordering;
use std::fmt;
use std::time::Duration;
use tokio::time::sleep;

const EXISTS: i16 = 36;

/// Which records of a topic must exist at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    /// All records except those removed by DeleteRecords.
    Everything,
    LatestOfKey,
    For(Duration),
}

/// A topic with its expected retention.
#[derive(Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: &'static str,
    pub partitions: i32,
    pub keeping: Keeping,
    /// Maximum batch size.
    pub largest: usize,
    configs: &'static [(&'static str, &'static str)],
}

/// Has small segments. DeleteRecords removes records, and partitions are reassigned.
pub static NUMBERS: Topic = Topic {
    name: "numbers",
    partitions: 3,
    keeping: Keeping::Everything,
    largest: 9_000,
    configs: &[("internal.segment.bytes", "9000"), ("max.message.bytes", "9000")],
};

/// Compacted, with only a few keys.
pub static LATEST: Topic = Topic {
    name: "latest",
    partitions: 2,
    keeping: Keeping::LatestOfKey,
    largest: 3_000,
    configs: &[
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "3000"),
        ("max.message.bytes", "3000"),
    ],
};

/// Written by transactions. Each record has a unique key, so compaction removes only aborted records.
pub static PARTS: Topic = Topic {
    name: "parts",
    partitions: 3,
    keeping: Keeping::Everything,
    largest: 3_000,
    configs: &[
        ("cleanup.policy", "compact"),
        ("internal.segment.bytes", "3000"),
        ("max.message.bytes", "3000"),
    ],
};

/// Deletes records after some seconds.
pub static BRIEF: Topic = Topic {
    name: "brief",
    partitions: 1,
    keeping: Keeping::For(Duration::from_secs(10)),
    largest: 1_000,
    configs: &[
        ("retention.ms", "10000"),
        ("internal.segment.bytes", "1000"),
        ("max.message.bytes", "1000"),
    ],
};

/// Accepts the largest request that brokers accept by default (100 MiB), minus the bytes around the batch.
pub static LARGE: Topic = Topic {
    name: "large",
    partitions: 1,
    keeping: Keeping::Everything,
    largest: (100 << 20) - 100,
    configs: &[("max.message.bytes", "104857600")],
};

/// Has a single large segment, whose end is not flushed.
pub static LONG: Topic = Topic {
    name: "long",
    partitions: 1,
    keeping: Keeping::Everything,
    largest: 4_096,
    configs: &[("max.message.bytes", "4096"), ("segment.ms", "600000")],
};

pub static ALL: [&Topic; 4] = [&NUMBERS, &LATEST, &PARTS, &BRIEF];

/// Only a mirror can write to these, and only one scenario creates them.
pub static MIRRORED: [&Topic; 2] = [
    &Topic {
        name: "mirrored-latest",
        partitions: 2,
        keeping: Keeping::LatestOfKey,
        largest: 2_000,
        configs: &[
            ("ottla.mirror.source", SOURCE),
            ("cleanup.policy", "compact"),
            ("internal.segment.bytes", "2000"),
        ],
    },
    &Topic {
        name: "mirrored-all",
        partitions: 2,
        keeping: Keeping::Everything,
        largest: 4_000,
        configs: &[("ottla.mirror.source", SOURCE), ("internal.segment.bytes", "4000")],
    },
];

/// Internal topics, which the brokers create.
pub const INTERNAL: [&str; 3] = ["__consumer_offsets", "__transaction_state", SHARE_STATES];
/// Exists only in runs with a share group.
pub const SHARE_STATES: &str = "__share_group_state";

/// A partition of one of these topics.
#[derive(Clone, Copy, Debug)]
pub struct Partition {
    pub topic: &'static Topic,
    pub index: i32,
}

impl Partition {
    fn id(&self) -> (&'static str, i32) {
        (self.topic.name, self.index)
    }
}

impl PartialEq for Partition {
    fn eq(&self, other: &Partition) -> bool {
        self.id() == other.id()
    }
}

impl Eq for Partition {}

impl PartialOrd for Partition {
    fn partial_cmp(&self, other: &Partition) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Partition {
    fn cmp(&self, other: &Partition) -> Ordering {
        self.id().cmp(&other.id())
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic.name, self.index)
    }
}

impl Topic {
    pub fn partition(&'static self, index: i32) -> Partition {
        Partition { topic: self, index }
    }

    pub fn all_partitions(&'static self) -> impl Iterator<Item = Partition> {
        (0..self.partitions).map(|index| self.partition(index))
    }

    /// Whether the log always starts at offset 0. Compaction keeps the log start offset even if it removes the record
    /// there, so consumers that lag can continue.
    pub fn loses_nothing(&self) -> bool {
        self.name == LATEST.name || self.name == PARTS.name
    }

    pub async fn create(&self) {
        let configs = self.configs.iter().map(|(name, value)| CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
        });
        create(self.name, self.partitions, configs.collect()).await;
    }
}

/// All partitions that clients write to and read from.
pub fn all_partitions() -> impl Iterator<Item = Partition> {
    ALL.into_iter().flat_map(Topic::all_partitions)
}

/// Creates a topic and retries until it exists.
pub async fn create(name: &str, partitions: i32, mut configs: Vec<CreatableTopicConfig>) {
    for (key, value) in tier::topic_configs(name) {
        configs.retain(|own| own.name != key);
        configs.push(CreatableTopicConfig {
            name: key.into(),
            value: Some(value.into()),
        });
    }
    let mut client = Client::new("admin", name);
    loop {
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: name.into(),
                num_partitions: partitions,
                replication_factor: brokers().len() as i16,
                configs: configs.clone(),
                ..Default::default()
            }],
            timeout_ms: 10_000,
            ..Default::default()
        };
        let answer: Result<CreateTopicsResponse, _> = client.ask(Client::anybody(), &request, 7).await;
        let code = answer.ok().and_then(|answer| Some(answer.topics.first()?.error_code));
        if matches!(code, Some(0 | EXISTS)) {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

pub fn deletion(name: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest {
        topic_names: vec![name.into()],
        timeout_ms: 3_000,
        ..Default::default()
    }
}

/// Deletes a topic through this broker, which must be running.
pub async fn delete(broker: i32, name: &str) {
    let answer = Client::new("admin", name).ask(broker, &deletion(name), 5).await;
    let _: DeleteTopicsResponse = answer.expect("an answer");
}
