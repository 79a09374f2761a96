//! The concerns that follow from the record of a service with failover.

use super::{Concern, Condition, Facts, Quorum, SETTLE_MS, advice};
use crate::{
    finding::Severity::{Notice, Warning},
    service::{Activity, Phase, Service},
};

/// Of two with the same condition, the first explains more.
pub(super) fn concerns(facts: &Facts<'_>, service: &Service) -> impl Iterator<Item = Concern> {
    let all = [
        suspension(facts, service),
        availability(facts, service),
        unserved(facts, service),
        redundancy(facts, service),
        failures(facts, service),
        recent_move(facts, service),
    ];
    all.into_iter().flatten()
}

/// A service stops when its cluster loses the quorum.
pub(super) fn fragile(facts: &Facts<'_>, service: &Service) -> Option<Concern> {
    let what = format!(
        "runs on {}, but its cluster would not survive the loss of a node; that takes three working voters or witnesses",
        service.active()?
    );
    let concern = facts.concern(Condition::AtRisk, &what);
    (facts.quorum == Quorum::Fragile).then(|| concern.next("kvctl status"))
}

/// What an operator has asked for.
fn suspension(facts: &Facts<'_>, service: &Service) -> Option<Concern> {
    let state = &service.state;
    let (condition, id, what, command) = if let Some(maintenance) = &state.maintenance {
        let what = format!(
            "is in maintenance on {}, so no failure restarts or moves it, even if that node is lost",
            maintenance.node
        );
        // The lease of its holder does not expire, so only a reported failure is evidence.
        let condition = match state.problem {
            Some(_) => Condition::AtRisk,
            None => Condition::Unknown,
        };
        (condition, "service-maintenance", what, "resume")
    } else if state.is_stopped {
        let what = "was stopped by an operator".to_owned();
        (Condition::Stopped, "service-stopped", what, "start")
    } else if state.is_paused {
        let what = "is paused, so no failure restarts or moves it".to_owned();
        (Condition::AtRisk, "service-paused", what, "resume")
    } else {
        return None;
    };
    let concern = facts.concern(condition, &what).reported(id, Warning);
    Some(concern.next(format!("kvctl service {command} {}", facts.name)))
}

/// Whether it works now.
fn availability(facts: &Facts<'_>, service: &Service) -> Option<Concern> {
    let state = &service.state;
    if state.is_stopped {
        return None;
    }
    if service.require_existence().is_err() {
        let concern = facts.concern(Condition::Unknown, "has no agent yet");
        return Some(concern.next(advice::revive(facts, &[])));
    }
    let has_settled = state.serial > 0 && facts.now.millis_since(service.changed_at) > SETTLE_MS;
    let is_stranded = service.successors().is_empty();
    let down = |what: String, remedy: String| {
        let resume = || format!("kvctl service resume {}", facts.name);
        facts
            .down(&what)
            .next(state.is_paused.then(resume).unwrap_or(remedy))
    };
    let starting = |what: String| facts.concern(Condition::Starting, &what);
    Some(match (service.active(), failure(service), &state.moving) {
        (None, ..) if service.is_occupied() => return None,
        (None, ..) if is_stranded || state.is_paused || has_settled => down(
            format!("runs on no node{}", obstacles(service)),
            remedy(facts, service),
        ),
        (_, Some((node, why)), _) => down(
            format!("fails on {node}: {why}"),
            advice::diagnose(facts, node),
        ),
        (.., Some(moving)) if service.activity() == Activity::Moving => {
            starting(format!("moves to {}", moving.to))
        }
        (None, ..) => starting("waits for a node to take it over".to_owned()),
        (Some(node), ..) if !service.is_running() => starting(format!("starts on {node}")),
        (Some(_), ..) => return None,
    })
}

/// The node and the reason of the last failure, unless the service has been healthy since or has moved as planned.
fn failure(service: &Service) -> Option<(&str, &str)> {
    let state = &service.state;
    let node = state.node.as_deref();
    let left = match state.phase {
        Phase::Running => return None,
        Phase::Failing => return node.zip(state.problem.as_deref()),
        Phase::Stopped => node?,
        Phase::Starting => state.previous.as_deref().or(node)?,
    };
    let why = state.failed.get(left).filter(|_| !state.is_planned)?;
    Some((left, why))
}

/// No port serves the address. That is the only problem that a holder reports with `can_stand_in`.
fn unserved(facts: &Facts<'_>, service: &Service) -> Option<Concern> {
    let node = service.active().filter(|_| service.is_running())?;
    let readiness = service.readiness(node).filter(|it| it.can_stand_in)?;
    let what = format!("runs on {node}, but {}", readiness.problem.as_ref()?);
    let concern = facts.concern(Condition::AtRisk, &what);
    let concern = concern.reported("service-failed", Warning);
    Some(concern.next(advice::diagnose(facts, node)))
}

/// Whether the other nodes could take over.
fn redundancy(facts: &Facts<'_>, service: &Service) -> Option<Concern> {
    let node = service.active().filter(|_| !service.state.is_paused)?;
    let at_risk = |what: String| facts.concern(Condition::AtRisk, &what);
    let obstacles = obstacles(service);
    if service.successors().is_empty() && service.state.problem.is_none() {
        let what = format!("runs on {node}, and no other node could take over{obstacles}");
        let concern = at_risk(what).reported("service-unprotected", Warning);
        return Some(concern.next(remedy(facts, service)));
    }
    if !obstacles.is_empty() {
        let what = format!("runs on {node}, but not every node could take over{obstacles}");
        return Some(at_risk(what).next(remedy(facts, service)));
    }
    let why = service.obstacle(node)?;
    let what = format!("runs on {node}, but might not start there again: {why}");
    Some(at_risk(what).next(advice::status(facts)))
}

fn failures(facts: &Facts<'_>, service: &Service) -> Option<Concern> {
    let state = &service.state;
    let failed = |what: String| {
        let concern = facts.concern(Condition::AtRisk, &what);
        concern.reported("service-failed", Warning)
    };
    if let Some(node) = service.active()
        && let Some(why) = service
            .readiness(node)
            .and_then(|it| it.hook_failure.as_ref())
    {
        let concern = failed(format!("runs, but its hook fails: {why}"));
        return Some(concern.next(advice::diagnose(facts, node)));
    }
    if state.failed.is_empty() || state.is_paused {
        return None;
    }
    let each = state
        .failed
        .iter()
        .map(|(node, why)| format!("on {node}: {why}"));
    let concern = failed(format!("has failed {}", Vec::from_iter(each).join("; ")));
    let nodes = Vec::from_iter(state.failed.keys().map(String::as_str));
    Some(concern.next(advice::repair(facts, &nodes)))
}

/// It is news, and no risk.
fn recent_move(facts: &Facts<'_>, service: &Service) -> Option<Concern> {
    let state = &service.state;
    let holder = service.holder.as_ref();
    let holder = holder.filter(|it| facts.now.millis_since(it.since) < MOVED_MS)?;
    let previous = state.previous.as_ref()?;
    let what = format!(
        "has moved from {previous} to {}: {}",
        holder.node, state.reason
    );
    let severity = if state.is_planned { Notice } else { Warning };
    let concern = facts.concern(Condition::Protected, &what);
    Some(
        concern
            .reported("service-moved", severity)
            .next(advice::status(facts)),
    )
}

/// Why each other node is not ready, after a semicolon.
fn obstacles(service: &Service) -> String {
    let described = others(service).filter_map(|node| {
        let why = service.obstacle(node)?;
        Some(format!("; {node}: {why}"))
    });
    described.collect()
}

/// The step after which another node is ready.
fn remedy(facts: &Facts<'_>, service: &Service) -> String {
    let without_agent = others(service).filter(|node| service.readiness(node).is_none());
    match Vec::from_iter(without_agent) {
        _ if others(service).next().is_none() => advice::add_node(facts),
        nodes if nodes.is_empty() => advice::status(facts),
        nodes => advice::revive(facts, &nodes),
    }
}

fn others(service: &Service) -> impl Iterator<Item = &str> {
    let nodes = service.nodes.keys().map(String::as_str);
    nodes.filter(|node| Some(*node) != service.active())
}

pub(super) const MOVED_MS: u64 = 60 * 60 * 1_000;
