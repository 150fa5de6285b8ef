//! Random tests: clients join, leave, stop responding and miss responses, and a simple model checks the group.
//!
//! The model knows nothing of epochs or targets. It knows only which client reads which partition, and that no two
//! clients may read the same one.

use crate::group::consumer::testing::{GroupHarness, beat};
use crate::group::membership::GroupState;
use ottla_messages::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use ottla_types::Uuid;
use ottla_types::seeded::SplitMix;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Default)]
struct Reader {
    instance: Option<String>,
    topics: Vec<String>,
    regex: Option<String>,
    assignor: Option<&'static str>,
    epoch: i32,
    reads: BTreeSet<(Uuid, i32)>,
    /// The client's assignment. It stops reading revoked partitions before it starts with new ones.
    told: BTreeSet<(Uuid, i32)>,
    /// Whether the next heartbeat is a full one: the client has a change to report, or has missed a response.
    says_all: bool,
}

struct Scenario {
    harness: GroupHarness,
    random: SplitMix,
    readers: BTreeMap<String, Reader>,
    away: Vec<Reader>,
    topics: Vec<(String, Uuid, i32)>,
    born: usize,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        let mut random = SplitMix(seed);
        let interval = ["0", "1000", "5000"][random.below(3)];
        let mut harness = GroupHarness::new(&[("group.consumer.assignment.interval.ms", interval)]);
        let mut topics = Vec::new();
        for name in ["ta", "tb", "tc"] {
            let count = random.below(6) + 1;
            topics.push((name.to_owned(), harness.cluster.topic(name, count), count as i32));
        }
        Scenario {
            harness,
            random,
            readers: BTreeMap::new(),
            away: Vec::new(),
            topics,
            born: 0,
        }
    }

    fn step(&mut self) {
        match self.random.below(40) {
            0..=3 => self.arrive(),
            4 => self.depart(),
            5 => self.change_mind(),
            6 => self.change_topics(),
            7 => self.reload(),
            8 => self.sleep(20_000),
            9 => self.sleep(50_000),
            _ => self.talk(),
        }
        self.notice_fenced();
        self.check();
    }

    fn wish(&mut self) -> (Vec<String>, Option<String>) {
        let regex = ["t.*", "t[ab]", "none"][self.random.below(3)].to_owned();
        let names = ["ta", "tb", "tc", "td"]
            .into_iter()
            .filter(|_| self.random.below(2) == 0)
            .map(str::to_owned);
        let names: Vec<String> = names.collect();
        match self.random.below(4) {
            0 => (Vec::new(), Some(regex)),
            1 => (names, Some(regex)),
            _ => (names, None),
        }
    }

    fn arrive(&mut self) {
        if self.readers.len() > 7 {
            return;
        }
        self.born += 1;
        let id = format!("m{}", self.born);
        let mut reader = match self.random.below(2) {
            0 => self.away.pop().unwrap_or_default(),
            _ => Reader::default(),
        };
        if reader.instance.is_none() {
            (reader.topics, reader.regex) = self.wish();
            reader.assignor = [None, Some("uniform"), Some("range")][self.random.below(3)];
            reader.instance = (self.random.below(3) == 0).then(|| format!("i{}", self.born));
        }
        reader.epoch = 0;
        reader.reads.clear();
        reader.told.clear();
        reader.says_all = true;
        self.readers.insert(id.clone(), reader);
        self.send(&id, false);
    }

    fn depart(&mut self) {
        let Some(id) = self.any() else { return };
        let Some(mut reader) = self.readers.remove(&id) else {
            return;
        };
        let stays_known = reader.instance.is_some() && self.random.below(2) == 0;
        let epoch = if stays_known { -2 } else { -1 };
        let request = ConsumerGroupHeartbeatRequest {
            instance_id: reader.instance.as_deref().map(Into::into),
            ..beat(&id, epoch)
        };
        let _ = self.harness.send(&request);
        reader.reads.clear();
        self.away.extend(stays_known.then_some(reader));
    }

    fn change_mind(&mut self) {
        let Some(id) = self.any() else { return };
        let (topics, regex) = self.wish();
        if let Some(reader) = self.readers.get_mut(&id) {
            // An empty pattern removes the old one.
            reader.regex = regex.or_else(|| reader.regex.as_ref().map(|_| String::new()));
            reader.topics = topics;
            reader.says_all = true;
        }
    }

    fn change_topics(&mut self) {
        let place = self.random.below(self.topics.len());
        let (name, id, count) = self.topics[place].clone();
        match self.random.below(4) {
            0 => {
                self.harness.cluster.delete(id);
                let id = self.harness.cluster.topic(&name, 2);
                self.topics[place] = (name, id, 2);
            }
            1 if self.topics.len() < 4 => {
                let id = self.harness.cluster.topic("td", 3);
                self.topics.push(("td".to_owned(), id, 3));
            }
            _ => {
                self.harness.cluster.partition(id, count, &[1]);
                self.topics[place].2 += 1;
            }
        }
    }

    /// Loading the log must give the same group, no matter how much was compacted and in which order the records
    /// remain.
    fn reload(&mut self) {
        let end = self.harness.log.len();
        let place = self.random.below(end + 1);
        let mut shuffled = self.harness.compacted(end);
        for place in (1..shuffled.len()).rev() {
            shuffled.swap(place, self.random.below(place + 1));
        }
        for records in [&shuffled, &self.harness.compacted(place), &self.harness.log] {
            let group = GroupHarness::loaded(records);
            assert_eq!(group.hard_state(), self.harness.group.hard_state());
            assert!(group.same_index(&self.harness.group));
        }
        let mut loaded = GroupHarness::loaded(&self.harness.compacted(end));
        assert_eq!(loaded.hard_state(), self.harness.group.hard_state());
        let world = self.harness.world();
        self.harness.timers = loaded
            .loaded(&world)
            .into_iter()
            .filter_map(|(timer, due)| Some((timer, due?)))
            .collect();
        self.harness.group = loaded;
    }

    fn sleep(&mut self, ms: usize) {
        let ms = self.random.below(ms);
        self.harness.sleep(ms as i64);
    }

    fn talk(&mut self) {
        let Some(id) = self.any() else { return };
        let lost = self.random.below(8) == 0;
        self.send(&id, lost);
        self.sleep(700);
    }

    fn any(&mut self) -> Option<String> {
        let place = self.random.below(self.readers.len().max(1));
        self.readers.keys().nth(place).cloned()
    }

    fn send(&mut self, id: &str, lost: bool) {
        let Some(mut reader) = self.readers.get(id).cloned() else {
            return;
        };
        // The client may need several heartbeats to stop reading revoked partitions. It starts with new ones only after
        // that.
        if self.random.below(3) > 0 || reader.epoch == 0 {
            let reads: BTreeSet<_> = reader.reads.intersection(&reader.told).copied().collect();
            reader.says_all |= reads != reader.reads;
            reader.reads = reads;
        }
        let mut owned: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
        reader
            .reads
            .iter()
            .for_each(|(topic, index)| owned.entry(*topic).or_default().push(*index));
        let owned = owned
            .into_iter()
            .map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
        let mut request = ConsumerGroupHeartbeatRequest {
            instance_id: reader.instance.as_deref().map(Into::into),
            ..beat(id, reader.epoch)
        };
        if reader.says_all || reader.epoch == 0 {
            request.rebalance_timeout_ms = 30_000;
            request.subscribed_topic_names = Some(reader.topics.iter().map(Into::into).collect());
            request.subscribed_topic_regex = reader.regex.as_deref().map(Into::into);
            request.server_assignor = reader.assignor.map(Into::into);
            request.topic_partitions = Some(owned.collect());
        }
        match self.harness.send(&request) {
            Ok(_) if lost => reader.says_all = true,
            Ok(answer) => {
                reader.epoch = answer.member_epoch;
                reader.says_all = false;
                if let Some(assignment) = answer.assignment {
                    let topics = assignment.topic_partitions.iter();
                    reader.told = topics
                        .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)))
                        .collect();
                }
                if reader.reads.is_subset(&reader.told) && reader.reads != reader.told {
                    reader.reads = reader.told.clone();
                    reader.says_all = true;
                }
            }
            Err(_) => {
                reader.epoch = 0;
                reader.reads.clear();
                reader.told.clear();
                reader.says_all = true;
            }
        }
        self.readers.insert(id.to_owned(), reader);
        self.check();
    }

    /// Removed members stop reading. Sessions are long enough for them to notice in time.
    fn notice_fenced(&mut self) {
        for (id, reader) in &mut self.readers {
            if self.harness.group.member(id).is_none() {
                reader.reads.clear();
                reader.told.clear();
            }
        }
    }

    fn check(&self) {
        let mut seen = BTreeMap::new();
        for (id, reader) in &self.readers {
            if self.harness.group.member(id).is_none() {
                continue;
            }
            for partition in &reader.reads {
                let other = seen.insert(*partition, id);
                assert_eq!(other, None, "{id} reads {partition:?} too");
            }
        }
        let mut held = BTreeSet::new();
        for member in self.harness.group.members() {
            for partition in member.standing.all_held() {
                assert!(held.insert(partition), "{partition:?} is held twice");
            }
        }
    }

    /// Without further changes, all members reach their target assignment.
    fn settle(&mut self, seed: u64) {
        self.harness.sleep(60_000);
        self.notice_fenced();
        for round in 0..60 {
            let ids: Vec<String> = self.readers.keys().cloned().collect();
            ids.iter().for_each(|id| self.send(id, false));
            self.notice_fenced();
            self.harness.sleep(2_000);
            if round > 15 && self.harness.group.state() == GroupState::Stable {
                break;
            }
        }
        if self.readers.is_empty() {
            return;
        }
        assert_eq!(self.harness.group.state(), GroupState::Stable, "seed {seed}");
        let mut read: BTreeMap<(Uuid, i32), String> = BTreeMap::new();
        for (id, reader) in &self.readers {
            assert_eq!(reader.reads, reader.told, "seed {seed}");
            reader
                .reads
                .iter()
                .for_each(|partition| assert_eq!(read.insert(*partition, id.clone()), None));
        }
        for (name, topic, count) in &self.topics {
            let wanted_by: Vec<&String> = self
                .readers
                .iter()
                .filter(|(_, reader)| wants(reader, name))
                .map(|(id, _)| id)
                .collect();
            for index in 0..*count {
                let reader = read.get(&(*topic, index));
                assert_eq!(reader.is_some(), !wanted_by.is_empty(), "seed {seed}: {name}-{index}");
                assert!(
                    reader.is_none_or(|reader| wanted_by.contains(&reader)),
                    "seed {seed}: {name}-{index}"
                );
            }
        }
        let log = self.harness.log.len();
        let ids: Vec<String> = self.readers.keys().cloned().collect();
        ids.iter().for_each(|id| self.send(id, false));
        assert_eq!(self.harness.log.len(), log, "seed {seed}: at rest nothing is written");
    }
}

fn wants(reader: &Reader, name: &str) -> bool {
    let by_pattern = match reader.regex.as_deref() {
        Some("t.*") => true,
        Some("t[ab]") => name == "ta" || name == "tb",
        _ => false,
    };
    by_pattern || reader.topics.iter().any(|topic| topic == name)
}

#[test]
fn consumer_groups_stabilize_and_never_assign_a_partition_twice() {
    for seed in 0..60 {
        let mut scenario = Scenario::new(seed);
        for _ in 0..300 {
            scenario.step();
        }
        scenario.reload();
        scenario.settle(seed);
    }
}
