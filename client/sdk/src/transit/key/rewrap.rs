//! Moves data to the newest version of its key. An older one is retired next, so the mirror's opinion does not suffice.

use super::TransitKey;
use crate::{
    held_keys::key_marks,
    transit::{KeyVersions, TransitError},
};

impl TransitKey {
    /// Encrypts the data of a ciphertext again with the newest version of the key, so that the older versions can be retired.
    ///
    /// The call first asks a majority which version that is. Concurrent calls share a question that has not been sent yet, so
    /// rewrap many rows at a time.
    ///
    /// # Errors
    ///
    /// * [`TransitError::Read`] if no majority answers.
    /// * [`TransitError::NotPossible`] while the newest version waits to become active.
    /// * The errors of [`decrypt`](Self::decrypt) and [`encrypt`](Self::encrypt).
    ///
    /// After an error, keep the old ciphertext, and do not retire its version.
    ///
    /// # Examples
    ///
    /// A new version becomes active when all [holders](crate::transit::TransitClient::holders) have it. That usually takes a
    /// second or two, but longer while a holder is down. So wait after a rotation:
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// use futures::future::try_join_all;
    ///
    /// # async fn example(client: holdfast_client::Client, key: holdfast_client::transit::TransitKey, rows: Vec<(String, String)>) -> Result<(), Box<dyn std::error::Error>> {
    /// let name = "billing-data".parse()?;
    /// let version = client.transit().rotate(&name, "yearly rotation").await?;
    /// while client.transit().get(&name).await?.active < version {
    ///     tokio::time::sleep(Duration::from_millis(500)).await;
    /// }
    /// let calls = rows.iter().map(|(id, ciphertext)| key.rewrap(ciphertext, id.as_bytes()));
    /// let ciphertexts: Vec<String> = try_join_all(calls).await?;
    /// # Ok(()) }
    /// ```
    pub async fn rewrap(
        &self,
        ciphertext: &str,
        associated_data: &[u8],
    ) -> Result<String, TransitError> {
        Self::version_of(ciphertext).ok_or(TransitError::Malformed)?;
        self.check_allowed()?;
        let newest = self.questions.ask().await?;
        if let Some((waiting, ..)) = newest.pending() {
            return Err(TransitError::NotPossible(format!(
                "nothing was rewrapped, because version {waiting} still waits; repeat this when it is the active version of {}",
                self.name
            )));
        }
        self.check_same_history(&newest)?;
        let plaintext = self.decrypt(ciphertext, associated_data).await?;
        let is_confirmed = key_marks::is_confirmed(&self.mirror);
        self.seal(&newest, is_confirmed, plaintext.expose(), associated_data)
            .await
    }

    /// After a loss of history, the mirror may have another version with the active one's number.
    fn check_same_history(&self, newest: &KeyVersions) -> Result<(), TransitError> {
        let known = self.known()?;
        match [&known, newest].map(|key| key.versions.get(&newest.active)) {
            [Some(own), Some(stored)] if own != stored => {
                let why = "this process has a lost version with that number".to_owned();
                Err(self.unavailable(newest.active, why))
            }
            _ => Ok(()),
        }
    }
}
