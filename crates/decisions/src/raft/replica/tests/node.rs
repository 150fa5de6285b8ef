//! One replica with the id 0 and its disk. The test plays all other nodes.

use super::disk::Disk;
use super::messages::{Position, begin, fetch, voted};
use super::{LISTENER, key, settings, voters};
use crate::raft::entries::data_batch;
use crate::raft::replica::{
    Action, CallError, CallId, Event, Leadership, Now, Replica, Request, Response, RoleName, Settings, Status, Ticket,
    Write,
};
use bytes::Bytes;
use ottla_types::clock::Uptime;
use ottla_types::{LeaderEpoch, NodeId, Offset};
use std::collections::BTreeMap;

/// The date at uptime 0.
pub const DATE: i64 = 1_700_000_000_000;

pub struct Node {
    pub replica: Replica,
    pub disk: Disk,
    pub now: i64,
    /// If set, flushes are only completed by `complete_flush`.
    pub is_disk_slow: bool,
    /// The requests that the test has not answered, with their receivers.
    pub sent: Vec<(NodeId, CallId, Request)>,
    /// The ticket of the last request to this node.
    pub ticket: Ticket,
    pub applied: Offset,
    pub leadership: Option<Leadership>,
    pub warnings: Vec<String>,
    pub has_stopped: bool,
    settings: Settings,
    replies: BTreeMap<Ticket, Response>,
    is_flushing: bool,
}

/// A batch with one record.
pub fn batch(offset: Offset, epoch: LeaderEpoch) -> Bytes {
    data_batch(offset, epoch, DATE, [Bytes::from_static(b"record")].iter())
}

/// A disk whose log has one record for each of these epochs.
pub fn disk_with(epochs: &[LeaderEpoch]) -> Disk {
    let mut disk = Disk::formatted(None);
    for (offset, epoch) in epochs.iter().enumerate() {
        disk.write(Write::Append(batch(offset as Offset, *epoch)));
    }
    disk.flush();
    disk
}

fn time(now: i64) -> Now {
    Now {
        uptime: Uptime(now),
        date: DATE + now,
    }
}

impl Node {
    pub fn start(settings: Settings, disk: Disk) -> Node {
        let files = &disk.written;
        let mut node = Node {
            replica: Replica::new(settings.clone(), files.state.as_ref(), files.outline(), time(0), 1),
            disk,
            now: 0,
            is_disk_slow: false,
            sent: Vec::new(),
            ticket: Ticket(0),
            applied: 0,
            leadership: None,
            warnings: Vec::new(),
            has_stopped: false,
            settings,
            replies: BTreeMap::new(),
            is_flushing: false,
        };
        node.step(Event::Timer);
        node
    }

    /// One of the static voters 0, 1 and 2, with one record for each of these epochs.
    pub fn with_log(epochs: &[LeaderEpoch]) -> Node {
        Node::start(settings(0, &[0, 1, 2]), disk_with(epochs))
    }

    pub fn dynamic(ids: &[NodeId]) -> Node {
        Node::start(settings(0, &[]), Disk::formatted(Some(voters(ids))))
    }

    /// Starts again with what is flushed.
    pub fn restart(self) -> Node {
        let mut disk = Disk::formatted(None);
        (disk.written, disk.durable) = (self.disk.durable.clone(), self.disk.durable);
        Node::start(self.settings, disk)
    }

    pub fn prospective(mut self) -> Node {
        while self.role() != RoleName::Prospective {
            self.sleep(self.replica.deadline().unwrap().0 - self.now);
        }
        self
    }

    pub fn candidate(self) -> Node {
        self.prospective().with_votes()
    }

    /// Elected, but without a high watermark.
    pub fn elected(self) -> Node {
        self.candidate().with_votes()
    }

    /// Elected, and all voters have fetched the whole log.
    pub fn leading(self) -> Node {
        let mut node = self.elected();
        for id in node.replica.voters().ids().into_iter().skip(1) {
            node.replicate(id);
        }
        node
    }

    pub fn following(mut self, leader: NodeId, epoch: LeaderEpoch) -> Node {
        self.ask(begin(leader, epoch));
        self
    }

    /// Grants votes, in the order of the ids, until the role changes.
    fn with_votes(mut self) -> Node {
        let Status { role, epoch, .. } = self.status();
        let mut voter = 0;
        while self.role() == role {
            voter += 1;
            self.answer(voter, voted(true, epoch, -1));
        }
        self
    }

    pub fn status(&self) -> Status {
        self.replica.status()
    }

    pub fn role(&self) -> RoleName {
        self.status().role
    }

    pub fn time(&self) -> Now {
        time(self.now)
    }

    pub fn end(&self) -> Position {
        let end = self.status().log_end;
        (end.epoch, end.offset)
    }

    pub fn step(&mut self, event: Event) {
        let actions = self.replica.step(self.time(), event).unwrap();
        self.carry_out(actions);
    }

    pub fn carry_out(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Write(write) => self.disk.write(write),
                Action::Flush => {
                    self.disk.begin_flush();
                    self.is_flushing = true;
                }
                Action::Send { call, to, request } => self.sent.push((to.host.parse().unwrap(), call, request)),
                Action::Reply(ticket, response) => assert!(self.replies.insert(ticket, response).is_none()),
                Action::ReplyWithBytes(ticket, unfilled) => {
                    let bytes = self.disk.written.read(unfilled.source);
                    assert!(self.replies.insert(ticket, unfilled.fill(bytes)).is_none());
                }
                Action::Commit(offset) => self.applied = offset,
                Action::Announce(leadership) => self.leadership = Some(leadership),
                Action::Warn(sentence) => self.warnings.push(sentence),
                Action::Stopped => self.has_stopped = true,
            }
        }
        if !self.is_disk_slow {
            self.complete_flush();
        }
    }

    pub fn complete_flush(&mut self) {
        if std::mem::take(&mut self.is_flushing) {
            self.disk.complete_flush();
            self.step(Event::Flushed);
        }
    }

    /// The replica is only woken at the deadlines that it names.
    pub fn sleep(&mut self, milliseconds: i64) {
        let until = self.now + milliseconds;
        while let Some(Uptime(at)) = self.replica.deadline().filter(|at| at.0 <= until) {
            self.now = at;
            self.step(Event::Timer);
        }
        self.now = until;
    }

    /// Returns the response, unless it has to wait.
    pub fn ask(&mut self, request: Request) -> Option<Response> {
        self.ticket.0 += 1;
        let ticket = self.ticket;
        let listener = LISTENER.into();
        self.step(Event::Request {
            ticket,
            listener,
            request,
        });
        self.reply(ticket)
    }

    pub fn reply(&mut self, ticket: Ticket) -> Option<Response> {
        self.replies.remove(&ticket)
    }

    /// Lets this node confirm the whole log.
    pub fn replicate(&mut self, id: NodeId) {
        self.ask(fetch(key(id), self.status().epoch, self.end()));
    }

    pub fn append(&mut self) {
        let actions = self
            .replica
            .append(self.time(), self.status().epoch, &[Bytes::from_static(b"record")]);
        self.carry_out(actions.unwrap());
    }

    /// Removes and returns the last request to this node.
    pub fn take_sent(&mut self, to: NodeId) -> Option<(CallId, Request)> {
        let position = self.sent.iter().rposition(|(receiver, ..)| *receiver == to)?;
        let (_, call, request) = self.sent.remove(position);
        Some((call, request))
    }

    /// Answers the last request to this node, and returns that request.
    pub fn answer(&mut self, from: NodeId, response: Response) -> Request {
        self.end_request(from, Ok(response))
    }

    pub fn fail(&mut self, to: NodeId, failure: CallError) -> Request {
        self.end_request(to, Err(failure))
    }

    fn end_request(&mut self, to: NodeId, result: Result<Response, CallError>) -> Request {
        let (call, request) = self.take_sent(to).expect("a request to this node");
        self.step(Event::Response(call, result));
        request
    }

    /// Answers the last fetch, which went to this node.
    pub fn answer_fetch(&mut self, from: NodeId, response: Response) -> Request {
        let call = self.take_fetch(from);
        self.step(Event::Response(call.0, Ok(response)));
        call.1
    }

    pub fn take_fetch(&mut self, to: NodeId) -> (CallId, Request) {
        let position = self.sent.iter().rposition(|(.., request)| request.is_fetch());
        let (receiver, call, request) = self.sent.remove(position.expect("a fetch"));
        assert_eq!(receiver, to);
        (call, request)
    }
}
