//! Scenarios about partitions with one replica in a cluster. Random runs keep at least two, because their brokers lose
//! records. Here no broker fails, so nothing may be lost.

use crate::admins::Admin;
use crate::client::Client;
use crate::configs::{TOPIC, set_config};
use crate::fault_model::Row;
use crate::scenarios::full_stop::{Clients, shuffled_brokers};
use crate::scenarios::{CLUSTER, Scenario, Stage, TIMEOUT, scenario};
use crate::topics::{INTERNAL, LATEST, LONG, NUMBERS, PARTS};
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::{MetadataResponse, MetadataResponseTopic};
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::random;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// This scenario depends on its seed, and every twentieth seed plays it.
pub const RESIZING: Scenario = scenario("replica-counts-change", Row::A1, CLUSTER, |stage| {
    Box::pin(replica_counts_change(stage))
});

pub const SLOW_DISK: Scenario = scenario("metadata-keeps-up-on-a-slow-disk", Row::A1, CLUSTER, |stage| {
    Box::pin(metadata_keeps_up_on_a_slow_disk(stage))
});

/// Configs that change when a record is flushed or committed, each with the values to choose from.
const CONFIGS: [(&str, &[&str]); 3] = [
    ("flush.messages", &["1", "1", "3", "1000000"]),
    ("flush.ms", &["0", "200", "1000000"]),
    ("min.insync.replicas", &["1", "2"]),
];

fn set_slowness(stage: &Stage, broker: HostId, slowness_ms: u64) {
    let life = stage.cluster.life(broker).expect("a broker that runs");
    life.slowness_ms.store(slowness_ms, Ordering::Relaxed);
}

/// A broker needs longer to store a metadata batch than the controller to send the next one. It must not fall ever
/// further behind.
async fn metadata_keeps_up_on_a_slow_disk(stage: &Stage) {
    set_slowness(stage, 1, 255);
    sleep(Duration::from_secs(90)).await;
    let request = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let is_long = |topic: &MetadataResponseTopic| topic.name.as_deref() == Some(LONG.name);
    let learn = async {
        LONG.create().await;
        let mut client = Client::new("admin", LONG.name);
        while !matches!(client.ask(1, &request, 9).await, Ok(MetadataResponse { topics, .. }) if topics.iter().any(is_long))
        {
            sleep(Duration::from_millis(100)).await;
        }
    };
    if timeout(Duration::from_secs(10), learn).await.is_err() {
        stage.history.wrong("the slow broker does not know the new topic");
    }
    set_slowness(stage, 1, 0);
}

/// All partitions move again and again, mostly from one replica to another one, while disks are slow and clients write.
async fn replica_counts_change(stage: &Stage) {
    stage.create(&LONG).await;
    let mut clients = Clients::new(stage);
    clients.work().await;
    let topics = [&NUMBERS, &LATEST, &PARTS, &LONG].map(|topic| topic.name);
    for topic in topics.iter().chain(&INTERNAL[..2]) {
        for (key, values) in CONFIGS {
            let value = values[random::below(values.len() as u64) as usize];
            set_config(TOPIC, topic, key, value).await;
        }
    }
    let mut admin = Admin::new(stage.history.clone());
    admin.others = vec![LONG.name];
    for _ in 0..6 {
        let brokers = shuffled_brokers();
        for broker in brokers {
            set_slowness(stage, broker, (1 << random::below(9)) - 1);
        }
        let count = [1, 1, 1, 2, 3][random::below(5) as usize];
        let replicas = Vec::from_iter(brokers[..count].iter().map(|broker| i32::from(*broker)));
        let moving = async {
            sleep(Duration::from_millis(random::below(500))).await;
            stage.history.fault(format_args!("all partitions move to {replicas:?}"));
            if timeout(TIMEOUT, admin.move_all_to(&replicas)).await.is_err() {
                stage.history.waited_for("the reassignment does not end");
                Admin::new(stage.history.clone()).describe().await;
            }
        };
        tokio::join!(moving, clients.work());
    }
    for broker in shuffled_brokers() {
        set_slowness(stage, broker, 0);
    }
    clients.judge().await;
    stage.expect_all_to_run().await;
}
