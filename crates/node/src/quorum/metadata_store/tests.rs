use super::*;
use crate::quorum::testing::{Folder, config};
use bytes::Bytes;
use ottla_decisions::metadata::{MetadataVersion, feature};
use ottla_decisions::raft::entries::data_batch;
use ottla_decisions::raft::replica::LogEnd;
use ottla_decisions::raft::snapshot::SnapshotBuilder;
use ottla_messages::abort_transaction_record::AbortTransactionRecord;
use ottla_messages::begin_transaction_record::BeginTransactionRecord;
use ottla_messages::end_transaction_record::EndTransactionRecord;
use ottla_messages::feature_level_record::FeatureLevelRecord;
use ottla_messages::topic_record::TopicRecord;
use ottla_records::build::BatchSpec;
use ottla_records::control::{ControlType, control_batch, kraft_version, leader_change};
use ottla_types::Uuid;
use std::path::PathBuf;

const NOW: Timestamp = 1_000;
/// A snapshot is due after each record, and only the latest one is kept.
const EAGER: &[(&str, &str)] = &[
    ("metadata.log.max.record.bytes.between.snapshots", "1"),
    ("metadata.max.retention.bytes", "0"),
];

fn open(folder: &Folder) -> MetadataStore {
    folder.open(EAGER).unwrap().store
}

fn topic(number: u8) -> MetadataRecord {
    TopicRecord {
        name: format!("topic-{number}").into(),
        topic_id: Uuid([number; 16]),
    }
    .into()
}

fn level() -> MetadataRecord {
    FeatureLevelRecord {
        name: feature::METADATA_VERSION.into(),
        feature_level: 30,
    }
    .into()
}

fn encoded(record: &MetadataRecord) -> Bytes {
    record.encode(MetadataVersion::LATEST).unwrap()
}

fn append_values(store: &MetadataStore, epoch: LeaderEpoch, values: &[Bytes]) {
    let batch = data_batch(store.end_offset(), epoch, NOW, values.iter());
    store.write(&Write::Append(batch), NOW).unwrap();
}

fn append(store: &MetadataStore, epoch: LeaderEpoch, records: &[MetadataRecord]) {
    append_values(store, epoch, &Vec::from_iter(records.iter().map(encoded)));
}

/// Appends a batch, flushes it and commits it.
fn commit(store: &MetadataStore, records: &[MetadataRecord]) {
    append(store, 1, records);
    store.flush(store.end_offset(), NOW).unwrap();
    store.commit(store.end_offset()).unwrap();
}

fn topics(image: &Image) -> Vec<&str> {
    image.topics().map(|topic| topic.name.as_str()).collect()
}

/// The offset of the image, or for each batch its offset and number of records.
fn read(store: &MetadataStore, from: Offset) -> Result<Vec<(Offset, usize)>, Offset> {
    let outline = |batch: &Arc<MetadataBatch>| (batch.base_offset, batch.records.len());
    match store.read(from) {
        MetadataRead::Batches(batches) => Ok(batches.iter().map(outline).collect()),
        MetadataRead::Snapshot(image) => Err(image.offset),
    }
}

fn snapshot(id: SnapshotId, records: &[MetadataRecord]) -> Bytes {
    let mut builder = SnapshotBuilder::new(id.epoch, &SnapshotHead::default(), NOW);
    records.iter().for_each(|record| builder.push(encoded(record)));
    builder.finish().into()
}

fn log_file(folder: &Folder) -> PathBuf {
    folder.metadata().join("00000000000000000000.log")
}

fn change_log_file(folder: &Folder, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = std::fs::read(log_file(folder)).unwrap();
    change(&mut bytes);
    std::fs::write(log_file(folder), bytes).unwrap();
}

#[test]
fn an_incomplete_last_batch_is_truncated_without_losing_earlier_records() {
    for torn in (1..100).step_by(9) {
        let folder = Folder::formatted();
        let store = open(&folder);
        commit(&store, &[topic(1)]);
        let whole = std::fs::read(log_file(&folder)).unwrap().len();
        append(&store, 1, &[topic(2)]);
        drop(store);
        change_log_file(&folder, |bytes| bytes.truncate((whole + torn).min(bytes.len() - 1)));
        assert_eq!(topics(&folder.image()), ["topic-1"], "{torn} bytes of the torn batch");
    }
}

#[test]
fn the_metadata_log_ends_before_a_page_that_was_never_flushed() {
    const PAGE: usize = 4096;
    let folder = Folder::formatted();
    let store = open(&folder);
    commit(&store, &[topic(1)]);
    (2..200).for_each(|number| append(&store, 1, &[topic(number)]));
    drop(store);
    change_log_file(&folder, |bytes| {
        assert!(bytes.len() > 3 * PAGE);
        bytes[PAGE..2 * PAGE].fill(0);
    });
    let topics = folder.image().topic_count();
    assert!((1..100).contains(&topics), "{topics}");
}

#[test]
fn a_controller_starts_from_its_latest_snapshot_if_the_page_in_which_that_ends_is_lost() {
    const PAGE: usize = 4096;
    let folder = Folder::formatted();
    let store = open(&folder);
    commit(&store, &[level()]);
    store.snapshot_if_due(NOW).unwrap().unwrap();
    (1..=60).for_each(|number| commit(&store, &[topic(number)]));
    store.snapshot_if_due(NOW).unwrap().unwrap();
    let page = std::fs::read(log_file(&folder)).unwrap().len() / PAGE;
    (61..200).for_each(|number| append(&store, 1, &[topic(number)]));
    drop(store);
    change_log_file(&folder, |bytes| bytes[page * PAGE..][..PAGE].fill(0));
    commit(&open(&folder), &[topic(200)]);
    assert_eq!(folder.image().topic_count(), 61);
}

#[test]
fn garbage_after_the_last_batch_is_truncated() {
    let folder = Folder::formatted();
    commit(&open(&folder), &[topic(1)]);
    change_log_file(&folder, |bytes| bytes.extend([0xa5; 5000]));
    commit(&open(&folder), &[topic(2)]);
    assert_eq!(folder.image().topic_count(), 2);
}

#[test]
fn a_damaged_log_stops_a_controller_but_a_broker_discards_it_and_keeps_its_epoch() {
    let folder = Folder::formatted();
    let store = open(&folder);
    let state = QuorumState::led_by(1, 6, None);
    store.write(&Write::QuorumState(state.clone()), NOW).unwrap();
    commit(&store, &[topic(1)]);
    commit(&store, &[topic(2)]);
    drop(store);
    change_log_file(&folder, |bytes| bytes[70] ^= 1);
    let error = folder.open(&[]).err().unwrap().to_string();
    assert!(error.contains("damaged"), "{error}");
    let opened = MetadataStore::open_or_discard(folder.place(), StoreSettings::new(&config(&[])), NOW).unwrap();
    assert_eq!((opened.store.end_offset(), opened.state), (0, Some(state)));
    assert!(opened.warnings.last().unwrap().contains("fetched again"));
    commit(&opened.store, &[level()]);
}

#[test]
fn old_snapshots_and_log_segments_are_removed_without_losing_metadata() {
    let folder = Folder::formatted();
    let store = open(&folder);
    commit(&store, &[level()]);
    let mut latest = None;
    for number in 1..=3 {
        commit(&store, &[topic(number)]);
        store.files.log.roll(NOW).unwrap();
        latest = store.snapshot_if_due(NOW).unwrap().map(|stored| stored.id);
    }
    commit(&store, &[topic(4)]);
    assert_eq!(store.clean(NOW).unwrap(), latest);
    assert_eq!(store.files.log.log_start(), latest.unwrap().end_offset);
    store.close(NOW).unwrap();
    assert_eq!(&folder.image(), store.committed().image());
    assert!(
        folder.open(&[]).unwrap().outline.voters().is_some(),
        "the snapshot knows the voters"
    );
}

#[test]
fn if_a_snapshot_is_unreadable_the_previous_one_or_the_whole_log_is_used() {
    for (folder, previous) in [
        (Folder::formatted(), Some(SnapshotId::FORMATTED)),
        (Folder::empty(), None),
    ] {
        let store = open(&folder);
        commit(&store, &[level(), topic(1)]);
        let name = store.snapshot_if_due(NOW).unwrap().unwrap().id.file_name();
        // This start stores the offset of the snapshot as that of the log.
        drop(open(&folder));
        std::fs::remove_file(folder.metadata().join(&name)).unwrap();
        std::fs::write(folder.metadata().join(&name), b"noise").unwrap();
        assert_eq!(&folder.image(), store.committed().image());
        let opened = folder.open(&[]).unwrap();
        assert!(opened.warnings[0].contains(&name), "{:?}", opened.warnings);
        assert_eq!(opened.store.files.latest_snapshot(), previous, "it is not served");
    }
}

#[test]
fn invalid_metadata_records_are_skipped() {
    let folder = Folder::formatted();
    let store = open(&folder);
    commit(&store, &[topic(1)]);
    let whole = encoded(&topic(2));
    let longer = Bytes::from([&whole[..], &[0]].concat());
    append_values(&store, 1, &[whole.slice(..whole.len() - 1), longer]);
    append(&store, 1, &[topic(1), topic(3)]);
    drop(store);
    for restart in ["first", "second"] {
        let image = folder.image();
        assert_eq!(
            (topics(&image), image.offset),
            (vec!["topic-1", "topic-3"], 4),
            "{restart}"
        );
    }
}

#[test]
fn uncommitted_metadata_records_are_not_read_and_may_be_truncated() {
    let folder = Folder::empty();
    let store = open(&folder);
    append(&store, 1, &[level(), topic(1)]);
    append(&store, 1, &[topic(2)]);
    assert_eq!(read(&store, 0), Ok(vec![]));
    store.commit(2).unwrap();
    assert_eq!(read(&store, 0), Ok(vec![(0, 2)]));
    store.write(&Write::Truncate(2), NOW).unwrap();
    append(&store, 2, &[topic(3)]);
    store.commit(3).unwrap();
    assert_eq!(read(&store, 2), Ok(vec![(2, 1)]));
    assert_eq!(topics(store.committed().image()), ["topic-1", "topic-3"]);
}

#[test]
fn an_unfinished_metadata_transaction_is_not_part_of_the_image() {
    for (case, last, expected) in [
        ("ended", EndTransactionRecord::default().into(), 2),
        ("aborted", AbortTransactionRecord::default().into(), 1),
    ] {
        let folder = Folder::empty();
        let store = open(&folder);
        commit(&store, &[level(), topic(1)]);
        assert!(store.snapshot_if_due(NOW).unwrap().is_some());
        commit(&store, &[BeginTransactionRecord::default().into(), topic(2)]);
        let committed = store.committed();
        assert_eq!(committed.image().topic_count(), 1, "{case}");
        assert_eq!(
            committed.transaction_start(),
            Some(2),
            "{case}: a new leader must abort it"
        );
        assert_eq!(read(&store, 2), Ok(vec![(2, 2)]), "{case}: a reader holds it itself");
        assert_eq!(
            store.snapshot_if_due(NOW).unwrap(),
            None,
            "{case}: nothing new is whole"
        );
        commit(&store, &[last]);
        assert!(store.snapshot_if_due(NOW).unwrap().is_some());
        store.close(NOW).unwrap();
        let Opened { store, warnings, .. } = folder.open(&[]).unwrap();
        let found = (store.committed().image().topic_count(), read(&store, 0), warnings);
        assert_eq!(found, (expected, Err(4), vec![]), "{case}");
    }
}

#[test]
fn a_snapshot_from_the_leader_replaces_the_log() {
    let folder = Folder::empty();
    let store = open(&folder);
    append(&store, 1, &[topic(9)]);
    let install = |store: &MetadataStore, end_offset| {
        let id = SnapshotId { end_offset, epoch: 4 };
        store
            .write(&Write::InstallSnapshot(id, snapshot(id, &[level(), topic(1)])), NOW)
            .unwrap();
        id
    };
    install(&store, 50);
    assert_eq!((read(&store, 0), read(&store, 50)), (Err(49), Ok(vec![])));
    append(&store, 4, &[topic(2)]);
    store.commit(51).unwrap();
    store.close(NOW).unwrap();
    let Opened { store, warnings, .. } = folder.open(&[]).unwrap();
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!(read(&store, 50), Ok(vec![]), "until a leader says what is committed");
    store.commit(51).unwrap();
    assert_eq!(topics(store.committed().image()), ["topic-1", "topic-2"]);
    let later = install(&store, 80);
    assert_eq!(Vec::from_iter(snapshots::find(&folder.metadata()).unwrap()), [later]);
}

#[test]
fn after_a_crash_the_log_continues_at_the_end_of_a_newer_snapshot() {
    for (case, epochs) in [
        ("a shorter log", vec![1]),
        ("a longer one of no leader", vec![3; 60]),
        ("one that differs before its end", [vec![3; 55], vec![5; 5]].concat()),
    ] {
        let folder = Folder::empty();
        let store = open(&folder);
        epochs.into_iter().for_each(|epoch| append(&store, epoch, &[topic(9)]));
        drop(store);
        let id = SnapshotId {
            end_offset: 50,
            epoch: 4,
        };
        snapshots::write(&folder.metadata(), id, &snapshot(id, &[level()])).unwrap();
        assert_eq!(
            folder.open(&[]).unwrap().outline.end(),
            LogEnd { offset: 50, epoch: 4 },
            "{case}"
        );
    }
}

#[test]
fn unknown_metadata_records_cause_an_error() {
    let unknown = data_batch(0, 1, NOW, [Bytes::from_static(&[1, 99, 3])].iter());
    let spec = BatchSpec {
        leader_epoch: 1,
        ..BatchSpec::default()
    };
    let later = control_batch(spec, NOW, &[(ControlType::KraftVersion, kraft_version(2))]);
    for (bytes, says) in [
        (unknown, "metadata record 99 version 3 is not known at 0"),
        (later, "a control record at offset 0 is not known"),
    ] {
        let folder = Folder::empty();
        let store = open(&folder);
        store.write(&Write::Append(bytes), NOW).unwrap();
        let error = store.commit(1).unwrap_err();
        assert!(error.to_string().contains(says) && !error.is_damage(), "{error}");
    }
}

#[test]
fn an_epoch_that_a_flipped_bit_has_raised_is_noticed() {
    for (case, stored, last_epoch, is_control, is_possible) in [
        ("the same epoch", 3, 1, false, true),
        ("a new leader", 3, 3, true, true),
        ("a new epoch without a new leader", 3, 3, false, false),
        ("an epoch that the node never knew", 3, 19, true, false),
    ] {
        let folder = Folder::formatted_for(Some(&[1, 2, 3]));
        let store = open(&folder);
        let begin_epoch = |leader_epoch| {
            let spec = BatchSpec {
                base_offset: store.end_offset(),
                leader_epoch,
                ..BatchSpec::default()
            };
            let batch = control_batch(spec, NOW, &[(ControlType::LeaderChange, leader_change(1, &[1], &[1]))]);
            store.write(&Write::Append(batch), NOW).unwrap();
        };
        let state = QuorumState {
            leader_id: 1,
            leader_epoch: stored,
            voted_id: -1,
            voted_directory: Uuid::ZERO,
            voters: None,
        };
        store.write(&Write::QuorumState(state), NOW).unwrap();
        begin_epoch(1);
        if is_control {
            begin_epoch(last_epoch);
        } else {
            append(&store, last_epoch, &[level()]);
        }
        drop(store);
        assert_eq!(
            folder.open(EAGER).unwrap().check_epochs().is_ok(),
            is_possible,
            "{case}"
        );
    }
}

#[test]
fn an_epoch_that_a_flipped_bit_has_lowered_before_the_snapshot_does_no_harm() {
    let folder = Folder::formatted();
    let store = open(&folder);
    commit(&store, &[level()]);
    let position = store.files.log.size() as usize;
    commit(&store, &[topic(1)]);
    store.snapshot_if_due(NOW).unwrap().unwrap();
    commit(&store, &[topic(2)]);
    drop(store);
    change_log_file(&folder, |bytes| bytes[position + 15] ^= 1);
    assert_eq!(topics(&folder.image()), ["topic-1", "topic-2"]);
}

#[test]
fn a_log_does_not_replace_a_lost_snapshot_if_it_lacks_some_of_its_records() {
    let folder = Folder::empty();
    let store = open(&folder);
    commit(&store, &[level()]);
    let position = store.files.log.size() as usize;
    commit(&store, &[topic(1)]);
    let name = store.snapshot_if_due(NOW).unwrap().unwrap().id.file_name();
    drop(open(&folder));
    std::fs::remove_file(folder.metadata().join(name)).unwrap();
    change_log_file(&folder, |bytes| bytes[position..].fill(0));
    for start in 0..2 {
        assert!(folder.open(&[]).is_err(), "{start}");
    }
}
