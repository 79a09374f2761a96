use holdfast_proto::LeaseId;

use super::{
    Condition::{AtRisk, Down, Protected, Starting, Stopped, Unknown},
    NodeState::{Fails, Silent, Spare, Unchecked, Unreachable, Works},
    *,
};
use crate::service::{Agent, Event, Holder, Phase, Readiness, Release, Step};

fn long_ago() -> Timestamp {
    Timestamp::from_millis(0)
}

fn now() -> Timestamp {
    Timestamp::from_millis(100_000_000)
}

/// The app `shop`, with a unit.
struct Shop {
    definition: Definition,
    service: Option<Service>,
    nodes: Vec<Node>,
    troubles: Vec<(String, String)>,
    quorum: Quorum,
}

impl Shop {
    fn on(states: &[NodeState]) -> Self {
        let node = |(state, number): (&NodeState, u8)| Node {
            name: format!("n{number}"),
            state: state.clone(),
            since: long_ago(),
        };
        Self {
            definition: Definition {
                unit: Some("shop.service".to_owned()),
                ..Definition::default()
            },
            service: None,
            nodes: states.iter().zip(1..).map(node).collect(),
            troubles: Vec::new(),
            quorum: Quorum::Safe,
        }
    }

    /// It runs on `n1`, and `n2` and `n3` are ready, before the change.
    fn with_failover(change: impl FnOnce(&mut Service)) -> Self {
        let mut service = Service::read("shop".parse().unwrap(), [].into_iter()).unwrap();
        let lease = LeaseId::new(1).unwrap();
        for node in ["n1", "n2", "n3"] {
            let readiness = Readiness::default();
            service
                .nodes
                .insert(node.to_owned(), Some(Agent { lease, readiness }));
        }
        service.holder = Some(holder("n1"));
        service.state.serial = 2;
        service.state.node = Some("n1".to_owned());
        service.state.phase = Phase::Running;
        change(&mut service);
        Self {
            service: Some(service),
            ..Self::on(&[Works, Spare, Spare])
        }
    }

    /// Also checks the invariants.
    fn assess(&self) -> Assessment {
        let (assessment, concerns) = assess(&Facts {
            name: "shop",
            app: Some((&"shop".parse().unwrap(), &self.definition)),
            service: self.service.as_ref(),
            nodes: &self.nodes,
            troubles: &self.troubles,
            quorum: self.quorum,
            now: now(),
        });
        let is_critical = |it: &Concern| it.finding == Some(("service-down", Severity::Critical));
        assert_eq!(
            assessment.condition == Down,
            concerns.iter().any(is_critical)
        );
        assert_eq!(assessment.active.is_empty(), assessment.condition < AtRisk);
        let needs_step = !matches!(assessment.condition, Protected | Starting);
        assert_eq!(assessment.next_step.is_some(), needs_step, "{assessment:?}");
        assert_eq!(
            Assessment::from_wire(assessment.clone().into_wire()),
            assessment
        );
        assessment
    }

    #[track_caller]
    fn is(&self, condition: Condition, next_step: &str) {
        let found = self.assess();
        assert_eq!(found.condition, condition, "{found:?}");
        let step = found.next_step.unwrap_or_default();
        assert!(step.starts_with(next_step), "{step}");
    }
}

fn holder(node: &str) -> Holder {
    Holder {
        node: node.to_owned(),
        lease: LeaseId::new(1).unwrap(),
        token: 1,
        since: long_ago(),
    }
}

fn lose_agents(service: &mut Service, nodes: &[&str]) {
    for node in nodes {
        service.nodes.insert((*node).to_owned(), None);
    }
}

fn fail(service: &mut Service) {
    service.state.phase = Phase::Failing;
    service.state.problem = Some("it ended".to_owned());
}

#[test]
fn a_service_with_failover_is_protected_only_while_it_runs_and_all_spares_are_ready() {
    let well = Shop::with_failover(|_| {}).assess();
    assert_eq!(well.condition, Protected);
    assert_eq!(
        well.reason,
        "the app shop runs on n1, and n2 or n3 could take over"
    );

    Shop::with_failover(|it| lose_agents(it, &["n3"])).is(AtRisk, "kvctl app attach shop # on n3;");
    Shop::with_failover(|it| it.nodes.retain(|node, _| node == "n1"))
        .is(AtRisk, "kvctl app attach shop # on another");
    Shop::with_failover(|it| it.state.is_paused = true).is(AtRisk, "kvctl service resume shop");
    Shop::with_failover(|it| it.state.is_stopped = true).is(Stopped, "kvctl service start shop");
    Shop::with_failover(|it| it.state.phase = Phase::Starting).is(Starting, "");
    Shop::with_failover(fail).is(Down, "journalctl -u kvagent@shop -u shop.service # on n1");
}

#[test]
fn a_node_on_which_the_service_has_failed_is_no_spare_and_needs_a_repair() {
    let shop = Shop::with_failover(|service| {
        let failed = &mut service.state.failed;
        failed.insert("n2".to_owned(), "it ended".to_owned());
    });
    shop.is(AtRisk, "journalctl -u kvagent@shop -u shop.service # on n2");
    assert_eq!(shop.assess().spares, ["n3"]);
}

#[test]
fn a_holder_that_does_not_serve_its_address_needs_a_repair() {
    let shop = Shop::with_failover(|service| {
        let agent = service.nodes.get_mut("n1").unwrap().as_mut().unwrap();
        agent.readiness.problem = Some("no port serves its address".to_owned());
        agent.readiness.can_stand_in = true;
    });
    shop.is(AtRisk, "journalctl -u kvagent@shop -u shop.service # on n1");
}

#[test]
fn a_failed_service_with_failover_is_down_until_it_has_been_healthy() {
    let running = Shop::with_failover(|_| {}).service.unwrap();
    explore(&running, false, 7);
}

/// Checks the condition after each sequence of what agents can record, at once and much later.
fn explore(service: &Service, has_failed: bool, depth: u8) {
    for changed_at in [now(), long_ago()] {
        let shop = Shop::with_failover(|it| {
            *it = service.clone();
            it.changed_at = changed_at;
        });
        assert_eq!(shop.assess().condition == Down, has_failed, "{service:?}");
    }
    if depth == 0 {
        return;
    }
    for event in next_events(service) {
        let Some(change) = service.change(&event).unwrap() else {
            continue;
        };
        let mut next = service.clone();
        next.state = change.state;
        match &event {
            Event::TakeOver { node, .. } => next.holder = Some(holder(node)),
            Event::Holder(_, Step::Released(_)) => next.holder = None,
            _ => {}
        }
        let is_healthy = matches!(event, Event::Holder(_, Step::Running(_)));
        explore(&next, !is_healthy, depth - 1);
    }
}

fn next_events(service: &Service) -> Vec<Event> {
    let Some(Holder { token, .. }) = service.holder else {
        let take_over = |node: &String| Event::TakeOver {
            node: node.clone(),
            lease: holder(node).lease,
        };
        return service.nodes.keys().map(take_over).collect();
    };
    let why = || format!("failure {}", service.state.serial);
    let steps = [
        Step::Running(None),
        Step::Failing(why()),
        Step::GivingUp(why()),
        Step::Released(Release::Failure(why())),
    ];
    steps.map(|step| Event::Holder(token, step)).into()
}

#[test]
fn an_app_that_fails_on_a_node_is_down_until_it_works_on_one() {
    let ended = || Fails("it ended".to_owned());
    for other in [ended(), Unchecked, Spare, Silent, Unreachable] {
        for since in [now(), long_ago()] {
            let mut shop = Shop::on(&[other.clone(), ended()]);
            shop.nodes.iter_mut().for_each(|node| node.since = since);
            shop.is(Down, "journalctl");
        }
    }
}

#[test]
fn a_move_that_no_failure_has_caused_is_no_outage() {
    let to = Some("n2".to_owned());
    let reason = String::new();
    let lease = holder("n2").lease;
    let node = "n2".to_owned();
    let mut shop = Shop::with_failover(|service| {
        service.changed_at = now();
        let failed = &mut service.state.failed;
        failed.insert("n1".to_owned(), "it ended once".to_owned());
    });
    for (event, active) in [
        (Event::Move { to, reason }, Some("n1")),
        (Event::Holder(1, Step::Released(Release::Move)), None),
        (Event::TakeOver { node, lease }, Some("n2")),
    ] {
        let service = shop.service.as_mut().unwrap();
        service.state = service.change(&event).unwrap().unwrap().state;
        service.holder = active.map(holder);
        shop.is(Starting, "");
    }
}

#[test]
fn after_a_restore_onto_blank_machines_the_advice_is_to_attach() {
    let shop = Shop::with_failover(|service| {
        service.holder = None;
        lose_agents(service, &["n1", "n2", "n3"]);
    });
    shop.is(Down, "kvctl app attach shop # on n1, n2, n3;");
    Shop::on(&[Silent, Silent]).is(Unknown, "kvctl app attach shop # on n1, n2;");
}

#[test]
fn a_service_without_failover_is_protected_if_it_works_on_two_nodes_and_fails_on_none() {
    let ended = || Fails("it ended".to_owned());
    Shop::on(&[Works, Works]).is(Protected, "");
    Shop::on(&[Works, Spare]).is(Protected, "");
    Shop::on(&[Works]).is(AtRisk, "kvctl app attach shop # on another node");
    Shop::on(&[Works, Unchecked]).is(AtRisk, "kvctl app status shop");
    Shop::on(&[Works, Works, ended()]).is(AtRisk, "journalctl");
    Shop::on(&[Works, Works, Silent]).is(AtRisk, "kvctl app attach shop # on n3;");
    Shop::on(&[Works, Works, Unreachable]).is(AtRisk, "kvctl status");
    Shop::on(&[Unchecked, Spare]).is(Starting, "");
    Shop::on(&[Spare, Spare]).is(Down, "kvctl app status shop");
}

#[test]
fn what_is_unknown_or_outdated_is_never_protected() {
    Shop::on(&[]).is(Unknown, "kvctl app attach shop");
    Shop::on(&[Unreachable]).is(Unknown, "kvctl app attach shop");
    let in_maintenance = Shop::with_failover(|service| {
        for agent in service.nodes.values_mut().flatten() {
            agent.readiness.can_disarm = true;
        }
        let change = service.change(&Event::Maintain(String::new()));
        service.state = change.unwrap().unwrap().state;
    });
    in_maintenance.is(Unknown, "kvctl service resume shop");
    let mut unwatched = Shop::on(&[Works, Works]);
    unwatched.definition.unit = None;
    unwatched.is(Unknown, "kvctl app set shop --unit");
    for mut shop in [Shop::on(&[Works, Works]), Shop::with_failover(|_| {})] {
        shop.quorum = Quorum::Lost;
        shop.is(Unknown, "kvctl status");
        assert!(shop.assess().spares.is_empty());
    }
    let newer = v1::Assessment {
        condition: "splendid".to_owned(),
        ..v1::Assessment::default()
    };
    assert_eq!(Assessment::from_wire(newer).condition, Unknown);
}

#[test]
fn only_a_service_with_failover_depends_on_a_safe_quorum() {
    let shops = [
        (Shop::on(&[Works, Works]), Protected),
        (Shop::with_failover(|_| {}), AtRisk),
    ];
    for (mut shop, condition) in shops {
        shop.quorum = Quorum::Fragile;
        shop.is(condition, "");
    }
}

#[test]
fn another_finding_puts_it_at_risk_and_a_move_does_not() {
    let mut shop = Shop::with_failover(|service| {
        service.state.previous = Some("n2".to_owned());
        service.holder.as_mut().unwrap().since = now();
    });
    shop.is(Protected, "");
    let trouble = ("it has a conflict".to_owned(), "resolve it".to_owned());
    shop.troubles.push(trouble);
    shop.is(AtRisk, "resolve it");
}
