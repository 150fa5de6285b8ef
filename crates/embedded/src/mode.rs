//! The difference between a blocking and an async cluster. Each method of `Cluster` is written once, for both.

use crate::error::Error;
use ottla_system::NodeThreads;
use std::pin::Pin;

/// Decides whether the methods of a [`Cluster`](crate::Cluster) block ([`Blocking`]) or return futures ([`Async`]).
pub trait Mode: Runner + Send + Sync + 'static {
    /// What a method returns: `Result<T, Error>`, or a future with that output.
    type Output<'a, T: 'a>;
}

/// The mode of a cluster from [`Builder::start`](crate::Builder::start). Its methods return `Result<T, Error>`.
#[derive(Debug)]
pub enum Blocking {}

/// The mode of a cluster from [`Builder::start_async`](crate::Builder::start_async). Its methods return futures, which
/// work with any async runtime.
#[derive(Debug)]
pub enum Async {}

impl Mode for Blocking {
    type Output<'a, T: 'a> = Result<T, Error>;
}

impl Mode for Async {
    type Output<'a, T: 'a> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;
}

/// This trait is not exported, so other crates cannot add modes.
pub trait Runner {
    /// Runs `task` on the cluster's threads, and passes its result to `finish`, which may borrow from the caller.
    fn run<'a, R: Send + 'static, T: 'a>(
        threads: &'a NodeThreads,
        task: impl Future<Output = Result<R, Error>> + Send + 'static,
        finish: impl FnOnce(R) -> Result<T, Error> + Send + 'a,
    ) -> Self::Output<'a, T>
    where
        Self: Mode;
}

impl Runner for Blocking {
    fn run<'a, R: Send + 'static, T: 'a>(
        threads: &'a NodeThreads,
        task: impl Future<Output = Result<R, Error>> + Send + 'static,
        finish: impl FnOnce(R) -> Result<T, Error> + Send + 'a,
    ) -> <Self as Mode>::Output<'a, T> {
        finish(threads.block_on(task).ok_or_else(panicked)??)
    }
}

impl Runner for Async {
    fn run<'a, R: Send + 'static, T: 'a>(
        threads: &'a NodeThreads,
        task: impl Future<Output = Result<R, Error>> + Send + 'static,
        finish: impl FnOnce(R) -> Result<T, Error> + Send + 'a,
    ) -> <Self as Mode>::Output<'a, T> {
        Box::pin(async move { finish(threads.run(task).await.ok_or_else(panicked)??) })
    }
}

fn panicked() -> Error {
    Error::Conflict("the task that runs the cluster has panicked".into())
}
