//! Creates the next CA, on the leader.

use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::{Authority, Role};
use holdfast_proto::log::v1 as log;

use super::Rotation;
use crate::{
    admission::Body, identity::CertificateAuthority, tasks::certificates::CertificateError,
};

/// Since when no voter has had the key of a CA that no member has adopted.
#[derive(Default)]
pub(super) struct Lost(Option<(Bytes, Instant)>);

impl Lost {
    /// Returns whether the key has been missing for [`LOST_AFTER`].
    fn is_lost(&mut self, certificate: &Bytes) -> bool {
        match &self.0 {
            Some((known, since)) if known == certificate => since.elapsed() >= LOST_AFTER,
            _ => {
                self.0 = Some((certificate.clone(), Instant::now()));
                false
            }
        }
    }
}

impl Rotation {
    /// Creates the requested CA if this node is the leader and may have its key.
    pub(super) async fn make(&self, wanted: &Authority) -> Result<(), CertificateError> {
        if !self.leads() {
            return Ok(());
        }
        let (dir, context) = (self.dir.clone(), self.context.clone());
        let generation = wanted.generation;
        let replaces = wanted.certificate.clone();
        let made = tokio::task::spawn_blocking(move || {
            let authority = CertificateAuthority::create_next(
                &context.cluster,
                generation,
                context.settled_time(),
            )?;
            let certificate = Bytes::copy_from_slice(authority.certificate());
            // Stored before it is proposed, because only this node has the key.
            dir.keep_next(&certificate)
                .and_then(|()| dir.keep_next_key(authority.key()))?;
            Ok::<_, CertificateError>(certificate)
        });
        let certificate = made.await??;
        let body = Body::AuthorityBegin(log::AuthorityBegin {
            generation,
            certificate,
            replaces,
        });
        self.propose(body).await?;
        tracing::info!(generation, "created the next CA");
        Ok(())
    }

    /// Creates another CA if the key of this one is lost.
    pub(super) async fn create_replacement(
        &mut self,
        lost: &Authority,
    ) -> Result<(), CertificateError> {
        if !self.leads() || !lost.taken.is_empty() || !self.lost.is_lost(&lost.certificate) {
            return Err(CertificateError::NoKey);
        }
        tracing::warn!(
            generation = lost.generation,
            "the key of the next CA is lost; creating another one"
        );
        self.make(lost).await
    }

    fn leads(&self) -> bool {
        self.context.leadership().is_self_ready && self.context.own_role() == Some(Role::Voter)
    }

    pub(super) async fn propose(&self, body: Body) -> Result<(), CertificateError> {
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        let context = &self.context;
        context.propose_own(body, deadline).await?;
        Ok(())
    }
}

const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Long enough for a restart of the node that created it.
const LOST_AFTER: Duration = Duration::from_secs(5);
