//! The simulated hosts: which tasks belong to each, and how a host dies or is suspended.

use crate::locks::Mutex;
use crate::simulated::device::Device;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::task::{AbortHandle, yield_now};
use tokio::time::{Sleep, sleep};

/// Number of a host. It is also the last part of its IP address.
pub type HostId = u8;

/// The latest process of each host.
static HOSTS: Mutex<BTreeMap<HostId, Arc<Life>>> = Mutex::new(BTreeMap::new());

thread_local! {
    static CURRENT: RefCell<Option<Arc<Life>>> = const { RefCell::new(None) };
    /// How long the running task has waited for its disk. No time can pass while it runs, so it pauses afterwards.
    pub(super) static DISK_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// A process on a host, from its start to its end.
pub struct Life {
    pub host: HostId,
    state: Mutex<ProcessState>,
    /// Number of tasks that have not been dropped yet.
    tasks: AtomicU64,
    /// Difference between the wall clock of this host and that of the others, in milliseconds.
    pub skew: AtomicI64,
    /// The process dies just before this change of a file, counted from now on; 0 means never.
    pub fatal_change: AtomicU64,
    /// The longest time that blocking work waits before it begins, and again before it ends.
    pub slowness_ms: AtomicU64,
    /// Only the blocking work of modules whose path contains this text is slow.
    pub slow_module: Mutex<&'static str>,
    /// Each flush of a file whose path contains this text takes this long.
    pub slow_flushes: Mutex<Option<(&'static str, Duration)>>,
    /// Set while the disk has a limited rate.
    pub device: Mutex<Option<Device>>,
}

#[derive(Default)]
struct ProcessState {
    dead: bool,
    /// Whether the process is suspended.
    stopped: bool,
    /// Tasks to poll when the host continues.
    sleeping: Vec<Waker>,
    tasks: Vec<AbortHandle>,
}

/// Panic payload that ends the tasks of a dying host. It is not reported.
struct Died;

/// Starts a new process on a host. `Life::run` runs its tasks.
pub fn boot(host: HostId) -> Arc<Life> {
    let life = Arc::new(Life {
        host,
        state: Mutex::default(),
        tasks: AtomicU64::new(0),
        skew: AtomicI64::new(0),
        fatal_change: AtomicU64::new(0),
        slowness_ms: AtomicU64::new(0),
        slow_module: Mutex::new(""),
        slow_flushes: Mutex::new(None),
        device: Mutex::new(None),
    });
    HOSTS.lock().insert(host, life.clone());
    life
}

/// The host whose task is running.
pub fn current() -> Option<Arc<Life>> {
    CURRENT.with_borrow(Clone::clone)
}

/// The number of the host whose task is running; 0 for the test itself.
pub fn current_host() -> HostId {
    current().map_or(0, |life| life.host)
}

impl Life {
    pub fn is_dead(&self) -> bool {
        self.state.lock().dead
    }

    /// Runs a task on this host.
    pub fn run<T: Send + 'static>(
        self: &Arc<Life>,
        task: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        let handle = tokio::spawn(self.own(task));
        self.keep(handle.abort_handle());
        handle
    }

    /// Wraps a task, so that it runs as part of this process and only while the process is alive and not suspended.
    pub fn own<T>(self: &Arc<Life>, task: impl Future<Output = T> + Send + 'static) -> Owned<T> {
        self.tasks.fetch_add(1, Ordering::Relaxed);
        Owned {
            life: self.clone(),
            task: Some(Box::pin(task)),
            blocked: None,
        }
    }

    /// Registers a task to be aborted when the process dies.
    pub fn keep(&self, task: AbortHandle) {
        let mut state = self.state.lock();
        if state.dead {
            task.abort();
        }
        if state.tasks.len() == state.tasks.capacity() {
            state.tasks.retain(|task| !task.is_finished());
        }
        state.tasks.push(task);
    }

    /// Kills the process as with `kill -9`. Its files stay as they are.
    pub async fn kill(&self) {
        self.die();
        // A task is dropped when it is polled the next time.
        while self.tasks.load(Ordering::Relaxed) > 0 {
            yield_now().await;
        }
    }

    fn die(&self) {
        let tasks = {
            let mut state = self.state.lock();
            state.dead = true;
            std::mem::take(&mut state.tasks)
        };
        tasks.iter().for_each(AbortHandle::abort);
    }

    /// Ends the process from within.
    pub fn die_now(&self) -> ! {
        self.die();
        resume_unwind(Box::new(Died));
    }

    /// Suspends the process like SIGSTOP.
    pub fn stop(&self) {
        self.state.lock().stopped = true;
    }

    /// Resumes the process like SIGCONT.
    pub fn go_on(&self) {
        let sleeping = {
            let mut state = self.state.lock();
            state.stopped = false;
            std::mem::take(&mut state.sleeping)
        };
        sleeping.into_iter().for_each(Waker::wake);
    }

    fn may_run(&self, cx: &Context<'_>) -> bool {
        let mut state = self.state.lock();
        if state.stopped {
            state.sleeping.push(cx.waker().clone());
        }
        !state.dead && !state.stopped
    }

    /// Runs a function as part of this host.
    fn act<T>(self: &Arc<Life>, act: impl FnOnce() -> T) -> T {
        struct Before(Option<Arc<Life>>);
        impl Drop for Before {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }
        let _before = Before(CURRENT.replace(Some(self.clone())));
        act()
    }
}

/// A task that belongs to a host.
pub struct Owned<T> {
    life: Arc<Life>,
    task: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
    /// See `DISK_TIME`.
    blocked: Option<Pin<Box<Sleep>>>,
}

impl<T> Future for Owned<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let this = &mut *self;
        if let Some(blocked) = &mut this.blocked {
            ready!(blocked.as_mut().poll(cx));
        }
        let polled = match &mut this.task {
            Some(task) if this.life.may_run(cx) => this.life.act(|| task.as_mut().poll(cx)),
            _ => Poll::Pending,
        };
        let time = DISK_TIME.take();
        this.blocked = (!time.is_zero()).then(|| Box::pin(sleep(time)));
        polled
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // First, because dropping may not return: on a dead host, a destructor that changes a file unwinds.
        self.life.tasks.fetch_sub(1, Ordering::Relaxed);
        let task = self.task.take();
        self.life.act(|| drop(task));
    }
}
