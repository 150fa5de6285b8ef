//! Decides which transaction markers to send next: each to the leader of its partition, with one request per broker at
//! a time.
//!
//! If a broker does not accept a marker, it is sent again, perhaps to a new leader. A partition without a leader has
//! to wait. A deleted partition needs no marker.
//!
//! The messenger calls `add` with new markers, `take_next` for a request to send, `answered` with its response, and
//! `take_results` for the results to report to the coordinators.

use crate::metadata::Image;
use crate::transaction::{Marker, MarkersWritten};
use compact_str::CompactString;
use ottla_messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use ottla_messages::write_txn_markers_response::WriteTxnMarkersResponse;
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, PartitionId, ProducerId};
use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

/// Maximum number of partitions in one WriteTxnMarkers request, not counting those of its last marker.
const MAX_PARTITIONS: usize = 10_000;

/// The coordinator that has decided the outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    /// Partition of `__transaction_state`.
    pub partition: PartitionId,
    /// Leader epoch of that partition. Markers carry it as the coordinator epoch, so that brokers can refuse those of a
    /// replaced coordinator.
    pub epoch: LeaderEpoch,
    /// Increases when the messenger asks for all unconfirmed markers again.
    pub round: u64,
}

impl Source {
    /// Used when another broker has become the coordinator for this partition of `__transaction_state`, and sends the
    /// markers.
    pub fn none(partition: PartitionId, round: u64) -> Source {
        Source {
            partition,
            epoch: -1,
            round,
        }
    }
}

/// The marker of one transaction for the partitions that one broker leads. The caller passes the deliveries of a
/// request back to `Delivery::answered`.
#[derive(Clone, Debug)]
pub struct MarkerDelivery {
    source: Source,
    marker: Arc<Marker>,
    partitions: Vec<(CompactString, PartitionId)>,
}

/// Markers for one broker.
#[derive(Default)]
struct Line {
    waiting: VecDeque<MarkerDelivery>,
    /// Whether a request to this broker is in flight.
    has_request_in_flight: bool,
}

/// All markers that are waiting or being sent.
#[derive(Default)]
pub struct Delivery {
    lines: BTreeMap<NodeId, Line>,
    /// Markers to try again later, for example because their partition has no leader.
    later: Vec<MarkerDelivery>,
    /// The current round of each partition of `__transaction_state`. Markers of other rounds are dropped.
    rounds: HashMap<PartitionId, u64>,
    /// Results that have not been reported to the coordinators yet, by partition of `__transaction_state`.
    results: BTreeMap<PartitionId, Vec<MarkersWritten>>,
}

impl Delivery {
    /// Queues markers for the leaders of their partitions. A new round first drops the waiting markers of the same
    /// coordinator, because it hands them all out again.
    pub fn add(&mut self, image: &Image, source: Source, markers: Vec<Marker>) {
        let round = self.rounds.entry(source.partition).or_default();
        if *round != source.round {
            *round = source.round;
            let is_current = |marker_delivery: &MarkerDelivery| marker_delivery.source.partition != source.partition;
            self.later.retain(is_current);
            self.lines.values_mut().for_each(|line| line.waiting.retain(is_current));
        }
        for mut marker in markers {
            let partitions = std::mem::take(&mut marker.partitions);
            let marker = Arc::new(marker);
            self.route(
                image,
                MarkerDelivery {
                    source,
                    marker,
                    partitions,
                },
            );
        }
    }

    /// Queues each partition's marker for the partition's current leader. A partition that no longer exists counts as
    /// done.
    fn route(&mut self, image: &Image, marker_delivery: MarkerDelivery) {
        let MarkerDelivery {
            source,
            marker,
            partitions,
        } = marker_delivery;
        if self.rounds.get(&source.partition) != Some(&source.round) {
            return;
        }
        let mut by_leader: BTreeMap<Option<NodeId>, Vec<_>> = BTreeMap::new();
        let mut gone = Vec::new();
        for (topic, index) in partitions {
            let known = image.topic(&topic).and_then(|known| known.partition(index));
            match known {
                Some(known) => {
                    let leader = (known.leader >= 0).then_some(known.leader);
                    by_leader.entry(leader).or_default().push((topic, index));
                }
                None => gone.push((topic, index)),
            }
        }
        for (leader, partitions) in by_leader {
            let marker_delivery = MarkerDelivery {
                source,
                marker: marker.clone(),
                partitions,
            };
            match leader {
                Some(leader) => self.lines.entry(leader).or_default().waiting.push_back(marker_delivery),
                None => self.later.push(marker_delivery),
            }
        }
        self.mark_written(source, &marker, gone);
    }

    /// Notes that these partitions need no marker any more, for the next `take_results`.
    fn mark_written(&mut self, source: Source, marker: &Marker, partitions: Vec<(CompactString, PartitionId)>) {
        if !partitions.is_empty() {
            self.results.entry(source.partition).or_default().push(MarkersWritten {
                transactional_id: marker.transactional_id.clone(),
                producer: marker.producer,
                decided: marker.decided,
                round: source.round,
                partitions,
            });
        }
    }

    /// Whether markers are waiting for another attempt.
    pub fn has_later(&self) -> bool {
        !self.later.is_empty()
    }

    /// Tries all postponed markers again, with the current leaders.
    pub fn try_again(&mut self, image: &Image) {
        let later = std::mem::take(&mut self.later);
        later
            .into_iter()
            .for_each(|marker_delivery| self.route(image, marker_delivery));
    }

    /// Returns the next request, for a broker that has none in flight.
    pub fn take_next(&mut self) -> Option<(NodeId, Vec<MarkerDelivery>)> {
        let mut lines = self.lines.iter_mut();
        let (broker, line) = lines.find(|(_, line)| !line.has_request_in_flight && !line.waiting.is_empty())?;
        line.has_request_in_flight = true;
        // The response lists results by producer id, so a request may contain each producer only once.
        let mut producers = HashSet::new();
        let mut size = 0;
        let mut deliveries = Vec::new();
        let mut left = VecDeque::new();
        while size < MAX_PARTITIONS
            && let Some(marker_delivery) = line.waiting.pop_front()
        {
            if producers.insert(marker_delivery.marker.producer.id) {
                size += marker_delivery.partitions.len();
                deliveries.push(marker_delivery);
            } else {
                left.push_back(marker_delivery);
            }
        }
        left.append(&mut line.waiting);
        line.waiting = left;
        Some((*broker, deliveries))
    }

    /// Handles a broker's response, or `None` if there was none. Partitions that the broker has not confirmed are
    /// postponed until `try_again`.
    pub fn answered(
        &mut self,
        broker: NodeId,
        deliveries: Vec<MarkerDelivery>,
        answer: Option<WriteTxnMarkersResponse>,
    ) {
        if let Some(line) = self.lines.get_mut(&broker) {
            line.has_request_in_flight = false;
            // The broker may be dead, so the markers that waited for it look for their leaders again, too.
            if answer.is_none() {
                self.later.extend(line.waiting.drain(..));
            }
        }
        let errors = answer.map(errors_of).unwrap_or_default();
        for marker_delivery in deliveries {
            let of_producer = errors.get(&marker_delivery.marker.producer.id);
            let knows = |(topic, index): &(CompactString, PartitionId)| {
                let error = of_producer.and_then(|errors| errors.get(topic)?.get(index));
                error.is_some_and(|error| is_final_result(*error))
            };
            let (known, unknown): (Vec<_>, Vec<_>) = marker_delivery.partitions.into_iter().partition(knows);
            self.mark_written(marker_delivery.source, &marker_delivery.marker, known);
            if !unknown.is_empty() {
                self.later.push(MarkerDelivery {
                    partitions: unknown,
                    ..marker_delivery
                });
            }
        }
    }

    /// Results for the coordinators, by partition of `__transaction_state`.
    pub fn take_results(&mut self) -> BTreeMap<PartitionId, Vec<MarkersWritten>> {
        std::mem::take(&mut self.results)
    }
}

/// The error codes of a WriteTxnMarkers response, by producer, topic and partition.
type Errors = HashMap<ProducerId, HashMap<CompactString, HashMap<PartitionId, ErrorCode>>>;

fn errors_of(answer: WriteTxnMarkersResponse) -> Errors {
    let mut errors = Errors::new();
    for marker in answer.markers {
        let of_producer = errors.entry(marker.producer_id).or_default();
        for topic in marker.topics {
            let partitions = topic.partitions.iter();
            let partitions =
                partitions.map(|partition| (partition.partition_index, ErrorCode::from_code(partition.error_code)));
            of_producer.entry(topic.name).or_default().extend(partitions);
        }
    }
    errors
}

/// Whether a partition that answered with this code needs no further attempt.
fn is_final_result(error: ErrorCode) -> bool {
    match error {
        ErrorCode::None => true,
        // The producer already writes to this partition with a later epoch, which it gets only after this marker was
        // written.
        ErrorCode::InvalidProducerEpoch => true,
        // The partition's format does not support transactions, so it has no records of one.
        ErrorCode::UnsupportedForMessageFormat | ErrorCode::UnsupportedVersion => true,
        _ => false,
    }
}

/// Builds the WriteTxnMarkers request for the deliveries that `take_next` returned.
pub fn request(deliveries: &[MarkerDelivery]) -> WriteTxnMarkersRequest {
    let markers = deliveries.iter().map(|marker_delivery| {
        let mut topics: Vec<WritableTxnMarkerTopic> = Vec::new();
        for (name, index) in &marker_delivery.partitions {
            match topics.last_mut() {
                Some(topic) if topic.name == *name => topic.partition_indexes.push(*index),
                _ => topics.push(WritableTxnMarkerTopic {
                    name: name.clone(),
                    partition_indexes: vec![*index],
                }),
            }
        }
        let marker = &marker_delivery.marker;
        WritableTxnMarker {
            producer_id: marker.producer.id,
            producer_epoch: marker.producer.epoch,
            transaction_result: marker.commit,
            topics,
            coordinator_epoch: marker_delivery.source.epoch,
            transaction_version: i8::try_from(marker.version).unwrap_or(i8::MAX),
        }
    });
    WriteTxnMarkersRequest {
        markers: markers.collect(),
    }
}
