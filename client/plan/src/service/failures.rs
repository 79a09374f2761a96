//! How often a service has failed on this node, and what follows from that.

use std::time::Duration;

use holdfast_model::service::Service;
use holdfast_proto::Backoff;

/// The failures since the service was last stable.
pub(super) struct Failures {
    count: u32,
    /// How many the settings allow before the service leaves.
    restarts: u32,
}

impl Failures {
    pub(super) fn new(restarts: u32) -> Self {
        Self { count: 0, restarts }
    }

    /// With `is_final`, the failure uses up all restarts.
    pub(super) fn note(&mut self, is_final: bool) {
        if is_final {
            self.count = self.count.max(self.restarts);
        }
        self.count = self.count.saturating_add(1);
    }

    pub(super) fn forget(&mut self) {
        self.count = 0;
    }

    pub(super) fn are_too_many(&self) -> bool {
        self.count > self.restarts
    }

    /// The pause before the next start.
    pub(super) fn pause(&self) -> Duration {
        match self.count {
            1 => Duration::ZERO,
            count => BACKOFF.pause(count.saturating_sub(self.restarts)),
        }
    }

    /// Whether the service goes to another node. The target of a move gets one attempt, unless the service `has_arrived`.
    pub(super) fn send_away(&self, service: &Service, has_arrived: bool) -> bool {
        let moving = service.state.moving.as_ref();
        let origin = moving.and_then(|it| it.from.as_deref());
        let returns = origin.is_some() && origin == service.heir() && !has_arrived;
        !service.state.is_paused && has_untried_node(service) && (self.are_too_many() || returns)
    }
}

/// Whether another node could take over on which the service has not failed.
pub(super) fn has_untried_node(service: &Service) -> bool {
    let mut others = service.candidates().into_iter();
    others.any(|node| !service.state.failed.contains_key(node))
}

/// The pause between restarts. It grows when no other node can take over.
const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);
