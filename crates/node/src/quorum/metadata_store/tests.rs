use super::*;
use crate::quorum::testing::Folder;
use ottla_schema::no_op_record::NoOpRecord;
use ottla_schema::topic_record::TopicRecord;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const NOW: Timestamp = 1_000;

fn topic(number: u8) -> MetadataRecord {
    TopicRecord {
        name: format!("topic-{number}").into(),
        topic_id: Uuid([number; 16]),
    }
    .into()
}

/// A store whose node is the quorum leader, and its metadata so far.
fn led(folder: &Folder) -> (MetadataStore, Replay) {
    let Opened {
        mut store, mut replay, ..
    } = folder.open().unwrap();
    store.begin_epoch(&[], NOW).unwrap();
    replay.passed(store.log().end_offset() - 1, store.epoch());
    (store, replay)
}

fn append(store: &MetadataStore, record: MetadataRecord) -> Offset {
    let drafts = store.draft(vec![record], MetadataVersion::LATEST, true).unwrap();
    store.append(&drafts[0], NOW).unwrap().0
}

fn write(store: &MetadataStore, replay: &mut Replay, record: MetadataRecord) {
    let base = append(store, record.clone());
    replay.apply(base, store.epoch(), &record).unwrap();
    store.flush(base + 1, NOW).unwrap();
}

fn log_file(folder: &Folder) -> PathBuf {
    folder.metadata().join("00000000000000000000.log")
}

#[test]
fn an_incomplete_last_batch_is_truncated_without_losing_earlier_records() {
    for torn in (1..100).step_by(9) {
        let folder = Folder::formatted();
        let (store, mut replay) = led(&folder);
        write(&store, &mut replay, topic(1));
        let whole = std::fs::metadata(log_file(&folder)).unwrap().len();
        append(&store, topic(2));
        drop(store);
        let longer = std::fs::metadata(log_file(&folder)).unwrap().len();
        let file = OpenOptions::new().write(true).open(log_file(&folder)).unwrap();
        file.set_len((whole + torn).min(longer - 1)).unwrap();
        let opened = folder.open().unwrap();
        let names: Vec<_> = opened
            .replay
            .image()
            .topics()
            .map(|topic| topic.name.as_str())
            .collect();
        assert_eq!(names, ["topic-1"], "{torn} bytes of the torn batch");
    }
}

#[test]
fn the_metadata_log_ends_before_a_page_that_was_never_flushed() {
    const PAGE: u64 = 4096;
    let folder = Folder::formatted();
    let (store, mut replay) = led(&folder);
    write(&store, &mut replay, topic(1));
    for number in 2..200 {
        append(&store, topic(number));
    }
    drop(store);
    let file = OpenOptions::new().write(true).open(log_file(&folder)).unwrap();
    assert!(file.metadata().unwrap().len() > 3 * PAGE);
    file.write_all_at(&[0; PAGE as usize], PAGE).unwrap();
    let topics = folder.open().unwrap().replay.image().topic_count();
    assert!((1..100).contains(&topics), "{topics}");
}

#[test]
fn garbage_after_the_last_batch_is_truncated() {
    let folder = Folder::formatted();
    let (store, mut replay) = led(&folder);
    write(&store, &mut replay, topic(1));
    drop(store);
    let mut file = OpenOptions::new().append(true).open(log_file(&folder)).unwrap();
    file.write_all(&[0xa5; 5000]).unwrap();
    let (store, replay) = led(&folder);
    assert_eq!(replay.image().topic_count(), 1);
    assert_eq!(store.epoch(), 2);
}

#[test]
fn a_controller_does_not_start_if_a_flushed_batch_is_damaged() {
    let folder = Folder::formatted();
    let (store, mut replay) = led(&folder);
    let at = std::fs::metadata(log_file(&folder)).unwrap().len();
    write(&store, &mut replay, topic(1));
    write(&store, &mut replay, topic(2));
    drop(store);
    let mut bytes = std::fs::read(log_file(&folder)).unwrap();
    bytes[at as usize + 70] ^= 1;
    std::fs::write(log_file(&folder), bytes).unwrap();
    let error = folder.open().err().unwrap().to_string();
    assert!(error.contains("damaged"), "{error}");
}

#[test]
fn a_leader_epoch_is_not_reused_if_the_quorum_state_file_is_lost_or_damaged() {
    for damage in [None, Some(&b""[..]), Some(b"noise")] {
        let folder = Folder::formatted();
        drop(led(&folder));
        let path = folder.metadata().join("quorum-state");
        match damage {
            None => std::fs::remove_file(path).unwrap(),
            Some(bytes) => std::fs::write(path, bytes).unwrap(),
        }
        assert_eq!(folder.open().unwrap().store.epoch(), 2, "{damage:?}");
    }
}

#[test]
fn only_the_sole_voter_can_open_the_metadata_log() {
    let refused = |listed: &str| {
        Err(format!(
            "node 1 is not the only voter of the metadata log; its voters are {listed}, and controllers of Ottla do not share one yet"
        ))
    };
    let none = "the metadata log has no voters: format the folder with --standalone".to_owned();
    for (case, named, configured, expected) in [
        ("in the log", Some(vec![1]), vec![], Ok(1)),
        ("the log wins", Some(vec![1]), vec![7], Ok(1)),
        ("other in the log", Some(vec![2]), vec![1], refused("2")),
        ("several in the log", Some(vec![1, 2]), vec![], refused("1, 2")),
        ("configured", None, vec![1], Ok(0)),
        ("several configured", None, vec![1, 2, 3], refused("1, 2, 3")),
        ("nobody", None, vec![], Err(none)),
    ] {
        let folder = Folder::formatted_for(named.as_deref());
        let place = LogLocation::alone(folder.metadata(), TOPIC, 0, Uuid::ONE);
        let mut settings = StoreSettings::new(&crate::quorum::testing::config(&[]));
        settings.static_voters = configured;
        let opened = MetadataStore::open(place, settings, 1, NOW);
        let kraft_version = opened
            .map(|opened| opened.store.kraft_version(0))
            .map_err(|error| error.to_string());
        assert_eq!(kraft_version, expected, "{case}");
    }
}

#[test]
fn old_snapshots_and_log_segments_are_removed_without_losing_metadata() {
    let folder = Folder::formatted();
    let (mut store, mut replay) = led(&folder);
    store.files.settings.retention_bytes = 0;
    for number in 1..=3 {
        write(&store, &mut replay, topic(number));
        store.log().roll(NOW).unwrap();
        store.take_snapshot(replay.image(), NOW, NOW).unwrap();
    }
    write(&store, &mut replay, NoOpRecord::default().into());
    assert_eq!(store.clean(NOW).unwrap(), 3, "the one from formatting and two of three");
    assert_eq!(store.log().log_start(), store.latest_snapshot().unwrap().end_offset);
    let image = replay.image().clone();
    store.close(NOW).unwrap();
    drop(store);
    let opened = folder.open().unwrap();
    assert_eq!(*opened.replay.image(), image);
    assert_eq!(
        opened.store.kraft_version(image.offset),
        1,
        "the snapshot knows the voters"
    );
}

#[test]
fn if_a_snapshot_is_unreadable_the_previous_one_is_used() {
    let folder = Folder::formatted();
    let (store, mut replay) = led(&folder);
    write(&store, &mut replay, topic(1));
    store.take_snapshot(replay.image(), NOW, NOW).unwrap();
    let id = store.latest_snapshot().unwrap();
    let image = replay.image().clone();
    drop(store);
    let path = folder.metadata().join(id.file_name());
    std::fs::remove_file(&path).unwrap();
    std::fs::write(&path, b"noise").unwrap();
    let opened = folder.open().unwrap();
    assert_eq!(*opened.replay.image(), image);
    assert!(opened.warnings[0].contains(&id.file_name()), "{:?}", opened.warnings);
}

#[test]
fn if_the_only_snapshot_is_unreadable_the_whole_log_is_used() {
    let folder = Folder::formatted();
    let (store, mut replay) = led(&folder);
    write(&store, &mut replay, topic(1));
    store.take_snapshot(replay.image(), NOW, NOW).unwrap();
    let path = folder.metadata().join(store.latest_snapshot().unwrap().file_name());
    drop(store);
    snapshots::remove(&folder.metadata(), SnapshotId::FORMATTED).unwrap();
    std::fs::remove_file(&path).unwrap();
    std::fs::write(&path, b"noise").unwrap();
    let opened = folder.open().unwrap();
    assert_eq!(opened.replay.image(), replay.image());
    assert_eq!(opened.store.latest_snapshot(), None, "it is not served to followers");
}

#[test]
fn a_kraft_version_upgrade_takes_effect_at_its_offset() {
    let folder = Folder::formatted_for(None);
    let place = LogLocation::alone(folder.metadata(), TOPIC, 0, Uuid::ONE);
    let mut settings = StoreSettings::new(&crate::quorum::testing::config(&[]));
    settings.static_voters = vec![1];
    let mut store = MetadataStore::open(place, settings, 1, NOW).unwrap().store;
    store.begin_epoch(&[], NOW).unwrap();
    let before = store.log().end_offset() - 1;
    let (last, _) = store.upgrade_quorum((Uuid([7; 16]), &[]), NOW).unwrap();
    let known = |at| (store.kraft_version(at), store.voter_directory(at));
    assert_eq!(
        known(before),
        (0, Uuid::ZERO),
        "whoever has read so far knows nothing of it"
    );
    assert_eq!(known(last), (1, Uuid([7; 16])));
}

#[test]
fn invalid_metadata_records_are_skipped_when_the_log_is_opened() {
    let folder = Folder::formatted();
    let (store, mut replay) = led(&folder);
    write(&store, &mut replay, topic(1));
    let whole = topic(2).encode(MetadataVersion::LATEST).unwrap();
    let cut = whole.slice(..whole.len() - 1);
    let longer = Bytes::from([&whole[..], &[0]].concat());
    let end = store.log().end_offset();
    let batch = data_batch(end, store.epoch(), NOW, [cut, longer].iter());
    store.append_batch(&batch, NOW).unwrap();
    append(&store, topic(1));
    append(&store, topic(3));
    drop(store);
    for restart in ["first", "second"] {
        let opened = folder.open().unwrap();
        let image = opened.replay.image();
        let names: Vec<_> = image.topics().map(|topic| topic.name.as_str()).collect();
        assert_eq!(
            (names, image.offset),
            (vec!["topic-1", "topic-3"], end + 3),
            "{restart}"
        );
    }
}
