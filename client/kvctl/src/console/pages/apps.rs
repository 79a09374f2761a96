//! The first page: whether each app is safe. It also lists the services with failover that are no apps.
//!
//! The conditions come from the monitor's report, so they load at once in any state of the cluster.

pub(super) mod detail;
pub(super) mod failover;
pub(super) mod files;
mod history;
pub(super) mod rollback;

use holdfast_app::AppName;
use holdfast_client::Severity;
use holdfast_model::condition::{Assessment, Condition};
use maud::{Html, html};

use super::{Outcome, Reply, overview};
use crate::{
    command::condition::{Assessments, cell},
    console::{
        request::Link,
        state::Console,
        view::{Tone, prose, table},
    },
    convert::text::escape,
};

pub(super) async fn list(console: &Console) -> Outcome {
    let assessments = assessments(console);
    let names: Vec<_> = {
        let known = &console.monitor.lock().health.assessments;
        known
            .iter()
            .map(|it| (it.name.clone(), it.is_app))
            .collect()
    };
    let operator = console.operator.lock().clone();
    let may_open = |name: &str| operator.may_read_app(name);
    let rows = html! {
        @for (name, is_app) in &names {
            @let assessment = assessments.of(name, *is_app);
            tr {
                td { @if may_open(name) { a href=(link("apps-show", name)) { (name) } } @else { (name) } }
                td { (badge(assessment.condition)) }
                td.wrap { (escape(&cell(&assessment.active))) }
                td.wrap { (escape(&cell(&assessment.spares))) }
                td.wrap.reason { (prose(&escape(&assessment.reason))) }
            }
        }
    };
    let headings = ["App", "Condition", "Runs on", "Spares", "Reason"];
    let sees_all = operator.listable.cover(AppName::FOLDER);
    let empty = match assessments.0 {
        Ok(_) if sees_all => "No apps. `kvctl app add` creates one.",
        Ok(_) => "No apps that your roles allow you to see.",
        Err(_) => "It is not known whether there are apps.",
    };
    let content = html! {
        div id="services" {
            (cluster_state(console))
            (table(&headings, empty, rows))
        }
    };
    Ok(Reply::page("Apps", content))
}

/// An outdated report says nothing.
fn assessments(console: &Console) -> Assessments {
    let monitor = console.monitor.lock();
    Assessments(match monitor.why_outdated() {
        Some(why) => Err(why),
        None => Ok(monitor.health.assessments.clone()),
    })
}

/// The first page must not hide a problem of the cluster itself.
fn cluster_state(console: &Console) -> Html {
    let monitor = console.monitor.lock();
    let mut findings = monitor.health.findings.iter();
    let worst = findings.find(|finding| finding.severity > Severity::Notice);
    let problem = (monitor.why_outdated()).or_else(|| Some(worst?.description.clone()));
    html! {
        p id="cluster" {
            a href="overview" { "Cluster" } " " (overview::state(&monitor))
            @if let Some(problem) = problem { " " (prose(&escape(&problem))) }
        }
    }
}

/// The condition, its reason and the next step.
fn summary(assessment: &Assessment) -> Html {
    html! {
        div.card.condition {
            p { (badge(assessment.condition)) " " (prose(&escape(&assessment.reason))) }
            @if let Some(step) = &assessment.next_step { code.command { (escape(step)) } }
        }
    }
}

fn badge(condition: Condition) -> Html {
    let tone = match condition {
        Condition::Protected => Tone::Good,
        Condition::AtRisk | Condition::Starting | Condition::Unknown => Tone::Warning,
        Condition::Stopped => Tone::Neutral,
        Condition::Down => Tone::Bad,
    };
    tone.badge(condition.as_str())
}

fn link(page: &'static str, name: &impl ToString) -> Link {
    Link::to(page).with("name", name.to_string())
}
