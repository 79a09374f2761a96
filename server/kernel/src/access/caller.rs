//! The identity and rights of a connection's peer, determined once per connection.

use std::{sync::Arc, time::Instant};

use arc_swap::ArcSwapOption;
use holdfast_core::{
    State,
    access::{EMBEDDED, PLAINTEXT, Rights},
};
use holdfast_proto::NodeId;
use tonic::{Request, Status, transport::server::Connected as _};

use crate::{
    access::{CachedRights, Denied, Permit},
    audit::Who,
    context::NodeContext,
    identity::{
        Identity,
        tls::{
            CertificateStatus, ClientCertificate, Peer, PeerStream, RenewsLeases, Trust, Verified,
        },
    },
};

/// An authenticated caller. Stored as an extension of each request.
#[derive(Clone)]
pub struct Caller(Arc<Known>);

struct Known {
    peer: Peer,
    certificate: Option<ClientCertificate>,
    renews_leases: RenewsLeases,
    author: Arc<str>,
    /// Cached for the newest policy that a request has used.
    held: ArcSwapOption<CachedRights>,
}

impl Caller {
    /// A caller without a verified certificate.
    fn new(identity: Option<Identity>) -> Self {
        let peer = Peer(identity, None, Verified::none());
        Self::of_peer(peer, None, RenewsLeases::default())
    }

    /// The peer of a TLS connection.
    pub fn of_stream(stream: &PeerStream) -> Self {
        let certificate = stream.certificate().cloned();
        Self::of_peer(stream.connect_info(), certificate, stream.renews_leases())
    }

    fn of_peer(
        peer: Peer,
        certificate: Option<ClientCertificate>,
        renews_leases: RenewsLeases,
    ) -> Self {
        let author = match &peer.0 {
            Some(identity) => identity.to_string().into(),
            None => NOBODY.into(),
        };
        Self(Arc::new(Known {
            peer,
            certificate,
            renews_leases,
            author,
            held: ArcSwapOption::empty(),
        }))
    }

    /// The peer of a plaintext connection, which the operator allowed on loopback.
    pub fn plaintext(cluster: &str) -> Self {
        Self::new(Some(within(cluster, PLAINTEXT)))
    }

    /// Where its connection comes from.
    pub fn address(&self) -> Option<std::net::SocketAddr> {
        self.0.peer.1
    }

    /// The program that embeds the node.
    pub fn embedded(cluster: &str) -> Self {
        Self::new(Some(within(cluster, EMBEDDED)))
    }

    /// Returns the caller of a request.
    pub fn of<T>(request: &Request<T>) -> Self {
        Self::among(request.extensions())
    }

    /// Like [`Caller::of`], from the extensions of a request.
    pub fn among(extensions: &http::Extensions) -> Self {
        let caller = extensions.get::<Self>().cloned();
        caller.unwrap_or_else(|| Self::new(None))
    }

    /// The author of the caller's changes: `client/NAME`, `node/NAME` or `nobody`.
    pub fn author(&self) -> &Arc<str> {
        &self.0.author
    }

    /// Whether it is the program that embeds this node.
    pub fn is_embedded(&self) -> bool {
        *self.0.author == *EMBEDDED && self.0.certificate.is_none()
    }

    /// The identity in the certificate.
    pub fn identity(&self) -> Option<&Identity> {
        self.0.peer.0.as_ref()
    }

    /// The certificate of a client. If it has expired, the caller has no identity.
    pub fn certificate(&self) -> Option<&ClientCertificate> {
        self.0.certificate.as_ref()
    }

    /// The member on whose machine the caller is root, if that is its identity.
    pub fn root_of(&self) -> Option<NodeId> {
        self.certificate()?.root_of
    }

    /// The status of the certificate's issuer.
    pub(crate) fn certificate_status(&self, trust: &Trust) -> CertificateStatus {
        trust.certificate_status(&self.0.peer)
    }

    /// The issuer and the public key of the certificate.
    pub fn verified(&self) -> &Verified {
        &self.0.peer.2
    }

    /// From now on, its connection does not wait behind clients that renew no lease.
    pub fn note_keep_alive(&self) {
        self.0.renews_leases.set();
    }

    /// The caller for the audit log.
    pub fn who(&self) -> Who {
        let named = self.certificate().map(|one| one.identity.as_str());
        Who::new(named.unwrap_or(&self.0.author).to_owned(), self.0.peer.1)
    }

    /// The caller's rights according to `state`.
    pub fn permit(&self, state: &State) -> Permit {
        Permit::new(self.0.author.clone(), self.held(state))
    }

    /// The caller's rights according to this node's current state.
    pub fn permit_now(&self, context: &NodeContext) -> Permit {
        context.read(|state| self.permit(state))
    }

    /// Rights are computed again only after a change of the policy; otherwise this costs one comparison.
    fn held(&self, state: &State) -> Arc<CachedRights> {
        let access = state.access();
        let version = access.version();
        if let Some(held) = &*self.0.held.load()
            && held.version == version
        {
            return held.clone();
        }
        let held = Arc::new(CachedRights {
            version,
            rights: match self.certificate() {
                // The gate refuses it once its node is removed.
                Some(_) if self.root_of().is_some() => Rights::of_node_root(&self.0.author),
                Some(certificate) => access.rights_with(&self.0.author, certificate.shown),
                None => access.rights(&self.0.author),
            },
        });
        self.0.held.store(Some(held.clone()));
        held
    }
}

impl NodeContext {
    /// Refuses what the caller may not do. A refusal counts only after a barrier: a lagging node does not know the
    /// newest policy and never denies access on its own.
    pub async fn permit(
        &self,
        caller: &Caller,
        deadline: Instant,
        check: impl Fn(&State, &Permit) -> Result<(), Denied>,
    ) -> Result<(), Status> {
        let checked = || self.read(|state| check(state, &caller.permit(state)));
        if checked().is_ok() {
            return Ok(());
        }
        self.barrier(deadline).await?;
        Ok(checked()?)
    }
}

fn within(cluster: &str, author: &str) -> Identity {
    Identity::Client {
        cluster: cluster.to_owned(),
        name: author.trim_start_matches("client/").to_owned(),
    }
}

const NOBODY: &str = "nobody";
