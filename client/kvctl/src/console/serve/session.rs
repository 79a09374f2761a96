//! One signed-in browser. It has a client of its own, whose private key exists only in memory.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use holdfast_client::{Client, ReadError};
use parking_lot::Mutex;

use super::{attempt::Attempt, confirmation, deadline::Deadline, log, person::Person};
use crate::{
    console::{
        auth::{equal, random},
        state::Console,
    },
    error::CommandError,
};

pub(super) struct Session {
    /// The value of the cookie.
    pub(super) id: String,
    pub(super) identity: String,
    pub(super) subject: String,
    pub(super) console: Arc<Console>,
    /// Ends the person's session at the provider.
    pub(super) logout: Option<String>,
    /// What this session has last given to the identity.
    pub(super) roles: Mutex<Vec<String>>,
    end: Deadline,
    groups_expiry: Mutex<Deadline>,
    /// The confirmations that are at the provider, one for each tab. Oldest first.
    attempts: Mutex<VecDeque<(Attempt, Deadline)>>,
    /// A revocation is final, so the cluster is not asked again.
    is_revoked: AtomicBool,
}

impl Session {
    /// The session lasts for `max_length`, or until shortly before the certificate of `client` expires.
    pub(super) async fn open(
        client: Client,
        identity: String,
        person: Person,
        logout: Option<String>,
        max_length: Duration,
    ) -> Result<Self, CommandError> {
        let now = SystemTime::now();
        let expiry = client.certificate_expiry().unwrap_or(now);
        let left = expiry.duration_since(now).unwrap_or_default();
        let end = Deadline::after(max_length.min(left - EXPIRY_MARGIN.min(left / 2)));
        Ok(Self {
            id: random()?,
            identity,
            subject: person.subject,
            console: Arc::new(Console::connect(client, Some(end.wall)).await?),
            logout,
            roles: Mutex::new(person.roles),
            end,
            groups_expiry: Mutex::new(Deadline::after(confirmation::MAX_AGE)),
            attempts: Mutex::default(),
            is_revoked: AtomicBool::new(false),
        })
    }

    pub(super) fn has_expired(&self) -> bool {
        self.end.has_passed()
    }

    /// Whether the groups are recent enough for a reveal.
    pub(super) fn groups_count(&self) -> bool {
        !self.groups_expiry.lock().has_passed()
    }

    pub(super) fn count_groups_for(&self, duration: Duration) {
        *self.groups_expiry.lock() = Deadline::after(duration);
    }

    pub(super) fn add_attempt(&self, attempt: Attempt) {
        let mut attempts = self.attempts.lock();
        if attempts.len() == MAX_ATTEMPTS {
            attempts.pop_front();
        }
        attempts.push_back((attempt, Deadline::after(ATTEMPT_LIFE)));
    }

    /// An old attempt is not returned. Its code would bring the groups of an earlier time.
    pub(super) fn take_attempt(&self, state: &str) -> Option<Attempt> {
        let mut attempts = self.attempts.lock();
        attempts.retain(|(_, expiry)| !expiry.has_passed());
        let index = attempts
            .iter()
            .position(|(one, _)| equal(&one.state(), state))?;
        attempts.remove(index).map(|(attempt, _)| attempt)
    }

    /// The response of `page`, or `None` if an administrator has revoked the session or its identity.
    ///
    /// Not every page would notice, so the cluster is asked beside each.
    pub(super) async fn unless_revoked<T>(&self, page: impl Future<Output = T>) -> Option<T> {
        if self.is_revoked.load(Ordering::Relaxed) {
            return None;
        }
        // Every valid certificate may ask this, and the answer needs no quorum.
        let cluster = self.console.client.cluster();
        let asked = tokio::time::timeout(REVOCATION_TIMEOUT, cluster.info());
        let (response, answer) = tokio::join!(page, asked);
        if matches!(answer, Ok(Err(ReadError::Denied { .. }))) {
            self.is_revoked.store(true, Ordering::Relaxed);
            return None;
        }
        Some(response)
    }

    /// Revokes the session's certificate.
    pub(super) async fn sign_out(&self) {
        let identity = &self.identity;
        let revoked = if self.is_revoked.load(Ordering::Relaxed) {
            Ok(())
        } else {
            self.console.client.access().sign_out().await
        };
        match revoked {
            Ok(()) => log().info(format_args!("{identity} is signed out")),
            Err(error) => log().warn(format_args!(
                "{identity} is signed out and its private key is gone, but its certificate is not revoked: {error}"
            )),
        }
    }
}

/// Lets running requests finish before the certificate expires.
const EXPIRY_MARGIN: Duration = Duration::from_secs(60);
const MAX_ATTEMPTS: usize = 8;
const ATTEMPT_LIFE: Duration = Duration::from_secs(60);
/// An outage of the cluster delays a page by no more than this.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(2);
