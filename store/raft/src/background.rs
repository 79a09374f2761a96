//! Long work in the background of requests: snapshots and backups.

use std::{io, thread};

/// Added to the niceness of a background thread. With 10 it gets about a tenth of a request thread's share
/// of a busy processor.
const NICENESS: i32 = 10;

/// Runs `work` on a new thread with low priority. `name` appears in tools such as `top -H`. The work runs to
/// its end even if the future is dropped. Fails if the thread cannot be started or the work panics.
pub async fn run_in_background<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, io::Error> {
    let work = move || {
        // Applies to this thread only.
        if let Err(error) = rustix::process::nice(NICENESS) {
            tracing::debug!(%error, "background work runs with normal priority");
        }
        work()
    };
    let thread = thread::Builder::new().name(name.to_owned());
    // The work holds files and their locks, so a runtime that shuts down has to wait for it.
    tokio::task::spawn_blocking(move || thread.spawn(work).map(thread::JoinHandle::join))
        .await??
        .map_err(|_| io::Error::other("the background thread panicked; see standard error"))
}

#[cfg(test)]
mod tests {
    use rustix::process::getpriority_process;

    use super::*;

    #[tokio::test]
    async fn only_the_background_thread_has_low_priority() {
        let usual = getpriority_process(None).unwrap();
        let lowered = run_in_background("long", || getpriority_process(None).unwrap());
        assert_eq!(lowered.await.unwrap(), (usual + NICENESS).min(19));
        assert_eq!(getpriority_process(None).unwrap(), usual);
    }

    #[test]
    fn a_runtime_outlasts_its_background_work() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        let (progress, mut seen) = tokio::sync::mpsc::unbounded_channel();
        runtime.spawn(run_in_background("long", move || {
            progress.send(()).unwrap();
            thread::sleep(std::time::Duration::from_millis(50));
        }));
        runtime.block_on(seen.recv());
        drop(runtime);
        assert!(seen.is_closed());
    }

    #[tokio::test]
    async fn a_panic_is_an_error() {
        let error = run_in_background("long", || panic!("on purpose")).await;
        let error = error.unwrap_err();
        assert!(error.to_string().contains("panicked"), "{error}");
    }
}
