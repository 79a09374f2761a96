//! `check`: the findings, as a plugin for Nagios and compatible systems.

use std::process::ExitCode;

use holdfast_client::{ClusterHealth, Finding, ReadError, Severity};
use serde_json::json;

use super::findings;
use crate::{
    convert::text::{count, escape},
    error::CommandError,
    session::Session,
};

/// Check the cluster as a plugin for Nagios, Icinga and compatible systems
///
/// Exits with 0 (OK), 1 (WARNING), 2 (CRITICAL, also if no server responds) or 3 (UNKNOWN). Notices do not count.
#[derive(Debug, clap::Args)]
pub(crate) struct Check {
    /// Ignore findings with these ids
    #[arg(long, value_name = "ID", value_delimiter = ',', value_parser = findings::id_parser())]
    except: Vec<String>,
}

/// The states of a plugin, with their exit codes.
#[derive(Clone, Copy, Debug)]
enum State {
    Ok = 0,
    Warning = 1,
    Critical = 2,
    Unknown = 3,
}

impl Check {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let (state, summary, data, findings) = match health(session).await {
            Ok(mut health) => {
                health
                    .findings
                    .retain(|finding| !self.except.contains(&finding.id));
                let (state, summary) = summarize(&health);
                (state, summary, performance_data(&health), health.findings)
            }
            Err((state, why)) => (state, why, String::new(), Vec::new()),
        };
        let (output, name) = (&session.output, format!("{state:?}"));
        if session.is_json() {
            output.json(
                &json!({ "state": name.to_lowercase(), "summary": summary, "findings": findings }),
            )?;
        } else {
            output.line(format_args!(
                "HOLDFAST {} - {}{data}",
                name.to_uppercase(),
                plain(&summary)
            ))?;
            for Finding {
                severity,
                id,
                description,
                solution,
                ..
            } in &findings
            {
                output.line(plain(&format!(
                    "[{severity}] {id}: {description} (run: {solution})"
                )))?;
            }
        }
        Ok(ExitCode::from(state as u8))
    }
}

async fn health(session: &Session) -> Result<ClusterHealth, (State, String)> {
    let client = session
        .client()
        .map_err(|error| (State::Unknown, error.to_string()))?;
    match client.cluster().health().await {
        // Such a caller gets neither limits nor findings, which must not look like OK.
        Ok(health) if health.status.limits.is_empty() => Err((
            State::Unknown,
            "this identity has no role and sees no findings; give it one with `kvctl grant add`"
                .to_owned(),
        )),
        Ok(health) => {
            if health.status.has_quorum() {
                drop(session.renew_if_due(&client).await);
            }
            Ok(health)
        }
        Err(error @ ReadError::Unreachable { .. }) => Err((State::Critical, error.to_string())),
        Err(error) => Err((State::Unknown, error.to_string())),
    }
}

fn summarize(health: &ClusterHealth) -> (State, String) {
    let mut serious = health
        .findings
        .iter()
        .filter(|finding| finding.severity > Severity::Notice);
    let Some(worst) = serious.next() else {
        let nodes = count(health.status.members.len() as u64, "node");
        return (
            State::Ok,
            format!("{nodes}, revision {}", health.status.revision),
        );
    };
    let state = match worst.severity {
        Severity::Critical => State::Critical,
        _ => State::Warning,
    };
    match serious.count() {
        0 => (state, worst.description.clone()),
        more => (state, format!("{} (and {more} more)", worst.description)),
    }
}

fn performance_data(health: &ClusterHealth) -> String {
    let status = &health.status;
    let counts = Severity::ALL.map(|severity| {
        let findings = health
            .findings
            .iter()
            .filter(|finding| finding.severity == severity);
        format!("{severity}={}", findings.count())
    });
    let up = status
        .members
        .iter()
        .filter(|member| member.reachable)
        .count();
    format!(
        " | {} nodes={up};;;0;{} keys={} state={}B",
        counts.join(" "),
        status.members.len(),
        status.keys,
        status.state_bytes
    )
}

/// One line without `|`, which would begin performance data.
fn plain(text: &str) -> String {
    escape(text).replace('|', "¦")
}
