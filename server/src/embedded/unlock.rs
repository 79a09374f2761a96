//! The secrets with which a replica opens and protects its folder.

use holdfast_kernel::dir::{KeyUnlock, NodeDir};
use holdfast_seal::{RecoveryKey, SecretBytes, spelling::trimmed};
use zeroize::Zeroizing;

use super::{Embedded, EmbeddedError, Origin};

impl Embedded {
    /// Encrypts the replica's keys on disk with a passphrase, which every later start needs.
    ///
    /// Most programs need none, because the secrets of [`Embedded::cluster`] and [`Embedded::recovery_secret`] encrypt the
    /// keys. A passphrase takes their place, also in an existing folder. Use one if the cluster secret is on the replica's disk.
    /// The recovery secret still decrypts the secrets in the folder's data and backups, so keep it elsewhere.
    ///
    /// A byte order mark and white space at its ends are not part of the passphrase. [`Embedded::previous_passphrase`] changes it.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_server::Embedded;
    ///
    /// # fn example() -> Result<(), std::env::VarError> {
    /// let replica = Embedded::new("store").passphrase(std::env::var("PASSPHRASE")?);
    /// # Ok(()) }
    /// ```
    pub fn passphrase(mut self, passphrase: impl Into<String>) -> Self {
        self.passphrase = Some(Zeroizing::new(passphrase.into()));
        self
    }

    /// Changes the folder's passphrase from this one to that of [`Embedded::passphrase`].
    ///
    /// Either of the two opens the folder, so the call can stay in your program, and an interrupted start can be repeated. When
    /// [`Embedded::start`] has returned, only the new passphrase opens the folder. If the folder cannot be written, the finding
    /// `folder-unprotected` says so, and the replica tries again. An empty text counts as no call.
    ///
    /// # Errors
    ///
    /// This call does not fail. [`Embedded::start`] returns [`EmbeddedError::NoNewPassphrase`] if you have not called
    /// [`Embedded::passphrase`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use std::env::var;
    ///
    /// use holdfast_server::Embedded;
    ///
    /// # fn example() -> Result<(), std::env::VarError> {
    /// let replica = Embedded::new("store")
    ///     .passphrase(var("PASSPHRASE")?)
    ///     .previous_passphrase(var("PREVIOUS_PASSPHRASE").unwrap_or_default());
    /// # Ok(()) }
    /// ```
    pub fn previous_passphrase(mut self, passphrase: impl Into<String>) -> Self {
        let passphrase = Zeroizing::new(passphrase.into());
        self.previous_passphrase = (!passphrase.is_empty()).then_some(passphrase);
        self
    }

    pub(super) fn recovery_key(&self) -> Result<Option<RecoveryKey>, EmbeddedError> {
        let Some(secret) = &self.recovery_secret else {
            return Ok(None);
        };
        if self.cluster_secret().map(trimmed) == Some(trimmed(secret)) {
            return Err(EmbeddedError::RecoverySecret(
                "is also the cluster's secret",
            ));
        }
        let key = RecoveryKey::of_secret(secret);
        key.map(Some).map_err(EmbeddedError::RecoverySecret)
    }

    pub(super) fn unlock(&self) -> Result<KeyUnlock, EmbeddedError> {
        match (&self.passphrase, &self.previous_passphrase) {
            (Some(new), _) if trimmed(new).is_empty() => {
                return Err(EmbeddedError::EmptyPassphrase);
            }
            (None, Some(_)) => return Err(EmbeddedError::NoNewPassphrase),
            _ => {}
        }
        let copy = |bytes: &[u8]| SecretBytes::new(bytes.to_vec());
        let copy_text = |text: &Zeroizing<String>| copy(text.as_bytes());
        Ok(KeyUnlock {
            passphrase: self.passphrase.as_ref().map(copy_text),
            previous_passphrase: self.previous_passphrase.as_ref().map(copy_text),
            credential: self.credential.as_ref().map(|it| copy(it)),
            ..KeyUnlock::of_secrets(self.cluster_secret(), self.recovery_key()?)
        })
    }

    pub(super) fn protect_new(&self, mut dir: NodeDir) -> Result<NodeDir, EmbeddedError> {
        dir.protect_new(self.unlock()?)?;
        Ok(dir)
    }

    fn cluster_secret(&self) -> Option<&str> {
        match &self.origin {
            Origin::Listed(shared) => Some(&shared.secret),
            _ => None,
        }
    }
}
