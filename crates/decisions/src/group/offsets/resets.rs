//! Tells a reset of offsets from the commits of a consumer that assigns its partitions itself.
//!
//! Both send the same OffsetCommit without a member id. But a consumer commits again and again on one connection, and
//! its offsets grow. If it commits its own position, that also has a leader epoch.

use crate::group::context::CommandContext;
use crate::group::offsets::commit::is_too_long;
use crate::group::{Client, Groups};
use compact_str::CompactString;
use ottla_messages::offset_commit_request::OffsetCommitRequest;
use ottla_types::{ErrorCode, Offset, PartitionId};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// With more committers, all are forgotten.
const MAX_COMMITTERS: usize = 20_000;
/// A consumer may use the id of a former group, and two that share a partition keep setting each other's offset back.
const MAX_RESETS_PER_CONNECTION: u8 = 10;

/// An offset that was set from outside of the group.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetReset {
    pub topic: CompactString,
    pub partition: PartitionId,
    pub from: Option<Offset>,
    pub to: Offset,
}

/// How many commits have counted as resets, by the hash of group and connection.
#[derive(Default)]
pub struct Committers(BTreeMap<u64, u8>);

impl Groups {
    /// Like `commit`, for a client that is no member. Returns the offsets if this looks like a reset.
    pub(in crate::group) fn commit_from_outside(
        &mut self,
        context: &mut CommandContext<'_>,
        client: &Client,
        request: &OffsetCommitRequest,
    ) -> Result<Vec<OffsetReset>, ErrorCode> {
        self.commit(context, client, request)?;
        let all = request.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(move |partition| (&topic.name, partition))
        });
        let config = &context.world.config;
        let written = all.filter(|(_, partition)| !is_too_long(config, partition.committed_metadata.as_deref()));
        let before = |topic: &str, index| Some(self.offsets.get(&request.group_id, topic, index)?.offset);
        let goes_back = (written.clone())
            .any(|(topic, partition)| before(topic, partition.partition_index) > Some(partition.committed_offset));
        let lacks_epoch = written
            .clone()
            .any(|(_, partition)| partition.committed_leader_epoch < 0);
        let is_admin = client.id.starts_with("adminclient-");
        if !(is_admin || goes_back || lacks_epoch) {
            return Ok(Vec::new());
        }
        let has_had_members = self
            .groups
            .get(&request.group_id)
            .is_some_and(|group| group.summary().epoch > 0);
        let count = self.committers.count(&request.group_id, client);
        if !(is_admin || *count == 0 || ((goes_back || has_had_members) && *count < MAX_RESETS_PER_CONNECTION)) {
            return Ok(Vec::new());
        }
        *count = count.saturating_add(1);
        let resets = written.map(|(topic, partition)| OffsetReset {
            topic: topic.clone(),
            partition: partition.partition_index,
            from: before(topic, partition.partition_index),
            to: partition.committed_offset,
        });
        Ok(resets.collect())
    }
}

impl Committers {
    fn count(&mut self, group: &str, client: &Client) -> &mut u8 {
        if self.0.len() > MAX_COMMITTERS {
            self.0.clear();
        }
        let mut hasher = DefaultHasher::new();
        (group, &client.host, client.port).hash(&mut hasher);
        self.0.entry(hasher.finish()).or_default()
    }
}
