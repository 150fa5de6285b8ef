//! Tasks in an order that a test chooses. With `--cfg schedules`, the library shuttle runs all tasks on one
//! thread. It decides at each lock, at each atomic access and before each change of a file which task continues. A
//! seed gives one schedule (`tests/schedules/`).

use crate::Next;
use std::any::Any;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// Handle to wait for a task.
pub struct JoinHandle<T>(shuttle::future::JoinHandle<T>);

impl<T> JoinHandle<T> {
    pub fn abort(&self) {
        self.0.abort();
    }

    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let ended = Pin::new(&mut self.0).poll(cx);
        ended.map(|ended| ended.map_err(|_| JoinError))
    }
}

/// The task was aborted. A panic never gets here, because it ends the whole test.
#[derive(Debug, thiserror::Error)]
#[error("the task was aborted")]
pub struct JoinError;

impl JoinError {
    /// Exists for compatibility with tokio. It never returns a panic.
    pub fn try_into_panic(self) -> Result<Box<dyn Any + Send>, JoinError> {
        Err(self)
    }
}

pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    JoinHandle(shuttle::future::spawn(task))
}

/// Each task has its own stack in shuttle, so a blocking task does not stop the others.
pub fn spawn_blocking<T: Send + 'static>(act: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    spawn(async move { act() })
}

/// Handle of the runtime. With shuttle there is only one.
pub struct RuntimeHandle;

impl RuntimeHandle {
    pub fn current() -> RuntimeHandle {
        RuntimeHandle
    }

    pub fn id(&self) -> u8 {
        0
    }

    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        spawn(task)
    }
}

/// A task that repeats a step, in place of the thread that a real `Worker` has.
pub struct Worker {
    woken: Arc<Notify>,
    ended: watch::Receiver<()>,
}

impl Worker {
    pub fn start(_name: &str, step: impl FnMut() -> Next + Send + 'static) -> io::Result<Worker> {
        let (end, ended) = watch::channel(());
        let woken = Arc::new(Notify::new());
        let wakes = woken.clone();
        spawn(async move {
            // Declared first, so that it is dropped after everything that `step` owns.
            let _end = end;
            let mut step = step;
            loop {
                match step() {
                    Next::After(time) => drop(timeout(time, wakes.notified()).await),
                    Next::WhenWoken => wakes.notified().await,
                    Next::Ends => return,
                }
            }
        });
        Ok(Worker { woken, ended })
    }

    pub fn wake(&self) {
        self.woken.notify_one();
    }

    /// Resolves after the last step.
    pub async fn ended(&self) {
        let mut ended = self.ended.clone();
        while ended.changed().await.is_ok() {}
    }
}

std::thread_local! {
    /// All tasks of a schedule run on one real thread.
    static FLUSH_FAILS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Lets the next flush of a file's content fail. Later ones succeed, because Linux reports a failed write only once.
pub fn fail_next_flush() {
    FLUSH_FAILS.set(true);
}

pub(super) fn take_flush_error() -> std::io::Result<()> {
    if FLUSH_FAILS.take() {
        return Err(rustix::io::Errno::IO.into());
    }
    Ok(())
}
