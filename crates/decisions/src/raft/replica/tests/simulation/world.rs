//! Nodes with their disks and the network between them. `World::carry_out` is a complete shell around the replica.

use super::checks::History;
use super::faults::Plan;
use super::wire;
use crate::raft::replica::tests::disk::Disk;
use crate::raft::replica::tests::{LISTENER, supporting};
use crate::raft::replica::{
    Action, CallError, CallId, Event, Leadership, Now, Replica, Request, Response, RoleName, Settings, Status, Ticket,
};
use bytes::Bytes;
use ottla_types::clock::Uptime;
use ottla_types::seeded::SplitMix;
use ottla_types::{LeaderEpoch, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// A description of the invariant that was broken.
pub type Checked = Result<(), String>;

/// A machine. Its index is its node id.
pub struct Host {
    pub settings: Settings,
    pub disk: Disk,
    pub process: Option<Process>,
    /// Counts the starts, so that a process gets nothing that was meant for an earlier one.
    pub starts: u32,
    /// Whether it accepts only the request versions of Kafka 3.9.
    pub is_old: bool,
    pub paused_until: i64,
    pub disk_hangs_until: i64,
}

pub struct Process {
    pub replica: Replica,
    /// The offset of the last `Action::Commit`.
    pub applied: Offset,
    /// The epoch in which the controller is active.
    pub active_in: Option<LeaderEpoch>,
    /// The requests that are not answered yet, with the time of their arrival.
    pub open: BTreeMap<Ticket, (i64, Option<Caller>, Request)>,
    timer_at: Option<i64>,
    is_flushing: bool,
}

/// The process that waits for a response.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    node: usize,
    start: u32,
    call: CallId,
    version: i16,
}

#[derive(Clone, Debug)]
pub enum SimulationEvent {
    /// A request without a caller comes from an admin client, which ignores the response.
    Request(Option<Caller>, Request),
    Response(Caller, Result<Response, CallError>),
    Timer {
        start: u32,
    },
    Flushed {
        start: u32,
    },
    Start,
    /// The node has just done something important, and a fault strikes it.
    Ambush,
}

pub struct World {
    pub plan: Plan,
    pub random: SplitMix,
    pub now: i64,
    pub hosts: Vec<Host>,
    /// Messages from the first node to the second are lost.
    pub cut: BTreeSet<(usize, usize)>,
    pub history: History,
    pub steps: u64,
    agenda: BTreeMap<(i64, u64), (usize, SimulationEvent)>,
    last_number: u64,
    is_traced: bool,
}

impl World {
    pub fn new(plan: Plan, seed: u64) -> World {
        let hosts: Vec<Host> = (0..plan.nodes()).map(|node| plan.host(node)).collect();
        let mut world = World {
            plan,
            random: SplitMix(seed),
            now: 0,
            hosts,
            cut: BTreeSet::new(),
            history: History::default(),
            steps: 0,
            agenda: BTreeMap::new(),
            last_number: 0,
            is_traced: std::env::var_os("OTTLA_RAFT_TRACE").is_some(),
        };
        (0..world.hosts.len()).for_each(|node| world.schedule(0, node, SimulationEvent::Start));
        world
    }

    pub fn trace(&self, node: usize, what: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>7} node {node}: {}", self.now, what());
        }
    }

    pub fn rng(&mut self, percent: usize) -> bool {
        self.random.below(100) < percent
    }

    pub fn up_to(&mut self, milliseconds: i64) -> i64 {
        self.random.below(milliseconds as usize + 1) as i64
    }

    pub fn status(&self, node: usize) -> Option<Status> {
        self.hosts[node]
            .process
            .as_ref()
            .map(|process| process.replica.status())
    }

    /// The nodes that take themselves for the leader, with the highest epoch last.
    pub fn leaders(&self) -> Vec<usize> {
        let leads = |node: &usize| self.status(*node).is_some_and(|status| status.role == RoleName::Leader);
        let mut leaders: Vec<usize> = (0..self.hosts.len()).filter(leads).collect();
        leaders.sort_by_key(|node| self.status(*node).map(|status| status.epoch));
        leaders
    }

    pub fn schedule(&mut self, delay: i64, node: usize, happening: SimulationEvent) {
        self.last_number += 1;
        self.agenda
            .insert((self.now + delay, self.last_number), (node, happening));
    }

    pub fn run_for(&mut self, milliseconds: i64) -> Checked {
        let until = self.now + milliseconds;
        while let Some(next) = self.agenda.first_entry().filter(|next| next.key().0 <= until) {
            let ((at, _), (node, happening)) = next.remove_entry();
            self.now = at;
            match self.hosts[node].paused_until - at {
                pause if pause > 0 => self.schedule(pause, node, happening),
                _ => self.happen(node, happening)?,
            }
        }
        self.now = until;
        Ok(())
    }

    fn happen(&mut self, node: usize, happening: SimulationEvent) -> Checked {
        let now = self.now;
        let host = &mut self.hosts[node];
        match (happening, &mut host.process) {
            (SimulationEvent::Start, None) => self.start(node),
            (SimulationEvent::Ambush, Some(_)) => self.strike(node),
            (SimulationEvent::Request(caller, request), _) => self.receive(node, caller, request),
            (SimulationEvent::Response(caller, result), Some(_)) if caller.start == host.starts => {
                self.step(node, Event::Response(caller.call, result))
            }
            (SimulationEvent::Timer { start }, Some(process)) if start == host.starts => {
                match process.timer_at.take_if(|at| *at <= now) {
                    Some(_) => self.step(node, Event::Timer),
                    None => Ok(()),
                }
            }
            (SimulationEvent::Flushed { start }, Some(process)) if start == host.starts => {
                process.is_flushing = false;
                host.disk.complete_flush();
                self.check_logs_match(node)?;
                self.step(node, Event::Flushed)
            }
            _ => Ok(()),
        }
    }

    fn time(&self) -> Now {
        Now {
            uptime: Uptime(self.now),
            date: 1_700_000_000_000 + self.now,
        }
    }

    fn start(&mut self, node: usize) -> Checked {
        self.trace(node, || "starts".to_owned());
        let now = self.time();
        let seed = self.random.draw();
        let host = &mut self.hosts[node];
        let files = &host.disk.written;
        host.starts += 1;
        host.process = Some(Process {
            replica: Replica::new(host.settings.clone(), files.state.as_ref(), files.outline(), now, seed),
            applied: files.snapshots.last().map_or(0, |(point, _)| point.end.offset),
            active_in: None,
            open: BTreeMap::new(),
            timer_at: None,
            is_flushing: false,
        });
        self.step(node, Event::Timer)
    }

    /// Ends the process. Its unflushed writes stay in the page cache, and the kernel closes its connections.
    pub fn kill(&mut self, node: usize) {
        let open = self.hosts[node].process.take().map(|process| process.open);
        for (_, caller, _) in open.unwrap_or_default().into_values() {
            self.respond(node, caller, Err(CallError::NoResponse));
        }
    }

    fn receive(&mut self, node: usize, caller: Option<Caller>, request: Request) -> Checked {
        self.last_number += 1;
        let ticket = Ticket(self.last_number);
        match (&mut self.hosts[node].process, &request) {
            (None, _) => self.respond(node, caller, Err(CallError::Refused)),
            (Some(_), Request::ApiVersions(_)) => self.respond(node, caller, Ok(Response::ApiVersions(supporting(1)))),
            (Some(process), _) => {
                process.open.insert(ticket, (self.now, caller, request.clone()));
                let listener = LISTENER.into();
                return self.step(
                    node,
                    Event::Request {
                        ticket,
                        listener,
                        request,
                    },
                );
            }
        }
        Ok(())
    }

    pub fn step(&mut self, node: usize, event: Event) -> Checked {
        self.trace(node, || wire::event_text(&event));
        self.with_replica(node, |replica, now| {
            replica.step(now, event).map_err(|fatal| fatal.to_string())
        })
    }

    /// Lets the controller on this node decide something, if it is active.
    pub fn append(&mut self, node: usize) -> Checked {
        let Some(epoch) = self.hosts[node].process.as_ref().and_then(|process| process.active_in) else {
            return Ok(());
        };
        let record = Bytes::copy_from_slice(&self.random.draw().to_be_bytes());
        let records = vec![record; 1 + self.random.below(3)];
        self.with_replica(node, |replica, now| {
            Ok(replica.append(now, epoch, &records).unwrap_or_default())
        })
    }

    /// Calls the replica, if its process runs, and carries out the actions.
    pub fn with_replica(
        &mut self,
        node: usize,
        call: impl FnOnce(&mut Replica, Now) -> Result<Vec<Action>, String>,
    ) -> Checked {
        let now = self.time();
        let host = &mut self.hosts[node];
        let Some(process) = host.process.as_mut().filter(|_| host.paused_until <= self.now) else {
            return Ok(());
        };
        self.steps += 1;
        let before = process.replica.status();
        let actions = call(&mut process.replica, now)?;
        let after = process.replica.status();
        let deadline = process.replica.deadline();
        if let Some(Uptime(at)) = deadline.filter(|at| process.timer_at.is_none_or(|set| at.0 < set)) {
            assert!(at > self.now, "a step leaves nothing due");
            process.timer_at = Some(at);
            let start = host.starts;
            self.schedule(at - self.now, node, SimulationEvent::Timer { start });
        }
        if before != after {
            self.trace(node, || format!("is now {after:?}"));
        }
        for action in actions {
            self.trace(node, || format!("    {}", wire::action_text(&action)));
            self.check_action(node, &action)?;
            self.carry_out(node, action)?;
        }
        self.check_step(node, before, after)?;
        self.plan_ambush(node, before, after)
    }

    fn carry_out(&mut self, node: usize, action: Action) -> Checked {
        let host = &mut self.hosts[node];
        let (start, Some(process)) = (host.starts, &mut host.process) else {
            return Ok(());
        };
        match action {
            Action::Write(write) => host.disk.write(write),
            Action::Flush => {
                assert!(
                    !std::mem::replace(&mut process.is_flushing, true),
                    "one flush at a time"
                );
                host.disk.begin_flush();
                let delay = (host.disk_hangs_until - self.now).max(0) + 1 + self.up_to(self.plan.flush_ms);
                self.schedule(delay, node, SimulationEvent::Flushed { start });
            }
            Action::Send { call, to, request } => {
                let to: usize = to.host.parse().unwrap();
                let version = wire::common_version(&request, self.hosts[to].is_old);
                let caller = Caller {
                    node,
                    start,
                    call,
                    version: version.unwrap_or(-1),
                };
                match version {
                    Some(version) => self.transmit(
                        node,
                        to,
                        SimulationEvent::Request(Some(caller), wire::request(request, version)),
                    ),
                    None => self.respond(to, Some(caller), Err(CallError::UnsupportedVersion)),
                }
            }
            Action::Reply(ticket, response) => {
                let (_, caller, _) = process.open.remove(&ticket).ok_or("a request was answered twice")?;
                self.respond(node, caller, Ok(response));
            }
            Action::ReplyWithBytes(ticket, unfilled) => {
                let bytes = host.disk.written.read(unfilled.source);
                return self.carry_out(node, Action::Reply(ticket, unfilled.fill(bytes)));
            }
            Action::Commit(offset) => process.applied = offset,
            Action::Announce(Leadership::Local(epoch)) => process.active_in = Some(epoch),
            Action::Announce(_) => process.active_in = None,
            Action::Warn(_) => {}
            Action::Stopped => self.kill(node),
        }
        Ok(())
    }

    fn respond(&mut self, from: usize, caller: Option<Caller>, result: Result<Response, CallError>) {
        if let Some(caller) = caller {
            let result = result.map(|response| wire::response(response, caller.version));
            self.transmit(from, caller.node, SimulationEvent::Response(caller, result));
        }
    }

    /// Each message has its own delay, so messages overtake each other.
    fn transmit(&mut self, from: usize, to: usize, message: SimulationEvent) {
        if self.cut.contains(&(from, to)) || self.rng(self.plan.lost_percent) {
            return;
        }
        if self.rng(self.plan.doubled_percent) {
            let delay = self.up_to(3_000);
            self.schedule(delay, to, message.clone());
        }
        let is_late = self.rng(self.plan.late_percent);
        let delay = 1 + self.up_to(if is_late { 3_000 } else { self.plan.network_ms });
        self.schedule(delay, to, message);
    }
}
