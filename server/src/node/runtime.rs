//! The threads of a node, which end with it.

use std::{future::Future, io, time::Duration};

use holdfast_raft::cooperative_yield;
use tokio::{
    runtime::{Builder, Runtime},
    task::JoinError,
};

/// A runtime for all tasks of one node. Dropping it ends them, wherever they wait, like the loss of power.
pub(super) struct NodeRuntime {
    runtime: Option<Runtime>,
    stop_timeout: Duration,
}

impl NodeRuntime {
    /// `threads`: by default half the cores.
    pub(super) fn new(threads: Option<usize>, is_embedded: bool) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads.unwrap_or_else(half_the_cores))
            .enable_all()
            .thread_name("holdfast")
            // Another runnable thread may produce work for this one.
            .on_thread_park(cooperative_yield)
            .build()?;
        Ok(Self {
            runtime: Some(runtime),
            stop_timeout: if is_embedded {
                EMBEDDED_STOP_TIMEOUT
            } else {
                STOP_TIMEOUT
            },
        })
    }

    /// Runs a task on the threads of the node.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = &self.runtime {
            runtime.spawn(task);
        }
    }

    /// Runs a future on the threads of the node, and waits for its result.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, JoinError> {
        let runtime = self
            .runtime
            .as_ref()
            .expect("only `drop` takes the runtime");
        runtime.spawn(future).await
    }
}

impl Drop for NodeRuntime {
    /// Returns when the tasks have ended, so that port and folder can be used again.
    fn drop(&mut self) {
        let Some(runtime) = self.runtime.take() else {
            return;
        };
        let timeout = self.stop_timeout;
        // In a thread of its own: a runtime cannot be waited for in an async function.
        let stopping = std::thread::spawn(move || runtime.shutdown_timeout(timeout));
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
/// The process goes on, so a snapshot or a backup that has begun would keep the folder locked.
const EMBEDDED_STOP_TIMEOUT: Duration = Duration::from_secs(60);
