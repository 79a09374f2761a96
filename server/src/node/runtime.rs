//! The threads of a node, which end with it.

use std::{future::Future, io, sync::mpsc, time::Duration};

use holdfast_raft::cooperative_yield;
use tokio::{
    runtime::{Builder, Runtime},
    task::JoinError,
};

use super::handle::NodeHandle;

/// A runtime for all tasks of one node. Dropping it ends them, wherever they wait, like the loss of power.
pub(super) struct NodeRuntime {
    runtime: Option<Runtime>,
    node: NodeHandle,
    stop_timeout: Duration,
}

impl NodeRuntime {
    /// `threads`: by default half the cores.
    pub(super) fn new(
        node: NodeHandle,
        threads: Option<usize>,
        is_embedded: bool,
    ) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads.unwrap_or_else(half_the_cores))
            .enable_all()
            .thread_name("holdfast")
            // Another runnable thread may produce work for this one.
            .on_thread_park(cooperative_yield)
            .build()?;
        Ok(Self {
            runtime: Some(runtime),
            node,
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
    /// Returns when port and folder can be used again. If the disk hangs, it returns after a time, and the folder stays locked
    /// until the last thread that could write to it has ended.
    fn drop(&mut self) {
        let (runtime, node) = (self.runtime.take(), self.node.detach());
        if let Some(node) = &node {
            node.context.replica.cancel_disk_work();
        }
        let (stopping, stopped) = mpsc::channel::<()>();
        std::thread::spawn(move || {
            drop(runtime);
            if let Some(node) = node {
                node.context.audit.stop_writer();
                node.context.replica.store().stop_writer();
            }
            drop(stopping);
        });
        if stopped.recv_timeout(self.stop_timeout) == Err(mpsc::RecvTimeoutError::Timeout) {
            tracing::warn!("the node's folder stays locked until a write to its disk has returned");
        }
    }
}

/// A node shares its machine with services, and one worker achieves most of the throughput of two.
fn half_the_cores() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (cores / 2).max(1)
}

/// Limit for a write to the disk that has begun.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// The process goes on, and may start the node again.
const EMBEDDED_STOP_TIMEOUT: Duration = Duration::from_secs(60);
