//! Mirrors copy logs with gaps into a compacted and an uncompacted topic during random faults, and then the topics are
//! promoted. This scenario depends on its seed.

use crate::admins::Admin;
use crate::client::Client;
use crate::cluster::{HAS_SMALL_RESPONSES, brokers, nodes};
use crate::configs::{TOPIC, delete_config, set_config};
use crate::fault_model::Row;
use crate::faults::Faults;
use crate::mirror::{Mirrored, SOURCE, SourceLog};
use crate::quorum_checks::QuorumChecks;
use crate::readers::{earliest, read_all};
use crate::replicas;
use crate::run::{supervise, write_back};
use crate::scenarios::{CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{self, Keeping, MIRRORED, Partition};
use crate::writers::{batch, produced};
use ottla_config::mirror;
use ottla_messages::produce_request::PartitionProduceData;
use ottla_records::BatchSpec;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{hosts, random};
use ottla_types::ErrorCode;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub const ALL: &[Scenario] = &[scenario("mirrored-gaps", Row::A4, CLUSTER, |stage| {
    Box::pin(mirror_and_promote(stage))
})];

/// Long enough for a leader to remove a follower that is stuck.
const CALM: Duration = Duration::from_secs(6);
/// The length of each of the two rounds of faults.
const FAULTS: Duration = Duration::from_secs(12);
/// The same limit as in `availability.rs`.
const MAX_RECOVERY: Duration = Duration::from_secs(20);

type Topics = [Arc<Mirrored>; 2];

async fn mirror_and_promote(stage: &Stage) {
    let topics = create(stage).await;
    let own = hosts::current().expect("the host of the clients");
    let mut mirrors = JoinSet::new();
    for topic in topics.iter().cycle().take(if random::once_in(3) { 4 } else { 2 }) {
        let (topic, history) = (topic.clone(), stage.history.clone());
        mirrors.spawn(own.own(async move { topic.keep_copying(&history).await }));
    }
    topics.iter().for_each(|topic| topic.source(0).is_growing = true);
    expect_full_isr(stage, sleep(CALM)).await;
    // The first append moves the log start, so the other partitions get theirs during the faults.
    let begin_late = async {
        for topic in &topics {
            sleep(Duration::from_millis(random::below(FAULTS.as_millis() as u64))).await;
            topic.source(1).is_growing = true;
        }
    };
    tokio::join!(cause_faults(stage), begin_late);
    if timeout(MAX_RECOVERY, recover(stage, &topics)).await.is_err() {
        stage.history.wrong("the mirrors or the ISR do not recover in time");
        return Admin::new(stage.history.clone()).describe().await;
    }
    // A leader may still remove a follower because of the last fault.
    sleep(CALM).await;
    stage.let_lead(1).await;
    let change_leaders = async {
        stage.let_lead(2 + random::below(2) as HostId).await;
        sleep(CALM).await;
    };
    expect_full_isr(stage, change_leaders).await;
    if timeout(TIMEOUT, finish(stage, &topics)).await.is_err() {
        return stage.history.waited_for("the mirrors do not reach the end");
    }
    mirrors.shutdown().await;
    if timeout(3 * TIMEOUT, judge_and_promote(stage, &topics)).await.is_err() {
        stage.history.waited_for("the copies are not compacted or promoted");
    }
}

async fn create(stage: &Stage) -> Topics {
    // The usual topics would only take time.
    for topic in topics::ALL {
        topics::delete(1, topic.name).await;
    }
    for topic in MIRRORED {
        topic.create().await;
    }
    if random::once_in(2) {
        // Tombstones and markers then disappear while a replica is away.
        set_config(TOPIC, MIRRORED[0].name, "delete.retention.ms", "2000").await;
    }
    // This applies to brokers after their next start.
    HAS_SMALL_RESPONSES.store(random::once_in(3), Ordering::Relaxed);
    // With one leader, requests have several partitions.
    stage.let_lead(1).await;
    MIRRORED.map(|topic| {
        let sources = topic.all_partitions().map(|_| Mutex::new(SourceLog::random()));
        let sources = sources.collect();
        Arc::new(Mirrored { topic, sources })
    })
}

fn partitions(topics: &Topics) -> impl Iterator<Item = (&Arc<Mirrored>, Partition)> {
    let mut all = Vec::new();
    for topic in topics {
        all.extend(topic.topic.all_partitions().map(|partition| (topic, partition)));
    }
    all.into_iter()
}

async fn cause_faults(stage: &Stage) {
    let Stage { cluster, history } = stage;
    let weak = brokers()[random::below(3) as usize];
    let faults = || Faults {
        cluster: cluster.clone(),
        history: history.clone(),
        quorum: Arc::new(QuorumChecks::new(history.clone())),
        weak,
        keeps_records: false,
        may_restart_leader_alone: false,
        replaces_disks_of_voters: false,
        changing_voters: tokio::sync::Mutex::default(),
    };
    let both_rounds = async {
        faults().rage(FAULTS).await;
        if random::once_in(2) {
            faults().lose_disk().await;
        }
        faults().rage(FAULTS).await;
    };
    tokio::select! {
        () = both_rounds => {}
        () = supervise(cluster.clone(), history.clone()) => {}
        () = write_back(cluster.clone()) => {}
    }
    // A crash that still waits for its change of a file must not happen any more.
    for life in nodes().iter().filter_map(|node| cluster.life(*node)) {
        life.fatal_change.store(0, Ordering::Relaxed);
    }
    cluster.restart_ended().await;
    nodes().iter().for_each(|node| cluster.start(*node));
    history.note("all is well again");
}

/// Waits until each partition has acknowledged new batches, and all replicas are in sync.
async fn recover(stage: &Stage, topics: &Topics) {
    let ends = Vec::from_iter(partitions(topics).map(|(topic, partition)| topic.source(partition.index).end));
    for ((topic, partition), end) in partitions(topics).zip(ends) {
        while topic.source(partition.index).acknowledged <= end {
            sleep(Duration::from_millis(100)).await;
        }
    }
    let mut admin = Admin::new(stage.history.clone());
    while out_of_sync(&mut admin).await.is_none_or(|names| !names.is_empty()) {
        sleep(Duration::from_millis(100)).await;
    }
}

/// The partitions whose ISR is not full, or `None` if the broker does not answer.
async fn out_of_sync(admin: &mut Admin) -> Option<Vec<String>> {
    let all = admin.partitions().await?.into_iter();
    let short = all.filter(|(_, partition)| partition.isr_nodes.len() < brokers().len());
    let names = short.map(|(topic, partition)| format!("{topic}-{}", partition.partition_index));
    Some(names.collect())
}

async fn expect_full_isr(stage: &Stage, during: impl Future<Output = ()>) {
    let mut admin = Admin::new(stage.history.clone());
    let shrinks = async {
        loop {
            match out_of_sync(&mut admin).await {
                Some(names) if !names.is_empty() => return names,
                _ => sleep(Duration::from_millis(50)).await,
            }
        }
    };
    tokio::select! {
        () = during => {}
        names = shrinks => stage.history.wrong(format_args!("the ISR of {names:?} shrinks without a fault")),
    }
}

/// Stops the sources, and waits until the copies have their ends and starts.
async fn finish(stage: &Stage, topics: &Topics) {
    for (topic, Partition { index, .. }) in partitions(topics) {
        topic.source(index).finish();
        let end = topic.source(index).end;
        let client = || Client::new("mirror", topic.topic.name);
        while topic.source(index).acknowledged < end || !topic.follow_start(&mut client(), index, &stage.history).await
        {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn judge_and_promote(stage: &Stage, topics: &Topics) {
    for broker in brokers() {
        stage.let_lead(*broker).await;
        for (topic, partition) in partitions(topics) {
            judge(stage, topic, partition).await;
        }
    }
    for (topic, partition) in partitions(topics) {
        let mut client = Client::new("early", topic.topic.name);
        let early = batch(BatchSpec::default(), &["early".into()], None);
        let leader = client.leader(partition.index).await;
        let answer = produced(&mut client, leader, (partition, &early), None).await;
        expect_refusal(stage, partition, "a producer", answer.map(|answer| answer.error_code));
    }
    for topic in MIRRORED {
        set_config(
            TOPIC,
            topic.name,
            mirror::SOURCE,
            &format!("{}{SOURCE}", mirror::PROMOTING),
        )
        .await;
        set_config(TOPIC, topic.name, mirror::PROMOTED, SOURCE).await;
        delete_config(topic.name, mirror::SOURCE).await;
    }
    // The tool waits until all brokers know.
    sleep(Duration::from_secs(1)).await;
    for (topic, partition) in partitions(topics) {
        write_after_promotion(stage, topic, partition).await;
    }
    stage.expect_all_to_run().await;
    for node in nodes() {
        stage.cluster.stop(*node).await;
    }
    for (_, partition) in partitions(topics) {
        let is_compacted = partition.topic.keeping == Keeping::LatestOfKey;
        replicas::compare(&partition.to_string(), is_compacted, &stage.history);
    }
}

async fn judge(stage: &Stage, topic: &Mirrored, partition: Partition) {
    let history = &stage.history;
    let start = earliest(&mut Client::new("judge", topic.topic.name), partition).await;
    let expected = topic.source(partition.index).start;
    if start != expected {
        return history.wrong(format_args!("{partition} begins at {start}, not at {expected}"));
    }
    loop {
        let copy = read_all(partition, history).await;
        let compacted = topic.source(partition.index).judge(partition, &copy, history);
        if compacted > 0 || partition != MIRRORED[0].partition(0) {
            return;
        }
        // A cleaner that has met a full disk tries again after a minute.
        history.note(format_args!("{partition} is not compacted yet"));
        sleep(Duration::from_secs(10)).await;
    }
}

/// A forgotten mirror sends a batch that continues the log. Its offset must go to a producer instead.
async fn write_after_promotion(stage: &Stage, topic: &Mirrored, partition: Partition) {
    let index = partition.index;
    let end = topic.source(index).end;
    topic.source(index).grow();
    let records = Some(topic.source(index).read(end));
    let mut client = Client::new("mirror", topic.topic.name);
    let leader = client.leader(index).await;
    let data = vec![PartitionProduceData { index, records }];
    let answer = topic.send(&mut client, leader, data).await.pop();
    expect_refusal(
        stage,
        partition,
        "its old mirror",
        answer.map(|answer| answer.error_code),
    );
    stage.write_sized(partition, 1, 200, MAX_RECOVERY).await;
    let offset = stage.history.last_acknowledged(partition);
    if offset != Some(end) {
        stage
            .history
            .wrong(format_args!("{partition} continues at {offset:?}, not at {end}"));
    }
}

fn expect_refusal(stage: &Stage, partition: Partition, client: &str, code: Option<i16>) {
    if code != Some(ErrorCode::PolicyViolation.code()) {
        stage
            .history
            .wrong(format_args!("{partition} answers {client} with {code:?}"));
    }
}
