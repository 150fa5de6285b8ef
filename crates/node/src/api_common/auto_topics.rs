//! Settings of topics that are created automatically. Internal topics get the settings that their coordinators need.

use crate::services::{ControllerAccess, Metadata};
use compact_str::CompactString;
use ottla_config::BrokerConfig;
use ottla_decisions::metadata::Image;
use ottla_messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_system::Instant;
use ottla_types::topics;
use std::sync::Arc;
use tracing::warn;

/// The entry for a CreateTopics request that creates this topic automatically.
pub fn creatable(config: &BrokerConfig, name: CompactString) -> CreatableTopic {
    let int = |key: &str| config.values().int(key);
    let (partitions_key, replicas_key, configs) = match name.as_str() {
        topics::CONSUMER_OFFSETS => {
            let size = int("offsets.topic.segment.bytes");
            let configs = [
                ("cleanup.policy", "compact".into()),
                ("compression.type", "producer".into()),
                segments(size),
            ];
            (
                "offsets.topic.num.partitions",
                "offsets.topic.replication.factor",
                configs.to_vec(),
            )
        }
        topics::TRANSACTION_STATE => {
            let configs = [
                ("unclean.leader.election.enable", "false".into()),
                ("compression.type", "uncompressed".into()),
                ("cleanup.policy", "compact".into()),
                ("min.insync.replicas", int("transaction.state.log.min.isr").to_string()),
                segments(int("transaction.state.log.segment.bytes")),
            ];
            (
                "transaction.state.log.num.partitions",
                "transaction.state.log.replication.factor",
                configs.to_vec(),
            )
        }
        topics::SHARE_GROUP_STATE => {
            let configs = [
                ("cleanup.policy", "delete".into()),
                ("compression.type", "producer".into()),
                segments(int("share.coordinator.state.topic.segment.bytes")),
                (
                    "min.insync.replicas",
                    int("share.coordinator.state.topic.min.isr").to_string(),
                ),
                ("retention.ms", "-1".into()),
            ];
            (
                "share.coordinator.state.topic.num.partitions",
                "share.coordinator.state.topic.replication.factor",
                configs.to_vec(),
            )
        }
        _ => return of_clients(config, name),
    };
    let configs = configs
        .into_iter()
        .map(|(name, value): (&str, String)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        });
    CreatableTopic {
        name,
        num_partitions: int(partitions_key),
        replication_factor: to_short(int(replicas_key)),
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}

fn segments(size: i32) -> (&'static str, String) {
    ("segment.bytes", size.to_string())
}

/// Settings of an ordinary topic. Values that are not set on this broker are left to the controller, whose defaults may
/// differ.
fn of_clients(config: &BrokerConfig, name: CompactString) -> CreatableTopic {
    let is_set = |key: &str| config.given().contains_key(key);
    CreatableTopic {
        name,
        num_partitions: if is_set("num.partitions") {
            config.num_partitions()
        } else {
            -1
        },
        replication_factor: if is_set("default.replication.factor") {
            to_short(config.default_replication_factor())
        } else {
            -1
        },
        ..CreatableTopic::default()
    }
}

/// The protocol has 16 bits for a replication factor. A larger value becomes the largest possible one, not a negative
/// one.
fn to_short(value: i32) -> i16 {
    i16::try_from(value).unwrap_or(i16::MAX)
}

/// Creates an internal topic if it does not exist yet, and returns the current metadata. The topic is missing there if
/// it could not be created in time.
pub async fn image_with(metadata: &Metadata, controller: &ControllerAccess, topic: &str) -> Arc<Image> {
    let image = metadata.image();
    if image.topic(topic).is_some() {
        return image;
    }
    let wanted = creatable(&metadata.config(), topic.into());
    let replicas = wanted.replication_factor;
    controller.create_internal_topic(wanted).await;
    let image = metadata.image();
    if image.topic(topic).is_none() {
        warn_of_too_few_brokers(metadata, controller, topic, replicas);
    }
    image
}

/// Clients only learn that there is no coordinator yet, and retry in silence.
fn warn_of_too_few_brokers(metadata: &Metadata, controller: &ControllerAccess, topic: &str, replicas: i16) {
    let (users, key) = match topic {
        topics::CONSUMER_OFFSETS => ("Groups", "offsets.topic.replication.factor"),
        topics::TRANSACTION_STATE => ("Transactions", "transaction.state.log.replication.factor"),
        topics::SHARE_GROUP_STATE => ("Share groups", "share.coordinator.state.topic.replication.factor"),
        _ => return,
    };
    if let Some(reason) = metadata.lack_of_brokers(key, replicas)
        && controller.warnings.admit(Instant::now(), topic, ())
    {
        warn!("{users} do not work, because {topic} cannot be created: {reason}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auto_created_topics_get_the_configured_partitions_and_replicas() {
        let given = [
            ("node.id", "1"),
            ("offsets.topic.num.partitions", "7"),
            ("offsets.topic.replication.factor", "2"),
            ("transaction.state.log.replication.factor", "2"),
            ("share.coordinator.state.topic.replication.factor", "2"),
            ("num.partitions", "3"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
        ];
        let given = given.map(|(key, value)| (key.to_string(), value.to_string()));
        let config = BrokerConfig::from_properties(&given.into()).unwrap();
        for (name, partitions, replicas, policy) in [
            ("__consumer_offsets", 7, 2, Some("compact")),
            ("__transaction_state", 50, 2, Some("compact")),
            ("__share_group_state", 50, 2, Some("delete")),
            ("orders", 3, -1, None),
        ] {
            let topic = creatable(&config, name.into());
            assert_eq!(
                (topic.num_partitions, topic.replication_factor),
                (partitions, replicas),
                "{name}"
            );
            let found = topic.configs.iter().find(|config| config.name == "cleanup.policy");
            assert_eq!(found.and_then(|config| config.value.as_deref()), policy, "{name}");
        }
    }
}
