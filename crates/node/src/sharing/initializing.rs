//! Creates the states of partitions that a share group has newly subscribed to, and lets only one task at a time create,
//! reset or delete the states of a group.

use crate::coordinator::groups::GroupCoordinators;
use crate::sharing::Sharing;
use compact_str::CompactString;
use ottla_base::types::{ErrorCode, PartitionId};
use ottla_decisions::group::{Command, PartitionSet, PartitionsChange, Reply, SharePartitions};
use ottla_decisions::share::{ShareError, ShareKey, StateOperation};
use std::sync::Arc;
use tracing::info;

/// The right to create, reset or delete the states of a group. Two tasks that did so at once could undo each other's work.
pub struct Reservation<'a> {
    sharing: &'a Sharing,
    group: CompactString,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.sharing.reserved.lock().remove(&self.group);
    }
}

impl Sharing {
    /// Fails with an error that clients retry if another task has the reservation.
    pub fn reserve(&self, group: &CompactString) -> Result<Reservation<'_>, ErrorCode> {
        if !self.reserved.lock().insert(group.clone()) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let group = group.clone();
        Ok(Reservation { sharing: self, group })
    }

    /// Works in the background, and tells the group's coordinator the result. If that fails, a heartbeat begins again after
    /// `group.share.initialize.retry.interval.ms`.
    pub fn initialize(self: &Arc<Self>, groups: Arc<GroupCoordinators>, group: CompactString, wanted: SharePartitions) {
        let this = self.clone();
        self.runtime.spawn(async move {
            let tell = async |change| {
                let command = Command::SharePartitions(group.clone(), change);
                groups.run(&this.host.published.image(), &group, command).await
            };
            let reservation = this.reserve(&group);
            // Another task may have finished since the heartbeat, and consumers may use its states already.
            let is_complete = match (&reservation, tell(PartitionsChange::List).await) {
                (Ok(_), Ok(Reply::SharePartitions(Ok(known)))) => {
                    let mut done = PartitionSet::new();
                    let result = this
                        .initialize_each(&group, &wanted, &known.partitions, &mut done)
                        .await;
                    let _ = tell(PartitionsChange::Initialized(done)).await;
                    result
                        .inspect_err(|error| {
                            info!("share group {group} has to wait for its partitions: {}", error.message)
                        })
                        .is_ok()
                }
                _ => false,
            };
            if !is_complete {
                let _ = tell(PartitionsChange::NotInitialized).await;
            }
        });
    }

    async fn initialize_each(
        &self,
        group: &CompactString,
        wanted: &SharePartitions,
        known: &PartitionSet,
        done: &mut PartitionSet,
    ) -> Result<(), ShareError> {
        let operation = StateOperation::Initialize {
            state_epoch: wanted.epoch,
            start_offset: -1,
        };
        for (topic_id, partitions) in &wanted.partitions {
            let is_new = |index: &&PartitionId| !known.get(topic_id).is_some_and(|known| known.contains(index));
            for partition in partitions.iter().filter(is_new) {
                let key = ShareKey {
                    group: group.clone(),
                    topic_id: *topic_id,
                    partition: *partition,
                };
                self.states.ask(&key, operation.clone()).await?;
                done.entry(*topic_id).or_default().insert(*partition);
            }
        }
        Ok(())
    }
}
