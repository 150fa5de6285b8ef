//! All brokers stop one after the other, the files of one are damaged, and they return in any order. This scenario
//! depends on its seed, and every tenth seed plays one of its two variants.
//!
//! Random runs damage a replica only while another one is in sync. Here it may be the only one that the controller can
//! elect, while the others are behind, late, or cannot reach it. Each acknowledged record is left on another broker,
//! and must survive.

use crate::cluster::brokers;
use crate::configs::{TOPIC, set_config};
use crate::damage::{Damage, take_copy};
use crate::dir_moves::DirMover;
use crate::fault_model::Row;
use crate::log_dirs;
use crate::readers::read_all;
use crate::scenarios::{CLUSTER, Layout, SMALL_RESPONSES, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{INTERNAL, LATEST, LONG, NUMBERS, PARTS, Partition};
use crate::transactions::{Epochs, Transactional, Written};
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{net, random};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The seed chooses the damage, which may be of another row, even of C3. A failure names that row among its faults.
pub const FULL_STOP: Scenario = scenario("damage-during-full-stop", Row::A6, CLUSTER, |stage| {
    Box::pin(full_stop(stage))
});

/// The same, while replicas move between log dirs and the partitions of a follower take turns in its responses.
pub const BUSY_FULL_STOP: Scenario = scenario("moves-during-repair", Row::A6, BUSY, |stage| Box::pin(full_stop(stage)));

const BUSY: Layout = Layout {
    log_dirs: 2,
    ..SMALL_RESPONSES
};

async fn full_stop(stage: &Stage) {
    stage.create(&LONG).await;
    let mut clients = Clients::new(stage);
    clients.work().await;
    if !random::once_in(5) {
        stage.history.fault("min.insync.replicas is 1");
        let topics = [&NUMBERS, &LATEST, &PARTS, &LONG].map(|topic| topic.name);
        for topic in topics.iter().chain(&INTERNAL[..2]) {
            set_config(TOPIC, topic, "min.insync.replicas", "1").await;
        }
    }
    let [first, second, last] = shuffled_brokers();
    let damaged = if random::once_in(4) { second } else { last };
    take_copy(damaged).await.expect("a copy");
    clients.work().await;
    halt(stage, first).await;
    if random::once_in(2) {
        clients.work().await;
    }
    halt(stage, second).await;
    halt(stage, last).await;
    let damage = if random::once_in(4) {
        stage.history.expect_wrong_checksums();
        [Damage::LostPage, Damage::FlippedBit][random::below(2) as usize]
    } else {
        Damage::any()
    };
    let done = damage.happen_to(|_| !random::once_in(4), &stage.cluster, damaged, &stage.history);
    done.expect("the folder of a node that does not run");
    let (stop, stopping) = watch::channel(false);
    let moves = async {
        if log_dirs::are_several() {
            DirMover::new(stage.history.clone()).run(stopping).await;
        }
    };
    let repair = async {
        if random::once_in(2) {
            tokio::join!(start_slowly(stage, damaged), clients.work());
        } else {
            start_slowly(stage, damaged).await;
        }
        for broker in shuffled_brokers() {
            stage.let_lead(broker).await;
            clients.judge().await;
        }
        stop.send_replace(true);
    };
    tokio::join!(moves, repair);
    stage.expect_all_to_run().await;
}

pub(super) fn shuffled_brokers() -> [HostId; 3] {
    let mut left = brokers().to_vec();
    [3, 2, 1].map(|count| left.swap_remove(random::below(count) as usize))
}

/// Stops or kills a broker. The next step may come before a killed one is fenced.
async fn halt(stage: &Stage, broker: HostId) {
    if random::once_in(2) {
        stage.history.fault(format_args!("{broker} stops"));
        stage.cluster.stop(broker).await;
    } else {
        stage.history.fault(format_args!("{broker} is killed"));
        stage.cluster.kill(broker).await;
        sleep(Duration::from_millis(random::below(6_000))).await;
    }
}

/// Some pauses are longer than any limited wait of a leader. Meanwhile the damaged broker may be restarted, or cut off
/// from another.
async fn start_slowly(stage: &Stage, damaged: HostId) {
    for broker in shuffled_brokers() {
        if broker != damaged && random::once_in(4) {
            stage.history.fault(format_args!("{broker} cannot reach {damaged}"));
            net::cut(broker, damaged);
        }
        let pause_ms = random::below(if random::once_in(3) { 500 } else { 12_000 });
        stage
            .history
            .fault(format_args!("{broker} starts, and {pause_ms} ms pass"));
        if broker == damaged && random::once_in(3) {
            die_while_starting(stage, broker).await;
        }
        stage.cluster.start(broker);
        sleep(Duration::from_millis(pause_ms)).await;
        if stage.cluster.is_running(damaged) && random::once_in(5) {
            halt(stage, damaged).await;
            stage.cluster.start(damaged);
        }
    }
    net::heal_all();
}

/// A start must store what it has found before it removes the signs of it.
async fn die_while_starting(stage: &Stage, broker: HostId) {
    let changes = 1 + random::below(150);
    stage
        .history
        .fault(format_args!("{broker} first dies at change {changes} of a file"));
    stage.cluster.start(broker);
    let life = stage.cluster.life(broker).expect("the process that was just started");
    life.fatal_change.store(changes, Ordering::Relaxed);
    sleep(Duration::from_secs(1)).await;
    stage.cluster.kill(broker).await;
}

/// Producers and a group, and what they have written so far.
pub(super) struct Clients<'a> {
    stage: &'a Stage,
    partitions: [Partition; 3],
    transactions: Vec<Written>,
    committed: i64,
}

impl Clients<'_> {
    pub(super) fn new(stage: &Stage) -> Clients<'_> {
        Clients {
            stage,
            partitions: [&NUMBERS, &LATEST, &LONG].map(|topic| topic.partition(0)),
            transactions: Vec::new(),
            committed: 0,
        }
    }

    pub(super) async fn work(&mut self) {
        let stage = self.stage;
        let count = self.transactions.len() + 4;
        let name = "t".into();
        let history = stage.history.clone();
        let producer = Transactional { name, history };
        self.committed += 1;
        let [one, two, three] = self
            .partitions
            .map(|partition| stage.write(partition, 1 + random::below(30) as usize));
        let transactions = producer.write(Epochs::OnePerTransaction, &mut self.transactions, |written| {
            written < count
        });
        let all = async { tokio::join!(one, two, three, transactions, stage.commit(self.committed)) };
        if timeout(2 * TIMEOUT, all).await.is_err() {
            stage.history.waited_for("the clients do not finish");
        }
        // Abandoned transactions time out now. Later their markers might reach only the broker that is damaged.
        sleep(Duration::from_secs(3)).await;
    }

    pub(super) async fn judge(&self) {
        let history = &self.stage.history;
        for partition in self.partitions {
            self.stage.judge(partition).await;
        }
        self.stage.expect_commit(self.committed).await;
        let mut all = BTreeMap::new();
        for partition in PARTS.all_partitions() {
            let Ok(records) = timeout(TIMEOUT, read_all(partition, history)).await else {
                return history.waited_for(format_args!("{partition} cannot be read"));
            };
            all.insert(partition, records.into_values().collect());
        }
        for transaction in &self.transactions {
            transaction.judge(&all, history);
        }
    }
}
