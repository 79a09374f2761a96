//! `alert rule`: which findings a receiver gets, and when.

use std::time::Duration;

use holdfast_client::{AlertRule, ReceiverName, Severity};
use serde_json::json;

use super::one_of;
use crate::{
    command::cluster::findings,
    convert::{arguments::only_named, duration},
    error::CommandError,
    session::Session,
};

/// Show or replace the rule that says which findings a receiver gets, and when
///
/// Without options, shows the rule. Options replace all of it: those that are left out get their defaults.
#[derive(Debug, clap::Args)]
pub(crate) struct Rule {
    /// Name of the receiver
    name: ReceiverName,

    /// Lowest severity to send [default: warning]
    #[arg(long, value_parser = one_of(&Severity::ALL, Severity::as_str))]
    severity: Option<Severity>,

    /// Send only findings with these ids
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = findings::id_parser())]
    only: Vec<String>,

    /// Do not send findings with these ids
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = findings::id_parser())]
    #[arg(hide_possible_values = true, conflicts_with = "only")]
    except: Vec<String>,

    /// How long a finding must last before it is sent, and be gone before it is resolved [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    after: Option<Duration>,

    /// Interval of reminders [default: 4h]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    repeat: Option<Duration>,

    /// Return to the default rule
    #[arg(long, conflicts_with_all = ["severity", "only", "except", "after", "repeat"])]
    reset: bool,
}

impl Rule {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let alerts = session.connect().await?.alerts();
        let name = self.name.to_string();
        let (rule, gets) = match self.replacement() {
            Some(rule) => {
                alerts.set_rule(&self.name, &rule).await?;
                (rule, "now gets")
            }
            None => {
                let receivers = alerts.list().await?;
                let mut found = only_named("alert", receivers, Some(&name), |one| &one.name)?;
                (found.remove(0).rule, "gets")
            }
        };
        let output = &session.output;
        if session.is_json() {
            output.json(&json!({ "name": name, "rule": rule }))
        } else {
            output.line(format_args!("{name} {gets} findings {}", describe(&rule)))
        }
    }

    /// `None` without options.
    fn replacement(&self) -> Option<AlertRule> {
        let mut rule = AlertRule::default();
        rule.severity = self.severity.unwrap_or(rule.severity);
        rule.after = self.after.unwrap_or(rule.after);
        rule.repeat = self.repeat.unwrap_or(rule.repeat);
        (rule.only, rule.except) = (self.only.clone(), self.except.clone());
        let has_ids = !self.only.is_empty() || !self.except.is_empty();
        let has_times = self.after.is_some() || self.repeat.is_some();
        (self.reset || self.severity.is_some() || has_ids || has_times).then_some(rule)
    }
}

pub(super) fn describe(rule: &AlertRule) -> String {
    let (after, repeat) = (duration::show(rule.after), duration::show(rule.repeat));
    let mut text = format!("from {}, after {after}, every {repeat}", rule.severity);
    for (word, ids) in [("only", &rule.only), ("except", &rule.except)] {
        if !ids.is_empty() {
            text += &format!(", {word} {}", ids.join(","));
        }
    }
    text
}
