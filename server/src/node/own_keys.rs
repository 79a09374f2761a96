//! Keeps the reports of this member on its keys current, with the client of its replica. [`members`] has the rules.

use std::{sync::Arc, time::Duration};

use holdfast_client::{Client, internal::OwnHandles};
use holdfast_kernel::{context::NodeContext, tasks::Rounds};

use crate::features::holders::members;

/// Runs until the node stops.
pub(super) async fn follow(context: Arc<NodeContext>, client: Client) {
    let mut rounds = Rounds::new(&context, POLL_INTERVAL);
    let mut handles = OwnHandles::new(client);
    let name = context.name.as_str();
    let following = async {
        loop {
            rounds.next().await;
            if context.fence.reason().is_some() {
                return;
            }
            let (uses, ended) = {
                let state = context.replica.store().view();
                let replaced = members::replaced(&state, name, |it| handles.has_instance(it));
                let gone = members::of_gone_keys(&state, name, |it| handles.reports_on(it));
                (members::uses(&state, name), [replaced, gone].concat())
            };
            handles.keep(&uses).await;
            members::forget(&context, &ended).await;
        }
    };
    context.closing.run_until_cancelled(following).await;
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
