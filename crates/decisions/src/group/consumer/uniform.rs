//! The assignor `uniform` for members with the same subscription: as even as possible, with as few moves as possible.
//!
//! Every member gets the same number of partitions, and some get one more if that does not come out even. In a first
//! pass, members keep what they have up to that number. In a second one, the remaining partitions fill them up.

use crate::group::consumer::assignor::{Group, give, take};
use crate::group::consumer::member::Partitions;
use ottla_types::{PartitionId, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the target of each member, in the order of `group.members`.
pub fn assign(group: &Group) -> Vec<Arc<Partitions>> {
    let Some(wanted) = group.members.first().map(|member| &member.topics) else {
        return Vec::new();
    };
    let counts = wanted
        .iter()
        .map(|topic| (*topic, group.topics.get(topic).copied().unwrap_or(0)));
    let counts: Vec<(Uuid, usize)> = counts
        .map(|(topic, count)| (topic, usize::try_from(count).unwrap_or(0)))
        .collect();
    let total: usize = counts.iter().map(|(_, count)| count).sum();
    // Every member gets `min` partitions, and `extra` members get one more.
    let min = total / group.members.len();
    let mut extra = total % group.members.len();

    let mut taken: BTreeMap<Uuid, Vec<bool>> = counts
        .iter()
        .map(|(topic, count)| (*topic, vec![false; *count]))
        .collect();
    let mut targets: Vec<Arc<Partitions>> = Vec::with_capacity(group.members.len());
    for member in &group.members {
        // A member may keep one partition more than the minimum, until the number of such members is reached.
        let (kept, has_extra) = keep(&member.target, &mut taken, min, extra > 0);
        extra -= usize::from(has_extra);
        targets.push(kept);
    }
    let free = taken.iter().flat_map(|(topic, taken)| {
        let free = taken.iter().enumerate().filter(|(_, taken)| !**taken);
        free.map(|(index, _)| (*topic, index as PartitionId))
    });
    let mut free = free.collect::<Vec<_>>().into_iter();
    for target in &mut targets {
        let has = size(target);
        let mut room = min.saturating_sub(has);
        if has <= min && extra > 0 {
            room += 1;
            extra -= 1;
        }
        for (topic, index) in free.by_ref().take(room) {
            give(target, topic, index);
        }
    }
    targets
}

/// Returns the partitions of the old target that the member keeps, and whether it keeps one more than the minimum. The
/// kept partitions are marked in `taken`.
fn keep(
    old: &Arc<Partitions>,
    taken: &mut BTreeMap<Uuid, Vec<bool>>,
    min: usize,
    extra: bool,
) -> (Arc<Partitions>, bool) {
    // Most members keep everything, so the old target is shared instead of copied.
    let mut kept = old.clone();
    let mut count = 0;
    let max = min + usize::from(extra);
    for (topic, partitions) in old.iter() {
        let mut taken = taken.get_mut(topic);
        for index in partitions {
            let place = usize::try_from(*index).ok();
            let place = place.and_then(|place| taken.as_mut()?.get_mut(place));
            match place.filter(|place| !**place && count < max) {
                Some(place) => {
                    *place = true;
                    count += 1;
                }
                None => take(&mut kept, *topic, *index),
            }
        }
        if partitions.is_empty() {
            Arc::make_mut(&mut kept).remove(topic);
        }
    }
    (kept, count > min)
}

fn size(target: &Partitions) -> usize {
    target.values().map(|partitions| partitions.len()).sum()
}
