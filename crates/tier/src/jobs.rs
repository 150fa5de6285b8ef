//! Runs one kind of work for the partitions that need it.

use ottla_system::locks::Mutex;
use ottla_system::{Tasks, critical_task};
use ottla_types::PartitionKey;
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::pin::Pin;
use tokio::sync::Notify;

pub type Job = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The partitions take turns, and each has at most one job running and one waiting.
#[derive(Default)]
pub struct JobQueue {
    waiting: Mutex<BTreeSet<PartitionKey>>,
    added: Notify,
}

impl JobQueue {
    pub fn push(&self, key: PartitionKey) {
        if self.waiting.lock().insert(key) {
            self.added.notify_one();
        }
    }

    /// Runs until it is dropped, which ends the jobs, too.
    pub async fn run(&self, max_jobs: impl Fn() -> i32, start: impl Fn(PartitionKey) -> Job) {
        let mut tasks = Tasks::new();
        let mut running = BTreeSet::new();
        let mut last = PartitionKey::default();
        loop {
            while running.len() < max_jobs().max(1) as usize
                && let Some(key) = self.take_after(last, &running)
            {
                let job = critical_task::watch("tiered storage", start(key));
                running.insert(key);
                last = key;
                tasks.spawn(async move {
                    job.await;
                    key
                });
            }
            tokio::select! {
                biased;
                Some(Ok(key)) = tasks.join_next() => drop(running.remove(&key)),
                () = self.added.notified() => {}
            }
        }
    }

    fn take_after(&self, last: PartitionKey, running: &BTreeSet<PartitionKey>) -> Option<PartitionKey> {
        let mut waiting = self.waiting.lock();
        let mut in_turn = waiting.range((Excluded(last), Unbounded)).chain(waiting.range(..=last));
        let key = *in_turn.find(|key| !running.contains(key))?;
        waiting.take(&key)
    }
}
