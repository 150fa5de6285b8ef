use super::*;
use crate::quorum::metadata_log::{MetadataLog, MetadataRead};
use crate::quorum::testing::{DIRECTORY, Folder, change, change_record, committed_image, identity};
use ottla_decisions::controller::{Caller, MAX_RECORDS_PER_COMMAND};
use ottla_decisions::metadata::feature;
use ottla_decisions::raft::entries::{Entry, each_batch};
use ottla_decisions::raft::snapshot::read_snapshot;
use ottla_messages::Message;
use ottla_messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_messages::no_op_record::NoOpRecord;
use ottla_messages::remove_topic_record::RemoveTopicRecord;
use ottla_messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_messages::voters_record::VotersRecord;
use ottla_messages::wire::Reader;
use ottla_records::control::ControlType;
use ottla_system as system;
use ottla_types::Uuid;

fn empty_heartbeat(_: &Controller, _: &mut Moment<'_>) -> Outcome<()> {
    Outcome::of(vec![NoOpRecord::default().into()], ())
}

#[tokio::test]
async fn a_new_cluster_starts_with_the_same_metadata_records_as_in_kafka() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]).await;
    // The first batch has LEADER_CHANGE, KRAFT_VERSION and KRAFT_VOTERS. Then follow a transaction's begin, two
    // features, `min.insync.replicas`, and its end.
    assert_eq!(quorum.handle().status().committed, 8);
    assert_eq!(quorum.handle().status().kraft_version, 1);
    quorum.stop().await.unwrap();
    let state = std::fs::read_to_string(folder.metadata().join("quorum-state")).unwrap();
    assert_eq!(
        state,
        "{\"leaderId\":1,\"leaderEpoch\":1,\"votedId\":-1,\"votedDirectoryId\":\"AAAAAAAAAAAAAAAAAAAAAA\",\
         \"data_version\":1}"
    );
    let quorum = folder.start(&[]).await;
    let status = quorum.handle().status();
    assert_eq!(
        (status.committed, status.epoch),
        (9, 2),
        "one more LEADER_CHANGE and nothing else"
    );
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn acknowledged_metadata_changes_survive_a_crash() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[("metadata.max.idle.interval.ms", "0")]).await;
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
        assert!(handle.status().committed > done.offset);
    }
    let end = handle.status().log_end.offset;
    // A drop without `stop` is like a killed process.
    drop(quorum);
    assert_eq!(folder.image().offset, end - 1);
}

#[tokio::test]
async fn after_a_suspension_even_a_decision_without_changes_waits_for_a_new_record() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[("metadata.max.idle.interval.ms", "0")]).await;
    let handle = quorum.handle();
    let nothing = |_: &Controller, _: &mut Moment<'_>| Outcome::of(Vec::new(), ());
    let before = handle.submit(nothing).await.unwrap().offset;
    // As if the clock had noticed a suspension since the last decision.
    handle.0.controller_slot.permit().await.as_mut().unwrap().suspended_ms -= 1;
    for _ in 0..2 {
        assert_eq!(handle.submit(nothing).await.unwrap().offset, before + 1);
    }
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn a_stopped_controller_rejects_commands() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]).await;
    let handle = quorum.handle();
    quorum.stop().await.unwrap();
    assert_eq!(handle.submit(change).await.unwrap_err(), Undecided::Stopped);
}

#[tokio::test]
async fn metadata_records_that_contradict_the_log_stop_the_quorum_and_are_not_written() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]).await;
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
    assert!(folder.open(&[]).is_ok());
}

#[tokio::test]
async fn an_observer_far_behind_gets_the_metadata_image_and_others_get_batches() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]).await;
    let handle = quorum.handle();
    let first = handle.submit(change).await.unwrap().offset;
    handle.submit(change).await.unwrap();
    let MetadataRead::Batches(batches) = handle.read(first + 1) else {
        panic!("a batch was to come")
    };
    assert_eq!(
        batches.iter().map(|batch| batch.base_offset).collect::<Vec<_>>(),
        [first + 1]
    );
    assert!(matches!(handle.read(first + 2), MetadataRead::Batches(none) if none.is_empty()));
    let many = |_: &Controller, _: &mut Moment<'_>| Outcome::of(vec![change_record(); 2_000], ());
    let last = handle.submit(many).await.unwrap().offset;
    assert!(matches!(handle.read(first), MetadataRead::Snapshot(image) if image.offset == last));
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn the_records_of_a_large_command_are_split_into_several_batches() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[]).await;
    let handle = quorum.handle();
    let many = |_: &Controller, _: &mut Moment<'_>| Outcome::of(vec![change_record(); MAX_RECORDS_PER_COMMAND + 5], ());
    let from = handle.status().log_end.offset;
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
    let quorum = folder
        .start(&[
            ("metadata.log.max.record.bytes.between.snapshots", "1"),
            // No no-op records, so that the offsets do not depend on the speed of the test.
            ("metadata.max.idle.interval.ms", "0"),
        ])
        .await;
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
    let image = committed_image(&handle);
    handle.submit(empty_heartbeat).await.unwrap();
    quorum.stop().await.unwrap();
    let snapshot = crate::quorum::snapshots::find(&folder.metadata())
        .unwrap()
        .pop_last()
        .unwrap();
    assert!(snapshot.end_offset > 0);
    let mut replayed = folder.image();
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
    let core = handle.0.core.lock();
    (
        status.kraft_version,
        core.replica.voters().get(1).unwrap().voter_directory_id,
    )
}

/// The `data_version` in `quorum-state`.
fn state_version(folder: &Folder) -> i32 {
    let state = crate::quorum::snapshots::read_quorum_state(&folder.metadata()).unwrap();
    i32::from(state.unwrap().voters.is_none())
}

const QUIET: (&str, &str) = ("metadata.max.idle.interval.ms", "0");
const FIXED: (&str, &str) = ("controller.quorum.voters", "1@localhost:9093");

#[tokio::test]
async fn upgrading_kraft_version_writes_the_same_voter_records_as_kafka() {
    let folder = Folder::formatted_for(None);
    let quorum = folder.start(&[FIXED, QUIET]).await;
    let handle = quorum.handle();
    assert_eq!(known(&handle), (0, Uuid::ZERO));
    let before = handle.status().log_end.offset;
    assert_eq!(
        upgrade(&handle).await,
        before + 2,
        "two control records and a no-op record"
    );
    assert_eq!(known(&handle), (1, DIRECTORY));
    assert_eq!(upgrade(&handle).await, before + 3, "only a no-op record");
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
        let quorum = folder.start(configured).await;
        assert_eq!(known(&quorum.handle()), (1, DIRECTORY), "{configured:?}");
        assert_eq!(state_version(&folder), 1);
        quorum.stop().await.unwrap();
    }
}

#[tokio::test]
async fn snapshots_contain_the_voters_only_after_the_kraft_version_upgrade() {
    let folder = Folder::formatted_for(None);
    for is_upgraded in [false, true] {
        let quorum = folder.start(&[FIXED, QUIET]).await;
        if is_upgraded {
            upgrade(&quorum.handle()).await;
        }
        quorum.stop().await.unwrap();
        let store = folder
            .open(&[("metadata.log.max.record.bytes.between.snapshots", "1")])
            .unwrap()
            .store;
        store.commit(store.end_offset()).unwrap();
        let id = store.snapshot_if_due(1_000).unwrap().unwrap().id;
        let bytes = crate::quorum::snapshots::read(&folder.metadata(), id).unwrap();
        assert_eq!(read_snapshot(&bytes, |_| {}).unwrap().voters.is_some(), is_upgraded);
    }
    // Only the snapshot is left.
    for file in ["00000000000000000000.log", "leader-epoch-checkpoint"] {
        std::fs::remove_file(folder.metadata().join(file)).unwrap();
    }
    let quorum = folder.start(&[FIXED]).await;
    assert_eq!(known(&quorum.handle()), (1, DIRECTORY));
    quorum.stop().await.unwrap();
}

#[tokio::test]
async fn an_idle_controller_writes_no_op_records() {
    let folder = Folder::formatted();
    let quorum = folder.start(&[("metadata.max.idle.interval.ms", "1")]).await;
    let mut end = quorum.handle().commit_watch();
    for _ in 0..3 {
        end.changed().await.unwrap();
    }
    let written = *end.borrow();
    quorum.stop().await.unwrap();
    assert!(folder.image().offset + 1 >= written);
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
        let quorum = folder.start_as(identity, &[]).await;
        quorum.stop().await.unwrap();
        let (records, voters) = epoch_begins_with(&folder);
        assert_eq!(records, expected, "{port}");
        let told = voters.map(|record| (record.voters.len(), record.voters[0].endpoints[0].port));
        assert_eq!(told, (expected.len() > 1).then_some((1, port)));
    }
}

#[tokio::test]
async fn a_leader_epoch_is_not_reused_if_the_quorum_state_file_is_lost_or_damaged() {
    for damage in [None, Some(&b""[..]), Some(b"noise")] {
        let folder = Folder::formatted();
        folder.start(&[]).await.stop().await.unwrap();
        let path = folder.metadata().join("quorum-state");
        match damage {
            None => std::fs::remove_file(path).unwrap(),
            Some(bytes) => std::fs::write(path, bytes).unwrap(),
        }
        assert_eq!(folder.start(&[]).await.handle().status().epoch, 2, "{damage:?}");
    }
}
