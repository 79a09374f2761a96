//! The executor of the service of a [`Rig`](crate::rig::Rig). Only the test, a release and findings about files change
//! the record.

use std::sync::Arc;

use holdfast_model::service::{Agent, Event as Change, Holder, Readiness, Service, Step};
use holdfast_plan::{
    Time,
    service::{Effect, Event, Observation, Process, Rules, View},
};
use holdfast_proto::{LeaseId, Timestamp};

use crate::{setup::LEASE, world::seconds};

pub(crate) struct Seat {
    pub(crate) record: Service,
    pub(crate) health: Result<(), String>,
}

pub(crate) fn rules() -> Rules {
    Rules {
        name: "shop".parse().unwrap(),
        index: 0,
        node: "n1".to_owned(),
        needs: vec![0],
        lease: LEASE,
        restarts: 3,
        move_back: None,
        start_timeout: None,
        has_health_check: true,
        health_interval: seconds(2.0),
    }
}

/// Each node has its number as its lease.
pub(crate) fn holder(node: u64, token: u64) -> Holder {
    Holder {
        node: format!("n{node}"),
        lease: LeaseId::new(node).unwrap(),
        token,
        since: Timestamp::from_millis(0),
    }
}

pub(crate) fn describe(effect: &Effect) -> Option<String> {
    Some(match effect {
        Effect::TakeOver { current, .. } => format!("TakeOver {current:?}"),
        Effect::Start { token, .. } => format!("Launch {token}"),
        Effect::Stop(stop) => format!("Stop {stop:?}"),
        Effect::Record(Change::Holder(_, Step::Released(why))) => format!("Release {why:?}"),
        Effect::Log(why) => format!("({why})"),
        Effect::Refresh | Effect::Check(_) | Effect::Record(_) | Effect::RunHook => return None,
    })
}

impl Seat {
    /// n2 holds the service, and n1 is the only candidate.
    pub(crate) fn new() -> Self {
        let mut record = Service::read(rules().name, [].into_iter()).unwrap();
        let agent = Agent {
            lease: holder(1, 0).lease,
            readiness: Readiness::default(),
        };
        record.nodes.insert(rules().node, Some(agent));
        record.holder = Some(holder(2, 1));
        Self {
            record,
            health: Ok(()),
        }
    }

    pub(crate) fn view(&self, now: Time) -> Event {
        Event::Viewed(View {
            service: Arc::new(self.record.clone()),
            asked_at: now,
            revision: 1,
        })
    }

    pub(crate) fn execute(&mut self, now: Time, effect: &Effect) -> Option<Event> {
        Some(match effect {
            Effect::Refresh => self.view(now),
            Effect::Start { .. } => Event::Process(Process::Running),
            Effect::Stop(_) => Event::Stopped,
            Effect::Check(number) => Event::Checked(
                *number,
                self.health
                    .clone()
                    .map_or_else(Observation::Unhealthy, |()| Observation::Healthy(None)),
            ),
            Effect::Record(Change::Holder(token, Step::Released(_))) => {
                self.record.holder = Some(holder(2, token + 1));
                Event::Released
            }
            Effect::Record(
                event
                @ Change::Holder(_, Step::Worked { .. } | Step::Uses(..) | Step::Rejected(..)),
            ) => {
                self.record.state = self.record.change(event).ok()??.state;
                return None;
            }
            Effect::TakeOver { .. } | Effect::Record(_) | Effect::RunHook | Effect::Log(_) => {
                return None;
            }
        })
    }
}
