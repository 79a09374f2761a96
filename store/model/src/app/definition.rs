//! What an app consists of.

use std::{net::IpAddr, time::Duration};

use holdfast_pki::CertificateChain;
use holdfast_proto::{Value, access::Rule};
use serde::{Deserialize, Serialize};

use super::{AppName, digest};
use crate::{
    advice::quoted,
    certificate::{self, CertificateName, CertificatePurpose},
    duration,
    record::{Violation, require},
    service::ServiceName,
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
    /// The names in the certificate that has the name of the app.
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
    /// An existing certificate that it uses instead of one for [`Self::dns`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// Further services and sockets of systemd, which start and stop with [`Self::unit`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub more_units: Vec<String>,
    /// Who reads the private key, if the service changes to that user by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Without [`Self::health`]: the units that are healthy only while they listen on a port.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listening: Vec<String>,
    /// The time after which another node takes over from a silent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<String>,
    /// The time for the service to become healthy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_timeout: Option<String>,
    /// The time for the service to stop in a move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace: Option<String>,
    /// The nodes that take over first, in this order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub prefer: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    #[serde(flatten)]
    definition: Definition,
}

impl Definition {
    /// Parses and checks a stored one.
    pub fn read(value: &Value) -> Result<Self, Violation> {
        let stored = serde_json::from_str::<Stored>(value.as_str().unwrap_or_default()).ok();
        let Stored { format, definition } = stored.ok_or_else(|| {
            let why = "the definition of the app is damaged; roll it back, or use `kvctl app add --replace`";
            Violation(why.to_owned())
        })?;
        require((FIRST_FORMAT..=FORMAT).contains(&format), || {
            format!("the definition of the app has the newer format {format}; update this program")
        })?;
        definition.check().map(|()| definition)
    }

    /// As it is stored.
    pub fn to_value(&self) -> Value {
        let stored = Stored {
            format: self.format(),
            definition: self.clone(),
        };
        Value::Json(serde_json::to_string(&stored).expect("it has only text and flags"))
    }

    /// Earlier releases ignore unknown fields, so they get only what is safe without them.
    fn format(&self) -> u32 {
        let has_unguarded_unit = |unit: &String| self.failover || !is_socket(unit);
        let has_key_options = self.certificate.is_some() || self.user.is_some();
        let needs_newer = has_key_options
            || self.has_failover_options()
            || self.start_timeout.is_some()
            || self.more_units.iter().any(has_unguarded_unit);
        if needs_newer { FORMAT } else { FIRST_FORMAT }
    }

    fn has_failover_options(&self) -> bool {
        self.lease.is_some() || self.grace.is_some() || !self.prefer.is_empty()
    }

    /// All its units, the main one first.
    pub fn units(&self) -> impl Iterator<Item = &str> {
        self.unit.iter().chain(&self.more_units).map(String::as_str)
    }

    /// Whether its service gets a certificate.
    pub fn has_certificate(&self) -> bool {
        self.certificate.is_some() || !self.dns.is_empty()
    }

    /// Tells definitions apart.
    pub fn digest(&self) -> String {
        digest(&self.to_value().to_canonical())
    }

    /// The certificate whose private key the agents of this app get.
    pub fn certificate_name(&self, app: &AppName) -> Option<CertificateName> {
        let own = (!self.dns.is_empty()).then_some(app.as_str());
        self.certificate.as_deref().or(own)?.parse().ok()
    }

    /// Fails unless the app may have the key of [its certificate](Self::certificate_name), as far as that exists.
    pub fn check_certificate(
        &self,
        name: &CertificateName,
        purpose: Option<CertificatePurpose>,
        chain: Option<&CertificateChain>,
    ) -> Result<(), Violation> {
        // `openssl req -x509` also marks the certificate of a server as a CA.
        let is_server = purpose == Some(CertificatePurpose::Tls)
            && chain.is_some_and(|it| !it.info().names.is_empty());
        let is_ca = *name == certificate::service_ca()
            || purpose == Some(CertificatePurpose::Ca)
            || chain.is_some_and(|it| it.info().is_ca && !is_server);
        require(!is_ca, || {
            format!("{name} is a CA, and no app gets the key of a CA; choose another name")
        })?;
        let names = self.dns.iter().map(String::as_str);
        let is_for_names = purpose.is_none_or(|it| it == CertificatePurpose::Tls)
            && chain.is_some_and(|it| it.check_names(names).is_ok());
        let exists = purpose.is_some() || chain.is_some();
        require(self.dns.is_empty() || !exists || is_for_names, || {
            format!(
                "the certificate {name} exists, but not for {}; use it with `--certificate {name}`, or choose another name for the app",
                self.dns.join(", ")
            )
        })
    }

    /// Whether its paths are those of Windows.
    pub fn is_for_windows(&self) -> bool {
        self.paths.first().is_some_and(|path| is_windows_path(path))
    }

    /// Whether anything says that a service uses the files.
    pub fn has_service(&self) -> bool {
        [&self.unit, &self.exec, &self.reload, &self.health]
            .iter()
            .any(|it| it.is_some())
    }

    /// Whether an agent can restart its service.
    pub fn can_restart(&self) -> bool {
        self.unit.is_some() || self.exec.is_some()
    }

    /// Whether an agent can tell if its service runs.
    pub fn is_watched(&self) -> bool {
        self.can_restart() || self.health.is_some()
    }

    /// The command that shows, on a node, what its commands and its service have written.
    pub fn log_command(&self, name: &AppName) -> String {
        if self.is_for_windows() {
            return "Get-EventLog Application -Source kvagent -Newest 20".to_owned();
        }
        let units = self.units().map(|unit| format!(" -u {}", quoted(unit)));
        format!("journalctl -u kvagent@{name}{}", String::from_iter(units))
    }

    /// The least rights of its agents.
    pub fn rules(&self, name: &AppName) -> Vec<Rule> {
        let prefix = name.prefix();
        let mut rules = vec![format!("read,reveal:{prefix}")];
        if self.capture {
            rules.push(format!("write,delete:{prefix}files/"));
        }
        if let Some(certificate) = self.certificate_name(name) {
            rules.push(format!("read,reveal:{}", certificate.prefix()));
        }
        if self.failover {
            rules.push(format!("read,write,delete:holdfast/services/{name}/"));
        }
        let parse = |rule: &String| Rule::parse(false, rule).expect("the names fit into a rule");
        rules.iter().map(parse).collect()
    }

    /// Fails if it could not be attached, or could hide something from the person who attaches it. Machines also check its paths.
    pub fn check(&self) -> Result<(), Violation> {
        require(!self.paths.is_empty(), || {
            "an app needs a path; name a file or a folder".to_owned()
        })?;
        for path in &self.paths {
            require(is_plain_path(path), || {
                format!(
                    "{path:?} is not an absolute path below /; write it without `..`, as in /etc/shop"
                )
            })?;
        }
        if let Some(name) = &self.certificate {
            let is_name = name.parse::<CertificateName>().is_ok();
            require(is_name && self.dns.is_empty(), || {
                "--certificate needs the name of a certificate, and replaces --dns".to_owned()
            })?;
        }
        let commands = [
            &self.unit,
            &self.exec,
            &self.check,
            &self.reload,
            &self.health,
            &self.user,
        ];
        let lists = [
            &self.paths,
            &self.exclude,
            &self.dns,
            &self.addresses,
            &self.prefer,
        ];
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
        let allows_restart = self.can_restart() && self.reload.is_none();
        require(!self.restart || allows_restart, || {
            "--restart needs --unit or --exec, and replaces --reload".to_owned()
        })?;
        self.check_failover_options()?;
        if self.is_for_windows() {
            return self.check_for_windows();
        }
        self.check_units()?;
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

    fn check_units(&self) -> Result<(), Violation> {
        require(self.unit.is_some() || self.more_units.is_empty(), || {
            "a socket needs its service; name that with another --unit".to_owned()
        })?;
        let is_own = |unit: &String| self.units().any(|it| it == unit);
        require(self.listening.iter().all(is_own), || {
            "only units of the app can be required to listen".to_owned()
        })?;
        for (index, unit) in self.units().enumerate() {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || ":-_.@".contains(c);
            let has_suffix = unit.ends_with(".service") || (index > 0 && is_socket(unit));
            let is_name = !unit.starts_with(['-', '.']) && unit.chars().all(is_allowed);
            require(has_suffix && is_name, || {
                format!("{unit:?} is not a service of systemd; use a name such as nginx.service")
            })?;
        }
        Ok(())
    }

    fn check_failover_options(&self) -> Result<(), Violation> {
        require(self.failover || !self.has_failover_options(), || {
            "--lease, --grace and --prefer are only for a service with failover".to_owned()
        })?;
        for (option, text, least, most) in [
            ("lease", &self.lease, 5, 300),
            ("start-timeout", &self.start_timeout, 1, 3_600),
            ("grace", &self.grace, 1, 3_600),
        ] {
            let allowed = Duration::from_secs(least)..=Duration::from_secs(most);
            let is_allowed =
                |text: &String| duration::parse(text).is_some_and(|it| allowed.contains(&it));
            require(text.iter().all(is_allowed), || {
                format!("--{option} needs a time from {least}s to {}m", most / 60)
            })?;
        }
        let any_service: ServiceName = "app".parse().expect("it is a name");
        let mut nodes = self.prefer.iter();
        nodes.try_for_each(|node| any_service.node_keys(node).map(drop))
    }

    fn check_for_windows(&self) -> Result<(), Violation> {
        require(self.more_units.is_empty(), || {
            "an app on Windows has one service; name only one --unit".to_owned()
        })?;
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

/// Whether a path is absolute, is not `/`, and has no empty, `.` or `..` parts.
pub fn is_plain_path(path: &str) -> bool {
    let is_name = |name: &str| !["", ".", ".."].contains(&name) && !name.contains(char::is_control);
    path.strip_prefix('/')
        .is_some_and(|rest| rest.split('/').all(is_name))
}

/// Whether a stored path begins with a drive or with the registry.
pub fn is_windows_path(path: &str) -> bool {
    let first = path.strip_prefix('/').and_then(|it| it.split('/').next());
    first.is_some_and(|it| it == "HKLM:" || matches!(it.as_bytes(), [b'A'..=b'Z', b':']))
}

/// Whether a unit of systemd is a socket.
pub fn is_socket(unit: &str) -> bool {
    unit.ends_with(".socket")
}

const FIRST_FORMAT: u32 = 1;
/// Earlier releases refuse it.
const FORMAT: u32 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(fields: &str) -> Definition {
        serde_json::from_str(&format!(
            r#"{{"paths":["/etc/a"],"unit":"a.service"{fields}}}"#
        ))
        .unwrap()
    }

    #[test]
    fn earlier_releases_refuse_only_what_they_cannot_follow() {
        for (fields, format) in [
            ("", 1),
            (r#","listening":["a.service"],"failover":true"#, 1),
            (r#","more_units":["a.socket"]"#, 1),
            (r#","more_units":["a.socket"],"failover":true"#, 2),
            (r#","more_units":["b.service"]"#, 2),
            (r#","user":"a""#, 2),
            (r#","start_timeout":"2m""#, 2),
            (r#","grace":"2s","failover":true"#, 2),
        ] {
            assert_eq!(parse(fields).format(), format, "{fields}");
        }
        let released = r#"{"format":1,"paths":["/etc/a"],"exclude":[],"unit":"a.service","exec":null,"check":null,"reload":null,"health":null,"dns":[],"addresses":[],"failover":false,"capture":false}"#;
        assert_eq!(parse("").to_value().as_str(), Some(released));
    }

    #[test]
    fn failover_options_have_limits() {
        assert!(
            parse(r#","failover":true,"lease":"5m","grace":"1s","prefer":["n1"]"#)
                .check()
                .is_ok()
        );
        for wrong in [
            r#","lease":"10s""#,
            r#","failover":true,"lease":"4s""#,
            r#","failover":true,"lease":"301s""#,
            r#","failover":true,"grace":"10""#,
            r#","failover":true,"prefer":["a/b"]"#,
            r#","start_timeout":"0s""#,
            r#","more_units":["b.timer"]"#,
        ] {
            assert!(parse(wrong).check().is_err(), "{wrong}");
        }
    }
}
