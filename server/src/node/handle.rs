//! A reference to a node that ends with the node, so that a kept client or health check holds neither its folder nor its memory.

use std::sync::Arc;

use holdfast_kernel::context::NodeContext;
use parking_lot::RwLock;

use super::services::Api;

/// Unlike a `Weak`, it cannot keep the node for the duration of a call on another thread.
#[derive(Clone, Default)]
pub(super) struct NodeHandle(Arc<RwLock<Option<Attached>>>);

/// What a handle leads to while the node runs.
pub(super) struct Attached {
    pub(super) context: Arc<NodeContext>,
    pub(super) api: Api,
    pub(super) runtime: tokio::runtime::Handle,
}

impl NodeHandle {
    pub(super) fn attach(&self, node: Attached) {
        *self.0.write() = Some(node);
    }

    /// Waits for the uses that have begun.
    pub(super) fn detach(&self) -> Option<Attached> {
        self.0.write().take()
    }

    /// `look` must neither block nor use the handle. `None`: the node has stopped.
    pub(super) fn with<R>(&self, look: impl FnOnce(&Attached) -> R) -> Option<R> {
        self.0.read().as_ref().map(look)
    }
}

pub(super) const STOPPED: &str = "the node has stopped";
