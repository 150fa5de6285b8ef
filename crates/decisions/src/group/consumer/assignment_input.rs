//! A copy of everything that a new target assignment depends on, so that a background task can compute it for a large
//! group.

use crate::group::consumer::assignor::{Assignor, Candidate, Group};
use crate::group::consumer::member::{MemberInfo, Partitions, topic_ids};
use crate::group::sorted::SortedSet;
use crate::metadata::Image;
use compact_str::CompactString;
use ottla_types::Uuid;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Matching topics of each pattern in a group.
pub type ResolvedRegexes = BTreeMap<CompactString, Arc<BTreeSet<CompactString>>>;

/// A member for which a target is computed.
pub struct AssignableMember {
    pub id: CompactString,
    pub about: Arc<MemberInfo>,
    /// The member's current target assignment.
    pub target: Arc<Partitions>,
}

/// The input of one assignment, independent of the group from which it was copied. Members are sorted by id.
pub struct AssignmentInput {
    /// The group epoch that the assignment is for.
    pub epoch: i32,
    pub assignor: Assignor,
    pub image: Arc<Image>,
    pub resolved_regexes: ResolvedRegexes,
    pub members: Vec<AssignableMember>,
}

/// Subscription of a member: topic names and a pattern.
type NamesAndPattern<'a> = (&'a SortedSet<CompactString>, Option<&'a CompactString>);

impl AssignmentInput {
    /// Computes the target assignment of each member.
    pub fn assign(&self) -> Vec<(CompactString, Arc<Partitions>)> {
        let targets = self.assignor.assign(&self.candidates());
        let ids = self.members.iter().map(|member| member.id.clone());
        ids.zip(targets).collect()
    }

    /// Converts the subscriptions to topic ids and partition counts, which is all that an assignor sees.
    fn candidates(&self) -> Group {
        // Members with the same subscription share one set of topics.
        let mut known: HashMap<NamesAndPattern<'_>, Arc<BTreeSet<Uuid>>> = HashMap::new();
        let members = self.members.iter().map(|member| {
            let about = &member.about;
            let topics = known.entry((&about.topics, about.regex()));
            Candidate {
                id: member.id.clone(),
                instance_id: about.instance_id.clone(),
                topics: topics.or_insert_with(|| Arc::new(self.wanted_by(about))).clone(),
                target: member.target.clone(),
            }
        });
        let members = members.collect();
        let topics: BTreeSet<Uuid> = known.values().flat_map(|topics| topics.iter().copied()).collect();
        let count = |topic| {
            self.image
                .topic_by_id(topic)
                .map_or(0, |topic| topic.partitions().len())
        };
        Group {
            members,
            topics: topics.into_iter().map(|topic| (topic, count(topic) as i32)).collect(),
        }
    }

    /// Topics that the member subscribes to by name or by pattern.
    fn wanted_by(&self, about: &MemberInfo) -> BTreeSet<Uuid> {
        let matched = about.regex().and_then(|regex| self.resolved_regexes.get(regex));
        let matched = matched.into_iter().flat_map(|topics| topics.iter());
        topic_ids(&self.image, about.topics.iter().chain(matched))
    }
}
