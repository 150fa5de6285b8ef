//! Steps of the requests that create, read and delete the states of share partitions.

use crate::services::{Coordination, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::{Command, PartitionsChange, SharePartitions};
use ottla_decisions::metadata::Image;
use ottla_decisions::share::{ShareError, ShareKey, ShareState, StateOperation};
use ottla_types::{ErrorCode, PartitionId, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// If one state takes longer to delete, this broker may be cut off, and may no longer coordinate the group when the
/// network is back.
const MAX_DELETION_TIME: Duration = Duration::from_secs(3);

/// A request of another broker to the share coordinators on this one.
pub struct StateRequest<'a> {
    coordinators: &'a Coordination,
    image: Arc<Image>,
    group: &'a CompactString,
    is_allowed: bool,
}

impl<'a> StateRequest<'a> {
    pub fn new(cx: &Context, coordinators: &'a Coordination, group: &'a CompactString) -> StateRequest<'a> {
        StateRequest {
            coordinators,
            image: coordinators.image(),
            group,
            is_allowed: cx.allows(Operation::ClusterAction, Resource::Cluster),
        }
    }

    /// The topics to answer. As in Kafka, there are none if the group id is empty or a topic has no partitions.
    pub fn topics<T>(&self, topics: Vec<T>, is_empty: impl Fn(&T) -> bool) -> Vec<T> {
        let is_malformed = self.group.is_empty() || topics.iter().any(is_empty);
        if self.is_allowed && is_malformed {
            Vec::new()
        } else {
            topics
        }
    }

    pub async fn run(
        &self,
        topic_id: Uuid,
        partition: PartitionId,
        operation: StateOperation,
    ) -> Result<ShareState, ShareError> {
        if !self.is_allowed {
            return Err(ErrorCode::ClusterAuthorizationFailed.into());
        }
        self.coordinators
            .shares
            .run(&self.image, &ShareKey::new(self.group, topic_id, partition), operation)
            .await
    }
}

/// Tells the coordinator of a share group, which must be on this broker, about a step.
pub async fn change_partitions(
    coordinators: &Coordination,
    group: &CompactString,
    change: PartitionsChange,
) -> Result<SharePartitions, ShareError> {
    let command = Command::SharePartitions(group.clone(), change);
    coordinators.of_group(group, command, only!(SharePartitions)).await?
}

/// Deletes the states of an empty share group in these topics, or in all. Returns the result for each topic that had
/// states.
pub async fn delete_states(
    coordinators: &Coordination,
    group: &CompactString,
    topics: Option<BTreeSet<Uuid>>,
) -> Result<BTreeMap<Uuid, Result<(), ShareError>>, ShareError> {
    let has_work = topics.as_ref().is_none_or(|topics| !topics.is_empty());
    let _reservation = has_work.then(|| coordinators.sharing.reserve(group)).transpose()?;
    let term = coordinators.sharing.term(&coordinators.groups, group);
    term.limit(delete_topics(coordinators, group, topics)).await
}

async fn delete_topics(
    coordinators: &Coordination,
    group: &CompactString,
    topics: Option<BTreeSet<Uuid>>,
) -> Result<BTreeMap<Uuid, Result<(), ShareError>>, ShareError> {
    let found = change_partitions(coordinators, group, PartitionsChange::BeginDelete(topics)).await?;
    let mut results = BTreeMap::new();
    let mut deleted = BTreeSet::new();
    for (topic_id, partitions) in found.partitions {
        let result = delete_topic(coordinators, group, topic_id, partitions).await;
        if result
            .as_ref()
            .is_err_and(|error| error.code == ErrorCode::NotCoordinator)
        {
            return Err(ErrorCode::NotCoordinator.into());
        }
        deleted.extend(result.is_ok().then_some(topic_id));
        results.insert(topic_id, result);
    }
    change_partitions(coordinators, group, PartitionsChange::Deleted(deleted)).await?;
    Ok(results)
}

async fn delete_topic(
    coordinators: &Coordination,
    group: &CompactString,
    topic_id: Uuid,
    partitions: BTreeSet<PartitionId>,
) -> Result<(), ShareError> {
    for index in partitions {
        let key = ShareKey::new(group, topic_id, index);
        let deleting = timeout(
            MAX_DELETION_TIME,
            coordinators.sharing.states.ask(&key, StateOperation::Delete),
        );
        deleting.await.map_err(|_| ErrorCode::NotCoordinator)??;
    }
    Ok(())
}
