//! Keeps the versions of an encryption certificate installed that the cluster lacks and data may need.
//!
//! The agent cannot see when its service encrypts. So it marks the version in use whenever no majority confirms that version.

use std::path::{Path, PathBuf};

use holdfast_client::{
    Key, Report, Secret, Subject,
    certificates::{
        CertificateChain, CertificateName, CertificatePart, KeyedCertificate, keystore,
    },
    default_instance,
    internal::{HeldKey, HeldKeys, KeyMarks},
};
use holdfast_model::{lost_key::KeyId, report::ItemKind};
use holdfast_os::{Access, Owner, guarded_fs};

use super::Context;
use crate::{
    certificate::{OTHER_VERSIONS, is_for_encryption},
    install::{self, Original, Record},
    render,
    values::{Feed, Item, Values},
};

/// The versions that a set has had.
pub(super) struct HeldVersions {
    context: Context,
    /// `None` unless the set has or had an encryption certificate.
    keys: Option<HeldKeys>,
    /// Whether the installed files have a key that has turned out to be retired.
    pub(super) has_retired: bool,
    /// How many were lost at the last [`Self::take_change`].
    lost_before: usize,
    /// The version for which the service encrypts.
    in_use: Option<KeyId>,
    has_announced: bool,
}

/// An installed keystore that has another password than the present one.
struct LockedKeystore {
    path: PathBuf,
    content: Vec<u8>,
}

impl HeldVersions {
    pub(super) fn new(context: Context) -> Self {
        Self {
            context,
            keys: None,
            has_retired: false,
            lost_before: 0,
            in_use: None,
            has_announced: false,
        }
    }

    pub(super) fn take_change(&mut self) -> bool {
        let lost = self.lost().len();
        std::mem::replace(&mut self.lost_before, lost) != lost
    }

    /// Remembers the versions in the values, and adds those that are absent but not retired.
    pub(super) async fn add_lost(
        &mut self,
        feed: &Feed,
        record: &Record,
        mut values: Values,
    ) -> Values {
        let Some(source) = self
            .context
            .settings
            .certificate
            .as_ref()
            .filter(|it| !it.trust)
        else {
            return values;
        };
        let name = source.name.clone();
        let settings = values.plain(&name.key(CertificatePart::Settings).to_string());
        let is_encryption = settings.is_ok_and(|it| it.is_some_and(is_for_encryption));
        if self.keys.is_none() {
            self.keys = self.open(&name, record, &values, is_encryption).await;
            if let Some((keys, id)) = self.keys.as_ref().zip(overtaken(&name, record, &values)) {
                mark(keys.marks(), &id).await;
            }
        }
        self.in_use = in_use(&name, &values).filter(|_| is_encryption);
        if let Some(keys) = &mut self.keys {
            let current = is_encryption.then(|| versions(&name, &values));
            keys.remember(current.unwrap_or_default()).await;
            if let Some(id) = self.in_use.as_ref().filter(|_| !values.is_confirmed) {
                mark(keys.marks(), id).await;
            }
        }
        self.review(feed).await;
        values.lost_keys = self.lost();
        values
    }

    /// Tells the cluster of this set before it first installs an encryption key.
    pub(super) async fn announce(&mut self, record: &Record) {
        if self.in_use.is_some() && record.installed.is_none() && !self.has_announced {
            self.has_announced = true;
            let Context {
                settings,
                mirrors,
                place,
                ..
            } = &self.context;
            let prefix = settings.prefixes.first().map_or("", String::as_str);
            let subject = Subject::set(settings.name.to_string(), prefix);
            let reporter = mirrors
                .client()
                .reporter(default_instance(place.node_name()));
            let mut report = Report::applied(subject, 0);
            report.items.push(ItemKind::Decrypts.into());
            reporter.announce(report).await;
        }
    }

    /// Returns whether a version has turned out to be retired.
    pub(super) async fn review(&mut self, feed: &Feed) -> bool {
        let Some(keys) = &mut self.keys else {
            return false;
        };
        if let Some(id) = &self.in_use {
            update_mark(keys.marks(), id, feed).await;
        }
        let can_ask = !feed.is_offline() && feed.problem().is_none();
        let has_retired = Box::pin(keys.review(can_ask)).await;
        self.has_retired |= has_retired;
        has_retired
    }

    pub(super) fn lost(&self) -> Vec<HeldKey> {
        self.keys.iter().flat_map(HeldKeys::absent).collect()
    }

    /// `None` unless the set has or had an encryption certificate.
    async fn open(
        &self,
        name: &CertificateName,
        record: &Record,
        values: &Values,
        is_encryption: bool,
    ) -> Option<HeldKeys> {
        let installed = self.installed_versions(record, values, is_encryption)?;
        if !is_encryption && installed.as_ref().is_ok_and(Vec::is_empty) {
            return None;
        }
        let set = self.context.settings.name.as_str();
        let mut keys = self.context.mirrors.held_keys(set, name).await;
        // After an upgrade, or with a new identity or state folder, only the installed files have the versions.
        match installed {
            Ok(installed) if keys.is_new() && !installed.is_empty() => {
                let held = installed.iter().map(|pair| held_key(name, pair));
                keys.remember(held.collect()).await;
            }
            Err(LockedKeystore { path, content }) if keys.is_new() => {
                let owner = Owner::current();
                let mode = 0o600;
                let original = Original::new(path, Access { owner, mode });
                if let Err(error) = self.context.copies.keep(&original, &content, true) {
                    tracing::error!("{error}");
                }
            }
            _ => {}
        }
        Some(keys)
    }

    /// `None` while the password of the keystore is missing, so that nothing is installed either.
    fn installed_versions(
        &self,
        record: &Record,
        values: &Values,
        is_encryption: bool,
    ) -> Option<Result<Vec<KeyedCertificate>, LockedKeystore>> {
        let folder = install::current_folder(&self.context.settings)?;
        if let Ok(files) = folder.join("keys").read_dir() {
            let versions = files.flatten().filter_map(|it| read_version(&it.path()));
            return Some(Ok(versions.collect()));
        }
        // The record is lost with the state folder.
        let recorded = record.installed.as_ref();
        let recorded = recorded.and_then(|it| it.certificate.as_ref());
        let was_encryption = recorded.map(|it| !it.decrypts.is_empty());
        let source = self
            .context
            .settings
            .certificate
            .as_ref()?
            .password
            .as_ref();
        let path = folder.join("keystore.p12");
        let (Some(source), Ok(content), None | Some(true)) =
            (source, guarded_fs::read(&path), was_encryption)
        else {
            return Some(Ok(Vec::new()));
        };
        let is_encryption = was_encryption.unwrap_or(is_encryption);
        let password = render::password(source, values).ok()?;
        Some(match keystore::read_all(&content, &password) {
            Some(versions) if is_encryption || versions.len() > 1 => Ok(versions),
            None if is_encryption => Err(LockedKeystore { path, content }),
            _ => Ok(Vec::new()),
        })
    }

    /// Names the copy of a keystore that did not open.
    pub(super) fn note(&self) -> Option<String> {
        (self.keys.is_some() && self.context.copies.conflicts() > 0).then(|| {
            "a replaced keystore has another password, and may have the last copy of an encryption key; `kvagent copies` on this \
             node restores it, or removes it if no key was lost"
                .to_owned()
        })
    }
}

/// The agent cannot keep its service from encrypting. If the mark ends with the process, [`overtaken`] sets it again.
async fn mark(marks: &KeyMarks, id: &KeyId) {
    let is_new = !marks.all().await.contains(id);
    if let Err(error) = marks.set(id).await
        && is_new
    {
        tracing::warn!("{error}");
    }
}

async fn update_mark(marks: &KeyMarks, id: &KeyId, feed: &Feed) {
    if !feed.is_confirmed() {
        mark(marks, id).await;
    } else if let KeyId::Certificate(name, _) = id
        && marks.all().await.contains(id)
        && let Ok(values) = feed.values().await
        && in_use(name, &values).as_ref() == Some(id)
    {
        marks.clear(id).await;
    }
}

fn in_use(name: &CertificateName, values: &Values) -> Option<KeyId> {
    version_at(name, &name.key(CertificatePart::Certificate), values)
}

/// The installed version, if the cluster has replaced and removed it while the agent was stopped. Its service may have run.
fn overtaken(name: &CertificateName, record: &Record, values: &Values) -> Option<KeyId> {
    let installed = &record.installed.as_ref()?.certificate.as_ref()?.fingerprint;
    let id = KeyId::Certificate(name.clone(), installed.clone());
    let kept = version_at(
        name,
        &name.previous(installed, CertificatePart::Certificate),
        values,
    );
    (in_use(name, values)? != id && kept.is_none()).then_some(id)
}

fn version_at(name: &CertificateName, key: &Key, values: &Values) -> Option<KeyId> {
    let pem = values.plain(key.as_str()?).ok()??;
    let chain = CertificateChain::first_in(pem.as_str()?.as_bytes()).ok()?;
    Some(KeyId::Certificate(
        name.clone(),
        chain.info().fingerprint.clone(),
    ))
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
fn read_version(file: &Path) -> Option<KeyedCertificate> {
    let pem = Secret::from(guarded_fs::read(file).ok()?);
    let pair = KeyedCertificate::from_pem(pem.expose(), pem.expose()).ok()?;
    let name = format!("{}.pem", pair.chain().info().fingerprint);
    file.ends_with(name).then_some(pair)
}

fn held_key(name: &CertificateName, pair: &KeyedCertificate) -> HeldKey {
    let id = KeyId::Certificate(name.clone(), pair.chain().info().fingerprint.clone());
    HeldKey::new(&id, None, pair.chain().to_pem().into(), pair.key().to_pem())
}
