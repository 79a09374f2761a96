//! The threads of a node, which end with it.

use std::{future::Future, io, time::Duration};

use holdfast_raft::cooperative_yield;
use tokio::{
    runtime::{Builder, Runtime},
    task::JoinError,
};

/// A runtime for all tasks of one node. Dropping it ends them, wherever they wait, like the loss of power.
pub(super) struct NodeRuntime(Option<Runtime>);

impl NodeRuntime {
    /// `threads`: by default half the cores.
    pub(super) fn new(threads: Option<usize>) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads.unwrap_or_else(half_the_cores))
            .enable_all()
            .thread_name("holdfast")
            // Another runnable thread may produce work for this one.
            .on_thread_park(cooperative_yield)
            .build()?;
        Ok(Self(Some(runtime)))
    }

    /// Runs a task on the threads of the node.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.0 {
            runtime.spawn(task);
        }
    }

    /// Runs a future on the threads of the node, and waits for its result.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, JoinError> {
        let runtime = self.0.as_ref().expect("only `drop` takes the runtime");
        runtime.spawn(future).await
    }
}

impl Drop for NodeRuntime {
    /// Returns when the tasks have ended, so that port and folder can be used again.
    fn drop(&mut self) {
        let Some(runtime) = self.0.take() else {
            return;
        };
        // In a thread of its own: a runtime cannot be waited for in an async function.
        let stopping = std::thread::spawn(move || runtime.shutdown_timeout(STOP_TIMEOUT));
        let _ = stopping.join();
    }
}

/// A node shares its machine with services, and one worker achieves most of the throughput of two.
fn half_the_cores() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores / 2).max(1)
}

/// Limit for a write to the disk that has begun.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
