//! Periodic tasks leave idle logs alone, and still do their work on time.

use crate::log::tests::folders::Broker;
use crate::log::tests::world::{NOW, TOPIC_ID, produced};
use crate::log::{AppendOptions, Choice, Log, LogSettings};
use crate::storage::checkpoint::{HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS};
use ottla_types::clock::ClockStep;
use ottla_types::{PartitionId, Timestamp, Uuid};
use std::sync::{Arc, mpsc};
use std::time::Duration;

type Configure = fn(&mut LogSettings);

/// A log with two records in the first log dir, which all tasks have visited.
fn idle_log(broker: &Broker, partition: PartitionId, change: Configure) -> Arc<Log> {
    let first = Choice::Dir(Uuid([1; 16]));
    let log = broker
        .dirs
        .get_or_create(("t", partition), TOPIC_ID, first, Arc::default(), NOW)
        .unwrap();
    configure(&log, change);
    run_tasks(broker, NOW);
    append(&log);
    append(&log);
    run_tasks(broker, NOW);
    log
}

fn configure(log: &Log, change: Configure) {
    let mut settings = LogSettings::clone(&log.settings());
    change(&mut settings);
    log.set_settings(settings.into());
}

fn append(log: &Log) {
    log.append(&produced(1, 0, log.end_offset() as i32), &AppendOptions::client(0), NOW)
        .unwrap();
    log.advance_high_watermark(log.end_offset());
}

/// Runs each task twice, because the work of one makes the log due for the others.
fn run_tasks(Broker { dirs, .. }: &Broker, now: Timestamp) {
    for _ in 0..2 {
        dirs.apply_retention(now);
        dirs.flush_by_time(&dirs.dirs()[0], now);
        dirs.dirs().iter().for_each(|dir| dirs.flush(dir, now));
        dirs.expire_producers(now);
        dirs.delete_expired(now);
        dirs.awaits_deletion();
        dirs.grab_dirtiest(&dirs.cleanable(now), now);
        dirs.checkpoint_high_watermarks();
        dirs.checkpoint_recovery_points();
        dirs.checkpoint_log_starts();
        dirs.checkpoint_cleaned();
    }
}

fn entries(broker: &Broker, name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(broker.path("one").join(name)).unwrap();
    let mut lines = Vec::from_iter(text.lines().skip(2).map(String::from));
    lines.sort();
    lines
}

#[test]
fn periodic_tasks_do_not_visit_idle_logs() {
    let broker = Broker::start();
    let [plain, compacted, busy] = [0, 1, 2].map(|partition| idle_log(&broker, partition, |_| {}));
    configure(&compacted, |settings| settings.batches.compacted = true);
    run_tasks(&broker, NOW);
    append(&busy);
    let first = Choice::Dir(Uuid([1; 16]));
    let new = broker
        .dirs
        .get_or_create(("t", 3), TOPIC_ID, first, Arc::default(), NOW)
        .unwrap();
    new.set_follower(true);
    let (done, is_done) = mpsc::channel();
    std::thread::scope(|scope| {
        let _locked = [&plain, &compacted, &new].map(|log| (log.writer.lock(), log.tail()));
        scope.spawn(|| {
            run_tasks(&broker, NOW + 1_000);
            done.send(()).unwrap();
        });
        is_done
            .recv_timeout(Duration::from_secs(60))
            .expect("no task waits for an idle log");
    });
    assert_eq!(entries(&broker, HIGH_WATERMARKS), ["t 0 2", "t 1 2", "t 2 3", "t 3 0"]);
}

#[test]
fn an_idle_log_is_visited_when_its_time_has_come() {
    type IsDone = fn(&Log) -> bool;
    let cases: [(&str, Configure, IsDone); 3] = [
        (
            "retention",
            |settings| settings.retention_ms = 99,
            |log| log.size() == 0,
        ),
        (
            "flush",
            |settings| settings.flush_ms = 100,
            |log| log.recovery_point() == 2,
        ),
        (
            "expiry",
            |settings| settings.producer_id_expiration_ms = 100,
            |log| log.producers().is_empty(),
        ),
    ];
    for (case, change, is_done) in cases {
        let broker = Broker::start();
        let log = idle_log(&broker, 0, change);
        for (now, expected) in [(NOW + 99, false), (NOW + 100, true)] {
            run_tasks(&broker, now);
            assert_eq!(is_done(&log), expected, "{case}");
        }
    }
}

#[test]
fn an_idle_log_is_compacted_when_it_reaches_a_compaction_lag() {
    let cases: [Configure; 2] = [
        |settings| settings.min_compaction_lag_ms = 100,
        |settings| (settings.max_compaction_lag_ms, settings.min_cleanable_dirty_ratio) = (99, 1.0),
    ];
    for change in cases {
        let broker = Broker::start();
        let log = idle_log(&broker, 0, change);
        configure(&log, |settings| settings.batches.compacted = true);
        let is_selected = |now| broker.dirs.grab_dirtiest(&broker.dirs.cleanable(now), now).is_some();
        assert!(!is_selected(NOW));
        log.roll(NOW).unwrap();
        assert_eq!([NOW, NOW + 99, NOW + 100].map(is_selected), [false, false, true]);
    }
}

#[test]
fn retention_follows_new_settings_and_roles_and_names_the_logs_whose_start_has_moved() {
    let broker = Broker::start();
    let logs = [0, 1].map(|partition| idle_log(&broker, partition, |_| {}));
    let moved = || Vec::from_iter(broker.dirs.apply_retention(NOW).iter().map(|log| log.partition()));
    logs[1].set_follower(true);
    logs.iter()
        .for_each(|log| configure(log, |settings| settings.retention_bytes = 0));
    assert_eq!(moved(), [0]);
    logs[1].set_follower(false);
    assert_eq!(moved(), [1]);
    for (now, expected) in [(NOW + 59_999, true), (NOW + 60_000, false)] {
        run_tasks(&broker, now);
        assert_eq!(broker.dirs.awaits_deletion(), expected);
    }
}

#[test]
fn setting_the_clock_back_does_not_delay_the_flush_of_an_idle_log() {
    let broker = Broker::start();
    let log = idle_log(&broker, 0, |settings| settings.flush_ms = 100);
    broker.dirs.clock_was_set(ClockStep {
        by_ms: -5_000,
        now: NOW - 5_000,
    });
    run_tasks(&broker, NOW - 4_900);
    assert_eq!(log.recovery_point(), 2);
}

#[test]
fn checkpoints_follow_each_change_of_an_idle_log() {
    let broker = Broker::start();
    let [log, _] = [0, 1].map(|partition| idle_log(&broker, partition, |_| {}));
    let written = |name| {
        run_tasks(&broker, NOW);
        entries(&broker, name)
    };
    log.append(&produced(1, 0, 2), &AppendOptions::client(0), NOW).unwrap();
    assert_eq!(written(HIGH_WATERMARKS), ["t 0 2", "t 1 2"]);
    log.advance_high_watermark(3);
    assert_eq!(written(HIGH_WATERMARKS), ["t 0 3", "t 1 2"]);
    log.flush(3, NOW).unwrap();
    assert_eq!(written(RECOVERY_POINTS), ["t 0 3", "t 1 0"]);
    log.delete_records(1).unwrap();
    assert_eq!(written(LOG_STARTS), ["t 0 1"]);
    log.truncate_fully_and_start_at(9, NOW).unwrap();
    assert!(written(LOG_STARTS).is_empty());
    broker.dirs.delete("t", 1, NOW).unwrap();
    assert_eq!(written(HIGH_WATERMARKS), ["t 0 9"]);
}

#[test]
fn a_change_that_could_not_be_written_is_in_the_next_checkpoint() {
    let broker = Broker::start();
    idle_log(&broker, 0, |_| {}).delete_records(1).unwrap();
    let obstacle = broker.path(&format!("one/{LOG_STARTS}.tmp"));
    std::fs::create_dir(&obstacle).unwrap();
    broker.dirs.keep_log_starts(&broker.dirs.all()).unwrap_err();
    std::fs::remove_dir(&obstacle).unwrap();
    broker.dirs.keep_log_starts(&broker.dirs.all()).unwrap();
    assert_eq!(entries(&broker, LOG_STARTS), ["t 0 1"]);
}

#[test]
fn a_log_dir_knows_whether_it_has_a_replicated_log() {
    let broker = Broker::start();
    let [_, log] = [0, 1].map(|partition| idle_log(&broker, partition, |_| {}));
    for is_replicated in [false, true, true, false] {
        log.set_replicated(is_replicated);
        assert_eq!(broker.dirs.dirs()[0].has_replicated_log(), is_replicated);
    }
}
