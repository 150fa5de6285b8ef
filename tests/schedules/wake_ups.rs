//! Races each kind of change of a partition with fetch sessions in which it is about to become idle.
//!
//! The clock stands still, so no fetch times out. A wake-up that is lost ends in a deadlock, which shuttle reports.

use crate::fetching::{Leader, SessionClient, TOPIC_ID};
use crate::scene::{Scene, led_by};
use ottla_disk::log::{Log, LogLocation};
use ottla_messages::fetch_response::PartitionData;
use ottla_types::ErrorCode;
use shuttle::future::block_on;
use shuttle::thread::{JoinHandle, spawn};
use std::sync::Arc;
use std::time::Duration;

pub fn run(scene: &Scene) {
    let folder = scene.folder.clone();
    let leader = Leader::new(2, &[1, 2], move |index| {
        let location = LogLocation::alone(folder.join(format!("t-{index}")), "t", index, TOPIC_ID);
        Arc::new(Log::create(location, Arc::default(), 0).expect("a new log"))
    });
    let mut clients = [None, Some(2)].map(|follower| SessionClient::new(&leader, follower, 2));
    clients.iter_mut().for_each(|client| drop(poll(client)));
    // The first append creates the log. The follower's second fetch commits the record.
    for end in 1..=2 {
        let readers = clients.map(|client| spawn(move || read_up_to(client, end)));
        leader.append();
        clients = readers.map(join);
    }
    let [mut consumer, mut follower] = clients;
    // The follower learns the high watermark with the first of these, and is idle after the second.
    (0..2).for_each(|_| drop(poll(&mut follower)));

    let partition = leader.partition(0);
    let deleting = spawn(move || partition.delete_records(1).expect("a committed record"));
    consumer.seek(0, 2);
    let early = poll(&mut consumer);
    join(deleting);
    for told in [poll(&mut consumer).or(early), poll(&mut follower)] {
        assert_eq!(told.map(|answer| answer.log_start_offset), Some(1));
    }

    let fenced = spawn(move || wait(&mut follower).error_code);
    leader.partition(0).follow_metadata(&led_by(1, 1));
    // The second error is that of a read during which the epoch changes.
    assert!(
        [ErrorCode::FencedLeaderEpoch, ErrorCode::NotLeaderOrFollower].contains(&ErrorCode::from_code(join(fenced)))
    );

    let sent_away = spawn(move || wait(&mut consumer).error_code);
    leader.replicas.remove(TOPIC_ID, 0).expect("an open log").leave();
    assert_eq!(join(sent_away), ErrorCode::NotLeaderOrFollower.code());
}

fn read_up_to(mut client: SessionClient, end: i64) -> SessionClient {
    // The follower may not know the high watermark yet, which would keep the partition due.
    poll(&mut client);
    assert!(wait(&mut client).records.is_some_and(|records| !records.is_empty()));
    client.seek(0, end);
    poll(&mut client);
    client
}

fn poll(client: &mut SessionClient) -> Option<PartitionData> {
    block_on(client.fetch(Duration::ZERO))
}

fn wait(client: &mut SessionClient) -> PartitionData {
    block_on(client.fetch(Duration::from_secs(1))).expect("records or an error")
}

fn join<T>(thread: JoinHandle<T>) -> T {
    thread.join().expect("no panic")
}
