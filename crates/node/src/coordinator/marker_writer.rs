//! Writes transaction markers into the partitions that this broker leads, for a transaction coordinator on this or on
//! another broker.

use crate::coordinator::Host;
use crate::coordinator::groups::GroupCoordinators;
use crate::replication::in_sync::Uncommitted;
use crate::replication::partition::Partition;
use crate::replication::transactions::{MarkerRequest, Proof};
use compact_str::CompactString;
use ottla_decisions::metadata::Image;
use ottla_messages::write_txn_markers_request::{WritableTxnMarker, WriteTxnMarkersRequest};
use ottla_messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult, WriteTxnMarkersResponse,
};
use ottla_system::Instant;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, PartitionId, ProducerId};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout_at;

/// No marker of a request is written later than this. It is short, because a coordinator repeats its request at once if
/// the connection breaks.
const HELD_UP: Duration = Duration::from_secs(1);

/// Writes transaction markers on this broker.
pub struct MarkerWriter {
    pub host: Host,
    pub groups: Arc<GroupCoordinators>,
}

impl MarkerWriter {
    /// Writes all markers first, then waits until all in-sync replicas have them.
    ///
    /// If a disk holds this up, the remaining markers are refused. Their coordinator may have sent them again
    /// meanwhile, so they could end the next transaction of the same epoch.
    pub async fn write(&self, request: WriteTxnMarkersRequest, proof: Proof) -> WriteTxnMarkersResponse {
        let image = self.host.published.image();
        let timeout = milliseconds((self.host.config)().request_timeout_ms());
        let began = Instant::now();
        let mut is_first = true;
        let mut is_late = || !std::mem::take(&mut is_first) && began.elapsed() >= HELD_UP.min(timeout);
        let append = |marker| self.append_all(&image, marker, proof, &mut is_late);
        let written: Vec<_> = request.markers.into_iter().map(append).collect();
        let deadline = Instant::now() + timeout;
        let mut ended = MarkerResults::new();
        for (producer_id, topics) in written {
            let of_producer = ended.entry(producer_id).or_default();
            for (topic, partitions) in topics {
                let of_topic = of_producer.entry(topic).or_default();
                for (index, written) in partitions {
                    let is_known = timeout_at(deadline, committed(written)).await;
                    let error = is_known.unwrap_or(Err(ErrorCode::RequestTimedOut)).err();
                    of_topic.insert(index, error.unwrap_or(ErrorCode::None));
                }
            }
        }
        encode(ended)
    }

    /// Writes a marker into its partitions, in the order of the request. A partition that is named several times gets
    /// only one marker.
    fn append_all(
        &self,
        image: &Image,
        marker: WritableTxnMarker,
        proof: Proof,
        mut is_late: impl FnMut() -> bool,
    ) -> (ProducerId, OfMarker) {
        let ending = MarkerRequest {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            coordinator_epoch: marker.coordinator_epoch,
            commit: marker.transaction_result,
            transaction_version: marker.transaction_version.into(),
            proof,
        };
        let mut seen = HashSet::new();
        let topics = marker.topics.into_iter().map(|topic| {
            let indexes = topic.partition_indexes.into_iter();
            let new = indexes.filter(|index| seen.insert((topic.name.clone(), *index)));
            let mut append = |index| {
                if is_late() {
                    return Err(ErrorCode::RequestTimedOut);
                }
                self.append(image, &ending, &topic.name, index)
            };
            let written = new.map(|index| (index, append(index))).collect();
            (topic.name, written)
        });
        (marker.producer_id, topics.collect())
    }

    /// Appends a marker to one partition, without waiting for the followers.
    fn append(&self, image: &Image, ending: &MarkerRequest, topic: &str, index: PartitionId) -> Written {
        let id = image.topic_id(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        // This is also the error if another broker leads the partition. The coordinator then looks for the leader
        // again.
        let partition = self.host.replicas.find(image, id, index);
        let partition = partition.map_err(|_| ErrorCode::UnknownTopicOrPartition)?;
        let uncommitted = if topic == self.groups.topic() {
            // The group coordinator has to learn whether the offsets in its partition were committed.
            self.groups.end_transaction(index, ending).map_err(of_partition)
        } else {
            let epoch = partition.role().leader_epoch;
            let ended = partition.end_transaction(ending, epoch, self.host.clock.now());
            ended.map_err(|rejection| rejection.code)
        };
        Ok(uncommitted?.map(|uncommitted| (partition, uncommitted)))
    }
}

/// The response for a client that may not write markers.
pub fn denied(request: &WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let mut ended = MarkerResults::new();
    for marker in &request.markers {
        let of_producer = ended.entry(marker.producer_id).or_default();
        for topic in &marker.topics {
            let indexes = topic.partition_indexes.iter();
            let of_topic = of_producer.entry(topic.name.clone()).or_default();
            of_topic.extend(indexes.map(|index| (*index, ErrorCode::ClusterAuthorizationFailed)));
        }
    }
    encode(ended)
}

/// Results by producer. A producer with several markers gets one row in the response.
type MarkerResults = BTreeMap<ProducerId, BTreeMap<CompactString, BTreeMap<PartitionId, ErrorCode>>>;

fn encode(ended: MarkerResults) -> WriteTxnMarkersResponse {
    let partitions = |partitions: BTreeMap<PartitionId, ErrorCode>| {
        let partitions = partitions.into_iter();
        let partitions = partitions.map(|(partition_index, error)| WritableTxnMarkerPartitionResult {
            partition_index,
            error_code: error.code(),
        });
        partitions.collect()
    };
    let markers = ended.into_iter().map(|(producer_id, topics)| {
        let topics = topics.into_iter().map(|(name, found)| WritableTxnMarkerTopicResult {
            name,
            partitions: partitions(found),
        });
        WritableTxnMarkerResult {
            producer_id,
            topics: topics.collect(),
        }
    });
    WriteTxnMarkersResponse {
        markers: markers.collect(),
    }
}

/// The partition that a marker was written into, and what to wait for; `None` if there is nothing to wait for.
type Written = Result<Option<(Arc<Partition>, Uncommitted)>, ErrorCode>;

/// Waits until all in-sync replicas have a marker. The caller limits the time.
async fn committed(written: Written) -> Result<(), ErrorCode> {
    match written? {
        Some((partition, uncommitted)) => partition.committed(uncommitted).await,
        None => Ok(()),
    }
}

/// The results of one marker, by topic and partition.
type OfMarker = Vec<(CompactString, Vec<(PartitionId, Written)>)>;

/// Translates errors of the group coordinator into those that a transaction coordinator expects from a partition's
/// leader.
fn of_partition(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator => {
            ErrorCode::NotLeaderOrFollower
        }
        error => error,
    }
}
