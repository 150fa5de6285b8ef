//! Lets requests and sessions wait for changes of partitions. This takes the place of Kafka's purgatories.
//!
//! A waiter has to register before it checks its condition. A wake-up in between is then remembered and not lost. Each
//! registration is woken at most once, so a client that has stopped fetching costs producers nothing.

use ottla_system::locks::Mutex;
use ottla_system::locks::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

trait Waiter: Send + Sync {
    fn wake(&self);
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

    /// Wakes all waiters and empties the list. One that wants to go on waiting has to register again.
    pub fn wake(&self) {
        let woken = std::mem::take(&mut *self.0.lock());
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
    changed: Mutex<Vec<K>>,
    notify: Notify,
}

impl<K: Copy + Send + Sync + 'static> Inbox<K> {
    /// `key` arrives when one of the lists is woken, unless the subscription is dropped before.
    pub fn subscribe(self: &Arc<Self>, key: K, lists: &[&Waiters]) -> Arc<Subscription<K>> {
        let subscription = Arc::new(Subscription {
            key,
            inbox: self.clone(),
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
        std::mem::take(&mut self.changed.lock())
    }

    /// Resolves once the inbox has a key.
    pub async fn filled(&self) {
        while self.changed.lock().is_empty() {
            self.notify.notified().await;
        }
    }
}

/// A session's interest in the next change of one partition.
pub struct Subscription<K> {
    key: K,
    inbox: Arc<Inbox<K>>,
    was_woken: AtomicBool,
}

impl<K: Copy + Send + Sync> Waiter for Subscription<K> {
    fn wake(&self) {
        if !self.was_woken.swap(true, Ordering::AcqRel) {
            self.inbox.changed.lock().push(self.key);
            self.inbox.notify.notify_one();
        }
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
