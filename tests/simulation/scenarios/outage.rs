//! All nodes of a cluster lose power at the same moment, several times. Unlike other scenarios, this one depends on its
//! seed, and every tenth seed plays it.
//!
//! Random runs let only one broker lose power, because they expect every acknowledged record to survive. Here records
//! may be lost, but only those that no replica has flushed. Afterwards all replicas must be in sync again, and serve
//! the same records.
//!
//! A transaction may be open when the power fails. It may hang then, as in Kafka, but those of the next producer must
//! be exact.

use crate::admins::Admin;
use crate::availability;
use crate::cluster::{brokers, nodes};
use crate::fault_model::Row;
use crate::readers::read_all;
use crate::replicas::flushed_end;
use crate::scenarios::{CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{BRIEF, LATEST, LONG, NUMBERS, PARTS, Partition, all_partitions};
use crate::transactions::{Epochs, Transactional, Written};
use ottla_system::simulated::{disk, random};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const OUTAGE: Scenario = scenario("site-loses-power", Row::A2, CLUSTER, |stage| {
    Box::pin(site_loses_power(stage))
});

const OUTAGES: usize = 3;

async fn site_loses_power(stage: &Stage) {
    stage.create(&LONG).await;
    let partitions = [&NUMBERS, &LATEST, &BRIEF, &LONG].map(|topic| topic.partition(0));
    let name = "t".into();
    let history = stage.history.clone();
    let producer = Transactional { name, history };
    let mut written = Vec::new();
    for _ in 0..OUTAGES {
        for _ in 0..=random::below(3) {
            work(stage, &partitions).await;
        }
        let time = Duration::from_millis(random::below(4_000));
        let _ = timeout(time, producer.write(Epochs::OnePerTransaction, &mut written, |_| true)).await;
        lose_power(stage).await;
        availability::check(&stage.history).await;
        stage.let_lead(brokers()[random::below(3) as usize]).await;
        judge_transactions(stage, &producer, &mut written).await;
        for partition in partitions {
            stage.write(partition, 1).await;
            stage.judge(partition).await;
        }
    }
    for broker in brokers() {
        stage.let_lead(*broker).await;
        for partition in partitions {
            stage.judge(partition).await;
        }
    }
}

/// Lets a new producer write some transactions, and checks them.
async fn judge_transactions(stage: &Stage, producer: &Transactional, written: &mut Vec<Written>) {
    let earlier = written.len();
    let write_and_read = async {
        producer
            .write(Epochs::OnePerTransaction, written, |count| count < earlier + 4)
            .await;
        let mut all = BTreeMap::new();
        for partition in PARTS.all_partitions() {
            // Only transactions that were left open on purpose, or by the outage, are still open.
            Admin::of(&PARTS, stage.history.clone())
                .abort_transactions(partition)
                .await;
            let records = read_all(partition, &stage.history).await;
            all.insert(partition, records.into_values().collect());
        }
        all
    };
    let Ok(all) = timeout(2 * TIMEOUT, write_and_read).await else {
        return stage.history.waited_for("transactions do not end after the outage");
    };
    for one in &written[earlier..] {
        one.judge(&all, &stage.history);
    }
}

/// Writes records, and deletes most of some. Sometimes there is time for segments to roll, expire and be compacted.
async fn work(stage: &Stage, partitions: &[Partition]) {
    for partition in partitions {
        stage.write(*partition, random::below(30) as usize).await;
        if [&NUMBERS, &LONG].contains(&partition.topic) && random::once_in(2) {
            let end = stage.history.last_acknowledged(*partition).map_or(0, |last| last + 1);
            let offset = (end - random::below(20) as i64).max(0);
            Admin::of(partition.topic, stage.history.clone())
                .try_to_delete(*partition, offset)
                .await;
        }
    }
    if random::once_in(3) {
        let node = brokers()[random::below(3) as usize];
        disk::write_back(&stage.cluster.folder(node)).expect("a folder in memory can be read");
    }
    let max_ms = [1, 3_000, 40_000][random::below(3) as usize];
    sleep(Duration::from_millis(random::below(max_ms))).await;
}

/// The nodes return in any order, within two seconds.
async fn lose_power(stage: &Stage) {
    for node in nodes() {
        stage.cluster.kill(*node).await;
    }
    for partition in all_partitions().chain([LONG.partition(0)]) {
        let folders = brokers()
            .iter()
            .map(|node| stage.cluster.folder(*node).join(partition.to_string()));
        let end = folders.map(|folder| flushed_end(&folder)).max().unwrap_or(0);
        stage.history.note(format_args!("{partition} was flushed up to {end}"));
        stage.history.forgive_from(partition, end);
        if end == 0 {
            stage.history.forgive_first_segment(partition);
        }
    }
    let mut off = nodes().to_vec();
    while !off.is_empty() {
        let node = off.swap_remove(random::below(off.len() as u64) as usize);
        stage.cluster.lose_power(node).await;
        stage.cluster.start(node);
        sleep(Duration::from_millis(random::below(500))).await;
    }
}
