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
mod parse;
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

use holdfast_os::guarded_fs;
use serde::Deserialize;

pub(crate) use self::{
    certificate::{CertificateOutput, CertificateSettings, CertificateSource, PasswordSource},
    duration::DurationSetting,
    enroll::EnrollSettings,
    escrow::{EscrowSettings, SecretFormat},
    file::{FileFormat, FileSettings},
    guard::Guard,
    health::{HealthCheck, HealthSettings},
    hook::{Action, CheckSettings, HookSettings, PidFileSignal, SignalName, in_start_order},
    http::HttpSettings,
    mode::FileMode,
    node::check_name,
    probe::ProbeSettings,
    service::{ServiceSettings, WithoutQuorum},
    set::{Layout, SetName, SetSettings, Target},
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
    /// Whether `state` will not outlive the container of this agent, so that rotations need not wait for it.
    #[serde(default)]
    pub(crate) disposable: bool,
    /// Node name whose overrides (`KEY@node:NAME`) apply. Default: the host name.
    #[serde(default = "holdfast_os::host_name")]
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
    /// The absolute path of the file.
    #[serde(skip)]
    pub(crate) file: PathBuf,
    /// Its content when it was read.
    #[serde(skip)]
    text: String,
}

/// Why the settings cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SettingsError {
    #[error("cannot read the settings {}; use --config for another file", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("the settings {} are not valid: {why}", path.display())]
    Malformed { path: PathBuf, why: String },
    #[error(transparent)]
    Untrusted(io::Error),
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

    /// The tokens for Vault's API.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = &TokenSettings> {
        self.vault.iter().flat_map(|vault| &vault.allow)
    }

    /// Reads and validates the settings, and makes paths absolute.
    pub(crate) fn load(path: &Path) -> Result<Self, SettingsError> {
        let (settings, error) = Self::load_valid_part(path)?;
        error.map_or(Ok(settings), Err)
    }

    /// Like [`Self::load`], but leaves out invalid tables, and returns all their errors as one.
    pub(crate) fn load_valid_part(
        path: &Path,
    ) -> Result<(Self, Option<SettingsError>), SettingsError> {
        let unreadable = |source| SettingsError::Unreadable {
            path: path.to_owned(),
            source,
        };
        guarded_fs::check_trusted(path).map_err(SettingsError::Untrusted)?;
        let text = guarded_fs::read_trusted(path).map_err(unreadable)?;
        #[cfg(windows)]
        crate::windows::settings::check_writers(path)?;
        Self::from_text(&std::path::absolute(path).map_err(unreadable)?, text)
    }

    /// The settings as they were loaded, whatever the file contains now.
    pub(crate) fn duplicate(&self) -> Result<Self, SettingsError> {
        let (copy, _) = Self::from_text(&self.file, self.text.clone())?;
        Ok(Self {
            node: self.node.clone(),
            ..copy
        })
    }

    fn from_text(
        file: &Path,
        text: String,
    ) -> Result<(Self, Option<SettingsError>), SettingsError> {
        let malformed = |why| SettingsError::Malformed {
            path: file.to_owned(),
            why,
        };
        let (mut settings, mut errors) =
            parse::parse(&text).map_err(|error| malformed(error.to_string()))?;
        (settings.file, settings.text) = (file.to_owned(), text);
        settings.rebase(file.parent().unwrap_or(Path::new("/")));
        let invalid = settings.check(errors.is_empty());
        errors.extend(invalid.iter().map(|it| format!("{}: {}", it.field, it.why)));
        Ok((
            settings,
            (!errors.is_empty()).then(|| malformed(errors.join("\n"))),
        ))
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

    /// Checks everything, removes what cannot be examined further, and turns the certificates into sets.
    fn check(&mut self, is_complete: bool) -> Vec<InvalidField> {
        let mut errors = Vec::new();
        #[cfg(windows)]
        errors.extend(crate::windows::settings::take_unavailable(self));
        errors.extend(node::check_name("node", &self.node).err());
        for role in &self.roles {
            errors.extend(node::check_name("roles", role).err());
        }
        let mut fails = |table: &str, checked: Result<(), InvalidField>| {
            checked
                .map_err(|invalid| errors.push(invalid.within(table)))
                .is_err()
        };
        self.socket
            .take_if(|socket| fails("socket", socket.check()));
        self.vault.take_if(|vault| fails("vault", vault.check()));
        self.http.take_if(|http| fails("http", http.check()));
        self.escrow
            .retain(|escrow| !fails(&escrow.table(), escrow.check()));
        for set in &self.sets {
            for checked in set.checks() {
                fails(&set.table(), checked);
            }
        }
        // The result of an app's check belongs to a hook, also if there is nothing to run.
        for set in self.sets.iter_mut().filter(|set| set.app.is_some()) {
            set.hook.get_or_insert_with(HookSettings::nothing);
        }
        let mut has_all_sets = is_complete;
        for certificate in std::mem::take(&mut self.certificates) {
            if fails(&certificate.table(), certificate.check()) {
                has_all_sets = false
            } else {
                self.sets.push(certificate.into_set())
            }
        }
        self.share_service_of_app();
        for mut service in std::mem::take(&mut self.services) {
            if !has_all_sets {
                service.needs.clear();
            }
            let checked = service.check(&self.node, &self.sets, &self.services);
            if !fails(&service.table(), checked) {
                self.services.push(service);
            }
        }
        errors.extend(self.duplicates());
        #[cfg(windows)]
        errors.extend(crate::windows::settings::check_names(&self.sets));
        errors
    }

    /// The files of an app and its certificate reach the same service.
    fn share_service_of_app(&mut self) {
        let mut sets = self.sets.iter();
        let Some((more_units, start_timeout)) =
            sets.find_map(|set| Some((set.app.as_ref()?.more_units.clone(), set.start_timeout)))
        else {
            return;
        };
        for set in &mut self.sets {
            set.more_units.clone_from(&more_units);
            set.start_timeout = set.start_timeout.or(start_timeout);
        }
    }

    /// Names and paths that two tables have.
    fn duplicates(&self) -> Vec<InvalidField> {
        let (mut errors, mut secrets) = (Vec::new(), BTreeSet::new());
        for escrow in self.escrow.iter().filter(|it| !secrets.insert(&it.name)) {
            let why = "two secrets have this name; rename one";
            errors.push(InvalidField::new(escrow.table(), why));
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
                errors.push(InvalidField::new(&table, why));
            }
            for path in set.paths() {
                if !paths.insert(path.clone()) {
                    let why = format!(
                        "{} is also used by another set or certificate; change one",
                        path.display()
                    );
                    errors.push(InvalidField::new(&table, why));
                }
            }
        }
        errors
    }
}

fn default_state() -> PathBuf {
    holdfast_app::places::state(Path::new("/"))
}

#[cfg(test)]
mod packaging;
#[cfg(test)]
mod tests;
