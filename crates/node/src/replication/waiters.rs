//! Requests that wait for new records of a partition. Each waiter is woken at most once, and then checks again.
//!
//! This takes the place of Kafka's purgatories. A request has to register before it checks its condition. A wake-up in
//! between is then remembered and not lost.

use ottla_base::locks::Mutex;
use ottla_base::locks::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

/// The requests that wait for a partition.
#[derive(Default)]
pub struct Waiters {
    list: Mutex<List>,
    /// Length of the list, so that an append without waiters takes no lock.
    count: AtomicUsize,
}

#[derive(Default)]
struct List {
    waiting: Vec<Weak<Notify>>,
    /// Upper limit for the number of dead entries in `waiting`.
    gone: usize,
}

/// One waiting request. Dropping it ends the wait.
pub struct Waiting<'a> {
    waiters: &'a Waiters,
    notify: Arc<Notify>,
}

impl Waiting<'_> {
    /// Resolves at the first `wake` since the registration, even if that came before this call.
    pub async fn woken(&self) {
        self.notify.notified().await;
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.waiters.leave();
    }
}

impl Waiters {
    /// Registers a request that waits for this partition only.
    pub fn wait(&self) -> Waiting<'_> {
        let notify = Arc::new(Notify::new());
        self.add(&notify);
        Waiting { waiters: self, notify }
    }

    /// Registers a request that waits for several partitions with one `Notify`. The caller has to call `leave` when it
    /// no longer waits.
    pub fn add(&self, waiter: &Arc<Notify>) {
        let mut list = self.list.lock();
        list.waiting.push(Arc::downgrade(waiter));
        self.count.store(list.waiting.len(), Ordering::SeqCst);
    }

    /// Ends one wait. Thousands may end at the same time, so the list is not searched each time. Once half of its
    /// entries are dead, all dead ones are removed together.
    pub fn leave(&self) {
        let mut list = self.list.lock();
        list.gone += 1;
        if 2 * list.gone > list.waiting.len() {
            list.waiting.retain(|waiter| waiter.strong_count() > 0);
            list.gone = 0;
            self.count.store(list.waiting.len(), Ordering::SeqCst);
        }
    }

    /// Wakes all registered requests and empties the list. A request that wants to go on waiting has to register again.
    pub fn wake(&self) {
        if self.count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let woken = {
            let mut list = self.list.lock();
            self.count.store(0, Ordering::SeqCst);
            std::mem::take(&mut *list)
        };
        let waiting = woken.waiting.iter().filter_map(Weak::upgrade);
        waiting.for_each(|waiter| waiter.notify_one());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_that_are_gone_are_removed() {
        let waiters = Waiters::default();
        let stays = Arc::new(Notify::new());
        waiters.add(&stays);
        for _ in 0..1_000 {
            waiters.add(&Arc::new(Notify::new()));
            waiters.leave();
        }
        assert!(waiters.count.load(Ordering::SeqCst) <= 4);
        waiters.wake();
        assert_eq!(waiters.count.load(Ordering::SeqCst), 0);
        let woken = tokio::runtime::Builder::new_current_thread().build().unwrap();
        woken.block_on(stays.notified());
    }
}
