//! Elects the best log after a power failure of all brokers, if the replica that a partition waits for stays away.
//!
//! A replica offers its log if it has lost nothing but unflushed records, and has waited for `replica.lag.time.max.ms`
//! (`background/log_offers.rs`). Each acknowledged record was on `min.insync.replicas` replicas. If fewer than that
//! are away and all others make an offer, the best of these logs has every such record that any of them has kept.
//!
//! A replica that has not lost power makes no offer. The absent one may then be intact, too, and is awaited as in
//! Kafka.

use crate::controller::change::Election;
use crate::controller::{Controller, Note, Outcome};
use crate::metadata::{Partition, Topic};
use ottla_messages::alter_partition_request::PartitionData;
use ottla_types::{LeaderEpoch, NodeId, Offset};

/// Where the log of a replica ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffer {
    /// The offer holds only in this epoch of the partition, which has no leader.
    leader_epoch: LeaderEpoch,
    /// The leader epoch of the last record; -1 if the log is empty.
    last_epoch: LeaderEpoch,
    end: Offset,
}

impl Controller {
    /// Notes the offer in an AlterPartition request, and elects a leader if it was the last one that was needed.
    pub(super) fn take_offer(&self, broker: NodeId, topic: &Topic, sent: &PartitionData) -> Outcome<()> {
        let partition = topic.partition(sent.partition_index);
        let Some(partition) = partition.filter(|known| !known.has_leader() && known.replicas.contains(&broker)) else {
            return Outcome::reply(());
        };
        let offer = LogOffer {
            leader_epoch: sent.leader_epoch,
            last_epoch: sent.ottla_last_epoch,
            end: sent.ottla_log_end,
        };
        let key = (topic.id, partition.index);
        let offer_of = |id| {
            if id == broker {
                Some(offer)
            } else {
                self.heartbeats.broker(id)?.offers.get(&key).copied()
            }
        };
        let record = self.best_offer(topic, partition, offer_of).and_then(|best| {
            let mut change = self.change(topic, partition);
            change.election = Election::BestLog(best);
            change.build()
        });
        Outcome {
            notes: vec![Note::Offered {
                broker,
                partition: key,
                offer,
            }],
            ..Outcome::of(Vec::from_iter(record), ())
        }
    }

    /// The replica with the best log; `None` while the partition has to wait.
    fn best_offer(
        &self,
        topic: &Topic,
        partition: &Partition,
        offer_of: impl Fn(NodeId) -> Option<LogOffer>,
    ) -> Option<NodeId> {
        // A broker that is still opening its logs is fenced, but not away.
        let is_there = |id: &&NodeId| self.is_active(**id) || self.heartbeats.is_in_contact(**id);
        let current = |id: &NodeId| {
            Some((
                *id,
                offer_of(*id).filter(|offer| offer.leader_epoch == partition.leader_epoch)?,
            ))
        };
        let offers: Vec<_> = partition
            .replicas
            .iter()
            .filter(is_there)
            .map(current)
            .collect::<Option<_>>()?;
        let away = partition.replicas.len() - offers.len();
        let min_isr = self.min_isr(topic, partition);
        // Before a reassignment has added replicas, fewer of them may have been enough for an acknowledgement.
        if away >= min_isr || offers.len() < min_isr || !partition.adding.is_empty() {
            return None;
        }
        // An empty log has no epoch, but shows that all records before its end were deleted.
        let empty = offers.iter().filter(|(_, offer)| offer.last_epoch < 0);
        let deleted = empty.map(|(_, offer)| offer.end).max().unwrap_or(0);
        // In reverse, so that the preferred replica wins a tie.
        let candidates = offers.iter().rev().filter(|(_, offer)| offer.end >= deleted);
        candidates
            .max_by_key(|(_, offer)| (offer.last_epoch, offer.end))
            .map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;
    use ottla_messages::config_record::ConfigRecord;

    #[test]
    fn the_best_log_leads_only_if_the_offers_cover_all_acknowledged_records() {
        let equal = &[(0, 9), (0, 9)][..];
        for (case, min_isr, away, logs, expected) in [
            ("equal", "2", &[2][..], equal, 0),
            ("longer", "2", &[2], &[(0, 8), (0, 9)], 1),
            ("a later epoch", "2", &[2], &[(1, 5), (0, 9)], 0),
            ("emptied", "2", &[2], &[(0, 5), (-1, 9)], 1),
            ("one makes no offer", "2", &[2], &[(0, 9)], -1),
            ("two are away", "2", &[1, 2], &[(0, 9)], -1),
            ("the third is starting", "2", &[], equal, -1),
            ("the third could acknowledge alone", "1", &[2], equal, -1),
        ] {
            let mut world = World::with_brokers(3);
            let id = world.assigned_topic("a", &[&[0, 1, 2]]);
            let config = ConfigRecord {
                resource_type: 2,
                resource_name: "a".into(),
                name: "min.insync.replicas".into(),
                value: Some(min_isr.into()),
            };
            world.write(vec![config.into()]);
            for broker in [0, 1] {
                world.start(broker, -1, true).unwrap();
            }
            world.fence(2);
            for &broker in away {
                world.fence(broker);
                let notes = vec![Note::Silent {
                    broker,
                    epoch: world.epoch(broker),
                }];
                world.run(|_, _| Outcome {
                    notes,
                    ..Outcome::reply(())
                });
            }
            for (broker, &(ottla_last_epoch, ottla_log_end)) in (0..).zip(logs) {
                let leader_epoch = world.image().partition(id, 0).unwrap().leader_epoch;
                let sent = PartitionData {
                    leader_epoch,
                    ottla_last_epoch,
                    ottla_log_end,
                    ..Default::default()
                };
                world.run(|controller, _| controller.take_offer(broker, controller.image().topic("a").unwrap(), &sent));
            }
            assert_eq!(world.image().partition(id, 0).unwrap().leader, expected, "{case}");
        }
    }
}
