//! `audit.toml` in the node's folder. It is a file of the node, so that no client can shorten the log or redirect it.

use std::{
    io,
    path::{Path, PathBuf},
};

use serde::Deserialize;

use super::retention::Retention;
use crate::{
    dir::{DirError, files},
    identity::authority::host_of,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {
    /// Days for which records are kept; at least 1. Default: 365.
    keep_days: u32,
    /// MiB for each member's log on this node; at least 16. Default: 1,024, about five million records.
    max_mib: u32,
    /// Receives this node's records. Default: none.
    pub syslog: Option<SyslogReceiver>,
}

/// Where records are sent.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub enum SyslogReceiver {
    Unix(PathBuf),
    Udp(String),
    Tcp(String),
}

impl TryFrom<String> for SyslogReceiver {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        match text.split_once("://") {
            None if text.starts_with('/') => Ok(Self::Unix(text.into())),
            Some(("udp", address)) if host_of(address).is_some() => Ok(Self::Udp(address.into())),
            Some(("tcp", address)) if host_of(address).is_some() => Ok(Self::Tcp(address.into())),
            _ => Err(
                "write the path of a socket such as /dev/log, udp://HOST:PORT or tcp://HOST:PORT",
            ),
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            keep_days: 365,
            max_mib: 1_024,
            syslog: None,
        }
    }
}

impl Settings {
    /// The settings of the node with this folder; the defaults without a file.
    pub fn load(folder: &Path) -> Result<Self, DirError> {
        let path = folder.join("audit.toml");
        if !path.exists() {
            return Ok(Self::default());
        }
        let parsed = Self::parse(&files::read(&path)?);
        parsed.map_err(|why| files::failed("could not use", &path)(io::Error::other(why)))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let settings: Self = toml::from_str(text).map_err(|error| error.to_string())?;
        if settings.keep_days >= 1 && settings.max_mib >= 16 {
            Ok(settings)
        } else {
            Err("keep_days must be at least 1, and max_mib at least 16".to_owned())
        }
    }

    pub fn retention(&self) -> Retention {
        Retention::new(self.keep_days, self.max_mib)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_refused() {
        assert!(Settings::parse("keep_days = 30\nsyslog = \"tcp://[::1]:514\"").is_ok());
        for wrong in [
            "keep_days = 0",
            "max_mib = 1",
            "keep = 3",
            "syslog = \"host\"",
            "syslog = \"udp://host\"",
        ] {
            assert!(Settings::parse(wrong).is_err(), "{wrong}");
        }
    }
}
