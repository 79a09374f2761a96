//! Joins services with the sets that they need.

use crate::{
    Time,
    service::{self, Candidate, Needs},
    set::{self, Set},
    time::Clock,
};

/// The state of some sets on one node, and of the services with failover that need them. Both are known by their positions.
/// Without such services, all sets must have the same unit.
pub struct Planner {
    sets: Vec<Set>,
    services: Vec<Candidate>,
    is_ending: bool,
    wake_at: Option<Time>,
}

/// Something has happened, or an effect has ended.
#[derive(Debug)]
pub enum Event {
    /// An event of the set at this position.
    Set(usize, set::Event),
    /// An event of the service at this position.
    Service(usize, service::Event),
    /// It is the time of [`Planner::wake_at`].
    Time,
    /// The agent ends. The planner completes what it has begun, and begins no change.
    Ending,
}

/// What the executor is to do. The effects of one set must happen in their order.
#[derive(Debug)]
pub enum Effect {
    /// An effect for the set at this position.
    Set(usize, set::Effect),
    /// An effect for the service at this position.
    Service(usize, service::Effect),
}

impl Planner {
    /// It does nothing for a set until that is [opened](set::Event::Opened), and nothing for a service without a lease.
    pub fn new(sets: Vec<set::Rules>, services: Vec<service::Rules>) -> Self {
        Self {
            sets: sets.into_iter().map(Set::new).collect(),
            services: services.into_iter().map(Candidate::new).collect(),
            is_ending: false,
            wake_at: None,
        }
    }

    /// Takes note of an event, and returns what to do now.
    pub fn handle(&mut self, now: Time, event: Event) -> Vec<Effect> {
        match event {
            Event::Set(index, event) => self.sets[index].handle(now, event),
            Event::Service(index, event) => self.services[index].handle(now, event),
            Event::Time => {}
            Event::Ending => self.is_ending = true,
        }
        let clock = Clock::new(now);
        let mut effects = Vec::new();
        (0..self.sets.len()).for_each(|index| self.inform_set(index));
        // Sets and services wait for each other, so each needs to see what the other has just decided.
        for _ in 0..2 {
            self.advance_services(&clock, &mut effects);
            self.advance_sets(&clock, &mut effects);
        }
        self.advance_services(&clock, &mut effects);
        self.wake_at = clock.next();
        effects
    }

    /// When the planner needs [`Event::Time`], unless another event comes first.
    pub fn wake_at(&self) -> Option<Time> {
        self.wake_at
    }

    /// Whether a change is half done, so that the agent should not end yet.
    pub fn is_busy(&self) -> bool {
        self.sets.iter().any(Set::is_busy) || self.services.iter().any(Candidate::is_restarting)
    }

    /// What is true of a set now.
    pub fn set(&self, index: usize) -> set::Report {
        set::Report::of(&self.sets[index])
    }

    /// What is true of a service on this node now.
    pub fn service(&self, index: usize) -> &service::Report {
        self.services[index].report()
    }

    fn inform_set(&mut self, index: usize) {
        let mut usage = service::usage_of(index, &self.sets[index], &self.services);
        usage.is_ending = self.is_ending;
        for other in (0..self.sets.len()).filter(|other| *other != index) {
            self.sets[other].tell(&mut usage.siblings);
        }
        self.sets[index].inform(usage);
    }

    fn advance_services(&mut self, clock: &Clock, effects: &mut Vec<Effect>) {
        for (index, service) in self.services.iter_mut().enumerate() {
            let mut needs = Needs::new(&mut self.sets, service.needs());
            let own = service.advance(clock, &mut needs, self.is_ending);
            effects.extend(own.into_iter().map(|it| Effect::Service(index, it)));
        }
    }

    fn advance_sets(&mut self, clock: &Clock, effects: &mut Vec<Effect>) {
        for index in 0..self.sets.len() {
            self.inform_set(index);
            if self.services.is_empty() {
                set::unit::supervise(&mut self.sets, index, clock);
            } else {
                set::unit::supervise(&mut self.sets[index..=index], 0, clock);
            }
            let own = self.sets[index].advance(clock);
            effects.extend(own.into_iter().map(|it| Effect::Set(index, it)));
        }
    }
}
