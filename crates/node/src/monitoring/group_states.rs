//! Metrics of the states, members and rebalances of the groups that this broker coordinates.

use crate::coordinator::groups::GroupCoordinators;
use crate::monitoring::MonitoredNode;
use crate::monitoring::exposition::Kind::{Counter, Gauge};
use crate::monitoring::exposition::{Exposition, MAX_GROUP_ID_BYTES};
use ottla_decisions::group::GroupKind;
use std::collections::BTreeMap;

/// Kafka's group `group-coordinator-metrics`.
const COORDINATOR: &str = "kafka_server_group_coordinator_metrics";
/// Kafka's older metrics, which count only classic groups.
const CLASSIC: &str = "kafka_coordinator_group_groupmetadatamanager_numgroups";

const CLASSIC_STATES: &[&str] = &["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty"];
#[rustfmt::skip]
const STATES: [(GroupKind, &[&str]); 3] = [
    (GroupKind::Consumer, &["Empty", "Assigning", "Reconciling", "Stable", "Dead"]),
    (GroupKind::Share, &["Empty", "Stable", "Dead"]),
    (GroupKind::Streams, &["Empty", "NotReady", "Assigning", "Reconciling", "Stable", "Dead"]),
];

/// A metric has series for at most this many groups.
const MAX_GROUPS: usize = 10_000;

pub fn write(node: &MonitoredNode, exposition: &mut Exposition) {
    let coordinators = &node.services.coordinators.groups;
    write_states(coordinators, exposition);
    write_rebalances(coordinators, exposition);
    if node.services.metadata.config().has_exporter_metrics {
        write_members(coordinators, exposition);
    }
}

fn write_states(coordinators: &GroupCoordinators, exposition: &mut Exposition) {
    let mut counts = BTreeMap::<(GroupKind, &str), usize>::new();
    coordinators.inspect(|groups| {
        for (_, state, group) in groups.summaries() {
            *counts.entry((group.kind, state)).or_default() += 1;
        }
    });
    let in_state = |kind, state| counts.get(&(kind, state)).copied().unwrap_or(0);
    let of_kind = |kind| {
        counts
            .iter()
            .filter(|((of, _), _)| *of == kind)
            .map(|(_, count)| count)
            .sum::<usize>()
    };
    let name = format!("{COORDINATOR}_group_count");
    let mut family = exposition.family(&name, Gauge, "The groups that this broker coordinates.");
    for kind in GroupKind::ALL {
        family.is(&[("protocol", &kind.name())], of_kind(kind));
    }
    for (kind, states) in STATES {
        let name = format!("{COORDINATOR}_{}_group_count", kind.name());
        let mut family = exposition.family(&name, Gauge, "The groups of this protocol in each state.");
        for state in states {
            let label = state.replace("NotReady", "not_ready").to_lowercase();
            family.is(&[("state", &label)], in_state(kind, *state));
        }
    }
    exposition.single(CLASSIC, Gauge, "The classic groups.", of_kind(GroupKind::Classic));
    for state in CLASSIC_STATES {
        let name = format!("{CLASSIC}{}", state.to_lowercase());
        let mut family = exposition.family(&name, Gauge, "The classic groups in this state.");
        family.is(&[], in_state(GroupKind::Classic, *state));
    }
}

fn write_rebalances(coordinators: &GroupCoordinators, exposition: &mut Exposition) {
    for kind in GroupKind::ALL {
        let name = match kind {
            GroupKind::Classic => format!("{COORDINATOR}_group_completed_rebalance_count"),
            _ => format!("{COORDINATOR}_{}_group_rebalance_count", kind.name()),
        };
        let mut family = exposition.family(&name, Counter, "The completed rebalances of groups of this protocol.");
        family.is(&[], coordinators.completed_rebalances(kind));
    }
    let mut totals = ByGroup::default();
    coordinators.inspect(|groups| groups.rebalance_totals().for_each(|(id, total)| totals.add(id, total)));
    let mut family = exposition.family("ottla_group_rebalances_total", Counter, "The rebalances of a group.");
    for (id, total) in &totals.values {
        family.is(&[("group", id)], total);
    }
    exposition.truncated += usize::from(totals.is_truncated);
}

/// kafka_exporter has this series, too.
fn write_members(coordinators: &GroupCoordinators, exposition: &mut Exposition) {
    let mut sizes = ByGroup::default();
    coordinators.inspect(|groups| {
        groups
            .summaries()
            .for_each(|(id, _, group)| sizes.add(id, group.members as u64))
    });
    let mut family = exposition.family("kafka_consumergroup_members", Gauge, "The members of a group.");
    for (id, members) in &sizes.values {
        family.is(&[("consumergroup", id)], members);
    }
    exposition.truncated += usize::from(sizes.is_truncated);
}

/// The values of a metric that has a series for each group.
#[derive(Default)]
struct ByGroup {
    values: BTreeMap<String, u64>,
    is_truncated: bool,
}

impl ByGroup {
    /// After `__consumer_offsets` has got more partitions, two coordinators may know the same group.
    fn add(&mut self, id: &str, value: u64) {
        if self.values.len() < MAX_GROUPS && id.len() <= MAX_GROUP_ID_BYTES {
            *self.values.entry(id.to_owned()).or_default() += value;
        } else {
            self.is_truncated = true;
        }
    }
}
