//! The files of a certificate. Nothing is rendered unless the certificate is valid and its key belongs to it. An
//! encryption certificate decrypts also after its end.

mod versions;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::SystemTime,
};

use holdfast_client::{
    Value,
    certificates::{
        CertificateChain, CertificateError, CertificateFile, CertificateName, CertificatePart,
        KeyedCertificate, keystore,
    },
};
use holdfast_os::guarded_fs;
use zeroize::Zeroizing;

use self::versions::Versions;
use super::{Content, SecretMode, placeholder};
use crate::{
    certificate::CertificateSummary,
    settings::{CertificateOutput, CertificateSource, FileSettings, PasswordSource},
    values::{Item, Values},
};

/// The certificate of a set, checked.
pub(crate) struct CertificateContent {
    name: CertificateName,
    material: Material,
    /// The certificate of the service, or the valid one to trust that expires first.
    pub(crate) summary: CertificateSummary,
    password: Option<Zeroizing<String>>,
    /// The key of the password, if it is a secret of the cluster.
    password_key: Option<String>,
    /// For an encryption certificate.
    versions: Option<Versions>,
    /// For certificates to trust, PEM.
    revocations: Option<String>,
}

enum Material {
    Keyed(KeyedCertificate),
    /// Certificates to trust, each on its own.
    Trusted(Vec<CertificateChain>),
}

/// Why the files of a certificate cannot be made. Contains no secrets.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CertificateProblem {
    #[error(
        "the certificate {name} is not in the cluster; create it with `kvctl certificate issue {name}` or `import`"
    )]
    Missing { name: CertificateName },
    #[error(
        "the certificate {name} has no private key in the cluster; store it with `kvctl secret put {key} \
         --file FILE`"
    )]
    MissingKey { name: CertificateName, key: String },
    #[error(
        "{0} is a secret, but a certificate is public; store it with `kvctl put {0} --replace-secret --file FILE`"
    )]
    CertificateIsSecret(String),
    #[error("{0} is not a secret; store it with `kvctl secret put {0} --file FILE`")]
    NotSecret(String),
    #[error(
        "the password {0} is not a secret in the cluster; store it with `kvctl secret put {0}`"
    )]
    Password(String),
    #[error("cannot read the password file {}: {source}; create it, readable for the agent", path.display())]
    PasswordFile {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error(
        "the password for the PKCS#12 file is empty; use at least 6 characters, which Java requires"
    )]
    EmptyPassword,
    #[error(
        "not every version of the encryption certificate {0} can be read, so some data may not be decrypted; the agent \
         needs a server and the rule read,reveal:certificates/{0}/"
    )]
    Incomplete(CertificateName),
    #[error(
        "{0} is not for encryption any more, but its files have a key that the cluster has lost, so they stay; see the \
         finding key-lost in `kvctl check`"
    )]
    HasLostKeys(CertificateName),
    #[error("the secret {key} is not available: {why}")]
    Unavailable { key: String, why: String },
    #[error("{key}: {source}")]
    Refused {
        key: String,
        source: CertificateError,
    },
}

impl CertificateContent {
    /// Reads and checks the certificate, its key and the password.
    pub(crate) fn read(
        source: &CertificateSource,
        values: &Values,
        installed: Option<&CertificateSummary>,
        now: SystemTime,
    ) -> Result<Self, CertificateProblem> {
        let name = &source.name;
        let key_of = |part| name.key(part).to_string();
        let (certificate, key) = (
            key_of(CertificatePart::Certificate),
            key_of(CertificatePart::Key),
        );
        let pem = match item(values, &certificate) {
            Some(Item::Plaintext(entry)) => entry.value.as_ref().and_then(bytes),
            Some(_) => return Err(CertificateProblem::CertificateIsSecret(certificate)),
            None => None,
        };
        let Some(pem) = pem else {
            return Err(CertificateProblem::Missing { name: name.clone() });
        };
        if source.trust {
            let lists = values
                .plain(&key_of(CertificatePart::Revocations))
                .ok()
                .flatten();
            let revocations = lists.and_then(Value::as_str).map(str::to_owned);
            return Ok(Self {
                revocations,
                ..Self::trusted(name, pem, now)?
            });
        }
        let private_key = match item(values, &key) {
            Some(Item::Revealed(secret)) => secret.secret().expose(),
            Some(Item::Refused(why)) => {
                return Err(CertificateProblem::Unavailable {
                    key,
                    why: why.clone(),
                });
            }
            Some(_) => return Err(CertificateProblem::NotSecret(key)),
            None => {
                return Err(CertificateProblem::MissingKey {
                    name: name.clone(),
                    key,
                });
            }
        };
        let versions = Versions::read(name, values, installed);
        if versions.is_none() && !values.lost_keys.is_empty() {
            return Err(CertificateProblem::HasLostKeys(name.clone()));
        }
        let mut content = Self::keyed(name, pem, private_key, versions.is_none().then_some(now))?;
        if let Some(versions) = versions {
            let others = versions
                .others
                .iter()
                .map(|(_, one)| one.chain().info().fingerprint.clone());
            let mut decrypts: Vec<String> = others
                .filter(|one| *one != content.summary.fingerprint)
                .collect();
            decrypts.insert(
                decrypts.len().saturating_sub(versions.has_next.into()),
                content.summary.fingerprint.clone(),
            );
            content.summary.decrypts = decrypts;
            // Only a retirement removes a key from this node.
            if versions.is_incomplete
                && installed.is_some_and(|installed| installed.decrypts_more_than(&content.summary))
            {
                return Err(CertificateProblem::Incomplete(name.clone()));
            }
            content.versions = Some(versions);
        }
        if let Some(source) = &source.password {
            content.password = Some(password(source, values)?);
            if let PasswordSource::Key(key) = source {
                content.password_key = Some(key.clone());
            }
        }
        Ok(content)
    }

    /// What is wrong although the files can be made.
    pub(crate) fn shortcoming(&self) -> Option<CertificateProblem> {
        let is_incomplete = self.versions.as_ref()?.is_incomplete;
        is_incomplete.then(|| CertificateProblem::Incomplete(self.name.clone()))
    }

    /// The files that depend on what the cluster has, not on the settings.
    pub(crate) fn further_files(&self, source: &CertificateSource) -> Vec<FileSettings> {
        let file = |output| FileSettings::of_certificate(output, source.key_mode);
        let versions = self
            .summary
            .decrypts
            .iter()
            .enumerate()
            .filter(|_| source.has_pem)
            .map(|(place, fingerprint)| {
                let mut file = file(CertificateOutput::Version(place));
                file.path.push(format!("{fingerprint}.pem"));
                file
            });
        versions
            .chain(
                self.revocations
                    .as_ref()
                    .map(|_| file(CertificateOutput::Revocations)),
            )
            .collect()
    }

    /// The versions that are not in use, with the secrets that hold their keys.
    fn others(&self) -> impl Iterator<Item = &(String, KeyedCertificate)> {
        let all = self.versions.iter().flat_map(|versions| &versions.others);
        all.filter(|(_, one)| one.chain().info().fingerprint != self.summary.fingerprint)
    }

    /// Checks a certificate with its private key, and that it is valid at `now`.
    fn keyed(
        name: &CertificateName,
        pem: &[u8],
        private_key: &[u8],
        now: Option<SystemTime>,
    ) -> Result<Self, CertificateProblem> {
        let chain = CertificateChain::from_pem(pem).and_then(|chain| {
            now.map(|now| chain.check(now)).transpose()?;
            Ok(chain)
        });
        let chain = chain.map_err(refused(name, CertificatePart::Certificate))?;
        let private_key = CertificateFile::read(private_key, None).and_then(|file| file.into_key());
        let keyed = private_key.and_then(|key| KeyedCertificate::new(chain, key));
        let keyed = keyed.map_err(refused(name, CertificatePart::Key))?;
        let issuers = keyed.chain().certificates()[1..]
            .iter()
            .flat_map(|one| CertificateChain::new(vec![one.clone()], None));
        let mut summary = CertificateSummary::of(keyed.chain().info());
        summary.intermediates = issuers
            .filter(|one| !one.is_self_signed())
            .map(|one| one.info().fingerprint.clone())
            .collect();
        Ok(Self {
            name: name.clone(),
            summary,
            material: Material::Keyed(keyed),
            password: None,
            password_key: None,
            versions: None,
            revocations: None,
        })
    }

    /// Checks certificates to trust. Expired ones harm nobody as long as another one is valid.
    fn trusted(
        name: &CertificateName,
        pem: &[u8],
        now: SystemTime,
    ) -> Result<Self, CertificateProblem> {
        let refused = |source| refused(name, CertificatePart::Certificate)(source);
        let certificates = CertificateFile::read(pem, None)
            .map_err(refused)?
            .certificates;
        let all: Result<Vec<_>, _> = certificates
            .into_iter()
            .map(|one| CertificateChain::new(vec![one], None))
            .collect();
        let all = all.map_err(refused)?;
        let is_valid = |one: &&CertificateChain| one.check(now).is_ok();
        let valid = all.iter().filter(is_valid).map(CertificateChain::info);
        let Some(first) = valid.min_by_key(|info| info.not_after) else {
            let problem = all.first().and_then(|one| one.check(now).err());
            return Err(refused(problem.unwrap_or(CertificateError::NoCertificate)));
        };
        Ok(Self {
            name: name.clone(),
            summary: CertificateSummary::of(first),
            material: Material::Trusted(all),
            password: None,
            password_key: None,
            versions: None,
            revocations: None,
        })
    }

    /// The content of a file.
    pub(crate) fn render(
        &self,
        output: CertificateOutput,
        mode: SecretMode,
    ) -> Result<Content, CertificateProblem> {
        let keyed = match &self.material {
            Material::Keyed(keyed) => keyed,
            Material::Trusted(_) if output == CertificateOutput::Revocations => {
                return Ok(public(self.revocations.clone().unwrap_or_default()));
            }
            Material::Trusted(all) => {
                return Ok(public(all.iter().map(CertificateChain::to_pem).collect()));
            }
        };
        let other = self.others().find(|(_, one)| {
            matches!(output, CertificateOutput::Version(place) if self.summary.decrypts[place] == one.chain().info().fingerprint)
        });
        let (private_key, keyed) = match other {
            Some((secret, other)) => (secret.clone(), other),
            None => (self.name.key(CertificatePart::Key).to_string(), keyed),
        };
        // The service's certificate first.
        let pem = keyed.chain().to_pem();
        let end = pem.find(END).map_or(pem.len(), |at| at + END.len());
        let (leaf, chain) = pem.split_at(end);
        let key = match mode {
            SecretMode::Reveal => Zeroizing::new(keyed.key().to_pem().expose().clone()),
            SecretMode::Redact => Zeroizing::new((placeholder(&private_key) + "\n").into_bytes()),
        };
        let mut content = Content {
            bytes: key,
            secrets: BTreeSet::from([private_key]),
            source_digest: None,
            warnings: Vec::new(),
        };
        match output {
            CertificateOutput::Leaf => return Ok(public(leaf.to_owned())),
            CertificateOutput::Chain => return Ok(public(chain.to_owned())),
            CertificateOutput::FullChain
            | CertificateOutput::Trust
            | CertificateOutput::Revocations => return Ok(public(pem)),
            CertificateOutput::Key => {}
            CertificateOutput::Combined | CertificateOutput::Version(_) => {
                content.bytes = joined(&content.bytes, pem.as_bytes())
            }
            CertificateOutput::Keystore => {
                content.secrets.extend(self.password_key.clone());
                content
                    .secrets
                    .extend(self.others().map(|(secret, _)| secret.clone()));
                match mode {
                    SecretMode::Reveal => {
                        let (bytes, source) = self.keystore(keyed)?;
                        (content.bytes, content.source_digest) = (bytes, Some(source));
                    }
                    SecretMode::Redact => {
                        content.bytes = joined(&content.bytes, pem.as_bytes());
                    }
                }
            }
        }
        Ok(content)
    }

    /// The PKCS#12 file and a hash of what it was made from, because its encryption is different each time.
    fn keystore(
        &self,
        keyed: &KeyedCertificate,
    ) -> Result<(Zeroizing<Vec<u8>>, String), CertificateProblem> {
        let password = self
            .password
            .as_ref()
            .map_or("", |password| password.as_str());
        let alias = self.name.as_str();
        let others: Vec<_> = self
            .others()
            .map(|(_, one)| (format!("{alias}-{}", one.chain().info().fingerprint), one))
            .collect();
        let entries: Vec<_> = [(alias, keyed)]
            .into_iter()
            .chain(others.iter().map(|(alias, one)| (alias.as_str(), *one)))
            .collect();
        let bytes = keystore::write_all(&entries, password, keystore::Encryption::Aes);
        let bytes = bytes.map_err(refused(&self.name, CertificatePart::Certificate))?;
        let mut source = blake3::Hasher::new();
        let certificates = keyed.chain().certificates().iter();
        let certificates = certificates.map(|certificate| certificate.as_ref());
        let own = [alias.as_bytes(), password.as_bytes(), keyed.key().pkcs8()];
        let others = others.iter().map(|(alias, _)| alias.as_bytes());
        for part in own.into_iter().chain(certificates).chain(others) {
            source.update(&(part.len() as u64).to_le_bytes());
            source.update(part);
        }
        let source = source.finalize().to_hex().to_string();
        Ok((Zeroizing::new(bytes), source))
    }
}

/// Reserved at once, so that no copy of a private key is left behind by growing.
fn joined(key: &[u8], certificates: &[u8]) -> Zeroizing<Vec<u8>> {
    let mut all = Zeroizing::new(Vec::with_capacity(key.len() + certificates.len()));
    all.extend_from_slice(key);
    all.extend_from_slice(certificates);
    all
}

/// The value of a key of the certificate, which is always in the set's prefixes.
fn item<'a>(values: &'a Values, key: &str) -> Option<&'a Item> {
    values.item(key).ok().flatten()
}

fn bytes(value: &Value) -> Option<&[u8]> {
    match value {
        Value::Text(text) => Some(text.as_bytes()),
        Value::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

fn refused(
    name: &CertificateName,
    part: CertificatePart,
) -> impl FnOnce(CertificateError) -> CertificateProblem {
    let key = name.key(part).to_string();
    move |source| CertificateProblem::Refused { key, source }
}

pub(crate) fn password(
    source: &PasswordSource,
    values: &Values,
) -> Result<Zeroizing<String>, CertificateProblem> {
    let key = match source {
        PasswordSource::File(path) => return password_in(path),
        PasswordSource::Key(key) => key,
    };
    if let Some(Item::Refused(why)) = item(values, key) {
        let (key, why) = (key.clone(), why.clone());
        return Err(CertificateProblem::Unavailable { key, why });
    }
    let secret = values.secret(key).ok();
    let text = secret.and_then(|secret| secret.text().ok());
    usable_password(text.ok_or_else(|| CertificateProblem::Password(key.clone()))?)
}

pub(crate) fn password_in(path: &Path) -> Result<Zeroizing<String>, CertificateProblem> {
    let text = guarded_fs::read_to_string(path).map(Zeroizing::new);
    usable_password(&text.map_err(|source| CertificateProblem::PasswordFile {
        path: path.to_owned(),
        source,
    })?)
}

fn usable_password(text: &str) -> Result<Zeroizing<String>, CertificateProblem> {
    // Editors end a file with a line break, and some begin it with a byte order mark.
    let password = text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(CertificateProblem::EmptyPassword);
    }
    Ok(Zeroizing::new(password.to_owned()))
}

fn public(text: String) -> Content {
    Content {
        bytes: Zeroizing::new(text.into_bytes()),
        secrets: BTreeSet::new(),
        source_digest: None,
        warnings: Vec::new(),
    }
}

const END: &str = "-----END CERTIFICATE-----\n";

#[cfg(test)]
mod tests;
