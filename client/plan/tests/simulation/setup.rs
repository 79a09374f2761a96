//! What kind of service a history has, and the settings of its agents.

use std::time::Duration;

use holdfast_model::service::Port;
use holdfast_plan::{Planner, service, set};
use holdfast_proto::Backoff;
use rand::{RngExt as _, rngs::SmallRng, seq::IndexedRandom as _};

use crate::world::{NAMES, seconds};

#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) kind: set::Kind,
    pub(crate) has_failover: bool,
    /// With failover, a second one may share the set.
    pub(crate) services: usize,
    pub(crate) has_certificate: bool,
    pub(crate) check: Check,
    pub(crate) reload: Reload,
    pub(crate) saves_when_it_starts: bool,
    pub(crate) saves_when_it_stops: bool,
    /// Whether systemd starts a unit again that has failed.
    pub(crate) is_restarted: bool,
    /// With this, the nodes are preferred in their order.
    pub(crate) move_back: Option<Duration>,
    pub(crate) start_time: Duration,
    pub(crate) stop_time: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reload {
    /// It ends if it cannot load its files.
    Strict,
    /// It then keeps its earlier settings, and says nothing.
    Lenient,
    /// Its unit can only be restarted.
    Impossible,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    None,
    /// It notices typos, but not every flaw.
    Plain,
    /// It also fails while the service does not run.
    NeedsService,
}

impl Setup {
    pub(crate) fn choose(random: &mut SmallRng) -> Self {
        let kinds = [
            set::Kind::Rendered,
            set::Kind::App { captures: false },
            set::Kind::App { captures: true },
            set::Kind::App { captures: true },
        ];
        let kind = *kinds.choose(random).unwrap();
        let has_failover = random.random_bool(0.6);
        let is_shared = has_failover && kind == set::Kind::Rendered && random.random_bool(0.5);
        let reloads = [Reload::Strict, Reload::Lenient, Reload::Impossible];
        let checks = [
            Check::None,
            Check::None,
            Check::Plain,
            Check::Plain,
            Check::NeedsService,
        ];
        let is_local_app = kind != set::Kind::Rendered && !has_failover;
        Self {
            kind,
            has_failover,
            services: 1 + usize::from(is_shared),
            has_certificate: !is_shared && random.random_bool(0.3),
            check: *checks[..4 + usize::from(is_local_app)]
                .choose(random)
                .unwrap(),
            saves_when_it_starts: kind == set::Kind::App { captures: true }
                && has_failover
                && random.random_bool(0.2),
            reload: *reloads[..3 - usize::from(is_shared)]
                .choose(random)
                .unwrap(),
            saves_when_it_stops: kind != set::Kind::Rendered && random.random_bool(0.3),
            is_restarted: !has_failover && random.random(),
            move_back: None,
            start_time: seconds(*[0.1, 0.1, 2.0, 25.0].choose(random).unwrap()),
            stop_time: seconds(*[0.05, 0.05, 3.0].choose(random).unwrap()),
        }
    }

    pub(crate) fn is_app(&self) -> bool {
        self.kind != set::Kind::Rendered
    }

    pub(crate) fn captures(&self) -> bool {
        self.kind == set::Kind::App { captures: true }
    }

    pub(crate) fn planner(&self, node: usize) -> Planner {
        let set = set::Rules {
            name: SET.to_owned(),
            kind: self.kind,
            has_check: self.check != Check::None,
            hook: set::Hook::Reload,
            service: (self.has_failover && self.services == 1).then_some(0),
            unit: (!self.has_failover).then_some(set::UnitKind::Local),
            health_interval: (!self.has_failover).then_some(HEALTH_INTERVAL),
            start_timeout: seconds(60.0),
            attempts: None,
            backoff: Backoff::from_millis(1_000, 60_000),
            settle: seconds(0.001),
            inspect: seconds(60.0),
        };
        let certificate = set::Rules {
            name: "certificate".to_owned(),
            kind: set::Kind::Certificate { has_probe: true },
            has_check: false,
            health_interval: None,
            ..set.clone()
        };
        let mut sets = vec![set];
        sets.extend(self.has_certificate.then_some(certificate));
        let needs = Vec::from_iter(0..sets.len());
        let service = |index: usize| service::Rules {
            name: SERVICES[index].parse().unwrap(),
            index,
            node: NAMES[node].to_owned(),
            needs: needs.clone(),
            lease: LEASE,
            restarts: 3,
            move_back: self.move_back,
            start_timeout: None,
            has_health_check: true,
            health_interval: HEALTH_INTERVAL,
        };
        Planner::new(sets, self.guarded().map(service).collect())
    }

    /// The positions of the services with failover.
    pub(crate) fn guarded(&self) -> std::ops::Range<usize> {
        0..if self.has_failover { self.services } else { 0 }
    }
}

pub(crate) const SET: &str = "shop";
pub(crate) const SERVICES: [&str; 2] = ["shop", "till"];
pub(crate) const LEASE: Duration = Duration::from_secs(6);
const HEALTH_INTERVAL: Duration = Duration::from_secs(15);
pub(crate) const PORT: Port = Port::Tcp(8000);
