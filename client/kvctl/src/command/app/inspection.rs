//! Asks the running system about the units of an app, shows the answers, and completes the definition with them.

use std::{collections::BTreeSet, fs, process::Command};

use holdfast_app::{
    Definition, is_socket,
    listening::{Listener, listeners, listening_processes},
    unit::why_unwatchable,
};
use holdfast_os::Owner;

use super::{
    agent_settings::output_of,
    known_units::{self, KnownUnit},
    options::set_units,
    systemd::{self, Unit},
};
use crate::{error::CommandError, session::Session};

/// Gives each unit its real name, which its guard and its drop-ins need.
pub(super) fn resolve_aliases(
    session: &Session,
    definition: &mut Definition,
) -> Result<(), CommandError> {
    let Some(units) = installed_units(definition)? else {
        return Ok(());
    };
    for unit in units.iter().filter(|it| it.name != it.get("Id")) {
        let (alias, real) = (&unit.name, unit.get("Id"));
        session
            .output
            .info(format_args!("{alias} is another name of {real}"));
    }
    set_units(definition, units.iter().map(|it| it.get("Id").to_owned()));
    Ok(())
}

/// Fails if a unit cannot be watched. Changes nothing on a machine that lacks the units.
pub(super) fn inspect(
    session: &Session,
    definition: &mut Definition,
    adds_check: bool,
) -> Result<(), CommandError> {
    let Some(mut services) = installed_units(definition)? else {
        return Ok(());
    };
    services.retain(|it| !is_socket(&it.name));
    let mut inspection = Inspection {
        session,
        definition,
        services,
    };
    let is_running = inspection.services.iter().all(Unit::is_active);
    if is_running {
        inspection.find_ports();
    }
    inspection.check_watchable()?;
    inspection.find_sockets()?;
    if is_running {
        inspection.find_user()
    } else {
        session.output.warn(
            "the service does not run here, so its ports and its user are unknown. To complete the app, run `kvctl app set` with \
             the same --unit where the service runs",
        )
    }
    if adds_check && inspection.definition.check.is_none() {
        inspection.find_check();
    }
    inspection.advise();
    Ok(())
}

struct Inspection<'a> {
    session: &'a Session,
    definition: &'a mut Definition,
    /// The main one first.
    services: Vec<Unit>,
}

impl Inspection<'_> {
    fn check_watchable(&self) -> Result<(), CommandError> {
        let Definition {
            health, listening, ..
        } = &*self.definition;
        let why = |unit: &Unit| {
            let has_health_check = health.is_some() || listening.contains(&unit.name);
            why_unwatchable(&unit.name, |it| unit.get(it), has_health_check)
        };
        match self.services.iter().find_map(why) {
            Some(why) => Err(CommandError::usage(format!("{why}. Nothing was stored"))),
            None => Ok(()),
        }
    }

    fn find_sockets(&mut self) -> Result<(), CommandError> {
        let mut units = Vec::from_iter(self.definition.units().map(str::to_owned));
        for service in &self.services {
            let triggers = service.get("TriggeredBy").split_whitespace();
            for name in triggers.filter(|it| is_socket(it)) {
                let socket = Unit::show(name)?;
                let is_used = socket.is_active() || socket.get("UnitFileState") == "enabled";
                if is_used && !units.contains(&socket.name) {
                    self.info(format!(
                        "{name} starts {}, so it belongs to the app",
                        service.name
                    ));
                    units.push(socket.name);
                }
            }
        }
        set_units(self.definition, units);
        Ok(())
    }

    fn find_ports(&mut self) {
        let mut listening = Vec::new();
        let mut of_all = Vec::new();
        for service in &self.services {
            let found = listeners(service.get("ControlGroup")).unwrap_or_default();
            self.warn_of_udp(service, &found);
            if !found.is_empty() && self.definition.health.is_none() {
                let (name, ports) = (&service.name, ports(&found));
                self.info(format!("{name} listens on {ports}; it counts as healthy only while it listens somewhere"));
                listening.push(name.clone());
            }
            of_all.extend(found);
        }
        self.warn_of_unused_addresses(&of_all);
        self.definition.listening = listening;
    }

    fn warn_of_unused_addresses(&self, listeners: &[Listener]) {
        // The ports of socket units belong to systemd.
        let is_triggered = |it: &Unit| !it.get("TriggeredBy").is_empty();
        if listeners.is_empty() || self.services.iter().any(is_triggered) {
            return;
        }
        let used = BTreeSet::from_iter(listeners.iter().map(|it| it.address.ip().to_string()));
        let shown = Vec::from_iter(used).join(", ");
        let is_served = |address| listeners.iter().any(|it| it.serves(address));
        for address in &self.definition.addresses {
            let address = address.split('/').next().unwrap_or(address);
            if address.parse().is_ok_and(|it| !is_served(it)) {
                self.warn(format!(
                    "the service listens only on {shown}; unless it uses every address that exists at its start, let it listen \
                     on {address}, or clients are refused there"
                ));
            }
        }
    }

    fn warn_of_udp(&self, service: &Unit, listeners: &[Listener]) {
        let is_on_all = |it: &Listener| it.is_udp && it.address.ip().is_unspecified();
        let on_all = Vec::from_iter(listeners.iter().copied().filter(is_on_all));
        let (Some(address), false) = (self.definition.addresses.first(), on_all.is_empty()) else {
            return;
        };
        let address = address.split('/').next().unwrap_or(address);
        let remedy = match KnownUnit::of(&service.name).udp_setting {
            "" => format!(
                "let it listen on {address}, unless it answers from the address that was asked"
            ),
            setting => format!("add `{setting}` to its settings, unless they have that"),
        };
        self.warn(format!(
            "{} listens for UDP on all addresses ({}), so its answers may not come from {address}, and clients then ignore them; {remedy}",
            service.name,
            ports(&on_all)
        ));
    }

    /// `attach` reads the unit's own user on each node.
    fn find_user(&mut self) {
        if !self.definition.has_certificate() {
            return;
        }
        let main = &self.services[0];
        if main.is_dynamic() {
            return self
                .info("the dynamic user of the service may read the private key".to_owned());
        }
        if !main.get("User").is_empty() {
            return self.info(format!(
                "the user {} may read the private key",
                main.get("User")
            ));
        }
        let found = serving_user(main);
        let Some(user) = self.definition.user.clone().or(found.clone()) else {
            return self.info("only root may read the private key; if another user opens it, name that user with --key-user".to_owned());
        };
        self.info(format!("the user {user} may read the private key"));
        if let Some(other) = found.filter(|it| *it != user) {
            self.warn(format!(
                "the service runs as {other}; if that user opens the key, add --key-user {other}"
            ));
        }
        self.definition.user = Some(user);
    }

    fn find_check(&mut self) {
        let mut checks = Vec::from_iter(self.definition.units().filter_map(known_units::check_of));
        checks.retain(|check| {
            // Its output may quote a password.
            let passes = output_of(Command::new("/bin/sh").args(["-c", check])).is_ok();
            if !passes {
                self.warn(format!("`{check}` fails now, so it is not used as a check"));
            }
            passes
        });
        if !checks.is_empty() {
            let check = checks.join(known_units::AND);
            self.info(format!(
                "the check is `{check}`; --check replaces it, and --no-check declines it"
            ));
            self.definition.check = Some(check);
        }
    }

    fn advise(&self) {
        let definition = &self.definition;
        let can_reload = self.services.iter().all(|it| it.get("CanReload") == "yes");
        let is_reloaded = !definition.restart && (can_reload || definition.reload.is_some());
        if is_reloaded && definition.check.is_none() {
            self.warn("the service is only signalled, so a bad change may go unnoticed; add --restart, or a --check");
        }
        for service in &self.services {
            let (name, known) = (&service.name, KnownUnit::of(&service.name));
            if is_reloaded && known.keeps_certificate && definition.has_certificate() {
                self.warn(format!(
                    "{name} reads a renewed certificate only when it starts; add --restart"
                ));
            }
            let is_excluded = definition.exclude.iter().any(|it| it == known.own_file);
            if !known.own_file.is_empty() && !is_excluded {
                self.warn(format!(
                    "{name} needs the {0} of its own node; add --exclude {0}",
                    known.own_file
                ));
            }
            if !known.grace.is_empty() && definition.failover && definition.grace.is_none() {
                self.warn(format!(
                    "{name} waits for its clients in each move; add --grace {}",
                    known.grace
                ));
            }
        }
    }

    fn info(&self, message: String) {
        self.session.output.info(message);
    }

    fn warn(&self, message: impl std::fmt::Display) {
        self.session.output.warn(message);
    }
}

/// `None` unless the app has units, and this machine has them all.
fn installed_units(definition: &Definition) -> Result<Option<Vec<Unit>>, CommandError> {
    if definition.unit.is_none() || definition.is_for_windows() || !systemd::is_running() {
        return Ok(None);
    }
    let units: Vec<_> = definition
        .units()
        .map(Unit::show)
        .collect::<Result<_, _>>()?;
    Ok(units.iter().all(Unit::is_loaded).then_some(units))
}

/// The user of the main process, or else that of the processes that listen. If root is among those, it reads the key for them.
fn serving_user(unit: &Unit) -> Option<String> {
    user_of(unit.get("MainPID")).or_else(|| {
        let processes = listening_processes(unit.get("ControlGroup")).ok()?;
        let mut users = BTreeSet::from_iter(processes.iter().map(|pid| user_of(pid)));
        users.pop_first()?.filter(|_| users.is_empty())
    })
}

/// `None` for root, and for `nobody`, whom unrelated programs share.
fn user_of(pid: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let ids = status.lines().find_map(|it| it.strip_prefix("Uid:"))?;
    let effective = ids.split_whitespace().nth(1)?;
    let owner = Owner::resolve(Some(effective), None).ok()?;
    (![0, NOBODY].contains(&owner.uid)).then(|| owner.names().0)
}

fn ports(listeners: &[Listener]) -> String {
    let ports = BTreeSet::from_iter(listeners.iter().map(|it| (it.address.port(), it.is_udp)));
    let shown = ports.into_iter().map(|(port, is_udp)| {
        if is_udp {
            format!("{port}/udp")
        } else {
            format!("{port}/tcp")
        }
    });
    Vec::from_iter(shown).join(", ")
}

const NOBODY: u32 = 65_534;
