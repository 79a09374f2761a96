//! This node while it does not hold the service: it takes over when it is its turn.

use std::{sync::Arc, time::Duration};

use holdfast_model::service::{Event, Release, Step};

use super::{Effect, Facts, Needs, Obstacle, View, readiness};
use crate::{Time, set::Takeover, time::Clock};

#[derive(Default)]
pub(super) struct Standby {
    attempt: Attempt,
    vacancy: Option<Vacancy>,
    /// The fencing token of the last tenure on this node.
    last_token: u64,
    /// The kind of the last attempt.
    takeover: Takeover,
}

#[derive(Clone, Copy)]
enum Attempt {
    /// The next one needs a record that is read at this time or later.
    After(Time),
    /// That record is asked for.
    Reading(Time),
    Running,
    Succeeded(u64),
}

/// The service has no holder.
struct Vacancy {
    noticed_at: Time,
    revision: u64,
    /// Each event of the service begins a new one.
    serial: u64,
}

/// This node has become the holder.
pub(super) struct Claim {
    pub(super) token: u64,
    pub(super) takeover: Takeover,
}

impl Standby {
    pub(super) fn after(now: Time, last_token: u64) -> Self {
        Self {
            attempt: Attempt::After(now),
            last_token,
            ..Self::default()
        }
    }

    pub(super) fn note_attempt(&mut self, now: Time, token: Option<u64>) {
        self.attempt = token.map_or(Attempt::After(now + RETRY_DELAY), Attempt::Succeeded);
    }

    pub(super) fn advance(
        &mut self,
        clock: &Clock,
        facts: &Facts,
        needs: &Needs<'_>,
        obstacle: Option<&Obstacle>,
        is_ending: bool,
        effects: &mut Vec<Effect>,
    ) -> Option<Claim> {
        let view = match self.attempt {
            Attempt::Succeeded(token) => return Some(self.claim(token)),
            Attempt::Running => return None,
            Attempt::After(time) => {
                if clock.has_reached(time) {
                    self.attempt = Attempt::Reading(time);
                    effects.push(Effect::Refresh);
                }
                return None;
            }
            Attempt::Reading(time) => facts.view_since(time)?,
        };
        let lease = facts.lease?;
        match &view.service.holder {
            // The answer to an attempt was lost.
            Some(holder) if holder.lease == lease && holder.token > self.last_token => {
                return Some(self.claim(holder.token));
            }
            // A recovery has brought back a tenure that has ended. Others may have had greater tokens since.
            Some(holder) if holder.lease == lease => {
                let release = Step::Released(Release::Deadline);
                effects.push(Effect::Record(Event::Holder(holder.token, release)));
                self.attempt = Attempt::After(clock.now + RETRY_DELAY);
            }
            Some(_) => self.vacancy = None,
            None => {
                let revision = self.turn(clock, facts, view, obstacle)?;
                if !is_ending && needs.iter().all(|set| set.is_current(clock)) {
                    self.attempt = Attempt::Running;
                    let moving = view.service.state.moving.as_ref();
                    let keeps_edits =
                        moving.is_some_and(|it| it.keeps_edits && it.to == facts.rules.node);
                    self.takeover = match (keeps_edits, readiness::is_spare(facts)) {
                        (true, _) => Takeover::Forced,
                        (false, true) => Takeover::BySpare,
                        (false, false) => Takeover::ByLastHolder,
                    };
                    effects.push(Effect::TakeOver {
                        service: Arc::clone(&view.service),
                        current: needs.positions(|set| readiness::must_be_current(facts, set)),
                        revision,
                    });
                }
            }
        }
        None
    }

    /// If it is the turn of this node: the revision at which it has noticed the vacancy.
    fn turn(
        &mut self,
        clock: &Clock,
        facts: &Facts,
        view: &View,
        obstacle: Option<&Obstacle>,
    ) -> Option<u64> {
        let service = &view.service;
        let node = &facts.rules.node;
        self.vacancy.take_if(|it| it.serial != service.state.serial);
        let vacancy = self.vacancy.get_or_insert(Vacancy {
            noticed_at: clock.now,
            revision: view.revision,
            serial: service.state.serial,
        });
        // The order of the nodes follows what they have published, so that must still be true.
        let is_as_published = match obstacle {
            None => true,
            Some(obstacle) => obstacle.can_stand_in && service.obstacle(node).is_some(),
        };
        let rank = service
            .candidates()
            .iter()
            .position(|other| other == node)?;
        // Each of the nodes before has this long, even if it is slow.
        let is_due = clock.has_reached(vacancy.noticed_at + facts.rules.lease / 2 * rank as u32);
        (is_due && is_as_published && !service.state.is_paused).then_some(vacancy.revision)
    }

    fn claim(&self, token: u64) -> Claim {
        Claim {
            token,
            takeover: self.takeover,
        }
    }
}

impl Default for Attempt {
    fn default() -> Self {
        Self::Reading(Time::default())
    }
}

const RETRY_DELAY: Duration = Duration::from_millis(100);
