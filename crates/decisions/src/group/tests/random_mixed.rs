//! Random tests with clients of both protocols in one group. They join, leave, stop responding and miss responses, as
//! the seed decides.
//!
//! The model knows only who reads which partition. Two clients must never read the same partition. Once the clients
//! stop changing, every partition must be read, whichever protocol the group uses by then.

use crate::group::classic::ClassicGroupState;
use crate::group::consumer::testing::{Cluster, beat};
use crate::group::groups::Group;
use crate::group::testing::{Driver, client, join};
use crate::group::{Command, Reply, embedded};
use crate::machine::Ticket;
use bytes::Bytes;
use compact_str::{CompactString, format_compact};
use ottla_messages::Message;
use ottla_messages::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use ottla_messages::consumer_protocol_subscription::{ConsumerProtocolSubscription, TopicPartition};
use ottla_messages::join_group_request::JoinGroupRequestProtocol;
use ottla_messages::join_group_response::JoinGroupResponseMember;
use ottla_messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_messages::writer::Writer;
use ottla_types::seeded::SeededRandom;
use ottla_types::{ErrorCode, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Read = BTreeSet<(Uuid, i32)>;

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    /// The client has to join.
    Out,
    Joining(Ticket),
    Joined,
    Syncing(Ticket),
    In,
}

struct Peer {
    id: CompactString,
    is_classic: bool,
    topics: Vec<&'static str>,
    reads: Read,
    /// The client's generation or member epoch.
    epoch: i32,
    // Only for clients of the classic protocol.
    phase: Phase,
    /// All members, if this client is the leader.
    followers: Vec<JoinGroupResponseMember>,
    // Only for clients of the consumer protocol.
    told: Read,
    says_all: bool,
}

struct Scenario {
    driver: Driver,
    random: SeededRandom,
    peers: Vec<Peer>,
    topics: BTreeMap<&'static str, (Uuid, i32)>,
    /// Whether classic clients keep their partitions during a rebalance (cooperative protocol).
    cooperative: bool,
    /// Whether new clients use the classic protocol.
    fashion: bool,
    born: usize,
    /// How often the group has changed its protocol.
    migrations: usize,
    was_classic: Option<bool>,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        let mut random = SeededRandom(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let interval = ["0", "1000"][random.index(2)];
        let mut cluster = Cluster::default();
        let mut topics = BTreeMap::new();
        for name in ["ta", "tb"] {
            let count = random.index(5) + 1;
            topics.insert(name, (cluster.topic(name, count), count as i32));
        }
        let mut driver = Driver::with(&[
            ("group.consumer.assignment.interval.ms", interval),
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.consumer.min.session.timeout.ms", "8000"),
            ("group.consumer.session.timeout.ms", "8000"),
        ]);
        driver.world.image = Arc::new(cluster.image());
        Scenario {
            driver,
            cooperative: random.index(2) == 0,
            fashion: random.index(2) == 0,
            random,
            peers: Vec::new(),
            topics,
            born: 0,
            migrations: 0,
            was_classic: None,
        }
    }

    fn step(&mut self) {
        match self.random.index(100) {
            0..=4 => self.arrive(),
            5..=10 => self.depart(true),
            11 => self.depart(false),
            12 => self.reload(),
            13 => self.sleep(12_000),
            14..=15 => self.fashion = !self.fashion,
            _ => {
                let place = self.random.index(self.peers.len().max(1));
                self.go_on(place);
                self.sleep(300);
            }
        }
    }

    fn sleep(&mut self, max: usize) {
        let pause = self.random.index(max) as i64;
        self.driver.sleep(pause);
        self.notice();
    }

    /// A removed member reads nothing, and no partition is read by two members.
    fn notice(&mut self) {
        let known: BTreeSet<CompactString> = match self.driver.machine.groups.get("g") {
            Some(Group::Classic(group)) => group.members().map(|member| member.id.clone()).collect(),
            Some(Group::Consumer(group)) => group.members().map(|member| member.id.clone()).collect(),
            Some(Group::Share(_) | Group::Streams(_)) | None => BTreeSet::new(),
        };
        for peer in self.peers.iter_mut().filter(|peer| !known.contains(&peer.id)) {
            peer.reads.clear();
            peer.told.clear();
            // The client will not receive the assignment that was made in the meantime.
            if let Phase::Syncing(_) | Phase::Joined = peer.phase {
                peer.phase = Phase::Out;
            }
        }
        let mut seen = BTreeMap::new();
        for peer in &self.peers {
            for partition in &peer.reads {
                let other = seen.insert(*partition, &peer.id);
                assert_eq!(other, None, "{} reads {partition:?} too", peer.id);
            }
        }
        let is_classic = match self.driver.machine.groups.get("g") {
            Some(group) if !group.is_empty() => Some(matches!(group, Group::Classic(_))),
            _ => None,
        };
        if let (Some(was), Some(is)) = (self.was_classic, is_classic) {
            self.migrations += usize::from(was != is);
        }
        self.was_classic = is_classic;
    }

    fn is_rebalancing(&self) -> bool {
        let is_in = |peer: &Peer| !peer.is_classic || peer.phase == Phase::In;
        match self.driver.machine.groups.get("g") {
            Some(Group::Classic(group)) => match group.state() {
                ClassicGroupState::Empty => false,
                ClassicGroupState::Stable => !self.peers.iter().all(is_in),
                ClassicGroupState::PreparingRebalance | ClassicGroupState::CompletingRebalance => true,
            },
            _ => false,
        }
    }

    fn arrive(&mut self) {
        let is_classic = self.fashion;
        if self.peers.len() > 5 {
            return;
        }
        self.born += 1;
        let wants = [&["ta"][..], &["tb"], &["ta", "tb"], &["ta", "tb"]][self.random.index(4)];
        self.peers.push(Peer {
            id: if is_classic {
                CompactString::default()
            } else {
                format_compact!("c{}", self.born)
            },
            is_classic,
            topics: wants.to_vec(),
            reads: Read::new(),
            epoch: 0,
            phase: Phase::Out,
            followers: Vec::new(),
            told: Read::new(),
            says_all: true,
        });
        self.go_on(self.peers.len() - 1);
    }

    fn depart(&mut self, says_goodbye: bool) {
        let place = self.random.index(self.peers.len().max(1));
        // Now and then all members leave. Mostly, members with the protocol that is current in this run stay.
        let stays = |peer: &Peer| peer.is_classic == self.fashion && self.driver.world.now % 8 != 0;
        if self.peers.get(place).is_none_or(stays) {
            return;
        }
        let peer = self.peers.remove(place);
        if says_goodbye && peer.is_classic {
            self.driver.leave(5, &[(&peer.id, None)]);
        } else if says_goodbye {
            self.driver
                .run(Command::ConsumerHeartbeat(client(1), beat(&peer.id, -1), None));
        }
        self.notice();
    }

    fn reload(&mut self) {
        // The rebalance that follows a downgrade is not in the log. A coordinator that is loaded at that moment
        // takes the group for stable, although partitions have no owner; so does Kafka's.
        if self.is_rebalancing() {
            return;
        }
        if self.random.index(2) == 0 {
            self.driver.compact();
        }
        self.driver.reload();
        for peer in &mut self.peers {
            // Waiting clients are told to look for the new coordinator.
            if let Phase::Joining(_) | Phase::Syncing(_) = peer.phase {
                peer.phase = Phase::Out;
            }
        }
        self.notice();
    }

    fn go_on(&mut self, place: usize) {
        let Some(peer) = self.peers.get(place) else { return };
        if peer.is_classic {
            self.go_on_classic(place)
        } else {
            self.heartbeat(place)
        }
        self.notice();
    }

    fn go_on_classic(&mut self, place: usize) {
        match self.peers[place].phase {
            Phase::Out => self.join(place),
            Phase::Joining(ticket) => {
                if let Some(Reply::Join(answer)) = self.driver.answers.remove(&ticket) {
                    let peer = &mut self.peers[place];
                    peer.phase = Phase::Joined;
                    match ErrorCode::from_code(answer.error_code) {
                        ErrorCode::None => {
                            peer.epoch = answer.generation_id;
                            peer.followers = answer.members;
                        }
                        ErrorCode::MemberIdRequired => (peer.phase, peer.id) = (Phase::Out, answer.member_id.clone()),
                        error => self.refused(place, error),
                    }
                    let peer = &mut self.peers[place];
                    if answer.error_code == 0 {
                        peer.id = answer.member_id;
                    }
                }
            }
            Phase::Joined => self.sync(place),
            Phase::Syncing(ticket) => {
                if let Some(Reply::Sync(answer)) = self.driver.answers.remove(&ticket) {
                    match ErrorCode::from_code(answer.error_code) {
                        ErrorCode::None => self.assigned(place, &answer.assignment),
                        error => self.refused(place, error),
                    }
                }
            }
            Phase::In => {
                let (id, epoch) = (self.peers[place].id.clone(), self.peers[place].epoch);
                match self.driver.heartbeat(&id, epoch) {
                    ErrorCode::None => {}
                    error => self.refused(place, error),
                }
            }
        }
    }

    fn refused(&mut self, place: usize, error: ErrorCode) {
        let peer = &mut self.peers[place];
        peer.phase = Phase::Out;
        match error {
            ErrorCode::RebalanceInProgress => {}
            ErrorCode::IllegalGeneration => peer.reads.clear(),
            ErrorCode::UnknownMemberId => {
                peer.reads.clear();
                peer.id = CompactString::default();
            }
            error => panic!("{error:?}"),
        }
    }

    fn join(&mut self, place: usize) {
        let peer = &mut self.peers[place];
        if !self.cooperative {
            peer.reads.clear();
        }
        let mut subscription = ConsumerProtocolSubscription {
            topics: peer.topics.iter().map(|topic| (*topic).into()).collect(),
            user_data: None,
            ..Default::default()
        };
        for (name, (topic, _)) in &self.topics {
            let owned = peer.reads.iter().filter(|(id, _)| id == topic).map(|(_, index)| *index);
            subscription.owned_partitions.push(TopicPartition {
                topic: (*name).into(),
                partitions: owned.collect(),
            });
        }
        let mut writer = Writer::with_capacity(64);
        writer.i16(1);
        subscription.encode(&mut writer, 1);
        let mut request = join(&peer.id, None);
        request.protocols = vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: writer.into_bytes().unwrap(),
        }];
        peer.phase = Phase::Joining(self.driver.join_with(9, request));
    }

    fn sync(&mut self, place: usize) {
        let peer = &self.peers[place];
        let assignments = if peer.followers.is_empty() {
            Vec::new()
        } else {
            self.share(&peer.followers)
        };
        let request = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: peer.epoch,
            member_id: peer.id.clone(),
            assignments,
            ..Default::default()
        };
        let ticket = self.driver.ask(Command::Sync(client(3), request));
        self.peers[place].phase = Phase::Syncing(ticket);
    }

    /// The assignment of a classic leader: each partition goes to one subscribed member, after its last owner has
    /// revoked it.
    fn share(&self, followers: &[JoinGroupResponseMember]) -> Vec<SyncGroupRequestAssignment> {
        let said: Vec<ConsumerProtocolSubscription> = followers
            .iter()
            .map(|member| embedded::subscription(&member.metadata).unwrap())
            .collect();
        let mut given: Vec<BTreeMap<Uuid, Vec<i32>>> = vec![BTreeMap::new(); followers.len()];
        for (name, (topic, count)) in &self.topics {
            let wanting: Vec<usize> = (0..said.len())
                .filter(|place| said[*place].topics.iter().any(|topic| topic == name))
                .collect();
            for index in (0..*count).filter(|_| !wanting.is_empty()) {
                let to = wanting[index as usize % wanting.len()];
                let owns = |said: &ConsumerProtocolSubscription| {
                    let mut owned = said.owned_partitions.iter();
                    owned.any(|owned| owned.topic == *name && owned.partitions.contains(&index))
                };
                if !(0..said.len()).any(|other| other != to && owns(&said[other])) {
                    given[to].entry(*topic).or_default().push(index);
                }
            }
        }
        let image = &self.driver.world.image;
        let written = followers
            .iter()
            .zip(given)
            .map(|(member, given)| SyncGroupRequestAssignment {
                member_id: member.member_id.clone(),
                assignment: embedded::write_assignment(image, given.into_iter(), 1).unwrap(),
            });
        written.collect()
    }

    fn assigned(&mut self, place: usize, assignment: &Bytes) {
        let mut assigned = Read::new();
        if !assignment.is_empty() {
            let assignment = embedded::assignment(assignment).unwrap();
            for topic in assignment.assigned_partitions {
                let (id, _) = self.topics[topic.topic.as_str()];
                assigned.extend(topic.partitions.iter().map(|index| (id, *index)));
            }
        }
        let peer = &mut self.peers[place];
        // A member that has revoked partitions joins again, so that another member can get them.
        peer.phase = if peer.reads.is_subset(&assigned) {
            Phase::In
        } else {
            Phase::Out
        };
        peer.reads = assigned;
    }

    fn heartbeat(&mut self, place: usize) {
        let lost = self.random.index(8) == 0;
        let lets_go = self.random.index(3) > 0;
        let peer = &mut self.peers[place];
        if lets_go || peer.epoch == 0 {
            let reads: Read = peer.reads.intersection(&peer.told).copied().collect();
            peer.says_all |= reads != peer.reads;
            peer.reads = reads;
        }
        let mut owned: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        for (topic, index) in &peer.reads {
            owned.entry(*topic).or_default().push(*index);
        }
        let owned = owned
            .into_iter()
            .map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
        let mut request = beat(&peer.id, peer.epoch);
        if peer.says_all || peer.epoch == 0 {
            request = ConsumerGroupHeartbeatRequest {
                rebalance_timeout_ms: 30_000,
                subscribed_topic_names: Some(peer.topics.iter().map(|topic| (*topic).into()).collect()),
                topic_partitions: Some(owned.collect()),
                ..request
            };
        }
        let Reply::ConsumerHeartbeat(answer) = self.driver.run(Command::ConsumerHeartbeat(client(1), request, None))
        else {
            panic!("not a heartbeat");
        };
        if answer.error_code != 0 {
            (peer.epoch, peer.says_all) = (0, true);
            peer.reads.clear();
            peer.told.clear();
        } else if lost {
            peer.says_all = true;
        } else {
            (peer.epoch, peer.says_all) = (answer.member_epoch, false);
            if let Some(assignment) = answer.assignment {
                let topics = assignment.topic_partitions.iter();
                let told = topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
                peer.told = told.collect();
            }
            if peer.reads.is_subset(&peer.told) && peer.reads != peer.told {
                peer.reads = peer.told.clone();
                peer.says_all = true;
            }
        }
    }

    /// Once there are no more changes, all subscribed partitions must be read.
    fn settle(&mut self, seed: u64) {
        for _ in 0..400 {
            for place in 0..self.peers.len() {
                self.go_on(place);
            }
            self.driver.sleep(700);
            self.notice();
        }
        let mut wanted = Read::new();
        for topic in self.peers.iter().flat_map(|peer| &peer.topics) {
            let (id, count) = self.topics[topic];
            wanted.extend((0..count).map(|index| (id, index)));
        }
        let read: Read = self.peers.iter().flat_map(|peer| peer.reads.iter().copied()).collect();
        assert_eq!(read, wanted, "seed {seed}");
        let log = self.driver.log.len();
        for place in 0..self.peers.len() {
            self.go_on(place);
        }
        assert_eq!(self.driver.log.len(), log, "seed {seed}: at rest nothing is written");
        let all_classic = self.peers.iter().all(|peer| peer.is_classic);
        let is_classic = matches!(self.driver.machine.groups.get("g"), Some(Group::Classic(_)));
        assert!(self.peers.is_empty() || all_classic == is_classic, "seed {seed}");
    }
}

#[test]
fn mixed_groups_stabilize_and_never_assign_a_partition_twice() {
    let mut migrations = 0;
    for seed in 1..=30 {
        let mut scenario = Scenario::new(seed);
        for _ in 0..2_000 {
            scenario.step();
        }
        scenario.settle(seed);
        migrations += scenario.migrations;
    }
    assert!(migrations > 150, "the scenarios went nowhere: {migrations}");
}
