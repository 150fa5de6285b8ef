//! Changes dynamic configs in a simulated cluster.

use crate::client::Client;
use crate::history::History;
use crate::topics::{LATEST, NUMBERS, PARTS};
use ottla_messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_messages::incremental_alter_configs_response::IncrementalAlterConfigsResponse;
use ottla_system::simulated::random;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

// Resource types.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
pub const GROUP: i8 = 32;

/// The operation that removes a config.
const DELETE: i8 = 1;

/// Sets one config, and retries until the cluster has accepted it.
pub async fn set_config(resource_type: i8, resource_name: &str, name: &str, value: &str) {
    set_config_at(None, resource_type, resource_name, name, value).await;
}

/// Like `set_config`, through one broker if that is given.
pub async fn set_config_at(broker: Option<i32>, resource_type: i8, resource_name: &str, name: &str, value: &str) {
    let config = AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    };
    alter(broker, resource_type, resource_name, config).await;
}

/// Removes one config of a topic, and retries until the cluster has accepted that.
pub async fn delete_config(topic: &str, name: &str) {
    let config = AlterableConfig {
        name: name.into(),
        config_operation: DELETE,
        value: None,
    };
    alter(None, TOPIC, topic, config).await;
}

async fn alter(broker: Option<i32>, resource_type: i8, resource_name: &str, config: AlterableConfig) {
    let mut client = Client::new("admin", "");
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type,
            resource_name: resource_name.into(),
            configs: vec![config],
        }],
        ..Default::default()
    };
    loop {
        let broker = broker.unwrap_or_else(Client::anybody);
        let answer: Result<IncrementalAlterConfigsResponse, _> = client.ask(broker, &request, 1).await;
        if answer.is_ok_and(|answer| answer.responses.iter().all(|resource| resource.error_code == 0)) {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Turns compaction off and on again, so that logs have gaps although their topic is not compacted.
pub async fn keep_switching_compaction(history: Arc<History>, stop: watch::Receiver<bool>) {
    for policy in ["delete", "compact"].into_iter().cycle() {
        sleep(Duration::from_millis(3_000 + random::below(12_000))).await;
        if *stop.borrow() {
            return;
        }
        for topic in [&LATEST, &PARTS] {
            set_config(TOPIC, topic.name, "cleanup.policy", policy).await;
        }
        history.note(format_args!("cleanup.policy is now {policy}"));
    }
}

/// The highest value that `min.insync.replicas` may have in this run.
pub static HIGHEST_MIN_ISR: AtomicUsize = AtomicUsize::new(2);

/// Raises `min.insync.replicas` and lowers it again, so that leaders and the controller disagree about it for a while.
pub async fn keep_switching_min_isr(history: Arc<History>, stop: watch::Receiver<bool>) {
    HIGHEST_MIN_ISR.store(3, Ordering::Relaxed);
    while !*stop.borrow() {
        for count in ["3", "2"] {
            sleep(Duration::from_millis(random::below(6_000))).await;
            set_config(TOPIC, NUMBERS.name, "min.insync.replicas", count).await;
            history.note(format_args!("min.insync.replicas is now {count}"));
        }
    }
}

/// Changes `num.replica.fetchers`, so that partitions go from one fetcher to another within a leader epoch.
pub async fn keep_switching_fetchers(history: Arc<History>, stop: watch::Receiver<bool>) {
    for count in ["2", "1"].into_iter().cycle() {
        sleep(Duration::from_millis(random::below(2_000))).await;
        if *stop.borrow() {
            return;
        }
        set_config(BROKER, "", "num.replica.fetchers", count).await;
        history.note(format_args!("num.replica.fetchers is now {count}"));
    }
}
