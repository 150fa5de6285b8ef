//! Messages with arbitrary content, in every role.

use super::following::{diverging, part, snapshot, snapshot_at};
use super::membership::update;
use super::messages::*;
use super::node::{Node, batch};
use super::*;
use crate::raft::replica::{Action, Event, Response, Ticket};
use crate::raft::snapshot::SnapshotId;
use ottla_messages::Message;
use ottla_messages::wire::Reader;
use ottla_types::clock::Uptime;
use ottla_types::seeded::SplitMix;

/// Overwrites some bytes of the message with extreme values. Keeps the original if that cannot be read.
fn garbled<M: Message>(message: M, random: &mut SplitMix) -> M {
    let mut bytes = message.to_bytes(M::LAST_VERSION).to_vec();
    let (first, rest) = [(0, 0), (0x7f, 0xff), (0xff, 0xff), (0x80, 0), (random.draw() as u8, 0)][random.below(5)];
    let at = random.below(bytes.len());
    let length = [1, 4, 8][random.below(3)];
    bytes.iter_mut().skip(at).take(length).for_each(|byte| *byte = rest);
    bytes[at] = first;
    M::decode(&mut Reader::new(bytes.into()), M::LAST_VERSION).unwrap_or(message)
}

fn any_request(node: &Node, random: &mut SplitMix) -> Request {
    let epoch = node.status().epoch;
    let log_end = node.end();
    let requests = [
        vote(1, epoch.saturating_add(1), log_end),
        begin(1, epoch),
        end(1, epoch, &[2, 0]),
        waiting_fetch(key(1), epoch, log_end, 0, 500),
        fetch_snapshot(1, epoch, SnapshotId::FORMATTED, 0),
        add_voter(key(3)),
        remove_voter(key(2)),
        update(key(1), 9094, 1),
    ];
    match requests[random.below(requests.len())].clone() {
        Request::Vote(request) => Request::Vote(garbled(request, random)),
        Request::BeginQuorumEpoch(request) => Request::BeginQuorumEpoch(garbled(request, random)),
        Request::EndQuorumEpoch(request) => Request::EndQuorumEpoch(garbled(request, random)),
        Request::Fetch(request) => Request::Fetch(garbled(request, random)),
        Request::FetchSnapshot(request) => Request::FetchSnapshot(garbled(request, random)),
        Request::AddRaftVoter(request) => Request::AddRaftVoter(garbled(request, random)),
        Request::RemoveRaftVoter(request) => Request::RemoveRaftVoter(garbled(request, random)),
        Request::UpdateRaftVoter(request) => Request::UpdateRaftVoter(garbled(request, random)),
        other => other,
    }
}

fn any_response(node: &Node, random: &mut SplitMix) -> Response {
    let epoch = node.status().epoch;
    let responses = [
        voted(true, epoch, -1),
        begun(epoch, 0),
        records(1, epoch, &[batch(node.end().1, epoch)], 1),
        diverging((1, 1)),
        snapshot_at((4, 10)),
        part(snapshot(), 0, |_| {}),
    ];
    match responses[random.below(responses.len())].clone() {
        Response::Vote(response) => Response::Vote(garbled(response, random)),
        Response::BeginQuorumEpoch(response) => Response::BeginQuorumEpoch(garbled(response, random)),
        Response::Fetch(response) => Response::Fetch(garbled(response, random)),
        Response::FetchSnapshot(response) => Response::FetchSnapshot(garbled(response, random)),
        other => other,
    }
}

#[test]
fn no_message_causes_a_panic_or_a_busy_loop_or_takes_back_a_commit() {
    for seed in 0..1_000 {
        let mut random = SplitMix(seed);
        let mut node = match seed % 4 {
            0 => Node::dynamic(&[0, 1, 2]).leading(),
            1 => Node::dynamic(&[0]),
            2 => Node::with_log(&[1, 1]).candidate(),
            _ => Node::with_log(&[1, 1]).following(1, 5),
        };
        let mut last_call = node.sent.last().map(|(_, call, _)| *call);
        for number in 0..30 {
            let event = match (random.below(3), last_call) {
                (0, _) => Event::Flushed,
                (1, Some(call)) => Event::Response(call, Ok(any_response(&node, &mut random))),
                _ => Event::Request {
                    ticket: Ticket(number),
                    listener: LISTENER.into(),
                    request: any_request(&node, &mut random),
                },
            };
            node.now += random.below(200) as i64;
            let before = node.status();
            let Ok(actions) = node.replica.step(node.time(), event) else {
                break;
            };
            for action in actions {
                if let Action::Send { call, .. } = action {
                    last_call = Some(call);
                }
            }
            let after = node.status();
            assert!(after.epoch >= before.epoch, "seed {seed}");
            assert!(
                (before.committed..=after.log_end.offset).contains(&after.committed),
                "seed {seed}"
            );
            assert!(
                node.replica.deadline().is_none_or(|at| at > Uptime(node.now)),
                "seed {seed}"
            );
        }
    }
}
