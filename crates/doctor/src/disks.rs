//! Checks that all log dirs are online, have free space, and keep up. `integrity.rs` and `tiers.rs` examine the same
//! responses.

use crate::cluster::Cluster;
use crate::finding::Finding;
use crate::{integrity, tiers};
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests::{BROKER, describe_configs, describe_disks};
use ottla_config::reserve::{RESERVED_BYTES, default_reserve};
use ottla_messages::describe_configs_response::DescribeConfigsResult;
use ottla_messages::describe_log_dirs_response::DiskSaturation;

/// A disk on which producers were stopped stays close to its reserve, on either side of it.
const MARGIN: i64 = 256 << 10;

pub async fn check(cluster: &Cluster) -> Vec<Finding> {
    let (brokers, min_free_percent) = (&cluster.reachable, cluster.thresholds.min_free_percent);
    let (answers, configs) = tokio::join!(
        cluster.ask_each(brokers, |_| describe_disks(false)),
        cluster.ask_each(brokers, |id| describe_configs(BROKER, [id], &[RESERVED_BYTES]))
    );
    let answered = answers
        .iter()
        .filter_map(|(id, answer)| Some((*id, answer.as_ref().ok()?)));
    let tiers = tiers::check(answered.clone());
    let replicas = integrity::check(cluster, answered);
    let command = || cluster.command("log-dirs describe");
    let advice = "The broker's log output shows the cause. Repair or replace the disk, and restart the broker.";
    let mut offline = Finding::error("offline log directories", advice, command());
    let advice = "Enlarge the disk, lower retention.ms, or delete topics or records. To see their sizes, run:";
    let mut nearly_full = Finding::warning("nearly full disks", advice, command());
    let advice = "Ottla rejects writes to them, and a Kafka broker will soon fail. Enlarge the disk, or delete topics \
                  or records:";
    let mut full = Finding::error("full disks", advice, command());
    let advice = "Writes are not completing. Check the disk and the kernel log. The broker recovers automatically.";
    let mut stalled = Finding::error("stalled disks", advice, command());
    let advice = "The heaviest producers are throttled. Give them a quota, add brokers, or use faster disks.";
    let mut saturated = Finding::warning("saturated disks", advice, command());
    let mut skipped = None;
    for ((id, answer), (_, config)) in answers.into_iter().zip(configs) {
        let dirs = answer.and_then(|answer| ClientError::check(answer.error_code, None).map(|()| answer.results));
        let reserve = config.and_then(|config| config.results.first().map_or(Ok(None), config_value));
        if let Some(failure) = dirs.as_ref().err().or(reserve.as_ref().err()) {
            let rights = "Describe and DescribeConfigs on the cluster";
            let finding = skipped.get_or_insert_with(|| Finding::skipped("", rights, failure).affecting([]));
            finding.affected.push(format!("disks of broker {id}"));
        }
        let reserve = reserve.unwrap_or(None);
        for dir in dirs.unwrap_or_default() {
            // Both are -1 if the broker does not know them.
            let free = dir.usable_bytes;
            let total = dir.total_bytes;
            let reserve = reserve.unwrap_or(default_reserve(total.unsigned_abs()) as i64);
            let name = format!("{} on broker {id}", dir.log_dir);
            let with_space = format!("{name} ({} of {} MiB free)", free >> 20, total >> 20);
            saturated
                .affected
                .extend(dir.ottla_saturation.map(|found| with_top_writer(&name, &found)));
            if dir.error_code != 0 {
                offline.affected.push(name);
                offline.impaired_brokers.push(id);
            } else if dir.ottla_is_stalled {
                stalled.affected.push(name);
                stalled.impaired_brokers.push(id);
            } else if total > 0 && (0..reserve.saturating_add(MARGIN)).contains(&free) {
                full.affected.push(with_space);
                full.impaired_brokers.push(id);
            } else if (0..total / 100 * i64::from(min_free_percent)).contains(&free) {
                nearly_full.affected.push(with_space);
            }
        }
    }
    [offline, stalled, full, nearly_full, saturated]
        .into_iter()
        .chain(replicas)
        .chain(tiers)
        .chain(skipped)
        .collect()
}

/// Returns the number that `describe_configs` has asked for, or `None` if it is not set.
fn config_value(result: &DescribeConfigsResult) -> Result<Option<i64>, ClientError> {
    ClientError::check(result.error_code, None)?;
    Ok(result
        .configs
        .first()
        .and_then(|config| config.value.as_ref()?.trim().parse().ok()))
}

fn with_top_writer(name: &str, saturation: &DiskSaturation) -> String {
    let DiskSaturation { topic, percent, .. } = saturation;
    let source = match saturation.client_id.as_ref().zip(saturation.user.as_ref()) {
        Some((client_id, user)) => format!("from client id {client_id:?} of user {user:?}"),
        None => "copied from other brokers".into(),
    };
    let megabytes = saturation.bytes_per_second / 1_000_000;
    format!("{name} ({megabytes} MB/s, {percent} % {source}, busiest topic {topic})")
}
