//! Scenarios about tiered storage. Each ends with the checks of `tier::checks`.

use crate::admins::Admin;
use crate::again::Recreator;
use crate::client::Client;
use crate::cluster::CONTROLLER;
use crate::configs::{TOPIC, set_config, set_config_at};
use crate::fault_model::Row;
use crate::readers::{earliest, fetch, read_all};
use crate::scenarios::{ALONE, CLUSTER, Layout, Scenario, Stage, TIMEOUT, scenario};
use crate::tier::checks::await_rest;
use crate::tier::store::{Access, Effect, Fault, OBJECTS, set_fault};
use crate::topics::{NUMBERS, PARTS};
use crate::transactions::Transactional;
use crate::writers::{batch, produced};
use ottla_records::build::BatchSpec;
use ottla_system::simulated::{net, random};
use ottla_tier::store::Store;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const TIERED: Layout = Layout {
    is_tiered: true,
    ..CLUSTER
};

pub const ALL: &[Scenario] = &[
    scenario("store-hangs", Row::A10, TIERED, |stage| {
        Box::pin(store_is_down(stage, Effect::Hangs))
    }),
    scenario("store-refuses-all", Row::B7, TIERED, |stage| {
        Box::pin(store_is_down(stage, Effect::Refused))
    }),
    scenario("copy-is-interrupted", Row::A11, TIERED, |stage| {
        Box::pin(copy_is_interrupted(stage))
    }),
    scenario("topic-is-deleted-during-copies", Row::A11, TIERED, |stage| {
        Box::pin(deletion_during_copies(stage))
    }),
    scenario("tiered-replica-loses-files", Row::A7, TIERED, |stage| {
        Box::pin(replica_loses_files(stage))
    }),
    scenario("object-is-damaged", Row::B6, TIERED, |stage| {
        Box::pin(object_is_damaged(stage))
    }),
    scenario("retry-of-a-tiered-batch", Row::A1, TIERED, |stage| {
        Box::pin(retry_of_a_tiered_batch(stage))
    }),
    scenario(
        "tiered-node-loses-power",
        Row::A2,
        Layout {
            is_tiered: true,
            ..ALONE
        },
        |stage| Box::pin(node_loses_power(stage)),
    ),
    scenario("start-after-tier-is-interrupted", Row::A2, TIERED, |stage| {
        Box::pin(start_is_interrupted(stage))
    }),
    scenario("tier-has-outdated-retention", Row::A1, TIERED, |stage| {
        Box::pin(outdated_retention(stage))
    }),
    scenario("tier-has-a-size-limit", Row::A1, TIERED, |stage| {
        Box::pin(size_limit(stage))
    }),
];

/// Writes, reads and elections go on for longer than the local retention.
async fn store_is_down(stage: &Stage, effect: Effect) {
    let partition = NUMBERS.partition(0);
    set_fault(Some(Fault::of_all_calls(effect)), &stage.history);
    for leader in [1, 2] {
        stage.let_lead(leader).await;
        stage.write(partition, 20).await;
        sleep(Duration::from_secs(6)).await;
        stage.judge(partition).await;
    }
    set_fault(None, &stage.history);
    await_rest(&stage.history).await;
    stage.judge(partition).await;
}

/// The leader writes an object, but never finishes the copy. The next leader makes its own.
async fn copy_is_interrupted(stage: &Stage) {
    stage.let_lead(1).await;
    let fault = Fault {
        access: Some(Access::Write),
        broker: Some(1),
        ..Fault::of_all_calls(Effect::Unconfirmed)
    };
    set_fault(Some(fault), &stage.history);
    stage.write(NUMBERS.partition(0), 5).await;
    sleep(Duration::from_secs(6)).await;
    stage.let_lead(2).await;
}

/// Writes arrive late, for longer than an unfinished copy stays. The topic is deleted meanwhile, and brokers may be
/// killed.
async fn deletion_during_copies(stage: &Stage) {
    let mut recreator = Recreator::new(stage.history.clone());
    for number in 0..4 {
        let fault = Fault {
            access: Some(Access::Write),
            ..Fault::of_all_calls(Effect::Late)
        };
        set_fault(Some(fault), &stage.history);
        let mut life = recreator.begin(number).await;
        recreator.write(&mut life).await;
        sleep(Duration::from_millis(10_000 + random::below(8_000))).await;
        recreator.delete(&life).await;
        sleep(Duration::from_millis(random::below(1_000))).await;
        for node in [1, 2, 3].into_iter().filter(|_| random::once_in(2)) {
            stage.cluster.kill(node).await;
            stage.cluster.start(node);
        }
    }
}

/// An aborted record is only in the tier, and its marker only on the disks. A replica loses side files, and then leads.
async fn replica_loses_files(stage: &Stage) {
    let partition = PARTS.partition(0);
    set_config(TOPIC, PARTS.name, "local.retention.bytes", "1").await;
    for round in 0..4 {
        stage.let_lead(1).await;
        set_config(TOPIC, PARTS.name, "local.retention.ms", "600000").await;
        let name = "t".into();
        let history = stage.history.clone();
        let roll = async {
            stage.write_sized(partition, 1, PARTS.largest, TIMEOUT).await;
        };
        Transactional { name, history }
            .abort_then_commit(partition, roll, async {}, async {})
            .await;
        if round == 3 {
            set_config(TOPIC, PARTS.name, "local.retention.ms", "500").await;
        }
        sleep(Duration::from_secs(5)).await;
        if random::once_in(2) {
            stage.cluster.stop(3).await;
        } else {
            stage.cluster.kill(3).await;
        }
        let files = std::fs::read_dir(stage.cluster.folder(3).join(partition.to_string())).expect("a replica");
        for file in BTreeSet::from_iter(files.flatten().map(|file| file.path())) {
            let kind = file.extension().unwrap_or_default();
            let is_lost = if round == 0 {
                kind == "snapshot" || kind == "txnindex"
            } else {
                kind != "log" && random::once_in(2)
            };
            if is_lost {
                stage.history.fault(format_args!("3 loses {:?}", file.file_name()));
                std::fs::remove_file(file).expect("a file");
            }
        }
        stage.cluster.start(3);
        sleep(Duration::from_secs(5)).await;
        stage.let_lead(3).await;
        stage.judge(partition).await;
        let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
        if !read.as_ref().is_ok_and(|all| all.len() == 2 * (round + 1)) {
            stage.history.wrong(format_args!("read_committed gives {read:?}"));
        }
    }
}

/// The first of two segments gets a flipped bit, and is then lost. Reads of it fail until it is restored.
async fn object_is_damaged(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let mut client = Client::new("reader", NUMBERS.name);
    stage.write_sized(partition, 2, NUMBERS.largest, TIMEOUT).await;
    await_rest(&stage.history).await;
    let key = OBJECTS.keys().into_iter().find(|key| key.ends_with(".log"));
    let key = key.expect("a copy");
    let intact = OBJECTS.get(&key, 0..u64::MAX).await.expect("an object");
    let mut flipped = intact.to_vec();
    flipped[100] ^= 1;
    for damage in [OBJECTS.put(&key, flipped.into()), OBJECTS.delete(&key)] {
        damage.await.expect("a store in memory");
        for offset in [0, 1] {
            let fetched = fetch(&mut client, &partition.into(), offset).await;
            let code = fetched.expect("an answer").error_code;
            if (code == 0) != (offset == 1) {
                stage
                    .history
                    .wrong(format_args!("offset {offset} gives the code {code}"));
            }
        }
        sleep(Duration::from_secs(2)).await;
    }
    OBJECTS.put(&key, intact).await.expect("a store in memory");
    stage.judge(partition).await;
}

/// A new replica has never seen a batch, but must know it for a duplicate when it leads.
async fn retry_of_a_tiered_batch(stage: &Stage) {
    stage.let_lead(1).await;
    Admin::new(stage.history.clone())
        .move_to(PARTS.partition(0), &[1, 2])
        .await;
    send_numbered(stage, 1, 0).await;
    await_rest(&stage.history).await;
    stage.let_lead(3).await;
    send_numbered(stage, 3, 0).await;
}

/// The same, but the new replica is killed or loses power at some change of its files.
async fn start_is_interrupted(stage: &Stage) {
    let partition = PARTS.partition(0);
    let mut admin = Admin::new(stage.history.clone());
    stage.let_lead(1).await;
    send_numbered(stage, 1, 0).await;
    stage.write(partition, 2).await;
    for round in 0..8 {
        admin.move_to(partition, &[1, 2]).await;
        sleep(Duration::from_secs(6)).await;
        let changes = 1 + 5 * round + random::below(5);
        if random::once_in(2) {
            stage.cluster.lose_power_within(3, changes);
        }
        let life = stage.cluster.life(3).expect("a broker that runs");
        life.fatal_change.store(changes, Ordering::Relaxed);
        admin.move_to(partition, &[3, 1, 2]).await;
        sleep(Duration::from_secs(3)).await;
        stage
            .history
            .fault(format_args!("3 has died at change {changes}: {}", life.is_dead()));
        life.kill().await;
        stage.cluster.restart_ended().await;
        sleep(Duration::from_secs(5)).await;
        // Its connection to broker 3 is broken.
        admin = Admin::new(stage.history.clone());
        admin.elect().await;
        send_numbered(stage, 3, 0).await;
        stage.judge(partition).await;
    }
}

/// Each segment is flushed before it is closed. Once it is gone from the disk, only a snapshot tells of its producer.
async fn node_loses_power(stage: &Stage) {
    set_config(TOPIC, PARTS.name, "flush.messages", "1").await;
    for number in 0..4 {
        send_numbered(stage, 1, number).await;
        await_rest(&stage.history).await;
        stage.cluster.lose_power(1).await;
        stage.cluster.start(1);
        send_numbered(stage, 1, number).await;
    }
}

/// Sends a record with this sequence number, which must also be its offset, however often it is sent.
async fn send_numbered(stage: &Stage, leader: i32, number: i32) {
    sleep(Duration::from_secs(5)).await;
    let spec = BatchSpec {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: number,
        ..BatchSpec::default()
    };
    let batch = batch(spec, &["once".into()], None);
    let mut client = Client::new("writer", PARTS.name);
    let answer = produced(&mut client, leader, (PARTS.partition(0), &batch), None).await;
    let answer = answer.map(|answer| (answer.error_code, answer.base_offset));
    if answer != Some((0, number.into())) {
        stage
            .history
            .wrong(format_args!("{leader} answers {answer:?} to record {number}"));
    }
}

/// The leader learns neither that the retention was lifted nor that it was replaced, but can still reach the store.
async fn outdated_retention(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(1).await;
    let mut admin = Admin::new(stage.history.clone());
    admin.move_to(partition, &[3, 1, 2]).await;
    admin.elect().await;
    set_config(TOPIC, NUMBERS.name, "retention.ms", "20000").await;
    stage.write(partition, 5).await;
    await_rest(&stage.history).await;
    net::cut(3, CONTROLLER);
    // This answers its last fetch of metadata.
    set_config_at(Some(1), TOPIC, NUMBERS.name, "retention.bytes", "-1").await;
    set_config_at(Some(1), TOPIC, NUMBERS.name, "retention.ms", "-1").await;
    sleep(Duration::from_secs(20)).await;
    net::heal_all();
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// `retention.bytes` keeps exactly five full segments, whichever broker has copied them.
async fn size_limit(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "retention.bytes", "45000").await;
    for leader in [1, 2, 3] {
        stage.let_lead(leader).await;
        stage.write_sized(partition, 4, NUMBERS.largest, TIMEOUT).await;
        sleep(Duration::from_secs(1)).await;
    }
    await_rest(&stage.history).await;
    let start = earliest(&mut Client::new("judge", NUMBERS.name), partition).await;
    let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
    if !read.is_ok_and(|all| all.into_keys().eq(7..12)) {
        stage.history.wrong(format_args!(
            "the log begins at {start}, and does not have just 7 to 11"
        ));
    }
}
