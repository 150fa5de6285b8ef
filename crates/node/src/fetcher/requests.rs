//! Builds the requests that a follower sends to its leader.

use crate::fetcher::followed::RequestedPartition;
use crate::fetcher::session::FetchContent;
use crate::replication::fetch_tags::LogReport;
use crate::replication::follower::Readiness;
use compact_str::CompactString;
use ottla_config::BrokerConfig;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState};
use ottla_messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use ottla_types::clock::Uptime;
use ottla_types::{LeaderEpoch, Offset, PartitionId, PartitionKey};

/// Special timestamps of ListOffsets.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// The follower's identity. The leader compares the broker epoch, so that a follower that has restarted meanwhile does
/// not count as in sync (KIP-903).
#[derive(Clone, Copy, Debug)]
pub struct FollowerIdentity {
    pub node_id: i32,
    pub broker_epoch: i64,
}

impl FollowerIdentity {
    /// Builds a fetch request. The leader should answer before `until`, because the next request is due then.
    pub fn fetch(
        self,
        config: &BrokerConfig,
        content: FetchContent,
        now: Uptime,
        until: Option<Uptime>,
    ) -> FetchRequest {
        let partition_bytes = config.replica_fetch_max_bytes();
        let mut topics: Vec<FetchTopic> = Vec::new();
        for ((topic_id, index), asked) in content.ask {
            let partition = partition(index, asked, partition_bytes);
            match topics.last_mut().filter(|last| last.topic_id == topic_id) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(FetchTopic {
                    topic_id,
                    partitions: vec![partition],
                    ..FetchTopic::default()
                }),
            }
        }
        let max = config.replica_fetch_wait_max_ms().max(0);
        let left = until.map(|until| i32::try_from((until - now).max(0)).unwrap_or(max));
        FetchRequest {
            // The id is set in both places, because Fetch v15 has moved it into `replica_state`.
            replica_id: self.node_id,
            replica_state: ReplicaState {
                replica_id: self.node_id,
                replica_epoch: self.broker_epoch,
            },
            max_wait_ms: left.map_or(max, |left| left.min(max)),
            min_bytes: config.replica_fetch_min_bytes(),
            max_bytes: config.replica_fetch_response_max_bytes(),
            session_id: content.session_id,
            session_epoch: content.session_epoch,
            topics,
            forgotten_topics_data: forgotten(content.forget),
            ..FetchRequest::default()
        }
    }

    /// Asks for the start or end offsets of logs. ListOffsets identifies topics by name.
    pub fn offsets(self, partitions: &[(CompactString, PartitionId, LeaderEpoch)], at: i64) -> ListOffsetsRequest {
        let mut topics: Vec<ListOffsetsTopic> = Vec::new();
        for (name, index, leader_epoch) in partitions {
            let partition = ListOffsetsPartition {
                partition_index: *index,
                current_leader_epoch: *leader_epoch,
                timestamp: at,
            };
            match topics.last_mut().filter(|last| last.name == *name) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(ListOffsetsTopic {
                    name: name.clone(),
                    partitions: vec![partition],
                }),
            }
        }
        ListOffsetsRequest {
            replica_id: self.node_id,
            topics,
            ..ListOffsetsRequest::default()
        }
    }
}

/// An offset that no log reaches. A leader that serves, Kafka's too, responds with OFFSET_OUT_OF_RANGE and does not
/// count the fetch as progress.
const OUT_OF_RANGE: Offset = Offset::MAX;

/// The entry for one partition. The fetch offset also tells the leader how far this replica has come.
fn partition(index: PartitionId, asked: RequestedPartition, max_bytes: i32) -> FetchPartition {
    let RequestedPartition { leader_epoch, progress } = asked;
    if progress.readiness != Readiness::Ready {
        let report = match progress.readiness {
            Readiness::Reports(report) => report,
            _ => LogReport::Unconfirmed,
        };
        // If it requested the end of its log, this replica could join the ISR, be elected, and then bring back records
        // that must be truncated, or lack those before its start. After a report, it must first learn that the
        // leader serves, because it stays electable for a handover until then.
        return FetchPartition {
            partition: index,
            current_leader_epoch: leader_epoch,
            fetch_offset: OUT_OF_RANGE,
            // The leader then tells where this epoch ends. No other replica could repair records that have diverged.
            last_fetched_epoch: if progress.readiness == Readiness::AwaitsReplay {
                progress.last_epoch
            } else {
                -1
            },
            ottla_follower_log: Some(report.encode()),
            partition_max_bytes: max_bytes,
            ..FetchPartition::default()
        };
    }
    FetchPartition {
        partition: index,
        current_leader_epoch: leader_epoch,
        fetch_offset: progress.end,
        last_fetched_epoch: progress.last_epoch,
        log_start_offset: progress.log_start,
        partition_max_bytes: max_bytes,
        high_watermark: progress.high_watermark,
        ..FetchPartition::default()
    }
}

/// The partitions that leave the session. Neighbours of the same topic share an entry.
fn forgotten(keys: Vec<PartitionKey>) -> Vec<ForgottenTopic> {
    let mut topics: Vec<ForgottenTopic> = Vec::new();
    for (topic_id, index) in keys {
        match topics.last_mut().filter(|last| last.topic_id == topic_id) {
            Some(last) => last.partitions.push(index),
            None => topics.push(ForgottenTopic {
                topic_id,
                partitions: vec![index],
                ..ForgottenTopic::default()
            }),
        }
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::follower::FollowerProgress;

    #[test]
    fn a_replica_that_is_damaged_or_reports_claims_no_records_in_kafkas_fields() {
        let empty = LogReport::Empty { end: 7 };
        let longer = LogReport::Reaches {
            end: 20,
            last_epoch: 2,
            has_leaders_records: true,
            overruled_offsets: 1,
        };
        for (readiness, offset, epoch, sent) in [
            (Readiness::Ready, 7, 3, None),
            (Readiness::Reports(empty), OUT_OF_RANGE, -1, Some(empty)),
            (Readiness::Reports(longer), OUT_OF_RANGE, -1, Some(longer)),
            (Readiness::ToBeCut, OUT_OF_RANGE, -1, Some(LogReport::Unconfirmed)),
            (
                Readiness::StartUnchecked,
                OUT_OF_RANGE,
                -1,
                Some(LogReport::Unconfirmed),
            ),
            (Readiness::AwaitsReplay, OUT_OF_RANGE, 3, Some(LogReport::Unconfirmed)),
        ] {
            let progress = FollowerProgress {
                end: 7,
                last_epoch: 3,
                log_start: 0,
                high_watermark: 5,
                readiness,
            };
            let asked = RequestedPartition {
                leader_epoch: 4,
                progress,
            };
            let partition = partition(0, asked, 1);
            assert_eq!((partition.fetch_offset, partition.last_fetched_epoch), (offset, epoch));
            assert_eq!(
                partition.ottla_follower_log.map(|log| LogReport::decode(&log).unwrap()),
                sent
            );
        }
    }
}
