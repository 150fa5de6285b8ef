//! The threads of one node. Several nodes can run in one process: each has its own runtimes, and ends alone.

use crate::{Fsync, Lane, workers};
use std::cell::OnceCell;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{io, thread};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Semaphore, mpsc, watch};

/// The main thread of a process has this much, and the start of a node needs more than other threads get.
const STACK_BYTES: usize = 8 << 20;
/// Maximum number of Kerberos logins at the same time. They can wait for a name server and a KDC for much longer than
/// their callers do, and blocking threads are also needed for disk access.
const MAX_LOGINS: usize = 8;

thread_local! {
    static NODE: OnceCell<Arc<Shared>> = const { OnceCell::new() };
}

/// A runtime that runs until its main task ends. Dropping this kills it, without waiting.
pub struct NodeThreads {
    shared: Arc<Shared>,
    runtime: Handle,
    workers: usize,
    thread: Option<thread::JoinHandle<()>>,
    /// Closed when the threads have ended, and have dropped all that they owned.
    ended: watch::Receiver<()>,
}

/// The state that all threads of a node share.
#[derive(Default)]
pub(super) struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    /// Set to end the main task.
    is_killed: watch::Sender<bool>,
    failure: watch::Sender<Option<String>>,
    /// Number of threads that are in `may_take_long`.
    pub handed_off: AtomicUsize,
    logins: OnceLock<Arc<Semaphore>>,
    fsync: Fsync,
}

#[derive(Default)]
struct State {
    is_paused: bool,
    is_ending: bool,
    /// Tasks that run on although their thread is no worker any more. The runtime does not wait for them before it
    /// stops its timers, and their next use of one would panic.
    detached_tasks: usize,
    /// The runtime of each `Lane`, from its first use on.
    lanes: [Option<Runtime>; 5],
}

impl NodeThreads {
    /// Runs `main` on a new thread, and the tasks that it starts on this many others.
    pub fn start(workers: usize, main: impl Future<Output = ()> + Send + 'static) -> io::Result<NodeThreads> {
        let shared = Arc::new(Shared {
            fsync: Fsync::current(),
            ..Shared::default()
        });
        let (end, ended) = watch::channel(());
        // The new thread builds the runtime, because the caller may be a task, which must not drop one.
        let (built, building) = std::sync::mpsc::channel();
        let own = shared.clone();
        let run = move || {
            let _end = end;
            let runtime = match workers::runtime("worker", workers, &own) {
                Ok(runtime) => runtime,
                Err(error) => return drop(built.send(Err(error))),
            };
            let _ = built.send(Ok(runtime.handle().clone()));
            own.adopt_thread();
            own.run(runtime, Box::pin(main));
        };
        let thread = thread::Builder::new()
            .name("node".into())
            .stack_size(STACK_BYTES)
            .spawn(run)?;
        Ok(NodeThreads {
            shared,
            runtime: building.recv().map_err(io::Error::other)??,
            workers,
            thread: Some(thread),
            ended,
        })
    }

    /// Runs a task on these threads, until the caller stops waiting. `None` if they end first, or if it panics.
    pub async fn run<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let mut running = tokio::task::JoinSet::new();
        running.spawn_on(workers::tracked(Box::pin(task)), &self.runtime);
        running.join_next().await?.ok()
    }

    /// Like `run`, but blocks this thread. Unlike tokio's `block_on`, it may be called in a task of another runtime.
    pub fn block_on<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let (done, result) = std::sync::mpsc::channel();
        self.runtime
            .spawn(async move { drop(done.send(workers::tracked(Box::pin(task)).await)) });
        result.recv().ok()
    }

    /// Kills the node, and blocks until its threads have ended.
    pub fn join(&mut self) {
        self.kill();
        self.thread.take().map(thread::JoinHandle::join);
    }

    /// Resolves with the reason once a task has called `fail`.
    pub async fn failure(&self) -> String {
        let mut failure = self.shared.failure.subscribe();
        let failure = failure.wait_for(Option::is_some).await;
        failure.ok().and_then(|reason| reason.clone()).unwrap_or_default()
    }

    /// Drops all tasks. Functions that block still run to their end.
    pub fn kill(&self) {
        self.shared.is_killed.send_replace(true);
    }

    pub fn has_ended(&self) -> bool {
        self.ended.has_changed().is_err()
    }

    /// Resolves when all threads have ended. This takes as long as a disk stalls.
    pub async fn ended(&self) {
        let _ = self.ended.clone().changed().await;
    }

    /// Resolves when no task runs any more, until `resume` is called.
    pub async fn pause(&self) {
        if std::mem::replace(&mut self.shared.state().is_paused, true) {
            return;
        }
        // Each of these tasks occupies one worker.
        let (blocking, mut blocked) = mpsc::channel::<()>(1);
        for (shared, blocking) in std::iter::repeat_n((self.shared.clone(), blocking), self.workers) {
            self.runtime.spawn(async move {
                drop(blocking);
                let is_paused = |state: &mut State| state.is_paused && !state.is_ending;
                drop(shared.changed.wait_while(shared.state(), is_paused));
            });
        }
        blocked.recv().await;
    }

    pub fn resume(&self) {
        self.shared.state().is_paused = false;
        self.shared.changed.notify_all();
    }
}

impl Drop for NodeThreads {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Whether this thread belongs to a node that was killed or has failed.
pub fn is_killed() -> bool {
    Shared::with(|node| *node.is_killed.borrow()) == Some(true)
}

/// Limits how many of this node's blocking threads wait for a login.
pub fn login_turns() -> Arc<Semaphore> {
    let new = || Arc::new(Semaphore::new(MAX_LOGINS));
    Shared::with(|node| node.logins.get_or_init(new).clone()).unwrap_or_else(new)
}

impl Shared {
    /// Runs a function with the node that this thread belongs to. `None` if it belongs to none, as in a tool.
    pub fn with<T>(act: impl FnOnce(&Arc<Shared>) -> T) -> Option<T> {
        NODE.try_with(|node| node.get().map(act)).ok()?
    }

    pub fn adopt_thread(self: &Arc<Self>) {
        NODE.with(|node| drop(node.set(self.clone())));
        self.fsync.set_for_thread();
    }

    fn run(&self, runtime: Runtime, main: std::pin::Pin<Box<dyn Future<Output = ()> + Send>>) {
        let mut is_killed = self.is_killed.subscribe();
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = is_killed.wait_for(|is_killed| *is_killed) => {}
                () = crate::critical_task::watch("the main task", main) => {}
            }
        });
        let mut state = self.state();
        state.is_ending = true;
        let lanes = std::mem::take(&mut state.lanes);
        self.changed.notify_all();
        drop(self.changed.wait_while(state, |state| state.detached_tasks > 0));
        drop((lanes, runtime));
    }

    /// Returns `false` if the node is ending.
    #[cfg_attr(simulation, allow(dead_code))]
    pub fn add_detached_task(&self) -> bool {
        let mut state = self.state();
        state.detached_tasks += usize::from(!state.is_ending);
        !state.is_ending
    }

    pub fn remove_detached_task(&self) {
        let mut state = self.state();
        state.detached_tasks -= 1;
        if state.is_ending {
            self.changed.notify_all();
        }
    }

    /// Ends the node because it cannot go on. Only the first reason is kept.
    #[cfg_attr(simulation, allow(dead_code))]
    pub fn fail(&self, reason: String) {
        if !self.is_killed.send_replace(true) {
            self.failure.send_replace(Some(reason));
        }
    }

    /// The runtime for a kind of expensive work. `None` if its threads cannot be started.
    #[cfg_attr(simulation, allow(dead_code))]
    pub fn lane(self: &Arc<Self>, lane: Lane) -> Option<Handle> {
        // There are few threads, because their number also limits the memory that such work uses at the same time.
        let threads = (crate::cores() / 2).max(2);
        let (name, count) = match lane {
            Lane::LargeRequests => ("large-requests", threads),
            Lane::HugeRequests => ("huge-requests", (threads / 2).max(2)),
            Lane::Page => ("page", 1),
            Lane::RemoteStorage => ("remote-storage", threads),
            Lane::SchemaRegistry => ("schema-registry", 2),
        };
        let mut state = self.state();
        if state.lanes[lane as usize].is_none() && !state.is_ending {
            state.lanes[lane as usize] = workers::runtime(name, count, self).ok();
        }
        state.lanes[lane as usize].as_ref().map(|lane| lane.handle().clone())
    }

    /// Blocks this thread. Returns `false` as soon as the node ends.
    pub fn sleep(&self, time: Duration) -> bool {
        let waited = self
            .changed
            .wait_timeout_while(self.state(), time, |state| !state.is_ending);
        waited.is_ok_and(|(_state, waited)| waited.timed_out())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::critical_task;
    use std::future::pending;

    #[cfg(not(simulation))]
    #[tokio::test]
    async fn a_task_that_has_blocked_can_still_use_a_timer_while_its_node_is_killed() {
        let node = NodeThreads::start(1, pending()).unwrap();
        let (step, mut steps) = mpsc::unbounded_channel();
        let task = async move {
            crate::may_take_long(|| {
                step.send(()).unwrap();
                while Shared::with(|node| node.sleep(Duration::from_secs(60))) == Some(true) {}
                // Without this time, the test would rarely fail.
                thread::sleep(Duration::from_millis(50));
            });
            let timer = std::pin::pin!(tokio::time::sleep(Duration::from_secs(60)));
            let _ = timer.poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
            step.send(()).unwrap();
        };
        node.run(async { drop(crate::spawn(task)) }).await;
        steps.recv().await;
        node.kill();
        assert_eq!(steps.recv().await, Some(()));
    }

    #[tokio::test]
    async fn a_critical_task_that_panics_ends_only_its_own_node() {
        let [failing, other] = [(); 2].map(|()| NodeThreads::start(2, pending()).unwrap());
        let broken = critical_task::watch("a test", async { panic!("as this test wants it") });
        failing.run(broken).await;
        assert_eq!(
            failing.failure().await,
            "a test: it panicked; the node is shutting down"
        );
        failing.ended().await;
        assert_eq!(
            (failing.run(async { 1 }).await, other.run(async { 2 }).await),
            (None, Some(2))
        );
    }
}
