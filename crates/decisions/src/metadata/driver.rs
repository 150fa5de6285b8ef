//! Runs a coordinator's state machine in tests, as the coordinator runtime does in production. Tests set the clock by
//! hand; timers and the log are simulated.

use crate::machine::{Decision, Machine, Ticket, Written};
use crate::metadata::{CoordinatorInputs, Image};
use bytes::Bytes;
use ottla_config::{BrokerConfig, Properties};
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_types::clock::Uptime;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// A state machine with its simulated surroundings. Every record is committed at once.
pub struct Driver<M: Machine> {
    pub machine: M,
    pub world: CoordinatorInputs,
    /// Key and value of each record that was written. `None` is a tombstone.
    pub log: Vec<(Bytes, Option<Bytes>)>,
    pub timers: BTreeMap<M::Timer, Uptime>,
    /// Replies that the test has not taken yet.
    pub answers: HashMap<Ticket, M::Reply>,
    /// Commands that have no answer yet.
    pub asked: BTreeSet<Ticket>,
    /// Events that the test has not taken yet.
    pub events: Vec<M::Event>,
    /// The last number from `fresh_number`.
    latest: u64,
}

impl<M: Machine<World = CoordinatorInputs> + Default> Driver<M>
where
    M::Record: Written,
{
    pub fn new() -> Driver<M> {
        Driver::with(&[])
    }

    /// Starts with an empty log and these broker properties.
    pub fn with(config: &[(&str, &str)]) -> Driver<M> {
        let given: Properties = config
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect();
        let mut driver = Driver {
            machine: M::default(),
            world: CoordinatorInputs {
                advances: Default::default(),
                now: 1_000_000,
                uptime: Uptime::default(),
                image: Arc::new(Image::default()),
                config: Arc::new(BrokerConfig::from_properties(&given).expect("a configuration")),
                is_writable: true,
                has_lost_records: false,
                power_failed_at: None,
            },
            log: Vec::new(),
            timers: BTreeMap::new(),
            answers: HashMap::new(),
            asked: BTreeSet::new(),
            events: Vec::new(),
            latest: 0,
        };
        driver.reload();
        driver
    }

    /// The coordinator restarts and rebuilds its state from the log alone.
    pub fn reload(&mut self) {
        self.machine = M::default();
        self.timers.clear();
        self.asked.clear();
        for (key, value) in &self.log {
            let record = Written::decode(key.clone(), value.clone()).expect("a record of ours");
            record.iter().for_each(|record| self.machine.apply(record));
        }
        let decision = self.machine.loaded(&self.world);
        self.carry_out(decision);
    }

    /// Compacts the log: only the latest record of each key remains.
    pub fn compact(&mut self) {
        let mut last = HashMap::new();
        for (at, (key, _)) in self.log.iter().enumerate() {
            last.insert(key.clone(), at);
        }
        let mut at = 0;
        self.log.retain(|(key, _)| {
            at += 1;
            last.get(key) == Some(&(at - 1))
        });
    }

    /// Does what the runtime does with a decision, but runs background tasks at once. It also asserts that the records
    /// can be decoded again and fit into one batch, and that no command is answered twice.
    fn carry_out(&mut self, decision: Decision<M>) {
        let mut batch = BatchBuilder::new(BatchSpec::default());
        for record in &decision.records {
            let (key, value) = record.encode().unwrap();
            let read: M::Record = Written::decode(key.clone(), value.clone()).unwrap().unwrap();
            assert_eq!(read.encode().unwrap(), (key.clone(), value.clone()));
            batch.push(self.world.now, Some(&key), value.as_deref(), &[]);
            self.log.push((key, value));
            self.machine.apply(record);
        }
        let bytes = batch.finish(super::offsets_compression(&self.world.config)).len();
        assert!(decision.records.is_empty() || bytes <= self.world.config.message_max_bytes() as usize);
        for (timer, at) in decision.timers {
            match at {
                Some(at) => self.timers.insert(timer, at),
                None => self.timers.remove(&timer),
            };
        }
        for (ticket, reply) in decision.replies {
            assert!(self.asked.remove(&ticket), "{ticket:?} was answered twice");
            self.answers.insert(ticket, reply);
        }
        self.events.extend(decision.events);
        for job in decision.jobs {
            let decision = self.machine.decide(&self.world, Ticket::NOBODY, job());
            self.carry_out(decision);
        }
    }

    /// Returns a number that was not returned before.
    pub fn fresh_number(&mut self) -> u64 {
        self.latest += 1;
        self.latest
    }

    /// Sends a command whose reply may come later. The reply appears in `answers` under the returned ticket.
    pub fn ask(&mut self, command: M::Command) -> Ticket {
        let ticket = Ticket(self.fresh_number());
        self.asked.insert(ticket);
        let decision = self.machine.decide(&self.world, ticket, command);
        self.carry_out(decision);
        ticket
    }

    /// Sends a command and returns its reply. Panics if the reply does not come at once.
    pub fn run(&mut self, command: M::Command) -> M::Reply {
        let ticket = self.ask(command);
        self.answers.remove(&ticket).expect("an answer at once")
    }

    /// Advances the clock, and runs the timers that become due in their order.
    pub fn sleep(&mut self, milliseconds: i64) {
        let until = self.world.uptime + milliseconds;
        while self.run_next_timer(until) {}
        self.pass(until);
    }

    fn pass(&mut self, until: Uptime) {
        self.world.now += (until - self.world.uptime).max(0);
        self.world.uptime = self.world.uptime.max(until);
    }

    /// Runs the next timer that is due by then. Returns `false` if there is none.
    pub fn run_next_timer(&mut self, until: Uptime) -> bool {
        let due = self.timers.iter().min_by_key(|(_, at)| **at);
        let due = due.map(|(timer, at)| (timer.clone(), *at));
        let Some((timer, at)) = due.filter(|(_, at)| *at <= until) else {
            return false;
        };
        self.pass(at);
        self.timers.remove(&timer);
        let decision = self.machine.expire(&self.world, timer);
        self.carry_out(decision);
        true
    }
}
