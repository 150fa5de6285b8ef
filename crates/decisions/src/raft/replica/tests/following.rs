//! Followers and observers: finding the leader, appending, truncating, and fetching snapshots.

use super::disk::{Disk, Point};
use super::messages::*;
use super::node::{DATE, Node, batch, disk_with};
use super::*;
use crate::raft::epoch::{VoterSet, change_voters};
use crate::raft::replica::{CallError, Event, Fatal, LogEnd, Response, RoleName};
use bytes::Bytes;
use ottla_messages::fetch_snapshot_response::{FetchSnapshotResponse, PartitionSnapshot, TopicSnapshot};
use ottla_messages::writer::Records;
use ottla_types::ErrorCode;

fn broker() -> Node {
    let mut settings = settings(0, &[]);
    settings.endpoints.clear();
    settings.servers = vec![address(1), address(2)];
    Node::start(settings, disk_with(&[]))
}

/// The responses of this file come from node 1, which leads epoch 5.
pub fn diverging((epoch, end_offset): Position) -> Response {
    fetched(1, 5, |data| {
        (data.diverging_epoch.epoch, data.diverging_epoch.end_offset) = (epoch, end_offset)
    })
}

pub fn snapshot_at((epoch, end_offset): Position) -> Response {
    fetched(1, 5, |data| {
        (data.snapshot_id.epoch, data.snapshot_id.end_offset) = (epoch, end_offset)
    })
}

/// A snapshot that ends at offset 10 in epoch 4.
pub fn snapshot() -> Bytes {
    let point = Point {
        end: LogEnd { offset: 10, epoch: 4 },
        digest: 1,
        voters: Some(voters(&[0, 1, 3])),
    };
    point.snapshot()
}

pub fn part(bytes: Bytes, position: i64, change: impl FnOnce(&mut PartitionSnapshot)) -> Response {
    let mut part = PartitionSnapshot {
        size: snapshot().len() as i64,
        position,
        unaligned_records: Records::Bytes(bytes),
        ..PartitionSnapshot::default()
    };
    (part.snapshot_id.epoch, part.snapshot_id.end_offset) = (4, 10);
    (part.current_leader.leader_id, part.current_leader.leader_epoch) = (1, 5);
    change(&mut part);
    Response::FetchSnapshot(FetchSnapshotResponse {
        topics: vec![TopicSnapshot {
            name: crate::raft::requests::TOPIC.into(),
            partitions: vec![part],
        }],
        ..FetchSnapshotResponse::default()
    })
}

#[test]
fn only_the_first_retry_of_a_fetch_has_no_delay() {
    let mut node = broker();
    node.fail(2, CallError::Refused);
    node.fail(1, CallError::Refused);
    assert!(node.take_sent(2).is_none());
    node.sleep(40);
    node.take_fetch(2);
}

#[test]
fn an_observer_asks_the_servers_in_turn_until_one_names_the_leader() {
    let mut node = broker();
    node.fail(2, CallError::Refused);
    node.sleep(20);
    node.answer_fetch(
        1,
        fetched(-1, 0, |data| data.error_code = ErrorCode::NotLeaderOrFollower.code()),
    );
    node.sleep(40);
    node.answer_fetch(
        2,
        fetched(7, 3, |data| data.error_code = ErrorCode::FencedLeaderEpoch.code()),
    );
    assert_eq!((node.role(), node.status().leader), (RoleName::Observer, Some(7)));
    node.take_fetch(7);
}

#[test]
fn a_follower_asks_another_node_after_each_failed_fetch_from_the_leader() {
    let mut node = broker().following(1, 3);
    node.sleep(REQUEST_TIMEOUT + 20);
    node.answer_fetch(
        2,
        fetched(1, 3, |data| data.error_code = ErrorCode::NotLeaderOrFollower.code()),
    );
    node.sleep(40);
    node.answer_fetch(1, fetch(key(0), 3, (0, 0)).failed(ErrorCode::BrokerNotAvailable));
    node.sleep(80);
    node.answer_fetch(
        2,
        fetched(2, 4, |data| data.error_code = ErrorCode::FencedLeaderEpoch.code()),
    );
    node.answer_fetch(2, records(2, 4, &[batch(0, 4)], 1));
    assert_eq!(node.applied, 1);
}

#[test]
fn a_controller_fetches_again_only_after_its_flush_but_a_broker_at_once() {
    let observer = Node::start(settings(0, &[1, 2]), disk_with(&[]));
    for (node, waits) in [(Node::with_log(&[]), true), (observer, true), (broker(), false)] {
        let mut node = node.following(1, 5);
        let (call, _) = node.take_fetch(1);
        node.is_disk_slow = true;
        node.sent.clear();
        node.step(Event::Response(call, Ok(records(1, 5, &[batch(0, 5)], 1))));
        assert_eq!((node.sent.is_empty(), node.applied == 0), (waits, waits));
        node.complete_flush();
        assert_eq!((position(&node.take_fetch(1).1), node.applied), ((5, 1), 1));
    }
}

#[test]
fn the_local_high_watermark_stays_within_the_log_and_never_goes_back() {
    let mut node = Node::with_log(&[1, 1]).following(1, 5);
    for (told, applied) in [(-1, 0), (9, 2), (1, 2), (-1, 2)] {
        node.answer_fetch(1, records(1, 5, &[], told));
        assert_eq!(node.applied, applied);
    }
    assert_eq!(node.status().first_reported, Some(9));
    let Request::Fetch(request) = node.take_fetch(1).1 else {
        panic!()
    };
    assert_eq!(request.topics[0].partitions[0].high_watermark, 2);
}

#[test]
fn only_usable_responses_start_the_fetch_timeout_again() {
    let unreadable = change_voters(1, 5, &VoterSet(Bytes::from_static(b"?")), DATE);
    for (case, response, timeout_at) in [
        ("no records", records(1, 5, &[], 0), 3_000),
        ("a gap", records(1, 5, &[batch(2, 5)], 3), 2_000),
        ("records of a later epoch", records(1, 5, &[batch(1, 6)], 2), 2_000),
        ("noise", records(1, 5, &[Bytes::from(vec![7; 100])], 2), 2_000),
        ("an unreadable voter set", records(1, 5, &[unreadable], 2), 2_000),
        ("an earlier epoch", records(1, 4, &[batch(1, 4)], 2), 2_000),
        ("a second leader", records(2, 5, &[batch(1, 5)], 2), 2_000),
        ("half a snapshot id", snapshot_at((-1, 10)), 2_000),
        ("a truncation that removes nothing", diverging((1, 1)), 2_000),
        ("the response to another request", voted(true, 5, 1), 2_000),
    ] {
        let mut node = Node::with_log(&[1]).following(1, 5);
        node.sleep(1_000);
        node.answer_fetch(1, response);
        assert_eq!((node.end(), node.applied), ((1, 1), 0), "{case}");
        assert_eq!(node.prospective().now, timeout_at, "{case}");
    }
}

#[test]
fn a_fetch_response_is_ignored_after_the_role_has_changed() {
    let changes: [fn(Node) -> Node; 2] = [Node::prospective, |node| node.following(2, 6)];
    for change in changes {
        let mut node = Node::with_log(&[]).following(1, 5);
        let (late, _) = node.take_fetch(1);
        let mut node = change(node);
        node.step(Event::Response(late, Ok(records(1, 5, &[batch(0, 5)], 1))));
        assert_eq!(node.end(), (0, 0));
    }
}

#[test]
fn a_follower_truncates_to_the_last_point_that_both_logs_may_share() {
    for (leaders, expected) in [
        ((3, 3), (3, 3)),
        ((3, 9), (3, 4)),
        ((2, 9), (1, 2)),
        ((1, 1), (1, 1)),
        ((0, 0), (0, 0)),
    ] {
        let mut node = Node::with_log(&[1, 1, 3, 3, 4]).following(1, 5);
        node.answer_fetch(1, diverging(leaders));
        assert_eq!(position(&node.take_fetch(1).1), expected, "{leaders:?}");
        assert_eq!(node.disk.durable.last().end.offset, expected.1, "{leaders:?}");
    }
}

#[test]
fn a_truncation_is_flushed_before_the_next_fetch() {
    let mut node = Node::with_log(&[1, 1]).following(1, 5);
    let (call, _) = node.take_fetch(1);
    node.is_disk_slow = true;
    node.sent.clear();
    node.step(Event::Response(call, Ok(diverging((1, 1)))));
    assert!(node.sent.is_empty());
    node.complete_flush();
    assert_eq!(position(&node.take_fetch(1).1), (1, 1));
}

#[test]
fn a_leader_that_would_remove_committed_records_is_fatal() {
    for (response, expected) in [
        (diverging((1, 1)), Fatal::Truncation { to: 1, committed: 2 }),
        (snapshot_at((1, 1)), Fatal::Snapshot { end: 1, committed: 2 }),
    ] {
        let mut node = Node::with_log(&[1, 1, 1]).following(1, 5);
        node.answer_fetch(1, records(1, 5, &[], 2));
        let (call, _) = node.take_fetch(1);
        assert_eq!(
            node.replica.step(node.time(), Event::Response(call, Ok(response))),
            Err(expected)
        );
    }
}

#[test]
fn a_voter_set_counts_from_its_append_until_its_truncation() {
    let mut node = Node::start(settings(0, &[7]), Disk::formatted(Some(voters(&[1, 2])))).following(1, 5);
    assert_eq!(
        (node.role(), node.replica.voters().ids()),
        (RoleName::Observer, vec![1, 2])
    );
    let added = change_voters(1, 4, &voters(&[0, 1, 2]).encode(), DATE);
    node.answer_fetch(1, records(1, 5, &[batch(0, 3), added], -1));
    assert_eq!(node.role(), RoleName::Follower);
    let mut node = node.restart();
    assert_eq!(node.role(), RoleName::Follower);
    node.answer_fetch(1, diverging((3, 1)));
    assert_eq!(
        (node.role(), node.replica.voters().ids()),
        (RoleName::Observer, vec![1, 2])
    );
}

#[test]
fn a_snapshot_is_fetched_in_parts_and_replaces_the_log_and_the_voters() {
    let mut node = Node::with_log(&[1, 1]).following(1, 5);
    node.answer_fetch(1, snapshot_at((4, 10)));
    node.answer_fetch(1, part(snapshot().slice(..50), 0, |_| {}));
    assert_eq!(node.end(), (1, 2));
    let Request::FetchSnapshot(request) = node.answer_fetch(1, part(snapshot().slice(50..), 50, |_| {})) else {
        panic!()
    };
    assert_eq!(request.topics[0].partitions[0].position, 50);
    assert_eq!((position(&node.take_fetch(1).1), node.applied), ((4, 10), 10));
    assert_eq!(
        (node.replica.voters().ids(), node.status().kraft_version),
        (vec![0, 1, 3], 1)
    );
    assert_eq!(node.restart().replica.voters().ids(), [0, 1, 3]);
}

#[test]
fn a_snapshot_does_not_make_a_voter_forget_how_far_its_damaged_log_reached() {
    let mut node = Node::with_log(&[]).following(1, 5);
    node.replica.log.held_earlier = LogEnd { epoch: 4, offset: 20 };
    node.answer_fetch(1, snapshot_at((4, 10)));
    node.answer_fetch(1, part(snapshot(), 0, |_| {}));
    assert_eq!(node.end(), (4, 10));
    assert!(!is_granted(node.ask(vote(3, 6, (4, 15)))));
}

#[test]
fn a_wrong_part_ends_the_download_of_a_snapshot() {
    let rest = || snapshot().slice(50..);
    for (case, response) in [
        (
            "deleted",
            part(Bytes::new(), 0, |part| {
                part.error_code = ErrorCode::SnapshotNotFound.code()
            }),
        ),
        ("another position", part(rest(), 49, |_| {})),
        (
            "another snapshot",
            part(rest(), 50, |part| part.snapshot_id.end_offset = 11),
        ),
        ("more than its size", part(rest(), 50, |part| part.size = 60)),
        ("damaged", part(vec![0; rest().len()].into(), 50, |_| {})),
        (
            "a new epoch",
            part(rest(), 50, |part| part.current_leader.leader_epoch = 6),
        ),
    ] {
        let mut node = Node::with_log(&[1, 1]).following(1, 5);
        node.answer_fetch(1, snapshot_at((4, 10)));
        node.answer_fetch(1, part(snapshot().slice(..50), 0, |_| {}));
        node.answer_fetch(1, response);
        node.sleep(20);
        assert_eq!(position(&node.sent.last().unwrap().2), (1, 2), "{case}");
    }
}
