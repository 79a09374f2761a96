//! What a program does before its start if one, most or all replicas have lost their folders.

use std::{path::PathBuf, time::SystemTime};

use holdfast_kernel::{
    dir::{Maker, NodeDir, UnfinishedDir},
    listed::{
        Founding,
        greeting::{self, Stage},
    },
};

use super::{Embedded, EmbeddedError, newcomer};
use crate::{
    backup::Trust,
    recover::{RecoverError, Recovery},
    restore::{Holder, RestoreOptions, restore_into},
};

impl Embedded {
    /// Gives a replica that has lost its folder a new one: the cluster removes the member at this address, and admits a new
    /// member. Needs [`Embedded::cluster`], and waits for a majority of the others. Does nothing if the folder has a replica.
    ///
    /// The lost folder never starts again. That is why [`Embedded::start`] does not do this by itself: the disk may only be
    /// unmounted.
    pub async fn replace(&self) -> Result<(), EmbeddedError> {
        let list = self
            .list()?
            .filter(|list| list.founding == Founding::Unanimous);
        let list = list.ok_or(EmbeddedError::NoList)?;
        if self.open()?.is_none() {
            newcomer::arrive(self, &list, Stage::Replacing).await?;
        }
        Ok(())
    }

    /// Examines this replica, which must be stopped, after most of the others were lost for good. See [`crate::recover`].
    pub async fn recover(&self) -> Result<Recovery, RecoverError> {
        let mut dir = NodeDir::open_to_recover(&self.dir)?;
        dir.unlock_with(self.unlock());
        Recovery::examine(dir).await
    }

    /// Fills the empty folder of this replica from a backup, after all replicas were lost. [`Embedded::recovery_secret`] opens
    /// the backup. Call it on one replica; the others join when they start.
    ///
    /// The cluster gets a new id and CA, as with [`crate::restore`]. Refused while a listed replica serves a cluster.
    pub async fn restore(&self, backup: impl Into<PathBuf>) -> Result<(), EmbeddedError> {
        let options = RestoreOptions {
            from: backup.into(),
            dir: self.dir.clone(),
            name: self.node_name()?,
            listen: self.listen_address(),
            advertise: self.advertise.clone(),
            http: None,
            etcd: self.etcd.clone(),
            trust: Trust::AsItSays,
            holder: self.recovery_key()?.map(Holder::Recovery),
            key_protector: self.key_protector(),
            unlock: self.unlock(),
        };
        if let Some(list) = self.list()? {
            let mut answers = greeting::ask_others(&list).await.into_iter();
            if let Some((address, _)) = answers.find(|(_, answer)| answer.cluster().is_some()) {
                return Err(EmbeddedError::ClusterRuns(address));
            }
        }
        let restoring = tokio::task::spawn_blocking(move || {
            let folder = || {
                UnfinishedDir::start_over(&options.dir, Maker::Restore)?;
                Ok(options.dir.clone())
            };
            restore_into(&options, None, folder, SystemTime::now()).map(drop)
        });
        let restored = restoring.await;
        Ok(restored.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))?)
    }
}
