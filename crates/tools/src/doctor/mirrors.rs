//! Finds the topics that are read-only because they are being mirrored or restored.

use crate::doctor::cluster::Cluster;
use crate::doctor::report::{Finding, Severity, require_rights};
use crate::topic_configs::TOPICS_PER_REQUEST;
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests::{TOPIC, describe_configs};
use ottla_config::mirror::{PROMOTING, SOURCE};
use std::collections::BTreeMap;

pub async fn check(cluster: &Cluster) -> Vec<Finding> {
    let topics = cluster.metadata.topics.iter().filter_map(|topic| topic.name.as_deref());
    // A user who may not read configs is not told of mirrors. Only the check of transactions depends on them.
    let sources = sources(cluster, topics.collect()).await.unwrap_or_default();
    let names = |is_promoting| {
        let sources = sources.iter();
        let found = sources.filter(move |(_, source)| source.starts_with(PROMOTING) == is_promoting);
        found.map(|(topic, _)| topic.clone())
    };
    let mirrored = Finding {
        severity: Severity::Info,
        problem: "mirrored topics",
        affected: names(false).collect(),
        advice: "They are read-only until `ottla mirror promote` or `ottla restore` has finished.".into(),
        command: None,
    };
    let unfinished = Finding {
        severity: Severity::Warning,
        problem: "unfinished promotions",
        affected: names(true).collect(),
        advice: "Neither a mirror nor a producer can write. If the promotion was interrupted, run it again.".into(),
        command: None,
    };
    vec![mirrored, unfinished]
}

/// The mirror sources of those topics that have one.
pub async fn sources(cluster: &Cluster, topics: Vec<&str>) -> Result<BTreeMap<String, String>, ClientError> {
    let mut sources = BTreeMap::new();
    for topics in topics.chunks(TOPICS_PER_REQUEST) {
        for result in cluster.ask(&describe_configs(TOPIC, topics, &[SOURCE])).await?.results {
            require_rights(result.error_code)?;
            let source = result.configs.into_iter().find_map(|config| config.value);
            sources.extend(source.map(|source| (result.resource_name.into(), source.into())));
        }
    }
    Ok(sources)
}
