use super::*;
use crate::quorum::metadata_log::{MetadataLog, MetadataRead};
use crate::quorum::testing::{DIRECTORY, Folder, change, change_record, config, identity};
use ottla_base::clock::ManualClock;
use ottla_base::record::control::ControlType;
use ottla_base::system;
use ottla_decisions::controller::{Caller, MAX_RECORDS_PER_COMMAND};
use ottla_decisions::metadata::feature;
use ottla_decisions::raft::entries::{Entry, each_batch};
use ottla_decisions::raft::snapshot::{SnapshotId, read_snapshot};
use ottla_schema::Message;
use ottla_schema::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_schema::no_op_record::NoOpRecord;
use ottla_schema::remove_topic_record::RemoveTopicRecord;
use ottla_schema::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_schema::voters_record::VotersRecord;
use ottla_schema::wire::Reader;

fn sign_of_life(_: &Controller, _: &mut Moment<'_>) -> Outcome<()> {
    Outcome::of(vec![NoOpRecord::default().into()], ())
}

#[tokio::test]
async fn a_new_cluster_starts_with_the_same_metadata_records_as_in_kafka() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]);
    // The first batch has LEADER_CHANGE, KRAFT_VERSION and KRAFT_VOTERS. Then follow a transaction's begin, two
    // features, `min.insync.replicas`, and its end.
    assert_eq!(quorum.handle().status().high_watermark, 8);
    assert_eq!(quorum.handle().status().kraft_version, 1);
    quorum.stop().await.unwrap();
    let state = std::fs::read_to_string(folder.metadata().join("quorum-state")).unwrap();
    assert_eq!(
        state,
        "{\"leaderId\":1,\"leaderEpoch\":1,\"votedId\":-1,\"votedDirectoryId\":\"AAAAAAAAAAAAAAAAAAAAAA\",\
         \"data_version\":1}"
    );
    let quorum = folder.start(&[]);
    let status = quorum.handle().status();
    assert_eq!(
        (status.high_watermark, status.leader_epoch),
        (9, 2),
        "one more LEADER_CHANGE and nothing else"
    );
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn acknowledged_metadata_changes_survive_a_crash() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[("metadata.max.idle.interval.ms", "0")]);
    let handle = quorum.handle();
    let submits: Vec<_> = (0..50)
        .map(|_| {
            let handle = handle.clone();
            system::spawn(async move { handle.submit(change).await.unwrap() })
        })
        .collect();
    for submit in submits {
        let done = submit.await.unwrap();
        assert_eq!(done.reply, done.offset);
        assert!(handle.status().high_watermark > done.offset);
    }
    let end = handle.status().log_end;
    // A drop without `stop` is like a killed process.
    drop(quorum);
    let opened = folder.open().unwrap();
    assert_eq!(opened.replay.image().offset, end - 1);
    assert_eq!(opened.store.epoch(), 2);
}

#[tokio::test]
async fn a_stopped_controller_rejects_commands() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]);
    let handle = quorum.handle();
    quorum.stop().await.unwrap();
    assert_eq!(handle.submit(change).await.unwrap_err(), Undecided::Stopped);
}

#[tokio::test]
async fn metadata_records_that_contradict_the_log_stop_the_quorum_and_are_not_written() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]);
    let handle = quorum.handle();
    let contradiction = |_: &Controller, _: &mut Moment<'_>| {
        Outcome::of(
            vec![
                RemoveTopicRecord {
                    topic_id: Uuid([9; 16]),
                }
                .into(),
            ],
            (),
        )
    };
    assert_eq!(handle.submit(contradiction).await.unwrap_err(), Undecided::Stopped);
    assert_eq!(handle.submit(change).await.unwrap_err(), Undecided::Stopped);
    drop(quorum);
    assert!(folder.open().is_ok());
}

#[tokio::test]
async fn an_observer_far_behind_gets_the_metadata_image_and_others_get_batches() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]);
    let handle = quorum.handle();
    let first = handle.submit(change).await.unwrap().offset;
    handle.submit(change).await.unwrap();
    assert!(matches!(handle.read(0), MetadataRead::Snapshot(image) if image.offset == first + 1));
    let MetadataRead::Batches(batches) = handle.read(first + 1) else {
        panic!("a batch was to come")
    };
    assert_eq!(
        batches.iter().map(|batch| batch.base_offset).collect::<Vec<_>>(),
        [first + 1]
    );
    assert!(matches!(handle.read(first + 2), MetadataRead::Batches(none) if none.is_empty()));
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn the_records_of_a_large_command_are_split_into_several_batches() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]);
    let handle = quorum.handle();
    let many = |_: &Controller, _: &mut Moment<'_>| Outcome::of(vec![change_record(); MAX_RECORDS_PER_COMMAND + 5], ());
    let from = handle.status().log_end;
    handle.submit(many).await.unwrap();
    let second = from + MAX_RECORDS_PER_COMMAND as Offset;
    let MetadataRead::Batches(batches) = handle.read(second) else {
        panic!("a batch was to come")
    };
    let found: Vec<_> = batches
        .iter()
        .map(|batch| (batch.base_offset, batch.records.len()))
        .collect();
    assert_eq!(found, [(second, 5)]);
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn a_snapshot_and_later_records_restore_the_same_metadata_image() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[
        ("metadata.log.max.record.bytes.between.snapshots", "1"),
        // No no-op records, so that the offsets do not depend on the speed of the test.
        ("metadata.max.idle.interval.ms", "0"),
    ]);
    let handle = quorum.handle();
    let topic = CreatableTopic {
        name: "a".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        ..Default::default()
    };
    let create = handle.submit(move |controller, moment| controller.create_topics(moment, &Caller::any(7), &request));
    assert_eq!(
        create.await.unwrap().reply.topics[0].error_code,
        38,
        "there is no broker yet"
    );
    handle.0.take_snapshot();
    let image = handle.0.lock().committed.clone();
    handle.submit(sign_of_life).await.unwrap();
    quorum.stop().await.unwrap();
    let snapshot = crate::quorum::snapshots::find(&folder.metadata())
        .unwrap()
        .pop_last()
        .unwrap();
    assert!(snapshot.end_offset > image.offset);
    let opened = folder.open().unwrap();
    let mut replayed = opened.replay.image().clone();
    assert_eq!(replayed.offset, image.offset + 1);
    replayed.offset = image.offset;
    assert_eq!(replayed, *image);
}

/// Upgrades kraft.version. Returns the last offset that the reply depends on.
async fn upgrade(handle: &QuorumHandle) -> Offset {
    let update = FeatureUpdateKey {
        feature: feature::KRAFT_VERSION.into(),
        max_version_level: 1,
        upgrade_type: 1,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest {
        feature_updates: vec![update],
        ..Default::default()
    };
    let done = handle.submit(move |controller, _| controller.update_features(&Caller::any(2), &request));
    let Done { reply, offset } = done.await.unwrap();
    assert_eq!((reply.error_code, reply.error_message), (0, None));
    offset
}

fn known(handle: &QuorumHandle) -> (i16, Uuid) {
    let status = handle.status();
    assert_eq!(handle.kraft_version(), status.kraft_version);
    (status.kraft_version, status.voter_directory)
}

/// The `data_version` in `quorum-state`.
fn state_version(folder: &Folder) -> i32 {
    let state = crate::quorum::snapshots::read_quorum_state(&folder.metadata()).unwrap();
    i32::from(state.unwrap().voters.is_none())
}

const FIXED: (&str, &str) = ("controller.quorum.voters", "1@localhost:9093");

#[tokio::test]
async fn upgrading_kraft_version_writes_the_same_voter_records_as_kafka() {
    let folder = Folder::formatted_for(None);
    let quorum = folder.start(&[FIXED]);
    let handle = quorum.handle();
    assert_eq!(known(&handle), (0, Uuid::ZERO));
    let before = handle.status().log_end;
    assert_eq!(
        upgrade(&handle).await,
        before + 1,
        "two control records; what follows only says that the controller lives"
    );
    assert_eq!(known(&handle), (1, DIRECTORY));
    assert_eq!(upgrade(&handle).await, before + 1, "it has been upgraded");
    // The records that Apache Kafka 4.3.1 writes, except for the directory id and the address.
    let mut found = Vec::new();
    let log = std::fs::read(folder.metadata().join("00000000000000000000.log")).unwrap();
    each_batch(&log, |entries| found.push(entries)).unwrap();
    let batch = found.iter().find(|entries| entries[0].offset == before).unwrap();
    let records: Vec<_> = batch
        .iter()
        .map(|entry| (entry.control, entry.value.to_vec()))
        .collect();
    let mut voters = vec![0, 0, 2, 0, 0, 0, 1];
    voters.extend(DIRECTORY.0);
    voters.extend(b"\x02\x0bCONTROLLER\x0alocalhost");
    voters.extend(9093u16.to_be_bytes());
    voters.extend([0, 0, 0, 0, 1, 0, 0, 0]);
    let expected = [
        (Some(Some(ControlType::KraftVersion)), vec![0, 0, 0, 1, 0]),
        (Some(Some(ControlType::KraftVoters)), voters),
    ];
    assert_eq!(records, expected);
    assert_eq!(state_version(&folder), 0, "the epoch is still the old one");
    // A drop without `stop` is like a killed process.
    drop(quorum);
    for configured in [&[FIXED][..], &[]] {
        let quorum = folder.start(configured);
        assert_eq!(known(&quorum.handle()), (1, DIRECTORY), "{configured:?}");
        assert_eq!(state_version(&folder), 1);
        quorum.stop().await.unwrap();
    }
}

#[tokio::test]
async fn snapshots_contain_the_voters_only_after_the_kraft_version_upgrade() {
    let folder = Folder::formatted_for(None);
    let quorum = folder.start(&[FIXED]);
    let handle = quorum.handle();
    let voters = || {
        handle.0.take_snapshot();
        let id = handle.0.store.latest_snapshot().unwrap();
        let bytes = crate::quorum::snapshots::read(&folder.metadata(), id).unwrap();
        read_snapshot(&bytes, |_| {}).unwrap().voters
    };
    assert_eq!(voters(), None);
    let image = handle.committed_image();
    upgrade(&handle).await;
    assert!(voters().is_some());
    handle.0.store.take_snapshot(&image, 0, 0).unwrap();
    let id = SnapshotId {
        end_offset: image.offset + 1,
        epoch: image.epoch,
    };
    let bytes = crate::quorum::snapshots::read(&folder.metadata(), id).unwrap();
    assert_eq!(
        read_snapshot(&bytes, |_| {}).unwrap().voters,
        None,
        "of an image from before"
    );
    quorum.stop().await.unwrap();
    // Only the snapshot is left.
    for file in ["00000000000000000000.log", "leader-epoch-checkpoint"] {
        std::fs::remove_file(folder.metadata().join(file)).unwrap();
    }
    let quorum = folder.start(&[FIXED]);
    assert_eq!(known(&quorum.handle()), (1, DIRECTORY));
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn an_idle_controller_writes_no_op_records() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[("metadata.max.idle.interval.ms", "1")]);
    let mut end = quorum.handle().0.high_watermark.subscribe();
    for _ in 0..3 {
        end.changed().await.unwrap();
    }
    let written = *end.borrow();
    quorum.stop().await.unwrap();
    assert!(folder.open().unwrap().replay.image().offset + 1 >= written);
}

/// The control records of the latest epoch, with the voters in them.
fn epoch_begins_with(folder: &Folder) -> (Vec<Option<ControlType>>, Option<VotersRecord>) {
    let log = std::fs::read(folder.metadata().join("00000000000000000000.log")).unwrap();
    let mut found = Vec::new();
    each_batch(&log, |entries| found.push(entries)).unwrap();
    let begins = |entries: &Vec<Entry>| entries[0].control == Some(Some(ControlType::LeaderChange));
    let latest = found.into_iter().rfind(begins).unwrap();
    let is_voters = |entry: &&Entry| entry.control == Some(Some(ControlType::KraftVoters));
    let voters = latest.iter().find(is_voters).map(|entry| entry.value.clone());
    let voters = voters.map(|value| VotersRecord::decode(&mut Reader::new(value), 0).unwrap());
    (latest.iter().filter_map(|entry| entry.control).collect(), voters)
}

#[tokio::test]
async fn a_new_leader_writes_voter_records_only_if_its_endpoint_has_changed() {
    use ControlType::*;
    let folder = Folder::formatted();
    for (port, expected) in [
        (9093, vec![Some(LeaderChange), Some(KraftVersion), Some(KraftVoters)]),
        (9093, vec![Some(LeaderChange)]),
        (9095, vec![Some(LeaderChange), Some(KraftVersion), Some(KraftVoters)]),
        (9095, vec![Some(LeaderChange)]),
    ] {
        let mut identity = identity();
        identity.endpoints[0].port = port;
        let clock = Arc::new(ManualClock::at(1_000));
        let quorum = Quorum::start(folder.open().unwrap(), identity, &config(&[]), clock).unwrap();
        quorum.stop().await.unwrap();
        let (records, voters) = epoch_begins_with(&folder);
        assert_eq!(records, expected, "{port}");
        let told = voters.map(|record| (record.voters.len(), record.voters[0].endpoints[0].port));
        assert_eq!(told, (expected.len() > 1).then_some((1, port)));
    }
}

#[tokio::test]
async fn followers_are_woken_for_metadata_changes_but_not_for_no_op_records() {
    let folder = Folder::formatted_for(None);
    let quorum = folder.start(&[FIXED]);
    let handle = quorum.handle();
    let mut news = handle.news();
    for _ in 0..SIGNS_PER_FLUSH {
        let status = handle.status();
        assert_eq!(status.log_end, status.high_watermark, "nobody lags");
        handle.submit(sign_of_life).await.unwrap();
    }
    let mut end = handle.0.high_watermark.subscribe();
    end.wait_for(|end| *end > *news.borrow()).await.unwrap();
    assert!(!news.has_changed().unwrap());
    upgrade(&handle).await;
    news.changed().await.unwrap();
    quorum.stop().await.unwrap();
}
