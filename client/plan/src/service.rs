//! A service that runs on one node at a time, as this node sees it. The rules for its record are in [`holdfast_model::service`].
//!
//! | part | decides |
//! |---|---|
//! | `readiness` | whether this node could take over |
//! | `standby` | when it does |
//! | `tenure`, with `phase`, `pulse`, `failures` and `preference` | when the holder starts, restarts and gives up the service |
//! | `needs` | what the service and its sets tell each other, and the other nodes |
//!
//! Invariants:
//! 1. The service is released only after its guard is done.
//! 2. Stopping the service never waits for the cluster.

mod event;
mod failures;
mod needs;
mod phase;
mod preference;
mod pulse;
mod readiness;
mod rules;
mod standby;
mod tenure;

use std::time::Duration;

use holdfast_model::service::Port;
use holdfast_proto::LeaseId;

pub(crate) use self::needs::{Needs, usage_of};
pub use self::{
    event::{Effect, Event, Observation, Process, Report, Stop, View},
    readiness::Obstacle,
    rules::Rules,
};
use self::{standby::Standby, tenure::Tenure};
use crate::{Time, set::Activity, time::Clock};

/// This node as a candidate for one service.
pub(crate) struct Candidate {
    facts: Facts,
    role: Role,
    report: Report,
}

enum Role {
    Standby(Standby),
    Holder(Tenure),
}

/// What both roles know.
struct Facts {
    rules: Rules,
    /// `None` while this node has none.
    lease: Option<LeaseId>,
    view: Option<View>,
    /// What keeps this machine from running the service.
    setup_problem: Option<String>,
    /// A port of the service that another program has on this machine.
    taken_port: Option<Port>,
    is_shutting_down: bool,
    /// How long the service last took to become healthy here, or on a later holder if that was longer.
    start_time: Option<Duration>,
}

impl Candidate {
    pub(crate) fn new(rules: Rules) -> Self {
        Self {
            facts: Facts {
                rules,
                lease: None,
                view: None,
                setup_problem: Some(STARTING.to_owned()),
                taken_port: None,
                is_shutting_down: false,
                start_time: None,
            },
            role: Role::Standby(Standby::default()),
            report: Report {
                obstacle: Some(Obstacle::hard(STARTING.to_owned())),
                ..Report::default()
            },
        }
    }

    pub(crate) fn needs(&self) -> &[usize] {
        &self.facts.rules.needs
    }

    pub(crate) fn report(&self) -> &Report {
        &self.report
    }

    pub(crate) fn is_restarting(&self) -> bool {
        matches!(&self.role, Role::Holder(tenure) if tenure.is_restarting())
    }

    pub(crate) fn handle(&mut self, now: Time, event: Event) {
        let facts = &mut self.facts;
        match (event, &mut self.role) {
            (Event::Lease(lease), role) => {
                facts.lease = lease;
                if let Role::Standby(standby) = role {
                    standby.note_attempt(now, None);
                }
            }
            (Event::LastStart(time), _) => facts.start_time = Some(time),
            (Event::Viewed(view), role) => {
                if matches!(role, Role::Standby(_)) {
                    let shared = view.service.state.start_ms.map(Duration::from_millis);
                    facts.start_time = facts.start_time.max(shared);
                }
                facts.view = Some(view);
            }
            (Event::Setup(problem), _) => facts.setup_problem = problem,
            (Event::TakenPort(port), _) => facts.taken_port = port,
            (Event::Shutdown, _) => facts.is_shutting_down = true,
            (Event::Adopted { token }, role) => {
                *role = Role::Holder(Tenure::adopt(now, &facts.rules, token))
            }
            (Event::TookOver(token), Role::Standby(standby)) => standby.note_attempt(now, token),
            (event, Role::Holder(tenure)) => tenure.handle(now, event),
            (_, Role::Standby(_)) => {}
        }
    }

    pub(crate) fn advance(
        &mut self,
        clock: &Clock,
        needs: &mut Needs<'_>,
        is_ending: bool,
    ) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.report.obstacle = readiness::obstacle(clock, &self.facts, needs, self.tenure());
        if let Role::Standby(standby) = &mut self.role
            && let Some(claim) = standby.advance(
                clock,
                &self.facts,
                needs,
                self.report.obstacle.as_ref(),
                is_ending,
                &mut effects,
            )
        {
            needs.each(|set| set.note_takeover(claim.takeover));
            self.role = Role::Holder(Tenure::begin(clock.now, &self.facts.rules, claim.token));
        }
        if let Role::Holder(tenure) = &mut self.role {
            tenure.expect_ports(&self.facts, needs);
            tenure.advance(clock, &mut self.facts, needs, &mut effects);
            if tenure.is_over() {
                self.role = Role::Standby(Standby::after(clock.now, tenure.token()));
            }
        }
        self.report.token = self.tenure().map(Tenure::token);
        self.report.is_healthy = self.tenure().is_some_and(Tenure::is_serving);
        self.report.refused_set = needs.refused_set();
        self.report.start_time = self.facts.start_time;
        effects
    }

    fn tenure(&self) -> Option<&Tenure> {
        match &self.role {
            Role::Holder(tenure) => Some(tenure),
            Role::Standby(_) => None,
        }
    }

    fn activity(&self) -> Activity {
        self.tenure().map_or(Activity::Spare, Tenure::activity)
    }
}

impl Facts {
    /// The record of the service, if it was read at this time or later.
    fn view_since(&self, time: Time) -> Option<&View> {
        self.view.as_ref().filter(|view| view.asked_at >= time)
    }

    fn is_paused(&self) -> bool {
        self.view
            .as_ref()
            .is_some_and(|view| view.service.state.is_paused)
    }
}

const STARTING: &str = "its agent is starting";
