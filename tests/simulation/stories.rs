//! Scripted scenarios ("stories") that random faults would hit only once in thousands of seeds. Each has its own
//! cluster or single node.

use crate::admins::Admin;
use crate::again;
use crate::again::Recreator;
use crate::client::Client;
use crate::cluster::{CONTROLLER, Cluster, Shape};
use crate::committers::{Committer, committed};
use crate::damage::{
    Damage, PAGE, append_torn_batch, lose_changed_page, lose_page_within_tail, lose_unflushed_changes, take_copy,
};
use crate::history::History;
use crate::log_dirs;
use crate::movers::Mover;
use crate::readers::read_all;
use crate::replicas;
use crate::topics;
use crate::topics::{LATEST, NUMBERS, PARTS, Partition};
use crate::transactions::Transactional;
use crate::writers::Writer;
use ottla_base::system::simulated::hosts::HostId;
use ottla_base::system::simulated::{disk, net};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Time limit for everything that a story waits for.
const PATIENCE: Duration = Duration::from_secs(60);

/// A scripted scenario, and the cluster layout that it needs.
pub struct Story {
    pub name: &'static str,
    pub shape: Shape,
    /// Number of log dirs of each broker.
    pub log_dirs: usize,
    tell: for<'a> fn(&'a Stage) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>>,
}

pub static ALL: [Story; 22] = [
    Story {
        name: "torn-batch-returns",
        shape: Shape::Alone,
        log_dirs: 1,
        tell: |stage| Box::pin(torn_batch_returns(stage)),
    },
    Story {
        name: "missing-logs",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(missing_logs(stage)),
    },
    Story {
        name: "lost-page",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(lost_page(stage)),
    },
    Story {
        name: "replaced-record",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(replaced_record(stage)),
    },
    Story {
        name: "lost-page-of-offsets",
        shape: Shape::Alone,
        log_dirs: 1,
        tell: |stage| Box::pin(lost_page_of_offsets(stage)),
    },
    Story {
        name: "flipped-bit-in-offsets",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(flipped_bit_in_offsets(stage)),
    },
    Story {
        name: "flipped-offset-in-offsets",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(flipped_offset_in_offsets(stage)),
    },
    Story {
        name: "damaged-coordinator-starts-first",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(damaged_coordinator_starts_first(stage)),
    },
    Story {
        name: "copied-compacted-log",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(copied_compacted_log(stage)),
    },
    Story {
        name: "topic-created-again",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(topic_created_again(stage, 20)),
    },
    Story {
        name: "empty-topic-created-again",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(topic_created_again(stage, 0)),
    },
    Story {
        name: "old-copy",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(old_copy(stage)),
    },
    Story {
        name: "largest-batch",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(largest_batch(stage)),
    },
    Story {
        name: "transaction-left-alone",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(transaction_left_alone(stage)),
    },
    Story {
        name: "marker-for-a-dead-machine",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(marker_for_a_dead_machine(stage)),
    },
    Story {
        name: "early-coordinator",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(early_coordinator(stage)),
    },
    Story {
        name: "marker-compacted-away",
        shape: Shape::Cluster,
        log_dirs: 1,
        tell: |stage| Box::pin(marker_compacted_away(stage)),
    },
    Story {
        name: "lost-marker",
        shape: Shape::Alone,
        log_dirs: 1,
        tell: |stage| Box::pin(lost_marker(stage)),
    },
    Story {
        name: "lost-transaction",
        shape: Shape::Alone,
        log_dirs: 1,
        tell: |stage| Box::pin(lost_transaction(stage)),
    },
    Story {
        name: "transaction-lost-after-a-clean-stop",
        shape: Shape::Alone,
        log_dirs: 1,
        tell: |stage| Box::pin(transaction_lost_after_a_clean_stop(stage)),
    },
    Story {
        name: "missing-log-dir",
        shape: Shape::Cluster,
        log_dirs: 2,
        tell: |stage| Box::pin(missing_log_dir(stage, false)),
    },
    Story {
        name: "unreported-move",
        shape: Shape::Cluster,
        log_dirs: 2,
        tell: |stage| Box::pin(missing_log_dir(stage, true)),
    },
];

pub fn named(name: &str) -> Option<&'static Story> {
    ALL.iter().find(|story| story.name == name)
}

impl Story {
    pub async fn play(&self, cluster: Arc<Cluster>, history: Arc<History>) {
        let stage = Stage { cluster, history };
        (self.tell)(&stage).await;
    }
}

/// Helper functions for stories.
struct Stage {
    cluster: Arc<Cluster>,
    history: Arc<History>,
}

impl Stage {
    fn writer(&self, partition: Partition) -> Writer {
        Writer {
            name: format!("writer-{}", self.history.writers()),
            partition,
            history: self.history.clone(),
        }
    }

    async fn write(&self, partition: Partition, batches: usize) {
        let writer = self.writer(partition);
        let name = writer.name.clone();
        if timeout(PATIENCE, writer.write(batches)).await.is_err() {
            self.history
                .wrong(format_args!("{partition} takes no records of {name}"));
        }
    }

    /// Writes batches of exactly `size` bytes. Returns whether all were acknowledged in time.
    async fn write_sized(&self, partition: Partition, batches: i32, size: usize, patience: Duration) -> bool {
        let writer = self.writer(partition);
        timeout(patience, writer.write_sized(batches, size)).await.is_ok()
    }

    /// Makes this node the leader of all partitions and waits until all replicas are in sync.
    async fn let_lead(&self, node: HostId) {
        let mut admin = Admin::new(self.history.clone());
        admin.others = vec![again::NAME, topics::LONG.name];
        if timeout(PATIENCE, admin.let_lead(node.into())).await.is_err() {
            self.history
                .wrong(format_args!("{node} cannot lead everything with all others in sync"));
        }
    }

    async fn judge(&self, partition: Partition) {
        match timeout(PATIENCE, read_all(partition, &self.history)).await {
            Ok(all) => self.history.judge(partition, &all),
            Err(_) => self.history.wrong(format_args!("{partition} cannot be read")),
        }
    }

    /// Lets a group commit the offsets from 1 to `last`.
    async fn commit(&self, last: i64) {
        let (group, history) = ("group".into(), self.history.clone());
        Committer { group, history }.commit_often(last).await;
    }

    async fn expect_commit(&self, offset: i64) {
        let found = timeout(PATIENCE, committed(&mut Client::new("group", NUMBERS.name), "group")).await;
        if found != Ok(offset) {
            self.history
                .wrong(format_args!("the group has committed {offset}, but is at {found:?}"));
        }
    }

    fn damage(&self, damage: Damage, node: HostId, partitions: &str) {
        let is_hit = |name: &str| name.starts_with(partitions);
        let done = damage.happen_to(is_hit, &self.cluster, node, &self.history);
        done.expect("the folder of a node that does not run");
    }
}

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

/// A power failure zeroes one page in the middle of the unflushed part of a replica.
async fn lost_page(stage: &Stage) {
    topics::LONG.create().await;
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
    topics::LONG.create().await;
    let partition = topics::LONG.partition(0);
    let write = async |records, patience| stage.write_sized(partition, records, PAGE as usize, patience).await;
    stage.let_lead(3).await;
    write(5, PATIENCE).await;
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
    net::mend_all();
    let folder = stage.cluster.folder(3);
    disk::flush_all(&folder).expect("the folder of a node that does not run");
    write(5, PATIENCE).await;
    stage.cluster.start(3);
    stage.let_lead(1).await;
    stage.cluster.kill(3).await;
    if !matches!(lose_changed_page(&folder.join(partition.to_string())), Ok(true)) {
        return stage.history.wrong("everything was flushed that has changed");
    }
    disk::note_loss(3);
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

/// A page is lost in the only replica of `__consumer_offsets`: the readable part still counts, and groups keep working.
async fn lost_page_of_offsets(stage: &Stage) {
    let group = || Committer {
        group: "group".into(),
        history: stage.history.clone(),
    };
    if timeout(PATIENCE, group().commit_often(100)).await.is_err() {
        stage.history.wrong("the group cannot commit");
    }
    stage.cluster.kill(1).await;
    disk::note_loss(1);
    stage.damage(Damage::LostPage, 1, "__consumer_offsets");
    stage.cluster.start(1);
    if timeout(PATIENCE, group().commit_often(1)).await.is_err() {
        stage
            .history
            .wrong("after a power failure the group cannot commit any more");
    }
}

/// The only commit of a group is damaged on one replica, which then becomes the coordinator.
async fn flipped_bit_in_offsets(stage: &Stage) {
    stage.commit(1).await;
    stage.let_lead(1).await;
    stage.cluster.stop(3).await;
    stage.damage(Damage::FlippedBit, 3, "__consumer_offsets");
    stage.cluster.start(3);
    // The first time, the broker finds the damage and steps aside.
    for _ in 0..2 {
        stage.let_lead(3).await;
        sleep(Duration::from_secs(5)).await;
    }
    stage.expect_commit(1).await;
}

/// A batch in a closed segment of the next coordinator seems to lie beyond the end of the log.
async fn flipped_offset_in_offsets(stage: &Stage) {
    // Compaction leaves several batches in the first segment, one for each group.
    for group in ["a", "b", "c", "d"] {
        let (group, history) = (group.into(), stage.history.clone());
        Committer { group, history }.commit_often(1).await;
    }
    // The next commit begins a new segment.
    sleep(Duration::from_secs(6)).await;
    stage.commit(3).await;
    stage.let_lead(1).await;
    stage.cluster.stop(3).await;
    stage.damage(Damage::FlippedOffset, 3, "__consumer_offsets");
    stage.cluster.start(3);
    stage.let_lead(3).await;
    stage.expect_commit(3).await;
}

/// The whole cluster stops, and the replica with a damaged commit leads alone for a while.
async fn damaged_coordinator_starts_first(stage: &Stage) {
    stage.commit(1).await;
    stage.let_lead(3).await;
    for broker in [1, 2, 3] {
        stage.cluster.stop(broker).await;
    }
    stage.damage(Damage::FlippedBit, 3, "__consumer_offsets");
    stage.cluster.start(3);
    sleep(Duration::from_secs(5)).await;
    stage.cluster.start(1);
    stage.cluster.start(2);
    stage.expect_commit(1).await;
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
async fn old_copy(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(3).await;
    stage.write(partition, 10).await;
    take_copy(3).await.expect("a copy");
    stage.write(partition, 10).await;
    stage.cluster.stop(1).await;
    stage.cluster.stop(2).await;
    stage.cluster.kill(3).await;
    stage.damage(Damage::OldFolder, 3, "");
    stage.cluster.start(3);
    sleep(Duration::from_secs(5)).await;
    stage.cluster.start(1);
    stage.cluster.start(2);
    stage.let_lead(1).await;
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
        Mover::new(stage.history.clone()).move_to(3, &dir, 1).await;
    }
    // Meanwhile the broker is fenced, and writes its checkpoints.
    sleep(Duration::from_secs(6)).await;
    stage.cluster.kill(3).await;
    net::mend_all();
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
    if !stage.write_sized(partition, 1, partition.topic.largest, PATIENCE).await {
        stage.history.wrong("the largest batch is never acknowledged");
    }
    stage.write(partition, 1).await;
}

/// A transaction times out while its coordinator cannot write to its log.
async fn transaction_left_alone(stage: &Stage) {
    stage.let_lead(1).await;
    desert(stage, Duration::from_secs(10)).await;
    stage.cluster.kill(2).await;
    stage.cluster.kill(3).await;
    sleep(Duration::from_secs(15)).await;
    stage.cluster.start(2);
    stage.cluster.start(3);
    for partition in PARTS.all_partitions() {
        stage.judge(partition).await;
    }
}

/// The leader of a partition stops answering just before a coordinator on another broker sends it markers.
async fn marker_for_a_dead_machine(stage: &Stage) {
    // Enough of them to reach every coordinator and partition. The last ones time out before broker 3 is fenced.
    for number in 0..30 {
        desert_as(stage, format!("deserter-{number}"), Duration::from_secs(2)).await;
    }
    for other in [1, 2, CONTROLLER] {
        net::cut(other, 3);
    }
    sleep(Duration::from_secs(10)).await;
    for partition in PARTS.all_partitions() {
        if timeout(Duration::from_secs(5), read_all(partition, &stage.history))
            .await
            .is_err()
        {
            stage
                .history
                .wrong(format_args!("{partition} still waits for a marker"));
        }
    }
    net::mend_all();
}

/// A transaction coordinator loses its last records in a power failure, and is back before the controller has noticed.
/// A transaction has timed out meanwhile, but the broker must not abort it in its old leader epoch.
async fn early_coordinator(stage: &Stage) {
    let desert = |name, timeout| desert_as(stage, name, timeout);
    desert("first".into(), PATIENCE).await;
    stage.let_lead(1).await;
    desert("early".into(), Duration::from_secs(3)).await;
    take_copy(1).await.expect("a copy");
    // Enough transactional ids to reach both partitions of `__transaction_state`.
    for number in 0..4 {
        desert(format!("lost-{number}"), PATIENCE).await;
    }
    stage.cluster.kill(CONTROLLER).await;
    stage.cluster.kill(1).await;
    disk::note_loss(1);
    stage.damage(Damage::OldPartitions, 1, "__transaction_state");
    sleep(Duration::from_secs(3)).await;
    let ends = || [0, 1].map(|index| replicas::end_of(1, &format!("__transaction_state-{index}")));
    let before = ends();
    stage.cluster.start(CONTROLLER);
    stage.cluster.start(1);
    // The controller refuses the registration until the old session has ended, after three seconds.
    sleep(Duration::from_secs(2)).await;
    if ends() != before {
        stage
            .history
            .wrong("a broker has written records before it was registered");
    }
    stage.let_lead(1).await;
}

/// A follower has the record of an open transaction. It stays away until the leader has aborted the transaction and
/// compacted its marker.
async fn marker_compacted_away(stage: &Stage) {
    stage.let_lead(1).await;
    // Several, because a simulated producer sometimes gives up before it has sent its record.
    for number in 0..3 {
        desert_as(stage, format!("deserter-{number}"), Duration::from_secs(3)).await;
    }
    stage.cluster.stop(3).await;
    // Twice as long as `delete.retention.ms`. The new records make the logs roll.
    for _ in 0..20 {
        for partition in PARTS.all_partitions() {
            stage.write(partition, 5).await;
        }
        sleep(Duration::from_secs(2)).await;
    }
    stage.cluster.start(3);
    stage.let_lead(3).await;
    for partition in PARTS.all_partitions() {
        stage.judge(partition).await;
        let read = timeout(PATIENCE, read_all(partition, &stage.history)).await;
        if read.is_ok_and(|all| all.values().any(|value| value.starts_with("deserter"))) {
            stage.history.wrong(format_args!("{partition} shows an aborted record"));
        }
    }
}

/// The only replica of a partition loses the marker of a transaction that its coordinator has already completed.
async fn lost_marker(stage: &Stage) {
    desert(stage, Duration::from_secs(2)).await;
    take_copy(1).await.expect("a copy");
    // Meanwhile the transaction times out, and the coordinator writes its marker.
    sleep(Duration::from_secs(5)).await;
    lose(stage, Damage::OldPartitions, PARTS.name).await;
}

/// The only coordinator forgets a transaction that is still open in a partition.
async fn lost_transaction(stage: &Stage) {
    desert(stage, Duration::from_secs(600)).await;
    lose(stage, Damage::MissingPartitions, "__transaction_state").await;
}

/// The same after a clean stop, so that the partition with the open transaction has no reason to doubt its markers.
async fn transaction_lost_after_a_clean_stop(stage: &Stage) {
    for number in 0..3 {
        desert_as(stage, format!("deserter-{number}"), Duration::from_secs(600)).await;
    }
    stage.cluster.stop(1).await;
    stage.damage(Damage::MissingLogs, 1, "__transaction_state");
    stage.cluster.start(1);
    for partition in PARTS.all_partitions() {
        stage.judge(partition).await;
    }
}

/// Begins a transaction and abandons it.
async fn desert(stage: &Stage, timeout: Duration) {
    desert_as(stage, "deserter".into(), timeout).await;
}

async fn desert_as(stage: &Stage, name: String, timeout: Duration) {
    let history = stage.history.clone();
    Transactional { name, history }.desert(timeout).await;
}

/// A single node restarts without some of its records. Consumers with `read_committed` must get past the transaction
/// that was open in the partition.
async fn lose(stage: &Stage, damage: Damage, partitions: &str) {
    stage.cluster.kill(1).await;
    disk::note_loss(1);
    stage.damage(damage, 1, partitions);
    stage.cluster.start(1);
    for partition in PARTS.all_partitions() {
        stage.judge(partition).await;
    }
}
