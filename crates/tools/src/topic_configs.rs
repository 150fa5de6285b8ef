//! Reads the configs of topics.

use ottla_client::client::failure::ClientError;
use ottla_client::client::{Client, requests};
use ottla_messages::describe_configs_response::DescribeConfigsResult;

/// Names of the config sources. The index is the source's code in the protocol.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];

/// Returns the name of a config source, or `UNKNOWN` for a code that is not known here.
pub fn source(number: i8) -> &'static str {
    let known = usize::try_from(number).ok().and_then(|number| SOURCES.get(number));
    known.copied().unwrap_or(SOURCES[0])
}

/// Fetches the configs of topics. The results have the order of `topics`.
pub async fn configs(client: &mut Client, topics: &[&str]) -> Result<Vec<DescribeConfigsResult>, ClientError> {
    let mut configs = Vec::with_capacity(topics.len());
    for some in topics.chunks(requests::TOPICS_PER_REQUEST) {
        configs.extend(configs_at_once(client, some).await?);
    }
    Ok(configs)
}

async fn configs_at_once(client: &mut Client, topics: &[&str]) -> Result<Vec<DescribeConfigsResult>, ClientError> {
    let mut answer = client
        .admin(&requests::describe_configs(requests::TOPIC, topics, &[]))
        .await?;
    let mut configs = Vec::with_capacity(topics.len());
    for topic in topics {
        let found = answer.results.iter().position(|result| result.resource_name == *topic);
        let found = found.ok_or_else(|| ClientError::general(&format!("no response for the configs of {topic}")))?;
        let result = answer.results.swap_remove(found);
        ClientError::check(result.error_code, result.error_message.as_deref())?;
        configs.push(result);
    }
    Ok(configs)
}
