//! The random parts of a run: the shape of the quorum, the faults, and the work of controllers and admin clients.

use super::world::{Checked, Host, SimulationEvent, World};
use crate::raft::replica::tests::disk::Disk;
use crate::raft::replica::tests::{add_voter, address, key_with_new_disk, remove_voter, settings, voters};
use crate::raft::replica::voters::key_of;
use crate::raft::replica::{Event, RoleName, Status};
use ottla_types::NodeId;
use ottla_types::seeded::SplitMix;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill,
    PowerFailure,
    PowerFailureOfAll,
    Shutdown,
    Resign,
    Pause,
    HangingDisk,
    Isolation,
    /// The network splits into two parts.
    Partition,
    /// Some links lose everything in one direction.
    BrokenLinks,
    LostDisk,
}

const FAULTS: [Fault; 11] = [
    Fault::Kill,
    Fault::PowerFailure,
    Fault::PowerFailureOfAll,
    Fault::Shutdown,
    Fault::Resign,
    Fault::Pause,
    Fault::HangingDisk,
    Fault::Isolation,
    Fault::Partition,
    Fault::BrokenLinks,
    Fault::LostDisk,
];

#[derive(Clone, Debug)]
pub struct Plan {
    /// The first nodes are the initial voters. Then come the spare controllers, and one broker.
    pub voters: usize,
    pub spare_controllers: usize,
    /// Whether the quorum begins with kraft.version 1.
    pub is_dynamic: bool,
    /// Whether admin clients upgrade the quorum, and add and remove voters.
    pub changes_voters: bool,
    pub auto_join: bool,
    pub has_old_node: bool,
    pub takes_snapshots: bool,
    /// Small responses let a follower stop between any two batches.
    pub response_bytes: i32,
    pub network_ms: i64,
    pub flush_ms: i64,
    pub lost_percent: usize,
    pub doubled_percent: usize,
    pub late_percent: usize,
    pub ambush_percent: usize,
    pub faults: Vec<Fault>,
}

impl Plan {
    /// A static quorum without faults.
    pub fn calm(voters: usize) -> Plan {
        Plan {
            voters,
            spare_controllers: 0,
            is_dynamic: false,
            changes_voters: false,
            auto_join: false,
            has_old_node: false,
            takes_snapshots: false,
            response_bytes: 1 << 20,
            network_ms: 1,
            flush_ms: 3,
            lost_percent: 0,
            doubled_percent: 0,
            late_percent: 0,
            ambush_percent: 0,
            faults: Vec::new(),
        }
    }

    /// Each seed has only some kinds of faults, because all together would rarely let anything be committed.
    pub fn of_seed(seed: u64) -> Plan {
        let mut random = SplitMix(!seed);
        let mut one_of = |values: &[usize]| values[random.below(values.len())];
        let (is_dynamic, changes_voters) = (one_of(&[0, 1, 1]) == 1, one_of(&[0, 1, 1]) == 1);
        let mut faults: Vec<Fault> = FAULTS.into_iter().filter(|_| one_of(&[0, 1]) == 1).collect();
        // Static voters have no directory ids, so they cannot survive the loss of a disk safely.
        faults.retain(|fault| is_dynamic || *fault != Fault::LostDisk);
        Plan {
            voters: one_of(&[3, 3, 4, 5, 5]),
            spare_controllers: one_of(&[1, 2]),
            is_dynamic,
            changes_voters,
            auto_join: one_of(&[0, 0, 1]) == 1,
            has_old_node: one_of(&[0, 0, 1]) == 1,
            takes_snapshots: one_of(&[0, 1]) == 1,
            response_bytes: one_of(&[100, 100, 300, 1 << 20]) as i32,
            network_ms: one_of(&[2, 20, 100]) as i64,
            flush_ms: one_of(&[2, 30, 200]) as i64,
            lost_percent: one_of(&[0, 0, 2, 10]),
            doubled_percent: one_of(&[0, 5]),
            late_percent: one_of(&[0, 2, 10]),
            ambush_percent: one_of(&[0, 20, 50]),
            faults,
        }
    }

    pub fn controllers(&self) -> usize {
        self.voters + self.spare_controllers
    }

    pub fn nodes(&self) -> usize {
        self.controllers() + 1
    }

    pub fn host(&self, node: usize) -> Host {
        let initial: Vec<NodeId> = (0..self.voters as NodeId).collect();
        let mut settings = settings(node as NodeId, if self.is_dynamic { &[] } else { &initial });
        settings.servers = (0..self.controllers() as NodeId).map(address).collect();
        settings.auto_join = self.auto_join;
        settings.requester.fetch_bytes = self.response_bytes;
        settings.requester.snapshot_bytes = self.response_bytes;
        if node >= self.controllers() {
            settings.endpoints.clear();
        }
        Host {
            settings,
            disk: Disk::formatted((self.is_dynamic && node < self.voters).then(|| voters(&initial))),
            process: None,
            starts: 0,
            is_old: self.has_old_node && node == 1,
            paused_until: 0,
            disk_hangs_until: 0,
        }
    }
}

impl World {
    /// Lets about a quarter of a second pass, with random work and faults.
    pub fn play_round(&mut self) -> Checked {
        let any = self.random.below(self.hosts.len());
        for leader in self.leaders() {
            if self.rng(50) {
                self.append(leader)?;
            }
            if self.rng(15) {
                self.change_voters(leader)?;
            }
        }
        if self.plan.takes_snapshots && self.rng(40) {
            self.tidy_log(any)?;
        }
        if self.rng(10) {
            let leader = self.leaders().pop().filter(|_| self.rng(60));
            self.strike(leader.unwrap_or(any))?;
        }
        if self.rng(5) {
            self.cut.clear();
        }
        let time = self.up_to(500);
        self.run_for(time)
    }

    /// Faults do the most harm right after a vote, an election or a write.
    pub fn plan_ambush(&mut self, node: usize, before: Status, after: Status) -> Checked {
        let is_elected = after.role == RoleName::Leader && before.role != RoleName::Leader;
        let has_voted = after.voted.is_some() && (after.voted, after.epoch) != (before.voted, before.epoch);
        let has_written = after.log_end != before.log_end && self.rng(3);
        if (is_elected || has_voted || has_written) && self.rng(self.plan.ambush_percent) {
            let delay = self.up_to(3 * (self.plan.flush_ms + self.plan.network_ms));
            self.schedule(delay, node, SimulationEvent::Ambush);
        }
        if is_elected && self.rng(50) {
            self.change_voters(node)?;
        }
        Ok(())
    }

    pub fn strike(&mut self, node: usize) -> Checked {
        if self.plan.faults.is_empty() {
            return Ok(());
        }
        let fault = self.plan.faults[self.random.below(self.plan.faults.len())];
        self.inflict(node, fault)
    }

    pub fn inflict(&mut self, node: usize, fault: Fault) -> Checked {
        self.trace(node, || format!("FAULT {fault:?}"));
        let nodes = self.hosts.len();
        let longest = [20, 1_000, 8_000][self.random.below(3)];
        let duration = self.up_to(longest);
        match fault {
            Fault::Kill => self.kill(node),
            Fault::PowerFailure => self.lose_power(node),
            Fault::PowerFailureOfAll => (0..nodes).for_each(|node| self.lose_power(node)),
            Fault::Shutdown => {
                self.schedule(3_001 + duration, node, SimulationEvent::Start);
                return self.step(node, Event::Shutdown { timeout_ms: 3_000 });
            }
            Fault::Resign => return self.step(node, Event::Resign(self.status(node).map_or(0, |status| status.epoch))),
            Fault::Pause => self.hosts[node].paused_until = self.now + duration,
            Fault::HangingDisk => self.hosts[node].disk_hangs_until = self.now + duration,
            Fault::Isolation => self.isolate(&[node]),
            Fault::Partition => {
                let part: Vec<usize> = (0..nodes).filter(|other| *other == node || self.rng(35)).collect();
                self.cut.clear();
                self.isolate(&part);
            }
            Fault::BrokenLinks => {
                let links = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
                self.cut = links.filter(|_| self.rng(25)).collect();
            }
            Fault::LostDisk => self.lose_disk(node),
        }
        for stopped in 0..nodes {
            if self.hosts[stopped].process.is_none() && (stopped == node || fault == Fault::PowerFailureOfAll) {
                self.move_port(stopped);
                let delay = self.up_to(longest);
                self.schedule(delay, stopped, SimulationEvent::Start);
            }
        }
        Ok(())
    }

    /// Cuts these nodes off from all others.
    pub fn isolate(&mut self, part: &[usize]) {
        for other in (0..self.hosts.len()).filter(|other| !part.contains(other)) {
            self.cut
                .extend(part.iter().flat_map(|node| [(*node, other), (other, *node)]));
        }
    }

    pub fn lose_power(&mut self, node: usize) {
        self.hosts[node].process = None;
        self.hosts[node].disk.lose_power(&mut self.random);
    }

    /// Only one disk is lost in a run, so that a majority remains.
    fn lose_disk(&mut self, node: usize) {
        self.plan.faults.retain(|fault| *fault != Fault::LostDisk);
        self.history.has_lost_disk = true;
        let host = &mut self.hosts[node];
        host.process = None;
        host.disk = Disk::formatted(None);
        host.settings.requester.directory = key_with_new_disk(node as NodeId).1;
    }

    /// The network ignores ports, but the voter set must follow them.
    fn move_port(&mut self, node: usize) {
        if self.rng(20) {
            self.hosts[node]
                .settings
                .endpoints
                .iter_mut()
                .for_each(|endpoint| endpoint.port += 1);
        }
    }

    fn tidy_log(&mut self, node: usize) -> Checked {
        let deletes = self.rng(50);
        let host = &mut self.hosts[node];
        let Some(process) = host.process.as_ref().filter(|_| host.paused_until <= self.now) else {
            return Ok(());
        };
        if !host.settings.is_controller() {
            host.disk.flush();
        }
        let event = if deletes {
            host.disk.delete_old_records().map(Event::LogStartMoved)
        } else {
            host.disk.take_snapshot(process.applied).map(Event::SnapshotWritten)
        };
        event.map_or(Ok(()), |event| self.step(node, event))
    }

    /// Asks this node to upgrade, or to add or remove a random controller.
    fn change_voters(&mut self, leader: usize) -> Checked {
        let Some(process) = self.hosts[leader].process.as_ref().filter(|_| self.plan.changes_voters) else {
            return Ok(());
        };
        let status = process.replica.status();
        let voters = process.replica.voters().clone();
        if status.kraft_version == 0 {
            return self.with_replica(leader, |replica, now| {
                Ok(replica.upgrade(now, status.epoch, 1).unwrap_or_default())
            });
        }
        let key = self.hosts[self.random.below(self.plan.controllers())].settings.key();
        // A voter with a lost disk must never be needed for a majority.
        let may_lose_disk = self.history.has_lost_disk || self.plan.faults.contains(&Fault::LostDisk);
        let request = match voters.get(key.0).map(key_of) {
            None => add_voter(key),
            Some(voter) if voter == key && may_lose_disk && voters.iter().len() < 5 => return Ok(()),
            Some(voter) => remove_voter(voter),
        };
        self.schedule(0, leader, SimulationEvent::Request(None, request));
        // This leaves voter sets behind that are not committed.
        if self.rng(self.plan.ambush_percent) {
            self.schedule(1, leader, SimulationEvent::Ambush);
        }
        Ok(())
    }

    /// Ends all faults, and checks that all nodes then commit a new record.
    pub fn heal(&mut self) -> Checked {
        self.trace(0, || "HEALING".to_owned());
        self.plan = Plan {
            spare_controllers: self.plan.spare_controllers,
            auto_join: self.plan.auto_join,
            ..Plan::calm(self.plan.voters)
        };
        self.cut.clear();
        let known = self.history.committed.last_key_value().map_or(0, |(offset, _)| *offset);
        for _ in 0..60 {
            (0..self.hosts.len()).for_each(|node| self.schedule(0, node, SimulationEvent::Start));
            self.leaders().into_iter().try_for_each(|leader| self.append(leader))?;
            self.run_for(1_000)?;
            if self.has_settled(known) {
                return Ok(());
            }
        }
        let statuses: Vec<_> = (0..self.hosts.len()).map(|node| self.status(node)).collect();
        Err(format!("the quorum does not recover: {statuses:#?}"))
    }

    fn has_settled(&self, known: i64) -> bool {
        let [leader] = self.leaders()[..] else { return false };
        let end = self.hosts[leader].disk.written.last();
        self.hosts.iter().all(|host| {
            let Some(process) = &host.process else { return false };
            let entry = end.voters.as_ref().map(|voters| {
                let own = voters.iter().find(|voter| key_of(voter) == host.settings.key());
                own.map(|voter| &voter.endpoints)
            });
            let is_entry_right = match entry {
                Some(Some(endpoints)) => *endpoints == host.settings.endpoints,
                Some(None) => !(self.plan.auto_join && host.settings.is_controller()),
                None => true,
            };
            let has_answered = process.open.values().all(|(arrival, ..)| self.now - arrival <= 2_000);
            process.applied == end.end.offset && process.applied > known && is_entry_right && has_answered
        })
    }
}
