//! Asks systemd and gives it orders, through `systemctl`.

use std::{collections::HashMap, path::Path, process::Command};

use super::agent_settings::output_of;
use crate::error::CommandError;

/// What systemd has said about a unit.
pub(super) struct Unit {
    /// The name that was asked for, which may be an alias.
    pub(super) name: String,
    properties: HashMap<String, String>,
}

impl Unit {
    pub(super) fn show(name: &str) -> Result<Self, CommandError> {
        let text = systemctl(&["show", "--", name])?;
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        let properties = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Ok(Self {
            name: name.to_owned(),
            properties: properties.collect(),
        })
    }

    pub(super) fn get(&self, property: &str) -> &str {
        self.properties.get(property).map_or("", String::as_str)
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.get("LoadState") == "loaded"
    }

    pub(super) fn is_active(&self) -> bool {
        self.get("ActiveState") == "active"
    }

    /// Whether its user exists only while it runs.
    pub(super) fn is_dynamic(&self) -> bool {
        self.get("DynamicUser") == "yes"
    }
}

/// Whether systemd manages this machine.
pub(super) fn is_running() -> bool {
    Path::new("/run/systemd/system").exists()
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<String, CommandError> {
    output_of(Command::new("systemctl").args(arguments))
}
