//! The remote storage of a simulated cluster, and its faults.

use crate::cluster::brokers;
use crate::history::History;
use bytes::Bytes;
use ottla_system::simulated::hosts::HostId;
use ottla_system::simulated::{hosts, random};
use ottla_tier::store::memory::MemoryStore;
use ottla_tier::store::{Call, Store, StoreError, Upload};
use std::future::pending;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The value of `ottla.remote.storage.timeout.ms`.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The content of the store, without any faults.
pub static OBJECTS: LazyLock<MemoryStore> = LazyLock::new(MemoryStore::default);
/// How often brokers have loaded records.
pub static READS: AtomicU64 = AtomicU64::new(0);
/// How often brokers have loaded leader epochs. Only a follower that starts after the tier does so.
pub static FOLLOWER_STARTS: AtomicU64 = AtomicU64::new(0);

static FAULT: Mutex<Option<Fault>> = Mutex::new(None);

/// What goes wrong, and with which calls.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub effect: Effect,
    /// `None` stands for all, here and in `broker`.
    pub access: Option<Access>,
    pub broker: Option<HostId>,
    pub once_in: u64,
}

/// What happens to a call.
#[derive(Clone, Copy, Debug)]
pub enum Effect {
    Slow,
    Refused,
    /// The store carries it out, and answers with an error.
    Unconfirmed,
    Hangs,
    /// The store carries it out shortly after the broker has given up.
    Late,
}

/// The kinds of calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
    Delete,
}

impl Fault {
    pub fn of_all_calls(effect: Effect) -> Fault {
        Fault {
            effect,
            access: None,
            broker: None,
            once_in: 1,
        }
    }

    fn any() -> Fault {
        use Effect::*;
        Fault {
            effect: any(&[Slow, Refused, Unconfirmed, Hangs, Late]),
            access: random::once_in(2).then(|| any(&[Access::Read, Access::Write, Access::Delete])),
            broker: random::once_in(3).then(|| any(brokers())),
            once_in: any(&[1, 4, 16]),
        }
    }

    fn hits(&self, access: Access) -> bool {
        self.access.is_none_or(|hit| hit == access)
            && self.broker.is_none_or(|hit| hit == hosts::current_host())
            && random::once_in(self.once_in)
    }
}

pub fn set_fault(fault: Option<Fault>, history: &History) {
    history.note(format_args!("the fault of the store is {fault:?}"));
    *FAULT.lock().expect("nobody panics with it") = fault;
}

/// Causes one fault after the other for about this long. It does nothing in a run without tiered storage.
pub async fn keep_failing(time: Duration, history: &History) {
    let until = Instant::now() + time;
    while super::is_on() && Instant::now() < until {
        sleep(up_to(4_000)).await;
        set_fault(Some(Fault::any()), history);
        sleep(up_to(any(&[3_000, 15_000])).min(until - Instant::now())).await;
        set_fault(None, history);
    }
}

/// The store as brokers see it.
pub struct FailingStore;

impl Store for FailingStore {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> Call<'a, ()> {
        call(Access::Write, key, |key| async move { OBJECTS.put(&key, bytes).await })
    }

    fn upload<'a>(&'a self, _: &'a str) -> Call<'a, Box<dyn Upload>> {
        unreachable!("the simulated segments are smaller than a part")
    }

    fn abort_uploads<'a>(&'a self, key: &'a str) -> Call<'a, ()> {
        call(Access::Delete, key, |_| async { Ok(()) })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> Call<'a, Bytes> {
        call(Access::Read, key, |key| async move {
            let bytes = OBJECTS.get(&key, range).await?;
            READS.fetch_add(key.ends_with(".log").into(), Ordering::Relaxed);
            FOLLOWER_STARTS.fetch_add(bytes.starts_with(b"0\n").into(), Ordering::Relaxed);
            Ok(bytes)
        })
    }

    fn size<'a>(&'a self, key: &'a str) -> Call<'a, u64> {
        call(Access::Read, key, |key| async move { OBJECTS.size(&key).await })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Call<'a, ()> {
        call(Access::Delete, key, |key| async move { OBJECTS.delete(&key).await })
    }

    fn list<'a>(&'a self, folder: &'a str) -> Call<'a, Vec<String>> {
        call(Access::Read, folder, |key| async move { OBJECTS.list(&key).await })
    }
}

fn call<T: Send + 'static, F>(access: Access, key: &str, work: impl FnOnce(String) -> F) -> Call<'static, T>
where
    F: Future<Output = Result<T, StoreError>> + Send + 'static,
{
    let work = work(key.into());
    let failure = || Err(StoreError::Unavailable("a simulated fault".into()));
    // The task belongs to no host, so it goes on if the broker dies or gives up.
    let work_after = async |delay| {
        let task = tokio::spawn(async move {
            sleep(delay).await;
            work.await
        });
        task.await.expect("the store does not panic")
    };
    let fault = *FAULT.lock().expect("nobody panics with it");
    Box::pin(async move {
        match fault.filter(|fault| fault.hits(access)).map(|fault| fault.effect) {
            None => work_after(up_to(10)).await,
            Some(Effect::Slow) => work_after(up_to(900)).await,
            Some(Effect::Late) => work_after(TIMEOUT + up_to(300)).await,
            Some(Effect::Unconfirmed) => work_after(up_to(10)).await.and(failure()),
            Some(Effect::Hangs) => pending().await,
            Some(Effect::Refused) => {
                sleep(up_to(10)).await;
                failure()
            }
        }
    })
}

fn any<T: Copy>(all: &[T]) -> T {
    all[random::below(all.len() as u64) as usize]
}

fn up_to(max_ms: u64) -> Duration {
    Duration::from_millis(random::below(max_ms))
}
