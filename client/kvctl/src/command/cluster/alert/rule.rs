//! `alert rule`: which findings a receiver gets, and when.

use std::time::Duration;

use holdfast_client::{AlertRule, ReceiverName, Severity};

use super::{done, one_of};
use crate::{command::cluster::findings, convert::duration, error::CommandError, session::Session};

/// Replace the rule that says which findings a receiver gets, and when
#[derive(Debug, clap::Args)]
pub(super) struct Rule {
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
}

impl Rule {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let mut rule = AlertRule::default();
        rule.severity = self.severity.unwrap_or(rule.severity);
        rule.after = self.after.unwrap_or(rule.after);
        rule.repeat = self.repeat.unwrap_or(rule.repeat);
        (rule.only, rule.except) = (self.only, self.except);
        session
            .connect()
            .await?
            .alerts()
            .set_rule(&self.name, &rule)
            .await?;
        done(
            session,
            &self.name,
            &format!("gets findings {}", describe(&rule)),
        )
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
