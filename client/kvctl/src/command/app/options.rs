//! The options of `app add` and `app set` that make up a definition.

use std::path::Path;

use holdfast_app::{Definition, Scope, is_socket};
use holdfast_client::certificates::CertificateName;

use crate::error::CommandError;

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Leave out what belongs to one node: a name, or the end of a path. * stands for any characters. May be repeated
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,

    /// Service of systemd or Windows, which is reloaded after a change, or else restarted. With systemd, it may be repeated
    #[arg(long, value_name = "UNIT")]
    unit: Vec<String>,

    /// With failover and without systemd: shell command that runs the service in the foreground
    #[arg(long, value_name = "COMMAND", conflicts_with = "unit")]
    exec: Option<String>,

    /// Shell command that fails if the files are invalid, such as 'nginx -t'
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,

    /// Shell command that makes the service read its files, instead of a reload of the unit
    #[arg(long, value_name = "COMMAND")]
    reload: Option<String>,

    /// Restart the service after a change, instead of reloading it
    #[arg(long, conflicts_with = "reload")]
    restart: bool,

    /// How to find out whether the service works: a URL, tcp://HOST:PORT, or a shell command
    #[arg(long, value_name = "CHECK")]
    health: Option<String>,

    /// Name in a certificate that the cluster issues and renews for the service. May be repeated
    #[arg(long, value_name = "NAME")]
    dns: Vec<String>,

    /// Existing certificate that the service gets instead
    #[arg(long, value_name = "NAME", conflicts_with = "dns")]
    certificate: Option<CertificateName>,

    /// On Linux: user who reads the private key, unless the unit has User= [default: that of the running service]
    #[arg(long, value_name = "USER")]
    pub(super) key_user: Option<String>,

    /// Address that moves with the service, such as 192.0.2.50/24; implies --failover. May be repeated
    #[arg(long, value_name = "ADDRESS")]
    address: Vec<String>,

    /// Accept an address that another service has, because the two run in separate networks
    #[arg(long, requires = "address")]
    pub(super) reuse_address: bool,

    /// Run the service on one node at a time
    #[arg(long)]
    failover: bool,

    /// With failover: time after which another node takes over from a silent one [default: 6s]
    #[arg(long, value_name = "DURATION")]
    lease: Option<String>,

    /// Time for the service to become healthy after a start [default: 60s]
    #[arg(long, value_name = "DURATION")]
    start_timeout: Option<String>,

    /// With failover: time for the service to stop in a move, after which it is killed [default: 30s]
    #[arg(long, value_name = "DURATION")]
    grace: Option<String>,

    /// With failover: node that takes over before the others. May be repeated, the best first
    #[arg(long, value_name = "NODE")]
    prefer: Vec<String>,

    /// Publish the changes that the service or you make to the files, without `kvctl app push`
    #[arg(long)]
    capture: bool,
}

impl Options {
    /// Each option that was given replaces its value, and the options that it excludes.
    pub(super) fn apply(&self, definition: &mut Definition) {
        if !self.unit.is_empty() {
            set_units(definition, self.unit.iter().map(|it| with_suffix(it)));
            definition.exec = None;
        }
        if self.exec.is_some() {
            set_units(definition, []);
        }
        if self.restart {
            definition.reload = None;
        }
        if self.certificate.is_some() {
            definition.dns.clear();
        }
        if !self.dns.is_empty() {
            definition.certificate = None;
        }
        let certificate = self.certificate.as_ref().map(ToString::to_string);
        for (given, value) in [
            (&self.exec, &mut definition.exec),
            (&self.check, &mut definition.check),
            (&self.reload, &mut definition.reload),
            (&self.health, &mut definition.health),
            (&certificate, &mut definition.certificate),
            (&self.key_user, &mut definition.user),
            (&self.lease, &mut definition.lease),
            (&self.start_timeout, &mut definition.start_timeout),
            (&self.grace, &mut definition.grace),
        ] {
            if given.is_some() {
                value.clone_from(given);
            }
        }
        for (given, list) in [
            (&self.exclude, &mut definition.exclude),
            (&self.dns, &mut definition.dns),
            (&self.address, &mut definition.addresses),
            (&self.prefer, &mut definition.prefer),
        ] {
            if !given.is_empty() {
                list.clone_from(given);
            }
        }
        definition.restart = self.restart || (definition.restart && self.reload.is_none());
        definition.failover |= self.failover || !self.address.is_empty();
        definition.capture |= self.capture;
    }

    /// Fails if `--key-user` would have no effect.
    pub(super) fn check_key_user(&self, definition: &Definition) -> Result<(), CommandError> {
        let has_use = definition.unit.is_some()
            && definition.has_certificate()
            && !definition.is_for_windows();
        if self.key_user.is_some() && !has_use {
            return Err(CommandError::usage(
                "--key-user needs a --unit of systemd, and --dns or --certificate; nothing was stored",
            ));
        }
        Ok(())
    }

    /// Whether they name something for which Holdfast looks at the service.
    pub(super) fn concern_the_service(&self) -> bool {
        let lists = [&self.unit, &self.dns, &self.address];
        let concern_the_key = self.certificate.is_some() || self.key_user.is_some();
        concern_the_key || lists.iter().any(|it| !it.is_empty())
    }
}

/// Fails if no machine could attach the app.
pub(super) fn check(definition: &Definition) -> Result<(), CommandError> {
    let checked = Scope::of(definition, Path::new("/")).and_then(|_| Ok(definition.check()?));
    checked.map_err(|why| CommandError::usage(why.to_string()))
}

/// The first service becomes the main unit. Sockets come last, and no unit is there twice.
pub(super) fn set_units(definition: &mut Definition, units: impl IntoIterator<Item = String>) {
    let mut all: Vec<String> = Vec::new();
    for unit in units {
        if !all.contains(&unit) {
            all.push(unit);
        }
    }
    all.sort_by_key(|unit| is_socket(unit));
    let has_service = all.first().is_some_and(|it| !is_socket(it));
    definition.unit = has_service.then(|| all.remove(0));
    definition.more_units = all;
}

/// Forgets what was found out for options that the definition no longer has.
pub(super) fn drop_unused_findings(definition: &mut Definition) {
    let mut listening = std::mem::take(&mut definition.listening);
    listening.retain(|unit| definition.health.is_none() && definition.units().any(|it| it == unit));
    definition.listening = listening;
    if definition.unit.is_none() || !definition.has_certificate() {
        definition.user = None;
    }
}

/// The paths and options of `earlier` that `new` lacks, as one would type them. Another value of a single option is no loss.
pub(super) fn removed(earlier: &Definition, new: &Definition) -> Vec<String> {
    let mut removed = Vec::new();
    for ((option, before), (_, now)) in lists(earlier).into_iter().zip(lists(new)) {
        let lost = before.iter().filter(|it| !now.contains(it));
        removed.extend(lost.map(|value| format!("{option} {value}")));
    }
    for ((option, before), (_, now)) in singles(earlier).into_iter().zip(singles(new)) {
        if let (Some(value), None) = (before, now) {
            removed.push(format!("{option} {value}").trim_end().to_owned());
        }
    }
    removed
}

fn lists(definition: &Definition) -> [(&'static str, Vec<String>); 6] {
    let paths = definition.paths.iter();
    let paths = paths.map(|it| holdfast_app::windows_path::shown(it));
    [
        ("the path", paths.collect()),
        ("--exclude", definition.exclude.clone()),
        ("--unit", definition.units().map(str::to_owned).collect()),
        ("--dns", definition.dns.clone()),
        ("--address", definition.addresses.clone()),
        ("--prefer", definition.prefer.clone()),
    ]
}

fn singles(definition: &Definition) -> [(&'static str, Option<&str>); 11] {
    [
        ("--exec", definition.exec.as_deref()),
        ("--check", definition.check.as_deref()),
        ("--reload", definition.reload.as_deref()),
        ("--restart", definition.restart.then_some("")),
        ("--health", definition.health.as_deref()),
        ("--certificate", definition.certificate.as_deref()),
        ("--failover", definition.failover.then_some("")),
        ("--lease", definition.lease.as_deref()),
        ("--start-timeout", definition.start_timeout.as_deref()),
        ("--grace", definition.grace.as_deref()),
        ("--capture", definition.capture.then_some("")),
    ]
}

fn with_suffix(unit: &str) -> String {
    if unit.ends_with(".service") || is_socket(unit) || cfg!(windows) {
        unit.to_owned()
    } else {
        format!("{unit}.service")
    }
}
