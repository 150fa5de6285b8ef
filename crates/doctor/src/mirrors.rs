//! Finds the topics that are read-only because they are being mirrored or restored.

use crate::cluster::Cluster;
use crate::finding::{Finding, Severity};
use ottla_client::client::failure::ClientError;
use ottla_config::mirror::{PROMOTING, SOURCE};
use std::collections::BTreeMap;

pub async fn check(cluster: &Cluster) -> Vec<Finding> {
    // A user who may not read configs is not told of mirrors. Only the check of transactions depends on them.
    let sources = sources(cluster, cluster.topic_names().collect())
        .await
        .unwrap_or_default();
    let names = |is_promoting| {
        let sources = sources.iter();
        let found = sources.filter(move |(_, source)| source.starts_with(PROMOTING) == is_promoting);
        found.map(|(topic, _)| topic.clone())
    };
    let while_mirrored = "They are read-only until `ottla mirror promote` or `ottla restore` has finished.";
    let while_promoted = "Neither a mirror nor a producer can write. If the promotion was interrupted, run it again.";
    vec![
        Finding::new(Severity::Info, "mirrored topics", while_mirrored).affecting(names(false)),
        Finding::new(Severity::Warning, "unfinished promotions", while_promoted).affecting(names(true)),
    ]
}

/// Returns the mirror sources of those topics that have one.
pub async fn sources(cluster: &Cluster, topics: Vec<&str>) -> Result<BTreeMap<String, String>, ClientError> {
    let configs = cluster.topic_configs(topics, &[SOURCE]).await?.into_iter();
    Ok(configs
        .filter_map(|(topic, configs)| Some((topic, configs.text(SOURCE)?.to_owned())))
        .collect())
}
