//! The certificate of a client, which may have expired.
//!
//! An expired one passes the handshake, so that its holder can renew it or be told why not. For everything else that
//! connection has no identity.
//!
//! One that is not valid yet was signed while the clocks were ahead, or they are behind now. It counts as valid if it would
//! be renewed for ever anyway, and otherwise like an expired one.

use holdfast_core::access::ShownCertificate;
use holdfast_proto::{NodeId, Timestamp, limits::CLOCK_APART_MS};
use rustls_pki_types::{CertificateDer, UnixTime};
use std::time::{Duration, Instant};

use super::Peer;
use crate::identity::{
    Identity,
    authority::{CLOCK_TOLERANCE, LIFETIME, MEMBER, TEMPORARY},
    dates::validity,
};

/// A client's certificate that a known CA has signed.
#[derive(Clone)]
pub struct ClientCertificate {
    /// The holder, also if the certificate has expired.
    pub holder: Peer,
    /// `client/NAME`.
    pub identity: String,
    pub shown: ShownCertificate,
    pub expires: Timestamp,
    pub is_temporary: bool,
    /// The member on whose machine the holder is root, if that is its identity.
    pub root_of: Option<NodeId>,
    /// By the clock of the node that signed it.
    pub issued: Timestamp,
    /// When the connection was opened.
    pub(crate) had_expired: bool,
    /// When the connection was opened, it was not valid yet and gave no identity.
    pub(crate) was_early: bool,
}

impl ClientCertificate {
    /// `None`: the holder is a node.
    pub(super) fn new(holder: &Peer, der: &CertificateDer<'_>, now: UnixTime) -> Option<Self> {
        let identity @ Identity::Client { .. } = holder.0.as_ref()? else {
            return None;
        };
        let (start, end) = validity(der)?;
        let (start, end) = (u64::try_from(start).ok()?, u64::try_from(end).ok()?);
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let units = || {
            let units = parsed.subject().iter_organizational_unit();
            units.filter_map(|unit| unit.as_str().ok())
        };
        let is_temporary = units().any(|unit| unit == TEMPORARY);
        let member = units().find_map(|unit| unit.strip_prefix(MEMBER)?.parse().ok());
        let is_lasting = !is_temporary && end.saturating_sub(start) >= LIFETIME.as_secs();
        let is_early = now.as_secs() < start;
        let issued = Timestamp::from_millis((start + CLOCK_TOLERANCE.as_secs()) * 1_000);
        Some(Self {
            is_temporary,
            root_of: member.map(NodeId),
            issued,
            holder: holder.clone(),
            identity: identity.to_string(),
            shown: ShownCertificate {
                id: ShownCertificate::id_of(&holder.2.public_key),
                // Its true age is unknown, so every revocation of all certificates includes it.
                issued: if is_early {
                    Timestamp::default()
                } else {
                    issued
                },
            },
            expires: Timestamp::from_millis(end * 1_000),
            had_expired: now.as_secs() > end,
            was_early: is_early && !is_lasting,
        })
    }

    /// Whether its connection has an identity.
    pub(super) fn was_valid(&self) -> bool {
        !self.had_expired && !self.was_early
    }
}

/// Decides when a connection ends because of its certificate.
pub(super) struct ConnectionExpiry {
    opened: (Instant, UnixTime),
    /// Since when the clock has been past the expiry.
    expired_since: Option<Instant>,
}

impl ConnectionExpiry {
    pub(super) fn new() -> Self {
        Self {
            opened: (Instant::now(), UnixTime::now()),
            expired_since: None,
        }
    }

    pub(super) fn has_ended(&mut self, certificate: &ClientCertificate) -> bool {
        let (now, end) = (
            UnixTime::now().as_secs(),
            certificate.expires.as_millis() / 1_000,
        );
        let (opened, opened_at) = self.opened;
        let has_jumped = || {
            now.abs_diff(opened_at.as_secs() + opened.elapsed().as_secs()) > CLOCK_APART_MS / 1_000
        };
        if !certificate.was_valid() {
            // After a jump, a new connection may have an identity.
            return opened.elapsed() > RENEWAL_TIMEOUT || has_jumped();
        }
        if now <= end {
            self.expired_since = None;
            return false;
        }
        !has_jumped()
            || self
                .expired_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                > JUMP_TIMEOUT
    }
}

/// How long a client with an expired certificate may take to renew it.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection outlasts a jump of the clock past its expiry, so that a brief one costs no lease.
const JUMP_TIMEOUT: Duration = Duration::from_secs(5 * 60);
