//! When a replica grants votes and pre-votes.

use super::messages::*;
use super::node::{Node, disk_with};
use super::*;
use crate::raft::replica::{Event, LogEnd, RoleName};
use ottla_types::ErrorCode;

fn resigned() -> Node {
    let mut node = Node::with_log(&[1]).leading();
    node.step(Event::Resign(2));
    node
}

fn served_follower() -> Node {
    let mut node = Node::with_log(&[1]).following(1, 2);
    node.answer_fetch(1, records(1, 2, &[], 1));
    node
}

fn unattached(voted_for: Option<NodeId>) -> Node {
    let mut node = Node::with_log(&[1]);
    node.ask(voted_for.map_or(pre_vote(1, 2, (0, 0)), |candidate| vote(candidate, 2, (1, 1))));
    node
}

#[test]
fn the_role_decides_whether_a_vote_or_pre_vote_of_the_same_epoch_is_granted() {
    type Build = fn() -> Node;
    let cases: [(&str, Build, bool, bool); 10] = [
        ("unattached", || unattached(None), true, true),
        ("voted for this candidate", || unattached(Some(2)), true, true),
        ("voted for another one", || unattached(Some(1)), true, false),
        ("prospective", || unattached(None).prospective(), true, true),
        (
            "prospective that lost its leader",
            || served_follower().prospective(),
            true,
            false,
        ),
        ("candidate", || Node::with_log(&[1]).candidate(), true, false),
        ("leader", || Node::with_log(&[1]).leading(), false, false),
        ("resigned", resigned, true, false),
        (
            "follower that has not fetched",
            || Node::with_log(&[1]).following(1, 2),
            true,
            false,
        ),
        ("follower that has fetched", served_follower, false, false),
    ];
    for (case, build, grants_pre_vote, grants_vote) in cases {
        let mut node = build();
        let before = node.status();
        assert_eq!(before.epoch, 2, "{case}");
        assert_eq!(is_granted(node.ask(pre_vote(2, 2, (2, 9)))), grants_pre_vote, "{case}");
        assert_eq!(node.status(), before, "{case}: a pre-vote changes nothing");
        assert_eq!(is_granted(node.ask(vote(2, 2, (1, 9)))), grants_vote, "{case}");
        assert!(is_granted(node.ask(vote(2, 3, (2, 9)))), "{case}: a later epoch");
        assert_eq!(
            (node.role(), node.status().voted),
            (RoleName::Unattached, Some(key(2))),
            "{case}"
        );
    }
}

#[test]
fn a_candidate_needs_a_log_that_is_at_least_as_up_to_date() {
    for (end, granted) in [
        ((2, 3), true),
        ((2, 4), true),
        ((3, 1), true),
        ((2, 2), false),
        ((1, 9), false),
    ] {
        for request in [vote(1, 5, end), pre_vote(1, 5, end)] {
            let mut node = Node::with_log(&[1, 2, 2]);
            assert_eq!(is_granted(node.ask(request)), granted, "{end:?}");
            assert_eq!(node.status().epoch, 5, "the epoch is learned in any case");
        }
    }
}

#[test]
fn invalid_vote_requests_are_refused() {
    use ErrorCode::*;
    let changed = |change: fn(&mut ottla_messages::vote_request::VoteRequest)| vote_with(1, 5, (3, 9), change);
    for (case, request, expected) in [
        ("no cluster id", changed(|vote| vote.cluster_id = Option::None), None),
        (
            "another cluster",
            changed(|vote| vote.cluster_id = Some("other".into())),
            InconsistentClusterId,
        ),
        (
            "another topic",
            changed(|vote| vote.topics[0].topic_name = "t".into()),
            InvalidRequest,
        ),
        (
            "no partition",
            changed(|vote| vote.topics[0].partitions.clear()),
            InvalidRequest,
        ),
        ("another addressee", changed(|vote| vote.voter_id = 2), InvalidVoterKey),
        (
            "another disk",
            changed(|vote| vote.topics[0].partitions[0].voter_directory_id = key(2).1),
            InvalidVoterKey,
        ),
        ("no addressee", changed(|vote| vote.voter_id = -1), None),
        ("an old epoch", vote(1, 2, (1, 9)), FencedLeaderEpoch),
        ("an old epoch in a pre-vote", pre_vote(1, 2, (1, 9)), FencedLeaderEpoch),
        ("no candidate", vote(-1, 5, (3, 9)), InvalidRequest),
        ("a negative offset", vote(1, 5, (3, -1)), InvalidRequest),
        ("a negative epoch", vote(1, 5, (-1, 9)), InvalidRequest),
        ("records of the new epoch", vote(1, 5, (5, 9)), InvalidRequest),
        ("records of a later epoch", pre_vote(1, 5, (6, 9)), InvalidRequest),
    ] {
        let mut node = Node::with_log(&[3]);
        assert_eq!(error(node.ask(request)), expected, "{case}");
        assert_eq!(node.status().voted.is_some(), expected == None, "{case}");
    }
}

#[test]
fn a_vote_is_answered_only_after_it_is_flushed_and_survives_a_restart() {
    let mut node = Node::dynamic(&[0, 1, 2]);
    node.is_disk_slow = true;
    assert_eq!(node.ask(vote(1, 1, (0, 0))), None);
    node.complete_flush();
    assert!(is_granted(node.reply(node.ticket)));
    let mut node = node.restart();
    let with_new_disk = |request: &mut ottla_messages::vote_request::VoteRequest| {
        request.topics[0].partitions[0].replica_directory_id = key_with_new_disk(1).1;
    };
    assert!(!is_granted(node.ask(vote(2, 1, (0, 0)))));
    assert!(!is_granted(node.ask(vote_with(1, 1, (0, 0), with_new_disk))));
    assert!(is_granted(node.ask(vote(1, 1, (0, 0)))));
}

#[test]
fn neither_node_has_to_be_in_the_local_voter_set() {
    assert!(is_granted(Node::with_log(&[]).ask(vote(7, 1, (0, 0)))));
    let mut observer = Node::start(settings(0, &[1, 2]), disk_with(&[]));
    assert!(is_granted(observer.ask(vote(1, 1, (0, 0)))));
}

#[test]
fn an_observer_grants_pre_votes_when_its_leader_has_been_silent_for_the_fetch_timeout() {
    let mut node = Node::start(settings(0, &[1, 2]), disk_with(&[])).following(1, 1);
    node.answer_fetch(1, records(1, 1, &[], 0));
    assert!(!is_granted(node.ask(pre_vote(2, 1, (1, 1)))));
    node.sleep(FETCH_TIMEOUT);
    assert!(is_granted(node.ask(pre_vote(2, 1, (1, 1)))));
}

#[test]
fn requests_are_refused_when_too_many_responses_wait_for_the_disk() {
    let mut node = Node::with_log(&[]);
    node.is_disk_slow = true;
    let refusal = (0..10_000).find_map(|_| node.ask(vote(1, 1, (0, 0))));
    assert_eq!(error(refusal), ErrorCode::BrokerNotAvailable);
}

#[test]
fn a_request_cannot_use_up_all_epochs() {
    let mut node = served_follower();
    let before = node.status().epoch;
    node.ask(pre_vote(77, i32::MAX, (1, 1)));
    assert_eq!(node.status().epoch, before);
}

#[test]
fn a_voter_whose_log_was_set_aside_is_no_candidate_and_votes_as_if_it_still_had_it() {
    let mut node = Node::with_log(&[1]);
    node.replica.log.held_earlier = LogEnd { epoch: 1, offset: 9 };
    node.now += 60_000;
    node.step(Event::Timer);
    assert_eq!(node.status().role, RoleName::Unattached);
    assert!(!is_granted(node.ask(vote(2, 2, (1, 8)))));
    assert!(is_granted(node.ask(vote(2, 3, (1, 9)))));
}
