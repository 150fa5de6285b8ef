//! Scenarios about the offsets of groups, and about transactions.

use crate::admins::Admin;
use crate::client::{Client, TRANSACTION};
use crate::cluster::CONTROLLER;
use crate::committers::{Committer, commit_request, send_commit};
use crate::configs::{TOPIC, set_config};
use crate::damage::{Damage, lose_unflushed_changes, mark_doubtful, take_copy};
use crate::fault_model::Row;
use crate::members::scenes::{come_and_go_without_followers, upgrade_during_rebalances};
use crate::readers::read_all;
use crate::repairs;
use crate::replicas;
use crate::scenarios::{ALONE, CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::share_groups::{self, ShareGroup};
use crate::topics;
use crate::topics::{LONG, NUMBERS, PARTS};
use crate::transactions::Transactional;
use ottla_disk::storage::folder::MANIFEST;
use ottla_messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestTopic};
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{disk, net};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[
    scenario("replaced-coordinator-and-new-topic", Row::A1, CLUSTER, |stage| {
        Box::pin(replaced_coordinator_and_new_topic(stage))
    }),
    scenario("share-consumers-leave", Row::A1, CLUSTER, |stage| {
        Box::pin(share_consumers_leave(stage))
    }),
    scenario("marker-lost-in-a-shared-epoch", Row::C1, ALONE, |stage| {
        Box::pin(marker_lost_in_a_shared_epoch(stage))
    }),
    scenario("members-without-followers", Row::A1, CLUSTER, |stage| {
        Box::pin(come_and_go_without_followers(stage.history.clone()))
    }),
    scenario("group-upgrades", Row::A1, CLUSTER, |stage| {
        Box::pin(upgrade_during_rebalances(stage.cluster.clone(), stage.history.clone()))
    }),
    scenario("lost-page-of-offsets", Row::C2, ALONE, |stage| {
        Box::pin(lost_page_of_offsets(stage))
    }),
    scenario("flipped-bit-in-offsets", Row::A5, CLUSTER, |stage| {
        Box::pin(flipped_bit_in_offsets(stage))
    }),
    scenario("flipped-offset-in-offsets", Row::A5, CLUSTER, |stage| {
        Box::pin(flipped_offset_in_offsets(stage))
    }),
    scenario("damaged-coordinator-starts-first", Row::A5, CLUSTER, |stage| {
        Box::pin(damaged_coordinator_starts_first(stage))
    }),
    scenario("damaged-coordinator-may-write-alone", Row::A5, CLUSTER, |stage| {
        Box::pin(damaged_coordinator_may_write_alone(stage))
    }),
    scenario("damage-just-before-the-followers-end", Row::A5, CLUSTER, |stage| {
        Box::pin(damage_just_before_the_followers_end(stage))
    }),
    scenario("transaction-left-alone", Row::A1, CLUSTER, |stage| {
        Box::pin(transaction_left_alone(stage))
    }),
    scenario("marker-for-a-dead-machine", Row::A1, CLUSTER, |stage| {
        Box::pin(marker_for_a_dead_machine(stage))
    }),
    scenario("early-coordinator", Row::A2, CLUSTER, |stage| {
        Box::pin(early_coordinator(stage))
    }),
    scenario("marker-compacted-away", Row::C4, CLUSTER, |stage| {
        Box::pin(marker_compacted_away(stage))
    }),
    scenario("emptied-index-returns", Row::C4, CLUSTER, |stage| {
        Box::pin(emptied_index_returns(stage))
    }),
    scenario("slow-coordinator-and-new-topic", Row::A1, CLUSTER, |stage| {
        Box::pin(slow_coordinator_and_new_topic(stage))
    }),
    scenario("commit-beside-deleted-topic", Row::A1, CLUSTER, |stage| {
        Box::pin(commit_beside_deleted_topic(stage))
    }),
    scenario("lost-marker", Row::C1, ALONE, |stage| Box::pin(lost_marker(stage))),
    scenario("lost-transaction", Row::C2, ALONE, |stage| {
        Box::pin(lost_transaction(stage))
    }),
    scenario("transaction-lost-after-a-clean-stop", Row::C2, ALONE, |stage| {
        Box::pin(transaction_lost_after_a_clean_stop(stage))
    }),
    scenario("marker-lost-everywhere", Row::C1, CLUSTER, |stage| {
        Box::pin(marker_lost_everywhere(stage, PARTS.name))
    }),
    scenario("marker-lost-and-coordinator-late", Row::C1, CLUSTER, |stage| {
        Box::pin(marker_lost_everywhere(stage, "__transaction_state"))
    }),
];

/// A page is lost in the only replica of `__consumer_offsets`: the readable part still counts, and groups keep working.
async fn lost_page_of_offsets(stage: &Stage) {
    let group = || Committer {
        group: "group".into(),
        history: stage.history.clone(),
    };
    if timeout(TIMEOUT, group().commit_often(100)).await.is_err() {
        stage.history.wrong("the group cannot commit");
    }
    stage.cluster.kill(1).await;
    disk::note_loss(1);
    stage.damage(Damage::LostPage, 1, "__consumer_offsets");
    stage.cluster.start(1);
    if timeout(TIMEOUT, group().commit_often(1)).await.is_err() {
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
    // The first time, the broker finds the damage and repairs it.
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
        let group = group.into();
        let history = stage.history.clone();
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

/// The same with `min.insync.replicas` 1, which is the default. The other brokers come much later.
async fn damaged_coordinator_may_write_alone(stage: &Stage) {
    stage.commit(1).await;
    set_config(TOPIC, "__consumer_offsets", "min.insync.replicas", "1").await;
    stage.let_lead(3).await;
    for broker in [1, 2, 3] {
        stage.cluster.stop(broker).await;
    }
    stage.damage(Damage::FlippedBit, 3, "__consumer_offsets");
    stage.cluster.start(3);
    sleep(Duration::from_secs(15)).await;
    stage.cluster.start(1);
    stage.cluster.start(2);
    stage.expect_commit(1).await;
}

/// The followers are behind, and the leader has to pass a broken header to find the batch that they fetch.
async fn damage_just_before_the_followers_end(stage: &Stage) {
    let commit_others = async || {
        for group in ["a", "b", "c", "d"] {
            let group = group.into();
            let history = stage.history.clone();
            Committer { group, history }.commit_often(1).await;
        }
    };
    stage.commit(1).await;
    for (key, value) in [
        ("min.insync.replicas", "1"),
        ("min.compaction.lag.ms", "600000"),
        ("index.interval.bytes", "4096"),
        ("segment.ms", "20000"),
    ] {
        set_config(TOPIC, "__consumer_offsets", key, value).await;
    }
    stage.let_lead(3).await;
    commit_others().await;
    stage.cluster.stop(1).await;
    stage.cluster.stop(2).await;
    commit_others().await;
    // The next commits begin a new segment, so the start does not read the first one.
    sleep(Duration::from_secs(21)).await;
    commit_others().await;
    stage.cluster.stop(3).await;
    for index in [0, 1] {
        let name = format!("__consumer_offsets-{index}/00000000000000000000.log");
        let path = stage.cluster.folder(3).join(name);
        let mut bytes = std::fs::read(&path).expect("the first segment");
        bytes[..30].fill(0);
        std::fs::write(path, bytes).expect("the folder of a node that does not run");
    }
    for broker in [3, 2, 1] {
        stage.cluster.start(broker);
    }
    stage.expect_commit(1).await;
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
    // The other nodes cannot tell this from the cut, but readers must not get old answers from it.
    stage.cluster.kill(3).await;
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
    net::heal_all();
    stage.cluster.start(3);
}

/// A transaction coordinator loses its last records in a power failure, and is back before the controller has noticed.
/// A transaction has timed out meanwhile, but the broker must not abort it in its old leader epoch.
async fn early_coordinator(stage: &Stage) {
    let desert = |name, timeout| desert_as(stage, name, timeout);
    desert("first".into(), TIMEOUT).await;
    stage.let_lead(1).await;
    desert("early".into(), Duration::from_secs(3)).await;
    take_copy(1).await.expect("a copy");
    // Enough transactional ids to reach both partitions of `__transaction_state`.
    for number in 0..4 {
        desert(format!("lost-{number}"), TIMEOUT).await;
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
        let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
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

/// The only coordinator forgets a transaction that is still open in a partition. The node must name it, so that an
/// administrator can abort it.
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

/// All replicas lose an abort marker, and the last of their brokers returns late. Until then the topic `late` has no
/// leader. The producer's next transaction waits meanwhile. Its commit must not cover the aborted record.
async fn marker_lost_everywhere(stage: &Stage, late: &str) {
    let partition = PARTS.partition(0);
    let before_end = async {
        set_config(TOPIC, late, "min.insync.replicas", "3").await;
        stage.let_lead(1).await;
        for broker in [1, 2, 3] {
            take_copy(broker).await.expect("a copy");
        }
    };
    let between = async {
        sleep(Duration::from_secs(1)).await;
        stage.fail_in_turn([3, 2, 1]).await;
        for broker in [1, 2, 3] {
            stage.damage(Damage::OldPartitions, broker, PARTS.name);
            // As if the marker had never been flushed.
            let checkpoint = stage.cluster.folder(broker).join("recovery-point-offset-checkpoint");
            std::fs::write(checkpoint, "0\n0\n").expect("the folder of a node that does not run");
        }
        stage.cluster.start(1);
        let cluster = stage.cluster.clone();
        tokio::spawn(async move {
            // Broker 1 is first, so that it comes to lead both the partition and its coordinator.
            sleep(Duration::from_secs(5)).await;
            cluster.start(2);
            sleep(Duration::from_secs(40)).await;
            cluster.start(3);
        });
    };
    let name = "producer".into();
    let history = stage.history.clone();
    let whole = async {
        let producer = Transactional { name, history };
        let is_committed = producer
            .abort_then_commit(partition, before_end, between, async {})
            .await;
        let read = read_all(partition, &stage.history).await;
        (is_committed, Vec::from_iter(read.into_values()))
    };
    let result = timeout(3 * TIMEOUT, whole).await;
    if result != Ok((true, vec!["committed".into()])) {
        stage.history.wrong(format_args!("{partition} shows {result:?}"));
    }
}

/// A replica copies a compacted log again, in which an aborted transaction is gone by now. Its transaction index is
/// emptied for that, and must still be empty after a power failure.
async fn emptied_index_returns(stage: &Stage) {
    let partition = PARTS.partition(0);
    let name = "producer".into();
    let history = stage.history.clone();
    let producer = Transactional { name, history };
    stage.let_lead(1).await;
    // A consumer is told of the aborted transaction only if its response begins before the marker.
    stage.write(partition, 1).await;
    if !producer
        .abort_then_commit(partition, async {}, async {}, async {})
        .await
    {
        return stage.history.wrong("the transaction was not committed");
    }
    stage.write(partition, 1).await;
    stage.cluster.stop(3).await;
    // Twice as long as `delete.retention.ms`.
    for _ in 0..20 {
        stage.write(partition, 5).await;
        sleep(Duration::from_secs(2)).await;
    }
    let folder = stage.cluster.folder(3).join(partition.to_string());
    mark_doubtful(&folder, 0).expect("the folder of a node that does not run");
    // Compaction would replace the index.
    set_config(TOPIC, PARTS.name, "min.compaction.lag.ms", "600000").await;
    stage.cluster.start(3);
    stage.let_lead(1).await;
    stage.cluster.stop(3).await;
    lose_unflushed_changes(&folder).expect("the folder of a node that does not run");
    // As after a power failure, the start must not know how many aborted transactions the log had.
    std::fs::remove_file(folder.with_file_name(".ottla_roster")).expect("the sizes of a clean stop");
    // Without the checksums in the manifest, the start believes the index, as Kafka would.
    std::fs::remove_file(folder.join(MANIFEST)).expect("a log with closed segments");
    stage.cluster.start(3);
    stage.let_lead(3).await;
    let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
    if !read.is_ok_and(|all| all.values().any(|value| value == "committed")) {
        stage.history.wrong("the committed record is hidden");
    }
}

/// The coordinator's broker is still removing the logs of a deleted topic when a transaction writes to the new topic of
/// that name.
async fn slow_coordinator_and_new_topic(stage: &Stage) {
    let partition = PARTS.partition(0);
    let name = "producer".into();
    let history = stage.history.clone();
    let producer = Transactional { name, history };
    // The topic of the coordinators is created when it is first asked for.
    Client::new("admin", "").coordinator("producer", TRANSACTION).await;
    stage.let_lead(1).await;
    create_parts_again().await;
    let while_slow = async {
        sleep(Duration::from_secs(1)).await;
        delay_images(stage, 1, 3_000);
        create_parts_again().await;
        delay_images(stage, 1, 0);
    };
    let is_committed = producer
        .abort_then_commit(partition, async {}, while_slow, async {})
        .await;
    let read = timeout(TIMEOUT, read_all(partition, &stage.history)).await;
    if !is_committed || !read.is_ok_and(|all| all.values().any(|value| value == "committed")) {
        stage.history.wrong("the transaction in the new topic has no marker");
    }
}

/// The coordinator's broker is still removing the logs of a deleted topic when a commit names that topic and another
/// one.
async fn commit_beside_deleted_topic(stage: &Stage) {
    stage.commit(1).await;
    stage.let_lead(1).await;
    stage.commit(2).await;
    delay_images(stage, 1, 3_000);
    create_parts_again().await;
    delay_images(stage, 1, 0);
    let topic = |name: &str| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: "group".into(),
        topics: vec![topic(NUMBERS.name), topic(PARTS.name)],
        ..Default::default()
    };
    let answer: OffsetCommitResponse = Client::new("group", "").ask(1, &request, 8).await.expect("an answer");
    let other = answer.topics.iter().find(|topic| topic.name == NUMBERS.name);
    if other.is_none_or(|topic| topic.partitions[0].error_code != 0) {
        stage
            .history
            .wrong(format_args!("the other topic is refused: {other:?}"));
    }
}

/// While all brokers are slow to apply metadata, a coordinator is replaced, and then a topic is created. The old
/// coordinator must not accept an offset for it, because the new one may load before it knows that topic.
async fn replaced_coordinator_and_new_topic(stage: &Stage) {
    stage.commit(1).await;
    stage.let_lead(1).await;
    stage.commit(2).await;
    let mut admin = Admin::new(stage.history.clone());
    admin.move_all_to(&[2, 3, 1]).await;
    sleep(Duration::from_secs(1)).await;
    for (broker, slowness_ms) in [(1, 3_000), (2, 20_000), (3, 20_000)] {
        delay_images(stage, broker, slowness_ms);
    }
    // The brokers are busy with this change while the next two arrive.
    admin.move_to(NUMBERS.partition(0), &[3, 2, 1]).await;
    sleep(Duration::from_millis(200)).await;
    admin.elect().await;
    LONG.create().await;
    let mut client = Client::new("group", "");
    let mut request = commit_request("group", 3);
    request.topics[0].name = LONG.name.into();
    let ends = || [0, 1].map(|index| replicas::end_of(1, &format!("{}-{index}", topics::INTERNAL[0])));
    let before = ends();
    for _ in 0..150 {
        send_commit(&mut client, 1, &request).await;
        sleep(Duration::from_millis(100)).await;
    }
    if ends() != before {
        stage.history.wrong("the old coordinator has written the offset");
    }
}

/// Makes a broker slow to apply metadata. If its metadata log were slow, too, it would not even learn of the changes.
fn delay_images(stage: &Stage, broker: HostId, slowness_ms: u64) {
    let life = stage.cluster.life(broker).expect("a node that runs");
    *life.slow_module.lock() = "quorum::observer";
    life.slowness_ms.store(slowness_ms, Ordering::Relaxed);
}

/// Replaces the topic with one that has a single partition on brokers 2 and 3.
async fn create_parts_again() {
    topics::delete(2, PARTS.name).await;
    sleep(Duration::from_millis(200)).await;
    let assignment = CreatableReplicaAssignment {
        partition_index: 0,
        broker_ids: vec![2, 3],
    };
    let create = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: PARTS.name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![assignment],
            ..Default::default()
        }],
        timeout_ms: 3_000,
        ..Default::default()
    };
    let mut client = Client::new("admin", PARTS.name);
    let _: CreateTopicsResponse = client.ask(2, &create, 7).await.expect("an answer");
}

/// A power failure takes the marker of a transaction that shares its epoch with the previous one. The node must not
/// guess the outcome, but name the transaction, so that an administrator can end it.
async fn marker_lost_in_a_shared_epoch(stage: &Stage) {
    let partition = PARTS.partition(0);
    let name = "rolled".into();
    let history = stage.history.clone();
    let producer = Transactional { name, history };
    let folder = stage.cluster.folder(1).join(partition.to_string());
    // The marker gets a segment of its own.
    let roll = || async {
        stage.write_sized(partition, 2, PARTS.largest, TIMEOUT).await;
        sleep(Duration::from_secs(4)).await;
    };
    // The producer sometimes gives up.
    while producer.share_an_epoch(partition, roll()).await.is_err() {}
    sleep(Duration::from_millis(100)).await;
    stage.fail_in_turn([1]).await;
    let marker = stage.history.last_acknowledged(partition).unwrap_or(0) + 1;
    std::fs::write(folder.join(format!("{marker:020}.log")), []).expect("the folder of a node that does not run");
    stage.cluster.start(1);
    stage.judge(partition).await;
    if repairs::count() > 0 {
        stage.history.wrong("the node has written a marker without a proof");
    }
}

/// A process with many share consumers ends while their fetches wait. These must not use up the deliveries of the next
/// record.
async fn share_consumers_leave(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let share_group = ShareGroup::new(stage.history.clone());
    share_groups::configure().await;
    let (stop, stopping) = watch::channel(false);
    tokio::spawn(share_group.clone().stay_member(stopping));
    share_group.drain(partition).await;
    share_group.abandon_fetches(partition).await;
    sleep(Duration::from_millis(20)).await;
    stage.write(partition, 1).await;
    share_group.drain(partition).await;
    stop.send_replace(true);
}
