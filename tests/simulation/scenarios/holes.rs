//! Scenarios about logs with a hole in the middle, also on several replicas at once. In most of them, each record is
//! left on at least one.

use crate::admins::Admin;
use crate::client::Client;
use crate::cluster::{CONTROLLER, VERIFIES_LOGS};
use crate::configs::{BROKER, TOPIC, set_config};
use crate::damage::{
    Damage, clear_last_epoch, flip_bit, flip_in_last_batch, flip_second_offset, halve, nth_segment, segments, take_copy,
};
use crate::fault_model::Row;
use crate::readers::{earliest, read_all, read_past_damage};
use crate::replicas::{compare, end_of};
use crate::scenarios::full_stop::shuffled_brokers;
use crate::scenarios::{CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::share_groups::{self, ShareGroup};
use crate::topics::{LONG, NUMBERS, PARTS, Partition};
use crate::transactions::Transactional;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{disk, net, random};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fs, io};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// This scenario depends on its seed, and every twentieth seed plays it. Half of the seeds use a compacted log.
pub const DIFFERENT_LOSSES: Scenario = scenario("two-lose-different-records", Row::A8, CLUSTER, |stage| {
    Box::pin(two_lose_different_records(stage))
});

pub const ALL: &[Scenario] = &[
    DIFFERENT_LOSSES,
    scenario("hole-reaches-beyond-the-leaders-end", Row::B1, CLUSTER, |stage| {
        Box::pin(hole_reaches_beyond_the_leaders_end(stage))
    }),
    scenario("all-damaged-elsewhere", Row::A8, CLUSTER, |stage| {
        Box::pin(all_damaged_elsewhere(stage, NUMBERS.partition(0), false))
    }),
    scenario("all-damaged-in-compacted-log", Row::B1, CLUSTER, |stage| {
        Box::pin(accepting_loss(
            stage,
            all_damaged_elsewhere(stage, PARTS.partition(0), false),
        ))
    }),
    scenario("all-damaged-and-verified", Row::A8, CLUSTER, |stage| {
        Box::pin(all_damaged_elsewhere(stage, NUMBERS.partition(0), true))
    }),
    scenario("only-good-copy-is-fetched-again", Row::A5, CLUSTER, |stage| {
        Box::pin(only_good_copy_is_fetched_again(stage))
    }),
    scenario("unclean-election-of-a-backup", Row::B2, CLUSTER, |stage| {
        Box::pin(unclean_election_of_a_backup(stage))
    }),
    scenario("hole-has-the-marker", Row::A5, CLUSTER, |stage| {
        Box::pin(hole_has_the_marker(stage))
    }),
    scenario("hole-and-absent-broker", Row::A5, CLUSTER, |stage| {
        Box::pin(hole_and_absent_broker(stage))
    }),
    scenario("all-lack-a-segment", Row::A8, CLUSTER, |stage| {
        Box::pin(all_lack_a_segment(stage, NUMBERS.partition(0)))
    }),
    scenario("all-lack-a-compacted-segment", Row::B1, CLUSTER, |stage| {
        Box::pin(accepting_loss(stage, all_lack_a_segment(stage, PARTS.partition(0))))
    }),
    scenario("leader-lacks-its-beginning", Row::B1, CLUSTER, |stage| {
        Box::pin(leader_lacks_its_beginning(stage))
    }),
    scenario("followers-end-within-damage", Row::B1, CLUSTER, |stage| {
        Box::pin(followers_end_within_damage(stage))
    }),
    scenario("follower-is-damaged-within-hole", Row::B1, CLUSTER, |stage| {
        Box::pin(follower_is_damaged_within_hole(stage))
    }),
    scenario("hole-in-compacted-log", Row::A5, CLUSTER, |stage| {
        Box::pin(hole_in_compacted_log(stage))
    }),
    scenario("hole-is-not-skipped", Row::A5, CLUSTER, |stage| {
        Box::pin(hole_is_not_skipped(stage))
    }),
    scenario("leader-gets-flipped-bit", Row::A5, CLUSTER, |stage| {
        Box::pin(running_leader_is_damaged(stage, flip_bit))
    }),
    scenario("leader-gets-flipped-offset", Row::A5, CLUSTER, |stage| {
        Box::pin(leader_gets_flipped_offset(stage))
    }),
    scenario("share-group-meets-flipped-bit", Row::A5, CLUSTER, |stage| {
        Box::pin(share_group_meets_damage(stage, flip_bit))
    }),
    scenario("share-group-meets-flipped-offset", Row::A5, CLUSTER, |stage| {
        Box::pin(share_group_meets_damage(stage, flip_second_offset))
    }),
    scenario("given-up-hole-stays-given-up", Row::B1, CLUSTER, |stage| {
        Box::pin(given_up_hole_stays_given_up(stage))
    }),
    scenario("deletion-beyond-hole", Row::B1, CLUSTER, |stage| {
        Box::pin(deletion_beyond_hole(stage))
    }),
    scenario("retention-reaches-hole", Row::A5, CLUSTER, |stage| {
        Box::pin(retention_reaches_hole(stage))
    }),
    scenario("leader-gets-short-file", Row::A5, CLUSTER, |stage| {
        Box::pin(running_leader_is_damaged(stage, halve))
    }),
    scenario("uncommitted-end-is-damaged", Row::A5, CLUSTER, |stage| {
        Box::pin(uncommitted_end_is_damaged(stage, |file| flip_in_last_batch(file, 100)))
    }),
    scenario("uncommitted-end-has-wrong-offset", Row::A5, CLUSTER, |stage| {
        Box::pin(uncommitted_end_is_damaged(stage, |file| flip_in_last_batch(file, 5)))
    }),
    scenario("uncommitted-end-has-old-epoch", Row::A5, CLUSTER, |stage| {
        Box::pin(uncommitted_end_is_damaged(stage, clear_last_epoch))
    }),
    scenario("late-follower-meets-wrong-offset", Row::A5, CLUSTER, |stage| {
        Box::pin(late_follower_meets_wrong_offset(stage))
    }),
    scenario("compacted-copy-meets-damage", Row::A5, CLUSTER, |stage| {
        Box::pin(compacted_copy_meets_damage(stage))
    }),
    scenario("repaired-log-stays-trusted", Row::A5, CLUSTER, |stage| {
        Box::pin(repaired_log_stays_trusted(stage))
    }),
    scenario("leader-has-wrong-epoch-file", Row::A7, CLUSTER, |stage| {
        Box::pin(leader_has_wrong_epoch_file(stage))
    }),
    scenario("leader-loses-disk-during-copy", Row::A4, CLUSTER, |stage| {
        Box::pin(leader_fails_during_copy(stage, Damage::EmptyDisk, "1"))
    }),
    scenario("leader-loses-disk-during-eligible-copy", Row::A4, CLUSTER, |stage| {
        Box::pin(leader_fails_during_copy(stage, Damage::EmptyDisk, "2"))
    }),
    scenario("election-interrupts-handover", Row::A8, CLUSTER, |stage| {
        Box::pin(election_interrupts_handover(stage))
    }),
    scenario("leader-loses-end-during-copy", Row::A8, CLUSTER, |stage| {
        Box::pin(leader_fails_during_copy(stage, Damage::MissingLastSegment, "1"))
    }),
];

/// Damages one segment of a replica.
pub(super) fn damage(
    stage: &Stage,
    (broker, partition): (HostId, Partition),
    number: usize,
    how: fn(&Path) -> io::Result<()>,
) {
    let folder = stage.cluster.folder(broker).join(partition.to_string());
    let done = nth_segment(&folder, number).and_then(|segment| how(&segment));
    done.and_then(|()| disk::flush_all(&folder)).expect("a segment");
}

pub(super) fn remove(segment: &Path) -> io::Result<()> {
    fs::remove_file(segment)
}

/// Stops the brokers in turn, so that only broker 3 can be elected. Broker 1 has no records, and broker 2 lacks the
/// last one.
async fn stop_under_load(stage: &Stage, partition: Partition) {
    set_config(TOPIC, partition.topic.name, "min.insync.replicas", "1").await;
    for (broker, batches) in [(1, 0), (2, 8), (3, 1)] {
        stage
            .write_sized(partition, batches, partition.topic.largest, TIMEOUT)
            .await;
        stage.cluster.stop(broker).await;
    }
}

/// The replicas of a compacted log repair each other only if an administrator agrees. No record is lost then.
async fn accepting_loss(stage: &Stage, scenario: impl Future<Output = ()>) {
    let accept = async {
        loop {
            sleep(Duration::from_secs(10)).await;
            Admin::new(stage.history.clone()).accept_loss(PARTS.partition(0)).await;
        }
    };
    tokio::select! {
        () = scenario => {}
        () = accept => {}
    }
}

/// Each replica has a flipped bit in another segment. They notice that one after the other, when they lead, unless they
/// verify their logs.
async fn all_damaged_elsewhere(stage: &Stage, partition: Partition, verifies: bool) {
    VERIFIES_LOGS.store(verifies, Ordering::Relaxed);
    stage.write_sized(partition, 6, partition.topic.largest, TIMEOUT).await;
    for (broker, number) in [(1, 1), (2, 2), (3, 3)] {
        stage.let_lead(broker).await;
        stage.cluster.stop(broker).await;
        damage(stage, (broker, partition), number, flip_bit);
        stage.cluster.start(broker);
    }
    for broker in [1, 2, 3] {
        stage.let_lead(broker).await;
        if timeout(TIMEOUT, read_past_damage(partition, 6)).await.is_err() {
            return stage.history.wrong("a consumer never gets past the damage");
        }
    }
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// The last leader has lost a segment, and the only other replica with records has lost an earlier one.
async fn all_lack_a_segment(stage: &Stage, partition: Partition) {
    stop_under_load(stage, partition).await;
    damage(stage, (2, partition), 2, remove);
    damage(stage, (3, partition), 5, remove);
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// One broker is stopped early. Of the others, one loses an old segment, and one its newest records. No record is lost
/// on all.
async fn two_lose_different_records(stage: &Stage) {
    let partition = [&NUMBERS, &PARTS][random::below(2) as usize].partition(0);
    let [early, second, last] = shuffled_brokers();
    // A preferred election may then interrupt the repair.
    stage.let_lead(shuffled_brokers()[0]).await;
    // With two batches in a segment, a log may end in the middle of another one's hole.
    let per_segment = 1 + random::below(2) as usize;
    set_config(TOPIC, partition.topic.name, "segment.ms", "600000").await;
    let all = 9 * per_segment as i32;
    let before = 1 + random::below(5 * per_segment as u64) as i32;
    for (batches, broker) in [(before, early), (all - before, second), (0, last)] {
        let size = partition.topic.largest / per_segment;
        stage.write_sized(partition, batches, size, TIMEOUT).await;
        stage.cluster.stop(broker).await;
    }
    let (holed, short) = if random::once_in(3) {
        (last, second)
    } else {
        (second, last)
    };
    let number = random::below(3) as usize;
    let newest = 1 + random::below(5) as usize;
    stage.history.fault(format_args!(
        "{partition}: {holed} loses segment {number}, and {short} its last {newest}; {last} has stopped last"
    ));
    let how = if random::once_in(2) { remove } else { halve };
    damage(stage, (holed, partition), number, how);
    let folder = stage.cluster.folder(short).join(partition.to_string());
    let mut files = segments(&folder).expect("the folder of a node that does not run");
    files.retain(|file| fs::metadata(file).is_ok_and(|about| about.len() > 0));
    for file in files.iter().skip(1).rev().take(newest) {
        remove(file).expect("a segment");
    }
    let has_lost_power = random::once_in(2);
    if has_lost_power {
        stage.history.fault(format_args!("{short} has not flushed them"));
        look_like_a_power_failure(stage, short).expect("the folder of a node that does not run");
    }
    let elections = Duration::from_secs(if random::once_in(2) { 10 } else { 0 });
    tokio::join!(
        interrupt_with_elections(stage, elections),
        start_in_any_order(stage, has_lost_power)
    );
    for broker in shuffled_brokers() {
        stage.let_lead(broker).await;
        stage.judge(partition).await;
    }
}

/// Starts all brokers, and may restart one of them during the repair.
async fn start_in_any_order(stage: &Stage, has_lost_power: bool) {
    let order = shuffled_brokers();
    // After a power failure, a leader does not know that it lacks records, and does not wait long for a broker that is
    // away.
    let restarted = (!has_lost_power).then(|| order[random::below(2) as usize]);
    for broker in order {
        if let Some(restarted) = restarted.filter(|_| broker == order[2]) {
            stage.history.fault(format_args!("{restarted} stops"));
            stage.cluster.stop(restarted).await;
        }
        stage.history.fault(format_args!("{broker} starts"));
        stage.cluster.start(broker);
        sleep(Duration::from_millis(random::below(1_000))).await;
    }
    if let Some(broker) = restarted {
        sleep(Duration::from_millis(random::below(20_000))).await;
        stage.history.fault(format_args!("{broker} starts"));
        stage.cluster.start(broker);
    }
}

/// The last leader has lost its end, and the only follower with these records has lost the first of them. The others
/// must stay.
async fn hole_reaches_beyond_the_leaders_end(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    for (broker, batches) in [(1, 2), (2, 6), (3, 0)] {
        stage.write_sized(partition, batches, NUMBERS.largest, TIMEOUT).await;
        stage.cluster.stop(broker).await;
    }
    (0..2).for_each(|_| damage(stage, (2, partition), 3, remove));
    (0..4).for_each(|_| damage(stage, (3, partition), 4, remove));
    look_like_a_power_failure(stage, 3).expect("the folder of a node that does not run");
    start_and_expect(stage, partition, &[0, 1, 2, 3, 5, 6, 7]).await;
}

/// Removes the signs of a clean stop, and of all flushes.
fn look_like_a_power_failure(stage: &Stage, broker: HostId) -> io::Result<()> {
    let dir = stage.cluster.folder(broker);
    disk::note_loss(broker);
    fs::remove_file(dir.join(".kafka_cleanshutdown"))?;
    fs::write(dir.join("recovery-point-offset-checkpoint"), "0\n0\n")?;
    disk::flush_all(&dir)
}

/// The last leader has lost its first four segments. The followers have only the first two, and must keep them.
async fn leader_lacks_its_beginning(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    for (broker, batches) in [(1, 2), (2, 0), (3, 4)] {
        stage.write_sized(partition, batches, NUMBERS.largest, TIMEOUT).await;
        stage.cluster.stop(broker).await;
    }
    (0..4).for_each(|_| damage(stage, (3, partition), 0, remove));
    start_and_expect(stage, partition, &[0, 1, 4, 5]).await;
}

/// The last leader has lost the second half of a segment with nine records. Each follower has a part of that half.
async fn followers_end_within_damage(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    set_config(TOPIC, NUMBERS.name, "segment.ms", "600000").await;
    for (broker, batches) in [(1, 5), (2, 2), (3, 4)] {
        stage
            .write_sized(partition, batches, NUMBERS.largest / 9, TIMEOUT)
            .await;
        stage.cluster.stop(broker).await;
    }
    damage(stage, (3, partition), 0, halve);
    start_and_expect(stage, partition, &[0, 1, 2, 3, 4, 5, 6, 9, 10]).await;
}

/// The last leader has lost a segment with nine records. A follower has six of them, of which the first is damaged.
async fn follower_is_damaged_within_hole(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    set_config(TOPIC, NUMBERS.name, "segment.ms", "600000").await;
    for (broker, batches) in [(1, 2), (2, 13), (3, 5)] {
        stage
            .write_sized(partition, batches, NUMBERS.largest / 9, TIMEOUT)
            .await;
        stage.cluster.stop(broker).await;
    }
    damage(stage, (2, partition), 1, flip_bit);
    damage(stage, (3, partition), 1, remove);
    start_and_expect(stage, partition, &Vec::from_iter((0..9).chain(10..15).chain(18..20))).await;
}

/// For scenarios in which all replicas have lost some records: starts the brokers, gives these up, and checks what is
/// left.
async fn start_and_expect(stage: &Stage, partition: Partition, expected: &[i64]) {
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    if timeout(Duration::from_secs(15), read_all(partition, &stage.history))
        .await
        .is_ok()
    {
        stage.history.wrong("a consumer has passed the hole");
    }
    let _ = timeout(TIMEOUT, Admin::new(stage.history.clone()).accept_loss(partition)).await;
    expect_offsets(stage, partition, expected).await;
}

async fn expect_offsets(stage: &Stage, partition: Partition, expected: &[i64]) {
    for broker in [1, 3] {
        stage.let_lead(broker).await;
        let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
        let offsets = Vec::from_iter(read.unwrap_or_default().into_keys());
        if offsets != expected {
            stage
                .history
                .wrong(format_args!("broker {broker} has the offsets {offsets:?}"));
        }
    }
}

/// The last leader has lost a segment of a compacted log. The follower that has it does not know that it was committed.
async fn hole_in_compacted_log(stage: &Stage) {
    let partition = PARTS.partition(0);
    stop_under_load(stage, partition).await;
    let checkpoint = stage.cluster.folder(2).join("replication-offset-checkpoint");
    fs::remove_file(checkpoint).expect("the folder of a node that does not run");
    damage(stage, (3, partition), 3, remove);
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// The last leader has lost a segment. Clients try to use it while the complete follower is out of reach.
async fn hole_is_not_skipped(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stop_under_load(stage, partition).await;
    damage(stage, (3, partition), 3, remove);
    let write = async {
        // The retry of a batch that lay in the hole would be written a second time.
        if stage.write_sized(partition, 1, 100, Duration::from_millis(1_900)).await {
            stage.history.wrong("a log with a hole has taken a record");
        }
    };
    let list_offsets = async {
        let mut client = Client::new("early", partition.topic.name);
        let answer = timeout(Duration::from_millis(1_900), earliest(&mut client, partition));
        if answer.await.is_ok() {
            stage.history.wrong("a log with a hole has answered ListOffsets");
        }
    };
    tokio::join!(stage.judge(partition), write, list_offsets, start_with_late_isr(stage));
    stage.let_lead(3).await;
}

/// The active segment of a leader is damaged while its broker runs.
async fn running_leader_is_damaged(stage: &Stage, how: fn(&Path) -> io::Result<()>) {
    stage.create(&LONG).await;
    let partition = LONG.partition(0);
    stage.let_lead(3).await;
    stage.write_sized(partition, 5, 1_000, TIMEOUT).await;
    damage(stage, (3, partition), 0, how);
    if timeout(TIMEOUT, read_past_damage(partition, 5)).await.is_err() {
        return stage.history.wrong("a consumer never gets past the damage");
    }
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// The leader's latest batch is damaged before any follower has fetched it. No consumer reads the partition.
async fn uncommitted_end_is_damaged(stage: &Stage, how: fn(&Path) -> io::Result<()>) {
    stage.create(&LONG).await;
    let partition = LONG.partition(0);
    stage.let_lead(2).await;
    stage.let_lead(3).await;
    stage.write(partition, 3).await;
    [1, 2].into_iter().for_each(|follower| net::cut(3, follower));
    // The fetches that wait at the leader must end first.
    sleep(Duration::from_millis(600)).await;
    stage.write_sized(partition, 1, 1_000, Duration::from_millis(200)).await;
    damage(stage, (3, partition), 0, how);
    net::heal_all();
    stage.write(partition, 3).await;
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// The base offset of the leader's uncommitted batch is too high. A follower outside the ISR fetches it first.
async fn late_follower_meets_wrong_offset(stage: &Stage) {
    stage.create(&LONG).await;
    let partition = LONG.partition(0);
    stage.let_lead(3).await;
    stage.write(partition, 3).await;
    stage.cluster.stop(1).await;
    stage.write(partition, 3).await;
    net::cut(2, 3);
    net::cut(1, 2);
    sleep(Duration::from_millis(600)).await;
    stage.writer(partition).write_hastily(&[1]).await;
    damage(stage, (3, partition), 0, |file| flip_in_last_batch(file, 5));
    stage.cluster.start(1);
    sleep(Duration::from_millis(1_500)).await;
    if end_of(1, &partition.to_string()) > Some(1_000) {
        stage.history.wrong("the follower has copied a wrong offset");
    }
    net::heal_all();
    stage.write(partition, 3).await;
    stage.let_lead(1).await;
    stage.judge(partition).await;
    compare(&partition.to_string(), false, &stage.history);
}

/// A follower copies a compacted log of an earlier leader epoch. A response has intact batches and then a damaged one.
async fn compacted_copy_meets_damage(stage: &Stage) {
    let partition = PARTS.partition(0);
    stage.let_lead(2).await;
    stage.cluster.stop(1).await;
    stage.write_sized(partition, 3, 500, TIMEOUT).await;
    stage.cluster.stop(2).await;
    stage.cluster.start(2);
    stage.write_sized(partition, 1, 500, TIMEOUT).await;
    damage(stage, (3, partition), 0, |file| flip_in_last_batch(file, 100));
    stage.cluster.start(1);
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// The `leader-epoch-checkpoint` of the last leader says that its latest epoch began at offset 0.
async fn leader_has_wrong_epoch_file(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(2).await;
    stage.write_sized(partition, 4, NUMBERS.largest, TIMEOUT).await;
    stage.let_lead(3).await;
    stop_under_load(stage, partition).await;
    damage(stage, (3, partition), 0, |segment| {
        let path = segment.with_file_name("leader-epoch-checkpoint");
        let text = fs::read_to_string(&path)?;
        let latest = text.split_whitespace().nth_back(1).unwrap_or_default();
        fs::write(path, format!("0\n1\n{latest} 0\n"))
    });
    [1, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "2").await;
    stage.write(partition, 3).await;
    stage.judge(partition).await;
}

/// A power failure must not bring back the doubtful offset of a log that was copied again. The replica would disown all
/// later records, although it may be the only one that still has them.
async fn repaired_log_stays_trusted(stage: &Stage) {
    stage.create(&LONG).await;
    let partition = LONG.partition(0);
    stage.write_sized(partition, 5, 1_000, TIMEOUT).await;
    stage.cluster.stop(2).await;
    damage(stage, (2, partition), 0, halve);
    stage.cluster.start(2);
    stage.let_lead(2).await;
    let flushed = disk::flushed_files(&stage.cluster.folder(2).join(partition.to_string())).expect("a folder");
    if flushed
        .values()
        .any(|content| String::from_utf8_lossy(content).contains("\nshort "))
    {
        stage.history.wrong("the disk still has the doubtful offset");
    }
}

/// A share group never returns to records that it has passed, so it must not pass those that only the leader has
/// damaged.
async fn share_group_meets_damage(stage: &Stage, how: fn(&Path) -> io::Result<()>) {
    let partition = NUMBERS.partition(0);
    let share_group = ShareGroup::new(stage.history.clone());
    share_groups::configure().await;
    let (stop, stopping) = watch::channel(false);
    tokio::spawn(share_group.clone().stay_member(stopping));
    sleep(Duration::from_secs(5)).await;
    stage.let_lead(3).await;
    // The first segment must have several batches.
    stage.write_sized(partition, 8, 1_000, TIMEOUT).await;
    damage(stage, (3, partition), 0, how);
    if timeout(2 * TIMEOUT, share_group.drain(partition)).await.is_err() {
        stage.history.wrong("the share group never gets past the damage");
    }
    stop.send_replace(true);
}

/// A follower copies a batch whose base offset is far too high. It must not take the records after it for a gap.
async fn leader_gets_flipped_offset(stage: &Stage) {
    stage.create(&LONG).await;
    let partition = LONG.partition(0);
    stage.let_lead(3).await;
    stage.cluster.stop(1).await;
    stage.write_sized(partition, 40, 1_000, TIMEOUT).await;
    damage(stage, (3, partition), 0, flip_second_offset);
    stage.cluster.start(1);
    for broker in [1, 3] {
        stage.let_lead(broker).await;
        stage.judge(partition).await;
    }
}

/// The last leader has lost a segment and serves alone. A client deletes the records up to some offset after the hole.
async fn deletion_beyond_hole(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stop_under_load(stage, partition).await;
    damage(stage, (3, partition), 3, remove);
    stage.serve_alone(3, partition).await;
    stage.write_sized(partition, 1, 100, TIMEOUT).await;
    Admin::new(stage.history.clone()).delete_below(partition, 6).await;
    [1, 2].into_iter().for_each(|broker| stage.cluster.start(broker));
    for broker in [2, 3] {
        stage.let_lead(broker).await;
        stage.judge(partition).await;
    }
}

/// Retention would delete the segments before the hole of the last leader, which is then restarted. The hole has not
/// expired.
async fn retention_reaches_hole(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stop_under_load(stage, partition).await;
    damage(stage, (3, partition), 3, remove);
    let files = segments(&stage.cluster.folder(3).join(partition.to_string())).expect("a folder");
    let sizes = files
        .iter()
        .skip(3)
        .map(|file| file.metadata().expect("a segment").len());
    let after_hole = sizes.sum::<u64>().to_string();
    stage.cluster.start(3);
    set_config(TOPIC, NUMBERS.name, "retention.bytes", &after_hole).await;
    sleep(Duration::from_secs(10)).await;
    set_config(TOPIC, NUMBERS.name, "retention.bytes", "-1").await;
    stage.cluster.stop(3).await;
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    expect_offsets(stage, partition, &[2, 3, 4, 5, 6, 7, 8]).await;
}

/// An administrator has given up the hole of the last leader. That must not wait for its followers again after the next
/// election.
async fn given_up_hole_stays_given_up(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stop_under_load(stage, partition).await;
    damage(stage, (3, partition), 3, remove);
    stage.serve_alone(3, partition).await;
    stage.write(partition, 1).await;
    set_config(TOPIC, NUMBERS.name, "unclean.leader.election.enable", "false").await;
    net::cut(3, CONTROLLER);
    sleep(Duration::from_secs(5)).await;
    net::heal_all();
    sleep(Duration::from_secs(5)).await;
    stage.write(partition, 1).await;
}

/// A follower has lost its high watermark, so it fetches a compacted log again. The leader does not know that it is
/// damaged.
async fn only_good_copy_is_fetched_again(stage: &Stage) {
    let partition = PARTS.partition(0);
    stop_under_load(stage, partition).await;
    let checkpoint = stage.cluster.folder(2).join("replication-offset-checkpoint");
    fs::remove_file(checkpoint).expect("the folder of a node that does not run");
    damage(stage, (3, partition), 3, flip_bit);
    [2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    if timeout(TIMEOUT, read_past_damage(partition, 9)).await.is_err() {
        return stage.history.wrong("a consumer never gets past the damage");
    }
    stage.judge(partition).await;
}

/// As `hole_is_not_skipped`, but broker 1 stays away.
async fn hole_and_absent_broker(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stop_under_load(stage, partition).await;
    damage(stage, (3, partition), 3, remove);
    [2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    let delay_isr = async {
        sleep(Duration::from_millis(2_500)).await;
        net::cut(3, CONTROLLER);
        sleep(Duration::from_millis(2_000)).await;
        net::heal_all();
    };
    tokio::join!(stage.judge(partition), delay_isr);
}

/// The last leader has lost the segment with the marker of one transaction and the record of the next one, which is
/// still open. It must not write that marker again, because it would end the second transaction on the replica that has
/// the segment.
async fn hole_has_the_marker(stage: &Stage) {
    let partition = PARTS.partition(0);
    set_config(TOPIC, PARTS.name, "min.compaction.lag.ms", "600000").await;
    let fill_segment = async {
        stage.write_sized(partition, 1, PARTS.largest, TIMEOUT).await;
    };
    let before_commit = async {
        set_config(TOPIC, "__transaction_state", "min.insync.replicas", "1").await;
        stop_under_load(stage, partition).await;
        damage(stage, (3, partition), 2, remove);
        start_with_late_isr(stage).await;
        stage.let_lead(2).await;
    };
    let name = "producer".into();
    let history = stage.history.clone();
    let producer = Transactional { name, history };
    let is_committed = producer
        .abort_then_commit(partition, fill_segment, async {}, before_commit)
        .await;
    let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
    if !is_committed || !read.is_ok_and(|all| all.values().any(|value| value == "committed")) {
        stage.history.wrong("the second transaction is lost");
    }
}

/// Broker 2 has lost a segment and is throttled. Soon after its start, the leader loses records that only broker 2
/// has, too.
async fn leader_fails_during_copy(stage: &Stage, loss: Damage, min_isr: &str) {
    let partition = NUMBERS.partition(0);
    damage_leader_during_copy(stage, loss, min_isr).await;
    [1, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    for broker in [3, 2] {
        stage.let_lead(broker).await;
        stage.judge(partition).await;
    }
}

/// Leaves only broker 2 running.
async fn damage_leader_during_copy(stage: &Stage, loss: Damage, min_isr: &str) {
    let partition = NUMBERS.partition(0);
    let name = partition.to_string();
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", min_isr).await;
    stage.cluster.stop(1).await;
    stage.write_sized(partition, 12, NUMBERS.largest, TIMEOUT).await;
    set_config(TOPIC, NUMBERS.name, "follower.replication.throttled.replicas", "0:2").await;
    set_config(BROKER, "2", "follower.replication.throttled.rate", "1").await;
    stage.cluster.stop(2).await;
    damage(stage, (2, partition), 1, remove);
    stage.cluster.start(2);
    sleep(Duration::from_secs(2)).await;
    stage.cluster.stop(3).await;
    set_config(TOPIC, NUMBERS.name, "follower.replication.throttled.replicas", "").await;
    stage.damage(loss, 3, &name);
}

/// As `leader_fails_during_copy`, but broker 2 wins a preferred election after it has joined the ISR and before the
/// leader steps aside.
async fn election_interrupts_handover(stage: &Stage) {
    stage.let_lead(2).await;
    damage_leader_during_copy(stage, Damage::MissingLastSegment, "1").await;
    [1, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    interrupt_with_elections(stage, Duration::from_secs(5)).await;
    for broker in [3, 2] {
        stage.let_lead(broker).await;
        stage.judge(NUMBERS.partition(0)).await;
    }
}

/// Keeps asking for preferred elections. The controller's disk is slow meanwhile, because a handover would take no time
/// otherwise.
async fn interrupt_with_elections(stage: &Stage, duration: Duration) {
    let controller = stage.cluster.life(CONTROLLER).expect("a running controller");
    controller.slowness_ms.store(100, Ordering::Relaxed);
    let _ = timeout(duration, Admin::new(stage.history.clone()).keep_electing()).await;
    controller.slowness_ms.store(0, Ordering::Relaxed);
}

/// Only a backup of the last leader is left. It serves once an administrator has given up the eligible replica.
async fn unclean_election_of_a_backup(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    // A broker that registers late is not in the first ISR, and its backup would be empty.
    stage.let_lead(3).await;
    stage.write(partition, 5).await;
    take_copy(3).await.expect("a copy");
    for broker in [1, 2, 3] {
        stage.cluster.stop(broker).await;
    }
    stage.damage(Damage::OldFolder, 3, "");
    stage.cluster.start(3);
    sleep(Duration::from_secs(5)).await;
    Admin::new(stage.history.clone()).elect_unclean(3).await;
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    stage.judge(partition).await;
}

/// Starts all brokers, so that broker 3 leads for a while before the others can repair it or join the ISR.
async fn start_with_late_isr(stage: &Stage) {
    stage.cluster.start(3);
    sleep(Duration::from_millis(500)).await;
    [CONTROLLER, 1, 2].into_iter().for_each(|other| net::cut(3, other));
    [1, 2].into_iter().for_each(|broker| stage.cluster.start(broker));
    sleep(Duration::from_millis(1_500)).await;
    net::heal_all();
}
