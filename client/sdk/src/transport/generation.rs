//! Keeps a client from returning to the nodes that a recovery has left behind.
//!
//! Every response of a recovered cluster names its generation. Once a client has seen one:
//!
//! 1. responses of earlier generations become errors, and open streams from such nodes end;
//! 2. requests to those nodes carry the signed generation, which stops them.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    task::{Context, Poll, ready},
};

use arc_swap::ArcSwapOption;
use holdfast_proto::generation::{PROOF, REVISION, SignedGeneration};
use http::{HeaderMap, HeaderValue, Request, Response};
use tonic::{body::Body, metadata::BinaryMetadataValue, transport::Error};
use tower::Service;

use crate::{
    reason::REASON,
    reason::Sent,
    transport::carrier::{Carrier, Responding},
};

/// The latest generation that a client knows.
#[derive(Default)]
pub(crate) struct Generation {
    revision: AtomicU64,
    proof: ArcSwapOption<Proof>,
}

/// A signed generation, as a header.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Proof {
    pub(crate) revision: u64,
    pub(crate) header: HeaderValue,
}

/// The generation of one node.
pub(crate) struct NodeGeneration {
    client: Arc<Generation>,
    /// That of its last response.
    seen: AtomicU64,
}

/// A channel that accepts only the latest generation. Without a node it checks nothing: an agent does that itself.
#[derive(Clone)]
pub(crate) struct CheckedChannel {
    pub(crate) channel: Carrier,
    pub(crate) node: Option<Arc<NodeGeneration>>,
}

pub(crate) struct CheckedResponse {
    response: Responding,
    node: Option<Arc<NodeGeneration>>,
}

impl Generation {
    /// The latest one, with an empty header if only responses have named it so far.
    pub(crate) fn latest(&self) -> Option<Proof> {
        let revision = Some(self.revision.load(SeqCst)).filter(|revision| *revision != 0)?;
        let signed = self.proof.load_full().filter(|it| it.revision == revision);
        let header = signed.map_or(HeaderValue::from_static(""), |it| it.header.clone());
        Some(Proof { revision, header })
    }

    /// Returns whether the proof is new.
    pub(crate) fn learn(&self, proof: &Proof) -> bool {
        let is_latest = self.revision.fetch_max(proof.revision, SeqCst) <= proof.revision;
        let is_new = is_latest && self.proof.load().as_deref() != Some(proof);
        if is_new {
            self.proof.store(Some(Arc::new(proof.clone())));
        }
        is_new
    }
}

impl Proof {
    /// `None` if the cluster was never recovered.
    pub(crate) fn decode(signed: &[u8]) -> Option<Self> {
        let revision = SignedGeneration::decode(signed)?.revision();
        let header = BinaryMetadataValue::from_bytes(signed);
        let header = HeaderValue::from_bytes(header.as_encoded_bytes()).ok()?;
        (revision != 0).then_some(Self { revision, header })
    }
}

impl NodeGeneration {
    pub(crate) fn new(client: Arc<Generation>) -> Self {
        Self {
            client,
            seen: AtomicU64::new(UNKNOWN),
        }
    }

    /// The latest generation that the client knows.
    pub(crate) fn latest(&self) -> u64 {
        self.client.revision.load(SeqCst)
    }

    /// Whether the node's last response was from an earlier one.
    pub(crate) fn is_outdated(&self) -> bool {
        self.seen.load(SeqCst) < self.latest()
    }

    fn accepts(&self, headers: &HeaderMap) -> bool {
        let named = headers
            .get(REVISION)
            .and_then(|it| it.to_str().ok()?.parse().ok());
        // Errors of the transport, such as a timeout, name no generation.
        if named.is_none() && headers.contains_key("grpc-status") && !headers.contains_key(REASON) {
            return true;
        }
        let revision = named.unwrap_or(0);
        // In this order, or the node would seem outdated for a moment.
        self.seen.store(revision, SeqCst);
        self.client.revision.fetch_max(revision, SeqCst) <= revision
    }
}

impl Service<Request<Body>> for CheckedChannel {
    type Response = Response<Body>;
    type Error = Error;
    type Future = CheckedResponse;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> CheckedResponse {
        if let Some(node) = &self.node
            && node.seen.load(SeqCst) != node.latest()
            && let Some(proof) = &*node.client.proof.load()
        {
            request.headers_mut().insert(PROOF, proof.header.clone());
        }
        CheckedResponse {
            response: self.channel.call(request),
            node: self.node.clone(),
        }
    }
}

impl Future for CheckedResponse {
    type Output = Result<Response<Body>, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let response = ready!(Pin::new(&mut self.response).poll(context))?;
        Poll::Ready(Ok(match &self.node {
            Some(node) if !node.accepts(response.headers()) => {
                Sent::Fenced.status(OUTDATED).into_http()
            }
            _ => response,
        }))
    }
}

pub(crate) const OUTDATED: &str =
    "this node is from before the recovery of the cluster, and is not used any more";
const UNKNOWN: u64 = u64::MAX;
