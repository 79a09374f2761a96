//! Keeps the findings of this node up to date, and sends the alerts that are due.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_proto::v1;
use tokio::sync::watch;

use crate::{
    context::{NodeContext, findings::Finding},
    features::alerts::Dispatcher,
    health,
};

type Checked = (v1::StatusResponse, Arc<[Finding]>);

/// Runs until the node stops. A slow delivery does not delay the findings.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let (results, latest) = watch::channel(Checked::default());
    let checking = context
        .closing
        .run_until_cancelled(check(&context, results));
    // Not cancelled: the next sender would repeat a delivery that is not recorded.
    tokio::join!(checking, notify(&context, latest));
}

async fn check(context: &Arc<NodeContext>, results: watch::Sender<Checked>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Ok(checked) = health::check(context).await {
            context.failures.observe(&checked.0, Instant::now());
            results.send_replace(checked);
        }
    }
}

async fn notify(context: &Arc<NodeContext>, mut latest: watch::Receiver<Checked>) {
    let mut dispatcher = Dispatcher::default();
    while latest.changed().await.is_ok() && !context.closing.is_cancelled() {
        let (status, findings) = latest.borrow_and_update().clone();
        dispatcher.notify(context, &status, &findings).await;
    }
}

const INTERVAL: Duration = Duration::from_secs(3);
