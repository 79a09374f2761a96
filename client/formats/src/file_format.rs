//! The formats that are imported and exported.

use std::{fmt, path::Path, str::FromStr};

use super::{Format, UnknownFormat};

/// A file format: one that keeps the types of all parameters, or one of another program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileFormat {
    /// A format of [`super::read`] and [`super::write()`].
    Typed(Format),
    /// Java properties; `.` separates the parts of a key.
    Properties,
    /// `NAME=value` lines in `[sections]`.
    Ini,
    /// The output of `consul kv export`.
    Consul,
    /// The output of `etcdctl get --prefix -w json`.
    Etcd,
    /// The sections `appSettings` and `connectionStrings` of `web.config` and `app.config`.
    Dotnet,
}

impl FileFormat {
    /// All file formats.
    pub const ALL: [Self; 10] = [
        Self::Typed(Format::Json),
        Self::Typed(Format::Yaml),
        Self::Typed(Format::Toml),
        Self::Typed(Format::Env),
        Self::Properties,
        Self::Ini,
        Self::Typed(Format::Reg),
        Self::Consul,
        Self::Etcd,
        Self::Dotnet,
    ];

    /// Returns the name of the format on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Typed(format) => format.as_str(),
            Self::Properties => "properties",
            Self::Ini => "ini",
            Self::Consul => "consul",
            Self::Etcd => "etcd",
            Self::Dotnet => "dotnet",
        }
    }

    /// Determines the format from a file's name and, for the exports of consul and etcd, from how it begins.
    pub fn detect(path: &Path, bytes: &[u8]) -> Option<Self> {
        let format = Format::of_path(path).map(Self::Typed).or_else(|| {
            let name = path.file_name()?.to_str()?.to_ascii_lowercase();
            match name.rsplit_once('.')?.1 {
                _ if name.starts_with("php.ini-") => Some(Self::Ini),
                "properties" => Some(Self::Properties),
                "ini" | "cnf" | "conf" | "cfg" => Some(Self::Ini),
                "config" => Some(Self::Dotnet),
                _ => None,
            }
        })?;
        let begin: Vec<u8> = bytes
            .iter()
            .filter(|byte| !byte.is_ascii_whitespace())
            .take(ETCD_BEGIN.len())
            .copied()
            .collect();
        Some(match format {
            Self::Typed(Format::Json) if begin == ETCD_BEGIN => Self::Etcd,
            Self::Typed(Format::Json) if begin.starts_with(b"[{\"key\":") => Self::Consul,
            format => format,
        })
    }
}

impl From<Format> for FileFormat {
    fn from(format: Format) -> Self {
        Self::Typed(format)
    }
}

impl fmt::Display for FileFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for FileFormat {
    type Err = UnknownFormat;

    fn from_str(name: &str) -> Result<Self, UnknownFormat> {
        Self::ALL
            .into_iter()
            .find(|format| format.as_str() == name)
            .ok_or_else(|| UnknownFormat {
                name: name.to_owned(),
                known: "json, yaml, toml, env, properties, ini, reg, dotnet, consul or etcd",
            })
    }
}

/// How `etcdctl -w json` begins.
const ETCD_BEGIN: &[u8] = b"{\"header\":{\"cluster_id\"";
