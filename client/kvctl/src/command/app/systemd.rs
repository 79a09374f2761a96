//! Asks systemd and gives it orders, through `systemctl`.

use std::{
    collections::{BTreeSet, HashMap},
    path::Path,
};

use holdfast_os::systemctl;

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
        Ok(Self {
            name: name.to_owned(),
            properties: systemctl::properties(&text),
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

    /// Whether `systemctl enable` works. A generator decides that for its units, except for those of init scripts.
    pub(super) fn can_be_enabled(&self) -> bool {
        let is_generated = self
            .get("FragmentPath")
            .starts_with("/run/systemd/generator");
        !is_generated || self.get("SourcePath").contains("/init.d/")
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

/// Whether `later` is ordered after `earlier`, through any other units.
pub(super) fn waits_for(later: &str, earlier: &str) -> Result<bool, CommandError> {
    // systemd forgets the order of a unit that is not in use, so this looks from both ends.
    Ok(!reachable(later, "After")?.is_disjoint(&reachable(earlier, "Before")?))
}

/// A unit, the units that its property names, those that theirs names, and so on.
fn reachable(unit: &str, property: &str) -> Result<BTreeSet<String>, CommandError> {
    let mut found = BTreeSet::from([unit.to_owned()]);
    let mut new = vec![unit.to_owned()];
    while !new.is_empty() {
        let mut arguments = vec!["show", "--value", "--property", property, "--"];
        arguments.extend(new.iter().map(String::as_str));
        // Names with a backslash are shown in quotes.
        let names = systemctl(&arguments)?.replace('"', "").replace(r"\\", r"\");
        new = names.split_whitespace().map(str::to_owned).collect();
        new.retain(|name| found.insert(name.clone()));
    }
    Ok(found)
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<String, CommandError> {
    systemctl::run(arguments).map_err(|error| CommandError::failed(error.to_string()))
}
