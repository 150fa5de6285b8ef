//! Scenarios about the repair itself: what it leaves untouched, and what happens if it fails.

use crate::admins::Admin;
use crate::configs::{BROKER, TOPIC, set_config};
use crate::damage::{Damage, flip_bit, flip_bits_at, nth_segment, segments};
use crate::dir_moves::DirMover;
use crate::fault_model::Row;
use crate::log_dirs;
use crate::readers::{read_all, read_past_damage};
use crate::replicas::{common_end, compare};
use crate::scenarios::holes::{damage, remove};
use crate::scenarios::{CLUSTER, Layout, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{LONG, NUMBERS, PARTS, Partition};
use crate::transactions::Transactional;
use ottla_records::batch::batches;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{disk, net, random};
use std::fs;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[
    scenario("damaged-leader-keeps-its-end", Row::A5, CLUSTER, |stage| {
        Box::pin(damaged_leader_keeps_its_end(stage))
    }),
    scenario("power-fails-during-repair", Row::A5, CLUSTER, |stage| {
        Box::pin(power_fails_during_repair(stage, NUMBERS.partition(0)))
    }),
    scenario("power-fails-during-compacted-repair", Row::A5, CLUSTER, |stage| {
        Box::pin(power_fails_during_repair(stage, PARTS.partition(0)))
    }),
    scenario("damaged-marker-is-compacted-elsewhere", Row::A5, CLUSTER, |stage| {
        Box::pin(damaged_marker_is_compacted_elsewhere(stage))
    }),
    scenario("cleaner-meets-damage", Row::A5, CLUSTER, |stage| {
        Box::pin(cleaner_meets_damage(stage))
    }),
    scenario(
        "move-meets-damage",
        Row::A5,
        Layout { log_dirs: 2, ..CLUSTER },
        |stage| Box::pin(move_meets_damage(stage)),
    ),
    scenario("lost-end-is-given-up", Row::B2, CLUSTER, |stage| {
        Box::pin(lost_end_is_given_up(stage))
    }),
    scenario("repair-lacks-room", Row::B4, CLUSTER, |stage| {
        Box::pin(repair_lacks_room(stage))
    }),
];

/// The content of all segments of a replica.
fn bytes_of(stage: &Stage, broker: HostId, partition: Partition) -> Vec<u8> {
    let files = segments(&stage.cluster.folder(broker).join(partition.to_string())).expect("a folder");
    files.iter().flat_map(fs::read).flatten().collect()
}

/// A consumer meets damage while only the leader has a record that was sent with `acks=1`.
async fn damaged_leader_keeps_its_end(stage: &Stage) {
    stage.create(&LONG).await;
    let partition = LONG.partition(0);
    stage.let_lead(3).await;
    stage.write_sized(partition, 5, 1_000, TIMEOUT).await;
    [1, 2].into_iter().for_each(|follower| net::cut(3, follower));
    sleep(Duration::from_millis(600)).await;
    stage.writer(partition).write_hastily(&[1]).await;
    damage(stage, (3, partition), 0, flip_bit);
    let _ = timeout(Duration::from_millis(1_500), read_past_damage(partition, 5)).await;
    net::heal_all();
    if timeout(TIMEOUT, read_past_damage(partition, 6)).await.is_err() {
        stage.history.wrong("the record that only the leader had is lost");
    }
}

/// The power fails at ever later changes of the files, from the start that finds the loss until after the repair.
async fn power_fails_during_repair(stage: &Stage, partition: Partition) {
    stage.write_sized(partition, 5, partition.topic.largest, TIMEOUT).await;
    for round in 0..12 {
        stage.let_lead(1).await;
        stage.cluster.stop(2).await;
        // Two new segments then take the place of one.
        damage(stage, (2, partition), 2, remove);
        [1, 3].into_iter().for_each(|other| net::cut(2, other));
        stage.cluster.start(2);
        sleep(Duration::from_secs(1)).await;
        stage.cluster.lose_power_within(2, 1 + round * 10 + random::below(10));
        net::heal_all();
        sleep(Duration::from_secs(3)).await;
        stage.cluster.lose_power(2).await;
        stage.cluster.start(2);
        stage.let_lead(2).await;
        stage.judge(partition).await;
    }
}

/// The ABORT marker of broker 3 is damaged while its cleaner pauses. The others remove the marker and the aborted
/// record.
async fn damaged_marker_is_compacted_elsewhere(stage: &Stage) {
    let partition = PARTS.partition(0);
    stage.let_lead(1).await;
    set_config(BROKER, "3", "log.cleaner.backoff.ms", "60000").await;
    let flip_marker = async {
        sleep(Duration::from_millis(200)).await;
        for file in segments(&stage.cluster.folder(3).join(partition.to_string())).expect("a folder") {
            let bytes = fs::read(&file).expect("a segment");
            if batches(&bytes).last().is_some_and(|last| last.header.is_control()) {
                flip_bits_at(&file, bytes.len() - 2, 1).expect("a segment");
            }
        }
    };
    let name = "producer".into();
    let history = stage.history.clone();
    Transactional { name, history }
        .abort_then_commit(partition, async {}, flip_marker, async {})
        .await;
    for _ in 0..20 {
        stage.write(partition, 5).await;
        sleep(Duration::from_secs(3)).await;
    }
    stage.let_lead(3).await;
    let _ = timeout(TIMEOUT, read_past_damage(partition, 10)).await;
    let read = timeout(TIMEOUT, read_all(partition, &stage.history))
        .await
        .unwrap_or_default();
    let has = |wanted: &str| read.values().any(|value| value == wanted);
    if has("aborted") || !has("committed") {
        stage.history.wrong("the two transactions have the same outcome");
    }
}

/// Nothing but its cleaner reads the log of a follower.
async fn cleaner_meets_damage(stage: &Stage) {
    let partition = PARTS.partition(0);
    stage.let_lead(1).await;
    stage.write_sized(partition, 1, PARTS.largest, TIMEOUT).await;
    damage(stage, (3, partition), 0, flip_bit);
    stage.write_sized(partition, 3, PARTS.largest, TIMEOUT).await;
    let _ = timeout(TIMEOUT, common_end(&partition.to_string(), &stage.history)).await;
    compare(&partition.to_string(), true, &stage.history);
}

/// Nothing but a move to another log dir reads the log of a follower.
async fn move_meets_damage(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let name = "numbers-0";
    stage.let_lead(1).await;
    stage.write_sized(partition, 4, NUMBERS.largest, TIMEOUT).await;
    let old = log_dirs::folders_of(3, name).remove(0);
    nth_segment(&old, 1)
        .and_then(|file| flip_bit(&file))
        .expect("a segment");
    let target = log_dirs::all(3).into_iter().find(|dir| !old.starts_with(dir));
    let target = target.expect("two log dirs");
    let mut mover = DirMover::new(stage.history.clone());
    mover.move_to(3, &target, 1).await;
    let _ = timeout(TIMEOUT, mover.await_moves(3)).await;
    if !target.join(name).is_dir() {
        stage.history.wrong("the log has not moved");
    }
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// The last leader has lost its end, and the other brokers stay away.
async fn lost_end_is_given_up(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    stage.write_sized(partition, 3, NUMBERS.largest, TIMEOUT).await;
    for broker in [1, 2, 3] {
        stage.cluster.stop(broker).await;
    }
    stage.damage(Damage::MissingLastSegment, 3, "numbers-0");
    stage.cluster.start(3);
    if timeout(Duration::from_secs(15), read_all(partition, &stage.history))
        .await
        .is_ok()
    {
        stage.history.wrong("the leader has not waited");
    }
    let _ = timeout(TIMEOUT, Admin::new(stage.history.clone()).accept_loss(partition)).await;
    if !timeout(TIMEOUT, read_all(partition, &stage.history))
        .await
        .is_ok_and(|all| all.len() == 2)
    {
        stage.history.wrong("the leader does not serve what it has");
    }
}

/// Each write of the repair fails for a while.
async fn repair_lacks_room(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(3).await;
    stage.write_sized(partition, 6, NUMBERS.largest / 3, TIMEOUT).await;
    damage(stage, (3, partition), 0, flip_bit);
    let before = bytes_of(stage, 3, partition);
    sleep(Duration::from_secs(5)).await;
    disk::fill(3, true);
    let has_passed = timeout(Duration::from_secs(10), read_past_damage(partition, 6))
        .await
        .is_ok();
    if has_passed || bytes_of(stage, 3, partition) != before {
        stage.history.wrong("the damage was passed or the log has changed");
    }
    disk::fill(3, false);
    let _ = timeout(TIMEOUT, common_end(&partition.to_string(), &stage.history)).await;
    compare(&partition.to_string(), false, &stage.history);
    stage.judge(partition).await;
}
