//! Tasks on tokio's runtime.
//!
//! The compiler makes a copy of tokio's task code for each type of future and of result. So both are boxed here, and
//! all tasks share one copy. A result of `()` needs no allocation.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::runtime::{Handle, Id};
use tokio::task::{AbortHandle, JoinError, JoinSet};

type AnyResult = Box<dyn Any + Send>;

/// Starts a task.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    JoinHandle(tokio::spawn(erase_future(task)), PhantomData)
}

/// Runs a blocking function on a separate thread.
pub fn spawn_blocking<T: Send + 'static>(act: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    JoinHandle(tokio::task::spawn_blocking(erase_function(act)), PhantomData)
}

/// Resolves to the result of a task. The task keeps running if this is dropped.
pub struct JoinHandle<T>(tokio::task::JoinHandle<AnyResult>, PhantomData<fn() -> T>);

impl<T> JoinHandle<T> {
    pub fn abort(&self) {
        self.0.abort();
    }

    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T: 'static> Future for JoinHandle<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map_ok(downcast)
    }
}

/// Handle of the runtime in which a task runs. Other threads can start tasks through it.
#[derive(Clone)]
pub struct RuntimeHandle(Handle);

impl RuntimeHandle {
    pub fn current() -> RuntimeHandle {
        RuntimeHandle(Handle::current())
    }

    pub fn id(&self) -> Id {
        self.0.id()
    }

    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        JoinHandle(self.0.spawn(erase_future(task)), PhantomData)
    }
}

/// Tasks that are cancelled when this value is dropped. The methods are those of tokio's `JoinSet`.
pub struct Tasks<T>(JoinSet<AnyResult>, PhantomData<fn() -> T>);

impl<T: Send + 'static> Tasks<T> {
    #[expect(clippy::new_without_default, reason = "it is made by `new` everywhere")]
    pub fn new() -> Tasks<T> {
        Tasks(JoinSet::new(), PhantomData)
    }

    pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.0.spawn(erase_future(task))
    }

    pub(super) fn spawn_on(&mut self, task: impl Future<Output = T> + Send + 'static, runtime: &Handle) {
        self.0.spawn_on(erase_future(task), runtime);
    }

    pub fn spawn_blocking(&mut self, act: impl FnOnce() -> T + Send + 'static) -> AbortHandle {
        self.0.spawn_blocking(erase_function(act))
    }

    pub fn try_join_next(&mut self) -> Option<Result<T, JoinError>> {
        Some(self.0.try_join_next()?.map(downcast))
    }

    pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        Some(self.0.join_next().await?.map(downcast))
    }

    pub fn abort_all(&mut self) {
        self.0.abort_all();
    }

    pub async fn shutdown(&mut self) {
        self.0.shutdown().await;
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn erase_future<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> Pin<Box<dyn Future<Output = AnyResult> + Send>> {
    // Without a box of its own, `erase_result` would hold the task twice: as its argument, and while it runs.
    let task: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    Box::pin(erase_result(task))
}

async fn erase_result<T: Send + 'static>(task: Pin<Box<dyn Future<Output = T> + Send>>) -> AnyResult {
    Box::new(super::workers::tracked(task).await)
}

fn erase_function<T: Send + 'static>(
    act: impl FnOnce() -> T + Send + 'static,
) -> Box<dyn FnOnce() -> AnyResult + Send> {
    Box::new(|| {
        let _waiting = super::workers::allow_waiting();
        Box::new(act())
    })
}

fn downcast<T: 'static>(result: AnyResult) -> T {
    *result.downcast().expect("a handle has the result type of its task")
}
