//! Builds the contents of a set and checks them against the guard.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::SystemTime};

use holdfast_os::{Access, Owner, UnknownOwner};
use zeroize::Zeroizing;

use super::{Installed, access, app::AppFiles, diff, record::InstalledFile};
use crate::{
    certificate::CertificateSummary,
    error::chain,
    render::{self, CertificateContent, CertificateProblem, Content, RenderError, SecretMode},
    settings::{FileFormat, FileSettings, SetSettings},
    values::Values,
};

/// The files of a set at one revision. Contents are wiped when dropped.
pub(crate) struct DesiredSet {
    pub(crate) files: Vec<DesiredFile>,
    pub(crate) revision: u64,
    /// Number of keys from which the set was built.
    pub(crate) keys: usize,
    /// Hash of all paths, owners, modes and contents.
    pub(crate) digest: String,
    /// For a set with a certificate.
    pub(crate) certificate: Option<CertificateSummary>,
    /// For an app. Its `files` then only stand for its paths in reports.
    pub(crate) app: Option<AppFiles>,
    /// Files that cannot contain a key or a value, with the reason. They stay as they are installed. Also what the
    /// files of a certificate lack.
    pub(crate) held_back: Vec<String>,
    /// What an operator should know about the files, which are installed nevertheless.
    pub(crate) warnings: Vec<String>,
    /// Those that the files contain.
    pub(crate) secrets: SecretVersions,
}

/// The revisions of secrets by their keys.
pub(crate) type SecretVersions = BTreeMap<String, u64>;

/// A file of the set.
pub(crate) struct DesiredFile {
    /// As in the settings.
    pub(crate) path: PathBuf,
    pub(super) access: Access,
    pub(crate) content: Zeroizing<Vec<u8>>,
    /// Hash of the content.
    pub(crate) digest: String,
    /// Hash of what the content was made from, if the same values give other bytes each time.
    pub(crate) source_digest: Option<String>,
    /// Hash for reports. A short secret could be guessed from a hash of the content, so files with secrets are
    /// represented by their redacted text and the revisions of the secrets.
    pub(crate) public_digest: String,
    /// The text with placeholders for secrets, if it contains any.
    pub(crate) redacted: Option<String>,
}

/// Why a set cannot be built. The installed set stays.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BuildError {
    #[error("{}", path.display())]
    Render { path: PathBuf, source: RenderError },
    #[error("{0}; nothing new is installed")]
    Certificate(#[from] CertificateProblem),
    #[error(transparent)]
    App(#[from] holdfast_app::AppError),
    #[error("{} {why}", path.display())]
    Owner { path: PathBuf, why: UnknownOwner },
    #[error(
        "there are no keys with the prefix {0}; the installed files are kept. Create the missing keys, or set \
         guard.allow_empty"
    )]
    Empty(String),
    #[error(
        "{} would be empty; the installed files are kept. Create the missing keys, or set \
         guard.allow_empty", .0.display()
    )]
    EmptyFile(PathBuf),
    #[error(
        "the number of keys dropped from {before} to {now}, more than the {allowed} % that the guard allows; \
         the installed files are kept. Restore the keys, or raise guard.vanish_percent"
    )]
    Vanished {
        before: usize,
        now: usize,
        allowed: u8,
    },
}

impl DesiredSet {
    /// Renders all files. `installed` is the installed set.
    pub(crate) fn build(
        settings: &SetSettings,
        values: &Arc<Values>,
        installed: Option<&Installed>,
    ) -> Result<Self, BuildError> {
        Self::build_files(settings, &settings.files, values, installed)
    }

    /// The same with other files than those of the settings.
    pub(crate) fn build_files(
        settings: &SetSettings,
        wanted: &[FileSettings],
        values: &Arc<Values>,
        installed: Option<&Installed>,
    ) -> Result<Self, BuildError> {
        if let Some(app) = &settings.app {
            return Ok(Self::of_app(settings, AppFiles::read(app, values)?, values));
        }
        check_guard(settings, values, installed.map(|installed| installed.keys))?;
        let (source, present) = (
            settings.certificate.as_ref(),
            installed.and_then(|installed| installed.certificate.as_ref()),
        );
        let certificate = source
            .map(|source| CertificateContent::read(source, values, present, SystemTime::now()))
            .transpose()?;
        let further = certificate
            .as_ref()
            .zip(source)
            .map_or_else(Vec::new, |(content, source)| content.further_files(source));
        let mut files = Vec::new();
        let mut secrets = SecretVersions::new();
        let (mut held_back, mut warnings) = (Vec::new(), Vec::new());
        for file in wanted.iter().chain(&further) {
            let render =
                |secrets| render_file(settings, file, certificate.as_ref(), values, secrets);
            let mut records = installed.iter().flat_map(|installed| &installed.files);
            let record = records.find(|record| record.path == file.path);
            let content = match render(SecretMode::Reveal) {
                Err(why) if why.is_about_one_file() => {
                    if let Some(record) = record {
                        // Without its content, the new set would lose the file.
                        let Some(kept) = kept_file(settings, record) else {
                            return Err(why);
                        };
                        files.push(kept);
                    }
                    held_back.push(why);
                    continue;
                }
                content => content?,
            };
            if content.bytes.is_empty() && !settings.guard.allow_empty {
                return Err(BuildError::EmptyFile(file.path.clone()));
            }
            secrets.extend(
                content
                    .secrets
                    .iter()
                    .filter_map(|key| values.secret_version(key)),
            );
            let has_secrets = !content.secrets.is_empty();
            let redacted = if has_secrets {
                Some(match render(SecretMode::Redact) {
                    Ok(redacted) => diff::utf_16(&redacted.bytes)
                        .unwrap_or_else(|| String::from_utf8_lossy(&redacted.bytes).into_owned()),
                    Err(_) => NOT_SHOWN.to_owned(),
                })
            } else {
                None
            };
            let chosen = access::choose(settings, file, record, has_secrets);
            let (access, is_stricter) = chosen.map_err(|why| BuildError::Owner {
                path: file.path.clone(),
                why,
            })?;
            let stricter = is_stricter.then(|| {
                format!("it contains a secret, so its mode becomes {:04o}; set mode if its service needs more", access.mode)
            });
            let all = content.warnings.iter().chain(&stricter);
            warnings.extend(all.map(|warning| format!("{}: {warning}", file.path.display())));
            let digest = digest(&content.bytes);
            files.push(DesiredFile {
                public_digest: match &redacted {
                    None => digest.clone(),
                    Some(redacted) => redacted_digest(redacted, &content, values),
                },
                path: file.path.clone(),
                access,
                digest,
                source_digest: content.source_digest,
                content: content.bytes,
                redacted,
            });
        }
        if files.is_empty() && !held_back.is_empty() {
            return Err(held_back.swap_remove(0));
        }
        let shortcoming = certificate
            .as_ref()
            .and_then(CertificateContent::shortcoming)
            .map(|why| why.to_string());
        Ok(Self {
            held_back: held_back
                .iter()
                .map(|why| chain(why))
                .chain(shortcoming)
                .collect(),
            warnings,
            secrets,
            digest: digest_of_all(&files),
            files,
            revision: values.revision,
            keys: values.len(),
            certificate: certificate.map(|certificate| certificate.summary),
            app: None,
        })
    }

    pub(crate) fn of_app(settings: &SetSettings, app: AppFiles, values: &Values) -> Self {
        let (digest, public_digest) = app.digests();
        let file = |path| DesiredFile {
            path,
            access: Access {
                owner: Owner::current(),
                mode: 0,
            },
            content: Zeroizing::default(),
            digest: digest.clone(),
            source_digest: None,
            public_digest: public_digest.clone(),
            redacted: None,
        };
        let files: Vec<_> = settings.paths().into_iter().map(file).collect();
        Self {
            digest: digest_of_all(&files),
            files,
            revision: values.revision,
            keys: values.len(),
            certificate: None,
            app: Some(app),
            held_back: Vec::new(),
            warnings: Vec::new(),
            secrets: SecretVersions::new(),
        }
    }
}

impl BuildError {
    /// Whether a key or value has no form in one file, which does not concern the others. A template that fails, in
    /// contrast, may belong to them.
    fn is_about_one_file(&self) -> bool {
        let Self::Render { source, .. } = self else {
            return false;
        };
        matches!(
            source,
            RenderError::Unrepresentable { .. } | RenderError::Format { .. }
        )
    }
}

/// The file as it is installed, if it was not changed since.
fn kept_file(settings: &SetSettings, record: &InstalledFile) -> Option<DesiredFile> {
    let on_disk = super::read_file(settings, &record.path).ok()??;
    (on_disk.digest == record.digest).then(|| DesiredFile {
        path: record.path.clone(),
        access: record.access(),
        content: Zeroizing::new(on_disk.content),
        digest: record.digest.clone(),
        source_digest: record.source_digest.clone(),
        public_digest: record.public_digest.clone(),
        redacted: record.redacted.clone(),
    })
}

fn render_file(
    settings: &SetSettings,
    file: &FileSettings,
    certificate: Option<&CertificateContent>,
    values: &Arc<Values>,
    secrets: SecretMode,
) -> Result<Content, BuildError> {
    if let (Some(certificate), Some(FileFormat::Certificate(output))) = (certificate, file.format) {
        return Ok(certificate.render(output, secrets)?);
    }
    let prefix = values.first_prefix();
    let content = render::render(settings.name.as_str(), file, prefix, values, secrets);
    content.map_err(|source| BuildError::Render {
        path: file.path.clone(),
        source,
    })
}

fn check_guard(
    settings: &SetSettings,
    values: &Values,
    previous_keys: Option<usize>,
) -> Result<(), BuildError> {
    let guard = &settings.guard;
    if guard.allow_empty {
        return Ok(());
    }
    if let Some(prefix) = values.empty_prefix() {
        return Err(BuildError::Empty(prefix.to_owned()));
    }
    let (before, now) = (previous_keys.unwrap_or(0), values.len());
    let vanished = before.saturating_sub(now);
    if vanished * 100 > before * usize::from(guard.vanish_percent) {
        Err(BuildError::Vanished {
            before,
            now,
            allowed: guard.vanish_percent,
        })
    } else {
        Ok(())
    }
}

pub(super) fn digest(content: &[u8]) -> String {
    blake3::hash(content).to_hex().to_string()
}

fn redacted_digest(redacted: &str, content: &Content, values: &Values) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(redacted.as_bytes());
    for key in &content.secrets {
        hasher.update(
            &values
                .secret_version(key)
                .map_or(0, |(_, revision)| revision)
                .to_le_bytes(),
        );
    }
    hasher.finalize().to_hex().to_string()
}

fn digest_of_all(files: &[DesiredFile]) -> String {
    let mut all = blake3::Hasher::new();
    for file in files {
        let path = file.path.as_os_str().as_encoded_bytes();
        all.update(&(path.len() as u64).to_le_bytes());
        all.update(path);
        all.update(&file.access.mode.to_le_bytes());
        all.update(&file.access.owner.to_bytes());
        // Hashes have a fixed length, so their length is not hashed.
        let digest = file.source_digest.as_ref().unwrap_or(&file.digest);
        all.update(digest.as_bytes());
    }
    all.finalize().to_hex().to_string()
}

const NOT_SHOWN: &str = "(not shown: the template fails without its secrets)\n";
