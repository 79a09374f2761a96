//! Adopts the next CA: fetches its key and a certificate, and finally replaces the old CA.

use std::{sync::Arc, time::Duration};

use holdfast_core::{Authority, Role, State};
use holdfast_proto::{log::v1 as log, peer::v1 as peer};

use super::Rotation;
use crate::{
    admission::Body,
    context::{NodeContext, peers::request_within},
    dir::{DirError, NodeDir},
    identity::{CertificateAuthority, NodeKey, tls::NodeTls},
    tasks::certificates::{CertificateError, request_certificate},
};

impl Rotation {
    /// Adopts the newest CA as far as possible now.
    pub(super) async fn take(
        &mut self,
        state: &State,
        newest: &Authority,
    ) -> Result<(), CertificateError> {
        let generation = newest.generation;
        let certificate = newest.certificate.clone();
        // While this node was away, a CA whose key only it has may have been replaced by another of the same generation.
        self.context.ca.retain_next(&certificate);
        self.on_disk(move |dir| {
            if dir.has_next(&certificate) {
                Ok(())
            } else {
                dir.keep_next(&certificate)
            }
        })
        .await?;
        let needs_key = self.context.own_role().is_some_and(Role::holds_authority);
        if needs_key && self.held(generation).await?.is_none() {
            match request_key(&self.context, generation).await {
                Some(key) => self.keep_key(generation, key).await?,
                None => return self.create_replacement(newest).await,
            }
        }
        let tls = self.certified(generation).await?;
        self.tls.show_next(&tls);
        if !newest.taken.contains(&self.context.id) {
            self.propose(Body::AuthorityTaken(log::AuthorityTaken {
                generation,
                certificate: newest.certificate.clone(),
                member: self.context.id.0,
            }))
            .await?;
            tracing::info!(generation, "this node has adopted the next CA");
        }
        if state.next_authority().is_none() {
            self.settle(&tls).await?;
            tracing::info!(generation, "the previous CA is retired");
        }
        Ok(())
    }

    /// Returns the next CA if this node has its key.
    async fn held(
        &self,
        generation: u64,
    ) -> Result<Option<Arc<CertificateAuthority>>, CertificateError> {
        if let Some(next) = self.context.ca.next(generation) {
            return Ok(Some(next));
        }
        let kept = self.on_disk(|dir| dir.next_authority()).await?;
        Ok(kept.map(|authority| self.context.ca.set_next(generation, authority)))
    }

    async fn keep_key(&self, generation: u64, key: NodeKey) -> Result<(), CertificateError> {
        let authority = self.on_disk(move |dir| dir.keep_next_key(&key)).await?;
        self.context.ca.set_next(generation, authority);
        Ok(())
    }

    /// Returns TLS settings with a certificate of the next CA.
    async fn certified(&self, generation: u64) -> Result<NodeTls, CertificateError> {
        let now = self.context.now();
        if let Some(tls) = self.on_disk(NodeDir::next_tls).await? {
            return Ok(tls);
        }
        let certificate = match self.context.ca.next(generation) {
            Some(next) => self.on_disk(move |dir| dir.sign_own(&next, now)).await?,
            None => {
                let signed = request_certificate(&self.context, generation).await?;
                signed.certificate.to_vec().into()
            }
        };
        self.on_disk(move |dir| dir.keep_next_certificate(&certificate))
            .await
    }

    async fn settle(&self, tls: &NodeTls) -> Result<(), CertificateError> {
        self.on_disk(|dir| dir.settle()).await?;
        self.tls.settle(tls);
        self.context.ca.promote_next();
        Ok(())
    }

    async fn on_disk<R: Send + 'static>(
        &self,
        act: impl FnOnce(&NodeDir) -> Result<R, DirError> + Send + 'static,
    ) -> Result<R, CertificateError> {
        let dir = self.dir.clone();
        Ok(tokio::task::spawn_blocking(move || act(&dir)).await??)
    }
}

async fn request_key(context: &NodeContext, generation: u64) -> Option<NodeKey> {
    for mut voter in context.other_voters() {
        let question = request_within(peer::AuthorityKeyRequest { generation }, REQUEST_TIMEOUT);
        match voter.authority_key(question).await {
            Ok(answer) => match NodeKey::from_der(&answer.into_inner().ca_key) {
                Ok(key) => return Some(key),
                Err(error) => tracing::warn!(%error, "a voter sent an invalid key"),
            },
            Err(refusal) => tracing::debug!(%refusal, "a voter does not have the key"),
        }
    }
    None
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
