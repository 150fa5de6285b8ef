//! Scenarios about the replicas of ordinary partitions.

use crate::admins::Admin;
use crate::again;
use crate::again::Recreator;
use crate::client::Client;
use crate::cluster::{CONTROLLER, VERIFIES_LOGS, brokers};
use crate::configs::{TOPIC, set_config};
use crate::damage::{
    Damage, FIRST_SEGMENT, PAGE, append_torn_batch, lose_changed_page, lose_page_within_tail, lose_start_of_log,
    lose_unflushed_changes, mark_doubtful, segments, take_copy,
};
use crate::dir_moves::DirMover;
use crate::fault_model::Row;
use crate::log_dirs;
use crate::readers::read_past_damage;
use crate::replicas;
use crate::scenarios::{ALONE, CLUSTER, Scenario, Stage, TIMEOUT, TWO_LOG_DIRS, scenario};
use crate::topics;
use crate::topics::{BRIEF, LATEST, NUMBERS, PARTS, Partition};
use crate::writers::{batch, produced};
use bytes::Bytes;
use ottla_disk::storage::folder::MANIFEST;
use ottla_messages::metadata_response::MetadataResponse;
use ottla_records::build::BatchSpec;
use ottla_system::simulated::{disk, net, random};
use ottla_types::ErrorCode;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[
    scenario("torn-batch-returns", Row::A2, ALONE, |stage| {
        Box::pin(torn_batch_returns(stage))
    }),
    scenario("compaction-short-of-files", Row::A3, ALONE, |stage| {
        Box::pin(compaction_short_of_files(stage))
    }),
    scenario("roll-short-of-files", Row::A3, ALONE, |stage| {
        Box::pin(roll_short_of_files(stage))
    }),
    scenario("topic-appears-between-batches", Row::A1, ALONE, |stage| {
        Box::pin(topic_appears_between_batches(stage))
    }),
    scenario("first-batch-is-cut-off", Row::A1, CLUSTER, |stage| {
        Box::pin(first_batch_is_cut_off(stage))
    }),
    scenario("first-batch-times-out", Row::A1, CLUSTER, |stage| {
        Box::pin(first_batch_times_out(stage))
    }),
    scenario("follower-returns-between-batches", Row::A1, CLUSTER, |stage| {
        Box::pin(follower_returns_between_batches(stage))
    }),
    scenario("leader-changes-between-batches", Row::A1, CLUSTER, |stage| {
        Box::pin(leader_changes_between_batches(stage))
    }),
    scenario("new-topic-short-of-files", Row::A3, CLUSTER, |stage| {
        Box::pin(new_topic_short_of_files(stage))
    }),
    scenario("last-leader-loses-its-folder", Row::A5, CLUSTER, |stage| {
        Box::pin(last_leader_loses_its_folder(stage))
    }),
    scenario("preallocated-and-flushed", Row::A2, ALONE, |stage| {
        Box::pin(preallocated_and_flushed(stage))
    }),
    scenario("configs-change-without-leader", Row::A1, CLUSTER, |stage| {
        Box::pin(configs_change_without_leader(stage))
    }),
    scenario("stop-short-of-files", Row::A3, ALONE, |stage| {
        Box::pin(stop_short_of_files(stage))
    }),
    scenario("deletion-and-power-failure", Row::A2, CLUSTER, |stage| {
        Box::pin(deletion_and_power_failure(stage))
    }),
    scenario("power-fails-after-clean-stop", Row::A2, ALONE, |stage| {
        Box::pin(power_fails_after_clean_stop(stage))
    }),
    scenario("folders-moved-by-hand", Row::C5, TWO_LOG_DIRS, |stage| {
        Box::pin(folders_moved_by_hand(stage))
    }),
    scenario("deletion-while-leader-is-away", Row::A1, CLUSTER, |stage| {
        Box::pin(deletion_while_leader_is_away(stage))
    }),
    scenario("missing-logs", Row::A5, CLUSTER, |stage| Box::pin(missing_logs(stage))),
    scenario("lost-page", Row::A2, CLUSTER, |stage| Box::pin(lost_page(stage))),
    scenario("replaced-record", Row::A2, CLUSTER, |stage| {
        Box::pin(replaced_record(stage))
    }),
    scenario("copied-compacted-log", Row::A4, CLUSTER, |stage| {
        Box::pin(copied_compacted_log(stage))
    }),
    scenario("topic-created-again", Row::A7, CLUSTER, |stage| {
        Box::pin(topic_created_again(stage, 20))
    }),
    scenario("empty-topic-created-again", Row::A7, CLUSTER, |stage| {
        Box::pin(topic_created_again(stage, 0))
    }),
    scenario("old-copy", Row::A6, CLUSTER, |stage| {
        Box::pin(old_copy(stage, Damage::OldFolder))
    }),
    scenario("old-copy-in-place", Row::A6, CLUSTER, |stage| {
        Box::pin(old_copy(stage, Damage::OldFolderInPlace))
    }),
    scenario("old-copy-with-uncommitted-end", Row::C3, CLUSTER, |stage| {
        Box::pin(old_copy_with_uncommitted_end(stage))
    }),
    scenario("last-leader-lacks-start", Row::A5, CLUSTER, |stage| {
        Box::pin(last_leader_lacks_start(stage))
    }),
    scenario("last-leader-lacks-end", Row::A5, CLUSTER, |stage| {
        Box::pin(last_leader_lacks(stage, Damage::MissingLastSegment))
    }),
    scenario("last-leader-is-restored", Row::A6, CLUSTER, |stage| {
        Box::pin(last_leader_lacks(stage, Damage::OldFolder))
    }),
    scenario("last-leader-gets-old-visible-files", Row::C3, CLUSTER, |stage| {
        Box::pin(last_leader_lacks(stage, Damage::OldVisibleFiles))
    }),
    scenario("last-leader-gets-old-files-on-top", Row::C3, CLUSTER, |stage| {
        Box::pin(last_leader_lacks(stage, Damage::OldFilesOnTop))
    }),
    scenario("last-leader-lacks-logs", Row::A5, CLUSTER, |stage| {
        Box::pin(last_leader_lacks(stage, Damage::MissingLogs))
    }),
    scenario("last-leader-lacks-folder", Row::A5, CLUSTER, |stage| {
        Box::pin(last_leader_lacks(stage, Damage::MissingPartitions))
    }),
    scenario("running-followers-are-awaited", Row::A2, CLUSTER, |stage| {
        Box::pin(running_followers_are_awaited(stage))
    }),
    scenario("last-leader-lost-power", Row::A2, CLUSTER, |stage| {
        Box::pin(last_leader_lost_power(stage, false))
    }),
    scenario("hole-is-not-copied", Row::A5, CLUSTER, |stage| {
        Box::pin(hole_is_not_copied(stage))
    }),
    scenario("empty-logs-after-blackout", Row::A2, CLUSTER, |stage| {
        Box::pin(empty_logs_after_blackout(stage))
    }),
    scenario("orphaned-copy-has-a-hole", Row::A5, CLUSTER, |stage| {
        Box::pin(orphaned_copy_has_a_hole(stage))
    }),
    scenario("all-lost-power", Row::A2, CLUSTER, |stage| {
        Box::pin(last_leader_lost_power(stage, true))
    }),
    scenario("stale-replica-is-no-better", Row::A2, CLUSTER, |stage| {
        Box::pin(stale_replica_is_no_better(stage))
    }),
    scenario("flushed-page-lost", Row::A5, CLUSTER, |stage| {
        Box::pin(flushed_page_lost(stage))
    }),
    scenario("follower-lost-a-page", Row::A5, CLUSTER, |stage| {
        Box::pin(follower_has_unread_damage(stage, Damage::LostPage))
    }),
    scenario("follower-has-a-flipped-bit", Row::A5, CLUSTER, |stage| {
        Box::pin(follower_has_unread_damage(stage, Damage::FlippedBit))
    }),
    scenario("diverged-and-trimmed", Row::A1, CLUSTER, |stage| {
        Box::pin(diverged_and_trimmed(stage))
    }),
    scenario("largest-batch", Row::A1, CLUSTER, |stage| {
        Box::pin(largest_batch(stage))
    }),
    scenario("missing-log-dir", Row::A4, TWO_LOG_DIRS, |stage| {
        Box::pin(missing_log_dir(stage, false))
    }),
    scenario("unreported-move", Row::A4, TWO_LOG_DIRS, |stage| {
        Box::pin(missing_log_dir(stage, true))
    }),
    scenario("new-disk-with-old-id", Row::C3, CLUSTER, |stage| {
        Box::pin(new_disk_with_old_id(stage))
    }),
    scenario("flipped-epoch", Row::A5, CLUSTER, |stage| {
        Box::pin(flipped_epoch(stage))
    }),
    scenario("start-above-leader", Row::C1, CLUSTER, |stage| {
        Box::pin(start_above_leader(stage))
    }),
    scenario("retention-and-power-failure", Row::A2, CLUSTER, |stage| {
        Box::pin(retention_and_power_failure(stage))
    }),
    scenario("moves-with-one-replica", Row::A1, CLUSTER, |stage| {
        Box::pin(moves_with_one_replica(stage))
    }),
];

/// The segments of one replica are missing when it restarts, but its checkpoint files still exist.
async fn missing_logs(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.write(partition, 30).await;
    sleep(Duration::from_secs(5)).await;
    stage.cluster.stop(3).await;
    stage.damage(Damage::MissingLogs, 3, "numbers-0");
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// All brokers lost the end of a log in which records had been deleted, and only one kept the new log start offset. So
/// its log is empty. Meanwhile the others have used these offsets for new records.
async fn start_above_leader(stage: &Stage) {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    stage.let_lead(1).await;
    stage.write(partition, 2).await;
    stage.cluster.kill(3).await;
    let folder = stage.cluster.folder(3);
    for (file, text) in [
        ("log-start-offset-checkpoint", "0\n1\nlong 0 50\n"),
        ("long-0/leader-epoch-checkpoint", "0\n1\n0 50\n"),
    ] {
        std::fs::write(folder.join(file), text).expect("the folder of a node that does not run");
    }
    disk::flush_all(&folder).expect("the folder of a node that does not run");
    disk::note_loss(3);
    stage.write(partition, 60).await;
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A power failure zeroes one page in the middle of the unflushed part of a replica.
async fn lost_page(stage: &Stage) {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    stage.let_lead(1).await;
    stage.write(partition, 100).await;
    stage.cluster.kill(3).await;
    let lost = lose_page_within_tail(&stage.cluster.folder(3).join(partition.to_string()));
    if !matches!(lost, Ok(Some(_))) {
        return stage.history.wrong("the log had no unflushed tail of some pages");
    }
    disk::note_loss(3);
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A replica has replaced a record that only it had. Then its power fails, and its disk still has the old record. Each
/// record fills exactly one page, so the old record fits between its neighbours.
async fn replaced_record(stage: &Stage) {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    let write = async |records, time_limit| stage.write_sized(partition, records, PAGE as usize, time_limit).await;
    stage.let_lead(3).await;
    write(5, TIMEOUT).await;
    net::cut(1, 3);
    net::cut(2, 3);
    // Until then, the leader may still answer Fetch requests that were already waiting.
    sleep(Duration::from_secs(1)).await;
    if write(1, Duration::from_secs(1)).await {
        stage
            .history
            .wrong("a record was acknowledged that other replicas do not have");
    }
    stage.cluster.kill(3).await;
    net::heal_all();
    let folder = stage.cluster.folder(3);
    disk::flush_all(&folder).expect("the folder of a node that does not run");
    write(5, TIMEOUT).await;
    stage.cluster.start(3);
    stage.let_lead(1).await;
    stage.cluster.kill(3).await;
    if !matches!(lose_changed_page(&folder.join(partition.to_string())), Ok(true)) {
        return stage.history.wrong("everything was flushed that has changed");
    }
    disk::note_loss(3);
    // This waits until it has left the ISR. Otherwise the dead process could be elected, and another replica would be
    // read.
    write(1, TIMEOUT).await;
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A start cuts off half a batch, and the segment is closed without another record. The next power failure must not
/// bring that half back.
async fn torn_batch_returns(stage: &Stage) {
    let partition = PARTS.partition(0);
    let folder = stage.cluster.folder(1).join(partition.to_string());
    stage.write(partition, 1).await;
    stage.cluster.stop(1).await;
    append_torn_batch(&folder).expect("the folder of a node that does not run");
    disk::flush_all(&folder).expect("the folder of a node that does not run");
    stage.cluster.start(1);
    // Longer than `log.roll.ms`.
    sleep(Duration::from_secs(10)).await;
    stage.write(partition, 1).await;
    stage.cluster.stop(1).await;
    lose_unflushed_changes(&folder).expect("the folder of a node that does not run");
    stage.cluster.start(1);
    stage.judge(partition).await;
}

/// A replica copies a log whose first records were compacted away, and restarts.
async fn copied_compacted_log(stage: &Stage) {
    let partition = LATEST.partition(0);
    for _ in 0..10 {
        stage.write(partition, 10).await;
        sleep(Duration::from_secs(3)).await;
    }
    stage.cluster.stop(3).await;
    stage.damage(Damage::EmptyDisk, 3, "");
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
    stage.cluster.stop(3).await;
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A topic is deleted and created again while a broker is offline. The broker's disk does not have the file with the
/// topic id, so it must not confuse the two. `records` is the number of records in the new topic when the broker
/// returns.
async fn topic_created_again(stage: &Stage, records: usize) {
    let mut recreator = Recreator::new(stage.history.clone());
    let mut old = recreator.begin(0).await;
    for _ in 0..5 {
        recreator.write(&mut old).await;
    }
    stage.cluster.kill(3).await;
    disk::note_loss(3);
    stage.damage(Damage::NoTopicIds, 3, again::NAME);
    // The broker also lost its copy of the metadata log, so it learns of both topics at once.
    let metadata = stage.cluster.folder(3).join("__cluster_metadata-0");
    std::fs::remove_dir_all(metadata).expect("the folder of a node that does not run");
    recreator.delete(&old).await;
    let mut new = recreator.begin(1).await;
    for _ in 0..records {
        recreator.write(&mut new).await;
    }
    stage.cluster.start(3);
    stage.let_lead(3).await;
    recreator.check(&mut new).await;
}

/// All brokers stop one after the other. The last one was the only in-sync replica, and is started first, with old
/// files that were copied while it ran.
async fn old_copy(stage: &Stage, damage: Damage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(3).await;
    stage.write(partition, 10).await;
    take_copy(3).await.expect("a copy");
    stage.write(partition, 10).await;
    stage.cluster.stop(1).await;
    stage.cluster.stop(2).await;
    stage.cluster.kill(3).await;
    stage.damage(damage, 3, "");
    stage.cluster.start(3);
    sleep(Duration::from_secs(5)).await;
    stage.cluster.start(1);
    stage.cluster.start(2);
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// The last leader is restored from a copy that ends with records which only it had. The others have fewer, but
/// committed ones in their place.
async fn old_copy_with_uncommitted_end(stage: &Stage) {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    set_config(TOPIC, topics::LONG.name, "min.insync.replicas", "1").await;
    stage.let_lead(3).await;
    stage.write(partition, 3).await;
    net::cut(1, 3);
    net::cut(2, 3);
    sleep(Duration::from_secs(1)).await;
    stage.writer(partition).write_hastily(&[10; 3]).await;
    stage.cluster.kill(3).await;
    net::heal_all();
    take_copy(3).await.expect("a copy");
    stage.write(partition, 3).await;
    stage.cluster.start(3);
    stage.let_lead(3).await;
    for broker in [1, 2, 3] {
        stage.cluster.stop(broker).await;
    }
    stage.damage(Damage::OldPartitions, 3, topics::LONG.name);
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// With `min.insync.replicas` 1, only the broker that stopped last can be elected. It has lost its first segment.
async fn last_leader_lacks_start(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    stage.write_sized(partition, 10, 4_000, TIMEOUT).await;
    for broker in [1, 2, 3] {
        stage.cluster.stop(broker).await;
    }
    stage.damage(Damage::MissingFirstSegment, 3, "numbers-0");
    stage.cluster.start(3);
    sleep(Duration::from_secs(10)).await;
    [1, 2].into_iter().for_each(|broker| stage.cluster.start(broker));
    // With a record to fetch, the followers get a response while broker 3 still leads.
    stage.write(partition, 1).await;
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// As before, but other records may be gone. Only the replica that stopped second has all of them, and it returns last.
async fn last_leader_lacks(stage: &Stage, damage: Damage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    // The copy has what is left of an earlier stop.
    stage.cluster.stop(3).await;
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.write_sized(partition, 1, 100, TIMEOUT).await;
    take_copy(3).await.expect("a copy");
    for broker in [1, 2] {
        stage.write_sized(partition, 10, 4_000, TIMEOUT).await;
        stage.cluster.stop(broker).await;
    }
    stage.cluster.stop(3).await;
    stage.damage(damage, 3, "numbers-0");
    for broker in [3, 1, 2] {
        stage.cluster.start(broker);
        // More than twice `replica.lag.time.max.ms`.
        sleep(Duration::from_secs(10)).await;
    }
    stage.write(partition, 1).await;
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// All brokers lose power. Only the last leader, broker 3, had not flushed its latest records, and nothing shows that
/// they are gone.
async fn let_last_leader_lose_power(stage: &Stage) -> Partition {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    stage.let_lead(3).await;
    stage.write(partition, 10).await;
    let segment = stage.cluster.folder(3).join(partition.to_string()).join(FIRST_SEGMENT);
    let flushed = std::fs::read(&segment).expect("a segment");
    stage.write(partition, 10).await;
    stage.fail_in_turn([1, 2, 3]).await;
    std::fs::write(&segment, flushed).expect("the folder of a node that does not run");
    partition
}

/// The followers run, but cannot reach the last leader for much longer than `replica.lag.time.max.ms`.
async fn running_followers_are_awaited(stage: &Stage) {
    let partition = let_last_leader_lose_power(stage).await;
    for follower in [1, 2] {
        net::cut(follower, 3);
    }
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    sleep(Duration::from_secs(15)).await;
    net::heal_all();
    stage.write(partition, 1).await;
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// With `is_harder`, the logs of the followers end with a torn batch, and the leader is killed before they are back.
async fn last_leader_lost_power(stage: &Stage, is_harder: bool) {
    let partition = let_last_leader_lose_power(stage).await;
    if is_harder {
        for broker in [1, 2] {
            let folder = stage.cluster.folder(broker).join(partition.to_string());
            let doubted = stage.history.last_acknowledged(partition).unwrap_or(0) + 1;
            let damaged = append_torn_batch(&folder).and_then(|()| mark_doubtful(&folder, doubted));
            damaged.expect("the folder of a node that does not run");
        }
        stage.cluster.start(3);
        sleep(Duration::from_secs(2)).await;
        stage.cluster.kill(3).await;
    }
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.write(partition, 1).await;
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// Only the copy of a move is left of a replica, and a power failure has taken one of its segments.
async fn orphaned_copy_has_a_hole(stage: &Stage) {
    let partition = PARTS.partition(0);
    // The cleaner would flush the manifest and the segments, and no power failure could take them then.
    set_config(TOPIC, PARTS.name, "min.compaction.lag.ms", "600000").await;
    stage.write_sized(partition, 8, PARTS.largest, TIMEOUT).await;
    stage.let_lead(1).await;
    stage.fail_in_turn([3]).await;
    let folder = stage.cluster.folder(3).join(partition.to_string());
    let lost = std::fs::remove_file(folder.join(format!("{:020}.log", 2)));
    // A copy that was never flushed lists no segments.
    let lost = lost.and(std::fs::remove_file(folder.join(MANIFEST)));
    let renamed = std::fs::rename(&folder, folder.with_extension(format!("{:032}-future", 1)));
    lost.and(renamed).expect("the folder of a node that does not run");
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// All brokers lose power, and one runs afterwards but never fetches. One partition never had records, and one has
/// deleted them all.
async fn empty_logs_after_blackout(stage: &Stage) {
    let emptied = NUMBERS.partition(0);
    stage.write(emptied, 3).await;
    let end = stage.history.last_acknowledged(emptied).unwrap_or(0) + 1;
    Admin::new(stage.history.clone()).delete_below(emptied, end).await;
    stage.let_lead(3).await;
    stage.fail_in_turn([1, 2, 3]).await;
    net::cut(1, 3);
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    for partition in [emptied, NUMBERS.partition(1)] {
        stage.write(partition, 1).await;
        stage.judge(partition).await;
    }
}

/// The last leader has lost its first segment. One follower lacks only the latest records, and the other one nearly
/// all.
async fn hole_is_not_copied(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    for (broker, batches) in [(1, 0), (2, 10), (3, 2)] {
        stage.write_sized(partition, batches, 4_000, TIMEOUT).await;
        stage.cluster.stop(broker).await;
    }
    stage.damage(Damage::MissingFirstSegment, 3, "numbers-0");
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.write(partition, 1).await;
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// The log is empty at a high offset when the power fails. A replica that was away still has records, but only deleted
/// ones.
async fn stale_replica_is_no_better(stage: &Stage) {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    stage.let_lead(3).await;
    stage.write(partition, 10).await;
    stage.cluster.stop(1).await;
    stage.write(partition, 10).await;
    let end = stage.history.last_acknowledged(partition).unwrap_or(0) + 1;
    Admin::new(stage.history.clone()).delete_below(partition, end).await;
    stage.fail_in_turn([1, 2, 3]).await;
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.write(partition, 1).await;
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A page in the middle of a segment is lost after a clean stop, so the start does not notice it. Then that replica
/// leads.
async fn flushed_page_lost(stage: &Stage) {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    stage.write(partition, 300).await;
    stage.cluster.stop(3).await;
    stage.damage(Damage::LostPage, 3, topics::LONG.name);
    // With verification, the page would be repaired before the consumer gets there.
    VERIFIES_LOGS.store(false, Ordering::Relaxed);
    stage.cluster.start(3);
    stage.let_lead(3).await;
    if timeout(TIMEOUT, read_past_damage(partition, 300)).await.is_err() {
        return stage.history.wrong("a consumer never gets past the lost page");
    }
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A follower is damaged after a clean stop. No client reads from it until both other replicas have lost their folders.
async fn follower_has_unread_damage(stage: &Stage, damage: Damage) {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    stage.let_lead(1).await;
    stage.write(partition, 300).await;
    stage.cluster.stop(3).await;
    stage.damage(damage, 3, topics::LONG.name);
    stage.cluster.start(3);
    stage.write(partition, 20).await;
    sleep(Duration::from_secs(30)).await;
    for node in [2, 1] {
        stage.cluster.stop(node).await;
    }
    for node in [2, 1] {
        stage.damage(Damage::MissingPartitions, node, topics::LONG.name);
        stage.cluster.start(node);
    }
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A leader dies with records that only it has. Before it returns, its successor deletes the records up to an offset
/// among them, in the middle of one of its own batches.
async fn diverged_and_trimmed(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(3).await;
    net::cut(1, 3);
    net::cut(2, 3);
    sleep(Duration::from_secs(1)).await;
    stage.writer(partition).write_hastily(&[1; 8]).await;
    stage.cluster.kill(3).await;
    net::heal_all();
    sleep(Duration::from_secs(5)).await;
    stage.writer(partition).write_hastily(&[10]).await;
    stage.write(partition, 3).await;
    Admin::new(stage.history.clone()).delete_below(partition, 5).await;
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A broker that is still an eligible leader starts first, and without one of its log dirs. With `moves`, all its
/// replicas were to move to that dir while it could not reach the controller.
async fn missing_log_dir(stage: &Stage, moves: bool) {
    let dir = log_dirs::all(3).pop().expect("a log dir");
    stage.let_lead(1).await;
    for partition in NUMBERS.all_partitions() {
        stage.write(partition, 10).await;
    }
    stage.cluster.stop(2).await;
    net::cut(3, CONTROLLER);
    if moves {
        DirMover::new(stage.history.clone()).move_to(3, &dir, 1).await;
    }
    // Meanwhile the broker is fenced, and writes its checkpoints.
    sleep(Duration::from_secs(6)).await;
    stage.cluster.kill(3).await;
    net::heal_all();
    stage.cluster.stop(1).await;
    let taken_out = log_dirs::fail(&dir).and_then(|()| log_dirs::take_out(&dir));
    taken_out.expect("the folder of a node that does not run");
    stage.cluster.start(3);
    sleep(Duration::from_secs(5)).await;
    stage.cluster.start(1);
    stage.cluster.start(2);
    stage.let_lead(3).await;
    for partition in NUMBERS.all_partitions() {
        stage.judge(partition).await;
    }
}

/// Writes one batch as large as the largest request that brokers accept by default.
async fn largest_batch(stage: &Stage) {
    stage.let_lead(1).await;
    topics::LARGE.create().await;
    let partition = topics::LARGE.partition(0);
    if !stage.write_sized(partition, 1, partition.topic.largest, TIMEOUT).await {
        stage.history.wrong("the largest batch is never acknowledged");
    }
    stage.write(partition, 1).await;
}

/// All brokers lose power, one after the other. The last leader returns with an empty disk that has its old directory
/// id. If it led, the others would remove all their records.
async fn new_disk_with_old_id(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(3).await;
    stage.write(partition, 10).await;
    stage.fail_in_turn([1, 2, 3]).await;
    stage.damage(Damage::EmptyDiskWithOldId, 3, "");
    for broker in [1, 2, 3] {
        stage.cluster.start(broker);
        sleep(Duration::from_secs(5)).await;
    }
    if replicas::end_of(1, &partition.to_string()) < stage.history.last_acknowledged(partition) {
        stage.history.wrong("a complete replica has lost its records");
    }
}

/// The last batch of a follower seems to have a leader epoch that does not exist yet.
async fn flipped_epoch(stage: &Stage) {
    stage.create(&topics::LONG).await;
    let partition = topics::LONG.partition(0);
    stage.let_lead(1).await;
    stage.write(partition, 5).await;
    stage.cluster.stop(3).await;
    stage.damage(Damage::FlippedEpoch, 3, topics::LONG.name);
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// Now and then a file cannot be opened while a log is compacted. No round may leave files that the next start would
/// use.
async fn compaction_short_of_files(stage: &Stage) {
    let partition = LATEST.partition(0);
    let folder = stage.cluster.folder(1).join(partition.to_string());
    for _ in 0..20 {
        // After an error, a log is not compacted for a minute.
        stage.cluster.stop(1).await;
        stage.cluster.start(1);
        stage.write_sized(partition, 3, 2_000, TIMEOUT).await;
        disk::run_short_of_files(1, true);
        for _ in 0..6 {
            sleep(Duration::from_millis(300)).await;
            let files = std::fs::read_dir(&folder).expect("the folder of a partition").flatten();
            let mut names = files.map(|file| file.file_name().to_string_lossy().into_owned());
            if let Some(name) = names.find(|name| name.ends_with(".swap")) {
                return stage.history.wrong(format_args!("compaction has left {name}"));
            }
        }
        disk::run_short_of_files(1, false);
    }
    stage.expect_all_to_run().await;
    stage.judge(partition).await;
}

/// Now and then a file cannot be opened while the logs of a topic are created. All replicas must work without a
/// restart.
async fn new_topic_short_of_files(stage: &Stage) {
    brokers().iter().for_each(|node| disk::run_short_of_files(*node, true));
    topics::create(again::NAME, 20, Vec::new()).await;
    sleep(Duration::from_secs(1)).await;
    brokers().iter().for_each(|node| disk::run_short_of_files(*node, false));
    for broker in brokers() {
        stage.let_lead(*broker).await;
    }
}

/// All brokers lose power, and the last leader loses the folder of a partition that no checkpoint names yet.
async fn last_leader_loses_its_folder(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.write(partition, 10).await;
    stage.fail_in_turn([3, 2, 1]).await;
    stage.damage(Damage::MissingPartitions, 1, &partition.to_string());
    for checkpoint in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        let _ = std::fs::remove_file(stage.cluster.folder(1).join(checkpoint));
    }
    for broker in [3, 2, 1] {
        stage.cluster.start(broker);
        sleep(Duration::from_secs(2)).await;
    }
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// Each record is flushed before its segment is closed and trimmed. A power failure must not bring the zeros back.
async fn preallocated_and_flushed(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "preallocate", "true").await;
    set_config(TOPIC, NUMBERS.name, "flush.messages", "1").await;
    stage.write_sized(partition, 20, 4_000, TIMEOUT).await;
    let folder = stage.cluster.folder(1).join(partition.to_string());
    let logs = segments(&folder).expect("the folder of a partition");
    if !are_flushed(&folder, &logs[..logs.len() - 1]) {
        stage.history.wrong("a closed segment differs from what is on the disk");
    }
}

/// Whether a power failure would leave these files of a folder as they are.
fn are_flushed(folder: &Path, files: &[PathBuf]) -> bool {
    let flushed = disk::flushed_files(folder).expect("the folder of a partition");
    files.iter().all(|file| {
        let safe = file.file_name().and_then(|name| flushed.get(name));
        std::fs::read(file).is_ok_and(|content| content == safe.cloned().unwrap_or_default())
    })
}

/// `min.insync.replicas` is set while the only replica of a partition is away.
async fn configs_change_without_leader(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    Admin::new(stage.history.clone()).move_to(partition, &[3]).await;
    stage.write(partition, 5).await;
    stage.cluster.stop(3).await;
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    stage.cluster.start(3);
    stage.judge(partition).await;
}

/// Now and then a file cannot be opened while a broker stops. That stop is clean only if all records were flushed.
async fn stop_short_of_files(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let dir = stage.cluster.folder(1);
    let folder = dir.join(partition.to_string());
    for _ in 0..40 {
        stage.write_sized(partition, 1, 100, TIMEOUT).await;
        disk::run_short_of_files(1, true);
        stage.cluster.stop(1).await;
        disk::run_short_of_files(1, false);
        let logs = segments(&folder).expect("the folder of a partition");
        if dir.join(".kafka_cleanshutdown").exists() && !are_flushed(&folder, &logs) {
            return stage.history.wrong("a clean stop has left records unflushed");
        }
        stage.cluster.start(1);
    }
    stage.judge(partition).await;
}

/// The last leader deletes records that it has not flushed, and then loses them in a power failure.
async fn deletion_and_power_failure(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    stage.write_sized(partition, 2, 100, TIMEOUT).await;
    stage.cluster.stop(1).await;
    stage.cluster.stop(2).await;
    disk::flush_all(&stage.cluster.folder(3)).expect("the folder of a node");
    stage.write_sized(partition, 3, 100, TIMEOUT).await;
    Admin::new(stage.history.clone()).delete_below(partition, 5).await;
    stage.cluster.kill(3).await;
    lose_unflushed_changes(&stage.cluster.folder(3).join(partition.to_string())).expect("the folder of a partition");
    disk::note_loss(3);
    stage.cluster.start(3);
    stage.write_sized(partition, 1, 100, TIMEOUT).await;
    stage.judge(partition).await;
}

/// Segments of an idle log are deleted, the node stops cleanly, and then the power fails. The segments must not return.
async fn power_fails_after_clean_stop(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    for round in 1..=6 {
        stage.write_sized(partition, 4, NUMBERS.largest, TIMEOUT).await;
        let mut admin = Admin::new(stage.history.clone());
        admin.delete_below(partition, 4 * round - 1).await;
        sleep(Duration::from_secs(5)).await;
        stage.cluster.stop(1).await;
        disk::lose_power(1, &stage.cluster.folder(1)).expect("the folder of a node that does not run");
        stage.cluster.start(1);
        stage.judge(partition).await;
    }
}

/// While all brokers are stopped, each gives up the log dir of a partition, whose folder is moved to the other log dir.
async fn folders_moved_by_hand(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.write(partition, 5).await;
    stage.let_lead(3).await;
    for broker in [1, 2, 3] {
        stage.cluster.stop(broker).await;
        let mut dirs = log_dirs::all(broker);
        dirs.sort_by_key(|dir| dir.join(partition.to_string()).exists());
        log_dirs::merge(&dirs[1], &dirs[0]).expect("the folders of a node that does not run");
    }
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// A leader dies with a record that no follower has. Records are deleted before it returns, and nothing is written
/// afterwards.
async fn deletion_while_leader_is_away(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(3).await;
    stage.write_sized(partition, 5, 100, TIMEOUT).await;
    [1, 2].into_iter().for_each(|follower| net::cut(3, follower));
    stage.write_sized(partition, 1, 100, Duration::from_millis(300)).await;
    stage.cluster.kill(3).await;
    net::heal_all();
    sleep(Duration::from_secs(10)).await;
    Admin::new(stage.history.clone()).delete_below(partition, 3).await;
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.judge(partition).await;
}

/// A partition with one replica moves from broker to broker while a producer writes, and its new broker is killed each
/// time.
async fn moves_with_one_replica(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let mut admin = Admin::new(stage.history.clone());
    set_config(TOPIC, NUMBERS.name, "min.insync.replicas", "1").await;
    for broker in [1, 2, 3, 1, 3, 2] {
        let disturb = async {
            admin.move_to(partition, &[broker.into()]).await;
            sleep(Duration::from_millis(random::below(300))).await;
            stage.cluster.kill(broker).await;
            stage.cluster.start(broker);
        };
        tokio::join!(stage.write(partition, 30), disturb);
    }
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// All brokers lose power soon after retention has deleted all records. They must not take these for lost, and use
/// their offsets again.
async fn retention_and_power_failure(stage: &Stage) {
    let partition = BRIEF.partition(0);
    stage.write(partition, 5).await;
    // Longer than `log.initial.task.delay.ms`.
    sleep(Duration::from_secs(40)).await;
    for broker in [1, 2, 3] {
        stage.cluster.kill(broker).await;
        let folder = stage.cluster.folder(broker).join(partition.to_string());
        if folder.join(FIRST_SEGMENT).exists() {
            return stage.history.wrong("retention has deleted nothing");
        }
        lose_start_of_log(&folder).expect("the folder of a partition");
        disk::note_loss(broker);
        sleep(Duration::from_secs(5)).await;
    }
    [1, 2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.write(partition, 1).await;
    stage.judge(partition).await;
}

/// A batch of an idempotent producer that fills a segment.
fn numbered_batch(base_sequence: i32) -> Bytes {
    let spec = BatchSpec {
        producer_id: 1_000_000,
        producer_epoch: 0,
        base_sequence,
        ..BatchSpec::default()
    };
    batch(spec, &[format!("pipelined/{base_sequence}")], Some(NUMBERS.largest))
}

/// Sends such a batch to broker 1, and returns the error code.
async fn send_numbered(client: &mut Client, sequence: i32) -> Option<ErrorCode> {
    let batch = numbered_batch(sequence);
    let answer = produced(client, 1, (NUMBERS.partition(0), &batch), None).await?;
    Some(ErrorCode::from_code(answer.error_code))
}

/// The batch that was sent behind a refused one must get the same error, even if the partition does not know its
/// producer yet. Then the producer sends both again.
async fn expect_same_refusal(stage: &Stage, client: &mut Client, refused: i32, error: ErrorCode) {
    let accepted = ErrorCode::None;
    for (sequence, expected) in [(refused + 1, error), (refused, accepted), (refused + 1, accepted)] {
        let code = send_numbered(client, sequence).await;
        if code != Some(expected) {
            stage.history.wrong(format_args!("batch {sequence} gets {code:?}"));
        }
    }
}

/// A batch is refused because its segment cannot be created.
async fn roll_short_of_files(stage: &Stage) {
    stage.write(NUMBERS.partition(0), 1).await;
    let mut client = Client::new("pipelined", NUMBERS.name);
    let mut next = 0;
    while next < 200 && send_numbered(&mut client, next).await != Some(ErrorCode::KafkaStorageError) {
        disk::run_short_of_files(1, true);
        next += 1;
    }
    disk::run_short_of_files(1, false);
    expect_same_refusal(stage, &mut client, next, ErrorCode::KafkaStorageError).await;
}

/// A producer's first batch arrives before the broker knows the topic, and the next one afterwards.
async fn topic_appears_between_batches(stage: &Stage) {
    let mut client = Client::new("pipelined", NUMBERS.name);
    topics::delete(1, NUMBERS.name).await;
    send_numbered(&mut client, 0).await;
    NUMBERS.create().await;
    // The connection may have waited this long for another request.
    sleep(Duration::from_secs(40)).await;
    expect_same_refusal(stage, &mut client, 0, ErrorCode::UnknownTopicOrPartition).await;
}

/// A producer's first batch is refused for lack of in-sync replicas, and the next one arrives when there are enough
/// again.
async fn follower_returns_between_batches(stage: &Stage) {
    let mut client = Client::new("pipelined", NUMBERS.name);
    stage.let_lead(1).await;
    stage.cluster.stop(2).await;
    stage.cluster.stop(3).await;
    // Until the leader knows that it is alone, it appends the batch.
    let is_alone = |known: MetadataResponse| known.topics[0].partitions.iter().all(|it| it.isr_nodes == [1]);
    while !client.metadata_of(1).await.is_ok_and(is_alone) {
        sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(send_numbered(&mut client, 0).await, Some(ErrorCode::NotEnoughReplicas));
    [2, 3].into_iter().for_each(|broker| stage.cluster.start(broker));
    stage.let_lead(1).await;
    expect_same_refusal(stage, &mut client, 0, ErrorCode::NotEnoughReplicas).await;
}

/// A producer's first batch is appended by a leader that is just being replaced. The next one arrives when that leads
/// again.
async fn first_batch_is_cut_off(stage: &Stage) {
    let mut client = Client::new("pipelined", NUMBERS.name);
    stage.let_lead(1).await;
    [2, 3].into_iter().for_each(|follower| net::cut(1, follower));
    let sending = async {
        let code = send_numbered(&mut client, 0).await;
        // Broker 2 would still copy the batch if it did not know yet that it leads.
        sleep(Duration::from_secs(1)).await;
        net::heal_all();
        code
    };
    let (code, ()) = tokio::join!(sending, stage.let_lead(2));
    assert_eq!(code, Some(ErrorCode::NotLeaderOrFollower));
    stage.let_lead(1).await;
    expect_same_refusal(stage, &mut client, 0, ErrorCode::NotLeaderOrFollower).await;
}

/// The same, but the leader learns that it was replaced only after the batch has timed out.
async fn first_batch_times_out(stage: &Stage) {
    let mut client = Client::new("pipelined", NUMBERS.name);
    stage.let_lead(1).await;
    [2, 3, CONTROLLER].into_iter().for_each(|other| net::cut(1, other));
    assert_eq!(send_numbered(&mut client, 0).await, Some(ErrorCode::RequestTimedOut));
    sleep(Duration::from_secs(2)).await;
    net::heal_all();
    stage.let_lead(2).await;
    stage.let_lead(1).await;
    expect_same_refusal(stage, &mut client, 0, ErrorCode::RequestTimedOut).await;
}

/// A producer's first batch arrives before the broker leads, and the next one afterwards.
async fn leader_changes_between_batches(stage: &Stage) {
    let mut client = Client::new("pipelined", NUMBERS.name);
    stage.let_lead(2).await;
    send_numbered(&mut client, 0).await;
    stage.let_lead(1).await;
    expect_same_refusal(stage, &mut client, 0, ErrorCode::NotLeaderOrFollower).await;
    // The next leader accepts a batch that this one has refused.
    stage.let_lead(2).await;
    send_numbered(&mut client, 2).await;
    produced(&mut client, 2, (NUMBERS.partition(0), &numbered_batch(2)), None).await;
    stage.let_lead(1).await;
    if send_numbered(&mut client, 3).await != Some(ErrorCode::None) {
        stage
            .history
            .wrong("a batch is refused although none is missing before it");
    }
}
