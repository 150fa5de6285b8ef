use crate::metadata::{Image, MetadataRecord, Replay};
use crate::transaction::delivery::{Delivery, MarkerDelivery, Source, request};
use crate::transaction::testing::Driver;
use crate::transaction::{Command, Marker, Producer, SHARED_EPOCH};
use ottla_messages::partition_record::PartitionRecord;
use ottla_messages::remove_topic_record::RemoveTopicRecord;
use ottla_messages::topic_record::TopicRecord;
use ottla_messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult, WriteTxnMarkersResponse,
};
use ottla_types::{ErrorCode, NodeId, PartitionId, ProducerId, Uuid};

const TOPIC: Uuid = Uuid([7; 16]);
const NOBODY: NodeId = -1;

/// Topic `t`, with one partition for each of these leaders.
fn cluster(leaders: &[NodeId]) -> Replay {
    let mut replay = Replay::new(Image::default());
    let mut write = |offset, record: MetadataRecord| replay.apply(offset, 1, &record).unwrap();
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: TOPIC,
    };
    write(0, topic.into());
    for (index, leader) in (0..).zip(leaders) {
        let partition = PartitionRecord {
            partition_id: index,
            topic_id: TOPIC,
            replicas: vec![1, 2],
            isr: vec![1, 2],
            leader: *leader,
            ..PartitionRecord::default()
        };
        write(1 + i64::from(index), partition.into());
    }
    replay
}

fn source(round: u64) -> Source {
    Source {
        partition: 3,
        epoch: 5,
        round,
    }
}

fn marker(producer: ProducerId, partitions: &[PartitionId]) -> Marker {
    Marker {
        transactional_id: "x".into(),
        producer: Producer { id: producer, epoch: 0 },
        decided: 1,
        commit: true,
        version: 2,
        partitions: partitions.iter().map(|index| ("t".into(), *index)).collect(),
    }
}

/// A response with the error that `error` returns for each partition.
fn answer(deliveries: &[MarkerDelivery], error: impl Fn(PartitionId) -> ErrorCode) -> Option<WriteTxnMarkersResponse> {
    let markers = request(deliveries)
        .markers
        .into_iter()
        .map(|marker| WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: marker
                .topics
                .into_iter()
                .map(|topic| WritableTxnMarkerTopicResult {
                    name: topic.name,
                    partitions: topic
                        .partition_indexes
                        .into_iter()
                        .map(|partition_index| WritableTxnMarkerPartitionResult {
                            partition_index,
                            error_code: error(partition_index).code(),
                        })
                        .collect(),
                })
                .collect(),
        });
    Some(WriteTxnMarkersResponse {
        markers: markers.collect(),
    })
}

fn told(delivery: &mut Delivery) -> Vec<PartitionId> {
    let told = delivery.take_results();
    let all = told.into_values().flatten().flat_map(|told| told.partitions);
    all.map(|(_, index)| index).collect()
}

#[test]
fn markers_are_sent_to_partition_leaders_and_retried_after_errors() {
    let mut cluster = cluster(&[1, 2, 1, NOBODY]);
    let mut delivery = Delivery::default();
    delivery.add(cluster.image(), source(1), vec![marker(9, &[0, 1, 2, 3, 4])]);
    assert_eq!(told(&mut delivery), [4], "there is no such partition");
    let (first, to_first) = delivery.take_next().unwrap();
    let (second, to_second) = delivery.take_next().unwrap();
    assert_eq!((first, second), (1, 2));
    assert!(
        delivery.take_next().is_none(),
        "each broker is asked one thing at a time"
    );
    let asked = request(&to_first);
    let topics = &asked.markers[0].topics;
    assert_eq!((topics.len(), &topics[0].partition_indexes[..]), (1, &[0, 2][..]));
    assert_eq!(
        (asked.markers[0].coordinator_epoch, asked.markers[0].transaction_version),
        (5, 2)
    );
    let heard = answer(&to_first, |index| match index {
        0 => ErrorCode::None,
        _ => ErrorCode::NotLeaderOrFollower,
    });
    delivery.answered(1, to_first, heard);
    delivery.answered(2, to_second, None);
    assert_eq!(told(&mut delivery), [0]);
    assert!(delivery.take_next().is_none() && delivery.has_later());

    // Broker 2 now leads all remaining partitions, including the one that had no leader.
    for index in [1, 2, 3] {
        let change = PartitionRecord {
            partition_id: index,
            topic_id: TOPIC,
            replicas: vec![1, 2],
            isr: vec![2],
            leader: 2,
            leader_epoch: 1,
            ..PartitionRecord::default()
        };
        cluster.apply(10 + i64::from(index), 1, &change.into()).unwrap();
    }
    delivery.try_again(cluster.image());
    // A response lists its results by producer id, so a request contains each producer only once.
    let mut heard = Vec::new();
    while let Some((broker, deliveries)) = delivery.take_next() {
        assert_eq!((broker, deliveries.len()), (2, 1));
        let answer = answer(&deliveries, |_| ErrorCode::None);
        delivery.answered(broker, deliveries, answer);
        heard.extend(told(&mut delivery));
    }
    heard.sort_unstable();
    assert_eq!(heard, [1, 2, 3]);
    assert!(!delivery.has_later());
}

#[test]
fn markers_for_deleted_topics_or_from_former_coordinators_are_dropped() {
    let mut cluster = cluster(&[1, NOBODY]);
    let mut delivery = Delivery::default();
    delivery.add(cluster.image(), source(1), vec![marker(9, &[0, 1])]);
    let (_, deliveries) = delivery.take_next().unwrap();
    // The coordinator has started a new round, and names all markers again.
    delivery.add(cluster.image(), source(2), vec![marker(9, &[0, 1])]);
    delivery.answered(1, deliveries, None);
    delivery.try_again(cluster.image());
    let (_, deliveries) = delivery.take_next().unwrap();
    assert_eq!(deliveries.len(), 1, "not twice");
    delivery.answered(1, deliveries, None);
    let removed = RemoveTopicRecord { topic_id: TOPIC };
    cluster.apply(20, 1, &removed.into()).unwrap();
    delivery.try_again(cluster.image());
    let mut gone = told(&mut delivery);
    gone.sort_unstable();
    assert_eq!(gone, [0, 1]);
    assert!(delivery.take_next().is_none() && !delivery.has_later());

    delivery.add(cluster.image(), source(2), vec![marker(9, &[0])]);
    delivery.add(cluster.image(), Source::none(3, 3), Vec::new());
    assert!(delivery.take_next().is_none());
}

#[test]
fn the_error_code_determines_whether_a_marker_is_sent_again() {
    for (error, knows) in [
        (ErrorCode::None, true),
        (ErrorCode::InvalidProducerEpoch, true),
        (ErrorCode::UnsupportedForMessageFormat, true),
        (ErrorCode::UnknownTopicOrPartition, false),
        (ErrorCode::NotEnoughReplicas, false),
        (ErrorCode::RequestTimedOut, false),
        (ErrorCode::TransactionCoordinatorFenced, false),
    ] {
        let cluster = cluster(&[1]);
        let mut delivery = Delivery::default();
        delivery.add(cluster.image(), source(1), vec![marker(9, &[0])]);
        let (_, deliveries) = delivery.take_next().unwrap();
        let answer = answer(&deliveries, |_| error);
        delivery.answered(1, deliveries, answer);
        assert_eq!(
            (told(&mut delivery).len() == 1, delivery.has_later()),
            (knows, !knows),
            "{error:?}"
        );
    }
}

#[test]
fn a_producer_continues_only_after_all_markers_of_its_last_transaction() {
    let cluster = cluster(&[1]);
    let mut driver = Driver::new();
    let mut delivery = Delivery::default();
    let producer = driver.begin("x", None).unwrap();
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.end("x", producer, true, SHARED_EPOCH).unwrap();
    let markers = driver.due(true);
    delivery.add(cluster.image(), source(driver.machine.round), markers);
    let (_, first) = delivery.take_next().unwrap();
    // While the marker is being sent, the coordinator restarts and wants it to be sent again.
    driver.reload();
    let markers = driver.due(true);
    delivery.add(cluster.image(), source(driver.machine.round), markers);
    let heard = answer(&first, |_| ErrorCode::None);
    delivery.answered(1, first, heard);
    for told in delivery.take_results().into_values() {
        driver.run(Command::MarkersWritten(told.into()));
    }
    assert_eq!(
        driver.state("x"),
        "PrepareCommit",
        "or what is still to be told ends his next transaction, which has the same epoch"
    );
    let (_, second) = delivery.take_next().unwrap();
    let heard = answer(&second, |_| ErrorCode::None);
    delivery.answered(1, second, heard);
    for told in delivery.take_results().into_values() {
        driver.run(Command::MarkersWritten(told.into()));
    }
    assert_eq!(driver.state("x"), "CompleteCommit");
    assert!(delivery.take_next().is_none());
}
