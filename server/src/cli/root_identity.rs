//! The socket of [`local_node`]. It tells every user whether the node serves, and gives root on a voter a short-lived identity.
//!
//! Invariants: (1) Only root gets the identity: commands that the node runs have the node's user. (2) Its key is stored nowhere.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use holdfast_client::internal::local_node::{self, Answer, RootIdentity};
use holdfast_core::Role;
use holdfast_kernel::{
    api::certificates,
    context::NodeContext,
    dir::files,
    identity::{NodeKey, authority::to_pem},
};
use holdfast_os::local_socket::{self, Listener, Stream};
use tokio::io::AsyncWriteExt as _;
use zeroize::Zeroizing;

use crate::http::Vitals;

/// Runs until the node stops. The node also works without the socket.
pub(super) async fn serve(context: Arc<NodeContext>, vitals: Arc<dyn Vitals>) {
    let socket = match Socket::open(context.dir.path()).await {
        Ok(socket) => socket,
        Err(error) => {
            tracing::warn!(%error, "could not open the local socket, so `kvd ready` fails, and root needs a context for kvctl here");
            return;
        }
    };
    while let Some(stream) = context.closing.run_until_cancelled(socket.accept()).await {
        tokio::spawn(answer(context.clone(), vitals.clone(), stream));
    }
}

/// Says what the start of the node at `address` waits for. Drop it before [`serve`].
pub(super) async fn serve_while_starting(dir: &Path, address: &str, vitals: Arc<dyn Vitals>) -> ! {
    // The socket has its name from the folder. If that cannot be used, the start says why.
    if !dir.exists() {
        drop(files::create_private_folder(dir));
    }
    let Ok(socket) = Socket::open(dir).await else {
        std::future::pending::<!>().await;
    };
    loop {
        let stream = socket.accept().await;
        let why = vitals.ready().err().unwrap_or_default();
        let answer = Answer {
            node: address.to_owned(),
            waiting: Some(why.clone()),
            root: Err(why),
        };
        tokio::spawn(send(answer, stream));
    }
}

struct Socket {
    listener: Listener,
    /// While the folder is open, no other one gets its number.
    _folder: File,
}

impl Socket {
    async fn open(dir: &Path) -> io::Result<Self> {
        let folder = File::open(dir)?;
        let name = local_node::socket_name(&folder.metadata()?);
        Ok(Self {
            listener: local_socket::listen(&PathBuf::from(format!("@{name}"))).await?,
            _folder: folder,
        })
    }

    async fn accept(&self) -> Stream {
        loop {
            match self.listener.accept().await {
                Ok((stream, _)) => return stream,
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }
}

async fn answer(context: Arc<NodeContext>, vitals: Arc<dyn Vitals>, stream: Stream) {
    let is_root = stream.peer_cred().is_ok_and(|peer| peer.uid() == 0);
    let answer = Answer {
        node: context.name.to_string(),
        waiting: vitals.ready().and_then(|()| check_keys(&context)).err(),
        root: if is_root {
            issue(&context)
        } else {
            Err("only root gets an identity from it; use sudo, or --context".to_owned())
        },
    };
    send(answer, stream).await;
}

async fn send(answer: Answer, mut stream: Stream) {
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
fn issue(context: &NodeContext) -> Result<RootIdentity, String> {
    if context.own_role() != Some(Role::Voter) {
        return Err(format!(
            "{} is not a voter that holds keys; run kvctl on one that is, or use --context",
            context.name
        ));
    }
    let authority = certificates::held(context);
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

/// After a failure, most often for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
