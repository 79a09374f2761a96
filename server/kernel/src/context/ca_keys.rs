//! The keys of the cluster's CA that this node holds, and which clients a rotation of the CA concerns.

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::ArcSwapOption;
use holdfast_core::State;
use parking_lot::Mutex;

use crate::identity::{CertificateAuthority, is_same_ca};

/// Empty on a learner until it is promoted, and on a witness: neither is trusted with the keys.
pub struct CaKeys {
    current: ArcSwapOption<CertificateAuthority>,
    /// Only during a rotation.
    next: ArcSwapOption<Next>,
    /// Clients seen with a certificate of the current CA since the rotation began, and its id.
    clients_to_renew: Mutex<BTreeMap<String, u64>>,
}

struct Next {
    generation: u64,
    ca: Arc<CertificateAuthority>,
}

impl CaKeys {
    pub(crate) fn new(current: Option<CertificateAuthority>) -> Self {
        Self {
            current: ArcSwapOption::new(current.map(Arc::new)),
            next: ArcSwapOption::empty(),
            clients_to_renew: Mutex::default(),
        }
    }

    /// The CA in use.
    pub(crate) fn current(&self) -> Option<Arc<CertificateAuthority>> {
        self.current.load_full()
    }

    /// The next CA, if it is of this generation.
    pub fn next(&self, generation: u64) -> Option<Arc<CertificateAuthority>> {
        let next = self.next.load_full()?;
        (next.generation == generation).then(|| next.ca.clone())
    }

    /// The next CA during a rotation, otherwise the current one.
    pub(crate) fn newest(&self) -> Option<Arc<CertificateAuthority>> {
        match self.next.load_full() {
            Some(next) => Some(next.ca.clone()),
            None => self.current(),
        }
    }

    pub(crate) fn set_current(&self, ca: CertificateAuthority) {
        self.current.store(Some(Arc::new(ca)));
    }

    pub(crate) fn set_next(
        &self,
        generation: u64,
        ca: CertificateAuthority,
    ) -> Arc<CertificateAuthority> {
        let ca = Arc::new(ca);
        let next = Next {
            generation,
            ca: ca.clone(),
        };
        self.next.store(Some(Arc::new(next)));
        ca
    }

    /// Forgets the next CA, unless it has this certificate (DER).
    pub(crate) fn retain_next(&self, certificate: &[u8]) {
        let next = self.next.load_full();
        if next.is_some_and(|next| !is_same_ca(next.ca.certificate(), certificate)) {
            self.next.store(None);
        }
    }

    /// Ends a rotation: the next CA becomes the current one.
    pub(crate) fn promote_next(&self) {
        let next = self.next.swap(None);
        self.current.store(next.map(|next| next.ca.clone()));
        self.clients_to_renew.lock().clear();
    }

    /// Remembers a client that has to renew its certificate before the rotation ends.
    pub(crate) fn note_client_to_renew(&self, name: &str, certificate: u64) {
        let mut clients = self.clients_to_renew.lock();
        if clients.len() < MAX_CLIENTS_TO_RENEW && clients.get(name) != Some(&certificate) {
            clients.insert(name.to_owned(), certificate);
        }
    }

    /// The client shows a certificate of the next CA.
    pub(crate) fn note_renewed_client(&self, name: &str) {
        self.clients_to_renew.lock().remove(name);
    }

    /// A client that has renewed its certificate, or lost it, may never call this node again.
    pub(crate) fn clients_to_renew(&self, state: &State) -> Vec<String> {
        let cause = state.next_authority().and_then(|next| next.cause.as_ref());
        let mut clients = self.clients_to_renew.lock();
        clients.retain(|name, id| {
            let known = state.access().identity(name);
            let listed = known.and_then(|known| known.certificate(*id)).zip(cause);
            let is_done = listed.is_some_and(|(listed, cause)| {
                listed.revoked_at_ms != 0 || listed.issued_at_ms >= cause.at.as_millis()
            });
            !is_done && !state.access().is_revoked(name) && !state.access().is_from_sign_in(name)
        });
        clients.keys().cloned().collect()
    }
}

/// Bounds memory; an operator needs no longer list.
const MAX_CLIENTS_TO_RENEW: usize = 1_000;
