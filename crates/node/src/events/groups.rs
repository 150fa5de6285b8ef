//! Logs rebalances, and offsets that were reset, were deleted or have expired.

use crate::events::{Author, audit_change, listed, log_change};
use crate::logging::GROUPS;
use ottla_decisions::group::{Cause, Event, MemberSummary, OffsetReset, Reason, RebalanceReport};
use ottla_system::standard_error::caused_by;
use ottla_types::PartitionId;
use std::collections::BTreeSet;
use tracing::{Level, event, info};

/// Logs a line about a group and one of its members. The fields in brackets come before those of the member.
macro_rules! member_line {
    ($level:ident, $message:expr, $group:expr, [$($before:tt)*], $member:expr, $($after:tt)*) => {{
        let (group, member): (&str, &MemberSummary) = ($group, $member);
        // A client can make up any number of groups.
        caused_by(&member.host, || {
            event!(
                target: GROUPS,
                Level::$level,
                group,
                $($before)*
                member_id = given(&member.id),
                instance_id = given(&member.instance_id),
                client_id = given(&member.client_id),
                host = given(&member.host),
                $($after)*
                "{}",
                $message
            )
        })
    }};
}

pub fn log(event: &Event) {
    match event {
        Event::Rebalanced(report) => log_rebalance(report),
        Event::SlowRebalance(report, awaited) => log_slow_rebalance(report, awaited.as_ref()),
        Event::DroppedOut(group, cause) => member_line!(
            INFO,
            "Member dropped out during a rebalance",
            group,
            [reason = cause.reason.name(),],
            &cause.member,
            timeout_ms = cause.timeout_ms(),
            client_reason = given(&cause.client_reason),
        ),
        Event::Replaced(group, member) => member_line!(INFO, "Static member replaced", group, [], member,),
        Event::OffsetsExpired {
            group,
            topics,
            is_group_deleted,
        } => caused_by(group, || {
            info!(
                target: GROUPS,
                group = group.as_str(),
                topics = listed(topics.keys(), ","),
                partitions = topics.values().sum::<usize>(),
                group_deleted = *is_group_deleted,
                reason = "offsets.retention.minutes",
                "Offsets expired"
            );
        }),
    }
}

fn log_rebalance(report: &RebalanceReport) {
    let rebalance = &report.rebalance;
    let Some((first, later)) = rebalance.causes.split_first() else {
        return;
    };
    member_line!(
        INFO,
        "Group rebalanced",
        &report.group,
        [
            kind = report.kind.name(),
            protocol_type = report.protocol_type.as_deref(),
            reason = first.reason.name(),
        ],
        &first.member,
        timeout_ms = first.timeout_ms(),
        client_reason = given(&first.client_reason),
        epoch = rebalance.epoch,
        members = rebalance.members,
        duration_ms = rebalance.duration_ms,
        also = given(&in_words(later, rebalance.other_causes)),
    );
    // The other members were without these partitions for a whole session, although no rebalance was slow. The test
    // libraries print this line to explain a slow test.
    if first.reason == Reason::SessionTimeout && rebalance.members > 0 {
        member_line!(
            DEBUG,
            "Group was waiting for a member that has timed out",
            &report.group,
            [kind = report.kind.name(),],
            &first.member,
            timeout_ms = first.timeout_ms(),
        );
    }
}

fn log_slow_rebalance(report: &RebalanceReport, awaited: Option<&MemberSummary>) {
    let rebalance = &report.rebalance;
    let nobody = MemberSummary::default();
    member_line!(
        WARN,
        "Rebalance is still waiting for a member",
        &report.group,
        [kind = report.kind.name(),],
        awaited.unwrap_or(&nobody),
        members = rebalance.members,
        duration_ms = rebalance.duration_ms,
        causes = in_words(&rebalance.causes, rebalance.other_causes),
    );
}

fn in_words(causes: &[Cause], others: usize) -> String {
    let one = |Cause { reason, member, .. }: &Cause| match given(&member.instance_id)
        .or(given(&member.client_id))
        .or(given(&member.id))
    {
        Some(name) => format!("{} ({name} at {})", reason.name(), member.host),
        None => reason.name().to_owned(),
    };
    let rest = (others > 0).then(|| format!("{others} more"));
    Vec::from_iter(causes.iter().map(one).chain(rest)).join("; ")
}

/// An empty text makes no field.
fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

pub fn log_reset(author: &Author, group: &str, resets: &[OffsetReset]) {
    let one = |OffsetReset {
                   topic,
                   partition,
                   from,
                   to,
               }: &OffsetReset| match from {
        Some(from) => format!("{topic}-{partition} from {from} to {to}"),
        None => format!("{topic}-{partition} to {to}"),
    };
    for reset in resets {
        audit_change!(
            author,
            "Offsets reset",
            group,
            topic = reset.topic.as_str(),
            partition = reset.partition,
            from = reset.from,
            to = reset.to
        );
    }
    if !resets.is_empty() {
        let topics = listed(BTreeSet::from_iter(resets.iter().map(|reset| &reset.topic)), ",");
        let offsets = listed(resets.iter().map(one), "; ");
        log_change!(
            author,
            "Offsets reset",
            group,
            topics,
            partitions = resets.len(),
            offsets
        );
    }
}

pub fn log_deleted_offsets(author: &Author, group: &str, deleted: &[(&str, PartitionId)]) {
    for (topic, partition) in deleted {
        audit_change!(author, "Offsets deleted", group, topic, partition);
    }
    if !deleted.is_empty() {
        let topics = listed(BTreeSet::from_iter(deleted.iter().map(|(topic, _)| topic)), ",");
        let offsets = listed(deleted.iter().map(|(topic, index)| format!("{topic}-{index}")), ",");
        log_change!(
            author,
            "Offsets deleted",
            group,
            topics,
            partitions = deleted.len(),
            offsets
        );
    }
}
