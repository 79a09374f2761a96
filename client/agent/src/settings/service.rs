//! A service that runs on one node of several.

use std::{collections::BTreeSet, time::Duration};

#[cfg(unix)]
use holdfast_guard::{BootTime, Deadline};
use holdfast_model::{lease::certain_time, service::ServiceName};
use serde::{Deserialize, Deserializer, de::Error as _};

use super::{
    Action, DurationSetting, HealthSettings, HookSettings, InvalidField, SetSettings,
    hook::{check_exec, in_start_order, is_unit},
};
use crate::service::FloatingAddress;

/// A service for which this node is a candidate: exactly one of `unit` and `exec`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceSettings {
    /// All candidates of the service use this name.
    pub(crate) name: ServiceName,
    /// A service of systemd.
    pub(crate) unit: Option<String>,
    /// Further services and sockets that run under the guard of `unit`. `kvctl app attach` writes it.
    #[serde(default)]
    pub(crate) more_units: Vec<String>,
    /// Program and arguments, without a shell. It must stay in the foreground.
    pub(crate) exec: Option<Vec<String>>,
    /// Sets and certificates (`certificate:NAME`) that must be up to date before this node takes over.
    #[serde(default)]
    pub(crate) needs: Vec<String>,
    /// One address or a list of them, which move with the service.
    #[serde(default, rename = "address", deserialize_with = "addresses")]
    pub(crate) addresses: Vec<FloatingAddress>,
    /// Nodes in the order in which they take over. Default: by name.
    #[serde(default)]
    pub(crate) prefer: Vec<String>,
    /// Time for which a more preferred node must be ready before the service moves there. Default: it stays.
    pub(crate) move_back: Option<DurationSetting>,
    /// Time after which another node takes over from a silent one. Default: 6s; at most 5m.
    #[serde(default = "seconds::<6>")]
    pub(crate) lease: DurationSetting,
    /// Time between SIGTERM and SIGKILL when the lease runs out. It is a part of the lease. Default: 1500ms.
    #[serde(default = "default_stop_timeout")]
    pub(crate) stop_timeout: DurationSetting,
    /// The same for moves and restarts, during which the lease is renewed. Default: 30s, and 5s after a failure.
    grace: Option<DurationSetting>,
    /// Time for the service to become healthy. Default: 60s, and less for a restart of a service that starts quickly.
    pub(crate) start_timeout: Option<DurationSetting>,
    /// Restarts on this node before the service moves. Default: 3.
    #[serde(default = "default_restarts")]
    pub(crate) restarts: u32,
    /// Default: `stop`.
    #[serde(default)]
    pub(crate) without_quorum: WithoutQuorum,
    /// How to find out whether the service works.
    pub(crate) health: Option<HealthSettings>,
    /// Runs when the service has become healthy on this node.
    pub(crate) hook: Option<HookSettings>,
}

/// What the active node does while it cannot renew its lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum WithoutQuorum {
    #[default]
    Stop,
    /// In a partition, two nodes can then run the service.
    Continue,
}

impl ServiceSettings {
    /// The name of its table in messages about the settings.
    pub(crate) fn table(&self) -> String {
        format!("service[{}]", self.name)
    }

    /// All its units, in the order in which they start.
    pub(crate) fn units(&self) -> Vec<&str> {
        in_start_order(self.unit.as_deref(), &self.more_units)
    }

    /// The time between SIGTERM and SIGKILL while the lease is renewed.
    pub(crate) fn grace(&self, has_failed: bool) -> Duration {
        let default = if has_failed {
            GRACE_AFTER_FAILURE
        } else {
            GRACE
        };
        self.grace.map_or(default, DurationSetting::get)
    }

    /// When the service must end if no renewal follows the one that was sent at `sent_at`.
    #[cfg(unix)]
    pub(crate) fn deadline(&self, sent_at: BootTime, ttl: Duration) -> Deadline {
        let mut deadline = Deadline::new(sent_at, certain_time(ttl), self.stop_timeout.get());
        deadline.stop_at = deadline
            .stop_at
            .max(sent_at + MIN_RUNNING_TIME)
            .min(deadline.kill_at);
        deadline
    }

    pub(super) fn check(
        &self,
        node: &str,
        sets: &[SetSettings],
        earlier: &[Self],
    ) -> Result<(), InvalidField> {
        let invalid = |field: &str, why: String| Err(InvalidField::new(field, why));
        match (&self.unit, &self.exec) {
            (Some(unit), None)
                if is_unit(unit) && unit.ends_with(".service") && unit.len() <= MAX_UNIT_BYTES => {}
            (Some(unit), None) => {
                let why = format!(
                    "{unit:?} is not a name such as \"nginx.service\" of at most {MAX_UNIT_BYTES} bytes"
                );
                return invalid("unit", why);
            }
            (None, Some(exec)) => check_exec(exec)?,
            _ => {
                return invalid(
                    "unit",
                    "a service needs exactly one of unit and exec".to_owned(),
                );
            }
        }
        let has_main = self.unit.is_some();
        if !self.more_units.iter().all(|it| has_main && is_unit(it)) {
            return invalid("more_units", "it needs unit, and names of units".to_owned());
        }
        for (field, node) in self
            .prefer
            .iter()
            .map(|node| ("prefer", &**node))
            .chain([("node", node)])
        {
            self.name
                .node_keys(node)
                .map_err(|why| InvalidField::new(field, why.0))?;
        }
        if self.move_back.is_some() && self.prefer.is_empty() {
            return invalid(
                "move_back",
                "no node is preferred; add prefer = [\"NODE\"]".to_owned(),
            );
        }
        if let Some(unknown) = self
            .needs
            .iter()
            .find(|need| sets.iter().all(|set| set.name.as_str() != *need))
        {
            let why = format!(
                "{unknown:?} is no [[set]] of this agent; name a certificate as \"certificate:NAME\""
            );
            return invalid("needs", why);
        }
        if self.lease.get() > MAX_LEASE {
            return invalid("lease", "the longest is 5m".to_owned());
        }
        if self.stop_timeout.get() + MIN_RENEWAL_TIME > self.lease.get() {
            let why = format!(
                "{:?} does not fit into a lease of {:?}, which needs another {MIN_RENEWAL_TIME:?} to be renewed; shorten it, \
                 or set a longer lease",
                self.stop_timeout.get(),
                self.lease.get()
            );
            return invalid("stop_timeout", why);
        }
        if let Some(health) = &self.health {
            health.check().map_err(|invalid| invalid.within("health"))?;
        }
        if let Some(hook) = &self.hook {
            hook.check().map_err(|invalid| invalid.within("hook"))?;
            if !matches!(hook.action(), Action::Exec(_)) {
                return invalid(
                    "hook.exec",
                    "the hook of a service is a program; use exec".to_owned(),
                );
            }
        }
        let ips = BTreeSet::from_iter(self.addresses.iter().map(|address| address.ip));
        if ips.len() < self.addresses.len() {
            return invalid(
                "address",
                "the list has an address twice; remove one".to_owned(),
            );
        }
        for other in earlier {
            let shared = [
                ("name", other.name == self.name),
                ("unit", self.unit.is_some() && other.unit == self.unit),
                (
                    "address",
                    other
                        .addresses
                        .iter()
                        .any(|address| ips.contains(&address.ip)),
                ),
            ];
            if let Some((field, _)) = shared.into_iter().find(|(_, is_shared)| *is_shared) {
                return invalid(field, format!("{} has the same; change one", other.table()));
            }
        }
        Ok(())
    }
}

fn addresses<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<FloatingAddress>, D::Error> {
    #[derive(Deserialize)]
    #[serde(
        untagged,
        expecting = "expected an address in quotes, or a list of them"
    )]
    enum Texts {
        One(String),
        Several(Vec<String>),
    }

    let texts = match Texts::deserialize(deserializer)? {
        Texts::One(text) => vec![text],
        Texts::Several(texts) => texts,
    };
    texts
        .iter()
        .map(|text| text.parse().map_err(D::Error::custom))
        .collect()
}

fn seconds<const SECONDS: u64>() -> DurationSetting {
    DurationSetting::of(Duration::from_secs(SECONDS))
}

fn default_stop_timeout() -> DurationSetting {
    DurationSetting::of(Duration::from_millis(1_500))
}

fn default_restarts() -> u32 {
    3
}

const GRACE: Duration = Duration::from_secs(30);
/// A service that hangs ignores SIGTERM, and clients are waiting.
const GRACE_AFTER_FAILURE: Duration = Duration::from_secs(5);
/// For an election, or a restart of the agent.
const MIN_RENEWAL_TIME: Duration = Duration::from_secs(3);
/// After a renewal. A `stop_timeout` that leaves less is shortened.
const MIN_RUNNING_TIME: Duration = Duration::from_millis(2_500);
const MAX_LEASE: Duration = Duration::from_secs(300);
/// The address of its guard's socket contains it.
const MAX_UNIT_BYTES: usize = 80;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_grace_is_shortened_after_a_failure() {
        let times = |more: &str| {
            let settings: ServiceSettings =
                toml::from_str(&format!("name = 'web'\n{more}")).unwrap();
            [false, true].map(|has_failed| settings.grace(has_failed).as_secs())
        };
        assert_eq!(times(""), [30, 5]);
        assert_eq!(times("grace = '20s'"), [20; 2]);
    }

    #[test]
    fn a_service_is_killed_in_time_while_both_clocks_are_slewed() {
        for (lease, stop) in [(4, 1), (6, 3), (60, 2), (60, 57), (300, 2)] {
            let text = format!("name = 'web'\nlease = '{lease}s'\nstop_timeout = '{stop}s'");
            let settings: ServiceSettings = toml::from_str(&text).unwrap();
            let (sent_at, ttl) = (BootTime::now(), settings.lease.get());
            let deadline = settings.deadline(sent_at, ttl);
            let by_slow_clock = ttl.div_f64(1.0 + 1.0 / 12.0).mul_f64(1.0 - 1.0 / 12.0);
            assert!(deadline.kill_at < sent_at + by_slow_clock, "{text}");
            assert!(deadline.stop_at >= sent_at + MIN_RUNNING_TIME, "{text}");
        }
    }
}
