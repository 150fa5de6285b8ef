//! Compaction of real files: which records are kept, and what must not be disturbed by it.

use crate::log::cleaner::DirtyRange;
use crate::log::tests::world::{Known, NOW, World, marker, produced};
use crate::log::{AppendOptions, CleanError, CleanReport, CleanerLimits, CleanerThrottle, LogSettings, Missed};
use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use ottla_types::{Offset, Timestamp};
use std::cell::Cell;
use std::collections::BTreeMap;

pub const LIMITS: CleanerLimits = CleanerLimits {
    map_bytes: 1 << 20,
    load_factor: 0.9,
    buffer_bytes: 4096,
};

/// A throttle that never slows the cleaner down.
pub struct Free;

impl CleanerThrottle for Free {
    fn moved(&self, _: u64) -> bool {
        true
    }
}

pub fn compacted() -> World {
    World::with(|settings| {
        settings.segment_bytes = 1_000;
        settings.index_interval_bytes = 200;
        settings.batches.compacted = true;
        settings.delete = false;
        settings.delete_retention_ms = 1_000;
        settings.min_cleanable_dirty_ratio = 0.0;
    })
}

impl World {
    pub fn dirt(&self) -> DirtyRange {
        DirtyRange::of(&self.log.facts(&self.log.settings()).unwrap(), self.now).unwrap()
    }

    pub fn clean_with(&self, limits: &CleanerLimits) -> Result<CleanReport, CleanError> {
        self.log.clean(&self.dirt(), limits, &Free, self.now)
    }

    pub fn clean(&self) -> CleanReport {
        self.clean_with(&LIMITS).unwrap()
    }

    /// Closes the active segment and compacts the log.
    pub fn roll_and_clean(&self) -> CleanReport {
        self.log.roll(self.now).unwrap();
        self.clean()
    }

    pub fn put(&self, key: &str, value: Option<&str>) -> Offset {
        self.append(&record(BatchSpec::default(), key, value))
            .unwrap()
            .first_offset
    }

    /// Offset, key and value of every record that a consumer gets.
    pub fn records(&self) -> Vec<(Offset, Option<String>, Option<String>)> {
        let text = |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8(bytes.to_vec()).unwrap());
        let mut found = Vec::new();
        self.each_batch(|bytes| {
            for batch in batches(bytes).filter(|batch| !batch.header.is_control()) {
                let visit = |record: ottla_records::Record<'_>| {
                    found.push((record.offset, text(record.key), text(record.value)));
                    true
                };
                batch.for_each_record(1 << 20, visit).unwrap();
            }
        });
        found
    }

    /// Base offset, last offset and count of every batch.
    fn shape(&self) -> Vec<(Offset, Offset, i32)> {
        let mut found = Vec::new();
        self.each_batch(|bytes| {
            let headers = batches(bytes).map(|batch| batch.header);
            found.extend(headers.map(|header| (header.base_offset, header.last_offset(), header.count)));
        });
        found
    }

    fn each_batch(&self, mut visit: impl FnMut(&[u8])) {
        let mut next = self.log.log_start();
        while next < self.log.end_offset() {
            let slice = self.log.read(next, 1, true, self.log.end_offset()).unwrap();
            let bytes = slice.bytes().unwrap();
            let batch = batches(&bytes).next().unwrap();
            assert!(batch.is_intact() && batch.header.last_offset() >= next);
            visit(&bytes[..batch.size()]);
            next = batch.header.next_offset();
        }
    }
}

pub fn record(spec: BatchSpec, key: &str, value: Option<&str>) -> Bytes {
    let mut builder = BatchBuilder::new(spec);
    builder.push(
        NOW,
        Some(key.as_bytes()),
        value.map(str::as_bytes),
        &[(b"h", Some(b"x"))],
    );
    builder.finish(Compression::NONE)
}

pub fn spec(producer_id: i64, sequence: i32, transactional: bool) -> BatchSpec {
    BatchSpec {
        producer_id,
        producer_epoch: 0,
        base_sequence: sequence,
        transactional,
        ..BatchSpec::default()
    }
}

/// The table that a consumer builds from the records.
pub fn table(records: &[(Offset, Option<String>, Option<String>)]) -> BTreeMap<String, String> {
    let mut table = BTreeMap::new();
    for (_, key, value) in records {
        let Some(key) = key.clone() else { continue };
        match value.clone() {
            Some(value) => table.insert(key, value),
            None => table.remove(&key),
        };
    }
    table
}

#[test]
fn compaction_keeps_the_latest_record_of_each_key_at_its_offset() {
    let mut world = compacted();
    for round in 0..10 {
        for key in 0..10 {
            world.put(&format!("k{key}"), Some(&format!("v{round}")));
        }
    }
    world.log.roll(world.now).unwrap();
    let before = world.log.size();
    let report = world.clean();
    assert_eq!((report.first_dirty, report.end, report.keys), (0, 100, 10));
    let expected: Vec<_> = (90..100)
        .map(|offset| (offset, Some(format!("k{}", offset - 90)), Some("v9".to_string())))
        .collect();
    assert_eq!(world.records(), expected);
    assert!(world.log.size() < before / 5);
    assert_eq!(
        (
            world.log.log_start(),
            world.log.end_offset(),
            world.log.cleaning.cleaned_to()
        ),
        (0, 100, Some(100))
    );
    assert!(
        !world
            .names()
            .iter()
            .any(|name| name.ends_with(".cleaned") || name.ends_with(".swap"))
    );
    for clean in [true, false] {
        if clean {
            world.restart()
        } else {
            world.crash()
        };
        assert_eq!(
            (world.records(), world.log.end_offset()),
            (expected.clone(), 100),
            "clean: {clean}"
        );
    }
    assert_eq!(world.put("k0", Some("next")), 100);
}

#[test]
fn files_replaced_by_compaction_stay_readable_until_they_are_deleted() {
    let world = compacted();
    for round in 0..40 {
        world.put("k", Some(&round.to_string()));
    }
    world.log.roll(world.now).unwrap();
    let old = world.log.segments();
    let slice = world.log.read(0, 500, true, 40).unwrap();
    let bytes = slice.bytes().unwrap();
    world.clean();
    assert_eq!(slice.bytes().unwrap(), bytes);
    world.log.segments().close_files();
    old.iter().for_each(|segment| segment.close());
    for segment in old.iter().take(old.len() - 1) {
        let (position, header) = segment.locate(segment.base_offset, segment.size()).unwrap().unwrap();
        assert_eq!(
            (position, header.base_offset),
            (0, segment.base_offset),
            "opened again under its new name"
        );
    }
    let aside = || {
        world
            .kafkas_names()
            .iter()
            .filter(|name| name.ends_with(".deleted"))
            .count()
    };
    assert!(aside() > 3);
    world.log.delete_expired_files(world.now + 59_999).unwrap();
    assert!(aside() > 3);
    world.log.delete_expired_files(world.now + 60_000).unwrap();
    assert_eq!(aside(), 0);
    assert_eq!(world.records().len(), 1);
}

#[test]
fn compaction_does_not_disturb_open_readers() {
    let world = compacted();
    world.put("a", Some("1"));
    world.put("b", Some("1"));
    world.log.roll(world.now).unwrap();
    let mut begun = Vec::new();
    for value in ["2", "3", "4"] {
        let slice = world.log.read(0, 10_000, true, 2).unwrap();
        begun.push((slice.bytes().unwrap(), slice));
        world.put(if value == "2" { "a" } else { "b" }, Some(value));
        world.roll_and_clean();
    }
    world.log.segments().close_files();
    for (bytes, slice) in begun {
        assert_eq!(slice.bytes().unwrap(), bytes);
    }
}

#[test]
fn tombstones_are_kept_until_their_delete_horizon() {
    let mut world = compacted();
    world.put("a", Some("1"));
    world.put("b", Some("2"));
    world.put("a", None);
    world.put("z", Some("3"));
    world.roll_and_clean();
    let offsets = |world: &World| world.records().iter().map(|record| record.0).collect::<Vec<_>>();
    assert_eq!(offsets(&world), [1, 2, 3]);
    for (after_ms, expected) in [(999, vec![1, 2, 3]), (1, vec![1, 3])] {
        world.now += after_ms;
        world.put("z", Some("again"));
        world.roll_and_clean();
        let old: Vec<_> = offsets(&world).into_iter().filter(|offset| *offset < 3).collect();
        assert_eq!(
            old,
            expected.into_iter().filter(|offset| *offset < 3).collect::<Vec<_>>()
        );
        assert_eq!(table(&world.records()).len(), 2);
    }
}

#[test]
fn compaction_keeps_the_last_batch_of_a_producer_even_without_records() {
    let mut world = compacted();
    for sequence in 0..3 {
        world.append(&record(spec(7, sequence, false), "k", Some("v"))).unwrap();
    }
    world.put("k", Some("later"));
    world.put("k", Some("latest"));
    world.log.roll(world.now).unwrap();
    world.put("k", Some("active"));
    world.clean();
    assert_eq!(world.shape(), [(2, 2, 0), (4, 4, 1), (5, 5, 1)]);
    world.roll_and_clean();
    assert_eq!(world.shape(), [(2, 2, 0), (5, 5, 1)]);
    for clean in [true, false] {
        if clean {
            world.restart()
        } else {
            world.crash()
        };
        let again = world.append(&record(spec(7, 2, false), "k", Some("v"))).unwrap();
        assert_eq!((again.duplicate, again.first_offset), (true, 2), "clean: {clean}");
        assert!(world.append(&record(spec(7, 7, false), "k", Some("v"))).is_err());
    }
}

#[test]
fn an_aborted_record_does_not_replace_a_committed_one_even_if_the_index_has_lost_its_transaction() {
    let world = compacted();
    world.put("a", Some("good"));
    world.append(&record(spec(5, 0, true), "a", Some("aborted"))).unwrap();
    let abort = marker(5, 0, false);
    world
        .log
        .append(&abort, &AppendOptions::coordinator(0), world.now)
        .unwrap();
    world.put("z", Some("1"));
    for segment in world.log.segments().iter() {
        segment.txn_index.rewrite(&[]).unwrap();
    }
    world.roll_and_clean();
    assert_eq!(world.records()[0], (0, Some("a".into()), Some("good".into())));
}

#[test]
fn compaction_removes_aborted_records_at_once_and_their_marker_later() {
    let mut world = compacted();
    let end = |commit| {
        world
            .log
            .append(&marker(5, 0, commit), &AppendOptions::coordinator(0), world.now)
            .unwrap();
        world.log.advance_high_watermark(world.log.end_offset());
    };
    world.put("a", Some("good"));
    world.append(&record(spec(5, 0, true), "a", Some("aborted"))).unwrap();
    end(false);
    world.append(&record(spec(5, 1, true), "b", Some("committed"))).unwrap();
    end(true);
    world
        .append(&record(spec(5, 2, true), "c", Some("last of its producer")))
        .unwrap();
    end(false);
    world.put("z", Some("1"));
    let good = |world: &World| {
        let records = world.records();
        let found: Vec<_> = records.iter().map(|record| record.0).collect();
        assert_eq!(table(&records).get("a").map(String::as_str), Some("good"));
        found
    };
    world.roll_and_clean();
    assert_eq!(good(&world), [0, 3, 7]);
    assert_eq!(
        world.shape(),
        [
            (0, 0, 1),
            (2, 2, 1),
            (3, 3, 1),
            (4, 4, 1),
            (5, 5, 0),
            (6, 6, 1),
            (7, 7, 1)
        ]
    );
    let aborted = world.log.segments().aborted_transactions(0, 100).unwrap();
    assert_eq!(aborted.iter().map(|txn| txn.first_offset).collect::<Vec<_>>(), [1, 5]);
    // No records of the first transaction are left, so its marker gets a delete horizon.
    world.put("y", Some("2"));
    world.roll_and_clean();
    assert!(world.shape().contains(&(2, 2, 1)));
    let aborted = world.log.segments().aborted_transactions(0, 100).unwrap();
    assert_eq!(aborted.iter().map(|txn| txn.first_offset).collect::<Vec<_>>(), [5]);
    world.now += 1_000;
    world.put("x", Some("3"));
    world.roll_and_clean();
    assert!(!world.shape().contains(&(2, 2, 1)), "its horizon is here");
    assert_eq!(good(&world), [0, 3, 7, 8, 9]);
    for clean in [true, false] {
        if clean {
            world.restart()
        } else {
            world.crash()
        };
        assert_eq!(world.log.last_stable_offset(), world.log.end_offset(), "clean: {clean}");
        assert_eq!(good(&world), [0, 3, 7, 8, 9]);
    }
}

#[test]
fn a_commit_marker_is_flushed_before_its_records_replace_older_ones() {
    let world = compacted();
    world.put("key", Some("old"));
    world.append(&record(spec(7, 0, true), "key", Some("new"))).unwrap();
    world.log.roll(world.now).unwrap();
    let commit = world
        .log
        .append(&marker(7, 0, true), &AppendOptions::coordinator(0), world.now);
    commit.unwrap();
    world.log.advance_high_watermark(world.log.end_offset());
    world.clean();
    assert_eq!(world.log.recovery_point(), world.log.end_offset());
}

#[test]
fn records_above_the_last_stable_offset_or_too_recent_are_not_compacted() {
    let mut world = compacted();
    for _ in 0..5 {
        world.put("k", Some(&"v".repeat(300)));
    }
    world.append(&record(spec(5, 0, true), "k", Some("open"))).unwrap();
    for _ in 0..10 {
        world.put("k", Some(&"v".repeat(300)));
    }
    world.log.roll(world.now).unwrap();
    let dirt = world.dirt();
    assert!(dirt.first_uncleanable <= 5, "{dirt:?}");
    world.clean();
    assert!(
        world
            .shape()
            .iter()
            .filter(|batch| batch.0 >= dirt.first_uncleanable)
            .count()
            >= 10
    );
    world.set(|settings| settings.min_compaction_lag_ms = 10_000);
    world.now = NOW + 9_999;
    assert_eq!(world.dirt().cleanable_bytes, 0, "too young");
}

#[test]
fn a_small_offset_map_splits_compaction_into_several_rounds() {
    let world = compacted();
    for round in 0..4 {
        for key in 0..20 {
            world.put(&format!("k{key}"), Some(&format!("v{round}")));
        }
    }
    world.log.roll(world.now).unwrap();
    let limits = CleanerLimits {
        map_bytes: 24 * 8,
        ..LIMITS
    };
    let mut rounds = 0;
    while world.log.cleaning.cleaned_to() != Some(80) {
        let report = world.clean_with(&limits).unwrap();
        assert!(report.end > report.first_dirty && report.keys <= 7);
        rounds += 1;
    }
    assert!(rounds > 5);
    assert_eq!(
        world.records().iter().map(|record| record.0).collect::<Vec<_>>(),
        (60..80).collect::<Vec<_>>()
    );
}

#[test]
fn compaction_is_abandoned_if_the_log_is_truncated_or_deleted_meanwhile() {
    struct Meanwhile<'a>(&'a dyn Fn(), Cell<bool>);
    impl CleanerThrottle for Meanwhile<'_> {
        fn moved(&self, _: u64) -> bool {
            if !self.1.replace(true) {
                (self.0)();
            }
            true
        }
    }
    type Change = fn(&World);
    for (case, change) in [
        ("truncated", (|world| world.log.truncate_to(30, NOW).unwrap()) as Change),
        ("begun anew", |world| {
            world.log.truncate_fully_and_start_at(500, NOW).unwrap()
        }),
        ("retired", |world| world.log.retire()),
        ("no longer compacted", |world| {
            let mut settings = LogSettings::clone(&world.log.settings());
            settings.batches.compacted = false;
            world.log.set_settings(settings.into());
        }),
        ("keeps tombstones for longer", |world| {
            let mut settings = LogSettings::clone(&world.log.settings());
            settings.delete_retention_ms += 1;
            world.log.set_settings(settings.into());
        }),
        ("shortened at its start", |world| {
            world.log.delete_records(30).unwrap();
            assert!(world.log.apply_retention(NOW).unwrap() > 0);
        }),
        ("shortened, and the files are gone", |world| {
            world.log.delete_records(190).unwrap();
            let segments = world.log.segments();
            assert!(world.log.apply_retention(NOW).unwrap() > 0);
            world.log.delete_expired_files(Timestamp::MAX).unwrap();
            segments.iter().for_each(|segment| segment.close());
        }),
    ] {
        let world = compacted();
        for offset in 0..200 {
            world.put("k", Some(&offset.to_string()));
        }
        world.log.roll(world.now).unwrap();
        let dirt = world.dirt();
        let act = || change(&world);
        let done = world.log.clean(&dirt, &LIMITS, &Meanwhile(&act, Cell::new(false)), NOW);
        assert!(matches!(done, Err(CleanError::Stopped)), "{case}: {done:?}");
        assert_eq!(world.log.cleaning.cleaned_to(), None, "{case}");
        assert!(!world.names().iter().any(|name| name.ends_with(".cleaned")), "{case}");
        if !case.starts_with("retired") {
            let expected: Vec<Offset> = (world.log.log_start()..world.log.end_offset()).collect();
            assert_eq!(world.read_from(world.log.log_start()).unwrap(), expected, "{case}");
        }
    }
}

#[test]
fn a_log_truncated_just_before_compaction_does_not_count_as_cleaned() {
    let world = compacted();
    for offset in 0..100 {
        world.put("k", Some(&offset.to_string()));
    }
    world.log.roll(world.now).unwrap();
    let dirt = world.dirt();
    world.log.truncate_to(30, NOW).unwrap();
    let done = world.log.clean(&dirt, &LIMITS, &Free, NOW);
    assert!(matches!(done, Err(CleanError::Stopped)), "{done:?}");
    assert_eq!((world.log.cleaning.cleaned_to(), world.records().len()), (None, 30));
    world.put("k", Some("31"));
    let report = world.roll_and_clean();
    assert_eq!(
        (report.end, world.log.cleaning.cleaned_to(), world.records().len()),
        (31, Some(31), 1)
    );
    world.log.truncate_to(10, NOW).unwrap();
    assert_eq!(world.log.cleaning.cleaned_to(), Some(10));
}

#[test]
fn compaction_leaves_a_damaged_log_unchanged() {
    // `None` stands for the base offset of the last batch.
    for flip in [Some(20), Some(70), Some(500), None] {
        let world = compacted();
        for offset in 0..40 {
            world.put("k", Some(&offset.to_string()));
        }
        world.log.roll(world.now).unwrap();
        let path = world.path("00000000000000000000.log");
        let mut bytes = std::fs::read(&path).unwrap();
        let flip = flip.unwrap_or_else(|| bytes.len() - world.all_batches()[39].len() + 6);
        bytes[flip] ^= 0x40;
        std::fs::write(&path, &bytes).unwrap();
        assert!(
            matches!(world.clean_with(&LIMITS), Err(CleanError::Damaged { .. })),
            "{flip}"
        );
        assert_eq!(std::fs::read(&path).unwrap(), bytes);
        assert!(
            !world
                .names()
                .iter()
                .any(|name| name.ends_with(".cleaned") || name.ends_with(".deleted"))
        );
    }
}

#[test]
fn retention_also_removes_compacted_segments() {
    let mut world = compacted();
    for offset in 0..60 {
        world.put(&format!("k{}", offset % 40), Some(&"v".repeat(50)));
    }
    world.roll_and_clean();
    world.set(|settings| settings.retention_ms = 5_000);
    world.now += 5_001;
    world.fill(1);
    assert_eq!(
        world.log.apply_retention(world.now).unwrap(),
        0,
        "compact alone keeps for ever"
    );
    world.log.delete_records(35).unwrap();
    assert!(
        world.log.apply_retention(world.now).unwrap() > 0,
        "but not what was deleted"
    );
    assert_eq!(world.log.log_start(), 35);
    world.set(|settings| settings.delete = true);
    assert!(world.log.apply_retention(world.now).unwrap() > 0);
    let left: Vec<Offset> = world.records().iter().map(|record| record.0).collect();
    assert_eq!((left, world.log.log_start()), (vec![60], 60));
    world.fill(1);
    assert_eq!(world.roll_and_clean().first_dirty, 60, "what was clean is gone");
}

#[test]
fn a_batch_larger_than_the_cleaner_buffer_is_compacted() {
    let world = World::with(|settings| {
        settings.batches.compacted = true;
        settings.segment_bytes = 200_000;
    });
    let large = "x".repeat(50_000);
    world.put("large", Some("old"));
    world.put("large", Some(&large));
    world.put("small", Some("s"));
    world.roll_and_clean();
    assert_eq!(table(&world.records()).get("large"), Some(&large));
    assert_eq!(world.records().len(), 2);
}

/// A log whose old snapshots have a transaction as open that compaction has removed since, together with its marker.
fn with_outdated_snapshots() -> World {
    let mut world = compacted();
    // Each segment is too large to be merged with another one, so each keeps its snapshot.
    let fill = |world: &World, key: &str| world.put(key, Some(&"v".repeat(600)));
    fill(&world, "first");
    world.append(&record(spec(7, 0, true), "k", Some("old"))).unwrap();
    world.log.roll(world.now).unwrap();
    fill(&world, "second");
    world
        .log
        .append(&marker(7, 0, true), &AppendOptions::coordinator(0), world.now)
        .unwrap();
    world.put("k", Some("new"));
    world.log.expire_producers(Timestamp::MAX);
    for round in 0..4 {
        world.log.roll(world.now).unwrap();
        fill(&world, &format!("round-{round}"));
        world.roll_and_clean();
        world.now += 2 * world.settings.delete_retention_ms;
    }
    world
}

#[test]
fn losing_the_latest_snapshot_does_not_reopen_a_transaction_that_compaction_has_removed() {
    for is_still_compacted in [true, false] {
        let mut world = with_outdated_snapshots();
        world.set(|settings| settings.batches.compacted = is_still_compacted);
        let snapshots = world.names().into_iter().filter(|name| name.ends_with(".snapshot"));
        snapshots
            .skip(1)
            .for_each(|name| std::fs::write(world.path(&name), "").unwrap());
        world.crash();
        assert_eq!(world.log.ongoing_transactions(), []);
    }
}

#[test]
fn a_truncation_does_not_reopen_such_a_transaction_even_if_the_checkpoint_of_compaction_was_lost() {
    let world = with_outdated_snapshots();
    world.log.cleaning.set_cleaned_to(None);
    world.log.truncate_to(4, world.now).unwrap();
    assert_eq!(world.log.ongoing_transactions(), []);
}

#[test]
fn a_copy_keeps_its_log_start_offset_if_its_first_batch_is_too_far_away_for_the_first_segment() {
    const FAR: Offset = 3_000_000_000;
    let mut world = compacted();
    let far = BatchSpec {
        base_offset: FAR,
        ..BatchSpec::default()
    };
    world
        .log
        .append_as_follower(&record(far, "key", Some("value")), 0, NOW)
        .unwrap();
    world.log.flush(FAR + 1, NOW).unwrap();
    let known = Known {
        replicated: true,
        ..world.known()
    };
    world.reopen(false, known);
    assert_eq!((world.log.log_start(), world.first_loss()), (0, None));
    assert_eq!(world.read_from(1).unwrap(), [FAR]);
}

#[test]
fn an_empty_marker_after_a_real_one_hides_no_outcome_from_a_follower() {
    let (leader, follower) = (compacted(), compacted());
    leader.append(&record(spec(7, 0, true), "key", Some("value"))).unwrap();
    follower
        .log
        .append_as_follower(&leader.all_batches()[0], 0, NOW)
        .unwrap();
    let marker_at = |base_offset| BatchSpec {
        base_offset,
        control: true,
        ..spec(7, -1, true)
    };
    let real = record(marker_at(1), "key", None);
    let empty = BatchBuilder::new(marker_at(2)).finish(Compression::NONE);
    assert_eq!(follower.log.missed_in(&empty, NOW), Missed::Outcome);
    assert_ne!(follower.log.missed_in(&[real, empty].concat(), NOW), Missed::Outcome);
}

#[test]
fn a_tombstone_beyond_a_full_offset_map_outlives_the_value_that_it_deletes() {
    let mut world = compacted();
    for key in 0..9 {
        world.put(&format!("k{key}"), Some("v"));
    }
    let tombstone = world.put("k0", None);
    world.log.roll(world.now).unwrap();
    let limits = CleanerLimits {
        map_bytes: 24 * 8,
        ..LIMITS
    };
    assert!(world.clean_with(&limits).unwrap().end < tombstone);
    world.now += 10_000;
    world.clean();
    assert_eq!(world.records().pop(), Some((tombstone, Some("k0".into()), None)));
}

#[test]
fn the_minimum_lag_protects_records_without_a_timestamp() {
    let mut world = compacted();
    world.set(|settings| settings.min_compaction_lag_ms = 60_000);
    let mut batch = BatchBuilder::new(BatchSpec::default());
    batch.push(-1, Some(b"k"), Some(b"v"), &[]);
    world.append(&batch.finish(Compression::NONE)).unwrap();
    world.log.roll(world.now).unwrap();
    world.now = world.log.segments()[0].modified().unwrap();
    assert_eq!(world.dirt().first_uncleanable, 0);
    world.log.cleaning.set_cleaned_to(Some(1_000));
    assert_eq!(world.dirt().first_uncleanable, 0, "even with a wrong checkpoint");
    world.now += 60_001;
    assert_eq!(world.dirt().first_uncleanable, 1);
}

#[test]
fn copied_gaps_are_no_losses_after_a_power_failure_although_the_topic_is_not_compacted_any_more() {
    let mut world = World::small_segments();
    for base_offset in (0..390).step_by(10).chain([381]) {
        let spec = BatchSpec {
            base_offset,
            leader_epoch: 0,
            ..BatchSpec::default()
        };
        world
            .log
            .append_as_follower(&record(spec, "key", Some("value")), 0, NOW)
            .unwrap();
    }
    world.crash();
    assert_eq!(world.records().len(), 40);
    world.log.flush(Offset::MAX, NOW).unwrap();
    world.reopen(
        false,
        Known {
            replicated: true,
            ..world.known()
        },
    );
    assert_eq!(world.first_loss(), None);
}

#[test]
fn a_retry_is_recognized_after_its_batch_was_compacted_and_the_next_one_truncated() {
    let world = compacted();
    let first = record(spec(7, 0, false), "key", Some("old"));
    world.append(&first).unwrap();
    world.put("key", Some("new"));
    world.log.roll(NOW).unwrap();
    let uncommitted = record(spec(7, 1, false), "other", Some("value"));
    world.log.append(&uncommitted, &AppendOptions::client(0), NOW).unwrap();
    world.roll_and_clean();
    world.log.truncate_to(2, NOW).unwrap();
    assert!(world.append(&first).unwrap().duplicate);
}

#[test]
fn an_older_version_of_a_closed_segment_is_noticed_after_a_power_failure() {
    let mut world = compacted();
    world.put("first", Some("value"));
    let older = world.all_batches().remove(0);
    world.put("second", Some("value"));
    world.log.roll(NOW).unwrap();
    world.put("third", Some("value"));
    world.log.flush(Offset::MAX, NOW).unwrap();
    let intact = world.replica();
    std::fs::write(world.path("00000000000000000000.log"), older).unwrap();
    world.reopen(
        false,
        Known {
            replicated: true,
            ..world.known()
        },
    );
    world.expect_damage(1..2);
    world.expect_repair(&intact);
}

#[test]
fn listed_segments_that_were_deleted_are_not_missing_even_without_the_leader_epochs() {
    let mut world = compacted();
    for _ in 0..2 {
        world.log.roll(NOW).unwrap();
        world.put("key", Some("value"));
    }
    world.log.delete_records(1).unwrap();
    assert_eq!(world.log.apply_retention(NOW).unwrap(), 1);
    let known = Known {
        replicated: true,
        extent_at_stop: Some(world.log.current_extent()),
        ..world.stop()
    };
    std::fs::remove_file(world.path("leader-epoch-checkpoint")).unwrap();
    world.reopen(true, known);
    assert_eq!(world.first_loss(), None);
}

#[test]
fn a_copied_tombstone_stays_for_its_full_time_after_this_replica_has_removed_the_value() {
    let (leader, mut follower) = (compacted(), compacted());
    for world in [&leader, &follower] {
        world.put("key", Some("deleted"));
    }
    leader.put("key", None);
    leader.roll_and_clean();
    let stamped = leader.all_batches().pop().unwrap();
    follower.log.append_as_follower(&stamped, 0, NOW).unwrap();
    follower.log.advance_high_watermark(2);
    for (wait, tombstones) in [(5_000, 1), (999, 1), (1, 0)] {
        follower.now += wait;
        follower.roll_and_clean();
        assert_eq!(
            follower.records(),
            vec![(1, Some("key".into()), None); tombstones],
            "{wait}"
        );
    }
}

#[test]
fn a_cleaner_checkpoint_that_is_too_high_does_not_bring_a_deleted_key_back() {
    let mut world = compacted();
    world.put("key", Some("deleted"));
    world.put("key", None);
    world.log.cleaning.set_cleaned_to(Some(2));
    for _ in 0..2 {
        world.put("other", Some("value"));
        world.roll_and_clean();
        world.now += 5_000;
    }
    assert!(world.records().contains(&(1, Some("key".into()), None)));
}

#[test]
fn wrong_offset_deltas_do_not_make_a_round_end_beyond_the_log() {
    let mut builder = BatchBuilder::new(BatchSpec::default());
    (0..20).for_each(|key| builder.push(NOW, Some(&[key]), Some(b"v"), &[]));
    let mut bytes = builder.finish(Compression::NONE).to_vec();
    // Each record has 9 bytes, and the fourth is its offset delta.
    bytes[64..].iter_mut().step_by(9).for_each(|delta| *delta = 100);
    let checksum = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
    let world = compacted();
    // Clients cannot append such a batch, but a leader that runs Kafka 4.3.1 may have accepted it.
    bytes[12..16].copy_from_slice(&0_i32.to_be_bytes());
    world.log.append_as_follower(&bytes.into(), 0, NOW).unwrap();
    world.log.advance_high_watermark(20);
    world.log.delete_records(19).unwrap();
    assert_eq!(world.roll_and_clean().end, 20);
}

#[test]
fn a_slow_reader_of_a_removed_segment_does_not_get_the_file_of_its_successor() {
    let world = compacted();
    let overwrite = || {
        world.put("key", Some("old"));
        world.put("key", Some("new"));
        world.roll_and_clean();
    };
    let first = world.log.segments()[0].clone();
    overwrite();
    world.log.delete_expired_files(i64::MAX).unwrap();
    overwrite();
    first.close();
    assert!(first.file().is_err());
}

#[test]
fn a_kill_after_a_roll_keeps_the_producers_whose_batches_were_deleted() {
    let mut world = compacted();
    world.set(|settings| settings.delete = true);
    world.append(&produced(5, 0, 0)).unwrap();
    world.roll_and_clean();
    world.put("key", Some("value"));
    world.log.delete_records(1).unwrap();
    world.log.apply_retention(world.now).unwrap();
    assert_eq!(world.log.segments()[0].base_offset, 1);
    world.log.roll(world.now).unwrap();
    world.reopen(false, Known::flushed_to(1, 2));
    assert!(world.append(&produced(5, 0, 0)).unwrap().duplicate);
}
