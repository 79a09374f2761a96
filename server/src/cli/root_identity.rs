//! Gives root on the machine of a voter a short-lived identity, through the socket of [`local_node`].
//!
//! Invariants: (1) Only root gets it: commands that the node runs have the node's user. (2) Its key is stored nowhere.

use std::{
    fs::File,
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::local_node::{self, Answer, RootIdentity};
use holdfast_core::Role;
use holdfast_kernel::{
    api::certificates,
    cluster_version::{self, NODE_ROOTS},
    context::NodeContext,
    identity::{NodeKey, authority::to_pem},
};
use holdfast_os::local_socket::{self, Stream};
use tokio::io::AsyncWriteExt as _;
use zeroize::Zeroizing;

use crate::node::Health;

/// Runs until the node stops. The node also works without the socket.
pub(super) async fn serve(context: Arc<NodeContext>, health: Health) {
    if let Err(error) = accept(&context, &health).await {
        tracing::warn!(%error, "could not open the local socket, so root needs a context for kvctl here");
    }
}

async fn accept(context: &Arc<NodeContext>, health: &Health) -> io::Result<()> {
    // While the folder is open, no other one gets its number.
    let folder = File::open(context.dir.path())?;
    let name = local_node::socket_name(&folder.metadata()?);
    let listener = local_socket::listen(&PathBuf::from(format!("@{name}"))).await?;
    while let Some(accepted) = context.closing.run_until_cancelled(listener.accept()).await {
        match accepted {
            Ok((stream, _)) => drop(tokio::spawn(answer(
                context.clone(),
                health.clone(),
                stream,
            ))),
            Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
        }
    }
    Ok(())
}

async fn answer(context: Arc<NodeContext>, health: Health, mut stream: Stream) {
    let is_root = stream.peer_cred().is_ok_and(|peer| peer.uid() == 0);
    let answer = Answer {
        node: context.name.to_string(),
        waiting: health.ready().and_then(|()| check_keys(&context)).err(),
        root: if is_root {
            issue(&context).await
        } else {
            Err("only root gets an identity from it; use sudo, or --context".to_owned())
        },
    };
    let text = Zeroizing::new(serde_json::to_vec(&answer).expect("strings are JSON"));
    // The caller may have gone.
    drop(stream.write_all(&text).await);
}

fn check_keys(context: &NodeContext) -> Result<(), String> {
    context.read(|state| {
        let needs_keys = !context.is_witness && state.newest_epoch().is_some();
        if needs_keys && context.keys.opened(state).is_err() {
            Err("the node has not received the keyring yet".to_owned())
        } else {
            Ok(())
        }
    })
}

/// Needs no quorum, so that root can see what is wrong.
async fn issue(context: &NodeContext) -> Result<RootIdentity, String> {
    if context.own_role() != Some(Role::Voter) {
        return Err(format!(
            "{} is not a voter that holds keys; run kvctl on one that is, or use --context",
            context.name
        ));
    }
    let (what, deadline) = ("the identity of root", Instant::now() + VERSION_TIMEOUT);
    let required = cluster_version::require(context, NODE_ROOTS, what, deadline).await;
    let authority = required.and_then(|()| certificates::held(context));
    let authority = authority.map_err(|status| status.message().to_owned())?;
    let key = NodeKey::generate().map_err(|error| error.to_string())?;
    let certificate = authority
        .sign_node_root(context.id, &context.name, &key.public_key(), context.now())
        .map_err(|error| error.to_string())?;
    Ok(RootIdentity {
        cluster: context.cluster.to_string(),
        endpoints: endpoints(context),
        ca: authority.certificate_pem(),
        cert: to_pem(&certificate),
        key: key.to_pem().to_string(),
    })
}

/// The members that serve clients, this one first.
fn endpoints(context: &NodeContext) -> Vec<String> {
    let mut endpoints = vec![context.dir.configuration().advertise.clone()];
    context.read(|state| {
        let others = state.members().filter(|member| {
            !member.removed && member.role != Role::Witness && member.id != context.id
        });
        endpoints.extend(others.map(|member| member.address.to_string()));
    });
    endpoints
}

const VERSION_TIMEOUT: Duration = Duration::from_secs(5);
/// After a failure, most often for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
