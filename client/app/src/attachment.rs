//! An app on one machine: the settings of its agent, which only that machine's root writes.

use std::{
    io,
    path::{Path, PathBuf},
};

use holdfast_os::guarded_fs;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::{AppError, AppName, Definition, Manifest, Scope, is_socket, places};

/// Each app has an agent of its own, so that its rights cover no other app.
#[derive(Clone, Debug)]
pub struct Attachment {
    /// What the agent's set contains.
    pub app: AppSettings,
    /// The name of this node.
    pub node: String,
    /// The agent's state folder.
    pub state: PathBuf,
}

/// The table `[set.app]` in the settings of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AppSettings {
    /// The app in the cluster.
    pub name: AppName,
    /// The folder that stands for `/`.
    pub root: PathBuf,
    /// The files and folders that the agent may write.
    pub paths: Vec<String>,
    /// Patterns of what it leaves alone.
    pub exclude: Vec<String>,
    /// Whether it publishes local changes.
    pub capture: bool,
    /// The digest of the definition that was attached.
    pub definition: String,
    /// On Windows: the account of the service, which may use what the agent creates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The unit, if a reload command keeps the hook from naming it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Whether a service without a unit is restarted after each change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restart: bool,
    /// Further units that belong to the service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_units: Vec<String>,
}

/// Who besides root may read the private key of the certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyReader {
    /// Only root may read the key.
    Nobody,
    /// This user, who owns the files.
    User(String),
    /// The same, and root's group, for a service that starts as root without the right to read every file.
    UserAfterRoot(String),
    /// The members of this group.
    Group(String),
}

/// The settings of a service with failover that its guard reads only when it starts.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Launch {
    /// The main unit.
    pub unit: Option<String>,
    more_units: Option<Vec<String>>,
    exec: Option<Vec<String>>,
    address: Option<Vec<String>>,
}

impl Launch {
    /// `None` unless these [settings](Attachment::settings) have failover.
    pub fn of(settings: &str) -> Option<Self> {
        #[derive(Deserialize)]
        struct Settings {
            service: [Launch; 1],
        }
        let Settings { service: [launch] } = toml::from_str(settings).ok()?;
        Some(launch)
    }
}

impl AppSettings {
    /// Its paths.
    pub fn scope(&self) -> Result<Scope, AppError> {
        Ok(Scope::new(&self.root, &self.paths, &self.exclude)?.with_account(self.account.clone()))
    }
}

impl Attachment {
    /// In the default places below `root`.
    pub fn new(name: &AppName, definition: &Definition, root: &Path, node: &str) -> Self {
        Self {
            app: AppSettings {
                name: name.clone(),
                root: root.to_owned(),
                paths: definition.paths.clone(),
                exclude: definition.exclude.clone(),
                capture: definition.capture,
                definition: definition.digest(),
                account: None,
                unit: definition
                    .unit
                    .clone()
                    .filter(|_| definition.reload.is_some() && !cfg!(windows)),
                restart: definition.restart && definition.unit.is_none(),
                more_units: definition.more_units.clone(),
            },
            node: node.to_owned(),
            state: places::state(root).join("apps").join(name.as_str()),
        }
    }

    /// The default place of the settings.
    pub fn file(name: &AppName, root: &Path) -> PathBuf {
        places::settings(root)
            .join("apps")
            .join(format!("{name}.toml"))
    }

    /// Where the settings in `file` stay after the app was detached. They still open the agent's copies.
    pub fn detached_file(file: &Path) -> PathBuf {
        file.with_added_extension("detached")
    }

    /// `None` if the file does not exist.
    pub fn read(file: &Path) -> Result<Option<Self>, AppError> {
        #[derive(Deserialize)]
        struct Settings {
            node: String,
            state: PathBuf,
            set: [Set; 1],
        }
        #[derive(Deserialize)]
        struct Set {
            app: AppSettings,
        }
        let invalid = |why: String| AppError::Invalid(format!("{} {why}", file.display()));
        let text = match guarded_fs::read_to_string(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text.map_err(|error| {
                invalid(format!(
                    "cannot be read: {error}; run this as an administrator"
                ))
            })?,
        };
        let Settings {
            node,
            state,
            set: [Set { app }],
        } = toml::from_str(&text).map_err(|_| {
            invalid("was not written by `kvctl app attach`; move it away".to_owned())
        })?;
        Ok(Some(Self { app, node, state }))
    }

    /// The context of the agent.
    pub fn context(&self) -> PathBuf {
        self.state.join("identity").join("context.toml")
    }

    /// The folder of the certificate's versions.
    pub fn certificate_folder(&self) -> PathBuf {
        self.state.join("certificate")
    }

    /// The manifest that the agent has installed last, from its record.
    pub fn installed(&self) -> Option<Manifest> {
        let record = guarded_fs::read(self.record_file()).ok()?;
        let mut record: Json = serde_json::from_slice(&record).ok()?;
        serde_json::from_value(record.pointer_mut("/installed/manifest")?.take()).ok()
    }

    /// Without this file, the agent takes the files on the disk for foreign ones.
    pub fn record_file(&self) -> PathBuf {
        self.state.join(format!("records/{}.json", self.app.name))
    }

    /// The complete settings of the agent.
    pub fn settings(
        &self,
        definition: &Definition,
        reader: &KeyReader,
    ) -> Result<String, AppError> {
        let name = &self.app.name;
        let (hook, health) = (hook(definition), health(definition));
        let check = definition
            .check
            .as_ref()
            .map(|check| json!({ "exec": shell(check) }));
        let mut settings = json!({
            "context": self.context().to_str(), "state": self.state.to_str(), "node": self.node,
            "set": [{
                "name": name, "prefixes": [name.prefix()], "secrets": true, "app": self.app,
                // One write changes all files, so there is nothing to wait for.
                "settle": "1ms",
                "check": check, "hook": hook, "health": health, "start_timeout": definition.start_timeout,
            }],
        });
        let mut needs = vec![name.to_string()];
        if let Some(certificate) = definition.certificate_name(name) {
            let folder = self.certificate_folder();
            let (owner, group) = match reader {
                KeyReader::Nobody => (None, None),
                KeyReader::User(user) => (Some(user), None),
                KeyReader::UserAfterRoot(user) => (Some(user), Some("0")),
                KeyReader::Group(group) => (None, Some(group.as_str())),
            };
            settings["certificate"] = json!([{
                "name": certificate.as_str(), "folder": folder.to_str(), "files": ["pem", "combined"],
                "owner": owner, "group": group, "key_mode": group.map(|_| "0640"),
                "store": cfg!(windows).then_some(true), "hook": hook,
            }]);
            needs.push(format!("certificate:{certificate}"));
        }
        if definition.failover {
            let list = |all: &[String]| (!all.is_empty()).then(|| json!(all));
            settings["service"] = json!([{
                "name": name, "unit": definition.unit, "more_units": list(&definition.more_units),
                "exec": definition.exec.as_deref().map(shell), "needs": needs, "address": list(&definition.addresses),
                "health": health, "lease": definition.lease, "start_timeout": definition.start_timeout,
                "grace": definition.grace, "prefer": list(&definition.prefer),
            }]);
        }
        remove_nulls(&mut settings);
        let text =
            toml::to_string(&settings).map_err(|error| AppError::Invalid(error.to_string()))?;
        Ok(format!(
            "# `kvctl app attach {name}` writes this file, and replaces your changes.\n\n{text}"
        ))
    }
}

fn hook(definition: &Definition) -> Option<Json> {
    match (definition.reload.as_deref().map(shell), &definition.unit) {
        (Some(exec), unit) if cfg!(windows) => Some(json!({ "exec": exec, "while_running": unit })),
        (Some(exec), _) => Some(json!({ "exec": exec })),
        (None, Some(unit)) if cfg!(windows) || definition.restart => {
            Some(json!({ "restart": unit }))
        }
        (None, Some(_)) => {
            let command = RELOAD_OR_RESTART.into_iter().chain(services(definition));
            Some(json!({ "exec": Vec::from_iter(command) }))
        }
        (None, None) => None,
    }
}

fn health(definition: &Definition) -> Option<Json> {
    let mut health = match (&definition.health, &definition.unit) {
        (Some(health), _) => match health.split_once("://") {
            Some(("http" | "https", _)) => {
                let name = definition.dns.first().filter(|it| !it.contains('*'));
                json!({ "url": health, "server_name": name })
            }
            Some(("tcp", address)) => json!({ "tcp": address }),
            _ => json!({ "exec": shell(health) }),
        },
        (None, Some(_)) if !definition.listening.is_empty() => {
            json!({ "listening": definition.listening })
        }
        // With failover, the guard watches the units. On Windows, the service is stopped on a passive node.
        (None, Some(unit)) if !definition.failover && !cfg!(windows) => {
            let command = IS_ACTIVE.into_iter().chain([unit.as_str()]);
            json!({ "exec": Vec::from_iter(command) })
        }
        (None, _) => return None,
    };
    health["interval"] = json!("2s");
    Some(health)
}

fn services(definition: &Definition) -> impl Iterator<Item = &str> {
    definition.units().filter(|it| !is_socket(it))
}

fn shell(command: &str) -> Json {
    json!(holdfast_os::shell(command))
}

/// With the units after it, the default hook. The agent knows it, and carries out a restart step by step.
pub const RELOAD_OR_RESTART: [&str; 3] = ["systemctl", "reload-or-restart", "--"];
/// With a unit after it, the default health check.
pub const IS_ACTIVE: [&str; 4] = ["systemctl", "is-active", "--quiet", "--"];

/// TOML has none.
fn remove_nulls(json: &mut Json) {
    match json {
        Json::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Json::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
