//! Notifications in the formats of other systems. Descriptions contain text from clients, so chats get them in elements
//! without markup.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::ReceiverKind;
use holdfast_model::finding::Severity;
use serde_json::{Value as Json, json};

use crate::features::alerts::notification::{Alert, Change, Notification, rfc3339};

/// The body of a request.
pub(super) fn json(kind: ReceiverKind, notification: &Notification) -> Json {
    match kind {
        ReceiverKind::Alertmanager => alertmanager(notification),
        ReceiverKind::Slack => slack(notification),
        ReceiverKind::Teams => teams(notification),
        _ => notification.json(),
    }
}

/// Plain text for at most `limit` alerts, and a footer.
pub(super) fn paragraphs(notification: &Notification, limit: usize) -> Vec<String> {
    let shown = notification.alerts.iter().take(limit).map(|alert| {
        let mut text = format!(
            "{}: {}\nSince: {}",
            alert.label().to_uppercase(),
            alert.description,
            rfc3339(alert.since_ms)
        );
        if let Some(ended_ms) = alert.ended_ms {
            text += &format!("\nEnded: {}", rfc3339(ended_ms));
        }
        match alert.solution.as_str() {
            "" => text,
            solution => format!("{text}\nRun: {solution}"),
        }
    });
    let more = notification.alerts.len().saturating_sub(limit);
    let more = (more > 0).then(|| format!("{more} more: see kvctl status"));
    let footer = format!(
        "Sent by node {} of {}",
        notification.node, notification.cluster
    );
    shown.chain(more).chain([footer]).collect()
}

/// For `POST /api/v2/alerts`. Labels identify an alert, so each severity of a finding has one entry.
fn alertmanager(notification: &Notification) -> Json {
    let now_ms = notification.at_ms;
    // Alertmanager resolves an alert at its end, so that has to outlast late reminders.
    let lasting_ms = now_ms + 3 * notification.repeat.as_millis() as u64;
    let mut entries = BTreeMap::new();
    // Those that an earlier notification has begun.
    let mut known = BTreeSet::new();
    for alert in &notification.alerts {
        let ended = match alert.change {
            Change::SeverityWas(earlier) => Some(earlier),
            Change::Resolved => Some(alert.severity),
            Change::Began | Change::Continues => None,
        };
        if let Some(severity) = ended {
            let key = (alert.finding(), severity);
            if !entries.contains_key(&key) {
                known.insert(key);
            }
            // It would tell nobody of a late alert that ends before its group is due.
            let earliest_ms = alert.heard_late_at_ms.map_or(0, |it| it + LATE_ALERT_MS);
            entries
                .entry(key)
                .and_modify(|(_, ends_ms)| *ends_ms = now_ms + LATE_ALERT_MS)
                .or_insert((alert, earliest_ms.clamp(now_ms, now_ms + LATE_ALERT_MS)));
        }
        if alert.is_firing() {
            entries.insert((alert.finding(), alert.severity), (alert, lasting_ms));
        }
    }
    let mut sent = Vec::new();
    for (key @ (_, severity), (alert, ends_ms)) in entries {
        // Of two ends in the future, Alertmanager keeps the later one. So the alert that it has must end first.
        if known.contains(&key) && now_ms < ends_ms && ends_ms < lasting_ms {
            sent.push(alertmanager_entry(notification, alert, severity, now_ms));
        }
        sent.push(alertmanager_entry(notification, alert, severity, ends_ms));
    }
    sent.into()
}

fn alertmanager_entry(
    notification: &Notification,
    alert: &Alert,
    severity: Severity,
    ends_ms: u64,
) -> Json {
    let mut annotations = json!({ "summary": alert.description, "solution": alert.solution });
    if let Some(ended_ms) = alert.ended_ms {
        annotations["ended"] = rfc3339(ended_ms).into();
    }
    json!({
        "labels": {
            "alertname": "HoldfastFinding",
            "cluster": notification.cluster,
            "id": alert.id,
            "subject": alert.subject,
            "severity": severity,
        },
        "annotations": annotations,
        "startsAt": rfc3339(alert.since_ms.min(ends_ms)),
        "endsAt": rfc3339(ends_ms),
    })
}

fn slack(notification: &Notification) -> Json {
    let title = notification.title();
    let escaped = title
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    let texts = [title]
        .into_iter()
        .chain(paragraphs(notification, MAX_IN_CHAT));
    let blocks = texts.map(|text| json!({ "type": "section", "text": { "type": "plain_text", "text": text, "emoji": false } }));
    json!({ "text": escaped, "mrkdwn": false, "blocks": blocks.collect::<Vec<_>>() })
}

/// A message with an Adaptive Card.
fn teams(notification: &Notification) -> Json {
    let block = |text: &str, weight: &str, spacing: &str| {
        json!({
            "type": "RichTextBlock",
            "spacing": spacing,
            "inlines": [{ "type": "TextRun", "text": text, "weight": weight }],
        })
    };
    let mut body = vec![block(&notification.title(), "bolder", "none")];
    for paragraph in paragraphs(notification, MAX_IN_CHAT) {
        let lines = paragraph.lines().enumerate();
        body.extend(lines.map(|(index, line)| {
            block(line, "default", if index == 0 { "medium" } else { "none" })
        }));
    }
    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "content": { "type": "AdaptiveCard", "version": "1.2", "body": body },
        }],
    })
}

/// Slack and Teams refuse long messages.
const MAX_IN_CHAT: usize = 10;
/// How long a late alert fires at least. By default, Alertmanager looks at a group every five minutes.
const LATE_ALERT_MS: u64 = 6 * 60 * 1_000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_kernel::context::findings::Finding;

    use super::*;

    fn notification(change: Change, count: usize) -> Notification {
        let finding = Finding::new(
            "client-rejected",
            Severity::Critical,
            "<!channel>",
            "[a](b)",
            "kvctl fleet",
        );
        Notification {
            cluster: "prod".to_owned(),
            node: "n1".to_owned(),
            at_ms: 60_000,
            repeat: Duration::from_secs(60),
            alerts: vec![
                Alert {
                    change,
                    ..Alert::from(&finding)
                };
                count
            ],
        }
    }

    #[test]
    fn chats_get_short_messages_without_markup() {
        let notification = notification(Change::Began, 100);
        let slack = slack(&notification);
        assert_eq!(
            slack["text"],
            "Holdfast prod, critical: client-rejected (&lt;!channel&gt;) and 99 more"
        );
        let blocks = slack["blocks"].as_array().unwrap();
        assert!(
            blocks
                .iter()
                .all(|block| block["text"]["type"] == "plain_text")
        );
        assert_eq!(
            blocks[MAX_IN_CHAT + 1]["text"]["text"],
            "90 more: see kvctl status"
        );
        let first = &teams(&notification)["attachments"][0]["content"]["body"][1]["inlines"][0];
        assert_eq!(
            (&first["type"], &first["text"]),
            (&json!("TextRun"), &json!("CRITICAL: [a](b)"))
        );
    }

    #[test]
    fn a_new_severity_ends_the_earlier_alert_in_alertmanager() {
        let entries = alertmanager(&notification(Change::SeverityWas(Severity::Warning), 1));
        assert_eq!(entries[0]["labels"]["severity"], "warning");
        assert_eq!(entries[0]["endsAt"], "1970-01-01T00:01:00Z");
        assert_eq!(entries[1]["endsAt"], "1970-01-01T00:04:00Z");
    }

    #[test]
    fn an_end_soon_after_a_late_alert_leaves_it_firing_in_alertmanager() {
        let mut notification = notification(Change::Resolved, 1);
        notification.alerts[0].heard_late_at_ms = Some(50_000);
        notification.repeat *= 60;
        let entries = alertmanager(&notification);
        assert_eq!(entries[0]["endsAt"], "1970-01-01T00:01:00Z");
        assert_eq!(entries[1]["endsAt"], "1970-01-01T00:06:50Z");
    }

    #[test]
    fn a_late_alert_has_its_end_and_still_fires_in_alertmanager() {
        let mut notification = notification(Change::Began, 2);
        notification.alerts[1].change = Change::Resolved;
        for alert in &mut notification.alerts {
            alert.ended_ms = Some(30_000);
        }
        let text = &paragraphs(&notification, 1)[0];
        assert!(text.starts_with("WAS CRITICAL") && text.contains("Ended: 1970-01-01T00:00:30Z"));
        let entries = alertmanager(&notification);
        assert_eq!(entries.as_array().unwrap().len(), 1);
        assert_eq!(entries[0]["endsAt"], "1970-01-01T00:07:00Z");
        assert_eq!(entries[0]["annotations"]["ended"], "1970-01-01T00:00:30Z");
    }
}
