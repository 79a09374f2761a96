//! Named keys: what one node encrypts, every node decrypts, also after rotations and while all servers are down.
//!
//! ```no_run
//! # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! let name = "billing-data".parse()?;
//! client.transit().create(&name, "for account numbers").await?;
//!
//! let key = client.transit().key(name, "billing run").cache("/var/lib/billing/keys").open().await?;
//! let text = key.encrypt(b"DE02 1203 0000 0000 2020 51", b"customer 17").await?;    // vault:v1:…
//! let iban = key.decrypt(&text, b"customer 17").await?;
//! # Ok(()) }
//! ```

mod error;
mod key;
mod question;
mod report;

use std::collections::BTreeSet;

use futures::future::BoxFuture;
pub use holdfast_model::transit::{KeyVersions, TransitName};
use holdfast_model::{key_life::LastLoss, transit};
use holdfast_proto::v1;
use holdfast_seal::{OsRandom, SymmetricKey};

pub use self::{
    error::TransitError,
    key::{MAX_PLAINTEXT_BYTES, TransitKey, TransitLoader},
};
use crate::{
    Capability, Client, Condition, Consistency, DestroyOptions, Entry, Expected, FleetEntry, Key,
    KeyRange, Operation, RangeOptions, Secret, SecretPutOptions, Transaction, WriteError,
    kv::Rehearsal, kv::if_absent::create_unless,
};

/// Creates, rotates and opens named keys. Created by [`Client::transit`].
#[derive(Clone, Debug)]
pub struct TransitClient(Client);

impl Client {
    /// Returns the client for named keys, with which services encrypt their own data.
    pub fn transit(&self) -> TransitClient {
        TransitClient(self.clone())
    }
}

impl TransitClient {
    /// Creates a named key with its first version. `note` appears in the history.
    ///
    /// A program that sets up its key at each start uses [`create_if_absent`](Self::create_if_absent).
    ///
    /// # Errors
    ///
    /// * [`TransitError::Exists`] if a key has this name.
    /// * [`TransitError::Read`] or [`TransitError::Write`] if no majority answers, or if the cluster refuses the request.
    ///   Only after [`WriteError::Unknown`] may the key have been created.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::transit::TransitName;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let name: TransitName = "billing-data".parse()?;
    /// client.transit().create(&name, "for account numbers").await?;
    /// # Ok(()) }
    /// ```
    pub async fn create(&self, name: &TransitName, note: &str) -> Result<(), TransitError> {
        self.create_as(name, false, note).await
    }

    /// Creates a named key unless it exists, and returns whether this call has created it.
    ///
    /// If the node that answers already has the key, the call needs no majority.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`create`](Self::create), but not because the key exists.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// if client.transit().create_if_absent(&"billing-data".parse()?).await? {
    ///     println!("this is the first start");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn create_if_absent(&self, name: &TransitName) -> Result<bool, TransitError> {
        let exists = |consistency| async move { Ok(self.read(name, consistency).await?.exists()) };
        create_unless(exists, self.create(name, "")).await
    }

    /// Creates a key that encrypts only [with a context](TransitKey::with_context).
    ///
    /// # Errors
    ///
    /// Returns the errors of [`create`](Self::create).
    pub async fn create_derived(&self, name: &TransitName, note: &str) -> Result<(), TransitError> {
        self.create_as(name, true, note).await
    }

    fn create_as<'a>(
        &'a self,
        name: &'a TransitName,
        is_derived: bool,
        note: &'a str,
    ) -> BoxFuture<'a, Result<(), TransitError>> {
        Box::pin(async move {
            let (transaction, first) = self.creation(name, is_derived).await?;
            let secrets = vec![(first, new_secret())];
            let created = self
                .0
                .secrets()
                .transact(transaction, secrets, note.to_owned())
                .await?;
            created
                .succeeded
                .then_some(())
                .ok_or_else(|| TransitError::Exists(name.clone()))
        })
    }

    /// Fails as [`Self::create`] would, and creates nothing. Returns `false` if the caller may not ask for that.
    #[doc(hidden)]
    pub async fn rehearse_creation(
        &self,
        name: &TransitName,
        rehearsal: Rehearsal,
    ) -> Result<bool, TransitError> {
        let (transaction, first) = self.creation(name, false).await?;
        let transaction = transaction.then(Operation::put_secret(&first, new_secret()));
        Ok(self
            .0
            .rehearse([transaction].into_iter(), rehearsal)
            .await?)
    }

    /// The transaction that creates a key, without the secret of its first version, and the key of that secret.
    async fn creation(
        &self,
        name: &TransitName,
        is_derived: bool,
    ) -> Result<(Transaction, Key), TransitError> {
        let key = self.read(name, Consistency::Linearizable).await?;
        if key.exists() {
            return Err(TransitError::Exists(name.clone()));
        }
        let version = key.first_version_after(self.last_loss(name).await?);
        let active = name.active_key();
        let first = name.version_key(version);
        let mut transaction = Transaction::new()
            .when(Condition::absent(&first))
            .when(Condition::absent(&active));
        if is_derived || version > 1 {
            transaction = transaction.then(Operation::put(
                &active,
                transit::active_value(version, is_derived),
            ));
        }
        Ok((transaction, first))
    }

    /// Adds a version to a named key, and returns its number.
    ///
    /// The cluster activates the version when all [holders](Self::holders) have it. Older versions still decrypt until you
    /// [retire](Self::retire) them. [`TransitKey::rewrap`] shows how to wait for the activation.
    ///
    /// # Errors
    ///
    /// * [`TransitError::Missing`] if there is no such key.
    /// * [`TransitError::NotPossible`] if the key has no version number left.
    /// * [`TransitError::Read`] or [`TransitError::Write`] if no majority answers, or if the cluster refuses the request.
    ///   Only after [`WriteError::Unknown`] may the version have been added.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let version = client.transit().rotate(&"billing-data".parse()?, "yearly rotation").await?;
    /// println!("version {version} encrypts as soon as every service has it");
    /// # Ok(()) }
    /// ```
    pub async fn rotate(&self, name: &TransitName, note: &str) -> Result<u32, TransitError> {
        loop {
            match self.add_version(&self.get(name).await?, note).await {
                Err(TransitError::Changed(_)) => {}
                added => return added,
            }
        }
    }

    /// Rotates a named key only if `latest` is still its [latest](KeyVersions::latest) version, and returns the new number.
    ///
    /// Pass the version that a page has shown. Two people who press its button then add one version, not two.
    ///
    /// # Errors
    ///
    /// Returns [`TransitError::Changed`] if the key has another latest version, and the errors of [`rotate`](Self::rotate).
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let name = "billing-data".parse()?;
    /// let shown = client.transit().get(&name).await?.latest();
    /// client.transit().rotate_from(&name, shown, "from the admin page").await?;
    /// # Ok(()) }
    /// ```
    pub async fn rotate_from(
        &self,
        name: &TransitName,
        latest: u32,
        note: &str,
    ) -> Result<u32, TransitError> {
        let key = self.get(name).await?;
        if key.latest() != latest {
            return Err(TransitError::Changed(name.clone()));
        }
        self.add_version(&key, note).await
    }

    /// Activates the newest version of a named key at once. A holder that lacks the version cannot decrypt new data until
    /// it reaches a server.
    ///
    /// # Errors
    ///
    /// * [`TransitError::Missing`] if there is no such key.
    /// * [`TransitError::Read`] or [`TransitError::Write`] if no majority answers, or if the cluster refuses the request.
    ///   Only after [`WriteError::Unknown`] may the version have been activated.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let name = "billing-data".parse()?;
    /// client.transit().rotate(&name, "the key has leaked").await?;
    /// client.transit().activate(&name, "cannot wait for all services").await?;
    /// # Ok(()) }
    /// ```
    pub async fn activate(&self, name: &TransitName, note: &str) -> Result<(), TransitError> {
        while let Some(transaction) = self.get(name).await?.activation() {
            self.0.transact(transaction, note).await?;
        }
        Ok(())
    }

    /// Destroys a version of a named key that is older than the active one. What it has encrypted can never be decrypted
    /// again, so [rewrap](TransitKey::rewrap) that data first.
    ///
    /// # Errors
    ///
    /// * [`TransitError::Missing`] or [`TransitError::NoVersion`] if there is no such key or version.
    /// * [`TransitError::NotPossible`] if the version is the active one or a newer one.
    /// * [`TransitError::Write`] while a [holder](Self::holders) may still encrypt with the version.
    /// * [`TransitError::Read`] or [`TransitError::Write`] if no majority answers, or if access is denied. Only after
    ///   [`WriteError::Unknown`] may the version have been destroyed.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// client.transit().retire(&"billing-data".parse()?, 1, "all rows were rewrapped").await?;
    /// # Ok(()) }
    /// ```
    pub async fn retire(
        &self,
        name: &TransitName,
        version: u32,
        note: &str,
    ) -> Result<(), TransitError> {
        let key = self.get(name).await?;
        if !key.versions.contains_key(&version) {
            return Err(TransitError::NoVersion {
                name: name.clone(),
                version,
            });
        }
        if version >= key.active {
            let step = match key.pending() {
                Some((next, ..)) if next > version => {
                    format!("wait until version {next} is active")
                }
                _ => format!("rotate {name}"),
            };
            return Err(TransitError::NotPossible(format!(
                "only versions before the active one, {}, can be retired; {step}, and rewrap its data first",
                key.active
            )));
        }
        self.destroy_version(name, version, note, v1::Intent::Ordinary)
            .await
    }

    /// Destroys all versions of a named key, and removes the key. A later key of this name continues with the next number.
    /// What the key has encrypted can never be decrypted again.
    ///
    /// # Errors
    ///
    /// * [`TransitError::Missing`] if there is no such key.
    /// * [`TransitError::Read`] or [`TransitError::Write`] if no majority answers, or if the cluster refuses the request.
    ///   The call destroys one version at a time, so some versions may be gone after any error.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// client.transit().destroy(&"billing-data".parse()?, "the data was deleted").await?;
    /// # Ok(()) }
    /// ```
    pub async fn destroy(&self, name: &TransitName, note: &str) -> Result<(), TransitError> {
        for version in self.get(name).await?.versions.into_keys() {
            self.destroy_version(name, version, note, v1::Intent::Deliberate)
                .await?;
        }
        self.0.delete(name.active_key()).await?;
        Ok(())
    }

    /// Returns the versions of a named key, without their secrets.
    ///
    /// # Errors
    ///
    /// Returns [`TransitError::Missing`] if there is no such key, and [`TransitError::Read`] if it cannot be read.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let key = client.transit().get(&"billing-data".parse()?).await?;
    /// println!("version {} encrypts, and {} versions decrypt", key.active, key.versions.len());
    /// # Ok(()) }
    /// ```
    pub async fn get(&self, name: &TransitName) -> Result<KeyVersions, TransitError> {
        let key = self.read(name, Consistency::Linearizable).await?;
        key.exists()
            .then_some(key)
            .ok_or_else(|| TransitError::Missing(name.clone()))
    }

    /// Returns the named keys that the caller may read, ordered by name.
    ///
    /// # Errors
    ///
    /// Returns [`TransitError::Read`] if no majority answers, or if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// for key in client.transit().list().await? {
    ///     println!("{} encrypts with version {}", key.name, key.active);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn list(&self) -> Result<Vec<KeyVersions>, TransitError> {
        let mut entries = Vec::new();
        for range in self
            .0
            .access()
            .allowed(Capability::Read, KeyRange::prefix(transit::FOLDER))
            .await?
        {
            entries.extend(
                self.0
                    .range_all(range, RangeOptions::default())
                    .await?
                    .entries,
            );
        }
        let names = entries
            .iter()
            .filter_map(|entry| Some(TransitName::of_key(&entry.key)?.0));
        let read = |name: TransitName| {
            let range = name.range();
            let own = entries
                .iter()
                .filter(|entry| range.contains(entry.key.as_bytes()));
            // `kvctl status` names invalid records.
            KeyVersions::read(name, own.map(Entry::stored)).ok()
        };
        Ok(names
            .collect::<BTreeSet<_>>()
            .into_iter()
            .filter_map(read)
            .collect())
    }

    /// Returns the services and agents that decrypt with a named key, also those that are not running. Each has the
    /// versions up to the revision of its report.
    ///
    /// # Errors
    ///
    /// Returns [`TransitError::Read`] if no majority answers, or if the cluster refuses the request. A key that does not exist
    /// is no error.
    pub async fn holders(&self, name: &TransitName) -> Result<Vec<FleetEntry>, TransitError> {
        let mut entries = self.0.fleet().list(name.prefix()).await?.entries;
        entries.retain(|entry| entry.report.subject == crate::Subject::config(name.prefix()));
        Ok(entries)
    }

    /// Prepares to encrypt and decrypt with a named key. Nothing is read before [`TransitLoader::open`].
    ///
    /// The service needs a role with the rule `read,reveal:holdfast/transit/NAME/`. The audit log records each version that
    /// is read, with `reason`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let key = client
    ///     .transit()
    ///     .key("billing-data".parse()?, "billing run")
    ///     .cache("/var/lib/billing/keys")
    ///     .open()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn key(&self, name: TransitName, reason: &str) -> TransitLoader {
        TransitLoader::new(&self.0, name, reason)
    }

    async fn read(
        &self,
        name: &TransitName,
        consistency: Consistency,
    ) -> Result<KeyVersions, TransitError> {
        let options = RangeOptions {
            consistency,
            ..RangeOptions::default()
        };
        let page = self.0.range_all(name.range(), options).await?;
        Ok(KeyVersions::read(
            name.clone(),
            page.entries.iter().map(Entry::stored),
        )?)
    }

    async fn last_loss(&self, name: &TransitName) -> Result<LastLoss, TransitError> {
        let page = self.0.range(name.range(), RangeOptions::default()).await?;
        let fleet = self
            .0
            .fleet()
            .list_on_wire(name.prefix().into(), Consistency::Linearizable)
            .await?;
        // Until a revert is accepted, only the holders know of it.
        let mut reports = fleet.entries.iter().flat_map(|entry| &entry.report);
        let is_reverted = reports.any(|report| {
            report.prefix == name.prefix() && report.state() == v1::FleetState::Rejected
        });
        Ok(LastLoss {
            revision: page.revision,
            lost_before: if is_reverted {
                u64::MAX
            } else {
                fleet.lost_before
            },
        })
    }

    /// Adds the version that follows those of `key`, unless someone else has added it.
    async fn add_version(&self, key: &KeyVersions, note: &str) -> Result<u32, TransitError> {
        let name = &key.name;
        let loss = self.last_loss(name).await?;
        let version = key.next_version(loss.revision, loss.lost_before);
        let version = version.ok_or_else(|| {
            TransitError::NotPossible(format!("{name} has no version left; use another key"))
        })?;
        let options = SecretPutOptions {
            expected: Some(Expected::Absent),
            note: note.to_owned(),
            ..SecretPutOptions::default()
        };
        let secrets = self.0.secrets();
        let added = secrets.put_with(name.version_key(version), new_secret(), options);
        match added.await {
            Ok(_) => Ok(version),
            Err(WriteError::Conflict { .. }) => Err(TransitError::Changed(name.clone())),
            Err(error) => Err(error.into()),
        }
    }

    async fn destroy_version(
        &self,
        name: &TransitName,
        version: u32,
        note: &str,
        intent: v1::Intent,
    ) -> Result<(), TransitError> {
        let options = DestroyOptions {
            note: note.to_owned(),
            ..DestroyOptions::default()
        };
        self.0
            .secrets()
            .destroy_with(name.version_key(version), options, intent)
            .await?;
        Ok(())
    }
}

fn new_secret() -> Secret {
    Secret::from(SymmetricKey::generate(&mut OsRandom).expose().to_vec())
}
