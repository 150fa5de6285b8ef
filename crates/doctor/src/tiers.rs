//! Reports remote storage that fails, and the sizes of tiered topics. Kafka's brokers name neither.

use crate::finding::{Finding, Severity};
use ottla_messages::describe_log_dirs_response::DescribeLogDirsResponse;
use ottla_types::NodeId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

pub fn check<'a>(answers: impl Iterator<Item = (NodeId, &'a DescribeLogDirsResponse)>) -> [Finding; 2] {
    let (mut failing, mut sizes) = (Vec::new(), BTreeMap::<&str, [f64; 3]>::new());
    for (id, answer) in answers {
        failing.extend(
            answer
                .ottla_tier_failure
                .iter()
                .map(|why| format!("broker {id} ({why})")),
        );
        for topic in answer.results.iter().flat_map(|dir| &dir.topics) {
            for replica in &topic.partitions {
                let Some(tier) = &replica.ottla_tier else { continue };
                let bytes = [replica.partition_size, tier.remote_bytes, tier.copy_lag_bytes];
                let sums = sizes.entry(&topic.name).or_default().iter_mut();
                sums.zip(bytes)
                    .for_each(|(sum, bytes)| *sum += bytes as f64 / f64::from(1 << 20));
            }
        }
    }
    let mut sizes = Vec::from_iter(sizes);
    sizes.sort_by_key(|(_, [.., lag])| Reverse(*lag as u64));
    let topics = sizes.iter().map(|(topic, [local, remote, lag])| {
        format!("{topic} ({local:.1} MiB local, {remote:.1} MiB remote, copy lag {lag:.1} MiB)")
    });
    let on_failure = "Old records may be unreadable, and disks fill up. Check the store and its credentials.";
    let on_lag = "The copy lag counts closed segments, and should keep returning to 0.";
    [
        Finding::new(Severity::Error, "failing remote storage", on_failure).affecting(failing),
        Finding::new(Severity::Info, "tiered topics", on_lag).affecting(topics),
    ]
}
