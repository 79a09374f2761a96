//! The caches of the embedded client in the folder of a node.

use std::sync::Arc;

use holdfast_client::internal::ReplicaCaches;
use holdfast_kernel::dir::NodeDir;
use holdfast_seal::NodeKey;

/// They are encrypted with a key that is derived from that of the node.
pub(crate) fn open(dir: &NodeDir, key: &NodeKey) -> Arc<ReplicaCaches> {
    ReplicaCaches::new(&dir.client_caches(), key.cache_key(), dir.reserve())
}
