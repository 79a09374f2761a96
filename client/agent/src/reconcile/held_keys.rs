//! Keeps the versions of an encryption certificate installed that the cluster has lost.

use std::path::{Path, PathBuf};

use holdfast_client::{
    Secret,
    certificates::{CertificateChain, CertificateName, CertificatePart, KeyedCertificate},
    guarded_fs,
    last_good::{HeldKey, HeldKeys},
};
use holdfast_model::lost_key::KeyId;

use super::Reconciler;
use crate::{
    certificate::{OTHER_VERSIONS, is_for_encryption},
    install,
    values::{Feed, Item, Values},
};

impl Reconciler {
    /// Remembers the versions in the values, and adds those that are absent but not retired.
    pub(super) async fn with_lost_keys(&mut self, feed: &Feed, mut values: Values) -> Values {
        let Some(source) = self.settings.certificate.as_ref().filter(|it| !it.trust) else {
            return values;
        };
        let name = source.name.clone();
        let settings = values.plain(&name.key(CertificatePart::Settings).to_string());
        let is_encryption = settings.is_ok_and(|it| it.is_some_and(is_for_encryption));
        if self.held_keys.is_none() && (is_encryption || self.installed_keys().is_some()) {
            self.held_keys = Some(self.open_held_keys(&name).await);
        }
        if let Some(keys) = &mut self.held_keys {
            let current = is_encryption.then(|| versions(&name, &values));
            keys.remember(current.unwrap_or_default()).await;
        }
        self.review_keys(feed).await;
        values.lost_keys = self.lost_keys();
        values
    }

    /// Returns whether a version has turned out to be retired.
    pub(super) async fn review_keys(&mut self, feed: &Feed) -> bool {
        let Some(keys) = &mut self.held_keys else {
            return false;
        };
        Box::pin(keys.review(!feed.is_offline() && feed.problem().is_none())).await
    }

    pub(super) fn lost_keys(&self) -> Vec<HeldKey> {
        self.held_keys.iter().flat_map(HeldKeys::absent).collect()
    }

    /// After an upgrade, or with a new identity or state folder, only the installed files have the versions.
    async fn open_held_keys(&self, name: &CertificateName) -> HeldKeys {
        let mut keys = self
            .mirrors
            .held_keys(&format!("{}\0{name}", self.settings.name))
            .await;
        if keys.is_new()
            && let Some(folder) = self.installed_keys()
        {
            let files = folder.read_dir().into_iter().flatten().flatten();
            let installed: Vec<_> = files
                .filter_map(|file| read_installed(&file.path(), name))
                .collect();
            keys.remember(installed).await;
        }
        keys
    }

    /// The folder of the installed versions. The record does not tell, because it is lost with the state folder.
    fn installed_keys(&self) -> Option<PathBuf> {
        let folder = install::current_folder(&self.settings)?.join("keys");
        folder.is_dir().then_some(folder)
    }
}

/// The versions whose private keys the values have.
fn versions(name: &CertificateName, values: &Values) -> Vec<HeldKey> {
    let held = |item: &Item| {
        let Item::Revealed(key) = item else {
            return None;
        };
        let folder = key.entry().key.as_str()?.strip_suffix("key")?;
        let pem = values.plain(&format!("{folder}certificate")).ok()??;
        let chain = CertificateChain::first_in(pem.as_str()?.as_bytes()).ok()?;
        let id = KeyId::Certificate(name.clone(), chain.info().fingerprint.clone());
        Some(HeldKey::new(
            &id,
            Some(key.entry()),
            pem.clone(),
            key.secret().clone(),
        ))
    };
    let in_use = values.item(&name.key(CertificatePart::Key).to_string());
    let folders = OTHER_VERSIONS.map(|folder| format!("{}{folder}", name.prefix()));
    let others = folders.iter().flat_map(|it| values.under(it)).flatten();
    let items = others.map(|(_, item)| item).chain(in_use.ok().flatten());
    items.filter_map(held).collect()
}

/// `None` unless the file has the version that it is named after.
fn read_installed(file: &Path, name: &CertificateName) -> Option<HeldKey> {
    let pem = Secret::from(guarded_fs::read(file).ok()?);
    let pair = KeyedCertificate::from_pem(pem.expose(), pem.expose()).ok()?;
    let fingerprint = &pair.chain().info().fingerprint;
    let id = KeyId::Certificate(name.clone(), fingerprint.clone());
    file.ends_with(format!("{fingerprint}.pem"))
        .then(|| HeldKey::new(&id, None, pair.chain().to_pem().into(), pair.key().to_pem()))
}
