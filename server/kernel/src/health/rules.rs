//! Access rules with a `*`, which looks like a wildcard but matches only itself.

use holdfast_core::{State, access::Rule};
use holdfast_model::finding::Severity;

use crate::context::findings::{Finding, Visibility, quoted};

pub(super) fn findings(state: &State) -> Vec<Finding> {
    let mut findings = Vec::new();
    for role in state.access().roles() {
        let rules = role.rules().iter();
        let with_star = rules.filter(|rule| rule.prefix().contains(&b'*'));
        findings.extend(with_star.map(|rule| finding(role.name(), rule)));
    }
    findings
}

fn finding(role: &str, rule: &Rule) -> Finding {
    let (severity, effect) = if rule.is_deny() {
        (Severity::Warning, "deny")
    } else {
        (Severity::Notice, "allow")
    };
    let text = rule.to_string();
    let description = format!(
        "the rule `{text}` of the role {role} applies only to keys with a * in their name, because rules have no wildcards"
    );
    let meant = text[effect.len() + 1..].trim_end_matches('*');
    let replacement = if meant.contains('*') {
        format!("# and add --{effect} RULE for each prefix that you mean")
    } else {
        format!("--{effect} {}", quoted(meant))
    };
    let solution = format!(
        "kvctl role change {role} --remove {} {replacement}",
        quoted(&text)
    );
    let subject = format!("{role}: {text}");
    Finding::new("rule-wildcard", severity, subject, description, solution)
        .visible_to(Visibility::Administrators)
}
