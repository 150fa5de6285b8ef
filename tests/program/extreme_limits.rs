//! Runs a cluster with every configurable limit at its largest legal value, and with all buffers at their smallest.
//!
//! The largest values find overflows and allocations that are sized by a limit. The smallest ones find readers that get
//! stuck at a batch that is larger than their buffer. The limits are taken from the tables of configuration keys, so a
//! new one is covered without a change here.

use crate::support::cluster::{Cluster, reassign};
use crate::support::tool;
use crate::support::transactional::{Producer, coordinator};
use crate::support::waiting::wait_until;
use ottla_config::check::Check;
use ottla_config::key::{Key, Support, ValueType};
use ottla_config::keys::broker_keys;

/// A key whose name contains one of these words is an upper limit, a time limit or the size of a buffer.
const LIMIT_WORDS: [&str; 7] = [
    "max",
    "timeout",
    "retention",
    "expiration",
    "bytes",
    "size",
    "segment.ms",
];

/// Keys with these words are left out: lower limits, and times for which the cluster would really wait.
const LEFT_OUT: [&str; 3] = [".min.", "replica.fetch.wait.max.ms", "broker.session.timeout.ms"];

/// The smallest legal sizes of all buffers that records pass through.
const MIN_BUFFERS: [(&str, &str); 10] = [
    ("fetch.max.bytes", "1024"),
    ("replica.fetch.max.bytes", "0"),
    ("replica.fetch.response.max.bytes", "0"),
    ("controller.quorum.fetch.max.bytes", "1"),
    ("controller.quorum.fetch.snapshot.max.bytes", "1000"),
    ("metadata.log.max.record.bytes.between.snapshots", "1"),
    ("offsets.load.buffer.size", "1"),
    ("transaction.state.log.load.buffer.size", "1"),
    ("log.cleaner.io.buffer.size", "0"),
    ("log.index.interval.bytes", "0"),
];

/// Settings that keep the test short.
const QUICK: [(&str, &str); 4] = [
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("log.cleaner.backoff.ms", "100"),
];

/// Length of a line for the console tools. Its batch is just below the default `message.max.bytes`.
const LINE: usize = 1_000_000;
/// The longest string that a metadata record can hold.
const MAX_CONFIG_LENGTH: usize = 32_767;

#[test]
fn a_cluster_works_with_every_limit_at_its_largest_legal_value() {
    let has_any = |key: &Key, words: &[&str]| words.iter().any(|word| key.name.contains(word));
    let is_limit = |key: &&Key| has_any(key, &LIMIT_WORDS) && !has_any(key, &LEFT_OUT);
    let largest: Vec<(&str, String)> = broker_keys()
        .filter(|key| is_limit(key) && !matches!(key.support, Support::Refused(..)))
        .filter_map(|key| Some((key.name, largest_value(key)?.to_string())))
        .collect();
    assert!(largest.len() > 100, "only {} limits were found", largest.len());
    let largest: Vec<_> = largest.iter().map(|(name, value)| (*name, value.as_str())).collect();
    use_every_part(&largest);
}

#[test]
fn a_cluster_works_with_every_buffer_at_its_smallest_legal_size() {
    use_every_part(&MIN_BUFFERS);
}

/// `None` if the key is not a whole number.
fn largest_value(key: &Key) -> Option<i64> {
    let of_type = match key.kind {
        ValueType::Short => i16::MAX.into(),
        ValueType::Int => i32::MAX.into(),
        ValueType::Long => i64::MAX,
        _ => return None,
    };
    match key.check {
        Check::Between(_, max) => Some(max),
        _ => Some(of_type),
    }
}

/// Sends large records and large metadata through replication, compaction, coordinators, a restart and the tools.
fn use_every_part(limits: &[(&str, &str)]) {
    let mut cluster = Cluster::start(&[limits, &QUICK].concat());
    let mut client = cluster.create_first_topic("t", &[1, 2]);
    // Each entry has seven characters and a comma.
    let throttled: Vec<_> = (10_000..)
        .take(MAX_CONFIG_LENGTH / 8)
        .map(|index| format!("{index}:9"))
        .collect();
    let throttled = throttled.join(",");
    let configs = [
        ("leader.replication.throttled.replicas", throttled.as_str()),
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0.0"),
        ("segment.bytes", "1048576"),
    ];
    for (key, value) in configs {
        assert_eq!(client.set_topic_config("t", key, value).unwrap(), 0, "{key}");
        wait_until(|| client.topic_config("t", key).unwrap().as_deref() == Some(value));
    }

    let lines = ["a", "b", "c"].map(|letter| format!("key:{}\n", letter.repeat(LINE)));
    let port = cluster.broker(1).port;
    let producer = "console-producer --topic t --property parse.key=true --property key.separator=:";
    tool::feed(port, producer, &lines.concat());
    commit_a_transaction(&cluster);

    // Broker 3 must fetch the metadata and the records that it has missed.
    let (is_clean, said) = cluster.take(3).stop();
    assert!(is_clean, "{said}");
    cluster.start_broker(3);
    reassign(&mut client, "t", &[3, 1]);
    let mut client = cluster.client(3);
    let has_moved = |replicas: &[i32]| replicas == [3, 1];
    let moved = client.metadata_when(|metadata| {
        let mut topics = metadata
            .topics
            .iter()
            .filter(|topic| topic.name.as_deref() == Some("t"));
        topics.any(|topic| has_moved(&topic.partitions[0].replica_nodes))
    });
    moved.unwrap();
    let stored = client.topic_config("t", "leader.replication.throttled.replicas");
    assert!(stored.unwrap() == Some(throttled), "the long config has changed");

    // Compaction removes the first record. The last one is in the active segment, so the second one stays.
    let consume = |options| tool::ask(port, &format!("console-consumer --topic t {options}"));
    wait_until(|| consume("--partition 0 --offset earliest --max-messages 1").starts_with('b'));
    let read = consume("--group readers --from-beginning --max-messages 2");
    assert!(
        read == lines[1..].concat().replace("key:", ""),
        "{} bytes were read",
        read.len()
    );
}

fn commit_a_transaction(cluster: &Cluster) {
    let node = coordinator(&mut cluster.client(1), "id");
    let mut coordinator = cluster.client(node);
    let mut producer = Producer::begin(&mut coordinator, "id");
    assert_eq!(producer.add(&mut coordinator, "t", 0), 0);
    let mut leader = cluster.client(1);
    let (error, offset) = producer.send(&mut leader, 9, "t", 0);
    assert_eq!(error, 0);
    assert_eq!(producer.end(&mut coordinator, 3, true), 0);
    wait_until(|| leader.stable_offset("t", 0).unwrap() > offset);
}
