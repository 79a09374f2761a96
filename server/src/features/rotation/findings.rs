//! Rotations that wait, are overdue, or may not match the real logins.

use holdfast_kernel::{
    admission::records::logins,
    context::findings::{Finding, Visibility, invalid_record, quoted},
    health::Survey,
};
use holdfast_model::{
    finding::Severity,
    reader::{Presence, Reader},
    rotation::Part,
};
use holdfast_proto::{Key, KeyRange};

use super::login::Login;

pub(super) fn all(survey: &Survey<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (record, _) in survey.state.range(&KeyRange::prefix(Part::Record.folder())) {
        let Some(Ok(secret)) = Part::Record.owner(record.as_bytes()).map(Key::new) else {
            continue;
        };
        match Login::read(survey.context, survey.state, &secret) {
            Ok(login) if logins::rotation_of(survey.state, secret.as_bytes()).is_some() => {
                findings.extend(of_login(survey, &login));
            }
            Ok(_) => {}
            Err(why) => findings.push(invalid_record(record, &why)),
        }
    }
    findings
}

fn of_login(survey: &Survey<'_>, login: &Login<'_>) -> Option<Finding> {
    let (secret, now_ms) = (login.secret, survey.now.as_millis());
    let (id, severity, description) = match &login.rotation.run {
        _ if login.is_in_doubt => (
            "rotation-in-doubt",
            Severity::Critical,
            format!(
                "the cluster has returned to an earlier state, so {secret} may have a login that has ended"
            ),
        ),
        Some(run) if now_ms.saturating_sub(run.started_at_ms) >= DAY_MS => {
            let (severity, cause) = cause_of_delay(survey, login);
            let description =
                format!("the rotation of {secret} has run for more than a day: {cause}");
            ("rotation-waiting", severity, description)
        }
        Some(_) => return None,
        None if login.rotation.has_leaked => {
            let description = format!("{secret} has leaked, and its replacement was interrupted");
            ("rotation-overdue", Severity::Critical, description)
        }
        None => {
            // A timer needs some time to notice that a rotation is due.
            let patience_ms = login.rotation.every_ms?.min(DAY_MS);
            if now_ms < login.rotation.due_at_ms()?.saturating_add(patience_ms) {
                return None;
            }
            let description = format!("the rotation of {secret} is overdue");
            ("rotation-overdue", Severity::Warning, description)
        }
    };
    let solution = format!(
        "kvctl secret rotate {} # with its usual options and program",
        quoted(&secret.to_string())
    );
    let finding = Finding::new(id, severity, secret.to_string(), description, solution);
    Some(finding.visible_to(Visibility::Prefix(secret.to_bytes())))
}

fn cause_of_delay(survey: &Survey<'_>, login: &Login<'_>) -> (Severity, String) {
    let mut awaited = login.readers(survey.now, |_| true);
    awaited.retain(Reader::is_awaited);
    if awaited.is_empty() {
        let cause = "its program fails, the old login is still in use, or nobody continues it";
        return (Severity::Warning, cause.to_owned());
    }
    let names = awaited
        .iter()
        .take(MAX_NAMED)
        .filter_map(|it| it.name.as_deref());
    let mut cause = format!("it waits for {}", Vec::from_iter(names).join(", "));
    if awaited.len() > MAX_NAMED {
        cause += &format!(", and {} more", awaited.len() - MAX_NAMED);
    }
    if awaited.iter().all(|it| it.presence == Presence::Silent) {
        (Severity::Notice, format!("{cause}, which no longer report"))
    } else {
        (Severity::Warning, cause)
    }
}

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
const MAX_NAMED: usize = 5;
