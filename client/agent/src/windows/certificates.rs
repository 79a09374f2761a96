//! Keeps the machine's certificate stores in step with the files of a certificate.
//!
//! The personal store has the certificates of all versions in the set's folder, so a binding to the previous one works until the hook
//! has changed it. A retired key leaves the store with its files. Trusted CAs are those of the version in use only.
//!
//! Invariant: the agent deletes only what it has added. It notes that in a file beside the versions before it adds anything.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use holdfast_client::{
    Secret,
    certificates::{CertificateChain, CertificateFile, KeyedCertificate, keystore},
};
use holdfast_os::{
    Directory, Owner,
    certificate_store::{self, NewKey, Store, thumbprint},
    guarded_fs, replace_file,
};
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};

use crate::{
    install,
    reconcile::hook::HookContext,
    settings::{SetSettings, Target},
};

/// A set whose certificates go into a store.
struct Stored<'a> {
    set: &'a SetSettings,
    folder: &'a Path,
    store: Store,
}

/// A certificate that belongs in the store.
struct Wanted {
    thumbprint: String,
    certificate: Vec<u8>,
    /// Unless it is one to trust.
    keyed: Option<KeyedCertificate>,
}

/// Adds the certificates of a version before that is put to use.
pub(crate) async fn add(set: &Arc<SetSettings>, version: Option<PathBuf>) -> Result<(), String> {
    let set = Arc::clone(set);
    let adding = tokio::task::spawn_blocking(move || match Stored::of(&set).zip(version) {
        Some((stored, version)) => stored.add(&version),
        None => Ok(()),
    });
    let added = adding.await.map_err(io::Error::other).flatten();
    added.map_err(|error| format!("could not add the certificate to the machine's store: {error}"))
}

/// Deletes what no version has any more. After a failure, the next inspection finds it.
pub(crate) fn remove_unused(set: &SetSettings) {
    if let Some(Err(error)) = Stored::of(set).map(|it| it.remove_unused()) {
        tracing::warn!(set = %set.name, %error, "cannot delete an old certificate from the machine's store");
    }
}

/// How the stores differ from the version in use.
pub(crate) fn drift(set: &SetSettings, version: &Path) -> Vec<String> {
    let found = Stored::of(set).map_or(Ok(Vec::new()), |it| it.drift(version));
    found.unwrap_or_else(|error| vec![format!("the machine's store cannot be compared: {error}")])
}

/// Adds `HOLDFAST_THUMBPRINT`, by which Windows names the certificate.
pub(crate) fn with_thumbprint(set: &SetSettings, mut context: HookContext) -> HookContext {
    let find = || {
        let folder = context
            .folder
            .as_ref()
            .filter(|_| set.certificate.is_some())?;
        let chain =
            CertificateChain::first_in(&guarded_fs::read(folder.join("certificate.pem")).ok()?)
                .ok()?;
        thumbprint(chain.certificates().first()?).ok()
    };
    let variable = find().map(|it| ("HOLDFAST_THUMBPRINT".to_owned(), it));
    context.variables.extend(variable);
    context
}

impl<'a> Stored<'a> {
    fn of(set: &'a SetSettings) -> Option<Self> {
        let (Some(source), Target::Folder(folder)) = (&set.certificate, set.target()) else {
            return None;
        };
        let store = if source.trust {
            Store::Root
        } else {
            Store::Personal
        };
        source.store.then_some(Self { set, folder, store })
    }

    fn add(&self, version: &Path) -> io::Result<()> {
        for Wanted {
            thumbprint,
            certificate,
            keyed,
        } in self.wanted(version)?
        {
            let is_there = match &keyed {
                Some(_) => certificate_store::has_key(&thumbprint)?,
                None => self.store.contains(&thumbprint)?,
            };
            if !is_there {
                self.save_added(
                    &self
                        .added()?
                        .into_iter()
                        .chain([thumbprint.clone()])
                        .collect(),
                )?;
                match &keyed {
                    Some(keyed) => import(keyed, &certificate, self.owner()?)?,
                    None => self.store.insert(&certificate)?,
                }
            }
            if let Some(keyed) = &keyed {
                if !certificate_store::is_usable(&thumbprint, self.owner()?)? {
                    certificate_store::grant(&thumbprint, self.owner()?)?;
                }
                issuers(keyed).try_for_each(|issuer| Store::Intermediate.insert(issuer))?;
            }
        }
        Ok(())
    }

    fn remove_unused(&self) -> io::Result<()> {
        let mut added = self.added()?;
        for thumbprint in self.unused()? {
            self.store.remove(&thumbprint)?;
            added.remove(&thumbprint);
            self.save_added(&added)?;
        }
        Ok(())
    }

    fn drift(&self, version: &Path) -> io::Result<Vec<String>> {
        let mut found = Vec::new();
        for Wanted {
            thumbprint: name,
            keyed,
            ..
        } in self.wanted(version)?
        {
            let mut is_whole = match keyed {
                Some(_) => certificate_store::is_usable(&name, self.owner()?)?,
                None => self.store.contains(&name)?,
            };
            for issuer in keyed.iter().flat_map(issuers) {
                is_whole &= Store::Intermediate.contains(&thumbprint(issuer)?)?;
            }
            if !is_whole {
                found.push(format!(
                    "the machine's store lacks {name}, its chain, or access to its key"
                ));
            }
        }
        found.extend(
            self.unused()?
                .iter()
                .map(|name| format!("the machine's store still has {name}")),
        );
        Ok(found)
    }

    fn unused(&self) -> io::Result<BTreeSet<String>> {
        let mut versions = install::version_folders(self.folder).map_err(io::Error::other)?;
        if self.store == Store::Root {
            versions = Vec::from_iter(install::current_folder(self.set).filter(|it| it.exists()));
        }
        let mut unused = self.added()?;
        for version in versions {
            match self.wanted(&version) {
                Ok(all) => unused.retain(|it| all.iter().all(|wanted| wanted.thumbprint != *it)),
                // What it had is unknown, and later installations delete it.
                Err(_) => unused.clear(),
            }
        }
        Ok(unused)
    }

    fn wanted(&self, version: &Path) -> io::Result<Vec<Wanted>> {
        let read = |file: PathBuf| guarded_fs::read(file).map(Secret::from);
        let wanted = |certificate: &[u8], keyed| {
            Ok(Wanted {
                thumbprint: thumbprint(certificate)?,
                certificate: certificate.to_vec(),
                keyed,
            })
        };
        if self.store == Store::Root {
            let file = CertificateFile::read(read(version.join("ca.pem"))?.expose(), None);
            return file
                .map_err(io::Error::other)?
                .certificates
                .iter()
                .map(|it| wanted(it, None))
                .collect();
        }
        // Those of an encryption certificate include the one in use.
        let files = version.join("keys").read_dir().into_iter().flatten();
        let mut pairs = files
            .map(|file| file.map(|it| (it.path(), it.path())))
            .collect::<io::Result<Vec<_>>>()?;
        if pairs.is_empty() {
            pairs.push((version.join("fullchain.pem"), version.join("key.pem")));
        }
        let keyed = |(chain, key)| {
            let keyed = KeyedCertificate::from_pem(read(chain)?.expose(), read(key)?.expose())
                .map_err(io::Error::other)?;
            wanted(&keyed.chain().certificates()[0].clone(), Some(keyed))
        };
        pairs.into_iter().map(keyed).collect()
    }

    fn owner(&self) -> io::Result<Owner> {
        Owner::resolve(self.set.owner.as_deref(), self.set.group.as_deref())
            .map_err(io::Error::other)
    }

    fn added(&self) -> io::Result<BTreeSet<String>> {
        let found = Directory::open(self.folder).and_then(|it| it.read(self.added_file()));
        // The owner of the set may write there, and must not choose what is deleted.
        let own = found
            .map_err(io::Error::other)?
            .filter(|(entry, _)| !entry.is_foreign(None));
        let text = own.map(|(_, text)| text).unwrap_or_default();
        Ok(String::from_utf8_lossy(&text)
            .lines()
            .map(str::to_owned)
            .collect())
    }

    fn save_added(&self, added: &BTreeSet<String>) -> io::Result<()> {
        let lines = String::from_iter(added.iter().map(|it| format!("{it}\n")));
        replace_file(self.folder.join(self.added_file()), lines.as_bytes(), 0o644)
    }

    fn added_file(&self) -> String {
        format!(".added-to-{:?}", self.store)
    }
}

fn issuers(keyed: &KeyedCertificate) -> impl Iterator<Item = &[u8]> {
    keyed.chain().certificates()[1..].iter().map(AsRef::as_ref)
}

fn import(keyed: &KeyedCertificate, certificate: &[u8], owner: Owner) -> io::Result<()> {
    let name = &format!(
        "holdfast-{:016x}",
        getrandom::u64().map_err(io::Error::other)?
    );
    let info = PrivateKeyInfoRef::try_from(keyed.key().pkcs8())
        .map_err(|it| io::Error::other(it.to_string()))?;
    if info.algorithm.oid == RSA {
        return certificate_store::import(
            certificate,
            NewKey::Rsa(info.private_key.as_bytes()),
            name,
            owner,
        );
    }
    // The file stays in memory, so its password protects nothing. Windows Server 2016 reads no AES.
    let file = keystore::write_all(&[(name, keyed)], name, keystore::Encryption::Legacy);
    let file = Secret::from(file.map_err(io::Error::other)?);
    certificate_store::import(
        certificate,
        NewKey::Pkcs12(file.expose(), name),
        name,
        owner,
    )
    .map_err(|error| {
        io::Error::other(format!(
            "{error}; if this system cannot store such a key, issue the certificate with an RSA key"
        ))
    })
}

const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
