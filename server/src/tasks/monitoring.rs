//! Keeps the findings of this node up to date, and sends the alerts that are due.

use std::{sync::Arc, time::Duration};

use crate::{alerts::Dispatcher, context::NodeContext, health};

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let mut dispatcher = Dispatcher::default();
    loop {
        let checking = async {
            tokio::time::sleep(INTERVAL).await;
            health::check(&context).await
        };
        let Some(checked) = context.closing.run_until_cancelled(checking).await else {
            return;
        };
        if let Ok((status, findings)) = checked {
            // Not cancelled: the next leader would repeat a delivery that is not recorded.
            dispatcher.notify(&context, &status, &findings).await;
        }
    }
}

const INTERVAL: Duration = Duration::from_secs(3);
