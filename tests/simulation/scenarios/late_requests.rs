//! Scenarios about requests that take effect after their sender has moved on.

use crate::admins::Admin;
use crate::client::{Client, GROUP};
use crate::cluster::CONTROLLER;
use crate::committers::{commit_request, committed};
use crate::configs::{BROKER, TOPIC, set_config_at};
use crate::damage::FIRST_SEGMENT;
use crate::fault_model::Row;
use crate::replicas::end_of;
use crate::scenarios::{ALONE, CLUSTER, SMALL_RESPONSES, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{ALL as TOPICS, LONG, NUMBERS, create, deletion};
use crate::wiretap::{Delay, set_delay};
use ottla_client::peers::connection::Connection;
use ottla_messages::Message;
use ottla_messages::alter_partition_request::AlterPartitionRequest;
use ottla_messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use ottla_messages::delete_groups_request::DeleteGroupsRequest;
use ottla_messages::delete_groups_response::DeleteGroupsResponse;
use ottla_messages::delete_records_request as purge;
use ottla_messages::delete_topics_response::DeleteTopicsResponse;
use ottla_messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
use ottla_messages::list_offsets_request::ListOffsetsRequest;
use ottla_messages::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestTopic};
use ottla_messages::{alter_share_group_offsets_request as alter, describe_share_group_offsets_request as describe};
use ottla_system::simulated::net;
use ottla_types::protocol::any_request::AnyRequest;
use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[
    scenario("isr-change-is-repeated", Row::A2, SMALL_RESPONSES, |stage| {
        Box::pin(isr_change_is_repeated(stage))
    }),
    scenario("fetchers-change-during-reset", Row::A1, CLUSTER, |stage| {
        Box::pin(fetchers_change_during_reset(stage))
    }),
    scenario("abandoned-config-change", Row::A1, CLUSTER, |stage| {
        Box::pin(abandoned_config_change(stage))
    }),
    scenario("forwarded-change-outlasts-a-pause", Row::A1, CLUSTER, |stage| {
        Box::pin(forwarded_change_outlasts_a_pause(stage))
    }),
    scenario("abandoned-commits", Row::A1, CLUSTER, |stage| {
        Box::pin(abandoned_commits(stage))
    }),
    scenario("abandoned-group-deletion", Row::A1, ALONE, |stage| {
        Box::pin(abandoned_group_deletion(stage))
    }),
    scenario("abandoned-offset-deletion", Row::A1, ALONE, |stage| {
        Box::pin(abandoned_offset_deletion(stage))
    }),
    scenario("large-commit-is-overtaken", Row::A1, ALONE, |stage| {
        Box::pin(large_commit_is_overtaken(stage))
    }),
    scenario("purge-waits-for-a-disk", Row::A1, ALONE, |stage| {
        Box::pin(purge_waits_for_a_disk(stage))
    }),
    scenario("deletion-outlasts-a-pause", Row::A1, CLUSTER, |stage| {
        Box::pin(deletion_outlasts_a_pause(stage))
    }),
    scenario("share-reset-after-power-failure", Row::A2, ALONE, |stage| {
        Box::pin(share_reset_after_power_failure(stage))
    }),
    scenario("share-deletion-outlasts-a-pause", Row::A1, CLUSTER, |stage| {
        Box::pin(share_deletion_outlasts_a_pause(stage))
    }),
    scenario("deletion-is-seen-at-once", Row::A1, CLUSTER, |stage| {
        Box::pin(deletion_is_seen_at_once(stage))
    }),
];

/// A topic with so many partitions that it takes a while to delete their share states.
const WIDE: &str = "wide";
const WIDTH: i32 = 40;

/// An administrator tries to purge a topic through broker 3, gives up, and sets the retention back through broker 1.
async fn abandoned_config_change(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(1).await;
    net::cut(3, CONTROLLER);
    let purge = set_config_at(Some(3), TOPIC, NUMBERS.name, "retention.bytes", "1");
    let _ = timeout(Duration::from_secs(3), purge).await;
    set_config_at(Some(1), TOPIC, NUMBERS.name, "retention.bytes", "-1").await;
    stage.write_sized(partition, 5, NUMBERS.largest, TIMEOUT).await;
    sleep(Duration::from_secs(1)).await;
    net::heal_all();
    sleep(Duration::from_secs(10)).await;
    stage.judge(partition).await;
}

/// An administrator gives up a purge while the controller is suspended. If it still ran, it could undo a later change
/// from another connection.
async fn forwarded_change_outlasts_a_pause(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    stage.let_lead(1).await;
    set_config_at(Some(3), TOPIC, NUMBERS.name, "retention.bytes", "-1").await;
    stage.write_sized(partition, 5, NUMBERS.largest, TIMEOUT).await;
    let life = stage.cluster.life(CONTROLLER).expect("a running controller");
    life.stop();
    let purge = set_config_at(Some(3), TOPIC, NUMBERS.name, "retention.bytes", "1");
    let _ = timeout(Duration::from_secs(3), purge).await;
    sleep(Duration::from_secs(1)).await;
    life.go_on();
    sleep(Duration::from_secs(10)).await;
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// Opens two connections to the coordinator of group `g`, and returns them with its node id.
async fn connect_twice() -> (i32, Connection, Connection) {
    let mut client = Client::new("consumer", NUMBERS.name);
    committed(&mut client, "g").await;
    let coordinator = client.coordinator("g", GROUP).await;
    let old = client.connect(coordinator).await.expect("a connection");
    let new = client.connect(coordinator).await.expect("a connection");
    (coordinator, old, new)
}

async fn expect_offset(stage: &Stage, expected: i64) {
    let found = committed(&mut Client::new("consumer", NUMBERS.name), "g").await;
    if found != expected {
        stage.history.wrong(format_args!("the offset has gone back to {found}"));
    }
}

/// Commits queue up in a connection while the coordinator waits for a follower. The consumer closes it, and commits
/// through a new one.
async fn abandoned_commits(stage: &Stage) {
    let (_, mut old, mut new) = connect_twice().await;
    for (from, to) in [(1, 2), (2, 3), (3, 1)] {
        net::cut(from, to);
    }
    for offset in 1..=20 {
        let _ = old.send(&commit_request("g", offset), 8, TIMEOUT).await;
    }
    sleep(Duration::from_millis(800)).await;
    drop(old);
    let _ = new.send(&commit_request("g", 100), 8, TIMEOUT).await;
    sleep(Duration::from_millis(300)).await;
    net::heal_all();
    sleep(Duration::from_secs(2)).await;
    expect_offset(stage, 100).await;
}

/// An administrator gives up a request while the coordinator is suspended. If it still ran, it could delete a later
/// commit.
async fn abandon(stage: &Stage, request: &dyn AnyRequest, version: i16) {
    let (coordinator, mut old, mut new) = connect_twice().await;
    let _ = new.send(&commit_request("g", 100), 8, TIMEOUT).await;
    sleep(Duration::from_secs(1)).await;
    let life = stage.cluster.life(coordinator as u8).expect("a running broker");
    life.stop();
    let _ = old.send(request, version, TIMEOUT).await;
    sleep(Duration::from_secs(3)).await;
    drop(old);
    sleep(Duration::from_secs(1)).await;
    life.go_on();
    sleep(Duration::from_secs(3)).await;
    expect_offset(stage, 100).await;
}

async fn abandoned_group_deletion(stage: &Stage) {
    let request = DeleteGroupsRequest {
        groups_names: vec!["g".into()],
    };
    abandon(stage, &request, 2).await;
}

async fn abandoned_offset_deletion(stage: &Stage) {
    let request = OffsetDeleteRequest {
        group_id: "g".into(),
        topics: vec![OffsetDeleteRequestTopic {
            name: NUMBERS.name.into(),
            partitions: vec![Default::default()],
        }],
    };
    abandon(stage, &request, 0).await;
}

/// A large commit waits for a thread. The consumer gives up, and sends a small one through a new connection.
async fn large_commit_is_overtaken(stage: &Stage) {
    let (coordinator, mut old, mut new) = connect_twice().await;
    let mut large = commit_request("g", 10);
    let partitions = &mut large.topics[0].partitions;
    partitions[0].committed_metadata = Some("m".repeat(4_000).into());
    *partitions = vec![partitions[0].clone(); 20];
    let life = stage.cluster.life(coordinator as u8).expect("a running broker");
    life.slowness_ms.store(800, Ordering::Relaxed);
    let _ = old.send(&large, 8, TIMEOUT).await;
    sleep(Duration::from_millis(200)).await;
    life.slowness_ms.store(0, Ordering::Relaxed);
    drop(old);
    let _ = new.send(&commit_request("g", 20), 8, TIMEOUT).await;
    sleep(Duration::from_secs(5)).await;
    expect_offset(stage, 20).await;
}

/// DeleteRecords names the high watermarks of two partitions. While the first one is flushed, records are written to
/// the second.
async fn purge_waits_for_a_disk(stage: &Stage) {
    let (first, second) = (NUMBERS.partition(0), NUMBERS.partition(1));
    stage.write(first, 1).await;
    stage.write(second, 1).await;
    let mut client = Client::new("admin", NUMBERS.name);
    let broker = client.leader(0).await;
    let all_of = |partition_index| purge::DeleteRecordsPartition {
        partition_index,
        offset: -1,
        ottla_accepted_loss: None,
    };
    let request = purge::DeleteRecordsRequest {
        topics: vec![purge::DeleteRecordsTopic {
            name: NUMBERS.name.into(),
            ottla_mirror_source: None,
            partitions: vec![all_of(0), all_of(1)],
        }],
        timeout_ms: 60_000,
    };
    let end = end_of(broker as u8, &second.to_string());
    stage.history.delete_below(second, end.expect("a log"));
    let life = stage.cluster.life(broker as u8).expect("a running broker");
    let mut connection = client.connect(broker).await.expect("a connection");
    life.slowness_ms.store(10_000, Ordering::Relaxed);
    let _ = connection.send(&request, 2, TIMEOUT).await;
    sleep(Duration::from_millis(200)).await;
    life.slowness_ms.store(0, Ordering::Relaxed);
    stage.write(second, 3).await;
    sleep(Duration::from_secs(15)).await;
    stage.judge(second).await;
}

/// A broker that has confirmed a deletion must not accept records for that topic, because they may be meant for its
/// successor.
async fn deletion_is_seen_at_once(stage: &Stage) {
    for (topic, broker) in TOPICS.iter().zip([1, 2, 3, 1]) {
        let mut client = Client::new("admin", topic.name);
        let _: io::Result<DeleteTopicsResponse> = client.ask(broker, &deletion(topic.name), 5).await;
        let listed = client.metadata_of(broker).await;
        if !listed.is_ok_and(|listed| listed.topics.iter().all(|topic| topic.error_code != 0)) {
            stage.history.wrong(format_args!("{} still exists", topic.name));
        }
    }
}

/// An administrator asks a suspended broker to delete a topic, and gives up. By the time it wakes up, the name may mean
/// another topic.
async fn deletion_outlasts_a_pause(stage: &Stage) {
    let partition = NUMBERS.partition(0);
    let mut client = Client::new("admin", NUMBERS.name);
    stage.let_lead(1).await;
    let _ = client.metadata_of(3).await;
    let life = stage.cluster.life(3).expect("a running broker");
    life.stop();
    let _: io::Result<DeleteTopicsResponse> = client.ask(3, &deletion(NUMBERS.name), 5).await;
    sleep(Duration::from_secs(1)).await;
    stage.write(partition, 3).await;
    life.go_on();
    sleep(Duration::from_secs(3)).await;
    stage.judge(partition).await;
}

/// A coordinator is suspended while it deletes a share group. The administrator finishes that elsewhere, and creates
/// the group again.
async fn share_deletion_outlasts_a_pause(stage: &Stage) {
    let mut client = Client::new("admin", WIDE);
    create(WIDE, WIDTH, Vec::new()).await;
    let old = rewind_share_group(&mut client).await;
    let request = DeleteGroupsRequest {
        groups_names: vec!["g".into()],
    };
    let mut connection = client.connect(old).await.expect("a connection");
    let _ = connection.send(&request, 2, TIMEOUT).await;
    while count_share_offsets(&mut client, 1).await == 1 {}
    let life = stage.cluster.life(old as u8).expect("a running broker");
    life.stop();
    sleep(Duration::from_secs(6)).await;
    let new = client.coordinator("g", GROUP).await;
    let _: io::Result<DeleteGroupsResponse> = client.ask(new, &request, 2).await;
    rewind_share_group(&mut client).await;
    life.go_on();
    sleep(Duration::from_secs(10)).await;
    let left = count_share_offsets(&mut client, WIDTH).await;
    if left != WIDTH as usize {
        stage
            .history
            .wrong(format_args!("only {left} offsets of the new group are left"));
    }
}

/// The states of a share group must not get ahead of its epoch, whatever a power failure takes.
async fn share_reset_after_power_failure(stage: &Stage) {
    let mut client = Client::new("admin", WIDE);
    create(WIDE, WIDTH, Vec::new()).await;
    for _ in 0..4 {
        for _ in 0..3 {
            rewind_share_group(&mut client).await;
        }
        stage.cluster.lose_power(1).await;
        stage.cluster.start(1);
        while count_share_offsets(&mut client, 1).await == 0 {
            sleep(Duration::from_millis(100)).await;
        }
        if try_to_rewind(&mut client).await.is_none() {
            stage.history.wrong("the first reset after a power failure is refused");
        }
    }
}

/// Lets the group begin at offset 0 in all partitions, and returns its coordinator.
async fn rewind_share_group(client: &mut Client) -> i32 {
    loop {
        if let Some(coordinator) = try_to_rewind(client).await {
            return coordinator;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn try_to_rewind(client: &mut Client) -> Option<i32> {
    let partition = |partition_index| alter::AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset: 0,
    };
    let request = alter::AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![alter::AlterShareGroupOffsetsRequestTopic {
            topic_name: WIDE.into(),
            partitions: (0..WIDTH).map(partition).collect(),
        }],
    };
    let coordinator = client.coordinator("g", GROUP).await;
    let mut answer: AlterShareGroupOffsetsResponse = client.ask(coordinator, &request, 0).await.ok()?;
    let partitions = answer.responses.pop()?.partitions;
    partitions
        .iter()
        .all(|partition| partition.error_code == 0)
        .then_some(coordinator)
}

/// How many of the first partitions have a start offset.
async fn count_share_offsets(client: &mut Client, first: i32) -> usize {
    let request = describe::DescribeShareGroupOffsetsRequest {
        groups: vec![describe::DescribeShareGroupOffsetsRequestGroup {
            group_id: "g".into(),
            topics: Some(vec![describe::DescribeShareGroupOffsetsRequestTopic {
                topic_name: WIDE.into(),
                partitions: (0..first).collect(),
            }]),
        }],
    };
    let coordinator = client.coordinator("g", GROUP).await;
    let answer: io::Result<DescribeShareGroupOffsetsResponse> = client.ask(coordinator, &request, 0).await;
    let topics = answer
        .into_iter()
        .flat_map(|answer| answer.groups)
        .flat_map(|group| group.topics);
    let partitions = topics.flat_map(|topic| topic.partitions);
    partitions
        .filter(|partition| partition.error_code == 0 && partition.start_offset == 0)
        .count()
}

/// A follower is proposed for the ISR, and loses its records before the leader repeats that request.
async fn isr_change_is_repeated(stage: &Stage) {
    stage.create(&LONG).await;
    let partition = LONG.partition(0);
    let is_complete = || end_of(1, &partition.to_string()) == Some(20);
    stage.let_lead(3).await;
    stage.cluster.stop(1).await;
    stage.write_sized(partition, 20, LONG.largest, TIMEOUT).await;
    lose_isr_changes_after(0);
    stage.cluster.start(1);
    sleep(Duration::from_secs(5)).await;
    if !is_complete() {
        return stage.history.wrong("the follower has not caught up");
    }
    stage.cluster.lose_power(1).await;
    let folder = stage.cluster.folder(1).join(partition.to_string());
    std::fs::write(folder.join(FIRST_SEGMENT), "").expect("the folder of a partition");
    stage.cluster.start(1);
    // The first fetch tells the leader the new broker epoch.
    while end_of(1, &partition.to_string()) <= Some(0) {
        sleep(Duration::from_millis(1)).await;
    }
    net::cut(1, 3);
    sleep(Duration::from_secs(2)).await;
    if is_complete() {
        return stage.history.wrong("the follower has caught up again");
    }
    // With its next request, the leader would remove the follower again.
    lose_isr_changes_after(1);
    let mut admin = Admin::new(stage.history.clone());
    admin.others = vec![LONG.name];
    for _ in 0..50 {
        let all = admin.partitions().await.unwrap_or_default();
        if all
            .iter()
            .any(|(topic, known)| topic == LONG.name && known.isr_nodes.contains(&1))
            && !is_complete()
        {
            return stage
                .history
                .wrong("a replica without the committed records is in the ISR");
        }
        sleep(Duration::from_millis(200)).await;
    }
    net::heal_all();
    set_delay(None);
    stage.let_lead(1).await;
    stage.judge(partition).await;
}

/// Lets this many AlterPartition requests through. The leader gives up on all later ones.
fn lose_isr_changes_after(timely: u32) {
    set_delay(Some(Delay {
        api_key: AlterPartitionRequest::KEY,
        timely,
        seconds: 120,
    }));
}

/// A follower asks where the leader's logs begin, because it has missed a deletion. Before the answer comes,
/// `num.replica.fetchers` is raised, and other fetchers copy some of these logs.
async fn fetchers_change_during_reset(stage: &Stage) {
    stage.let_lead(3).await;
    stage.cluster.stop(1).await;
    for partition in NUMBERS.all_partitions() {
        stage.write_sized(partition, 5, 100, TIMEOUT).await;
        Admin::new(stage.history.clone()).delete_below(partition, 2).await;
    }
    set_delay(Some(Delay {
        api_key: ListOffsetsRequest::KEY,
        timely: 0,
        seconds: 10,
    }));
    stage.cluster.start(1);
    sleep(Duration::from_secs(3)).await;
    set_delay(None);
    set_config_at(Some(2), BROKER, "", "num.replica.fetchers", "2").await;
    sleep(Duration::from_secs(15)).await;
    stage.let_lead(1).await;
    for partition in NUMBERS.all_partitions() {
        stage.judge(partition).await;
    }
}
