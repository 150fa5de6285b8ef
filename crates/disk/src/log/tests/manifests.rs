//! The manifest and the roster tell a loss from what Kafka, a crash or an administrator has done on purpose.

use crate::log::tests::compacting::compacted;
use crate::log::tests::folders::Broker;
use crate::log::tests::world::{Known, NOW, TOPIC_ID, World};
use crate::log::{DirHistory, Health, Log, LogLocation, LogOpenOptions, Stop};
use crate::storage::checkpoint::{CLEANER_OFFSETS, RECOVERY_POINTS, ROSTER};
use crate::storage::folder::{MANIFEST, START};
use ottla_types::topics::TRANSACTION_STATE;
use std::fs;
use std::sync::Arc;

const FIRST: &str = "00000000000000000000.log";

fn log_of(broker: &Broker) -> Arc<Log> {
    broker.dirs.get("t", 0).unwrap()
}

fn with_records(count: i64) -> Broker {
    let broker = Broker::start();
    broker.create(0);
    broker.fill(0, count);
    broker
}

#[test]
fn kafkas_gaps_are_no_losses_after_a_kill_or_an_interrupted_first_start() {
    for has_stopped in [false, true] {
        let broker = with_records(0);
        broker.fill_with_gaps();
        broker.fill(0, 1);
        if has_stopped {
            broker.dirs.close_clean(1, 1, NOW);
            fs::remove_file(broker.path("one/.kafka_cleanshutdown")).unwrap();
        }
        broker.let_kafka_open("one/t-0");
        fs::write(broker.path("one/.ottla_running"), "").unwrap();
        fs::write(broker.path("one").join(CLEANER_OFFSETS), "0\n1\nt 0 100\n").unwrap();
        let (broker, report) = broker.restart_replicated(false);
        assert_eq!(
            (report.doubtful, log_of(&broker).end_offset()),
            (vec![], 192),
            "{has_stopped}"
        );
    }
}

#[test]
fn a_log_whose_creation_a_power_failure_has_interrupted_is_only_unproven() {
    let broker = with_records(0);
    fs::remove_file(broker.path("one/t-0").join(FIRST)).unwrap();
    let (broker, report) = broker.restart_replicated(false);
    assert_eq!(
        (report.doubtful, log_of(&broker).integrity.health()),
        (vec![], Health::Unproven)
    );
}

#[test]
fn a_log_stays_unproven_over_restarts_until_it_has_led_or_followed() {
    let (broker, _) = with_records(3).restart_replicated(false);
    let (broker, _) = broker.restart_replicated(true);
    assert_eq!(log_of(&broker).integrity.health(), Health::Unproven);
    log_of(&broker).lead(NOW);
    assert_eq!(
        log_of(&broker.restart_replicated(true).0).integrity.health(),
        Health::Whole
    );
}

#[test]
fn a_segment_that_was_put_back_is_served_by_an_only_replica_and_set_aside_by_others() {
    for (replicated, clean) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = World::small_segments();
        world.fill(9);
        let backup = fs::read(world.path(FIRST)).unwrap();
        world.set(|settings| settings.retention_bytes = 1);
        assert_eq!(world.log.apply_retention(NOW).unwrap(), 1);
        world.set(|settings| settings.retention_bytes = -1);
        let known = if clean { world.stop() } else { world.known() };
        fs::write(world.path(FIRST), &backup).unwrap();
        world.reopen(clean, Known { replicated, ..known });
        assert_eq!((world.log.apply_retention(NOW).unwrap(), world.first_loss()), (0, None));
        if replicated {
            assert_eq!(fs::read(world.path(FIRST).with_extension("stray")).unwrap(), backup);
        } else {
            assert_eq!(world.read_from(0).unwrap(), Vec::from_iter(0..9));
        }
    }
}

#[test]
fn a_repair_does_not_begin_on_a_disk_that_is_about_to_refuse_producers() {
    let broker = with_records(3);
    let log = log_of(&broker);
    let space = log.dir.space().unwrap();
    space.measure(&log.path(), Some(1 << 20));
    assert!(log.begin_repair(0..1, NOW).is_ok());
    log.dir.count_written((space.free() - space.reserve() - 100) as u64);
    assert!(log.dir.check_room(crate::log::SpaceUse::NewRecords).is_ok() && log.begin_repair(0..1, NOW).is_err());
}

#[test]
fn a_roll_leaves_the_roster_alone_and_its_flush_counts_after_a_power_failure() {
    let broker = with_records(3);
    broker.dirs.checkpoint_recovery_points();
    let roster = fs::read(broker.path("one").join(ROSTER)).unwrap();
    log_of(&broker).roll(NOW).unwrap();
    broker.dirs.flush(&broker.dirs.dirs()[0], NOW);
    broker.dirs.checkpoint_flushed_segments(&broker.dirs.dirs()[0]);
    assert_eq!(fs::read(broker.path("one").join(ROSTER)).unwrap(), roster);
    fs::remove_file(broker.path("one/t-0").join(MANIFEST)).unwrap();
    assert_eq!(log_of(&broker.restart(false).0).recovery_point(), 3);
}

#[test]
fn a_flipped_bit_in_the_recovery_point_does_not_turn_a_torn_end_into_damage() {
    let broker = with_records(3);
    broker.dirs.checkpoint_recovery_points();
    fs::write(broker.path("one").join(RECOVERY_POINTS), "0\n1\nt 0 8\n").unwrap();
    let path = broker.path("one/t-0").join(FIRST);
    let size = log_of(&broker).size();
    fs::File::options()
        .write(true)
        .open(path)
        .unwrap()
        .set_len(size - 1)
        .unwrap();
    let (broker, _) = broker.restart(false);
    assert_eq!(
        (
            log_of(&broker).end_offset(),
            log_of(&broker).integrity.has_lost_records()
        ),
        (2, false)
    );
}

#[test]
fn a_damaged_or_lost_note_costs_no_record_and_is_written_again() {
    for name in [ROSTER.into(), format!("t-0/{MANIFEST}"), format!("t-0/{START}")] {
        for is_lost in [false, true] {
            let broker = with_records(20);
            log_of(&broker).delete_records(2).unwrap();
            broker.dirs.close_clean(1, 1, NOW);
            let path = broker.path("one").join(&name);
            let damaged = fs::read_to_string(&path).unwrap().replace('0', "8");
            if is_lost {
                fs::remove_file(&path)
            } else {
                fs::write(&path, &damaged)
            }
            .unwrap();
            let (broker, report) = broker.restart_replicated(false);
            let log = log_of(&broker);
            assert_eq!(
                (report.doubtful, log.log_start(), log.end_offset()),
                (vec![], 2, 20),
                "{name}"
            );
            assert_ne!(fs::read_to_string(&path).unwrap(), damaged, "{name}");
        }
    }
}

#[test]
fn a_flipped_base_offset_in_a_log_from_kafka_sets_no_segment_aside() {
    let mut world = compacted();
    for key in ["a", "b", "c", "d"] {
        world.put(key, Some("value"));
        world.log.roll(NOW).unwrap();
    }
    let known = Known {
        dir_history: DirHistory::NeverOttla,
        ..world.stop()
    };
    fs::remove_file(world.path(MANIFEST)).unwrap();
    let mut bytes = fs::read(world.path(FIRST)).unwrap();
    bytes[7] ^= 2;
    fs::write(world.path(FIRST), bytes).unwrap();
    world.reopen(true, known);
    assert_eq!(world.read_from(1).unwrap(), [1, 2, 3]);
}

#[test]
fn a_missing_segment_is_found_without_any_checkpoint_and_does_not_make_the_log_short() {
    let mut world = compacted();
    for key in ["a", "b", "c"] {
        world.put(key, Some("value"));
        world.log.roll(NOW).unwrap();
    }
    world.stop();
    world.log.segments()[1].remove().unwrap();
    world.reopen(
        false,
        Known {
            replicated: true,
            ..Known::flushed_to(0, 0)
        },
    );
    assert_eq!(
        (world.log.integrity.damaged_ranges().pop(), world.log.integrity.health()),
        (Some(1..2), Health::Unproven)
    );
    assert_eq!(world.read_from(2).unwrap(), [2]);
}

#[test]
fn the_log_of_a_transaction_coordinator_remembers_a_power_failure_after_a_clean_restart() {
    let world = World::new();
    let open = |clean, now| {
        let place = LogLocation::alone(world.log.path().to_path_buf(), TRANSACTION_STATE, 0, TOPIC_ID);
        let options = LogOpenOptions {
            stop: if clean { Stop::Clean(None) } else { Stop::PowerFailure },
            dir_history: DirHistory::OttlaLast,
            now,
            ..LogOpenOptions::default()
        };
        Log::open(place, world.log.settings(), &options)
            .unwrap()
            .0
            .integrity
            .power_failed_at()
    };
    assert_eq!([open(true, 1), open(false, 2), open(true, 3)], [None, Some(2), Some(2)]);
}
