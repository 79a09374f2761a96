//! Which certificates a node trusts: those signed by the cluster CA, and those with the key of a member.
//!
//! The key of a member never changes, and the replicated state stores it. Nodes recognise each other by that key,
//! whichever CA signed the certificate, so they stay connected during a rotation of the CA, and a node that was down
//! meanwhile is accepted when it returns. Clients, and nodes that this node does not know yet, need a certificate of a
//! trusted CA. A node that is still joining knows no keys and has no confirmed clock, so it ignores the dates of other nodes.
//!
//! Invariants: (1) A certificate of a retired CA gives no access. It is still recognised, so that its holder can be
//! told why. (2) Connections that were opened with it are closed when the CA is retired: see
//! [`PeerStream`](super::PeerStream).

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use holdfast_core::{Role, State};
use holdfast_proto::{NodeId, NodeName};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
    client::danger::HandshakeSignatureValid,
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{Peer, provider, signature, verify::verify_chain};
use crate::identity::{
    CaPin, Identity,
    dates::{nearest_valid_time, verification_time},
    is_same_ca,
};

/// Why the certificate at the other end of a connection is trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrustSource {
    /// No certificate was shown, or the other end is this process.
    None,
    /// The certificate has the key of a member in the replicated state.
    Member,
    /// The trusted CA with this pin has signed the certificate.
    Authority(CaPin),
    /// The retired CA with this pin has signed the certificate, which therefore gives no access.
    Retired(CaPin),
}

/// The status of a caller's certificate with regard to rotations of the CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateStatus {
    Valid,
    /// During a rotation: signed by the CA that will be retired.
    FromOldCa,
    /// During a rotation: signed by the next CA.
    FromNextCa,
    /// Signed by a retired CA.
    Retired,
}

/// The CAs and members that a node trusts. All listeners and dialers of the node share this value.
pub struct Trust {
    cluster: String,
    /// The CA certificate in the node's folder.
    own: ArcSwap<CertificateDer<'static>>,
    view: ArcSwap<View>,
    is_joining: AtomicBool,
}

/// What is trusted as of one state.
struct View {
    trusted: Vec<Root>,
    /// All of `trusted` in one store.
    roots: Arc<RootCertStore>,
    retired: Vec<Root>,
    /// Which of `trusted` will be retired at the end of the current rotation.
    old_ca: Option<CaPin>,
    next_for_clients: u64,
    members: HashMap<NodeName, Bytes>,
    removed: Vec<NodeId>,
}

/// One CA.
struct Root {
    pin: CaPin,
    certificate: CertificateDer<'static>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl Trust {
    /// Trust in one CA and no members yet.
    pub(super) fn new(cluster: &str, own: CertificateDer<'static>) -> Result<Self, Error> {
        let view = View::new(vec![Root::new(own.clone())?], Vec::new());
        Ok(Self {
            cluster: cluster.to_owned(),
            own: ArcSwap::from_pointee(own),
            view: ArcSwap::from_pointee(view),
            is_joining: AtomicBool::new(false),
        })
    }

    /// Says whether the node has yet to receive the members of its cluster.
    pub fn set_joining(&self, is_joining: bool) {
        self.is_joining.store(is_joining, Ordering::Relaxed);
    }

    /// The time at which to verify the certificate of a peer.
    pub(super) fn time_for(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
        if self.is_joining.load(Ordering::Relaxed) {
            nearest_valid_time(certificate, now)
        } else {
            verification_time(certificate, now)
        }
    }

    /// Adopts the CAs and members of the replicated state.
    pub fn follow(&self, state: &State) {
        let root = |certificate: &Bytes| {
            let certificate = CertificateDer::from(certificate.to_vec());
            let root = Root::new(certificate);
            root.inspect_err(
                |error| tracing::warn!(%error, "a CA certificate in the state cannot be read"),
            )
        };
        let (mut trusted, mut retired) = (Vec::new(), Vec::new());
        let known = state
            .authorities()
            .filter(|one| !one.certificate.is_empty());
        for authority in known {
            let place = match authority.retired {
                None => &mut trusted,
                Some(_) => &mut retired,
            };
            place.extend(root(&authority.certificate));
        }
        let own = self.own.load_full();
        let is_own = |root: &Root| is_same_ca(&root.certificate, &own);
        if !trusted.iter().chain(&retired).any(is_own) {
            trusted.extend(Root::new(CertificateDer::clone(&own)));
        }
        let before = state.next_authority().map(|next| next.generation - 1);
        let of_generation = |generation| {
            let mut all = state.authorities();
            all.find(|one| one.generation == generation)
        };
        let mut view = View::new(trusted, retired);
        view.old_ca = before.and_then(of_generation).and_then(|old| {
            let of_it = |root: &&Root| is_same_ca(&root.certificate, &old.certificate);
            view.trusted.iter().find(of_it).map(|root| root.pin)
        });
        let planned = state.next_authority().filter(|next| {
            let voters = state
                .members()
                .filter(|one| !one.removed && one.role == Role::Voter);
            let (taken, others): (Vec<_>, Vec<_>) =
                voters.partition(|one| next.taken.contains(&one.id));
            taken.len() > others.len() && next.cause.as_ref().is_some_and(|it| it.member.is_none())
        });
        view.next_for_clients = planned.map_or(0, |next| next.generation);
        let present = state.members().filter(|member| !member.removed);
        view.members = present
            .map(|member| (member.name.clone(), member.public_key.clone()))
            .collect();
        let removed = state.members().filter(|member| member.removed);
        view.removed = removed.map(|member| member.id).collect();
        self.view.store(Arc::new(view));
    }

    /// Why a certificate is trusted. An error: it is not.
    pub(crate) fn source(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<TrustSource, Error> {
        let view = self.view.load();
        let identity = Identity::from_certificate(end_entity).ok();
        let identity = identity.filter(|identity| identity.cluster() == self.cluster);
        if view.is_member(identity.as_ref()) {
            return Ok(TrustSource::Member);
        }
        let signed = |root: &Root| {
            let verified = root
                .verifier
                .verify_client_cert(end_entity, intermediates, now);
            verified.map(|_| root.pin)
        };
        let mut refusal = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        for root in &view.trusted {
            match signed(root) {
                Ok(pin) => return Ok(TrustSource::Authority(pin)),
                Err(error) => refusal = error,
            }
        }
        let mut by_retired = view.retired.iter().filter_map(|root| signed(root).ok());
        by_retired.next().map(TrustSource::Retired).ok_or(refusal)
    }

    /// Whether a dialled node has the key of the member of this name, or a certificate of a trusted CA.
    pub(super) fn check_node(
        &self,
        name: &NodeName,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let view = self.view.load();
        if let Ok(Identity::Node { public_key, .. }) = Identity::from_certificate(end_entity)
            && view.members.get(name) == Some(&public_key)
        {
            return Ok(());
        }
        let time = self.time_for(end_entity, now);
        verify_chain(end_entity, intermediates, &view.roots, time)
    }

    /// The CA in the node's folder was replaced, or signed again.
    pub(super) fn settle(&self, own: CertificateDer<'static>) {
        self.own.store(Arc::new(own));
    }

    /// The certificate of the CA in the node's folder.
    pub fn own(&self) -> Arc<CertificateDer<'static>> {
        self.own.load_full()
    }

    /// Whether this certificate (DER) is one of the CA in the node's folder.
    pub fn is_own(&self, certificate: &[u8]) -> bool {
        is_same_ca(&self.own.load(), certificate)
    }

    /// The id of the cluster.
    pub(crate) fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Whether the source is the CA with this certificate (DER).
    pub(crate) fn is_by(&self, source: TrustSource, certificate: &[u8]) -> bool {
        let view = self.view.load();
        let mut trusted = view.trusted.iter();
        trusted.any(|root| {
            is_same_ca(&root.certificate, certificate) && source == TrustSource::Authority(root.pin)
        })
    }

    /// The generation of the CA of a planned rotation, once most voters have it. Otherwise 0.
    pub(crate) fn next_for_clients(&self) -> u64 {
        self.view.load().next_for_clients
    }

    /// Whether this member was removed.
    pub(super) fn is_removed(&self, member: NodeId) -> bool {
        self.view.load().removed.contains(&member)
    }

    /// How many CAs were retired.
    pub(super) fn retired(&self) -> usize {
        self.view.load().retired.len()
    }

    /// The current status of a caller's certificate, which may have changed since it connected.
    pub fn certificate_status(&self, peer: &Peer) -> CertificateStatus {
        let view = self.view.load();
        let pin = match peer.2.by {
            TrustSource::None | TrustSource::Member => return CertificateStatus::Valid,
            TrustSource::Authority(pin) | TrustSource::Retired(pin) => pin,
        };
        let is_retired = view.retired.iter().any(|root| root.pin == pin);
        match (is_retired, view.old_ca) {
            // A node may have connected before this node learnt that it is a member.
            (true, _) if view.is_member(peer.0.as_ref()) => CertificateStatus::Valid,
            (true, _) => CertificateStatus::Retired,
            (false, Some(old)) if old == pin => {
                if view.is_member(peer.0.as_ref()) {
                    CertificateStatus::Valid
                } else {
                    CertificateStatus::FromOldCa
                }
            }
            (false, Some(_)) => CertificateStatus::FromNextCa,
            (false, None) => CertificateStatus::Valid,
        }
    }
}

impl View {
    /// Whether name and key are those of a member.
    fn is_member(&self, identity: Option<&Identity>) -> bool {
        matches!(
            identity,
            Some(Identity::Node { name, public_key, .. })
                if self.members.get(name) == Some(public_key)
        )
    }

    fn new(trusted: Vec<Root>, retired: Vec<Root>) -> Self {
        let mut roots = RootCertStore::empty();
        for root in &trusted {
            // `Root::new` added it to a store of its own, so it is valid.
            let _ = roots.add(root.certificate.clone());
        }
        Self {
            trusted,
            roots: Arc::new(roots),
            retired,
            old_ca: None,
            next_for_clients: 0,
            members: HashMap::new(),
            removed: Vec::new(),
        }
    }
}

impl Root {
    fn new(certificate: CertificateDer<'static>) -> Result<Self, Error> {
        let (_, parsed) = X509Certificate::from_der(&certificate)
            .map_err(|_| Error::InvalidCertificate(CertificateError::BadEncoding))?;
        let pin = CaPin::of(parsed.public_key().raw);
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone())?;
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build();
        Ok(Self {
            pin,
            verifier: verifier.map_err(|error| Error::General(error.to_string()))?,
            certificate,
        })
    }
}

/// Accepts clients with a certificate that [`Trust`] recognises, and clients without a certificate.
pub(super) struct ClientVerifier(pub(super) Arc<Trust>);

impl std::fmt::Debug for ClientVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClientVerifier(..)")
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    /// None, so that a client always sends its certificate and can be told what is wrong with it.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let time = self.0.time_for(end_entity, now);
        self.0.source(end_entity, intermediates, time)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::schemes()
    }
}
