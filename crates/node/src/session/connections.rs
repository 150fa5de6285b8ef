//! Finds the connections whose tasks are blocked by a stalled disk, and closes them. Their clients would not turn to
//! the new leaders before their requests time out.
//!
//! A task is blocked if it does not run although it was woken. It need not use the disk itself: tokio reserves the
//! task that a thread has woken last for that thread.

use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_tls::Stream;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;

/// The open connections of all listeners.
#[derive(Default)]
pub struct OpenConnections {
    all: Mutex<BTreeMap<u64, Arc<Entry>>>,
    last_key: AtomicU64,
    /// The number of `Refusal`s.
    refusals: AtomicU64,
}

struct Entry {
    stream: Weak<Stream>,
    is_to_broker: bool,
    waker: Waker,
    has_run: AtomicBool,
    is_running: AtomicBool,
}

/// Removes its entry when it is dropped.
struct Registration<'a>(&'a OpenConnections, u64);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.all.lock().remove(&self.1);
    }
}

/// See `OpenConnections::refuse_clients`.
pub struct Refusal<'a>(&'a OpenConnections);

impl Drop for Refusal<'_> {
    fn drop(&mut self) {
        self.0.refusals.fetch_sub(1, Relaxed);
    }
}

impl Entry {
    fn close(&self) {
        if let Some(stream) = self.stream.upgrade() {
            system::shut_down(stream.socket());
        }
    }
}

impl OpenConnections {
    /// Runs the future that serves a connection.
    pub async fn track(
        &self,
        stream: Weak<Stream>,
        is_to_broker: bool,
        mut serving: Pin<&mut impl Future<Output = ()>>,
    ) {
        let waker = poll_fn(|task| Poll::Ready(task.waker().clone())).await;
        let (has_run, is_running) = Default::default();
        let entry = Arc::new(Entry {
            stream,
            is_to_broker,
            waker,
            has_run,
            is_running,
        });
        let registration = Registration(self, self.last_key.fetch_add(1, Relaxed));
        self.all.lock().insert(registration.1, entry.clone());
        if is_to_broker && self.refusals.load(Relaxed) > 0 {
            return;
        }
        poll_fn(|task| {
            entry.has_run.store(true, Relaxed);
            entry.is_running.store(true, Relaxed);
            let served = serving.as_mut().poll(task);
            entry.is_running.store(false, Relaxed);
            served
        })
        .await;
    }

    /// Closes the connections whose tasks do not run within this time. Those that wait for the disk themselves stay
    /// open unless their clients `can_go_elsewhere`, because a retry could only write their records twice.
    pub async fn close_blocked(&self, time: Duration, can_go_elsewhere: bool) {
        let entries = Vec::from_iter(self.all.lock().values().cloned());
        for entry in &entries {
            entry.has_run.store(false, Relaxed);
            entry.waker.wake_by_ref();
        }
        tokio::time::sleep(time).await;
        let blocked = entries.iter().filter(|entry| !entry.has_run.load(Relaxed));
        let blocked = blocked.filter(|entry| can_go_elsewhere || !entry.is_running.load(Relaxed));
        blocked.for_each(|entry| entry.close());
    }

    /// Closes all connections except the controller's, and new ones until the result is dropped.
    pub fn refuse_clients(&self) -> Refusal<'_> {
        self.refusals.fetch_add(1, Relaxed);
        let entries = Vec::from_iter(self.all.lock().values().filter(|entry| entry.is_to_broker).cloned());
        entries.iter().for_each(|entry| entry.close());
        Refusal(self)
    }
}
