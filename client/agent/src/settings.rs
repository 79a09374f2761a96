//! The settings of the agent: one TOML file.
//!
//! ```toml
//! context = "context.toml"          # connection to the cluster; paths are relative to this file
//! state = "/var/lib/kvagent"        # records of installed sets, and the cache
//! node = "db7"                      # node name for overrides; default: the host name
//! roles = ["web"]                   # roles for overrides, in order of increasing precedence
//!
//! [[set]]
//! name = "nginx"
//! folder = "/var/lib/kvagent/sets/nginx"
//! prefixes = ["web/"]
//!
//! [[set.file]]
//! path = "site.conf"
//! template = "site.conf.j2"
//!
//! [set.hook]
//! exec = ["nginx", "-s", "reload"]
//!
//! [[certificate]]
//! name = "web"
//! folder = "/var/lib/kvagent/certificates/web"
//!
//! [socket]                          # for services that link the SDK, and for kvctl
//! path = "/run/kvagent/kvagent.sock"
//!
//! [[socket.allow]]
//! user = "billing"
//! prefixes = ["billing/"]
//! reveal = true
//! ```
//!
//! Loading validates names, paths, modes and contradictions; errors name the field. Whether users and templates
//! exist is checked when a set is built, so that a problem with one set does not affect the others.

mod certificate;
mod duration;
mod enroll;
mod escrow;
mod file;
mod guard;
mod health;
mod hook;
mod http;
mod mode;
mod node;
mod probe;
mod service;
mod set;
mod socket;
mod vault;

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use holdfast_client::guarded_fs;
use serde::Deserialize;

pub(crate) use self::{
    certificate::{CertificateOutput, CertificateSettings, CertificateSource, PasswordSource},
    duration::DurationSetting,
    enroll::EnrollSettings,
    escrow::{EscrowSettings, SecretFormat},
    file::{FileFormat, FileSettings},
    guard::Guard,
    health::{HealthCheck, HealthSettings},
    hook::{Action, CheckSettings, HookSettings, PidFileSignal, SignalName},
    http::HttpSettings,
    mode::FileMode,
    node::{check_name, host_name},
    probe::ProbeSettings,
    service::{ServiceSettings, WithoutQuorum},
    set::{SetName, SetSettings, Target},
    socket::{AllowEntry, SocketSettings},
    vault::{TokenSettings, VaultSettings},
};

/// The settings file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    /// Context file with the connection to the cluster. Default: `$HOLDFAST_CONTEXT`, or else the user's own; with
    /// `enroll`, `identity/context.toml` in `state`.
    pub(crate) context: Option<PathBuf>,
    /// How the context is created if it does not exist.
    pub(crate) enroll: Option<EnrollSettings>,
    /// Folder for records and the cache. No other program may use it. Default: `/var/lib/kvagent`.
    #[serde(default = "default_state")]
    pub(crate) state: PathBuf,
    /// Node name whose overrides (`KEY@node:NAME`) apply. Default: the host name.
    #[serde(default = "node::host_name")]
    pub(crate) node: String,
    /// Roles whose overrides (`KEY@role:NAME`) apply, in order of increasing precedence.
    #[serde(default)]
    pub(crate) roles: Vec<String>,
    /// The HTTP port for health and metrics; disabled by default.
    pub(crate) http: Option<HttpSettings>,
    /// The sets of files. After loading, those of the certificates, too.
    #[serde(default, rename = "set")]
    pub(crate) sets: Vec<SetSettings>,
    /// The certificates. Empty after loading.
    #[serde(default, rename = "certificate")]
    certificates: Vec<CertificateSettings>,
    /// Secrets of this machine that the agent deposits.
    #[serde(default)]
    pub(crate) escrow: Vec<EscrowSettings>,
    /// Services that run on one node of several.
    #[serde(default, rename = "service")]
    pub(crate) services: Vec<ServiceSettings>,
    /// The socket for services of this node; disabled by default.
    pub(crate) socket: Option<SocketSettings>,
    /// The port for clients of Vault; disabled by default.
    pub(crate) vault: Option<VaultSettings>,
}

/// Why the settings cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SettingsError {
    #[error("cannot read the settings {}; use --config for another file", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("the settings {} are not valid: {why}", path.display())]
    Malformed { path: PathBuf, why: String },
    #[error("the settings {} are not valid: {field}: {why}", path.display())]
    Field {
        path: PathBuf,
        field: String,
        why: String,
    },
}

/// A field with an invalid value.
#[derive(Debug)]
pub(crate) struct InvalidField {
    pub(crate) field: String,
    pub(crate) why: String,
}

impl InvalidField {
    pub(crate) fn new(field: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            field: field.into(),
            why: why.into(),
        }
    }

    /// Adds the name of the table that contains the field.
    pub(crate) fn within(self, table: &str) -> Self {
        Self {
            field: format!("{table}.{}", self.field),
            ..self
        }
    }
}

impl Settings {
    /// Whether any part uses watches or leases. Escrow only polls.
    pub(crate) fn follows_cluster(&self) -> bool {
        !self.sets.is_empty()
            || !self.services.is_empty()
            || self.socket.is_some()
            || self.vault.is_some()
    }

    /// Reads and validates the settings, and makes paths absolute.
    pub(crate) fn load(path: &Path) -> Result<Self, SettingsError> {
        let unreadable = |source| SettingsError::Unreadable {
            path: path.to_owned(),
            source,
        };
        let text = guarded_fs::read_to_string(path).map_err(unreadable)?;
        let mut settings: Self =
            toml::from_str(&text).map_err(|error| SettingsError::Malformed {
                path: path.to_owned(),
                why: error.to_string(),
            })?;
        let absolute = std::path::absolute(path).map_err(unreadable)?;
        let folder = absolute.parent().unwrap_or(Path::new("/"));
        settings.rebase(folder);
        let checked = settings.check();
        checked.map_err(|invalid| SettingsError::Field {
            path: path.to_owned(),
            field: invalid.field,
            why: invalid.why,
        })?;
        Ok(settings)
    }

    /// Makes paths absolute; they are relative to the folder of the settings.
    fn rebase(&mut self, folder: &Path) {
        if let Some(context) = &mut self.context {
            *context = folder.join(&context);
        }
        self.state = folder.join(&self.state);
        if let Some(enroll) = &mut self.enroll {
            enroll.token_file = folder.join(&enroll.token_file);
            self.context
                .get_or_insert_with(|| self.state.join("identity/context.toml"));
        }
        for set in &mut self.sets {
            set.rebase(folder);
        }
        for certificate in &mut self.certificates {
            certificate.rebase(folder);
        }
        if let Some(socket) = &mut self.socket {
            socket.rebase(folder);
        }
        for allow in self.vault.iter_mut().flat_map(|vault| &mut vault.allow) {
            allow.token_file = folder.join(&allow.token_file);
        }
    }

    /// Checks everything, and turns the certificates into sets.
    fn check(&mut self) -> Result<(), InvalidField> {
        node::check_name("node", &self.node)?;
        for role in &self.roles {
            node::check_name("roles", role)?;
        }
        if let Some(socket) = &self.socket {
            socket.check().map_err(|invalid| invalid.within("socket"))?;
        }
        if let Some(vault) = &self.vault {
            vault.check().map_err(|invalid| invalid.within("vault"))?;
        }
        if let Some(http) = &self.http {
            http.check().map_err(|invalid| invalid.within("http"))?;
        }
        for (place, escrow) in self.escrow.iter().enumerate() {
            escrow
                .check()
                .map_err(|invalid| invalid.within(&escrow.table()))?;
            if self.escrow[..place]
                .iter()
                .any(|other| other.name == escrow.name)
            {
                return Err(InvalidField::new(
                    escrow.table(),
                    "two secrets have this name; rename one",
                ));
            }
        }
        for set in &self.sets {
            set.check()
                .map_err(|invalid| invalid.within(&set.table()))?;
        }
        for certificate in std::mem::take(&mut self.certificates) {
            let table = certificate.table();
            certificate
                .check()
                .map_err(|invalid| invalid.within(&table))?;
            self.sets.push(certificate.into_set());
        }
        let mut names = BTreeSet::new();
        let mut paths = BTreeSet::new();
        for set in &self.sets {
            let table = set.table();
            if !names.insert(&set.name) {
                let why = match &set.certificate {
                    None => "two sets have this name; rename one",
                    Some(_) => {
                        "this certificate is installed twice; give one of them another name with as = \"NAME\""
                    }
                };
                return Err(InvalidField::new(table, why));
            }
            for path in set.paths() {
                if !paths.insert(path.clone()) {
                    let why = format!(
                        "{} is also used by another set or certificate; change one",
                        path.display()
                    );
                    return Err(InvalidField::new(table, why));
                }
            }
        }
        for (place, service) in self.services.iter().enumerate() {
            let checked = service.check(&self.node, &self.sets, &self.services[..place]);
            checked.map_err(|invalid| invalid.within(&service.table()))?;
        }
        Ok(())
    }
}

fn default_state() -> PathBuf {
    "/var/lib/kvagent".into()
}

#[cfg(test)]
mod packaging;
#[cfg(test)]
mod tests;
