//! Recovery after crashes, with lost or damaged index files and flipped bits.

use crate::log::integrity::manifest::ListedSegment;
use crate::log::read::ReadError;
use crate::log::tests::replicas::IN_SYNC;
use crate::log::tests::world::{Known, NOW, World, batch, marker, produced, transactional, unverified};
use crate::log::{AppendOptions, Log};
use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;

const FIRST: &str = "00000000000000000000";

pub(super) fn flip(path: &Path, position: u64, bit: u8) {
    let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, position).unwrap();
    file.write_all_at(&[byte[0] ^ bit], position).unwrap();
}

fn append_to(path: &Path, bytes: &[u8]) {
    OpenOptions::new()
        .append(true)
        .create(true)
        .open(path)
        .unwrap()
        .write_all(bytes)
        .unwrap();
}

fn files(world: &World) -> Vec<(String, Vec<u8>)> {
    world
        .names()
        .into_iter()
        .map(|name| (name.clone(), std::fs::read(world.path(&name)).unwrap()))
        .collect()
}

#[test]
fn all_other_files_are_rebuilt_from_the_log_files() {
    let mut world = World::small_segments();
    world.fill(20);
    world.append(&produced(5, 0, 0)).unwrap();
    world.stop();
    let before = files(&world);
    for name in world.names() {
        if !name.ends_with(".log") {
            std::fs::remove_file(world.path(&name)).unwrap();
        }
    }
    let report = world.reopen(false, Known::flushed_to(0, 21));
    assert!(report.damaged.is_empty() && report.cut_bytes == 0);
    assert_eq!(world.read_from(0).unwrap(), (0..21).collect::<Vec<_>>());
    assert!(world.append(&produced(5, 0, 0)).unwrap().duplicate);
    world.stop();
    assert_eq!(files(&world), before);
}

#[test]
fn recovery_truncates_only_the_garbage_after_the_last_batch() {
    let noise: Vec<u8> = (0..400u32).map(|index| (index * 31 % 256) as u8).collect();
    for (case, tail) in [
        ("noise", &noise[..]),
        ("zeros", &[0; 5_000]),
        ("a few bytes", &[1, 2, 3]),
    ] {
        let mut world = World::small_segments();
        world.fill(10);
        let last = world.names().into_iter().rfind(|name| name.ends_with(".log")).unwrap();
        append_to(&world.path(&last), tail);
        let report = world.crash();
        assert_eq!(report.cut_bytes, tail.len() as u64, "{case}");
        assert!(report.damaged.is_empty(), "{case}");
        assert_eq!(world.read_from(0).unwrap(), (0..10).collect::<Vec<_>>(), "{case}");
        assert_eq!(world.fill(5), 15, "{case}");
        assert_eq!(world.read_from(0).unwrap(), (0..15).collect::<Vec<_>>(), "{case}");
    }
}

#[test]
fn recovery_truncates_an_incomplete_batch_at_the_end() {
    let mut world = World::new();
    world.fill(3);
    let path = world.path(&format!("{FIRST}.log"));
    let whole = std::fs::read(&path).unwrap();
    let batch = whole.len() / 3;
    for cut in [1, 11, 12, 60, 61, 62, batch - 1] {
        std::fs::write(&path, &whole[..2 * batch + cut]).unwrap();
        let report = world.reopen(false, Known::flushed_to(0, 3));
        assert_eq!((report.cut_bytes, world.log.end_offset()), (cut as u64, 2), "{cut}");
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 2 * batch as u64);
    }
}

#[test]
fn batches_in_the_value_of_a_torn_or_damaged_batch_do_not_count() {
    for is_torn in [true, false] {
        let mut world = World::new();
        world.fill(1);
        let mut made_up = batch(&[NOW], 10).to_vec();
        made_up[..8].copy_from_slice(&1i64.to_be_bytes());
        let mut outer = BatchBuilder::new(BatchSpec::default());
        outer.push(NOW, None, Some(&[&made_up[..], &[7; 100]].concat()), &[]);
        world.append(&outer.finish(Compression::NONE)).unwrap();
        let path = world.path(&format!("{FIRST}.log"));
        let size = world.log.size();
        if is_torn {
            let file = OpenOptions::new().write(true).open(&path).unwrap();
            file.set_len(size - 50).unwrap();
        } else {
            flip(&path, size - 50, 1);
        }
        world.reopen(false, Known::flushed_to(if is_torn { 1 } else { 2 }, 1));
        assert_eq!(world.log.end_offset(), if is_torn { 1 } else { 2 });
        assert_eq!(world.read_from(1).unwrap_or_default(), [0; 0], "torn: {is_torn}");
    }
}

#[test]
fn a_wrong_length_before_another_damaged_batch_does_not_end_a_flushed_log() {
    let mut world = World::new();
    world.fill(12);
    let path = world.path(&format!("{FIRST}.log"));
    let batch = world.log.size() / 12;
    flip(&path, batch + 9, 1);
    flip(&path, 2 * batch + 100, 1);
    world.reopen(false, Known::flushed_to(12, 12));
    assert_eq!(world.read_from(3).unwrap(), Vec::from_iter(3..12));
}

#[test]
fn a_corrupt_batch_becomes_unreadable_but_later_batches_are_kept() {
    // Changes one field of the second batch: the value, the length, the offset (a bit higher, much higher, much lower),
    // the magic byte, the checksum.
    for (at, bit) in [(100, 4), (11, 4), (7, 4), (3, 4), (7, 1), (16, 1), (18, 1)] {
        for flushed in [0, 6, 12] {
            let mut world = World::with(|settings| settings.index_interval_bytes = 1);
            world.fill(12);
            let path = world.path(&format!("{FIRST}.log"));
            let batch = std::fs::metadata(&path).unwrap().len() / 12;
            flip(&path, batch + at, bit);
            let report = world.reopen(false, Known::flushed_to(flushed, 12));
            let case = format!("byte {at}, flushed to {flushed}");
            assert_eq!(report.cut_bytes, 0, "{case}");
            assert_eq!(report.damaged.len(), 1, "{case}");
            assert_eq!(
                (report.damaged[0].first_offset, report.damaged[0].next_offset),
                (1, 2),
                "{case}"
            );
            assert_eq!(world.log.end_offset(), 12, "{case}");
            assert!(
                matches!(world.log.read(1, 1_000, true, 12), Err(ReadError::Corrupt)),
                "{case}"
            );
            assert_eq!(
                world.log.read(0, 10_000, true, 12).unwrap().length() as u64,
                batch,
                "{case}"
            );
            assert_eq!(world.read_from(2).unwrap(), (2..12).collect::<Vec<_>>(), "{case}");
            assert_eq!(world.fill(1), 13, "{case}");
            assert_eq!(world.read_from(11).unwrap(), [11, 12], "{case}");
        }
    }
}

#[test]
fn corruption_in_a_closed_segment_affects_only_one_batch() {
    let mut world = World::small_segments();
    world.fill(20);
    let path = world.path(&format!("{FIRST}.log"));
    let length = std::fs::metadata(&path).unwrap().len();
    flip(&path, length - 10, 4);
    let report = world.crash();
    assert_eq!(report.damaged.len(), 1);
    let damaged = report.damaged[0].first_offset;
    assert!(matches!(world.read_from(damaged), Err(ReadError::Corrupt)));
    assert_eq!(
        world.read_from(damaged + 1).unwrap(),
        (damaged + 1..20).collect::<Vec<_>>()
    );
    assert_eq!(std::fs::metadata(&path).unwrap().len(), length, "kept for repair");
}

#[test]
fn damaged_flushed_records_are_not_truncated_and_their_offsets_not_reused() {
    for (case, clean) in [("crash", false), ("clean stop", true)] {
        let mut world = World::new();
        world.fill(10);
        let known = world.stop();
        let path = world.path(&format!("{FIRST}.log"));
        let length = std::fs::metadata(&path).unwrap().len();
        flip(&path, length - 120, 4);
        if clean {
            OpenOptions::new()
                .write(true)
                .open(&path)
                .unwrap()
                .set_len(length - 50)
                .unwrap();
        }
        let report = world.reopen(clean, known);
        assert_eq!((report.damaged.len(), report.cut_bytes), (1, 0), "{case}");
        assert_eq!(world.log.end_offset(), 10, "{case}");
        assert!(matches!(world.read_from(9), Err(ReadError::Corrupt)), "{case}");
        assert_eq!(world.fill(1), 11, "{case}");
        assert_eq!(world.read_from(10).unwrap(), [10], "{case}");
        assert_eq!(
            world.log.read(0, 10_000, true, 11).unwrap().length() as u64,
            length / 10 * 9,
            "{case}"
        );
        world.restart();
        assert_eq!(world.read_from(10).unwrap(), [10], "{case}");
        // After a clean shutdown the start verifies no checksums, so the reader must detect the damage.
        let found = world.log.read(9, 10_000, true, 11).map(|slice| slice.bytes().unwrap());
        assert!(
            found.is_err() || found.is_ok_and(|bytes| batches(&bytes).all(|batch| !batch.is_intact())),
            "{case}"
        );
    }
}

#[test]
fn the_log_start_offset_stays_even_if_the_first_records_are_unreadable() {
    let mut world = World::small_segments();
    world.fill(20);
    let path = world.path(&format!("{FIRST}.log"));
    let length = std::fs::metadata(&path).unwrap().len() as usize;
    std::fs::write(&path, vec![0; length]).unwrap();
    std::fs::remove_file(world.path("leader-epoch-checkpoint")).unwrap();
    world.reopen(false, Known::flushed_to(20, 20));
    assert_eq!(world.log.log_start(), 0);
}

/// Damages an index file or a snapshot.
fn harm(path: &Path, damage_kind: &str) {
    let length = std::fs::metadata(path).unwrap().len();
    let noise: Vec<u8> = (0..length.max(50)).map(|index| (index * 7_919 % 251) as u8).collect();
    match damage_kind {
        "lost" => std::fs::remove_file(path).unwrap(),
        "empty" => std::fs::write(path, b"").unwrap(),
        "noise" => std::fs::write(path, &noise).unwrap(),
        "noise of the same length" => std::fs::write(path, &noise[..length as usize]).unwrap(),
        "flipped bit" => {
            let mut bytes = std::fs::read(path).unwrap();
            bytes[5] ^= 1;
            std::fs::write(path, bytes).unwrap();
        }
        "longer" => append_to(path, &noise[..24]),
        "zeros behind" => append_to(path, &[0; 24]),
        "shorter" => OpenOptions::new()
            .write(true)
            .open(path)
            .unwrap()
            .set_len(length / 2)
            .unwrap(),
        "odd length" => OpenOptions::new()
            .write(true)
            .open(path)
            .unwrap()
            .set_len(length.saturating_sub(1))
            .unwrap(),
        _ => unreachable!(),
    }
}

#[test]
fn damage_to_files_other_than_log_files_loses_no_records() {
    let harms = [
        "lost",
        "empty",
        "noise",
        "noise of the same length",
        "longer",
        "zeros behind",
        "shorter",
        "odd length",
    ];
    for clean in [true, false] {
        for damage_kind in harms {
            for pick in [
                "first.index",
                "first.timeindex",
                "last.index",
                "last.timeindex",
                "snapshot",
                "leader-epoch-checkpoint",
                "partition.metadata",
            ] {
                survives(clean, damage_kind, pick);
            }
        }
    }
}

fn survives(clean: bool, damage_kind: &str, pick: &str) {
    let case = format!("{pick} {damage_kind}, clean: {clean}");
    let mut world = World::small_segments();
    world.fill(20);
    for sequence in 0..7 {
        world.append(&produced(5, 0, sequence)).unwrap();
    }
    let known = world.stop();
    let bases: Vec<String> = world
        .names()
        .iter()
        .filter_map(|name| name.strip_suffix(".log").map(String::from))
        .collect();
    let name = match pick.split_once('.') {
        Some(("first", suffix)) => format!("{}.{suffix}", bases.first().unwrap()),
        Some(("last", suffix)) => format!("{}.{suffix}", bases.last().unwrap()),
        _ if pick == "snapshot" => world
            .names()
            .into_iter()
            .rfind(|name| name.ends_with(".snapshot"))
            .unwrap(),
        _ => pick.to_string(),
    };
    harm(&world.path(&name), damage_kind);
    let report = world.reopen(clean, known);
    assert!(report.damaged.is_empty() && report.cut_bytes == 0, "{case}");
    assert_eq!(world.log.end_offset(), 27, "{case}");
    for from in [0, 3, 13, 26] {
        assert_eq!(world.read_from(from).unwrap(), (from..27).collect::<Vec<_>>(), "{case}");
    }
    let found = world.log.offset_for_timestamp(world.now).unwrap();
    assert_eq!(found.map(|found| found.offset), Some(0), "{case}");
    for sequence in 2..7 {
        assert!(
            world.append(&produced(5, 0, sequence)).unwrap().duplicate,
            "{case}: {sequence}"
        );
    }
    assert_eq!(world.log.epochs.latest(), Some(0), "{case}");
    assert_eq!(world.fill(3), 30, "{case}");
    world.restart();
    assert_eq!(world.read_from(0).unwrap(), (0..30).collect::<Vec<_>>(), "{case}");
}

#[test]
fn unknown_files_in_a_partition_folder_are_ignored_with_a_warning() {
    let mut world = World::new();
    world.fill(3);
    let known = world.stop();
    std::fs::write(world.path("hello.log"), b"hello").unwrap();
    std::fs::create_dir(world.path("lost+found")).unwrap();
    std::fs::write(world.path("00000000000000000000.what"), b"").unwrap();
    let report = world.reopen(true, known);
    assert_eq!(report.warnings.len(), 1, "{:?}", report.warnings);
    assert!(report.warnings[0].contains("hello.log") && report.warnings[0].contains("lost+found"));
    assert_eq!(world.read_from(0).unwrap(), [0, 1, 2]);
    assert!(world.path("hello.log").exists());
}

#[test]
fn a_restart_completes_an_interrupted_compaction_and_removes_temporary_files() {
    for manifest in ["names the swap", "removed by Kafka", "outdated"] {
        let mut world = World::small_segments();
        world.fill(20);
        let known = world.stop();
        let second = world
            .names()
            .into_iter()
            .filter(|name| name.ends_with(".log"))
            .nth(1)
            .unwrap();
        let (first, second) = (world.path(&format!("{FIRST}.log")), world.path(&second));
        // The state after a crash between the renames of a compaction that has merged the first two segments.
        let merged = [std::fs::read(&first).unwrap(), std::fs::read(&second).unwrap()].concat();
        let listed = ListedSegment {
            end: 10,
            size: merged.len() as u64,
            txn_checksum: 0,
        };
        match manifest {
            "names the swap" => world
                .log
                .integrity
                .update(&world.log.folder, |stored| stored.swap = Some((0, listed)))
                .unwrap(),
            "removed by Kafka" => std::fs::remove_file(world.path(".ottla_manifest.deleted")).unwrap(),
            _ => {}
        }
        std::fs::write(world.path(&format!("{FIRST}.log.swap")), merged).unwrap();
        std::fs::write(world.path("00000000000000000900.log.cleaned"), b"half").unwrap();
        std::fs::write(world.path("00000000000000000001.log.deleted"), b"old").unwrap();
        world.reopen(false, known);
        if manifest == "outdated" {
            // The second segment seems to be missing, but its repair needs no other replica.
            world.repair_from(&World::new(), IN_SYNC).unwrap();
            world.log.delete_expired_files(i64::MAX).unwrap();
        }
        assert!(!second.exists(), "covered by the merged segment");
        assert_eq!(world.read_from(0).unwrap(), (0..20).collect::<Vec<_>>());
        let left = |name: &&String| {
            [".swap", ".cleaned", ".deleted"]
                .iter()
                .any(|suffix| name.ends_with(suffix))
        };
        assert_eq!(world.kafkas_names().iter().filter(left).count(), 0);
    }
}

#[test]
fn a_log_whose_files_are_all_garbage_opens_and_reuses_no_flushed_offsets() {
    let mut world = World::small_segments();
    world.fill(20);
    let known = world.stop();
    for name in world.names() {
        let length = std::fs::metadata(world.path(&name)).unwrap().len() as usize;
        let noise: Vec<u8> = (0..length).map(|index| (index * 7_919 % 241) as u8).collect();
        std::fs::write(world.path(&name), noise).unwrap();
    }
    world.reopen(
        false,
        Known {
            recovery_point: 0,
            ..known
        },
    );
    let mut known = world.stop();
    known.recovery_point = 20;
    world.reopen(false, known);
    assert_eq!(world.log.end_offset(), 20);
    assert_eq!(world.fill(1), 21);
    // The first start has cut off the garbage, so no damage is left at which a consumer would have to stop.
    assert_eq!(world.read_from(3).unwrap(), [20]);
}

#[test]
fn the_next_transaction_does_not_decide_one_whose_marker_is_damaged() {
    // The epoch of the next transaction, whether it has a record, and whether it ends.
    let next = [(0, true, true), (1, true, false), (1, false, true)];
    for (commit, (next_epoch, has_record, next_ends)) in next.into_iter().flat_map(|next| [(false, next), (true, next)])
    {
        let mut world = World::new();
        let append = |batch| world.log.append_as_follower(&batch, 0, NOW).unwrap();
        let at = |offset: i64, batch: Bytes| Bytes::from([&offset.to_be_bytes(), &batch[8..]].concat());
        append(at(0, transactional(5, 0, 0)));
        append(at(1, marker(5, 0, commit)));
        let marker_end = world.log.size();
        if has_record {
            append(at(2, transactional(5, next_epoch, 1)));
        }
        if next_ends {
            append(at(world.log.end_offset(), marker(5, next_epoch, !commit)));
        }
        let state = |log: &Log| {
            (
                log.segments().aborted_transactions(0, 4).unwrap(),
                log.ongoing_transactions(),
            )
        };
        let before = state(&world.log);
        flip(&world.path(&format!("{FIRST}.log")), marker_end - 2, 1);
        let killed = Known {
            extent_at_stop: Some(world.log.current_extent()),
            ..world.known()
        };
        assert_eq!(world.reopen(false, killed).damaged.len(), 1);
        assert_eq!(state(&world.log), before, "commit: {commit}, epoch: {next_epoch}");
    }
}

#[test]
fn a_damaged_abort_marker_at_the_end_of_a_flushed_log_still_counts() {
    let mut world = World::new();
    world.log.append(&transactional(5, 0, 0), &unverified(), NOW).unwrap();
    world
        .log
        .append(&marker(5, 0, false), &AppendOptions::coordinator(0), NOW)
        .unwrap();
    flip(&world.path(&format!("{FIRST}.log")), world.log.size() - 2, 1);
    world.reopen(false, Known::flushed_to(2, 2));
    assert_eq!(world.log.segments().aborted_transactions(0, 2).unwrap().len(), 1);
    assert_eq!(world.log.ongoing_transactions(), []);
}

#[test]
fn a_transaction_index_that_is_damaged_while_the_log_is_open_is_not_believed() {
    for is_emptied in [true, false] {
        let world = World::new();
        world.log.append(&transactional(5, 0, 0), &unverified(), NOW).unwrap();
        world
            .log
            .append(&marker(5, 0, false), &AppendOptions::coordinator(0), NOW)
            .unwrap();
        let zeros = vec![0; if is_emptied { 0 } else { 34 }];
        std::fs::write(world.path(&format!("{FIRST}.txnindex")), zeros).unwrap();
        if !is_emptied {
            world.fill(1);
            world.log.truncate_to(2, NOW).unwrap();
        }
        let read = world.log.segments().aborted_transactions(0, 2);
        assert!(read.is_err_and(|error| ReadError::from(error).is_damage()));
    }
}

#[test]
fn a_damaged_transaction_index_does_not_hide_aborted_transactions() {
    for clean in [true, false] {
        for damage_kind in ["lost", "empty", "noise", "longer", "odd length"] {
            let case = format!("{damage_kind}, clean: {clean}");
            let mut world = World::new();
            for epoch in 0..4 {
                world.append(&transactional(5, epoch, 0)).unwrap();
                let as_marker = AppendOptions {
                    transaction_version: 2,
                    ..AppendOptions::coordinator(0)
                };
                world
                    .log
                    .append(&marker(5, epoch + 1, epoch == 1), &as_marker, NOW)
                    .unwrap();
                world.log.advance_high_watermark(world.log.end_offset());
            }
            let aborted = world.log.segments().aborted_transactions(0, 8).unwrap();
            assert_eq!(aborted.len(), 3);
            let known = world.stop();
            harm(&world.path(&format!("{FIRST}.txnindex")), damage_kind);
            world.reopen(clean, known);
            assert_eq!(
                world.log.segments().aborted_transactions(0, 8).unwrap(),
                aborted,
                "{case}"
            );
        }
    }
}

#[test]
fn a_changed_transaction_index_of_a_flushed_segment_is_rebuilt_after_a_power_failure() {
    for damage_kind in ["empty", "shorter", "flipped bit"] {
        let mut world = World::new();
        for producer in [5, 6] {
            world.append(&transactional(producer, 0, 0)).unwrap();
            world
                .log
                .append(&marker(producer, 0, false), &AppendOptions::coordinator(0), NOW)
                .unwrap();
            world.log.advance_high_watermark(world.log.end_offset());
        }
        world.log.roll(NOW).unwrap();
        world.log.flush(4, NOW).unwrap();
        let aborted = world.log.segments().aborted_transactions(0, 4).unwrap();
        let known = world.known();
        harm(&world.path(&format!("{FIRST}.txnindex")), damage_kind);
        world.reopen(false, known);
        assert_eq!(
            world.log.segments().aborted_transactions(0, 4).unwrap(),
            aborted,
            "{damage_kind}"
        );
    }
}

#[test]
fn a_truncation_does_not_make_a_changed_transaction_index_pass_for_intact() {
    let mut world = World::new();
    for producer in [5, 6] {
        world.append(&transactional(producer, 0, 0)).unwrap();
        let abort = marker(producer, 0, false);
        world.log.append(&abort, &AppendOptions::coordinator(0), NOW).unwrap();
    }
    let path = world.path(&format!("{FIRST}.txnindex"));
    let mut entries = std::fs::read(&path).unwrap();
    // The last byte of the first producer id.
    entries[9] ^= 8;
    std::fs::write(&path, entries).unwrap();
    world.log.truncate_to(2, NOW).unwrap();
    let known = world.stop();
    world.reopen(true, known);
    assert_eq!(
        world.log.segments().aborted_transactions(0, 2).unwrap()[0].producer_id,
        5
    );
}

#[test]
fn the_transaction_index_is_rebuilt_if_all_indexes_of_a_closed_segment_are_lost() {
    let mut world = World::small_segments();
    world.append(&transactional(5, 0, 0)).unwrap();
    world
        .log
        .append(&marker(5, 0, false), &AppendOptions::coordinator(0), NOW)
        .unwrap();
    world.fill(20);
    world.log.advance_high_watermark(world.log.end_offset());
    let aborted = world.log.segments().aborted_transactions(0, 2).unwrap();
    assert_eq!(aborted.len(), 1);
    let known = world.stop();
    for kind in ["index", "timeindex", "txnindex"] {
        std::fs::remove_file(world.path(&format!("{FIRST}.{kind}"))).unwrap();
    }
    world.reopen(true, known);
    assert_eq!(world.log.segments().aborted_transactions(0, 2).unwrap(), aborted);
}

#[test]
fn a_lost_transaction_index_of_a_closed_segment_is_rebuilt() {
    for clean in [true, false] {
        for all in [true, false] {
            let mut world = World::small_segments();
            world.fill(10);
            world.append(&transactional(5, 0, 0)).unwrap();
            world
                .log
                .append(&marker(5, 0, false), &AppendOptions::coordinator(0), NOW)
                .unwrap();
            world.fill(20);
            world.log.advance_high_watermark(world.log.end_offset());
            let aborted = world.log.segments().aborted_transactions(0, 20).unwrap();
            assert_eq!(aborted.len(), 1);
            let known = world.stop();
            for name in world.names().iter().filter(|name| name.ends_with(".txnindex")) {
                let path = world.path(name);
                if all || std::fs::metadata(&path).unwrap().len() > 0 {
                    std::fs::remove_file(path).unwrap();
                }
            }
            world.reopen(clean, known);
            let found = world.log.segments().aborted_transactions(0, 20).unwrap();
            assert_eq!(found, aborted, "clean: {clean}, all: {all}");
        }
    }
}

#[test]
fn leader_epochs_of_truncated_records_do_not_return_after_a_power_failure() {
    let mut world = World::new();
    let append = |world: &World, epochs: &[i32]| {
        for epoch in epochs {
            let options = AppendOptions::client(*epoch);
            world.log.append(&batch(&[world.now], 10), &options, world.now).unwrap();
        }
    };
    append(&world, &[1, 1, 5, 5]);
    let file = world.path("leader-epoch-checkpoint");
    let old = std::fs::read(&file).unwrap();
    world.log.truncate_to(1, world.now).unwrap();
    append(&world, &[3, 3, 4, 6]);
    std::fs::write(&file, old).unwrap();
    world.crash();
    assert_eq!(
        [0, 1, 2, 3, 4].map(|offset| world.log.epochs.at(offset)),
        [1, 3, 3, 4, 6].map(Some)
    );
}

#[test]
fn a_wrong_entry_of_the_offset_index_hides_no_aborted_transaction() {
    let world = World::with(|settings| settings.index_interval_bytes = 1);
    world.fill(3);
    world.append(&transactional(7, 0, 0)).unwrap();
    world
        .log
        .append(&marker(7, 0, false), &AppendOptions::coordinator(0), NOW)
        .unwrap();
    world.fill(3);
    let path = world.path("00000000000000000000.index");
    let mut index = std::fs::read(&path).unwrap();
    index.chunks_mut(8).take(7).for_each(|entry| entry[3] &= !4);
    std::fs::write(path, index).unwrap();
    let slice = world.log.read(0, 10_000, true, 5).unwrap();
    assert_eq!(world.log.aborted_in(&slice, 0).unwrap().len(), 1);
}

#[test]
fn a_recovery_point_beyond_the_end_of_a_killed_log_is_ignored() {
    let mut world = World::new();
    world.fill(3);
    let known = Known {
        extent_at_stop: Some(world.log.current_extent()),
        ..Known::flushed_to(7, 3)
    };
    world.reopen(false, known);
    world.fill(1);
    assert_eq!(world.read_from(0).unwrap(), [0, 1, 2, 3]);
}

#[test]
fn an_only_replica_keeps_intact_batches_around_a_wrong_leader_epoch() {
    for wrong in [1, 7] {
        let mut world = World::new();
        let batch = batch(&[NOW], 100);
        for _ in 0..4 {
            world.log.append(&batch, &AppendOptions::client(3), NOW).unwrap();
        }
        let path = world.path("00000000000000000000.log");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[2 * batch.len() + 15] = wrong;
        std::fs::write(path, bytes).unwrap();
        world.crash();
        assert_eq!(world.read_from(0).unwrap(), [0, 1, 2, 3], "{wrong}");
        assert_eq!(world.log.epochs.latest(), Some(3), "{wrong}");
    }
}

#[test]
fn a_truncation_notices_a_flipped_bit_that_leaves_a_transaction_open() {
    let marker_at = transactional(7, 0, 0).len() as u64;
    // The producer id of the record, and the control flag of its marker.
    for (position, bit) in [(50, 4), (marker_at + 22, 32)] {
        let mut world = World::new();
        world.append(&transactional(7, 0, 0)).unwrap();
        world
            .log
            .append(&marker(7, 0, true), &AppendOptions::coordinator(0), NOW)
            .unwrap();
        world.fill(3);
        let intact = world.replica_with(&world.all_batches()[..4]);
        flip(&world.path(&format!("{FIRST}.log")), position, bit);
        world.log.truncate_to(4, NOW).unwrap();
        world.expect_damage(0..4);
        world.expect_repair(&intact);
    }
}

#[test]
fn a_deleted_transaction_index_is_damage_but_a_deleted_offset_index_is_not() {
    for (kind, expected) in [("index", Ok(1)), ("txnindex", Err(true))] {
        let world = World::with(|settings| settings.index_interval_bytes = 1);
        world.append(&transactional(7, 0, 0)).unwrap();
        world
            .log
            .append(&marker(7, 0, false), &AppendOptions::coordinator(0), NOW)
            .unwrap();
        world.fill(3);
        world.log.segments().close_files();
        std::fs::remove_file(world.path(&format!("{FIRST}.{kind}"))).unwrap();
        let slice = world.log.read(0, 1, true, 5).unwrap();
        let found = world.log.aborted_in(&slice, 0).map(|aborted| aborted.len());
        assert_eq!(found.map_err(|error| ReadError::from(error).is_damage()), expected);
    }
}

#[test]
fn a_flipped_bit_in_an_old_sequence_number_does_not_make_a_new_batch_a_duplicate() {
    let mut world = World::new();
    for sequence in 0..4 {
        world.append(&produced(5, 0, sequence)).unwrap();
    }
    let known = world.stop();
    flip(&world.path(&format!("{FIRST}.log")), 56, 4);
    world.reopen(true, known);
    assert!(!world.append(&produced(5, 0, 4)).unwrap().duplicate);
}

#[test]
fn a_truncation_notices_a_flipped_bit_in_the_last_sequence_number_of_a_producer() {
    let mut world = World::new();
    world.append(&produced(5, 0, 0)).unwrap();
    world.fill(3);
    let intact = world.replica_with(&world.all_batches()[..3]);
    flip(&world.path(&format!("{FIRST}.log")), 56, 1);
    world.log.truncate_to(3, NOW).unwrap();
    world.expect_damage(0..3);
    world.expect_repair(&intact);
}

#[test]
fn a_last_batch_with_an_unknown_leader_epoch_is_doubtful() {
    for clean in [false, true] {
        let mut world = World::new();
        world.fill(3);
        let last = world.log.size() / 3 * 2;
        let mut known = if clean { world.stop() } else { world.known() };
        (known.replicated, known.extent_at_stop) = (true, Some(world.log.current_extent()));
        flip(&world.path(&format!("{FIRST}.log")), last + 15, 1);
        world.reopen(clean, known);
        assert_eq!(world.log.integrity.doubtful_from(), Some(2), "{clean}");
    }
}

/// A killed replica with three segments of two batches each in leader epoch 3, and the size of a batch.
fn three_segments_in_one_epoch() -> (World, Known, u64) {
    let world = World::new();
    for offset in 0..6 {
        if offset % 2 == 0 {
            world.log.roll(NOW).unwrap();
        }
        world
            .log
            .append(&batch(&[NOW], 10), &AppendOptions::client(3), NOW)
            .unwrap();
    }
    let known = Known {
        replicated: true,
        ..world.known()
    };
    let size = world.log.size() / 6;
    (world, known, size)
}

#[test]
fn a_leader_epoch_that_goes_back_is_doubtful_and_removes_no_other_epochs() {
    for recovery_point in [0, 2, 4] {
        let (mut world, known, _) = three_segments_in_one_epoch();
        flip(&world.path("00000000000000000002.log"), 15, 2);
        std::fs::remove_file(world.path("leader-epoch-checkpoint")).unwrap();
        world.reopen(
            false,
            Known {
                recovery_point,
                ..known
            },
        );
        assert_eq!(
            (world.log.integrity.doubtful_from(), world.log.epochs.at(0)),
            (Some(1), Some(3)),
            "{recovery_point}"
        );
    }
}

#[test]
fn a_batch_with_offsets_of_the_next_segment_is_damaged() {
    let (mut world, known, size) = three_segments_in_one_epoch();
    let intact = world.replica();
    flip(&world.path(&format!("{FIRST}.log")), size + 5, 1);
    world.reopen(false, known);
    world.expect_damage(1..2);
    world.expect_repair(&intact);
}

#[test]
fn after_a_power_failure_a_gap_before_the_last_batch_of_a_compacted_log_is_doubtful() {
    let (mut world, known, size) = three_segments_in_one_epoch();
    world.settings.batches.compacted = true;
    flip(&world.path("00000000000000000004.log"), size + 7, 2);
    world.reopen(false, known);
    assert_eq!(world.log.integrity.doubtful_from(), Some(5));
}

#[test]
fn a_leader_epoch_that_is_listed_too_late_is_corrected() {
    let (mut world, known, _) = three_segments_in_one_epoch();
    world.stop();
    std::fs::write(world.path("leader-epoch-checkpoint"), "0\n2\n2 0\n3 4\n").unwrap();
    world.reopen(true, known);
    assert_eq!(
        (world.first_loss(), world.log.epoch_end_offset(2)),
        (None, Some((2, 0)))
    );
}

#[test]
fn a_lowered_last_offset_does_not_let_readers_skip_records() {
    let mut world = World::new();
    world.append(&batch(&[NOW; 4], 10)).unwrap();
    world.fill(2);
    let known = world.stop();
    world.reopen(true, known);
    flip(&world.path(&format!("{FIRST}.log")), 26, 2);
    assert!(matches!(world.log.read(2, 1_000, true, 6), Err(ReadError::Corrupt)));
    assert_eq!(world.log.read(4, 1_000, true, 6).unwrap().first_offset, 4);
}

#[test]
fn a_leader_epoch_that_is_listed_too_high_is_corrected() {
    let (mut world, known, _) = three_segments_in_one_epoch();
    world.stop();
    std::fs::write(world.path("leader-epoch-checkpoint"), "0\n1\n7 0\n").unwrap();
    world.reopen(true, known);
    assert_eq!((world.first_loss(), world.log.epochs.latest()), (None, Some(3)));
}

#[test]
fn the_first_batch_of_a_leader_epoch_is_doubtful_if_it_shows_the_previous_one() {
    let (mut world, mut known, size) = three_segments_in_one_epoch();
    for _ in 0..2 {
        world
            .log
            .append(&batch(&[NOW], 10), &AppendOptions::client(7), NOW)
            .unwrap();
    }
    known.extent_at_stop = Some(world.log.current_extent());
    flip(&world.path("00000000000000000004.log"), 2 * size + 15, 4);
    world.reopen(false, known);
    assert_eq!(world.log.integrity.doubtful_from(), Some(6));
}

#[test]
fn an_index_entry_for_several_batches_is_used() {
    let mut world = World::new();
    world.fill(6);
    let size = world.log.size() as u32 / 6;
    world.log.roll(NOW).unwrap();
    let known = world.stop();
    std::fs::write(
        world.path(&format!("{FIRST}.index")),
        [4, 2 * size].map(u32::to_be_bytes).concat(),
    )
    .unwrap();
    world.reopen(true, known);
    // A search from the start of the file would fail here.
    flip(&world.path(&format!("{FIRST}.log")), 16, 1);
    assert_eq!(world.log.read(5, 1_000, true, 6).unwrap().first_offset, 5);
}
