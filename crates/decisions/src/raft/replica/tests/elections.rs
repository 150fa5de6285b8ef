//! How a replica starts, stands for election, learns of a leader, and shuts down.

use super::messages::*;
use super::node::{Node, disk_with};
use super::*;
use crate::raft::quorum_state::QuorumState;
use crate::raft::replica::{CallError, Event, Fatal, KnownLeader, Leadership, Request, RoleName, Ticket, Write};
use ottla_records::control::leader_change;
use ottla_types::{ErrorCode, Uuid};

#[test]
fn the_only_voter_leads_at_once_in_the_next_epoch() {
    let mut node = Node::start(settings(0, &[0]), disk_with(&[]));
    assert_eq!((node.leadership.clone(), node.applied), (Some(Leadership::Local(1)), 1));
    assert_eq!(node.disk.durable.state, Some(QuorumState::led_by(0, 1, Some(vec![0]))));
    assert_eq!(node.replica.deadline(), None, "an idle node needs no timer");
    node.sleep(60_000);
    node.append();
    assert_eq!(node.applied, 2);
    assert_eq!(node.restart().leadership, Some(Leadership::Local(2)));
}

#[test]
fn the_only_voter_ends_if_another_leader_knows_it_with_another_disk_or_has_a_later_epoch() {
    let earlier = Uuid([99; 16]);
    for (directory, epoch, auto_join, is_fatal) in [
        (earlier, 0, true, true),
        (Uuid::ZERO, 0, true, false),
        (Uuid::ZERO, 7, true, true),
        (earlier, 7, false, false),
    ] {
        let mut settings = settings(0, &[0]);
        settings.auto_join = auto_join;
        let mut node = Node::start(settings, disk_with(&[]));
        let mut request = begin(1, epoch);
        if let Request::BeginQuorumEpoch(begin) = &mut request {
            begin.topics[0].partitions[0].voter_directory_id = directory;
        }
        let ticket = Ticket(1);
        let listener = LISTENER.into();
        let stepped = node.replica.step(
            node.time(),
            Event::Request {
                ticket,
                listener,
                request,
            },
        );
        assert_eq!(stepped.err(), is_fatal.then_some(Fatal::SecondCluster { other: 1 }));
    }
}

#[test]
fn a_candidate_with_an_old_epoch_or_an_old_log_does_not_end_the_only_voter() {
    for (epoch, log_end, is_fatal) in [(0, (0, 50), false), (7, (0, 0), false), (7, (6, 50), true)] {
        let mut settings = settings(0, &[0]);
        settings.auto_join = true;
        let mut node = Node::start(settings, disk_with(&[]));
        let request = vote_with(1, epoch, log_end, |vote| {
            vote.topics[0].partitions[0].voter_directory_id = Uuid([99; 16]);
        });
        let event = Event::Request {
            ticket: Ticket(1),
            listener: LISTENER.into(),
            request,
        };
        assert_eq!(node.replica.step(node.time(), event).is_err(), is_fatal);
    }
}

#[test]
fn a_restart_keeps_the_epoch_but_never_the_lead() {
    for (case, node, role, epoch) in [
        ("follower", Node::with_log(&[]).following(1, 4), RoleName::Follower, 4),
        (
            "follower of an unknown node",
            Node::with_log(&[]).following(7, 4),
            RoleName::Unattached,
            4,
        ),
        ("candidate", Node::with_log(&[3]).candidate(), RoleName::Unattached, 4),
        ("leader", Node::with_log(&[3]).leading(), RoleName::Resigned, 4),
    ] {
        let mut node = node.restart();
        assert_eq!((node.role(), node.status().epoch), (role, epoch), "{case}");
        assert!(!is_granted(node.ask(vote(2, 4, (3, 9)))), "{case}");
    }
}

#[test]
fn the_log_decides_the_epoch_if_the_quorum_state_is_older() {
    let mut disk = disk_with(&[1, 5]);
    disk.write(Write::QuorumState(QuorumState::led_by(1, 3, None)));
    let status = Node::start(settings(0, &[0, 1, 2]), disk).status();
    assert_eq!(
        (status.role, status.epoch, status.leader),
        (RoleName::Unattached, 5, None)
    );
}

#[test]
fn an_election_takes_a_majority_of_pre_votes_and_then_of_votes() {
    let mut node = Node::start(settings(0, &[0, 1, 2, 3, 4]), disk_with(&[1, 1])).prospective();
    assert!((ELECTION_TIMEOUT..2 * ELECTION_TIMEOUT).contains(&node.now));
    for (voter, epoch, is_pre_vote, role) in [
        (1, 1, true, RoleName::Prospective),
        (2, 1, true, RoleName::Candidate),
        (4, 2, false, RoleName::Candidate),
        (2, 2, false, RoleName::Leader),
    ] {
        let request = node.answer(voter, voted(true, epoch, -1));
        let asked = candidacy(&request);
        assert_eq!((asked.replica_epoch, asked.pre_vote), (epoch, is_pre_vote));
        assert_eq!((asked.last_offset_epoch, asked.last_offset), (1, 2));
        assert_eq!(request.versions().0 == 2, is_pre_vote);
        assert_eq!(node.role(), role);
    }
    let (_, first_batch) = node.disk.durable.batches.last().unwrap();
    let record = leader_change(0, &[0, 1, 2, 3, 4], &[0, 2, 4]);
    assert!(first_batch.windows(record.len()).any(|bytes| bytes == record));
}

#[test]
fn a_candidate_asks_for_votes_only_after_its_own_is_flushed() {
    let mut node = Node::with_log(&[]).prospective();
    node.is_disk_slow = true;
    let (call, _) = node.take_sent(1).unwrap();
    node.sent.clear();
    node.step(Event::Response(call, Ok(voted(true, 0, -1))));
    assert_eq!((node.role(), node.sent.len()), (RoleName::Candidate, 0));
    node.complete_flush();
    assert_eq!(node.sent.len(), 2);
}

#[test]
fn a_late_pre_vote_does_not_count_as_a_vote() {
    let mut node = Node::with_log(&[]).prospective();
    let (late, _) = node.take_sent(2).unwrap();
    node.answer(1, voted(true, 0, -1));
    node.step(Event::Response(late, Ok(voted(true, 1, -1))));
    assert_eq!(node.role(), RoleName::Candidate);
}

#[test]
fn a_voter_without_pre_votes_starts_the_real_election() {
    let mut node = Node::with_log(&[]).prospective();
    node.fail(1, CallError::UnsupportedVersion);
    assert_eq!(node.role(), RoleName::Candidate);
    let mut node = Node::with_log(&[]).prospective();
    node.answer(1, pre_vote(0, 0, (0, 0)).failed(ErrorCode::UnsupportedVersion));
    assert_eq!(node.role(), RoleName::Candidate);
}

#[test]
fn a_prospective_that_loses_returns_to_its_role_in_the_same_epoch() {
    for (leader, role) in [(-1, RoleName::Unattached), (1, RoleName::Follower)] {
        let start = || match leader {
            -1 => Node::with_log(&[3]).prospective(),
            _ => Node::with_log(&[3]).following(leader, 3).prospective(),
        };
        let mut rejected = start();
        rejected.answer(1, voted(false, 3, leader));
        assert_eq!(rejected.role(), RoleName::Prospective);
        rejected.answer(2, voted(false, 3, leader));
        let mut ignored = start();
        while ignored.role() == RoleName::Prospective {
            ignored.sleep(100);
        }
        for node in [rejected, ignored] {
            assert_eq!((node.role(), node.status().epoch), (role, 3));
        }
    }
}

#[test]
fn a_pre_vote_that_names_a_leader_counts_only_if_that_leader_was_known() {
    let mut node = Node::with_log(&[]).following(1, 3).prospective();
    node.answer(2, voted(true, 3, 1));
    assert_eq!(node.role(), RoleName::Candidate);
    let mut node = Node::with_log(&[3]).prospective();
    node.answer(2, voted(true, 3, 1));
    assert_eq!(node.role(), RoleName::Follower);
}

#[test]
fn a_pre_vote_that_failed_or_was_rejected_is_asked_again_after_a_delay() {
    let mut node = Node::with_log(&[]).prospective();
    node.fail(1, CallError::NoResponse);
    node.answer(2, voted(false, 0, -1));
    node.sent.clear();
    node.sleep(19);
    assert_eq!(node.sent.len(), 0);
    node.sleep(1);
    assert_eq!(node.sent.len(), 2);
    node.answer(2, voted(true, 0, -1));
    assert_eq!(node.role(), RoleName::Candidate);
}

#[test]
fn a_candidate_that_loses_waits_for_its_timeout_and_then_asks_for_pre_votes() {
    let mut node = Node::with_log(&[]).candidate();
    let began = node.now;
    node.answer(1, voted(false, 1, -1));
    node.answer(2, voted(false, 1, -1));
    let node = node.prospective();
    assert!(node.now - began >= ELECTION_TIMEOUT);
    assert_eq!(node.status().epoch, 1);
}

#[test]
fn a_candidate_that_cannot_win_does_not_delay_the_election() {
    let mut node = Node::with_log(&[1]);
    for epoch in 2..22 {
        assert!(!is_granted(node.ask(vote(1, epoch, (0, 0)))));
        node.sleep(ELECTION_TIMEOUT / 10);
    }
    assert!(
        node.sent
            .iter()
            .any(|(.., request)| matches!(request, Request::Vote(_)))
    );
}

#[test]
fn observers_never_stand_for_election() {
    let start = || Node::start(settings(0, &[1, 2]), disk_with(&[]));
    for (mut node, role) in [
        (start(), RoleName::Unattached),
        (start().following(1, 1), RoleName::Observer),
    ] {
        node.sleep(20_000);
        assert_eq!(node.role(), role);
        assert!(node.sent.iter().all(|(.., request)| request.is_fetch()));
    }
}

#[test]
fn the_highest_possible_epoch_does_not_overflow() {
    let mut node = Node::with_log(&[i32::MAX]).following(1, i32::MAX).prospective();
    node.answer(2, voted(true, i32::MAX, 1));
    assert_eq!((node.status().epoch, node.warnings.len()), (i32::MAX, 1));
}

#[test]
fn begin_quorum_epoch_makes_every_role_a_follower() {
    let start = || Node::with_log(&[1]);
    for (mut node, epoch) in [
        (start(), 1),
        (start().following(2, 2).prospective(), 2),
        (start().candidate(), 2),
        (start().leading(), 3),
        (start().following(1, 2), 3),
    ] {
        assert_eq!(node.ask(begin(2, epoch)), Some(begun(epoch, 2)));
        let address = Some(address(2));
        assert_eq!(node.role(), RoleName::Follower);
        assert_eq!(
            node.leadership,
            Some(Leadership::Remote(epoch, KnownLeader { id: 2, address }))
        );
        node.take_fetch(2);
    }
}

#[test]
fn outdated_and_impossible_claims_of_leaders_change_nothing() {
    for (case, request, expected) in [
        ("an old epoch", begin(2, 2), ErrorCode::FencedLeaderEpoch),
        ("the end of an old epoch", end(2, 2, &[0]), ErrorCode::FencedLeaderEpoch),
        ("a second leader", begin(2, 3), ErrorCode::UnknownServerError),
        (
            "the end of a second leader",
            end(2, 3, &[0]),
            ErrorCode::UnknownServerError,
        ),
        ("this node itself", begin(0, 4), ErrorCode::UnknownServerError),
        ("no leader", begin(-1, 4), ErrorCode::InvalidRequest),
    ] {
        let mut node = Node::with_log(&[]).following(1, 3);
        let before = node.status();
        assert_eq!(error(node.ask(request)), expected, "{case}");
        assert_eq!(node.status(), before, "{case}");
    }
}

#[test]
fn successors_of_a_resigned_leader_stand_in_their_order() {
    for (successors, delay) in [
        (&[0, 2, 3, 4][..], 0),
        (&[2, 0, 3, 4], 125),
        (&[2, 3, 4, 0], 500),
        (&[], 1_000),
    ] {
        let mut node = Node::start(settings(0, &[0, 1, 2, 3, 4]), disk_with(&[])).following(1, 1);
        node.answer_fetch(1, records(1, 1, &[], 0));
        let (late, _) = node.take_fetch(1);
        assert_eq!(node.ask(end(1, 1, successors)), Some(ended(1, 1)));
        node.step(Event::Response(late, Ok(records(1, 1, &[], 0))));
        assert!(is_granted(node.ask(pre_vote(2, 1, (0, 0)))));
        assert_eq!(node.prospective().now, delay, "{successors:?}");
    }
}

#[test]
fn nodes_that_no_election_needs_stop_at_once() {
    for mut node in [
        Node::with_log(&[]).following(1, 1),
        Node::start(settings(0, &[1, 2]), disk_with(&[])),
        Node::start(settings(0, &[0]), disk_with(&[])),
    ] {
        node.step(Event::Shutdown { timeout_ms: 5_000 });
        assert!(node.has_stopped);
    }
}

#[test]
fn a_leader_that_shuts_down_votes_for_its_successor_and_stops_when_that_leads() {
    let mut node = Node::with_log(&[]).leading();
    node.step(Event::Shutdown { timeout_ms: 5_000 });
    assert!(is_granted(node.ask(vote(1, 2, (1, 1)))));
    node.sleep(4_000);
    assert_eq!((node.role(), node.has_stopped), (RoleName::Unattached, false));
    node.ask(begin(1, 2));
    assert!(node.has_stopped);
}

#[test]
fn a_shutdown_ends_after_its_timeout_even_if_the_disk_hangs() {
    let mut node = Node::with_log(&[]).leading();
    node.is_disk_slow = true;
    node.step(Event::Shutdown { timeout_ms: 5_000 });
    node.ask(vote(1, 2, (1, 1)));
    node.sleep(4_999);
    assert!(!node.has_stopped);
    node.sleep(1);
    assert!(node.has_stopped);
}
