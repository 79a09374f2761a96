//! Quoting text for the programs that read `.env` files, which agree on simple values only.

use std::{fmt, io, str::FromStr};

/// The programs that read a `.env` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EnvDialect {
    /// A shell, which reads the file with `. ./file`.
    Sh,
    /// systemd, which reads the file with `EnvironmentFile=`.
    Systemd,
    /// Docker and Podman, which read the file with `--env-file` and know no quotes.
    Docker,
    /// Libraries such as dotenv for Node.js and Python, and `node --env-file`.
    Dotenv,
}

/// Why a program cannot read a text from a `.env` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{dialect} cannot read {what} from an env file; use another value, or a file of another format"
)]
struct Unquotable {
    dialect: EnvDialect,
    what: &'static str,
}

impl EnvDialect {
    /// All dialects of `.env` files.
    pub const ALL: [Self; 4] = [Self::Sh, Self::Systemd, Self::Docker, Self::Dotenv];

    /// Returns the name of the dialect in settings.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sh => "sh",
            Self::Systemd => "systemd",
            Self::Docker => "docker",
            Self::Dotenv => "dotenv",
        }
    }

    /// Writes the value of a variable for the programs of a dialect; the error says why they cannot read it. `None` writes
    /// what all of them read identically, except Docker if quotes are necessary; without such a form, the value is written
    /// for shells and systemd.
    pub fn write(dialect: Option<Self>, text: &str, out: &mut impl io::Write) -> io::Result<()> {
        if let Some(dialect) = dialect {
            dialect.check(text).map_err(io::Error::other)?;
        }
        match dialect {
            Some(Self::Docker) => out.write_all(text.as_bytes()),
            _ if text.chars().all(is_plain) => out.write_all(text.as_bytes()),
            _ => quote(text, out),
        }
    }

    fn check(self, text: &str) -> Result<(), Unquotable> {
        let is_control = |character: char| character.is_control() && !"\t\n".contains(character);
        let what = match self {
            _ if text.contains('\0') => "a NUL character",
            Self::Systemd if text.contains(is_control) => "control characters",
            Self::Docker if text.contains(['\n', '\r']) => "line breaks",
            Self::Docker if text.len() > DOCKER_BYTES => "more than 60 KiB",
            Self::Dotenv if text.contains('\r') => "carriage returns",
            Self::Dotenv if !has_common_form(text) => {
                "a ' together with \", $, ` or \\, or a \\ at the end or before another one,"
            }
            _ => return Ok(()),
        };
        Err(Unquotable {
            dialect: self,
            what,
        })
    }
}

/// Characters that mean the same everywhere without quotes.
pub(super) fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_./:@%+,=-".contains(character)
}

/// Whether shells, systemd and the libraries read the quoted text identically.
fn has_common_form(text: &str) -> bool {
    if text.contains('\'') {
        !text.contains(SPECIAL_IN_DOUBLE_QUOTES)
    } else {
        // Python's library also replaces `\\` and `\'` in single quotes.
        !text.contains("\\\\") && !text.ends_with('\\')
    }
}

/// Quotes text for shells and systemd. The libraries read it identically if [`has_common_form`].
pub(super) fn quote(text: &str, out: &mut impl io::Write) -> io::Result<()> {
    if !text.contains('\'') {
        return write!(out, "'{text}'");
    }
    out.write_all(b"\"")?;
    for character in text.chars() {
        if SPECIAL_IN_DOUBLE_QUOTES.contains(&character) {
            out.write_all(b"\\")?;
        }
        write!(out, "{character}")?;
    }
    out.write_all(b"\"")
}

impl fmt::Display for EnvDialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The error for an unknown name of an [`EnvDialect`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a dialect of env files; use sh, systemd, docker or dotenv")]
pub struct UnknownDialect(String);

impl FromStr for EnvDialect {
    type Err = UnknownDialect;

    fn from_str(name: &str) -> Result<Self, UnknownDialect> {
        Self::ALL
            .into_iter()
            .find(|dialect| dialect.as_str() == name)
            .ok_or_else(|| UnknownDialect(name.to_owned()))
    }
}

const SPECIAL_IN_DOUBLE_QUOTES: [char; 4] = ['"', '\\', '$', '`'];
/// Docker reads lines of up to 64 KiB, with the name.
const DOCKER_BYTES: usize = 60 << 10;
