//! Lists the members next to the contexts in the node's folder, so that they work while this node is down.

use std::{sync::Arc, time::Duration};

use holdfast_client::internal::MemberFile;
use holdfast_core::Role;
use holdfast_kernel::{
    context::NodeContext,
    dir::{CONTEXT, NodeDir},
    tasks::Rounds,
};

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>, dir: Arc<NodeDir>) {
    // Such a folder has no contexts, or loses them right now.
    if dir.is_meant_to_be_protected() {
        return;
    }
    let mut saved = Vec::new();
    let mut rounds = Rounds::new(&context, INTERVAL);
    loop {
        let addresses: Vec<String> = context.read(|state| {
            let serving = state
                .members()
                .filter(|member| !member.removed && member.role != Role::Witness);
            serving.map(|member| member.address.to_string()).collect()
        });
        if addresses != saved {
            saved.clone_from(&addresses);
            let (cluster, folder) = (context.cluster.clone(), dir.path().join(CONTEXT));
            let saving = tokio::task::spawn_blocking(move || {
                MemberFile::new(&cluster, folder.is_dir().then_some(folder)).save(&addresses);
            });
            // Fails only if the runtime shuts down.
            let _ = saving.await;
        }
        tokio::select! {
            () = rounds.next() => {}
            () = context.closing.cancelled() => return,
        }
    }
}

/// About as long as a new member takes to start.
const INTERVAL: Duration = Duration::from_millis(200);
