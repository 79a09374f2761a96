//! One file of a set.

use std::path::{Component, Path, PathBuf};

use holdfast_client::formats::{self, Dialect, EnvDialect, Format};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::Error as _};

use super::{CertificateOutput, FileMode, InvalidField};

/// A file of a set.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FileSettings {
    /// Path in the set's folder, or an absolute path in a set of single files.
    pub(crate) path: PathBuf,
    /// Format of the file. `raw` contains the value of one key, the others all keys with a prefix.
    pub(crate) format: Option<FileFormat>,
    /// Template to use instead of a format.
    pub(crate) template: Option<PathBuf>,
    /// The key; for `raw` only.
    pub(crate) key: Option<String>,
    /// Prefix of the keys, which is removed from their names; not for `raw`. Default: the set's only prefix.
    pub(crate) prefix: Option<String>,
    /// Variables of an `env` file that may change how programs run, such as `PATH`. Default: none.
    #[serde(default)]
    pub(crate) allow_variables: Vec<String>,
    /// The programs that read an `env` or `ini` file. Default: all of them, as far as they read values identically.
    pub(super) dialect: Option<String>,
    /// The registry key that the prefix stands for; for `reg` only.
    pub(crate) root: Option<String>,
    /// Secrets, named from the prefix on, that are written as the number, boolean or list that they spell. Default: none.
    #[serde(default)]
    pub(crate) typed_secrets: Vec<String>,
    /// Permissions. Default: those of the single file that it replaces, else 0600 with a secret and 0644 without.
    pub(crate) mode: Option<FileMode>,
    /// Owner, by name or number. Default: the set's, else that of the single file that it replaces.
    pub(crate) owner: Option<String>,
    /// Group, by name or number. Default: the set's, else that of the single file that it replaces.
    pub(crate) group: Option<String>,
}

/// File formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileFormat {
    /// The value of one key, unchanged.
    Raw,
    /// `NAME=value` lines.
    Env,
    /// Any other format that can be imported.
    Settings(formats::FileFormat),
    /// A part of a certificate. Used by [`super::CertificateSettings`] only.
    Certificate(CertificateOutput),
}

impl<'de> Deserialize<'de> for FileFormat {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match &*String::deserialize(from)? {
            "raw" => Ok(Self::Raw),
            "env" => Ok(Self::Env),
            name => name
                .parse()
                .map(Self::Settings)
                .map_err(|error| D::Error::custom(format!("{error}, or raw"))),
        }
    }
}

impl Serialize for FileFormat {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Raw => to.serialize_str("raw"),
            Self::Env => to.serialize_str("env"),
            Self::Settings(format) => to.collect_str(format),
            Self::Certificate(_) => Err(S::Error::custom("a part of a certificate has no name")),
        }
    }
}

impl FileSettings {
    pub(crate) fn dialect(&self) -> Option<Dialect> {
        self.dialect.as_ref()?.parse().ok()
    }

    pub(crate) fn env_dialect(&self) -> Option<EnvDialect> {
        self.dialect.as_ref()?.parse().ok()
    }

    pub(super) fn rebase(&mut self, folder: &Path) {
        if let Some(template) = &mut self.template {
            *template = folder.join(&template);
        }
    }

    pub(super) fn check(&self, is_single: bool, prefixes: &[String]) -> Result<(), InvalidField> {
        if is_single {
            check_single(&self.path)
        } else {
            check_relative(&self.path)
        }
        .map_err(|why| InvalidField::new("path", why))?;
        match (self.format, &self.template, &self.key) {
            (None, Some(_), None) => {}
            (Some(FileFormat::Raw), None, Some(key)) => {
                if !prefixes.iter().any(|prefix| key.starts_with(prefix)) {
                    let why = format!("{key:?} is outside the set's prefixes; add its prefix");
                    return Err(InvalidField::new("key", why));
                }
            }
            (Some(FileFormat::Raw), None, None) => {
                return Err(InvalidField::new("key", "a raw file needs a key"));
            }
            (Some(_), None, None) => self.check_prefix(prefixes)?,
            (None, None, _) => {
                let why = "specify a format, such as raw, env, json or ini, or a template";
                return Err(InvalidField::new("format", why));
            }
            (Some(_), Some(_), _) => {
                let why = "a file has either a format or a template; remove one of them";
                return Err(InvalidField::new("format", why));
            }
            (_, _, Some(_)) => {
                let why = "only raw files have a key; remove it, or use format = \"raw\"";
                return Err(InvalidField::new("key", why));
            }
        }
        if !self.allow_variables.is_empty() && self.format != Some(FileFormat::Env) {
            let why = "only env files have variables; remove it";
            return Err(InvalidField::new("allow_variables", why));
        }
        self.check_dialect()
            .map_err(|why| InvalidField::new("dialect", why))?;
        let is_reg = self.format == Some(FileFormat::Settings(Format::Reg.into()));
        let has_hive = |root: &String| {
            ["HKEY_", "COMPUTER"]
                .iter()
                .any(|begin| root.to_uppercase().starts_with(begin))
        };
        if is_reg && !self.root.as_ref().is_some_and(has_hive) {
            let why = r"a reg file needs the key that its prefix stands for, such as 'HKEY_LOCAL_MACHINE\SOFTWARE\Name'";
            return Err(InvalidField::new("root", why));
        }
        if !is_reg && self.root.is_some() {
            return Err(InvalidField::new(
                "root",
                "only reg files have a root; remove it",
            ));
        }
        if !self.typed_secrets.is_empty() && !matches!(self.format, Some(FileFormat::Settings(_))) {
            let why = "raw and env files have no types, and templates have parse_json; remove it";
            return Err(InvalidField::new("typed_secrets", why));
        }
        let has_prefix_format = !matches!(self.format, None | Some(FileFormat::Raw));
        if self.prefix.is_some() && !has_prefix_format {
            Err(InvalidField::new(
                "prefix",
                "raw files and templates have no prefix; remove it",
            ))
        } else {
            Ok(())
        }
    }

    fn check_dialect(&self) -> Result<(), String> {
        match (&self.dialect, self.format) {
            (None, _) => Ok(()),
            (Some(name), Some(FileFormat::Env)) => name
                .parse::<EnvDialect>()
                .map(drop)
                .map_err(|error| error.to_string()),
            (Some(name), Some(FileFormat::Settings(formats::FileFormat::Ini))) => {
                match self.dialect() {
                    Some(dialect) if Dialect::INI.contains(&dialect) => Ok(()),
                    _ => Err(format!(
                        "{name:?} is not a dialect of ini files; use php, mysql, samba or python"
                    )),
                }
            }
            (Some(_), _) => Err("only env and ini files have a dialect; remove it".to_owned()),
        }
    }

    fn check_prefix(&self, prefixes: &[String]) -> Result<(), InvalidField> {
        match &self.prefix {
            None if prefixes.len() == 1 => Ok(()),
            None => Err(InvalidField::new(
                "prefix",
                "the set has several prefixes; specify one",
            )),
            Some(own) if prefixes.iter().any(|prefix| own.starts_with(prefix)) => Ok(()),
            Some(own) => {
                let why = format!("{own:?} is outside the set's prefixes; add it to them");
                Err(InvalidField::new("prefix", why))
            }
        }
    }
}

/// Rejects paths that could leave the set's folder.
fn check_relative(path: &Path) -> Result<(), String> {
    let plain = |part| matches!(part, Component::Normal(_));
    let shown = path.display();
    if path.as_os_str().is_empty() || !path.components().all(plain) {
        return Err(format!(
            "\"{shown}\" is outside the set's folder; use a relative path without `..`"
        ));
    }
    // Rebuilding from the components removes redundant parts such as `.` and `//`.
    let normalized: PathBuf = path.components().collect();
    if normalized.as_os_str().len() == path.as_os_str().len() {
        Ok(())
    } else {
        Err(format!(
            "\"{shown}\" contains redundant parts such as `.` or `//`; remove them"
        ))
    }
}

fn check_single(path: &Path) -> Result<(), String> {
    let parts_are_plain = path.components().all(|part| {
        matches!(
            part,
            Component::Prefix(_) | Component::RootDir | Component::Normal(_)
        )
    });
    if path.is_absolute() && parts_are_plain && path.file_name().is_some() {
        Ok(())
    } else {
        Err(format!(
            "\"{}\" is not an absolute path without `..`, which single files need",
            path.display()
        ))
    }
}
