//! Steps that ShareFetch and ShareAcknowledge have in common.

use crate::api_common::leaders::Leaders;
use crate::services::Metadata;
use crate::session::context::Context;
use crate::share_fetch::{MemberKey, PendingWrites, ShareConnection, SharePartitionManager};
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_decisions::share::{Acknowledgement, ShareError, ShareKey, ShareSettings};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, PartitionKey, Uuid};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Maximum length of a member id: that of a UUID with dashes.
const MAX_MEMBER_ID_LENGTH: usize = 36;
/// In bytes. Each share partition that a consumer reads keeps copies of the group id.
const MAX_GROUP_ID_LENGTH: usize = 255;

/// The acknowledgements in a request, by partition. If a partition is named twice, its last entry counts.
pub type Acknowledgements = BTreeMap<PartitionKey, Result<Vec<Acknowledgement>, ErrorCode>>;

/// Limits of one request, because each of these takes much more memory than its few bytes.
pub const MAX_PARTITIONS: usize = 50_000;
pub const MAX_ACKNOWLEDGE_TYPES: usize = 1_000_000;

/// Reads the acknowledgements of a ShareFetch or ShareAcknowledge, whose fields have the same names. Fails if the
/// request exceeds the limits above.
macro_rules! acknowledgements {
    ($request:ident) => {{
        use $crate::api_common::share_consumers::{Acknowledgements, MAX_ACKNOWLEDGE_TYPES, MAX_PARTITIONS};
        let partitions = || {
            $request
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)))
        };
        let batches = partitions().flat_map(|(_, partition)| &partition.acknowledgement_batches);
        let types: usize = batches.map(|batch| batch.acknowledge_types.len()).sum();
        if types > MAX_ACKNOWLEDGE_TYPES || partitions().count() > MAX_PARTITIONS {
            Err(ottla_types::ErrorCode::InvalidRequest)
        } else {
            let all = partitions().map(|(topic, partition)| {
                let batches = partition.acknowledgement_batches.iter();
                let batches =
                    batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
                let parsed = ottla_decisions::share::Acknowledgement::parse(batches, $request.is_renew_ack);
                ((topic.topic_id, partition.partition_index), parsed)
            });
            Ok(all.collect::<Acknowledgements>())
        }
    }};
}

pub(crate) use acknowledgements;

/// The connection of this request, as share sessions know it.
pub fn connection<'a>(cx: &'a Context, sharing: &Arc<SharePartitionManager>) -> Result<&'a ShareConnection, ErrorCode> {
    cx.peer
        .kept(|| sharing.new_connection())
        .ok_or(ErrorCode::UnknownServerError)
}

/// Checks that share groups are switched on, and that the client may act as this member of this group.
pub fn check_member(
    cx: &Context,
    metadata: &Metadata,
    group: Option<&str>,
    member: Option<&str>,
) -> Result<MemberKey, ErrorCode> {
    metadata.check_share_groups()?;
    let group = group.ok_or(ErrorCode::InvalidRequest)?;
    if !cx.allows(Operation::Read, Resource::Group(group)) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    if group.len() > MAX_GROUP_ID_LENGTH {
        return Err(ErrorCode::InvalidGroupId);
    }
    let member = member.filter(|member| (1..=MAX_MEMBER_ID_LENGTH).contains(&member.chars().count()));
    Ok(MemberKey {
        member: CompactString::from(member.ok_or(ErrorCode::InvalidRequest)?),
        group: group.into(),
    })
}

/// A member of a share group during one request.
pub struct ShareConsumer<'a> {
    cx: &'a Context,
    pub image: &'a Image,
    pub key: MemberKey,
    pub settings: ShareSettings,
    /// Whether the client may read each topic, so that the ACLs are checked once per request.
    may_read: HashMap<Uuid, bool>,
}

impl<'a> ShareConsumer<'a> {
    pub fn new(
        cx: &'a Context,
        image: &'a Image,
        sharing: &SharePartitionManager,
        key: MemberKey,
    ) -> ShareConsumer<'a> {
        ShareConsumer {
            cx,
            image,
            settings: sharing.settings(&key.group),
            key,
            may_read: HashMap::new(),
        }
    }

    /// The key of the share partition, if the partition exists and the client may read it.
    pub fn share_key(&mut self, (topic_id, partition): PartitionKey) -> Result<ShareKey, ErrorCode> {
        let topic = self.image.topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let allows = || self.cx.allows(Operation::Read, Resource::Topic(&topic.name));
        if !*self.may_read.entry(topic_id).or_insert_with(allows) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok(ShareKey::new(&self.key.group, topic_id, partition))
    }

    /// Applies the acknowledgements at once. The future resolves when they are stored, with the result for each
    /// partition.
    pub fn acknowledge(
        &mut self,
        sharing: &SharePartitionManager,
        acknowledgements: Acknowledgements,
    ) -> impl Future<Output = BTreeMap<PartitionKey, Result<(), ShareError>>> + use<> {
        let apply = |(at, parsed): (_, Result<Vec<Acknowledgement>, ErrorCode>)| {
            let applied = || -> Result<Option<PendingWrites>, ShareError> {
                let parsed = parsed.map_err(|code| ShareError::new(code, ""))?;
                let key = self.share_key(at)?;
                let acknowledge = || sharing.acknowledge(&key, &self.key.member, &parsed, &self.settings);
                (!parsed.is_empty()).then(acknowledge).transpose()
            };
            (at, applied())
        };
        let applied: Vec<_> = acknowledgements.into_iter().map(apply).collect();
        async move {
            let mut results = BTreeMap::new();
            for (at, applied) in applied {
                let result = match applied {
                    Ok(Some(storing)) => storing.done().await,
                    other => other.map(drop),
                };
                results.insert(at, result);
            }
            results
        }
    }
}

/// The current leader and its epoch, if the error says that this broker is not the leader. Otherwise both are 0.
pub fn leader_hint(
    leaders: &mut Leaders<'_>,
    (topic_id, index): PartitionKey,
    error_code: i16,
) -> (NodeId, LeaderEpoch) {
    match ErrorCode::from_code(error_code) {
        ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch => {
            leaders.name(topic_id, index).unwrap_or((-1, -1))
        }
        _ => (0, 0),
    }
}

/// Groups the entries for partitions by their topic ids.
pub fn by_topic<T>(partitions: impl IntoIterator<Item = (PartitionKey, T)>) -> BTreeMap<Uuid, Vec<T>> {
    let mut topics: BTreeMap<Uuid, Vec<T>> = BTreeMap::new();
    for ((topic_id, _), entry) in partitions {
        topics.entry(topic_id).or_default().push(entry);
    }
    topics
}
