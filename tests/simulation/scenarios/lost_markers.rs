//! Scenarios about a single node that loses transaction markers. No marker that it writes again may have the wrong
//! outcome.

use crate::configs::{TOPIC, set_config};
use crate::damage::{Damage, segments};
use crate::fault_model::Row;
use crate::readers::read_all;
use crate::repairs;
use crate::scenarios::{ALONE, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{INTERNAL, PARTS};
use crate::transactions::{Epochs, Transactional};
use ottla_records::batch::batches;
use ottla_system::simulated::{disk, hosts, random};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[
    LOST_MARKERS,
    scenario("commit-survives-in-one-partition", Row::C2, ALONE, |stage| {
        Box::pin(commit_survives_in_one_partition(stage))
    }),
];

/// This scenario depends on its seed, and every twentieth seed plays it.
pub const LOST_MARKERS: Scenario = scenario("markers-lost-again-and-again", Row::C1, ALONE, |stage| {
    Box::pin(lose_markers(stage))
});

const POWER_FAILURES: usize = 12;

/// The power fails again and again while producers write. The coordinators keep all their records, but the partitions
/// lose their ends.
async fn lose_markers(stage: &Stage) {
    let own = hosts::current().expect("the host of the clients");
    let (stop, stopping) = watch::channel(false);
    let mut producers = JoinSet::new();
    for (number, epochs) in [Epochs::Shared, Epochs::Shared, Epochs::OnePerTransaction]
        .into_iter()
        .enumerate()
    {
        let name = format!("t{number}");
        let history = stage.history.clone();
        producers.spawn(own.own(Transactional { name, history }.run(epochs, stopping.clone())));
    }
    sleep(Duration::from_secs(5)).await;
    for _ in 0..POWER_FAILURES {
        // Short segments let compaction remove older transactions from the logs of the coordinators.
        let segment_ms = ["200", "600000"][random::below(2) as usize];
        set_config(TOPIC, INTERNAL[1], "segment.ms", segment_ms).await;
        sleep(Duration::from_millis(2_000 + random::below(2_000))).await;
        disk::flush_all(&stage.cluster.folder(1)).expect("a folder in memory can be read");
        sleep(Duration::from_millis(random::below(3_000))).await;
        lose_power(stage).await;
    }
    stop.send_replace(true);
    let Ok(transactions) = timeout(TIMEOUT, producers.join_all()).await else {
        return stage.history.waited_for("the producers do not end");
    };
    for partition in PARTS.all_partitions() {
        if timeout(2 * TIMEOUT, read_all(partition, &stage.history)).await.is_err() {
            stage.history.waited_for(format_args!("{partition} cannot be read"));
        }
    }
    let repairs = repairs::judge(&transactions, &stage.history);
    stage.history.note(format_args!("{repairs} markers were written again"));
}

async fn lose_power(stage: &Stage) {
    stage.cluster.kill(1).await;
    for index in 0..2 {
        let coordinator = stage.cluster.folder(1).join(format!("{}-{index}", INTERNAL[1]));
        disk::flush_all(&coordinator).expect("the folder of a node that does not run");
    }
    stage.cluster.lose_power(1).await;
    let max_ms = [100, 100, 30_000][random::below(3) as usize];
    sleep(Duration::from_millis(random::below(max_ms))).await;
    stage.cluster.start(1);
}

/// The coordinator loses a committed transaction, and so does one of its partitions. The other one keeps the marker.
async fn commit_survives_in_one_partition(stage: &Stage) {
    let mut transactions = Vec::new();
    for (name, epochs) in [("shared", Epochs::Shared), ("own", Epochs::OnePerTransaction)] {
        let partitions = [PARTS.partition(0), PARTS.partition(1 + transactions.len() as i32)];
        let name = name.to_owned();
        let history = stage.history.clone();
        let producer = Transactional { name, history };
        let written = producer.commit_in(&partitions, epochs).await;
        transactions.push((producer.name, vec![written]));
    }
    sleep(Duration::from_millis(100)).await;
    stage.fail_in_turn([1]).await;
    stage.damage(Damage::MissingPartitions, 1, INTERNAL[1]);
    for partition in [PARTS.partition(1), PARTS.partition(2)] {
        // The marker may have begun a new segment.
        let files = segments(&stage.cluster.folder(1).join(partition.to_string()));
        let log = files.ok().and_then(|mut files| files.pop()).expect("a segment");
        let bytes = std::fs::read(&log).expect("the folder of a node that does not run");
        let marker = batches(&bytes).last().expect("a marker").size();
        std::fs::write(log, &bytes[..bytes.len() - marker]).expect("the folder of a node that does not run");
    }
    stage.cluster.start(1);
    // They can be read only once an administrator has ended the transactions that the node names in its log.
    for partition in PARTS.all_partitions() {
        stage.judge(partition).await;
    }
    repairs::judge(&transactions, &stage.history);
}
