//! The runtime of a blocking client.

use std::ops::Deref;

use tokio::runtime::Runtime;

/// A runtime that one of its own tasks may drop.
#[derive(Debug)]
pub(crate) struct OwnedRuntime(pub(crate) Option<Runtime>);

impl Deref for OwnedRuntime {
    type Target = Runtime;

    fn deref(&self) -> &Runtime {
        self.0.as_ref().expect("only `drop` takes the runtime")
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
