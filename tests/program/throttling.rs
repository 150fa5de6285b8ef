//! Reassigned partitions are copied no faster than the replication throttle allows, without delaying other partitions.

use crate::support::client::{BROKER, Client};
use crate::support::cluster::{Cluster, reassign};
use crate::support::log::plain_batch;
use crate::support::waiting::{Deadline, TIMEOUT};
use ottla_messages::metadata_response::MetadataResponse;
use std::time::{Duration, Instant};

const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const LISTS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// Size of each batch, and of the largest part of a partition in one Fetch response.
const PIECE: usize = 50_000;
const PIECES: usize = 30;
const SMALL_FETCHES: (&str, &str) = ("replica.fetch.max.bytes", "50000");
/// Measures the rate over the whole test.
const LONG_MEMORY: (&str, &str) = ("replication.quota.window.num", "1000000");

fn write(client: &mut Client, topic: &str) {
    client.append(topic, 0, plain_batch("r", 1, PIECE));
}

/// Creates topics with records that only broker 1 has.
fn fill(cluster: &Cluster, topics: &[&str]) -> Client {
    let mut client = cluster.client(1);
    for topic in topics {
        cluster.create_topic(topic, &[1]);
    }
    let all_led = |metadata: &MetadataResponse| {
        let led = metadata
            .topics
            .iter()
            .filter(|topic| topic.partitions[0].leader_id == 1);
        led.count() == topics.len()
    };
    client.metadata_when(all_led).unwrap();
    for topic in topics {
        (0..PIECES).for_each(|_| write(&mut client, topic));
    }
    client
}

fn limit(client: &mut Client, rates: &[&str], bytes_per_second: usize) {
    for rate in rates {
        let set = client.set_config(BROKER, "", rate, &bytes_per_second.to_string());
        assert_eq!(set.unwrap(), 0);
    }
}

fn throttle(client: &mut Client, topic: &str, list: &str, replicas: &str) {
    assert_eq!(client.set_topic_config(topic, list, replicas).unwrap(), 0);
}

#[test]
fn leader_and_follower_throttles_apply_only_to_the_listed_replicas() {
    let cluster = Cluster::start(&[SMALL_FETCHES, LONG_MEMORY]);
    let mut client = fill(&cluster, &["by-leader", "by-follower", "free"]);
    limit(&mut client, &RATES, 1);
    throttle(&mut client, "by-leader", LISTS[0], "0:1");
    throttle(&mut client, "by-follower", LISTS[1], "0:2");
    // Lists only brokers that do not copy this topic, so it is not throttled.
    throttle(&mut client, "free", LISTS[0], "1:1,0:2,0:3");
    for topic in ["by-leader", "by-follower", "free"] {
        reassign(&mut client, topic, &[1, 2]);
    }
    cluster.until_same(1, 2, "free");
    for topic in ["by-leader", "by-follower"] {
        let copied = cluster.log(2, topic).len();
        assert!(copied <= 2 * PIECE, "{topic}: {copied} bytes at a byte a second");
    }
    limit(&mut client, &RATES[..1], 1_000_000_000);
    cluster.until_same(1, 2, "by-leader");
    assert!(cluster.log(2, "by-follower").len() <= 2 * PIECE);
    throttle(&mut client, "by-follower", LISTS[1], "");
    cluster.until_same(1, 2, "by-follower");
}

#[test]
fn replication_does_not_exceed_the_throttled_rate() {
    const RATE: usize = 500_000;
    let cluster = Cluster::start(&[SMALL_FETCHES]);
    let mut client = fill(&cluster, &["t"]);
    limit(&mut client, &RATES, RATE);
    throttle(&mut client, "t", LISTS[0], "*");
    throttle(&mut client, "t", LISTS[1], "*");
    let (began, deadline) = (Instant::now(), Deadline::after(TIMEOUT));
    reassign(&mut client, "t", &[1, 2]);
    let all = cluster.log(1, "t").len();
    let copied = || {
        let copied = cluster.log(2, "t").len();
        let passed = began.elapsed();
        // Bursts of a second's worth are allowed, and a batch is never split.
        let allowed = (passed + Duration::from_secs(1)).as_millis() as usize * RATE / 1_000 + 2 * PIECE;
        assert!(copied <= allowed, "{copied} bytes after {passed:?}");
        copied
    };
    deadline.wait_for(copied, |copied| *copied == all);
}

#[test]
fn in_sync_replicas_are_not_throttled() {
    let cluster = Cluster::start(&[SMALL_FETCHES, LONG_MEMORY]);
    let mut client = cluster.client(1);
    cluster.create_topic("t", &[1, 2]);
    let in_sync = |metadata: &MetadataResponse| {
        metadata
            .topics
            .iter()
            .any(|topic| topic.partitions[0].isr_nodes.len() == 2)
    };
    client.metadata_when(in_sync).unwrap();
    write(&mut client, "t");
    limit(&mut client, &RATES, 1);
    throttle(&mut client, "t", LISTS[0], "*");
    throttle(&mut client, "t", LISTS[1], "*");
    // A write is acknowledged once both replicas have it.
    (0..PIECES).for_each(|_| write(&mut client, "t"));
    assert!(in_sync(&client.metadata().unwrap()));
}

#[test]
fn a_replica_catches_up_although_replicas_in_sync_exceed_the_throttled_rate() {
    let cluster = Cluster::start(&[SMALL_FETCHES, ("replication.quota.window.num", "2")]);
    let mut client = fill(&cluster, &["behind"]);
    cluster.create_topic("busy", &[1, 2]);
    limit(&mut client, &RATES, PIECE / 2);
    for topic in ["behind", "busy"] {
        LISTS.iter().for_each(|list| throttle(&mut client, topic, list, "*"));
    }
    (0..PIECES).for_each(|_| write(&mut client, "busy"));
    reassign(&mut client, "behind", &[1, 2]);
    let copied = || {
        write(&mut client, "busy");
        cluster.log(2, "behind").len()
    };
    Deadline::after(TIMEOUT).wait_for(copied, |copied| *copied > PIECE);
}
