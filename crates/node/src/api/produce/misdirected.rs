//! Warns of a producer that keeps writing to this broker although another one is the leader.
//!
//! After a leader change, a producer gets NOT_LEADER_OR_FOLLOWER a few times and then moves on. If the leader
//! advertises an address at which this broker answers, the producer comes back forever.

use crate::session::context::Context;
use ottla_decisions::metadata::Image;
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use ottla_system::outage::Outage;
use ottla_system::standard_error::caused_by;
use ottla_types::{LeaderEpoch, NodeId, PartitionKey};
use tracing::warn;

/// The rejected writes of one connection. It watches a single partition, because a wrong address affects all
/// partitions of a leader.
#[derive(Default)]
struct MisdirectedWrites(Option<(PartitionKey, LeaderEpoch, Outage)>);

impl MisdirectedWrites {
    /// Returns true once the writes to a partition have failed for a long time without a leader change.
    fn note(&mut self, key: PartitionKey, epoch: LeaderEpoch, now: Instant) -> bool {
        match &mut self.0 {
            Some((watched, known, outage)) if (*watched, *known) == (key, epoch) => {
                return outage.note_failure(now, now);
            }
            Some((watched, _, outage)) if *watched != key && !outage.is_over(now) => {}
            _ => self.0 = Some((key, epoch, Outage::new(now))),
        }
        false
    }
}

/// Call this for each write that broker `own` rejects with NOT_LEADER_OR_FOLLOWER.
#[cold]
pub fn note(cx: &Context, image: &Image, own: NodeId, key @ (topic_id, partition): PartitionKey) {
    if let Some(known) = image.partition(topic_id, partition).filter(|known| known.leader != own)
        && let Some((leader, endpoint)) = image.reachable(known.leader, &cx.peer.listener)
        && let Some(writes) = cx.peer.kept(Mutex::<MisdirectedWrites>::default)
        && writes.lock().note(key, known.leader_epoch, Instant::now())
    {
        let (principal, address) = (cx.peer.principal.to_string(), cx.peer.address.ip());
        caused_by((&principal, address), || {
            warn!(
                topic = image.topic_by_id(topic_id).map(|topic| topic.name.as_str()),
                partition,
                error = "NOT_LEADER_OR_FOLLOWER",
                leader = leader.id,
                leader_address = format!("{}:{}", endpoint.host, endpoint.port),
                principal,
                %address,
                client_id = cx.client_id.as_deref(),
                "A client keeps writing to this broker instead of the leader. Check the leader's advertised.listeners"
            );
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::Uuid;
    use std::time::Duration;

    #[test]
    fn only_writes_that_keep_failing_without_a_leader_change_are_reported() {
        // The partition and its leader epoch, for a write in each second.
        type Writes = fn(i32) -> (i32, i32);
        let cases: [(&str, Writes, &[i32]); 5] = [
            ("one partition", |_| (0, 0), &[15]),
            ("several partitions", |second| (second % 3, 0), &[15]),
            ("one partition moves again and again", |second| (0, second / 10), &[]),
            ("one partition moves after the other", |second| (second / 10, 0), &[]),
            ("after a leader change", |second| (second.min(1), 0), &[31]),
        ];
        for (case, write_at, expected) in cases {
            let (mut writes, start) = (MisdirectedWrites::default(), Instant::now());
            let reported = (0..60).filter(|second| {
                let (partition, epoch) = write_at(*second);
                writes.note(
                    (Uuid::ONE, partition),
                    epoch,
                    start + Duration::from_secs(*second as u64),
                )
            });
            assert_eq!(Vec::from_iter(reported), expected, "{case}");
        }
    }
}
