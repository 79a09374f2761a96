//! What an app consists of.

use std::{net::IpAddr, path::Path};

use holdfast_client::{Rule, Value};
use serde::{Deserialize, Serialize};

use crate::{
    AppName, Scope,
    error::{AppError, require},
    windows_path,
};

/// The same for all nodes. It takes effect on a node when the app is attached there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Definition {
    /// Absolute paths of files and folders.
    pub paths: Vec<String>,
    /// Patterns of what is left out.
    pub exclude: Vec<String>,
    /// The service of systemd or of Windows.
    pub unit: Option<String>,
    /// Instead, a shell command that runs the service in the foreground.
    pub exec: Option<String>,
    /// A shell command that fails if the installed files are invalid.
    pub check: Option<String>,
    /// A shell command that makes the service read its files. Default: that of the unit.
    pub reload: Option<String>,
    /// A URL, `tcp://HOST:PORT`, or a shell command that succeeds while the service works.
    pub health: Option<String>,
    /// The names in its certificate. Without any, it has none.
    pub dns: Vec<String>,
    /// The addresses that move with the service, with the prefix lengths of their networks.
    pub addresses: Vec<String>,
    /// Whether it runs on one node at a time.
    pub failover: bool,
    /// Whether agents publish local changes.
    pub capture: bool,
    /// Whether a change restarts the service instead of reloading it. Definitions without it keep their digests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restart: bool,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    #[serde(flatten)]
    definition: Definition,
}

impl Definition {
    /// Parses and checks a stored one.
    pub fn read(value: &Value) -> Result<Self, AppError> {
        let stored = serde_json::from_str::<Stored>(value.as_str().unwrap_or_default()).ok();
        let Stored { format, definition } = stored.ok_or_else(|| {
            let why = "the definition of the app is damaged; roll it back, or use `kvctl app add --replace`";
            AppError::Invalid(why.to_owned())
        })?;
        require(format == FORMAT, || {
            format!("the definition of the app has the newer format {format}; update this program")
        })?;
        definition.check().map(|()| definition)
    }

    /// As it is stored.
    pub fn to_value(&self) -> Value {
        let stored = Stored {
            format: FORMAT,
            definition: self.clone(),
        };
        Value::Json(serde_json::to_string(&stored).expect("it has only text and flags"))
    }

    /// Tells definitions apart.
    pub fn digest(&self) -> String {
        crate::digest(&self.to_value().to_canonical())
    }

    /// Its paths below `root`.
    pub fn scope(&self, root: &Path) -> Result<Scope, AppError> {
        Scope::new(root, &self.paths, &self.exclude)
    }

    /// Whether its paths are those of Windows.
    pub fn is_for_windows(&self) -> bool {
        self.paths
            .first()
            .is_some_and(|path| windows_path::is_windows(path))
    }

    /// Whether anything says that a service uses the files.
    pub fn has_service(&self) -> bool {
        [&self.unit, &self.exec, &self.reload, &self.health]
            .iter()
            .any(|it| it.is_some())
    }

    /// The least rights of its agents.
    pub fn rules(&self, name: &AppName) -> Vec<Rule> {
        let prefix = name.prefix();
        let rules = [
            (true, format!("read,reveal:{prefix}")),
            (self.capture, format!("write,delete:{prefix}files/")),
            (
                !self.dns.is_empty(),
                format!("read,reveal:certificates/{name}/"),
            ),
            (
                self.failover,
                format!("read,write,delete:holdfast/services/{name}/"),
            ),
        ];
        let needed = rules.into_iter().filter(|(is_needed, _)| *is_needed);
        needed
            .map(|(_, rule)| {
                Rule::parse(false, &rule).expect("the name of an app fits into a rule")
            })
            .collect()
    }

    /// Fails if it could not be attached, or could hide something from the person who attaches it.
    pub fn check(&self) -> Result<(), AppError> {
        self.scope(Path::new("/"))?;
        let commands = [
            &self.unit,
            &self.exec,
            &self.check,
            &self.reload,
            &self.health,
        ];
        let lists = [&self.paths, &self.exclude, &self.dns, &self.addresses];
        for text in commands
            .into_iter()
            .flatten()
            .chain(lists.into_iter().flatten())
        {
            require(
                !text.trim().is_empty() && !text.contains(char::is_control),
                || format!("{text:?} is empty or has a control character; write it in one line"),
            )?;
        }
        let can_restart = (self.unit.is_some() || self.exec.is_some()) && self.reload.is_none();
        require(!self.restart || can_restart, || {
            "--restart needs --unit or --exec, and replaces --reload".to_owned()
        })?;
        if self.is_for_windows() {
            return self.check_for_windows();
        }
        if let Some(unit) = &self.unit {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || ":-_.@".contains(c);
            let is_unit = unit.ends_with(".service") && !unit.starts_with(['-', '.']);
            require(is_unit && unit.chars().all(is_allowed), || {
                format!("{unit:?} is not a service of systemd; use a name such as nginx.service")
            })?;
        }
        for address in &self.addresses {
            let is_address = address.split_once('/').is_some_and(|(ip, length)| {
                let bits = ip
                    .parse()
                    .map(|ip: IpAddr| if ip.is_ipv4() { 32 } else { 128 });
                bits.is_ok_and(|bits| length.parse().is_ok_and(|length: u8| length <= bits))
            });
            require(is_address, || {
                format!(
                    "{address:?} is not an address with the length of its network; write it as in 192.0.2.50/24"
                )
            })?;
        }
        require(
            !self.failover || self.unit.is_some() != self.exec.is_some(),
            || "a service with failover needs either --unit or --exec".to_owned(),
        )?;
        require(
            self.failover || (self.exec.is_none() && self.addresses.is_empty()),
            || {
                "Holdfast starts only services with failover; add --failover, or leave out --exec"
                    .to_owned()
            },
        )
    }

    fn check_for_windows(&self) -> Result<(), AppError> {
        require(
            !self.failover && self.exec.is_none() && self.addresses.is_empty(),
            || {
                "--failover, --address and --exec are not available on Windows; let the failover cluster move the service, and name it with --unit".to_owned()
            },
        )?;
        require(
            !self.unit.iter().any(|unit| unit.contains(['/', '\\'])),
            || {
                "--unit is not the name of a service; `sc query state= all` shows the names"
                    .to_owned()
            },
        )
    }
}

const FORMAT: u32 = 1;
