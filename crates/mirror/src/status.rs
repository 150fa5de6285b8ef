//! Tells how far a mirror has come, from both clusters alone. It changes nothing, and needs no running mirror.

use crate::Settings;
use crate::calls::ReadHeader;
use crate::groups::{self, Group};
use crate::leaders::Leaders;
use crate::partition::{mismatch, old_format};
use crate::topics::{Pair, Survey, in_the};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_types::Offset;
use std::collections::BTreeMap;
use std::ops::Range;

/// A partition of a topic that is mirrored, or will be.
#[derive(Default)]
pub struct PartitionStatus {
    pub source: Range<Offset>,
    pub copied: Range<Offset>,
    /// The age of the first record that is missing, by its timestamp.
    pub lag_ms: i64,
    /// Why the copy cannot go on.
    pub problem: Option<String>,
}

impl PartitionStatus {
    /// The number of offsets that are missing.
    pub fn lag(&self) -> i64 {
        (self.source.end - self.position()).max(0)
    }

    fn position(&self) -> Offset {
        self.copied.end.max(self.source.start)
    }
}

pub struct Status {
    pub survey: Survey,
    pub partitions: BTreeMap<TopicPartition, PartitionStatus>,
    pub groups: Vec<Group>,
}

impl Status {
    pub async fn new(source: &mut Leaders, target: &mut Leaders, settings: &Settings) -> Result<Status, ClientError> {
        let survey = Survey::new(&mut source.client, &mut target.client, settings).await?;
        let in_target = Vec::from_iter(survey.mirrored().flat_map(|(_, target)| target.partitions()));
        let in_source = survey.pairs.values().filter_map(|pair| match pair {
            Pair::New { source } | Pair::Mirrored { source, .. } => Some(source.partitions()),
            _ => None,
        });
        // The target is asked first, so that it cannot seem to be ahead.
        let mut copied = target.offsets(&in_target).await;
        let mut partitions = BTreeMap::new();
        for (name, offsets) in source.offsets(&Vec::from_iter(in_source.flatten())).await {
            let copied = copied
                .remove(&name)
                .unwrap_or(Ok(0..0))
                .map_err(|failure| in_the("target", &failure));
            let status = match (offsets.map_err(|failure| in_the("source", &failure)), copied) {
                (Ok(source), Ok(copied)) => PartitionStatus {
                    problem: mismatch(&copied, &source),
                    source,
                    copied,
                    lag_ms: 0,
                },
                (Err(failure), _) | (_, Err(failure)) => PartitionStatus {
                    problem: Some(failure.to_string()),
                    ..PartitionStatus::default()
                },
            };
            partitions.insert(name, status);
        }
        look_at_next_batches(source, &mut partitions).await;
        let ends = partitions
            .iter()
            .map(|(name, status)| (name.clone(), status.copied.end))
            .collect();
        let groups = groups::follow(&mut source.client, &mut target.client, settings, &ends, false).await?;
        Ok(Status {
            survey,
            partitions,
            groups,
        })
    }
}

async fn look_at_next_batches(source: &mut Leaders, partitions: &mut BTreeMap<TopicPartition, PartitionStatus>) {
    let behind = partitions
        .iter()
        .filter(|(_, status)| status.problem.is_none() && status.lag() > 0);
    let calls = behind
        .map(|(name, status)| (name.clone(), ReadHeader(status.position())))
        .collect();
    for (name, header) in source.ask(calls).await {
        let Some(status) = partitions.get_mut(&name) else {
            continue;
        };
        match header {
            Ok(header) => {
                status.problem = old_format(&header);
                if status.problem.is_none() && header.max_timestamp >= 0 {
                    status.lag_ms = (ottla_system::date() - header.max_timestamp).max(0);
                }
            }
            Err(failure) => status.problem = Some(in_the("source", &failure).to_string()),
        }
    }
}
