//! Lets requests and sessions wait for changes of partitions. This takes the place of Kafka's purgatories.
//!
//! A waiter has to register before it checks its condition. A wake-up in between is then remembered and not lost. Each
//! registration is woken at most once, so a client that has stopped fetching costs producers nothing.
//!
//! A fetch with `min_bytes` is not woken by each append. Its subscriptions count the new bytes until they may be
//! enough.

use crate::replication::partition::FetchIsolation;
use ottla_disk::log::Log;
use ottla_system::locks::Mutex;
use ottla_system::locks::atomic::{AtomicBool, AtomicI64, Ordering};
use ottla_types::rules::{Rule, is_switched_on};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

trait Waiter: Send + Sync {
    fn wake(&self);

    /// Counts the records that have become visible. Returns whether they are too few to wake this waiter.
    fn needs_more(&self, _log: &Log) -> bool {
        false
    }
}

/// All that wait for one partition.
#[derive(Default)]
pub(crate) struct PartitionWaiters {
    /// Requests that wait until more records are committed.
    pub(super) committed: Waiters,
    /// Fetches of followers that wait for new records.
    pub(super) appended: Waiters,
    is_closed: AtomicBool,
}

impl PartitionWaiters {
    /// Where to wait for more records below the limit `upto`.
    pub fn of(&self, upto: FetchIsolation) -> &Waiters {
        match upto {
            FetchIsolation::LogEnd => &self.appended,
            FetchIsolation::HighWatermark | FetchIsolation::LastStableOffset => &self.committed,
        }
    }

    /// Wakes all waiting requests and idle sessions. Sessions learn of a change only if it wakes them.
    pub fn wake_all(&self) {
        self.committed.wake();
        self.appended.wake();
    }

    /// Call this when requests no longer find the replica. It wakes the waiters for the last time.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.wake_all();
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire) && is_switched_on(Rule::NoticeClosedReplicas)
    }
}

/// The requests and sessions that wait for the next change of a partition.
#[derive(Default)]
pub struct Waiters(Mutex<Vec<Weak<dyn Waiter>>>);

impl Waiters {
    /// Registers a request that waits for this partition only.
    pub fn wait(&self) -> Waiting {
        let notify = Arc::new(Notify::new());
        self.add(Arc::<Notify>::downgrade(&notify));
        Waiting(notify)
    }

    /// Waits until `check` returns a value. It is called again after each wake-up.
    pub async fn until<T>(&self, check: impl Fn() -> Option<T>) -> T {
        loop {
            // Registered before the check, so that no notification is missed in between.
            let waiting = self.wait();
            if let Some(result) = check() {
                return result;
            }
            waiting.woken().await;
        }
    }

    /// Wakes all waiters and empties the list. One that wants to go on waiting has to register again.
    pub fn wake(&self) {
        let woken = std::mem::take(&mut *self.0.lock());
        woken.iter().filter_map(Weak::upgrade).for_each(|waiter| waiter.wake());
    }

    /// Like `wake`, if the log has only grown or committed more. Fetches that still lack bytes stay in the list.
    pub fn wake_for_records(&self, log: &Log) {
        let mut list = self.0.lock();
        let mut woken = std::mem::take(&mut *list);
        list.extend(woken.extract_if(.., |waiter| {
            waiter.upgrade().is_some_and(|waiter| waiter.needs_more(log))
        }));
        drop(list);
        woken.iter().filter_map(Weak::upgrade).for_each(|waiter| waiter.wake());
    }

    fn add(&self, waiter: Weak<dyn Waiter>) {
        let mut list = self.0.lock();
        // Waiters leave without notice. They are removed when the list is full, which is rare with this much room.
        if list.len() == list.capacity() {
            list.retain(|waiter| waiter.strong_count() > 0);
            let room = list.len() + 1;
            list.reserve_exact(room);
        }
        list.push(waiter);
    }
}

/// One waiting request. Dropping it ends the wait.
pub struct Waiting(Arc<Notify>);

impl Waiting {
    /// Resolves at the first `wake` since the registration, even if that came before this call.
    pub async fn woken(&self) {
        self.0.notified().await;
    }
}

impl Waiter for Notify {
    fn wake(&self) {
        self.notify_one();
    }
}

/// Collects the keys of changed partitions for a session, also between its requests.
#[derive(Default)]
pub struct Inbox<K> {
    changes: Mutex<Changes<K>>,
    notify: Notify,
}

#[derive(Default)]
struct Changes<K> {
    keys: Vec<K>,
    /// The session is not woken by fewer bytes of records. Any other change sets this to 0.
    missing_bytes: u64,
}

impl<K> Changes<K> {
    fn count(&mut self, bytes: u64) {
        self.missing_bytes = self.missing_bytes.saturating_sub(bytes);
    }
}

/// Up to where a subscription has counted the records of its log.
pub struct Counted {
    upto: FetchIsolation,
    offset: AtomicI64,
}

impl Counted {
    /// For records that become visible from now on.
    pub fn from_now(log: &Log, upto: FetchIsolation) -> Counted {
        let offset = AtomicI64::new(upto.offset_in(log));
        Counted { upto, offset }
    }
}

impl<K: Copy + Send + Sync + 'static> Inbox<K> {
    /// `key` arrives when one of the lists is woken, unless the subscription is dropped before.
    pub fn subscribe(self: &Arc<Self>, key: K, lists: &[&Waiters]) -> Arc<Subscription<K>> {
        self.subscribe_counting(key, lists, None)
    }

    /// Like `subscribe`. With `counted`, new records count towards the bytes of `take_and_expect`.
    pub fn subscribe_counting(
        self: &Arc<Self>,
        key: K,
        lists: &[&Waiters],
        counted: Option<Counted>,
    ) -> Arc<Subscription<K>> {
        let subscription = Arc::new(Subscription {
            key,
            inbox: self.clone(),
            counted,
            was_woken: AtomicBool::new(false),
        });
        for list in lists {
            list.add(Arc::<Subscription<K>>::downgrade(&subscription));
        }
        subscription
    }

    /// Whether the key of this subscription has yet to arrive here.
    pub fn expects(self: &Arc<Self>, subscription: &Subscription<K>) -> bool {
        Arc::ptr_eq(self, &subscription.inbox) && !subscription.was_woken.load(Ordering::Acquire)
    }

    /// Returns the keys that have arrived, and empties the inbox.
    pub fn take(&self) -> Vec<K> {
        self.take_and_expect(0)
    }

    /// Like `take`. From now on, new records fill the inbox only once they have this size together.
    pub fn take_and_expect(&self, bytes: usize) -> Vec<K> {
        let mut changes = self.changes.lock();
        changes.missing_bytes = bytes as u64;
        std::mem::take(&mut changes.keys)
    }

    /// Counts records that a read has found. Some may be counted twice, which only causes an early read.
    pub fn count(&self, bytes: usize) {
        self.changes.lock().count(bytes as u64);
    }

    /// Resolves once the inbox has a key, and lacks no bytes.
    pub async fn filled(&self) {
        let is_filled = |changes: &Changes<K>| !changes.keys.is_empty() && changes.missing_bytes == 0;
        while !is_filled(&self.changes.lock()) {
            self.notify.notified().await;
        }
    }
}

/// A session's interest in the next change of one partition.
pub struct Subscription<K> {
    key: K,
    inbox: Arc<Inbox<K>>,
    counted: Option<Counted>,
    was_woken: AtomicBool,
}

impl<K: Copy> Subscription<K> {
    /// Puts the key into the inbox, the first time. Returns whether that still lacks bytes.
    fn report(&self, bytes: u64) -> bool {
        let mut changes = self.inbox.changes.lock();
        if !self.was_woken.swap(true, Ordering::AcqRel) {
            changes.keys.push(self.key);
        }
        changes.count(bytes);
        changes.missing_bytes > 0
    }
}

impl<K: Copy + Send + Sync> Waiter for Subscription<K> {
    fn wake(&self) {
        self.report(u64::MAX);
        self.inbox.notify.notify_one();
    }

    fn needs_more(&self, log: &Log) -> bool {
        let Some(counted) = &self.counted else { return false };
        let to = counted.upto.offset_in(log);
        let from = counted.offset.swap(to, Ordering::Relaxed);
        log.recent_bytes(from, to).is_some_and(|bytes| self.report(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiters_that_are_gone_are_removed() {
        let waiters = Waiters::default();
        let stays = waiters.wait();
        (0..1_000).for_each(|_| drop(waiters.wait()));
        assert!(waiters.0.lock().len() <= 4);
        waiters.wake();
        assert!(waiters.0.lock().is_empty());
        stays.woken().await;
    }

    #[test]
    fn a_subscription_delivers_its_key_once_and_only_while_it_lives() {
        let inbox = Arc::new(Inbox::default());
        let one = Waiters::default();
        let other = Waiters::default();
        let kept = inbox.subscribe(1, &[&one, &other]);
        drop(inbox.subscribe(2, &[&one]));
        assert!(inbox.expects(&kept));
        [&one, &other, &one].into_iter().for_each(Waiters::wake);
        assert_eq!(inbox.take(), [1]);
        assert!(!inbox.expects(&kept));
    }
}
