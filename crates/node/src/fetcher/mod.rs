//! Replicates partitions from the brokers that lead them, with one or more tasks and connections per leader.
//!
//! `followed`, `session` and `load` decide, `task` talks to the leader, and `jobs` carries out the `steps` on the
//! logs. When the cluster metadata changes, the broker calls `Fetchers::follow`.

mod followed;
mod jobs;
mod load;
mod requests;
mod session;
mod steps;
mod task;

use crate::fetcher::followed::Followed;
use crate::fetcher::jobs::FollowedLogs;
use crate::fetcher::load::Load;
use crate::fetcher::task::Fetcher;
use crate::replication::brokers::Brokers;
use crate::replication::replica_manager::ReplicaManager;
use crate::replication::replicas::Replicas;
use arc_swap::ArcSwap;
use ottla_config::BrokerConfig;
use ottla_decisions::metadata::{Changes, Image};
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_system::{JoinHandle, critical_task};
use ottla_types::clock::{SharedClock, Uptime};
use ottla_types::{NodeId, PartitionKey};
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tracing::{error, info};

/// Pause before a fetcher that has panicked starts again.
const AFTER_BREAKING_OFF: Duration = Duration::from_secs(1);

type Config = Box<dyn Fn() -> Arc<BrokerConfig> + Send + Sync>;

/// State that all fetchers share.
struct FetcherContext {
    fetchers: Weak<Fetchers>,
    node_id: NodeId,
    replicas: Arc<Replicas>,
    brokers: Arc<Brokers>,
    clock: SharedClock,
    config: Config,
    /// One permit for each byte of records that the jobs of each `Queue` may still take.
    job_memory: [Arc<Semaphore>; 3],
    /// The latest metadata, for the addresses of leaders and the names of topics.
    image: ArcSwap<Image>,
    /// Epoch of this broker's registration; `None` until it is registered.
    broker_epoch: watch::Sender<Option<Arc<AtomicI64>>>,
}

impl FetcherContext {
    /// The metadata of the last call of `Fetchers::follow`. It may be newer than the published image.
    fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }
}

/// The partitions assigned to one fetcher.
struct Assignment {
    followed: Mutex<Followed>,
    /// Wakes the fetcher when it has new partitions or the throttle may have changed.
    changed: Notify,
    /// Set when other fetchers take over all its partitions. Its task is aborted, but still runs until it has to wait.
    is_retired: AtomicBool,
    team: Team,
}

/// The fetchers for one leader.
#[derive(Clone)]
struct Team {
    /// The number of fetchers that the partitions are distributed over. It changes only while all of them are replaced,
    /// because two running fetchers must not work on a partition in the same leader epoch.
    size: usize,
    /// `None` if the size is fixed.
    load: Option<Arc<Mutex<Load>>>,
}

impl Team {
    fn new(sizes: &RangeInclusive<usize>) -> Team {
        let (size, max) = (*sizes.start(), *sizes.end());
        let load = (size < max).then(|| Arc::new(Mutex::new(Load::new(max))));
        Team { size, load }
    }

    /// Counts a response (see `Load::note_response`). Returns whether the team needs another size.
    fn note_response(&self, bytes: usize, partitions: usize, now: impl FnOnce() -> Uptime) -> bool {
        self.load.as_ref().is_some_and(|load| {
            let now = now();
            let mut load = load.lock();
            load.note_response(bytes, partitions, now);
            load.fetchers() != self.size
        })
    }
}

/// The leader, and the number of the fetcher among those for this leader.
type FetcherKey = (NodeId, usize);

/// All running fetchers, and which of them follows a partition.
struct Running {
    assignments: HashMap<FetcherKey, (Arc<Assignment>, JoinHandle<()>)>,
    places: HashMap<PartitionKey, FetcherKey>,
    teams: HashMap<NodeId, Team>,
    /// The sizes of a team that the configuration allowed when the partitions were assigned.
    team_sizes: RangeInclusive<usize>,
    /// Set by `stop`, so that later metadata starts no new fetchers.
    stopped: bool,
}

/// The fetchers of this broker.
pub struct Fetchers {
    context: Arc<FetcherContext>,
    running: Mutex<Running>,
    /// Each task holds a receiver until it ends.
    alive: watch::Sender<()>,
}

impl Fetchers {
    /// No fetcher runs yet: `follow` assigns partitions, and `begin` lets the tasks start.
    pub fn new(
        replica_manager: &ReplicaManager,
        clock: SharedClock,
        config: impl Fn() -> Arc<BrokerConfig> + Send + Sync + 'static,
    ) -> Arc<Fetchers> {
        let context = |fetchers| FetcherContext {
            fetchers,
            node_id: replica_manager.node_id,
            replicas: replica_manager.replicas.clone(),
            brokers: replica_manager.brokers.clone(),
            clock,
            config: Box::new(config),
            job_memory: [job_memory(); 3].map(Semaphore::new).map(Arc::new),
            image: ArcSwap::default(),
            broker_epoch: watch::Sender::new(None),
        };
        let running = Running {
            assignments: HashMap::new(),
            places: HashMap::new(),
            teams: HashMap::new(),
            team_sizes: 1..=1,
            stopped: false,
        };
        Arc::new_cyclic(|fetchers| Fetchers {
            context: Arc::new(context(fetchers.clone())),
            running: Mutex::new(running),
            alive: watch::Sender::new(()),
        })
    }

    /// Call this when the broker is registered. Fetchers start only then, because their requests contain the broker
    /// epoch.
    pub fn begin(&self, broker_epoch: Arc<AtomicI64>) {
        self.context.broker_epoch.send_replace(Some(broker_epoch));
    }

    /// Applies changed metadata. Call this after the partitions have taken their new roles.
    pub fn follow(&self, image: &Arc<Image>, changes: &Changes) {
        self.context.image.store(image.clone());
        let mut running = self.running.lock();
        if running.stopped {
            return;
        }
        for topic in &changes.topics_deleted {
            let partitions = topic.partitions().iter();
            partitions.for_each(|partition| running.leave(&(topic.id, partition.index)));
        }
        let team_sizes = (self.context.config)().replica_fetchers(system::cores());
        // `num.replica.fetchers` can change while the broker runs. Then all partitions are distributed anew.
        if running.team_sizes != team_sizes {
            running.team_sizes = team_sizes;
            running.teams.clear();
            self.reassign(&mut running, image, |_| true);
        }
        changes
            .partitions
            .iter()
            .for_each(|key| self.place(&mut running, image, key));
        // Fetchers without partitions end, which also closes their connections.
        running.assignments.retain(|_, (assignment, task)| {
            let is_needed = !assignment.followed.lock().is_empty();
            if !is_needed {
                task.abort();
            }
            is_needed
        });
        if !changes.configs.is_empty() {
            // Wakes throttled fetchers, because the limit may have changed.
            running
                .assignments
                .values()
                .for_each(|(assignment, _)| assignment.changed.notify_one());
        }
    }

    /// Starts new fetchers for all partitions, because the present ones may be blocked.
    pub fn replace_all(&self) {
        self.reassign(&mut self.running.lock(), &self.context.image(), |_| true);
    }

    /// Replaces the fetchers for a leader with as many as its load needs, unless `caller` was replaced already.
    fn resize_team(&self, leader: NodeId, caller: &Assignment) {
        let mut running = self.running.lock();
        if caller.is_retired.load(Ordering::Acquire) {
            return;
        }
        if let Some(Team { size, load: Some(load) }) = running.teams.get_mut(&leader) {
            *size = load.lock().fetchers();
            info!("Replication from broker {leader} now uses up to {size} fetcher(s), because its load has changed");
        }
        self.reassign(&mut running, &self.context.image(), |id| id == leader);
    }

    /// Replaces the fetchers for the selected leaders.
    fn reassign(&self, running: &mut Running, image: &Image, is_selected: impl Fn(NodeId) -> bool) {
        for key in running.retire(is_selected) {
            self.place(running, image, &key);
        }
    }

    /// Assigns a partition to a fetcher for its current leader, and starts that fetcher if needed. If this broker does
    /// not follow the partition, it is only removed from its previous fetcher.
    fn place(&self, running: &mut Running, image: &Image, key: &PartitionKey) {
        let node_id = self.context.node_id;
        let partition = image.partition(key.0, key.1);
        let followed = partition.filter(|partition| {
            partition.has_leader() && partition.leader != node_id && partition.replicas.contains(&node_id)
        });
        let Some(partition) = followed else {
            return running.leave(key);
        };
        let team = running.teams.entry(partition.leader);
        let team = team.or_insert_with(|| Team::new(&running.team_sizes));
        let place = (partition.leader, number(key, team.size));
        if running.places.get(key).is_some_and(|before| *before != place) {
            running.leave(key);
        }
        running.places.insert(*key, place);
        let (assignment, _) = running
            .assignments
            .entry(place)
            .or_insert_with(|| self.spawn(place, &running.teams[&partition.leader]));
        let (epoch, is_in_isr) = (partition.leader_epoch, partition.isr.contains(&node_id));
        assignment.followed.lock().follow(*key, epoch, is_in_isr);
        assignment.changed.notify_one();
    }

    /// Starts the task of a fetcher. It waits until this broker is registered, and begins again after a panic.
    fn spawn(&self, (leader, number): FetcherKey, team: &Team) -> (Arc<Assignment>, JoinHandle<()>) {
        let context = self.context.clone();
        let assignment = Arc::new(Assignment {
            followed: Mutex::default(),
            changed: Notify::new(),
            is_retired: AtomicBool::new(false),
            team: team.clone(),
        });
        let given = assignment.clone();
        let alive = self.alive.subscribe();
        let task = system::spawn(async move {
            let mut registered = context.broker_epoch.subscribe();
            let Some(epoch) = registered
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|epoch| epoch.clone())
            else {
                return;
            };
            loop {
                let logs = FollowedLogs {
                    context: context.clone(),
                    assignment: given.clone(),
                    leader,
                    has_missed_response: AtomicBool::new(false),
                    _alive: alive.clone(),
                };
                let fetcher = Fetcher::new(logs, number, epoch.clone());
                if critical_task::run(fetcher.run()).await.is_ok() {
                    return;
                }
                // Its jobs were cancelled.
                given.followed.lock().forget_logs();
                error!("fetcher {number} of broker {leader} has failed and will be restarted");
                tokio::time::sleep(AFTER_BREAKING_OFF).await;
            }
        });
        (assignment, task)
    }

    /// Stops all fetchers. Nothing is appended any more after this returns.
    pub async fn stop(&self) {
        {
            let mut running = self.running.lock();
            running.stopped = true;
            running.retire(|_| true);
        }
        self.alive.closed().await;
    }
}

impl Running {
    /// Aborts the fetchers for the selected leaders, and returns their partitions.
    fn retire(&mut self, is_selected: impl Fn(NodeId) -> bool) -> Vec<PartitionKey> {
        for (_, (assignment, task)) in self.assignments.extract_if(|(leader, _), _| is_selected(*leader)) {
            assignment.is_retired.store(true, Ordering::Release);
            task.abort();
        }
        let places = self.places.extract_if(|_, (leader, _)| is_selected(*leader));
        places.map(|(key, _)| key).collect()
    }

    /// Removes a partition from its fetcher. The fetcher itself ends in `follow`, if it has nothing left.
    fn leave(&mut self, key: &PartitionKey) {
        if let Some(place) = self.places.remove(key)
            && let Some((assignment, _)) = self.assignments.get(&place)
        {
            assignment.followed.lock().leave(key);
        }
    }
}

/// Maximum size of the records that wait in the jobs of one queue.
fn job_memory() -> usize {
    system::memory_budget(384 << 20) / 3
}

/// Number of the fetcher for a partition. It distributes the partitions of one topic, and also the first partitions of
/// different topics.
fn number((topic_id, index): &PartitionKey, each: usize) -> usize {
    let first = crc32c::crc32c(&topic_id.0) as usize;
    first.wrapping_add(usize::try_from(*index).unwrap_or(0)) % each
}
