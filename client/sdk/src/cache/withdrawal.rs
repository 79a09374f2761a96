//! What the cluster withdraws from an older state: destroyed and denied secrets, and revoked certificates.
//!
//! A mirror learns that about current versions only, so the history is asked about the others. A secret that the history
//! no longer has counts as destroyed, because nobody could destroy it any more. Without an answer, nothing is withdrawn.

use std::{sync::Arc, time::Duration};

use holdfast_model::certificate::{self, CertificatePart};
use holdfast_proto::{KeyRange, v1};

use super::{Cache, CacheError, CachedState, SavedState};
use crate::{
    Capability, Client, Entry, Mirror, ReadError, mirror::Secrets, transport::attempt::Attempt,
};

/// What is left of a state.
pub(crate) enum Review {
    Unchanged,
    /// It has lost secrets, and still serves those who do not use them.
    Reduced(SavedState),
    /// Its prefix is denied, or its certificate is revoked.
    Void,
}

impl SavedState {
    /// `mirrors` follow the same keys, and save questions to the servers.
    pub(crate) async fn review(&self, client: &Client, mirrors: &[Mirror]) -> Review {
        if mirrors.iter().any(|mirror| mirror.denial().is_some()) {
            return Review::Void;
        }
        let mut inquiry = Inquiry {
            client: client.with_timeout(TIMEOUT),
            mirrors,
            has_answers: mirrors
                .iter()
                .all(|mirror| mirror.has_quorum() && !mirror.is_reverted()),
        };
        let certificates = KeyRange::prefix(certificate::CertificateName::PREFIX);
        for entry in self.view.range(&certificates) {
            let is_chain = certificate::of_part(&entry.key)
                .is_some_and(|(name, _)| entry.key == name.key(CertificatePart::Certificate));
            if is_chain && inquiry.is_withdrawn(entry).await {
                return Review::Void;
            }
        }
        let mut secrets = Secrets::clone(&self.secrets);
        for (key, secret) in self.secrets.iter() {
            if inquiry.is_withdrawn(&secret.entry).await {
                tracing::info!(%key, "removing a destroyed or denied secret from an older state");
                secrets.remove(key);
            }
        }
        if secrets.len() == self.secrets.len() {
            Review::Unchanged
        } else {
            Review::Reduced(Self {
                secrets: Arc::new(secrets),
                ..self.clone()
            })
        }
    }
}

impl Cache {
    /// Applies a [review](SavedState::review) to the file.
    pub(crate) async fn review(
        self: &Arc<Self>,
        client: &Client,
        mirrors: &[Mirror],
    ) -> Result<(), CacheError> {
        let Some(cached) = self.blocking(|cache| Ok(cache.load().ok())).await? else {
            return Ok(());
        };
        match SavedState::of_cached(&cached).review(client, mirrors).await {
            Review::Unchanged => Ok(()),
            Review::Reduced(state) => {
                let secrets = Secrets::clone(&state.secrets);
                self.blocking(move |cache| cache.save(&CachedState { secrets, ..cached }))
                    .await
            }
            Review::Void => self.blocking(Self::discard).await,
        }
    }
}

/// The questions of one review.
struct Inquiry<'a> {
    client: Client,
    mirrors: &'a [Mirror],
    /// Ends with the first failure, so that timeouts do not add up.
    has_answers: bool,
}

impl Inquiry<'_> {
    async fn is_withdrawn(&mut self, entry: &Entry) -> bool {
        if self
            .mirrors
            .iter()
            .any(|mirror| mirror.is_secret_denied(&entry.key))
        {
            return true;
        }
        let is_current = self.mirrors.iter().any(|mirror| {
            let now = mirror.get(entry.key.as_bytes());
            now.is_some_and(|now| now.entry.is_same_version(entry))
        });
        if is_current || !self.has_answers {
            return false;
        }
        let answer = self.ask(entry).await;
        self.has_answers = answer.is_ok();
        answer.unwrap_or(false)
    }

    async fn ask(&self, entry: &Entry) -> Result<bool, ReadError> {
        let client = &self.client;
        // Behind an agent, the agent holds the rights.
        if entry.is_secret() && !client.uses_agent() {
            let key = Some(KeyRange::single(&entry.key));
            if !client
                .access()
                .can("", Capability::Reveal, key)
                .await?
                .allowed
            {
                return Ok(true);
            }
        }
        let is_withdrawn = client.is_withdrawn(entry.key.as_bytes(), entry.modified.get());
        Ok(is_withdrawn.await?.unwrap_or(entry.is_secret()))
    }
}

impl Client {
    /// Whether the history says that the secret of this revision was destroyed. For the agent.
    #[doc(hidden)]
    pub async fn is_destroyed(&self, key: &str, revision: u64) -> Result<bool, ReadError> {
        Ok(self.is_withdrawn(key.as_bytes(), revision).await? == Some(true))
    }

    /// `None` if the history lacks that version.
    async fn is_withdrawn(&self, key: &[u8], revision: u64) -> Result<Option<bool>, ReadError> {
        let request = v1::HistoryRequest {
            key: key.to_vec().into(),
            limit: 1,
            before: revision + 1,
            values: true,
        };
        let rpc = async |attempt: Attempt, request| attempt.kv().history(request).await;
        let response = self.send_read(&request, rpc).await?;
        let is_wanted = |found: &v1::Entry| found.modified == revision;
        let mut versions = response.message.versions.iter();
        let version = versions.find(|version| version.entry.as_ref().is_some_and(is_wanted));
        Ok(version.map(|version| version.withdrawn))
    }
}

pub(crate) const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(2);
