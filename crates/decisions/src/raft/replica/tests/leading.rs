//! The leader: the high watermark, fetches, snapshots, DescribeQuorum, and resigning.

use super::messages::*;
use super::node::{DATE, Node, disk_with};
use super::*;
use crate::raft::replica::messages::metadata_topic;
use crate::raft::replica::{Event, Leadership, NotLeader, Response, RoleName};
use crate::raft::snapshot::SnapshotId;
use bytes::Bytes;
use ottla_messages::describe_quorum_request::DescribeQuorumRequest;
use ottla_messages::describe_quorum_response::ReplicaState;
use ottla_messages::writer::Records;
use ottla_types::ErrorCode;

/// The leader of epoch 5, whose log starts at offset 3 and has the epochs 2, 4, 4, 5 from there.
fn leader_with_snapshot() -> (Node, SnapshotId) {
    let mut node = Node::with_log(&[1, 2, 2, 2, 4, 4]).leading();
    let snapshot = node.disk.take_snapshot(3).unwrap();
    node.step(Event::SnapshotWritten(snapshot));
    let start = node.disk.delete_old_records().unwrap();
    node.step(Event::LogStartMoved(start));
    (node, snapshot.id)
}

fn has_records(response: Option<Response>) -> bool {
    partition(response).records.is_some_and(|records| !records.is_empty())
}

#[test]
fn earlier_epochs_are_committed_only_with_a_record_of_the_leaders_own() {
    let mut node = Node::with_log(&[1, 1]).elected();
    assert_eq!(partition(node.ask(fetch(key(1), 2, (1, 2)))).high_watermark, -1);
    assert_eq!(
        (node.applied, node.leadership.clone()),
        (0, Some(Leadership::Unknown(2)))
    );
    assert_eq!(node.replica.append(node.time(), 2, &[Bytes::new()]), Err(NotLeader));
    assert_eq!(partition(node.ask(fetch(key(1), 2, (2, 3)))).high_watermark, 3);
    assert_eq!((node.applied, node.leadership.clone()), (3, Some(Leadership::Local(2))));
    assert_eq!(node.replica.append(node.time(), 1, &[Bytes::new()]), Err(NotLeader));
}

#[test]
fn only_a_majority_of_the_voters_with_their_own_disks_moves_the_high_watermark() {
    let mut node = Node::dynamic(&[0, 1, 2, 3, 4]).leading();
    let before = node.applied;
    node.append();
    for replica in [key(1), key(1), key(7), key_with_new_disk(2), (-1, Uuid::ZERO)] {
        node.ask(fetch(replica, 1, node.end()));
        assert_eq!(node.applied, before, "{replica:?}");
    }
    node.replicate(2);
    assert_eq!(node.applied, before + 1);
    assert_eq!(
        partition(node.ask(fetch(key(2), 1, (1, before)))).high_watermark,
        before + 1,
        "it never goes back"
    );
}

#[test]
fn records_are_counted_and_sent_only_after_the_leaders_flush() {
    let mut alone = Node::start(settings(0, &[0]), disk_with(&[]));
    alone.is_disk_slow = true;
    (0..3).for_each(|_| alone.append());
    assert_eq!(alone.ask(waiting_fetch(key(7), 1, (1, 1), 1, 500)), None);
    assert_eq!(alone.applied, 1);
    alone.complete_flush();
    assert!(has_records(alone.reply(alone.ticket)));
    assert_eq!(alone.applied, 2);
    alone.complete_flush();
    assert_eq!(alone.applied, 4, "the appends during a flush share the next one");
}

#[test]
fn the_end_of_a_followers_log_decides_whether_it_appends_truncates_or_loads_a_snapshot() {
    let (mut node, _) = leader_with_snapshot();
    for (case, end, expected) in [
        ("an empty log", (0, 0), ("snapshot", 2, 3)),
        ("before the start", (2, 2), ("snapshot", 2, 3)),
        ("at the start", (2, 3), ("records", -1, -1)),
        ("at the start with another epoch", (3, 3), ("snapshot", 2, 3)),
        ("an epoch before the start", (1, 5), ("snapshot", 2, 3)),
        ("too much of an epoch", (2, 5), ("truncate", 2, 4)),
        ("an epoch that the leader lacks", (3, 4), ("truncate", 2, 4)),
        ("in the middle", (4, 5), ("records", -1, -1)),
        ("at the end", (5, 7), ("nothing", -1, -1)),
        ("beyond the end", (5, 8), ("truncate", 5, 7)),
    ] {
        let data = partition(node.ask(fetch(key(1), 5, end)));
        let told = match (data.snapshot_id, data.diverging_epoch) {
            (id, _) if id.epoch >= 0 => ("snapshot", id.epoch, id.end_offset),
            (_, at) if at.epoch >= 0 => ("truncate", at.epoch, at.end_offset),
            _ if data.records.unwrap().is_empty() => ("nothing", -1, -1),
            _ => ("records", -1, -1),
        };
        assert_eq!(told, expected, "{case}");
        assert_eq!(
            (data.log_start_offset, data.current_leader.leader_epoch),
            (3, 5),
            "{case}"
        );
    }
}

#[test]
fn a_fetch_with_a_diverging_log_does_not_count() {
    let mut node = Node::with_log(&[1]).elected();
    node.ask(fetch(key(1), 2, (1, 2)));
    assert_eq!(node.applied, 0);
}

#[test]
fn invalid_fetches_are_refused_and_name_the_leader() {
    let mut node = Node::with_log(&[1]).elected();
    for (case, request, expected) in [
        ("an old epoch", fetch(key(1), 1, (1, 1)), ErrorCode::FencedLeaderEpoch),
        ("a later epoch", fetch(key(1), 3, (2, 2)), ErrorCode::UnknownLeaderEpoch),
        (
            "a negative offset",
            fetch(key(1), 2, (2, -1)),
            ErrorCode::InvalidRequest,
        ),
        ("a negative epoch", fetch(key(1), 2, (-1, 2)), ErrorCode::InvalidRequest),
        (
            "records of a later epoch",
            fetch(key(1), 2, (3, 2)),
            ErrorCode::InvalidRequest,
        ),
        (
            "a negative time",
            waiting_fetch(key(1), 2, (2, 2), -1, -1),
            ErrorCode::InvalidRequest,
        ),
        (
            "the leader's own id",
            fetch(key(0), 2, (2, 2)),
            ErrorCode::UnknownServerError,
        ),
    ] {
        let refused = fetched(0, 2, |partition| partition.error_code = expected.code());
        let (Some(Response::Fetch(response)), Response::Fetch(refused)) = (node.ask(request), refused) else {
            panic!("{case}")
        };
        let [data, wanted] = [&response, &refused].map(|response| &response.responses[0].partitions[0]);
        assert_eq!(
            (data.error_code, &data.current_leader),
            (wanted.error_code, &wanted.current_leader),
            "{case}"
        );
        assert_eq!(
            (&response.node_endpoints, node.applied),
            (&refused.node_endpoints, 0),
            "{case}"
        );
    }
    let mut follower = Node::with_log(&[]).following(1, 2);
    assert_eq!(
        error(follower.ask(fetch(key(2), 2, (0, 0)))),
        ErrorCode::NotLeaderOrFollower
    );
}

#[test]
fn requests_of_another_cluster_are_refused() {
    let mut other = settings(0, &[0, 1, 2]);
    other.requester.cluster_id = "other".into();
    let mut node = Node::start(other, disk_with(&[])).elected();
    let snapshot = fetch_snapshot(1, 1, SnapshotId::FORMATTED, 0);
    for request in [
        begin(1, 9),
        end(1, 9, &[]),
        fetch(key(1), 1, (1, 1)),
        snapshot,
        add_voter(key(3)),
        remove_voter(key(1)),
    ] {
        assert_eq!(error(node.ask(request)), ErrorCode::InconsistentClusterId);
    }
    assert_eq!((node.role(), node.applied), (RoleName::Leader, 0));
}

#[test]
fn a_fetch_waits_for_records_a_new_high_watermark_or_its_timeout() {
    let mut node = Node::with_log(&[]).leading();
    assert!(
        node.ask(waiting_fetch(key(7), 1, (1, 1), 0, 500)).is_some(),
        "its high watermark is old"
    );
    assert_eq!(node.ask(waiting_fetch(key(7), 1, (1, 1), 1, 500)), None);
    node.sleep(499);
    assert_eq!(node.reply(node.ticket), None);
    node.sleep(1);
    assert!(!has_records(node.reply(node.ticket)));
    node.ask(waiting_fetch(key(7), 1, (1, 1), 1, 500));
    node.append();
    assert!(has_records(node.reply(node.ticket)));
    // Before version 18 the field has its default.
    assert_eq!(node.ask(waiting_fetch(key(7), 1, (1, 2), i64::MAX, 500)), None);
    let ticket = node.ticket;
    node.replicate(1);
    assert_eq!(partition(node.reply(ticket)).high_watermark, 2);
}

#[test]
fn waiting_fetches_are_limited_and_end_with_the_lead() {
    let mut node = Node::with_log(&[]).leading();
    node.ask(waiting_fetch(key(7), 1, (1, 1), 1, 500));
    let first = node.ticket;
    assert!((0..3_000).any(|_| node.ask(waiting_fetch(key(7), 1, (1, 1), 1, 500)).is_some()));
    node.ask(begin(2, 2));
    let data = partition(node.reply(first));
    assert_eq!(
        (data.error_code, data.current_leader.leader_id),
        (ErrorCode::NotLeaderOrFollower.code(), 2)
    );
}

#[test]
fn a_snapshot_is_served_in_parts() {
    let (mut node, id) = leader_with_snapshot();
    let whole = node.disk.written.snapshots[0].1.clone();
    let mut received = Vec::new();
    while received.len() < whole.len() {
        let Some(Response::FetchSnapshot(response)) = node.ask(fetch_snapshot(1, 5, id, received.len() as i64)) else {
            panic!()
        };
        let part = &response.topics[0].partitions[0];
        let Records::Bytes(bytes) = &part.unaligned_records else {
            panic!()
        };
        assert_eq!((part.size, part.position), (whole.len() as i64, received.len() as i64));
        assert!((1..=100).contains(&bytes.len()));
        received.extend_from_slice(bytes);
    }
    assert_eq!(received, whole);
    for (request, expected) in [
        (fetch_snapshot(1, 5, id, -1), ErrorCode::PositionOutOfRange),
        (
            fetch_snapshot(1, 5, id, whole.len() as i64),
            ErrorCode::PositionOutOfRange,
        ),
        (
            fetch_snapshot(1, 5, SnapshotId { epoch: 1, ..id }, 0),
            ErrorCode::SnapshotNotFound,
        ),
        (fetch_snapshot(1, 4, id, 0), ErrorCode::FencedLeaderEpoch),
        (fetch_snapshot(1, 6, id, 0), ErrorCode::UnknownLeaderEpoch),
    ] {
        assert_eq!(error(node.ask(request)), expected);
    }
    node.disk.written.snapshots.clear();
    assert_eq!(
        error(node.ask(fetch_snapshot(1, 5, id, 0))),
        ErrorCode::SnapshotNotFound
    );
}

#[test]
fn the_first_leader_writes_the_formatted_voters_into_the_log_and_never_serves_that_snapshot() {
    let mut node = Node::dynamic(&[0, 1, 2]).leading();
    assert_eq!(node.end(), (1, 3), "LeaderChange, KRaftVersion and Voters");
    assert!(has_records(node.ask(fetch(key(7), 1, (0, 0)))));
    assert_eq!(
        error(node.ask(fetch_snapshot(7, 1, SnapshotId::FORMATTED, 0))),
        ErrorCode::SnapshotNotFound
    );
    assert_eq!(
        node.restart().leading().end(),
        (3, 4),
        "a later leader writes only LeaderChange"
    );
}

#[test]
fn begin_quorum_epoch_is_repeated_only_to_voters_that_do_not_fetch() {
    let mut node = Node::with_log(&[]).elected();
    for voter in [1, 2] {
        assert!(matches!(node.answer(voter, begun(1, 0)), Request::BeginQuorumEpoch(_)));
    }
    node.sent.clear();
    node.sleep(FETCH_TIMEOUT / 4);
    node.replicate(1);
    node.sleep(FETCH_TIMEOUT / 4);
    assert!(matches!(node.sent[..], [(2, _, Request::BeginQuorumEpoch(_))]));
    node.answer(2, begun(2, 1));
    assert_eq!((node.role(), node.status().leader), (RoleName::Follower, Some(1)));
}

#[test]
fn a_leader_resigns_when_no_majority_has_fetched_for_one_and_a_half_fetch_timeouts() {
    let (mut node, id) = leader_with_snapshot();
    for request in [
        fetch(key(1), 5, (5, 7)),
        fetch_snapshot(2, 5, id, 0),
        fetch(key(1), 5, (3, 4)),
    ] {
        node.sleep(2_999);
        node.ask(request);
    }
    node.sleep(2_999);
    node.replicate(7);
    assert_eq!(node.role(), RoleName::Leader);
    node.sleep(1);
    assert_eq!(
        (node.role(), node.leadership.clone()),
        (RoleName::Resigned, Some(Leadership::Unknown(5)))
    );
}

#[test]
fn a_resigned_leader_names_the_longest_logs_first_until_each_voter_has_answered() {
    let mut node = Node::with_log(&[]).leading();
    node.append();
    node.replicate(2);
    node.step(Event::Resign(0));
    assert_eq!(node.role(), RoleName::Leader, "the epoch is not the current one");
    node.step(Event::Resign(1));
    let Request::EndQuorumEpoch(request) = node.answer(2, ended(1, 0)) else {
        panic!()
    };
    let candidates = &request.topics[0].partitions[0].preferred_candidates;
    assert_eq!(
        candidates.iter().map(|info| info.candidate_id).collect::<Vec<_>>(),
        [2, 1]
    );
    node.fail(1, crate::raft::replica::CallError::NoResponse);
    node.sent.clear();
    node.sleep(100);
    assert!(matches!(node.sent[..], [(1, _, Request::EndQuorumEpoch(_))]));
    assert_eq!(node.prospective().status().epoch, 2, "it leaves its own epoch");
}

#[test]
fn describe_quorum_shows_voters_and_observers_only_on_the_leader() {
    let request = Request::DescribeQuorum(DescribeQuorumRequest {
        topics: metadata_topic!(describe_quorum_request, Default::default()),
    });
    let mut node = Node::dynamic(&[0, 1, 2]);
    assert_eq!(error(node.ask(request.clone())), ErrorCode::NotLeaderOrFollower);
    let mut node = node.elected();
    let then = DATE + node.now;
    node.replicate(1);
    node.ask(fetch(key(7), 1, (0, 0)));
    node.sleep(10);
    let Some(Response::DescribeQuorum(response)) = node.ask(request) else {
        panic!()
    };
    let data = &response.topics[0].partitions[0];
    let short = |state: &ReplicaState| {
        assert_eq!(state.replica_directory_id, key(state.replica_id).1);
        (
            state.replica_id,
            state.log_end_offset,
            state.last_fetch_timestamp,
            state.last_caught_up_timestamp,
        )
    };
    assert_eq!(
        (
            data.leader_id,
            data.leader_epoch,
            data.high_watermark,
            response.nodes.len()
        ),
        (0, 1, 3, 3)
    );
    let voters: Vec<_> = data.current_voters.iter().map(short).collect();
    assert_eq!(
        voters,
        [(0, 3, then + 10, then + 10), (1, 3, then, then), (2, -1, -1, -1)]
    );
    assert_eq!(data.observers.iter().map(short).collect::<Vec<_>>(), [(7, 0, then, -1)]);
}
