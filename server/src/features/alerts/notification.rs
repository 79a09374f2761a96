//! One message to one receiver.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use holdfast_kernel::context::{NodeContext, findings::Finding};
use holdfast_model::finding::{Severity, shown_subject};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

/// The changes of findings that are sent together.
pub(super) struct Notification {
    /// The name for people.
    pub(super) cluster: String,
    /// The sender.
    pub(super) node: String,
    pub(super) at_ms: u64,
    /// When a reminder follows at the latest.
    pub(super) repeat: Duration,
    pub(super) alerts: Vec<Alert>,
}

/// A change of one finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Alert {
    pub(super) change: Change,
    pub(super) id: String,
    pub(super) severity: Severity,
    pub(super) subject: String,
    pub(super) since_ms: u64,
    /// Also set for the beginning of a finding, if that is sent only after its end.
    pub(super) ended_ms: Option<u64>,
    /// When the receiver has got the previous alert of this finding, if that was late.
    #[serde(skip)]
    pub(super) heard_late_at_ms: Option<u64>,
    pub(super) description: String,
    /// Empty if there is nothing to do.
    pub(super) solution: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Change {
    Began,
    SeverityWas(Severity),
    Continues,
    Resolved,
}

impl Notification {
    pub(super) fn new(context: &NodeContext, mut alerts: Vec<Alert>, repeat: Duration) -> Self {
        sort_by_urgency(&mut alerts);
        let cluster = context.read(|state| Some(state.cluster()?.name.to_string()));
        Self {
            cluster: cluster.unwrap_or_default(),
            node: context.name.to_string(),
            at_ms: context.replica.now_ms(),
            repeat,
            alerts,
        }
    }

    pub(super) fn test(context: &NodeContext) -> Self {
        let alert = Alert {
            change: Change::Began,
            id: "test".to_owned(),
            severity: Severity::Notice,
            subject: context.name.to_string(),
            since_ms: context.replica.now_ms(),
            ended_ms: None,
            heard_late_at_ms: None,
            description: format!(
                "{}: this is a test; alerts from this node arrive",
                context.name
            ),
            solution: String::new(),
        };
        Self::new(context, vec![alert], Duration::from_secs(60))
    }

    /// One line that names the most urgent alert.
    pub(super) fn title(&self) -> String {
        let mut title = format!("Holdfast {}", self.cluster);
        if let Some(first) = self.alerts.iter().min_by_key(|it| Reverse(it.urgency())) {
            title += &format!(
                ", {}: {} ({})",
                first.label(),
                first.id,
                shown_subject(&first.subject)
            );
            if let others @ 1.. = self.alerts.len() - 1 {
                title += &format!(" and {others} more");
            }
        }
        title
    }

    /// Holdfast's own format, for webhooks and commands.
    pub(super) fn json(&self) -> Json {
        let findings = self.alerts.iter().map(|alert| {
            let status = match alert.change {
                Change::Began => "new",
                Change::SeverityWas(_) => "changed",
                Change::Continues => "reminder",
                Change::Resolved => "resolved",
            };
            json!({
                "status": status,
                "id": alert.id,
                "severity": alert.severity,
                "subject": alert.subject,
                "since": rfc3339(alert.since_ms),
                "ended": alert.ended_ms.map(rfc3339),
                "description": alert.description,
                "solution": alert.solution,
            })
        });
        json!({
            "cluster": self.cluster,
            "node": self.node,
            "at": rfc3339(self.at_ms),
            "title": self.title(),
            "repeat_seconds": self.repeat.as_secs(),
            "findings": findings.collect::<Vec<_>>(),
        })
    }
}

impl Alert {
    pub(super) fn is_firing(&self) -> bool {
        self.change != Change::Resolved
    }

    /// Of two equally severe findings, the one that still lasts is more urgent.
    fn urgency(&self) -> (bool, Severity, bool) {
        (self.is_firing(), self.severity, self.ended_ms.is_none())
    }

    /// Its id and subject.
    pub(super) fn finding(&self) -> (&str, &str) {
        (&self.id, &self.subject)
    }

    /// Its size in a ledger.
    pub(super) fn bytes(&self) -> usize {
        serde_json::to_vec(self).map_or(0, |json| json.len())
    }

    pub(super) fn label(&self) -> String {
        match self.change {
            _ if self.is_firing() && self.ended_ms.is_some() => format!("was {}", self.severity),
            Change::Began => self.severity.to_string(),
            Change::SeverityWas(_) => format!("now {}", self.severity),
            Change::Continues => format!("still {}", self.severity),
            Change::Resolved => "resolved".to_owned(),
        }
    }
}

impl From<&Finding> for Alert {
    fn from(finding: &Finding) -> Self {
        Self {
            change: Change::Began,
            id: finding.id.to_owned(),
            severity: finding.severity,
            subject: finding.subject.clone(),
            since_ms: finding.since_ms,
            ended_ms: None,
            heard_late_at_ms: None,
            description: finding.description.clone(),
            solution: finding.solution.clone(),
        }
    }
}

/// The alerts of one finding keep their order, so that the last one is true.
fn sort_by_urgency(alerts: &mut [Alert]) {
    let key = |alert: &Alert| (alert.id.clone(), alert.subject.clone());
    let mut urgencies = BTreeMap::new();
    for alert in &*alerts {
        let urgency = urgencies.entry(key(alert)).or_insert(None);
        *urgency = Some(alert.urgency()).max(*urgency);
    }
    alerts.sort_by_cached_key(|alert| Reverse(urgencies[&key(alert)]));
}

/// Formats a time in whole seconds.
pub(super) fn rfc3339(at_ms: u64) -> String {
    let at = jiff::Timestamp::from_second((at_ms / 1_000) as i64);
    at.unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_title_names_the_most_urgent_alert_of_a_late_notification() {
        let alert = |id: &str, change, severity, ended_ms| Alert {
            change,
            id: id.to_owned(),
            severity,
            subject: "n1".to_owned(),
            since_ms: 1,
            ended_ms,
            heard_late_at_ms: None,
            description: String::new(),
            solution: String::new(),
        };
        let worse = Change::SeverityWas(Severity::Warning);
        let mut alerts = vec![
            alert("no-quorum", Change::Began, Severity::Critical, Some(2)),
            alert("disk-low", Change::Began, Severity::Warning, None),
            alert("disk-low", worse, Severity::Critical, None),
        ];
        sort_by_urgency(&mut alerts);
        let notification = Notification {
            cluster: "shop".to_owned(),
            node: "n1".to_owned(),
            at_ms: 3,
            repeat: Duration::ZERO,
            alerts,
        };
        assert_eq!(
            notification.title(),
            "Holdfast shop, now critical: disk-low (n1) and 2 more"
        );
    }
}
