//! Replaces a password without a failed login: the old one ends when its readers have loaded the new one.
//!
//! The nodes decide each step and keep the progress. [`SecretsClient::rotate`] asks them what to do, and calls your two closures.

mod driver;

use std::{
    collections::BTreeMap,
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

pub use holdfast_model::{
    reader::{Presence, Progress, Reader},
    rotation::steps::Mode,
};
use holdfast_proto::{Key, v1};

use self::driver::Driver;
use crate::{
    Lease, ReadError, Secret, SecretsClient, WriteError, kv::write, transport::attempt::Attempt,
};

/// How [`SecretsClient::rotate`] replaces a password.
#[derive(Clone)]
#[non_exhaustive]
pub struct RotateOptions {
    /// The key with the name of the user. Default: none.
    pub user_key: Option<Key>,
    /// At least two users that take turns. Default: none, so one user has two passwords for a while.
    pub users: Vec<String>,
    /// No rotation begins until this long after the last one. Default: it begins at once.
    pub every: Option<Duration>,
    /// How long all readers must have had the new login before the old one ends. Default: 10 minutes.
    pub overlap: Duration,
    /// How long the call waits for readers, the overlap and other callers. Default: 15 minutes.
    pub wait: Duration,
    /// Whether it rotates as usual, after a leak, or back.
    pub mode: Mode,
    /// Whether a present user may be ended that is not among `users`, or whose password is not stored. Default: no.
    pub ends_other_user: bool,
    /// A comment for the history. It is also the reason of the reveals.
    pub note: String,
    /// Gets what the call waits for, whenever that changes.
    pub on_wait: Option<WaitListener>,
}

/// See [`RotateOptions::on_wait`].
pub type WaitListener = Arc<dyn Fn(&Wait) + Send + Sync>;

/// What both closures get.
#[derive(Debug)]
#[non_exhaustive]
pub struct Login {
    /// The new password.
    pub password: Secret,
    /// The new user. Empty without [`RotateOptions::user_key`].
    pub user: String,
    /// The user whose login ends. Without [`RotateOptions::users`], it is `user`, whose other passwords end. Empty if there is none.
    pub old_user: String,
    /// Whether the old password has leaked, so that its sessions must end too.
    pub is_urgent: bool,
    /// No other caller runs a closure while this lease lasts.
    #[doc(hidden)]
    pub lease: Lease,
}

/// The result of the closure that ends the old login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Revoked {
    /// The old login no longer works.
    Ended,
    /// The old login is still in use, so the closure is called again later.
    InUse,
}

/// What a rotation waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wait {
    /// These readers have not loaded the new login.
    Readers(Vec<Reader>),
    /// All readers have it, and the overlap lasts for this much longer.
    Overlap(Duration),
    /// The old login is still in use.
    InUse,
    /// Another caller is changing the login, or has stopped doing so a moment ago.
    OtherCaller,
}

/// How [`SecretsClient::rotate`] has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The password is replaced, and the old one is destroyed.
    #[non_exhaustive]
    Rotated {
        /// The readers when the old login was ended. `None`: this call has not done that.
        readers: Option<Vec<Reader>>,
    },
    /// The rotation was cancelled, by this call or another one. The old login stays.
    Cancelled,
    /// The next rotation is due after this time.
    NotDue(Duration),
    /// The time to wait has passed, and both logins work. The same call goes on from here.
    Waiting(Wait),
}

/// Why a rotation has stopped. The stored login still works, and the same call goes on from there.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RotateError<E> {
    /// The closure that makes the new login work has failed.
    #[error("could not set the new login")]
    Set(#[source] E),
    /// The closure that ends the old login has failed.
    #[error("could not end the old login")]
    Revoke(#[source] E),
    /// A closure was dropped, because it took more than ten minutes, or the cluster could not be reached meanwhile.
    #[error(
        "the change of the login was stopped, because it took too long or the cluster did not answer; try again"
    )]
    Interrupted,
    /// The present user is not among [`RotateOptions::users`]. Nothing was changed.
    #[error(
        "the present user {0} is not among the users that take turns, or its password is not stored; nothing was changed, \
         confirm that its login is to be ended"
    )]
    OtherUser(String),
    /// The cluster has refused a step, or could not be reached.
    #[error(transparent)]
    Cluster(#[from] WriteError),
}

impl SecretsClient {
    /// Replaces the password at `key`, or goes on with a replacement that has begun.
    ///
    /// `set` must make the new login work beside the old one, and test it. The cluster then stores the login, and waits until every
    /// reader has loaded it. `revoke` must then end the old login. Either can be called again, also on another machine, but never
    /// two at once. The client needs the rights to write, delete and reveal the secret, and to read and write the key of its user.
    ///
    /// # Errors
    ///
    /// See [`RotateError`]. After any error, the stored login works.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{Key, rotation::{Login, Revoked, RotateOptions}};
    ///
    /// # async fn allow(_: &str, _: &[u8]) -> std::io::Result<()> { Ok(()) }
    /// # async fn forbid(_: &str) -> std::io::Result<()> { Ok(()) }
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut options = RotateOptions::default();
    /// options.user_key = Some(Key::new("shop/db/user")?);
    /// options.users = vec!["shop_a".to_owned(), "shop_b".to_owned()];
    /// let set = |login: Login| async move { allow(&login.user, login.password.expose()).await };
    /// let revoke = |login: Login| async move { forbid(&login.old_user).await.map(|()| Revoked::Ended) };
    /// let outcome = client.secrets().rotate("shop/db/password", options, set, revoke).await?;
    /// # Ok(()) }
    /// ```
    pub async fn rotate<K, E, S, R>(
        &self,
        key: K,
        options: RotateOptions,
        set: impl FnMut(Login) -> S,
        revoke: impl FnMut(Login) -> R,
    ) -> Result<Outcome, RotateError<E>>
    where
        K: TryInto<Key>,
        K::Error: fmt::Display,
        S: Future<Output = Result<(), E>>,
        R: Future<Output = Result<Revoked, E>>,
    {
        let driver = Driver::new(&self.client, write::parse_key(key)?, options);
        driver.run(set, revoke).await
    }

    /// Returns the rotated passwords below a prefix and the keys of their users. A password with an interval has the time of its next
    /// rotation.
    ///
    /// # Errors
    ///
    /// [`ReadError::Denied`] if the client may not list, read or write any key, and [`ReadError::Unreachable`] if no server responds.
    pub async fn rotated(
        &self,
        prefix: &str,
    ) -> Result<BTreeMap<Key, Option<SystemTime>>, ReadError> {
        let request = v1::RotationListRequest {
            prefix: prefix.to_owned().into(),
        };
        let rpc = async |attempt: Attempt, request| attempt.rotations().list(request).await;
        let listed = self
            .client
            .send(self.client.read_call(), &request, rpc)
            .await;
        let keys = match listed.map_err(ReadError::from) {
            Ok(response) => response.message.keys,
            // No rotation can begin until all nodes are upgraded.
            Err(ReadError::Refused { reason, .. }) if reason.as_str() == "unimplemented" => {
                Vec::new()
            }
            Err(error) => return Err(error),
        };
        let due_at = |ms| (ms != 0).then(|| SystemTime::UNIX_EPOCH + Duration::from_millis(ms));
        let keys = keys.into_iter();
        Ok(keys
            .filter_map(|it| Some((Key::new(&it.key).ok()?, due_at(it.due_at_ms))))
            .collect())
    }
}

impl Default for RotateOptions {
    fn default() -> Self {
        Self {
            user_key: None,
            users: Vec::new(),
            every: None,
            overlap: Duration::from_mins(10),
            wait: Duration::from_mins(15),
            mode: Mode::Ordinary,
            ends_other_user: false,
            note: String::new(),
            on_wait: None,
        }
    }
}

impl fmt::Debug for RotateOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RotateOptions")
            .field("user_key", &self.user_key)
            .field("users", &self.users)
            .field("mode", &self.mode)
            .finish_non_exhaustive()
    }
}
