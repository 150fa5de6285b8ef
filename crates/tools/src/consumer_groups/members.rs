//! Describes consumer groups, both of the classic protocol and of the consumer protocol (KIP-848).

use crate::consumer_groups::PROTOCOL_TYPES;
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::responses::classic_assignment;
use ottla_client::client::{Client, requests};
use ottla_messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use ottla_messages::consumer_group_describe_response as described;
use ottla_messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

/// A consumer group of either protocol.
pub struct Group {
    pub id: String,
    /// The state as the broker names it, such as `Stable` or `Empty`.
    pub state: String,
    /// Name of the assignor. It is empty if the group has none at the moment.
    pub assignor: String,
    pub members: Vec<Member>,
    /// The group epoch. `None` for classic groups, which have no epochs.
    pub epoch: Option<i32>,
    /// The group epoch for which the target assignment was computed. `None` for classic groups.
    pub target_epoch: Option<i32>,
}

/// A member of a consumer group.
pub struct Member {
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
    pub client: String,
    pub host: String,
    pub assigned: BTreeSet<TopicPartition>,
    /// The partitions that the member is to have once the rebalance is over. Empty in classic groups.
    pub target: BTreeSet<TopicPartition>,
    /// The member epoch. `None` in classic groups.
    pub epoch: Option<i32>,
    /// Whether the member uses the consumer protocol. `None` in classic groups, and if the broker is too old to tell.
    pub upgraded: Option<bool>,
}

/// Why a group cannot be described: an error of its coordinator, or it is not a consumer group.
pub enum DescribeGroupError {
    /// The coordinator returned an error, or could not be reached.
    Refused(ClientError),
    /// The group has another protocol type, as those of Kafka Connect do. Contains the message.
    NoConsumers(String),
}

impl From<ClientError> for DescribeGroupError {
    fn from(failure: ClientError) -> DescribeGroupError {
        DescribeGroupError::Refused(failure)
    }
}

/// Describes a group whose protocol is not known yet: first with ConsumerGroupDescribe, then with DescribeGroups.
pub async fn describe(client: &mut Client, id: &str) -> Result<Group, DescribeGroupError> {
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec![id.into()],
        include_authorized_operations: false,
    };
    let of = CoordinatorKey::Group(id);
    let answer = client.ask_coordinator("describeConsumerGroups", of, &request).await;
    let group = match answer {
        Ok(answer) => answer.groups.into_iter().next(),
        Err(failure) if failure.code == ErrorCode::UnsupportedVersion => None,
        Err(failure) => return Err(failure.into()),
    };
    // Classic groups are only known to the older request. If it does not find the group either, the newer request's
    // error message is used, because it tells more.
    let told = match group {
        None => None,
        Some(group) => match ErrorCode::from_code(group.error_code) {
            ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => group.error_message,
            _ => {
                ClientError::check(group.error_code, group.error_message.as_deref())?;
                return Ok(newer(group));
            }
        },
    };
    describe_classic(client, id, told.as_deref()).await
}

/// Converts the description of a group with the consumer protocol. Its members may still be classic ones during a
/// migration.
fn newer(group: described::DescribedGroup) -> Group {
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id.into(),
        instance: member.instance_id.map(Into::into),
        client: member.client_id.into(),
        host: member.client_host.into(),
        assigned: partitions(&member.assignment),
        target: partitions(&member.target_assignment),
        epoch: Some(member.member_epoch),
        // The member type is -1 if unknown, 0 for a classic member and 1 for a member with the consumer protocol.
        upgraded: (member.member_type != -1).then_some(member.member_type == 1),
    });
    Group {
        id: group.group_id.into(),
        state: group.group_state.into(),
        assignor: group.assignor_name.into(),
        members: members.collect(),
        epoch: Some(group.group_epoch),
        target_epoch: Some(group.assignment_epoch),
    }
}

fn partitions(assignment: &described::Assignment) -> BTreeSet<TopicPartition> {
    let topics = assignment.topic_partitions.iter();
    let partitions = topics.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|index| TopicPartition::new(topic.topic_name.as_str(), *index))
    });
    partitions.collect()
}

/// Describes a group with DescribeGroups. If that fails, `told` replaces its error message.
async fn describe_classic(client: &mut Client, id: &str, told: Option<&str>) -> Result<Group, DescribeGroupError> {
    let request = requests::describe_group(id);
    let of = CoordinatorKey::Group(id);
    let answer = client.ask_coordinator("describeConsumerGroups", of, &request).await?;
    let group = answer.groups.into_iter().next().unwrap_or_default();
    ClientError::check(group.error_code, told.or(group.error_message.as_deref()))?;
    if !PROTOCOL_TYPES.contains(&group.protocol_type.as_str()) {
        let kind = &group.protocol_type;
        return Err(DescribeGroupError::NoConsumers(format!(
            "GroupId {id} is not a consumer group ({kind})."
        )));
    }
    Ok(classic(group))
}

/// Converts the description of a classic group. For consumers, its protocol is the name of the assignor.
fn classic(group: DescribedGroup) -> Group {
    let members = group.members.into_iter().map(|member| Member {
        assigned: assigned(&member),
        id: member.member_id.into(),
        instance: member.group_instance_id.map(Into::into),
        client: member.client_id.into(),
        host: member.client_host.into(),
        target: BTreeSet::new(),
        epoch: None,
        upgraded: None,
    });
    Group {
        id: group.group_id.into(),
        state: group.group_state.into(),
        assignor: group.protocol_data.into(),
        members: members.collect(),
        epoch: None,
        target_epoch: None,
    }
}

fn assigned(member: &DescribedGroupMember) -> BTreeSet<TopicPartition> {
    let topics = classic_assignment(member);
    let partitions = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| TopicPartition::new(topic.topic.as_str(), *index))
    });
    partitions.collect()
}
