//! Takes the place of `service`. Windows moves services itself, so the settings refuse `[[service]]`.

use std::{
    net::{AddrParseError, IpAddr},
    path::Path,
    process::ExitCode,
    str::FromStr,
};

use crate::{
    agent::Agent,
    error::CommandError,
    reconcile::ServiceLink,
    settings::{ServiceSettings, Settings},
};

#[derive(Debug)]
pub(crate) struct FloatingAddress {
    pub(crate) ip: IpAddr,
}

pub(crate) struct Services;

#[derive(Clone)]
pub(crate) struct Activities;

impl FromStr for FloatingAddress {
    type Err = AddrParseError;

    fn from_str(text: &str) -> Result<Self, AddrParseError> {
        let ip = text.split('/').next().unwrap_or(text).parse()?;
        Ok(Self { ip })
    }
}

impl Services {
    pub(crate) async fn start(
        _: &Agent,
        _: &mut Settings,
        _: Vec<ServiceLink>,
    ) -> Result<Self, CommandError> {
        Ok(Self)
    }

    pub(crate) fn activities(&self) -> Activities {
        Activities
    }

    pub(crate) async fn stop(self) {}
}

impl Activities {
    pub(crate) fn is_serving(&self, _name: &str) -> Option<bool> {
        None
    }
}

pub(crate) async fn check(_: &ServiceSettings, _state: &Path) -> Vec<String> {
    Vec::new()
}

pub(crate) async fn systemctl(_: &[&str]) -> Result<String, !> {
    Ok(String::new())
}

/// Always `None`: Windows has no guards.
pub fn run_if_guard() -> Option<ExitCode> {
    None
}
