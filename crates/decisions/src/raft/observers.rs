//! Observers of the metadata log and their fetch positions, for DescribeQuorum.

use ottla_types::clock::Uptime;
use ottla_types::{NodeId, Offset, Uuid};
use std::collections::BTreeMap;

/// An observer that has not fetched for this long is removed, as in Kafka.
const SILENCE_MS: i64 = 300_000;
/// Maximum number of observers, far more than any cluster has. The ids come from the requests, so a faulty client could
/// invent any number of them.
const MAX_OBSERVERS: usize = 1_000;

/// Node id and directory id. A node that comes back with another directory has lost its disk, so it counts as another
/// replica.
pub type ReplicaKey = (NodeId, Uuid);

/// How far an observer or a voter has fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The observer has fetched everything below this offset.
    pub end_offset: Offset,
    pub last_fetch: Uptime,
    /// Last time at which the observer had the whole log. `None` if it never had.
    pub last_caught_up: Option<Uptime>,
    /// End of the log at the time of the observer's last fetch.
    log_end: Offset,
}

impl Progress {
    /// The progress after a fetch from `offset`. `before` is `None` for the first fetch of a replica.
    pub(crate) fn after_fetch(before: Option<Progress>, offset: Offset, log_end: Offset, now: Uptime) -> Progress {
        let caught_up = if offset >= log_end {
            Some(now)
        } else {
            // A replica that now has everything that existed at its previous fetch was caught up at that time.
            let reached = before.filter(|before| before.log_end > 0 && offset >= before.log_end);
            reached.map(|before| before.last_fetch)
        };
        Progress {
            end_offset: offset,
            last_fetch: before.map_or(now, |before| before.last_fetch.max(now)),
            last_caught_up: before.and_then(|before| before.last_caught_up).max(caught_up),
            log_end,
        }
    }
}

/// The observers that fetched recently.
#[derive(Debug, Default)]
pub struct Observers(BTreeMap<ReplicaKey, Progress>);

impl Observers {
    /// Records a fetch. An observer that fetches from `offset` has everything before it.
    pub fn fetched(&mut self, replica: ReplicaKey, offset: Offset, log_end: Offset, now: Uptime) {
        let progress = Progress::after_fetch(self.get(replica), offset, log_end, now);
        self.insert(replica, progress, now);
    }

    pub(crate) fn get(&self, replica: ReplicaKey) -> Option<Progress> {
        self.0.get(&replica).copied()
    }

    pub(crate) fn insert(&mut self, replica: ReplicaKey, progress: Progress, now: Uptime) {
        if !self.0.contains_key(&replica) {
            self.make_room(now);
        }
        self.0.insert(replica, progress);
    }

    pub(crate) fn remove(&mut self, replica: ReplicaKey) -> Option<Progress> {
        self.0.remove(&replica)
    }

    /// Makes room for one more observer: removes the silent ones, and if that is not enough, the one that fetched
    /// longest ago.
    fn make_room(&mut self, now: Uptime) {
        self.forget_silent(now);
        while self.0.len() >= MAX_OBSERVERS {
            let oldest = self.0.iter().min_by_key(|(_, progress)| progress.last_fetch);
            let Some(oldest) = oldest.map(|(replica, _)| *replica) else {
                return;
            };
            self.0.remove(&oldest);
        }
    }

    fn forget_silent(&mut self, now: Uptime) {
        self.0.retain(|_, progress| now - progress.last_fetch < SILENCE_MS);
    }

    /// Observers that fetched recently, sorted by id.
    pub fn list(&mut self, now: Uptime) -> Vec<(ReplicaKey, Progress)> {
        self.forget_silent(now);
        self.0.iter().map(|(replica, progress)| (*replica, *progress)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLICA: ReplicaKey = (2, Uuid([7; 16]));

    #[test]
    fn observers_are_caught_up_if_they_reach_the_log_end_of_their_previous_fetch() {
        let mut observers = Observers::default();
        for (case, offset, log_end, now, caught_up) in [
            ("far behind", 0, 10, 100, None),
            ("has what there was before", 10, 20, 200, Some(100)),
            ("behind again", 15, 20, 300, Some(100)),
            ("at the end", 20, 20, 400, Some(400)),
            ("the end moved on", 20, 30, 500, Some(400)),
        ] {
            let now = Uptime(now);
            observers.fetched(REPLICA, offset, log_end, now);
            let [(key, progress)] = observers.list(now)[..] else {
                panic!("{case}: one replica")
            };
            assert_eq!(
                (key, progress.end_offset, progress.last_fetch),
                (REPLICA, offset, now),
                "{case}"
            );
            assert_eq!(progress.last_caught_up, caught_up.map(Uptime), "{case}");
        }
    }

    #[test]
    fn inactive_observers_are_forgotten_and_their_number_is_limited() {
        let mut observers = Observers::default();
        observers.fetched(REPLICA, 5, 5, Uptime(0));
        assert_eq!(observers.list(Uptime(SILENCE_MS - 1)).len(), 1);
        assert_eq!(observers.list(Uptime(SILENCE_MS)).len(), 0);
        for id in 0..=MAX_OBSERVERS as NodeId {
            observers.fetched((id, Uuid::ZERO), 0, 5, Uptime(id.into()));
        }
        let listed = observers.list(Uptime(0));
        assert_eq!(listed.len(), MAX_OBSERVERS);
        assert_eq!(listed[0].0.0, 1, "the one that was silent for longest made room");
    }
}
