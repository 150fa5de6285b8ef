//! Kafka's range assignor: divides the partitions of each topic into consecutive ranges, one for each subscribed
//! member.

use compact_str::CompactString;
use ottla_messages::consumer_protocol_assignment::{ConsumerProtocolAssignment, TopicPartition};
use std::collections::BTreeMap;

/// Subscription of a member.
pub struct MemberSubscription {
    pub member: CompactString,
    /// `group.instance.id` of a static member.
    pub instance: Option<CompactString>,
    pub topics: Vec<CompactString>,
}

/// Assigns partitions to members. `partitions` has the number of partitions of each topic.
/// If a topic's partitions cannot be divided evenly, the first members get one more.
pub fn assign(
    mut subscriptions: Vec<MemberSubscription>,
    partitions: &BTreeMap<CompactString, usize>,
) -> Vec<(CompactString, ConsumerProtocolAssignment)> {
    // Static members come first, so that they keep their ranges when other members join.
    subscriptions.sort_by(|one, other| {
        let key = |subscription: &MemberSubscription| {
            (
                subscription.instance.is_none(),
                subscription.instance.clone(),
                subscription.member.clone(),
            )
        };
        key(one).cmp(&key(other))
    });
    let mut assigned: Vec<_> = subscriptions
        .iter()
        .map(|subscription| (subscription.member.clone(), ConsumerProtocolAssignment::default()))
        .collect();
    for (topic, count) in partitions {
        let wants = |index: &usize| {
            subscriptions
                .get(*index)
                .is_some_and(|subscription| subscription.topics.contains(topic))
        };
        let members: Vec<usize> = (0..subscriptions.len()).filter(wants).collect();
        let mut next = 0;
        for (place, member) in members.iter().enumerate() {
            let share = count / members.len() + usize::from(place < count % members.len());
            let range = next..next + share;
            next = range.end;
            if let Some((_, assignment)) = assigned.get_mut(*member).filter(|_| share > 0) {
                assignment.assigned_partitions.push(TopicPartition {
                    topic: topic.clone(),
                    partitions: range.map(|partition| partition as i32).collect(),
                });
            }
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_range_assignor_gives_extra_partitions_to_static_members_first() {
        let subscription = |member: &str, instance: Option<&str>, topics: &[&str]| MemberSubscription {
            member: member.into(),
            instance: instance.map(CompactString::from),
            topics: topics.iter().map(|topic| CompactString::from(*topic)).collect(),
        };
        let subscriptions = vec![
            subscription("b", None, &["t"]),
            subscription("a", None, &["t", "u"]),
            subscription("z", Some("1"), &["t"]),
        ];
        let partitions = [("t".into(), 5), ("u".into(), 1)].into();
        let assigned = assign(subscriptions, &partitions);
        let shown = assigned.iter().map(|(member, assignment)| {
            let topics = assignment.assigned_partitions.iter();
            let topics = topics.map(|topic| format!("{}{:?}", topic.topic, topic.partitions));
            format!("{member} {}", topics.collect::<Vec<_>>().join(" "))
        });
        assert_eq!(shown.collect::<Vec<_>>(), ["z t[0, 1]", "a t[2, 3] u[0]", "b t[4]"]);
    }
}
