//! Gives leaders back to a broker soon after its restart, unless it keeps crashing. Kafka only has a periodic election.
//!
//! A broker must first stay active for `DELAY_MS`. After two crashes in a row, it must also outlast the runs between
//! them. This state is not in the log, so a new controller treats all brokers as just restarted.

use crate::controller::elections::MAX_ELECTIONS_PER_ROUND;
use crate::controller::{Controller, Note, Outcome};
use crate::metadata::{Image, MetadataRecord};
use ottla_types::clock::Uptime;
use ottla_types::{NodeId, PartitionKey};
use std::collections::BTreeMap;

const DELAY_MS: i64 = 15_000;
/// A run of this length ends a crash loop.
const STABLE_RUN_MS: i64 = 300_000;

/// For some brokers, the partitions that prefer them but have another leader.
pub type DisplacedLeaders = BTreeMap<NodeId, Vec<PartitionKey>>;

/// The recent history of each broker.
pub(super) struct Restarts {
    brokers: BTreeMap<NodeId, History>,
    /// A broker has no entry from its stop until its delay is over. Only then are all partitions searched.
    displaced: DisplacedLeaders,
    /// Time of the last `return_leaders`. Records have no time, so they count as written then.
    now: Uptime,
}

#[derive(Default)]
struct History {
    active_since: Option<Uptime>,
    /// The longest run between two crashes of the current loop. `None` unless the last run ended with a crash.
    crash_interval_ms: Option<i64>,
}

impl Restarts {
    pub fn new(image: &Image, now: Uptime) -> Restarts {
        let mut restarts = Restarts {
            brokers: BTreeMap::new(),
            displaced: BTreeMap::new(),
            now,
        };
        restarts.follow(image);
        restarts.displaced.clear();
        restarts
    }

    /// `image` already contains the record.
    pub fn apply(&mut self, record: &MetadataRecord, image: &Image) {
        match record {
            MetadataRecord::RegisterBroker(_)
            | MetadataRecord::BrokerRegistrationChange(_)
            | MetadataRecord::FenceBroker(_)
            | MetadataRecord::UnfenceBroker(_) => self.follow(image),
            MetadataRecord::UnregisterBroker(record) => {
                self.brokers.remove(&record.broker_id);
                self.displaced.remove(&record.broker_id);
            }
            _ => {}
        }
    }

    pub fn remember(&mut self, now: Uptime, displaced: &DisplacedLeaders) {
        self.now = now;
        self.displaced.clone_from(displaced);
    }

    /// Whether the broker has not yet outlasted the runs between its crashes.
    pub fn is_in_crash_loop(&self, broker: NodeId) -> bool {
        let history = self.brokers.get(&broker);
        history.is_some_and(|history| history.crash_interval_ms > Some(0) && !history.is_delay_over(self.now))
    }

    fn follow(&mut self, image: &Image) {
        for broker in image.brokers() {
            let history = self.brokers.entry(broker.id).or_insert_with(|| {
                // A new broker has lost no leaders.
                self.displaced.insert(broker.id, Vec::new());
                History::default()
            });
            if broker.is_active() {
                history.active_since.get_or_insert(self.now);
            } else if let Some(since) = history.active_since.take() {
                let run_ms = self.now - since;
                history.crash_interval_ms = match history.crash_interval_ms {
                    _ if broker.in_controlled_shutdown => None,
                    Some(longest) if run_ms < STABLE_RUN_MS => Some(longest.max(run_ms)),
                    _ => Some(0),
                };
                self.displaced.remove(&broker.id);
            }
        }
    }
}

impl History {
    fn is_delay_over(&self, now: Uptime) -> bool {
        let delay_ms = DELAY_MS + self.crash_interval_ms.unwrap_or(0);
        self.active_since.is_some_and(|since| now - since >= delay_ms)
    }
}

impl Controller {
    /// Elects restarted brokers where they are preferred and in sync. Call it about once a second; without these calls,
    /// no broker counts as being in a crash loop. Returns `true` if another round may find more to do.
    pub fn return_leaders(&self, now: Uptime) -> Outcome<bool> {
        let mut records = Vec::new();
        let mut displaced = self.restarts.displaced.clone();
        for (&broker, history) in &self.restarts.brokers {
            if !history.is_delay_over(now) {
                continue;
            }
            let partitions = displaced
                .entry(broker)
                .or_insert_with(|| self.partitions_preferring(broker));
            partitions.retain(|&(id, index)| {
                let Some((topic, partition)) = self.image().topic_by_id(id).zip(self.image().partition(id, index))
                else {
                    return false;
                };
                let is_displaced = partition.preferred_leader() == broker && partition.leader != broker;
                if is_displaced && partition.isr.contains(&broker) && records.len() < MAX_ELECTIONS_PER_ROUND {
                    records.extend(self.elect_preferred(topic, partition));
                    return false;
                }
                is_displaced
            });
        }
        let is_full = records.len() >= MAX_ELECTIONS_PER_ROUND;
        Outcome {
            notes: vec![Note::Displaced { now, displaced }],
            ..Outcome::of(records, is_full)
        }
    }

    fn partitions_preferring(&self, broker: NodeId) -> Vec<PartitionKey> {
        let topics = self.image().topics().flat_map(|topic| {
            let partitions = topic.partitions().iter();
            let preferring = partitions.filter(|partition| partition.preferred_leader() == broker);
            preferring.map(|partition| (topic.id, partition.index))
        });
        topics.collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::controller::testing::World;
    use ottla_messages::partition_change_record::PartitionChangeRecord;

    fn world() -> World {
        let mut world = World::with_brokers(2);
        world.assigned_topic("t", &[&[0, 1]]);
        world
    }

    fn crash(world: &mut World) {
        world.fence(0);
        world.beat(0, false, false);
    }

    fn catch_up(world: &mut World) {
        let change = PartitionChangeRecord {
            topic_id: world.image().topic_id("t").unwrap(),
            partition_id: 0,
            isr: Some(vec![1, 0]),
            ..Default::default()
        };
        world.write(vec![change.into()]);
    }

    fn leads_after(world: &mut World, seconds: i64) -> bool {
        let now = world.run(|controller, _| super::Outcome::reply(controller.restarts.now)) + seconds * 1000;
        world.run(|controller, _| controller.return_leaders(now));
        world.image().topic("t").unwrap().partitions()[0].leader == 0
    }

    #[test]
    fn a_restarted_broker_leads_once_it_is_in_sync() {
        let mut world = world();
        crash(&mut world);
        assert!(!leads_after(&mut world, 100));
        catch_up(&mut world);
        assert!(leads_after(&mut world, 1));
    }

    #[test]
    fn a_broker_in_a_crash_loop_leads_only_after_outlasting_its_earlier_runs() {
        let mut world = world();
        for (seconds, leads) in [
            (10, false),
            (20, false),
            (5, false),
            (34, false),
            (400, true),
            (15, true),
        ] {
            crash(&mut world);
            catch_up(&mut world);
            assert_eq!(leads_after(&mut world, seconds), leads, "a run of {seconds} s");
        }
        crash(&mut world);
        catch_up(&mut world);
        world.run(|controller, _| controller.balance_leaders());
        assert!(!leads_after(&mut world, 1), "nor does the periodic election choose it");
    }

    #[test]
    fn clean_stops_are_no_crash_loop() {
        let mut world = world();
        for _ in 0..3 {
            world.beat(0, false, true);
            world.fence(0);
            world.start(0, world.epoch(0), true).unwrap();
            world.beat(0, false, false);
            catch_up(&mut world);
            assert!(leads_after(&mut world, 15));
        }
    }
}
