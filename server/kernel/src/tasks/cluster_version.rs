//! Raises the [cluster version](crate::cluster_version) after an upgrade.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::{COMMANDS_VERSION, State};

use crate::{cluster_version::raise, context::NodeContext};

/// The leader raises the version as far as the members allow. At the newest version, each node shuts out the previous
/// release, and this task ends.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let mut ticks = super::ticks(POLL_INTERVAL);
    let raising = async {
        while context.read(State::cluster_version) < COMMANDS_VERSION {
            if !context.leadership().is_self_ready || context.founded().is_err() {
                // The first writes may be waiting.
                tokio::time::sleep(START_INTERVAL).await;
                continue;
            }
            if let Err(status) = raise(&context, Instant::now() + TIMEOUT).await {
                tracing::debug!(why = status.message(), "the cluster version stays");
            }
            ticks.tick().await;
        }
        context.peers.releases().refuse_previous();
    };
    context.closing.run_until_cancelled(raising).await;
}

const START_INTERVAL: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
