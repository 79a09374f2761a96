//! The programs that read one format in different ways.

use std::{fmt, str::FromStr};

use super::{FileFormat, Format};

/// A dialect of INI, or a version of YAML.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// INI as in `php.ini`, and as `parse_ini_file` reads it in its default mode.
    Php,
    /// INI as in the option files of MySQL and MariaDB.
    Mysql,
    /// INI as in Samba's `smb.conf`.
    Samba,
    /// INI as Python's `configparser` reads it.
    Python,
    /// YAML as PyYAML and SnakeYAML read it.
    Yaml11,
    /// YAML with the core schema of version 1.2.
    Yaml12,
}

impl Dialect {
    /// The dialects of INI.
    pub const INI: &[Self] = &[Self::Php, Self::Mysql, Self::Samba, Self::Python];
    /// The versions of YAML.
    pub const YAML: &[Self] = &[Self::Yaml11, Self::Yaml12];

    /// Returns the name of the dialect on the command line and in settings.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Php => "php",
            Self::Mysql => "mysql",
            Self::Samba => "samba",
            Self::Python => "python",
            Self::Yaml11 => "yaml-1.1",
            Self::Yaml12 => "yaml-1.2",
        }
    }

    /// Returns the file format to which the dialect belongs.
    pub fn format(self) -> FileFormat {
        match self {
            Self::Yaml11 | Self::Yaml12 => Format::Yaml.into(),
            _ => FileFormat::Ini,
        }
    }
}

impl fmt::Display for Dialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The error for an unknown name of a [`Dialect`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a dialect; use php, mysql, samba or python for INI, yaml-1.1 or yaml-1.2 for YAML"
)]
pub struct InvalidDialect(String);

impl FromStr for Dialect {
    type Err = InvalidDialect;

    fn from_str(name: &str) -> Result<Self, InvalidDialect> {
        let mut all = Self::INI.iter().chain(Self::YAML).copied();
        all.find(|dialect| dialect.as_str() == name)
            .ok_or_else(|| InvalidDialect(name.to_owned()))
    }
}
