//! Replication throttles (KIP-73): limit the rate at which replicas are copied, for example during a reassignment.
//!
//! Leader and follower each apply their own limit. A replica that is in sync or about to be is never throttled,
//! because producers wait for it.
//!
//! A topic lists its throttled replicas in `leader.replication.throttled.replicas` and
//! `follower.replication.throttled.replicas`. The broker sets the rates, which all listed replicas share. At the limit,
//! a leader answers without records, and a follower leaves the partition out of its fetches.

use crate::replication::quota::{Limit, ReplicationQuota};
use arc_swap::ArcSwap;
use ottla_config::BrokerConfig;
use ottla_decisions::metadata::{Changes, Image, ResourceKind};
use ottla_system::locks::Mutex;
use ottla_types::clock::Uptime;
use ottla_types::{NodeId, PartitionId, Uuid};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// The two replication throttles of a broker.
#[derive(Default)]
pub struct Throttles {
    /// Limit for the partitions that this broker leads.
    pub leader: Throttle,
    /// Limit for the partitions that this broker follows.
    pub follower: Throttle,
}

/// Replicas that share a rate limit.
#[derive(Default)]
pub struct Throttle {
    /// Throttled replicas by topic; usually empty. This is read without a lock, because every fetch of a follower
    /// checks it for each partition.
    replicas: ArcSwap<HashMap<Uuid, Replicas>>,
    quota: Mutex<ReplicationQuota>,
}

/// The throttled replicas of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Replicas {
    All,
    These(HashSet<PartitionId>),
}

impl Replicas {
    /// Parses a list in Kafka's format, `*` or `partition:broker,...`. Returns the replicas on this broker, `None` if
    /// there are none.
    fn on(own: NodeId, list: &str) -> Option<Replicas> {
        if list.trim() == "*" {
            return Some(Replicas::All);
        }
        let here = list.split(',').filter_map(|entry| {
            let (partition, broker) = entry.trim().split_once(':')?;
            (broker.parse() == Ok(own)).then(|| partition.parse().ok()).flatten()
        });
        let here: HashSet<PartitionId> = here.collect();
        (!here.is_empty()).then_some(Replicas::These(here))
    }
}

impl Throttle {
    /// Whether the topic's list of throttled replicas names the replica on this broker.
    pub fn concerns(&self, topic_id: Uuid, partition: PartitionId) -> bool {
        match self.replicas.load().get(&topic_id) {
            None => false,
            Some(Replicas::All) => true,
            Some(Replicas::These(partitions)) => partitions.contains(&partition),
        }
    }

    /// Counts copied bytes of throttled replicas. `is_catch_up` says whether any of these replicas is not in sync.
    pub fn copied(&self, bytes: u64, is_catch_up: bool, now: Uptime) {
        self.quota.lock().copied(bytes, is_catch_up, now);
    }

    /// The time at which more may be copied; `now` if that is possible immediately.
    pub fn free_at(&self, now: Uptime) -> Uptime {
        if self.replicas.load().is_empty() {
            now
        } else {
            self.quota.lock().free_at(now)
        }
    }

    /// Sets the throttled replicas of these topics. The map is copied once for all of them.
    fn put(&self, changed: impl Iterator<Item = (Uuid, Option<Replicas>)>) {
        let current = self.replicas.load();
        let changed: Vec<_> = changed
            .filter(|(id, replicas)| current.get(id) != replicas.as_ref())
            .collect();
        if changed.is_empty() {
            return;
        }
        let mut next = HashMap::clone(&current);
        for (topic_id, replicas) in changed {
            match replicas {
                Some(replicas) => next.insert(topic_id, replicas),
                None => next.remove(&topic_id),
            };
        }
        self.replicas.store(Arc::new(next));
    }
}

impl Throttles {
    /// Applies changed metadata and configs. Must not be called by two threads at the same time.
    pub fn follow(&self, own: NodeId, image: &Image, changes: &Changes, broker: &BrokerConfig) {
        let limit = |bytes_per_second| Limit {
            bytes_per_second,
            windows: broker.replication_quota_window_num(),
            window_seconds: broker.replication_quota_window_size_seconds(),
        };
        let leader = &self.leader;
        let follower = &self.follower;
        leader.quota.lock().set_limit(limit(broker.leader_throttled_rate()));
        follower.quota.lock().set_limit(limit(broker.follower_throttled_rate()));
        let created = changes.topics_created.iter().filter_map(|id| image.topic_by_id(*id));
        let configs = changes.configs.iter();
        let configs = configs.filter(|resource| resource.kind == ResourceKind::Topic);
        let configured = configs.filter_map(|resource| image.topic(&resource.name));
        let topics: Vec<_> = created.chain(configured).collect();
        for (throttle, key) in [
            (leader, "leader.replication.throttled.replicas"),
            (follower, "follower.replication.throttled.replicas"),
        ] {
            let gone = changes.topics_deleted.iter().map(|topic| (topic.id, None));
            let list = |name: &str| Replicas::on(own, image.topic_value(name, key)?);
            let now = topics.iter().map(|topic| (topic.id, list(&topic.name)));
            throttle.put(gone.chain(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compact_str::format_compact;
    use ottla_config::Properties;
    use ottla_decisions::metadata::{MetadataRecord, Replay};
    use ottla_messages::config_record::ConfigRecord;
    use ottla_messages::topic_record::TopicRecord;

    #[test]
    fn throttled_replica_lists_are_reduced_to_the_replicas_of_this_broker() {
        let these = |partitions: &[PartitionId]| Some(Replicas::These(partitions.iter().copied().collect()));
        for (list, expected) in [
            ("", None),
            ("*", Some(Replicas::All)),
            ("0:1,1:2,2:7", these(&[2])),
            ("0:7, 1:7 ,0:1", these(&[0, 1])),
            ("7:1,17:70", None),
        ] {
            assert_eq!(Replicas::on(7, list), expected, "{list}");
        }
    }

    #[test]
    fn throttling_thousands_of_topics_takes_only_seconds() {
        const TOPICS: u32 = 20_000;
        let mut replay = Replay::new(Image::default());
        for number in 0..TOPICS {
            let mut write = |record: MetadataRecord| replay.apply(number.into(), 1, &record).unwrap();
            let name = format_compact!("t{number}");
            let topic_id = Uuid((u128::from(number) + 2).to_be_bytes());
            write(
                TopicRecord {
                    name: name.clone(),
                    topic_id,
                }
                .into(),
            );
            write(
                ConfigRecord {
                    resource_type: ResourceKind::Topic.code(),
                    resource_name: name,
                    name: "leader.replication.throttled.replicas".into(),
                    value: Some("0:7,1:7,2:7".into()),
                }
                .into(),
            );
        }
        let (image, changes) = replay.publish();
        let throttles = Throttles::default();
        let config = BrokerConfig::from_properties(&Properties::new()).unwrap();
        let began = std::time::Instant::now();
        throttles.follow(7, &image, &changes, &config);
        let took = began.elapsed();
        assert_eq!(throttles.leader.replicas.load().len(), TOPICS as usize);
        // Each topic costs as much as all topics before it, so the total time grows much faster than their number.
        assert!(took < std::time::Duration::from_secs(10), "{took:?}");
    }
}
