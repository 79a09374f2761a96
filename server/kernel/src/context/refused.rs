//! Clients whose certificates this node has refused in the last minutes.

use std::collections::BTreeMap;

use holdfast_core::State;
use holdfast_proto::{Timestamp, limits, v1};
use parking_lot::Mutex;

use super::NodeContext;
use crate::{access::Caller, dir::generation::utc, identity::tls::CertificateStatus};

/// By the id of the certificate.
#[derive(Default)]
pub struct RefusedClients(Mutex<BTreeMap<u64, Attempts>>);

struct Attempts {
    first: v1::RefusedClient,
    last_ms: u64,
    cause: Cause,
}

#[derive(Clone, Copy)]
enum Cause {
    /// The refusal is permanent.
    Ended,
    Expired,
    Unknown,
}

impl NodeContext {
    /// Remembers the caller if its certificate gives no access.
    pub fn note_if_refused(&self, caller: &Caller) {
        // The certificate of root on a node is not listed, and nobody has to replace it.
        let Some(certificate) = caller.certificate().filter(|one| one.root_of.is_none()) else {
            return;
        };
        let (identity, shown) = (&certificate.identity, certificate.shown);
        // A session is meant to end.
        if self.read(|state| state.access().is_from_sign_in(identity)) {
            return;
        }
        let rights = self.read(|state| state.access().rights_with(identity, shown));
        let is_retired =
            self.trust.certificate_status(&certificate.holder) == CertificateStatus::Retired;
        let (cause, why) = match (rights.is_revoked(), is_retired) {
            (true, _) => (Cause::Ended, REVOKED.to_owned()),
            (_, true) => (Cause::Ended, OLD_CA.to_owned()),
            _ if certificate.had_expired => {
                (Cause::Expired, expiry(CERTIFICATE, certificate.expires))
            }
            _ if self.read(|state| is_unknown(state, identity)) => {
                (Cause::Unknown, UNKNOWN.to_owned())
            }
            _ => return,
        };
        let now_ms = self.replica.now_ms();
        let mut own = self.observed.refused.0.lock();
        own.retain(|_, one| one.is_recent(now_ms));
        if own.len() < MAX_CLIENTS || own.contains_key(&shown.id) {
            let first = v1::RefusedClient {
                identity: identity.clone(),
                why,
                host: caller
                    .address()
                    .map(|it| it.ip().to_string())
                    .unwrap_or_default(),
                at_ms: now_ms,
            };
            let attempts = own.entry(shown.id).or_insert(Attempts {
                first,
                last_ms: now_ms,
                cause,
            });
            attempts.last_ms = now_ms;
        }
    }
}

impl RefusedClients {
    /// Those of this node, except clients that have got access since.
    pub fn own(&self, state: &State, now_ms: u64) -> Vec<v1::RefusedClient> {
        let has_access = |id, one: &Attempts| match one.cause {
            Cause::Ended => false,
            Cause::Expired => {
                let known = state.access().identity(&one.first.identity);
                let listed = known.and_then(|known| known.certificate(id));
                listed.is_some_and(|listed| listed.expires_at_ms > now_ms)
            }
            Cause::Unknown => !is_unknown(state, &one.first.identity),
        };
        let own = self.0.lock();
        own.iter()
            .filter(|(id, one)| one.is_recent(now_ms) && !has_access(**id, one))
            .map(|(_, one)| one.first.clone())
            .collect()
    }
}

impl Attempts {
    fn is_recent(&self, now_ms: u64) -> bool {
        now_ms.abs_diff(self.last_ms) < limits::FLEET_STALE_MS
    }
}

fn is_unknown(state: &State, identity: &str) -> bool {
    let access = state.access();
    access.identity(identity).is_none() && access.roles_of(identity).is_empty()
}

/// Says when a certificate expired.
pub fn expiry(what: &str, at: Timestamp) -> String {
    format!("{what} expired at {}", utc(at.as_millis()))
}

pub const CERTIFICATE: &str = "its certificate";
pub const REVOKED: &str = "its certificate was revoked";
pub const OLD_CA: &str = "its certificate is of an old CA, which was retired";
const UNKNOWN: &str =
    "its identity was lost in a restore; grant its roles again (`kvctl grant add`)";
/// The replicated state shows all others that have ever reported.
const MAX_CLIENTS: usize = 100;
