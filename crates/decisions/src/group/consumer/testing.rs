//! A clock and members for tests of consumer groups.

use crate::group::consumer::regex_resolution::RegexResolution;
use crate::group::consumer::{Changes, ConsumerGroup, Timer};
use crate::group::membership::Refusal;
use crate::group::records::Record;
use crate::group::{Client, VisibleTopics, consumer};
use crate::machine::Written;
pub use crate::metadata::testing::Cluster;
use crate::metadata::{CoordinatorInputs, Image};
use ottla_config::{BrokerConfig, Properties};
use ottla_messages::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_types::clock::Uptime;
use ottla_types::{Timestamp, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Runs a group with a log and timers, as the coordinator runtime does.
pub struct GroupHarness {
    pub cluster: Cluster,
    pub group: ConsumerGroup,
    pub log: Vec<Record>,
    pub timers: BTreeMap<Timer, Uptime>,
    pub now: Timestamp,
    pub config: Arc<BrokerConfig>,
    image: Option<Arc<Image>>,
    pub version: i16,
    /// If set, the group is loaded from its log as soon as the matches of its patterns are written.
    pub is_killed_while_resolving: bool,
}

pub const START: Timestamp = 1_000_000;

impl GroupHarness {
    pub fn new(settings: &[(&str, &str)]) -> GroupHarness {
        let mut properties: Properties = [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("controller.quorum.voters", "1@localhost:9093"),
            ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("log.dirs", "/tmp/none"),
            ("group.consumer.assignment.interval.ms", "0"),
        ]
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
        properties.extend(
            settings
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
        );
        GroupHarness {
            cluster: Cluster::default(),
            group: ConsumerGroup::new("g".into()),
            log: Vec::new(),
            timers: BTreeMap::new(),
            now: START,
            config: Arc::new(BrokerConfig::from_properties(&properties).unwrap()),
            image: None,
            version: 1,
            is_killed_while_resolving: false,
        }
    }

    pub fn world(&mut self) -> CoordinatorInputs {
        let offset = self.cluster.offset();
        if self.image.as_ref().is_none_or(|image| image.offset != offset) {
            self.image = Some(Arc::new(self.cluster.image()));
        }
        CoordinatorInputs {
            advances: Default::default(),
            now: self.now,
            uptime: Uptime(self.now),
            image: self.image.clone().unwrap(),
            config: self.config.clone(),
            is_writable: true,
            has_lost_records: false,
            power_failed_at: None,
        }
    }

    pub fn carry_out(&mut self, mut changes: Changes) {
        self.group.decided(&mut changes);
        for record in changes.records {
            self.group.apply(&record);
            self.log.push(record);
        }
        for (timer, due) in changes.timers {
            match due {
                Some(due) => self.timers.insert(timer, due),
                None => self.timers.remove(&timer),
            };
        }
    }

    pub fn client(&self) -> Client {
        Client {
            version: self.version,
            id: "c".into(),
            host: "/127.0.0.1".into(),
            port: 0,
            visible: VisibleTopics::default(),
        }
    }

    pub fn send(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let client = self.client();
        let world = self.world();
        let fault = consumer::fault(request);
        let outcome = self.group.heartbeat(&world, &client, request, fault.as_deref())?;
        self.carry_out(outcome.changes);
        // Patterns are matched at once. For other timers, a test turns the clock.
        if self.timers.remove(&Timer::Resolve).is_some() {
            let world = self.world();
            let changes = self.group.expire(&world, &Timer::Resolve);
            let mut matching = RegexResolution::new(world.image.clone(), changes.patterns, VisibleTopics::default());
            while !matching.has_matched_all() {
                matching = matching.go_on();
            }
            loop {
                let piece = matching.next_piece("g", 1_000);
                if piece.is_empty() {
                    break;
                }
                let changes = self.group.learn(&world, piece, world.image.offset);
                self.carry_out(changes);
            }
            if self.is_killed_while_resolving {
                self.group = GroupHarness::loaded(&self.log);
                return Ok(outcome.response);
            }
            let changes = self.group.finish_resolving(&world, &world.image);
            self.carry_out(changes);
        }
        if self.timers.remove(&Timer::Assign).is_some() {
            let world = self.world();
            let input = self.group.begin_assigning(&world);
            let targets = input.assign();
            let mut is_done = false;
            while !is_done {
                let (changes, done) = self.group.finish_assigning(&world, input.epoch, &targets, 100_000);
                is_done = done;
                self.carry_out(changes);
            }
        }
        Ok(outcome.response)
    }

    pub fn sleep(&mut self, ms: i64) {
        let until = self.now + ms;
        while let Some(due) = self.timers.values().map(|due| due.0).filter(|due| *due <= until).min() {
            self.now = self.now.max(due);
            self.run_due();
        }
        self.now = until;
    }

    fn run_due(&mut self) {
        while let Some(timer) = self
            .timers
            .iter()
            .find(|(_, due)| due.0 <= self.now)
            .map(|(timer, _)| timer.clone())
        {
            self.timers.remove(&timer);
            let world = self.world();
            let changes = self.group.expire(&world, &timer);
            self.carry_out(changes);
        }
    }

    /// Builds a group from these records alone.
    pub fn loaded(records: &[Record]) -> ConsumerGroup {
        let mut group = ConsumerGroup::new("g".into());
        records.iter().for_each(|record| group.apply(record));
        group
    }

    /// The records that remain if the log is compacted up to `end`.
    pub fn compacted(&self, end: usize) -> Vec<Record> {
        let (old, new) = self.log.split_at(end);
        let mut last = BTreeMap::new();
        for (place, record) in old.iter().enumerate() {
            last.insert(record.encode().unwrap().0, place);
        }
        let kept: BTreeSet<usize> = last.into_values().collect();
        let kept = old.iter().enumerate().filter(|(place, _)| kept.contains(place));
        kept.map(|(_, record)| record).chain(new).cloned().collect()
    }
}

impl ConsumerGroup {
    /// The state that must be the same after the group is loaded from the log.
    pub fn hard_state(&self) -> String {
        let target = (
            self.membership.target_epoch.max(1),
            self.membership.target_timestamp,
            &self.membership.targets,
        );
        let group = (
            self.membership.epoch,
            self.membership.metadata_hash,
            self.is_written,
            self.has_partition_record,
        );
        format!(
            "{group:?} {target:?} {:#?} {:?}",
            self.membership.members, self.resolved
        )
    }

    pub fn same_index(&self, other: &ConsumerGroup) -> bool {
        self.index == other.index
    }
}

pub fn join(member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: 0,
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(topics.iter().map(|topic| (*topic).into()).collect()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

pub fn beat(member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: epoch,
        ..Default::default()
    }
}

pub fn owning(member: &str, epoch: i32, owned: &[(Uuid, &[i32])]) -> ConsumerGroupHeartbeatRequest {
    let owned = owned.iter().map(|(topic_id, partitions)| TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.to_vec(),
    });
    ConsumerGroupHeartbeatRequest {
        topic_partitions: Some(owned.collect()),
        ..beat(member, epoch)
    }
}

pub fn given(response: &ConsumerGroupHeartbeatResponse) -> Option<Vec<(Uuid, Vec<i32>)>> {
    let assignment = response.assignment.as_ref()?;
    let topics = assignment.topic_partitions.iter();
    Some(topics.map(|topic| (topic.topic_id, topic.partitions.clone())).collect())
}
