//! Logs that are moved, flushed and read by many clients at the same time.

use crate::duration;
use crate::faults::Faults;
use crate::stranger;
use crate::support::client::{BROKER, Client, frame, produce_request};
use crate::support::groups::{find_coordinator, try_commit};
use crate::support::log::{batch, numbered, plain_batch, read_all};
use crate::support::waiting::{Deadline, wait_for_value, wait_until};
use crate::support::{Start, TestFolder};
use ottla_messages::describe_log_dirs_request::DescribeLogDirsRequest;
use ottla_messages::describe_log_dirs_response::DescribeLogDirsResponse;
use std::io::Write;
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Configures two log dirs. The metadata log has its own folder, because a node exits if that disk fails.
fn two_dirs(folder: &TestFolder) -> ([PathBuf; 2], Start) {
    let dirs = ["one", "two"].map(|name| folder.join(name));
    let both = format!("{},{}", dirs[0].display(), dirs[1].display());
    let metadata = folder.join("metadata").display().to_string();
    let start = Start::on(&dirs[0])
        .set("log.dirs", &both)
        .set("metadata.log.dir", &metadata);
    (dirs, start)
}

/// With more logs, two moves coincide more often.
const LOGS: i32 = 8;

#[test]
fn constant_moves_between_log_dirs_lose_no_records() {
    let folder = TestFolder::make();
    let (dirs, start) = two_dirs(&folder);
    let broker = start.start();
    let mut client = broker.client();
    client.create_ready_topic("t", LOGS, &[]);
    // The broker creates a log when it is first used.
    (0..LOGS).for_each(|index| assert_eq!(client.offset_for("t", index, -1).unwrap(), (0, 0)));
    let ended = AtomicBool::new(false);
    let move_all = |seed: usize| {
        let mut mover = broker.client();
        for step in seed.. {
            if ended.load(Ordering::Relaxed) {
                break;
            }
            let moved = (0..LOGS).map(|index| mover.move_replica("t", index, &dirs[step % 2]).unwrap());
            assert!(moved.max() == Some(0));
            // Varies the time between two moves, so that they meet in every possible way.
            std::thread::sleep(Duration::from_micros(700 * (step as u64 * 7 % 23)));
        }
    };
    let written = std::thread::scope(|scope| {
        scope.spawn(|| move_all(0));
        scope.spawn(|| move_all(5));
        let began = Instant::now();
        let mut written = 0;
        let mut failed = None;
        while began.elapsed() < duration() && failed.is_none() {
            for index in 0..LOGS {
                let answer = client.produce("t", index, plain_batch("r", 1, 100));
                let answer = answer.unwrap();
                failed =
                    failed.or(Some(answer).filter(|answer| (answer.error_code, answer.base_offset) != (0, written)));
            }
            written += 1;
        }
        ended.store(true, Ordering::Relaxed);
        assert_eq!(failed, None, "after {written}");
        written
    });
    let check = |client: &mut Client, when: &str| {
        for index in 0..LOGS {
            let read = read_all(client, "t", index).unwrap();
            assert_eq!(read.batches.len() as i64, written, "{index} {when}");
        }
    };
    check(&mut client, "now");
    assert!(broker.stop().0);
    let again = two_dirs(&folder).1.start();
    check(&mut again.client(), "after a restart");
}

/// The number of records that the copy in the new log dir does not have yet.
fn missing_in_copy(client: &mut Client) -> i64 {
    let answer: DescribeLogDirsResponse = client.call(4, &DescribeLogDirsRequest::default()).unwrap();
    let topics = answer.results.iter().flat_map(|dir| &dir.topics);
    let copies = topics
        .flat_map(|topic| &topic.partitions)
        .filter(|partition| partition.is_future_key);
    copies.map(|partition| partition.offset_lag).max().unwrap_or(0)
}

#[test]
fn a_busy_partition_can_move_to_another_log_dir_on_a_slow_disk() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let (dirs, start) = two_dirs(&folder);
    let broker = faults.under(start).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let records = plain_batch("r", 1, 500_000);
    client.append("t", 0, records.clone());
    let is_in = |dir: &PathBuf| dir.join("t-0").exists();
    let target = dirs.iter().find(|dir| !is_in(dir)).unwrap();
    // While a sync takes a second, more records are written than may be missing at the end of a move.
    faults.syncs_take(Duration::from_secs(1));
    assert_eq!(client.move_replica("t", 0, target).unwrap(), 0);
    let deadline = Deadline::after(Duration::from_secs(30));
    let mut written = 1;
    while !is_in(target) {
        // As in Kafka, a copy never catches up if records are written faster than it is copied, so the test waits.
        if missing_in_copy(&mut client) < 20 {
            let answer = client.produce("t", 0, records.clone()).unwrap();
            assert_eq!((answer.error_code, answer.base_offset), (0, written));
            written += 1;
        }
        deadline.check(&format!("still moving after {written}"));
    }
    faults.syncs_take(Duration::ZERO);
    assert_eq!(client.offset_for("t", 0, -1).unwrap(), (0, written));
}

#[test]
fn recovery_does_not_read_the_unused_part_of_a_preallocated_segment() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let start = || faults.under(Start::on(&folder.join("data")).set("log.preallocate", "true"));
    let broker = start().start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    client.append("t", 0, plain_batch("r", 1, 100));
    broker.kill();
    let log = folder.join("data/t-0/00000000000000000000.log");
    assert_eq!(log.metadata().unwrap().len(), 1 << 30);
    faults.only_in("/t-0/");
    faults.reads_take(Duration::from_millis(1));
    let broker = start().start();
    let reads = faults.reads();
    assert!((1..50).contains(&reads), "{reads}");
    let mut client = broker.client();
    client.await_leaders().unwrap();
    assert_eq!(client.offset_for("t", 0, -1).unwrap(), (0, 1));
}

/// Acknowledges records only after they are flushed.
const DURABLE: [(&str, &str); 1] = [("flush.messages", "1")];
const STORAGE_ERROR: i16 = 56;

#[test]
fn records_that_cannot_be_flushed_are_not_acknowledged_even_after_a_retry() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let broker = faults.under(two_dirs(&folder).1).start();
    let connect = || broker.client();
    let (mut first, mut second) = (connect(), connect());
    first.create_ready_topic("t", 1, &DURABLE);
    let producer = first.init_producer().unwrap();
    let records = |sequence| batch("r", 1, 100, numbered(producer, sequence));
    first.append("t", 0, records(0));
    faults.only_in("/t-0");
    faults.syncs_take(Duration::from_secs(1));
    faults.syncs_fail(true);
    let codes = std::thread::scope(|scope| {
        let original = scope.spawn(|| first.produce("t", 0, records(1)).unwrap().error_code);
        faults.await_sync();
        let retry = second.produce("t", 0, records(1)).unwrap().error_code;
        [original.join().unwrap(), retry]
    });
    assert_eq!(codes, [STORAGE_ERROR; 2]);
    faults.syncs_fail(false);
    let later = connect().produce("t", 0, records(2)).unwrap().error_code;
    assert_eq!(later, STORAGE_ERROR, "the log dir is offline");
    assert!(connect().metadata().is_ok(), "the other one is not");
}

#[test]
fn a_log_dir_without_logs_goes_offline_if_its_disk_refuses_a_new_one() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let broker = faults.under(two_dirs(&folder).1).start();
    let mut client = broker.client();
    faults.only_in("/refused-0");
    faults.syncs_fail(true);
    assert_eq!(client.create_topic("refused", 1, &[]).unwrap(), 0);
    wait_until(|| {
        let answer: DescribeLogDirsResponse = client.call(4, &DescribeLogDirsRequest::default()).unwrap();
        answer.results.iter().any(|dir| dir.error_code == STORAGE_ERROR)
    });
    assert_eq!(client.create_topic("t", 1, &[]).unwrap(), 0);
    let records = plain_batch("r", 1, 100);
    client.append("t", 0, records);
}

/// More requests than the broker has threads that may wait for a disk.
const WRITERS: i64 = 600;

#[test]
fn producers_that_wait_for_a_slow_disk_do_not_block_the_controller() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let broker = faults.under(Start::on(&folder.join("data"))).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &DURABLE);
    assert_eq!(client.offset_for("t", 0, -1).unwrap(), (0, 0));
    faults.only_in("/t-0");
    faults.syncs_take(Duration::from_secs(60));
    let records = plain_batch("r", 1, 100);
    let request = frame(&produce_request(-1, "t", 0, records.clone()), 9, 1);
    let waiting = (0..WRITERS).map(|_| {
        let mut stream = TcpStream::connect(broker.address()).unwrap();
        stream.write_all(&request).unwrap();
        stream
    });
    let waiting: Vec<TcpStream> = waiting.collect();
    // The records are in the log, but not flushed yet, so consumers must not see them.
    let log = folder.join("data/t-0/00000000000000000000.log");
    let all = WRITERS as u64 * records.len() as u64;
    while log.metadata().unwrap().len() < all {
        client.metadata().unwrap();
    }
    let began = Instant::now();
    assert_eq!(client.create_topic("other", 1, &[]).unwrap(), 0);
    let waited = began.elapsed();
    drop(waiting);
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
}

#[test]
fn an_offset_commit_fails_if_it_cannot_be_flushed() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let start = two_dirs(&folder).1.set("log.flush.interval.messages", "1");
    let broker = faults.under(start).start();
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 1, &[]).unwrap(), 0);
    let mut commit = || {
        find_coordinator(&mut client);
        try_commit(&mut client, 1)
    };
    // Waits until the group's coordinator is created and loaded.
    wait_for_value(&mut commit, 0);
    faults.only_in("/__consumer_offsets-");
    faults.syncs_fail(true);
    assert_ne!(commit(), 0);
}

#[test]
fn concurrent_log_dir_queries_and_changes_do_not_delay_other_clients() {
    let folder = TestFolder::make();
    let broker = two_dirs(&folder).1.start();
    let ended = AtomicBool::new(false);
    let again_and_again = |act: &(dyn Fn(&mut Client, usize) + Sync)| {
        let mut client = broker.client();
        let rounds = (0..).take_while(|_| !ended.load(Ordering::Relaxed));
        rounds.for_each(|round| act(&mut client, round));
    };
    let describe = |client: &mut Client, _: usize| {
        let answer: DescribeLogDirsResponse = client.call(4, &DescribeLogDirsRequest::default()).unwrap();
        assert_eq!(answer.results.len(), 2);
    };
    let create = |client: &mut Client, round: usize| {
        assert_eq!(client.create_topic(&format!("t{round}"), 4, &[]).unwrap(), 0);
    };
    let configure = |client: &mut Client, round: usize| {
        let cordoned = if round.is_multiple_of(2) {
            folder.join("one")
        } else {
            folder.join("two")
        };
        let cordoned = cordoned.display().to_string();
        client.set_config(BROKER, "", "cordoned.log.dirs", &cordoned).unwrap();
        client.set_config(BROKER, "", "log.retention.ms", "1000000").unwrap();
    };
    let (waited, ()) = stranger::beside(broker.address(), || {
        std::thread::scope(|scope| {
            scope.spawn(|| again_and_again(&describe));
            scope.spawn(|| again_and_again(&create));
            scope.spawn(|| again_and_again(&configure));
            std::thread::sleep(duration());
            ended.store(true, Ordering::Relaxed);
        });
    });
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
}
