//! The configs of replication throttles (KIP-73).

use ottla_messages::describe_configs_response::DescribeConfigsResult;

/// The source of a config that was set for one broker.
const DYNAMIC_BROKER_CONFIG: i8 = 2;

/// Broker configs, in bytes per second: for sending, and for receiving.
pub const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
/// Topic configs with lists of `partition:broker`: the replicas that send, and those that receive.
pub const REPLICAS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// One of the `RATES`, if any is set for this broker itself. It is empty if Kafka hides the value.
pub fn own_rate(broker: &DescribeConfigsResult) -> Option<String> {
    let mut configs = broker.configs.iter();
    let rate = configs.find(|config| config.config_source == DYNAMIC_BROKER_CONFIG)?;
    Some(rate.value.as_deref().unwrap_or_default().to_owned())
}
