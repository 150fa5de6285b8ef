//! Changes of the voter set, on the leader and on the controllers that ask for them.

use super::disk::Disk;
use super::messages::*;
use super::node::{Node, disk_with};
use super::*;
use crate::raft::replica::{CallError, Event, Response, RoleName};
use ottla_messages::update_raft_voter_request::{self, KRaftVersionFeature, UpdateRaftVoterRequest};
use ottla_types::ErrorCode;

fn leader() -> Node {
    Node::dynamic(&[0, 1, 2]).leading()
}

/// A report in epoch 1 of a voter that listens on this port.
pub fn update((voter_id, voter_directory_id): ReplicaKey, port: u16, max_supported_version: i16) -> Request {
    Request::UpdateRaftVoter(UpdateRaftVoterRequest {
        cluster_id: Some(CLUSTER.into()),
        current_leader_epoch: 1,
        voter_id,
        voter_directory_id,
        listeners: vec![update_raft_voter_request::Listener {
            name: LISTENER.into(),
            host: voter_id.to_string().into(),
            port,
        }],
        k_raft_version_feature: KRaftVersionFeature {
            min_supported_version: 0,
            max_supported_version,
        },
    })
}

fn add_with(change: impl FnOnce(&mut AddRaftVoterRequest)) -> Request {
    let Request::AddRaftVoter(mut request) = add_voter(key(3)) else {
        panic!()
    };
    change(&mut request);
    Request::AddRaftVoter(request)
}

/// The requests about its own entry that a follower of node 1 sends while it is served for this time.
fn own_requests(node: &mut Node, milliseconds: i64, answer: ErrorCode) -> Vec<Request> {
    let mut requests = Vec::new();
    for _ in 0..milliseconds / 500 {
        node.answer_fetch(1, records(1, node.status().epoch, &[], 0));
        while let Some(position) = node.sent.iter().position(|(.., request)| !request.is_fetch()) {
            let (_, call, request) = node.sent.remove(position);
            node.step(Event::Response(call, Ok(request.failed(answer))));
            requests.push(request);
        }
        node.sleep(500);
    }
    requests
}

#[test]
fn adding_a_voter_is_answered_when_a_majority_of_the_new_set_has_the_record() {
    let mut node = leader();
    node.replicate(3);
    assert_eq!(node.ask(add_voter(key(3))), None);
    let ticket = node.ticket;
    assert!(matches!(
        node.answer(3, Response::ApiVersions(supporting(1))),
        Request::ApiVersions(_)
    ));
    assert_eq!(*node.replica.voters(), voters(&[0, 1, 2, 3]));
    node.replicate(1);
    assert_eq!(node.reply(ticket), None);
    node.replicate(3);
    assert_eq!(error(node.reply(ticket)), ErrorCode::None);
}

#[test]
fn a_voter_that_adds_itself_is_answered_before_the_commit() {
    let mut node = Node::dynamic(&[0]);
    node.replicate(3);
    node.ask(add_with(|request| request.ack_when_committed = false));
    node.answer(3, Response::ApiVersions(supporting(1)));
    assert_eq!(error(node.reply(node.ticket)), ErrorCode::None);
    assert_eq!(error(node.ask(remove_voter(key(3)))), ErrorCode::RequestTimedOut);
}

#[test]
fn a_new_voter_must_answer_support_the_version_and_be_caught_up() {
    let versions = |level| Ok(Response::ApiVersions(supporting(level)));
    for (case, fetched_ms_ago, answer, expected) in [
        (
            "no answer",
            Some(0),
            Err(CallError::Refused),
            ErrorCode::RequestTimedOut,
        ),
        ("too old", Some(0), versions(0), ErrorCode::InvalidRequest),
        ("never fetched", None, versions(1), ErrorCode::RequestTimedOut),
        ("stopped fetching", Some(4_000), versions(1), ErrorCode::RequestTimedOut),
    ] {
        let mut node = Node::dynamic(&[0]);
        if let Some(ago) = fetched_ms_ago {
            node.replicate(3);
            node.sleep(ago);
        }
        node.ask(add_voter(key(3)));
        let (call, _) = node.take_sent(3).unwrap();
        node.step(Event::Response(call, answer));
        assert_eq!(
            (error(node.reply(node.ticket)), node.replica.voters().ids()),
            (expected, vec![0]),
            "{case}"
        );
    }
}

#[test]
fn impossible_changes_are_refused() {
    use ErrorCode::{DuplicateVoter, InvalidRequest, VoterNotFound};
    let mut node = leader();
    for (case, request, expected) in [
        ("add a voter", add_voter(key(1)), DuplicateVoter),
        (
            "add a voter with a new disk",
            add_voter(key_with_new_disk(1)),
            DuplicateVoter,
        ),
        ("add without a directory", add_voter((3, Uuid::ZERO)), InvalidRequest),
        (
            "add without the listener",
            add_with(|add| add.listeners[0].name = "OTHER".into()),
            InvalidRequest,
        ),
        (
            "add a huge host",
            add_with(|add| add.listeners[0].host = "h".repeat(999).into()),
            InvalidRequest,
        ),
        ("remove an observer", remove_voter(key(3)), VoterNotFound),
        ("remove another disk", remove_voter(key_with_new_disk(1)), VoterNotFound),
        (
            "remove without a directory",
            remove_voter((1, Uuid::ZERO)),
            InvalidRequest,
        ),
        ("update an observer", update(key(3), 1, 1), VoterNotFound),
        ("update another disk", update(key_with_new_disk(1), 1, 1), VoterNotFound),
        ("update the leader", update(key(0), 1, 1), InvalidRequest),
        ("update to an old version", update(key(1), 1, 0), InvalidRequest),
    ] {
        assert_eq!((error(node.ask(request)), node.end()), (expected, (1, 3)), "{case}");
    }
    assert_eq!(error(Node::dynamic(&[0]).ask(remove_voter(key(0)))), VoterNotFound);
}

#[test]
fn voters_change_only_on_an_established_leader_and_one_at_a_time() {
    let after = |request: Request| {
        let mut node = leader();
        node.ask(request);
        node
    };
    for (case, mut node, expected) in [
        (
            "a follower",
            Node::dynamic(&[0, 1, 2]).following(1, 1),
            ErrorCode::NotLeaderOrFollower,
        ),
        (
            "no high watermark",
            Node::dynamic(&[0, 1, 2]).elected(),
            ErrorCode::RequestTimedOut,
        ),
        ("while adding", after(add_voter(key(4))), ErrorCode::RequestTimedOut),
        (
            "while removing",
            after(remove_voter(key(2))),
            ErrorCode::RequestTimedOut,
        ),
        (
            "while updating",
            {
                let mut node = after(update(key(2), 1, 1));
                node.answer(2, begun(1, 0));
                node
            },
            ErrorCode::RequestTimedOut,
        ),
    ] {
        for request in [add_voter(key(3)), remove_voter(key(1)), update(key(1), 1, 1)] {
            assert_eq!(error(node.ask(request)), expected, "{case}");
        }
    }
    for request in [add_voter(key(3)), remove_voter(key(1))] {
        assert_eq!(
            error(Node::with_log(&[]).leading().ask(request)),
            ErrorCode::UnsupportedVersion
        );
    }
}

#[test]
fn an_open_change_ends_with_its_timeout_or_with_the_lead() {
    for request in [add_voter(key(3)), remove_voter(key(1))] {
        let mut node = leader();
        node.ask(request.clone());
        node.sleep(REQUEST_TIMEOUT);
        assert_eq!(error(node.reply(node.ticket)), ErrorCode::RequestTimedOut);
        let mut node = leader();
        node.ask(request);
        node.step(Event::Resign(1));
        assert_eq!(error(node.reply(node.ticket)), ErrorCode::NotLeaderOrFollower);
    }
}

#[test]
fn a_removed_voter_counts_no_more() {
    let mut node = leader();
    node.ask(remove_voter(key(2)));
    let ticket = node.ticket;
    node.replicate(2);
    assert_eq!(node.reply(ticket), None);
    node.replicate(1);
    assert_eq!(error(node.reply(ticket)), ErrorCode::None);
}

#[test]
fn a_leader_that_removes_itself_leads_until_the_others_have_committed_that() {
    let mut node = leader();
    node.ask(remove_voter(key(0)));
    let ticket = node.ticket;
    node.replicate(1);
    assert_eq!((node.reply(ticket), node.role()), (None, RoleName::Leader));
    node.replicate(2);
    assert_eq!(
        (error(node.reply(ticket)), node.role()),
        (ErrorCode::None, RoleName::Resigned)
    );
    node.sleep(20_000);
    assert_eq!(node.role(), RoleName::Unattached);
}

fn port_of(node: &Node, id: NodeId) -> u16 {
    node.replica.voters().get(id).unwrap().endpoints[0].port
}

/// Node 0 of three, which now advertises this host and port 9094.
fn moved(host: &str) -> Node {
    let mut moved = settings(0, &[]);
    (moved.endpoints[0].host, moved.endpoints[0].port) = (host.into(), 9094);
    Node::start(moved, Disk::formatted(Some(voters(&[0, 1, 2]))))
}

#[test]
fn an_update_that_changes_nothing_is_not_written() {
    let mut node = leader();
    assert_eq!(
        (error(node.ask(update(key(1), 9093, 1))), node.end()),
        (ErrorCode::None, (1, 3))
    );
}

#[test]
fn a_new_address_is_written_only_if_the_voter_answers_there() {
    let Response::BeginQuorumEpoch(mut other_node) = begun(1, 0) else {
        panic!()
    };
    other_node.topics[0].partitions[0].error_code = ErrorCode::InvalidVoterKey.code();
    for (result, expected) in [
        (Some(Ok(begun(1, 0))), 9094),
        (Some(Ok(Response::BeginQuorumEpoch(other_node))), 9093),
        (Some(Err(CallError::Refused)), 9093),
        (None, 9093),
    ] {
        let mut node = leader();
        let ask = |node: &mut Node| error(node.ask(update(key(1), 9094, 1)));
        assert_eq!(ask(&mut node), ErrorCode::RequestTimedOut, "the response must not wait");
        let (call, _) = node.take_sent(1).unwrap();
        ask(&mut node);
        match result {
            Some(result) => node.step(Event::Response(call, result)),
            None => node.sleep(REQUEST_TIMEOUT),
        }
        assert_eq!(port_of(&node, 1), expected);
    }
}

#[test]
fn the_test_of_an_address_neither_blocks_nor_overlaps_another_change() {
    let mut node = leader();
    node.ask(update(key(1), 9094, 1));
    let (call, _) = node.take_sent(1).unwrap();
    node.ask(remove_voter(key(2)));
    node.step(Event::Response(call, Ok(begun(1, 0))));
    assert_eq!(*node.replica.voters(), voters(&[0, 1]));
}

#[test]
fn a_leader_writes_its_own_new_address_only_after_it_has_reached_itself_there() {
    let mut node = moved("0").leading();
    node.fail(0, CallError::Refused);
    assert_eq!(port_of(&node, 0), 9093);
    node.sleep(REQUEST_TIMEOUT);
    node.answer(0, begun(1, 0));
    assert_eq!(port_of(&node, 0), 9094);

    let node = moved("localhost").leading();
    assert_eq!(*node.replica.voters(), voters(&[0, 1, 2]));
    assert!(
        node.sent.iter().all(|(to, ..)| *to != 0),
        "other hosts would not reach it"
    );
}

#[test]
fn a_follower_with_new_endpoints_reports_them_until_they_are_in_the_log() {
    let requests = own_requests(&mut moved("0").following(1, 1), 3_000, ErrorCode::RequestTimedOut);
    assert_eq!(requests, vec![update(key(0), 9094, 1); 2]);
    let mut unchanged = Node::dynamic(&[0, 1, 2]).following(1, 1);
    assert_eq!(own_requests(&mut unchanged, 3_000, ErrorCode::None), []);
}

#[test]
fn a_follower_uses_the_voter_set_if_the_leader_announces_a_wrong_address() {
    const WRONG: NodeId = 7;
    let announcement = |epoch| {
        let Request::BeginQuorumEpoch(mut request) = begin(1, epoch) else {
            panic!()
        };
        request.leader_endpoints[0].host = WRONG.to_string().into();
        Request::BeginQuorumEpoch(request)
    };
    for is_refused in [true, false] {
        let mut node = Node::dynamic(&[0, 1, 2]);
        node.ask(announcement(1));
        let (call, _) = node.take_fetch(WRONG);
        if is_refused {
            node.step(Event::Response(call, Err(CallError::Refused)));
            node.take_fetch(1);
        } else {
            node.sleep(FETCH_TIMEOUT);
        }
        node.ask(announcement(2));
        node.take_fetch(1);
    }
}

#[test]
fn a_static_voter_reports_once_to_each_leader() {
    for answer in [ErrorCode::None, ErrorCode::UnsupportedVersion] {
        let mut node = Node::with_log(&[]).following(1, 1);
        assert_eq!(own_requests(&mut node, 9_000, answer), [update(key(0), 9093, 1)]);
        assert_eq!(own_requests(&mut node.following(1, 2), 9_000, answer).len(), 1);
    }
}

#[test]
fn the_upgrade_needs_a_report_of_each_voter_that_supports_it() {
    let mut node = Node::with_log(&[]).leading();
    let refusal = |node: &Node, epoch, level| {
        node.replica
            .check_upgrade(epoch, level)
            .err()
            .map(|refused| refused.code)
    };
    for request in [
        update(key(1), 9093, 1),
        update(key(2), 9093, 0),
        update(key(2), 9093, 1),
    ] {
        assert_eq!(refusal(&node, 1, 1), Some(ErrorCode::InvalidUpdateVersion));
        assert_eq!(error(node.ask(request)), ErrorCode::None);
    }
    assert_eq!(refusal(&node, 0, 1), Some(ErrorCode::NotController));
    assert_eq!(refusal(&node, 1, 2), Some(ErrorCode::InvalidUpdateVersion));
    for _ in 0..2 {
        let actions = node.replica.upgrade(node.time(), 1, 1).unwrap();
        node.carry_out(actions);
        assert_eq!((node.replica.voters(), node.end()), (&voters(&[0, 1, 2]), (1, 3)));
    }
    assert_eq!(refusal(&node, 1, 0), Some(ErrorCode::InvalidUpdateVersion));
    assert_eq!(
        node.following(1, 2).disk.durable.state.unwrap().voters,
        None,
        "the file has data version 1"
    );
}

#[test]
fn only_a_controller_of_a_dynamic_quorum_joins_by_itself() {
    let joining = Settings {
        auto_join: true,
        ..settings(0, &[1, 2])
    };
    let broker = Settings {
        endpoints: Vec::new(),
        ..joining.clone()
    };
    let mut with_new_disk = joining.clone();
    with_new_disk.requester.directory = key_with_new_disk(0).1;
    let Request::AddRaftVoter(mut add) = add_voter(key(0)) else {
        panic!()
    };
    (add.timeout_ms, add.ack_when_committed) = (REQUEST_TIMEOUT as i32, false);
    let dynamic = |ids: &[NodeId]| Disk::formatted(Some(voters(ids)));
    for (case, settings, disk, expected) in [
        (
            "new",
            joining.clone(),
            dynamic(&[1, 2]),
            Some(Request::AddRaftVoter(add)),
        ),
        (
            "with a new disk",
            with_new_disk,
            dynamic(&[0, 1, 2]),
            Some(remove_voter(key(0))),
        ),
        ("not enabled", settings(0, &[]), dynamic(&[1, 2]), None),
        ("a broker", broker, dynamic(&[1, 2]), None),
        ("a static quorum", joining, disk_with(&[]), None),
    ] {
        let mut node = Node::start(settings, disk).following(1, 1);
        assert_eq!(
            own_requests(&mut node, 1_000, ErrorCode::None).pop(),
            expected,
            "{case}"
        );
    }
}
