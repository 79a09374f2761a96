//! `status`: the state of the cluster and its problems.

mod apps;
mod json;

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::ValueEnum;
use holdfast_client::{
    self as sdk, Capability, Client, ClusterHealth, Finding, Limit, MemberStatus, NodeId,
    ReadError, Role, Timestamp,
};
use holdfast_model::{
    advice::without_tools,
    condition::{Assessment, Condition},
};

use self::json::status_json;
use super::{findings, member::role_name};
use crate::{
    convert::{
        duration,
        text::{count, size},
        time,
    },
    error::{CommandError, Exit},
    output::{FAINT, Output, STRONG},
    session::Session,
    signals,
};

/// Show the state of the cluster, its nodes and limits, whether its apps are safe, and any problems
///
/// Works while servers are down. Exits with 4 if no server responds, there is no quorum, or nothing is committed.
#[derive(Debug, clap::Args)]
pub(crate) struct Status {
    /// Repeat every two seconds, until Ctrl-C
    #[arg(long, conflicts_with = "wait")]
    watch: bool,

    /// Wait until the cluster is in this state, at most for --timeout. Also waits for a node that is starting on this machine
    #[arg(long, value_enum, value_name = "STATE")]
    wait: Option<Awaited>,
}

/// States to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Awaited {
    /// There is a quorum and `status` reports no problem
    Healthy,
}

/// The cluster as seen from this machine.
struct Observed {
    /// The cluster's name for people, or its id.
    name: String,
    status: sdk::Status,
    is_healthy: bool,
    problems: Vec<String>,
    notices: Vec<String>,
    version: u32,
    findings: Vec<Finding>,
    assessments: Vec<Assessment>,
    lags: Vec<(NodeId, Duration)>,
    recovered_at: Option<Timestamp>,
}

impl Status {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let deadline = Instant::now() + session.common.timeout;
        let client = match self.wait {
            Some(_) if session.depends_on_node() => until_node_started(session, deadline).await?,
            _ => session.client()?,
        };
        if self.watch {
            return watch(session, &client).await;
        }
        let observed = match self.wait {
            Some(Awaited::Healthy) => until_healthy(session, &client, deadline).await?,
            None => Observed::new(&client).await?,
        };
        observed.print(session, &client)?;
        let is_outage = |finding: &Finding| finding.id == "not-committing";
        let commits = observed.status.has_quorum() && !observed.findings.iter().any(is_outage);
        if commits {
            session.renew_if_due(&client).await?;
            warn_if_secrets_are_refused(&session.output, &client).await;
        }
        Ok(if commits {
            ExitCode::SUCCESS
        } else {
            Exit::Unreachable.into()
        })
    }
}

/// Only for those who can change that. Others would leave a denial in the audit log.
async fn warn_if_secrets_are_refused(output: &Output, client: &Client) {
    let may_see = client
        .access()
        .can("", Capability::AdminKeyring, None)
        .await;
    if may_see.is_ok_and(|it| it.allowed)
        && let Ok(keyring) = client.keyring().status().await
        && !keyring.accepts_secrets()
    {
        output.warn(match keyring.epoch {
            0 => "secrets cannot be stored yet; create recovery shares with `kvctl keyring init-recovery`",
            _ => "secrets cannot be stored yet; verify the recovery shares with `kvctl keyring verify-recovery`",
        });
    }
}

/// Prints the state repeatedly, on a terminal always at its top.
async fn watch(session: &Session, client: &Client) -> Result<ExitCode, CommandError> {
    let mut signals = signals::listen()?;
    loop {
        let observed = tokio::select! {
            observed = Observed::new(client) => observed,
            _ = signals.received() => return Ok(ExitCode::SUCCESS),
        };
        if session.output.is_terminal() {
            session.output.clear()?;
        }
        match observed {
            Ok(observed) => observed.print(session, client)?,
            // The cluster may come back.
            Err(error) => error.print(),
        }
        tokio::select! {
            _ = signals.received() => return Ok(ExitCode::SUCCESS),
            () = tokio::time::sleep(WATCH_INTERVAL) => {}
        }
    }
}

async fn until_node_started(session: &Session, deadline: Instant) -> Result<Client, CommandError> {
    loop {
        match session.client() {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(WAIT_INTERVAL).await,
            result => return result,
        }
    }
}

async fn until_healthy(
    session: &Session,
    client: &Client,
    deadline: Instant,
) -> Result<Observed, CommandError> {
    loop {
        let observed = Observed::new(client).await;
        let reason = match observed {
            Ok(observed) if is_reduced(&observed.status) => {
                "this identity has no role and sees no problems; give it one with `kvctl grant add`"
                    .to_owned()
            }
            Ok(observed) if observed.is_healthy => return Ok(observed),
            Ok(observed) => observed.problems.join("\n  "),
            Err(error) => error.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(CommandError::failed(format!(
                "the cluster is not healthy after {}; wait longer with --timeout:\n  {reason}",
                duration::show(session.common.timeout)
            )));
        }
        tokio::time::sleep(WAIT_INTERVAL).await;
    }
}

impl Observed {
    async fn new(client: &Client) -> Result<Self, CommandError> {
        // Asks each endpoint separately, to report by name those that do not respond or reject the client.
        let (answers, failed): (Vec<_>, Vec<_>) = client
            .cluster()
            .status_each()
            .await
            .into_iter()
            .partition(|(_, answer)| answer.is_ok());
        let failed: Vec<_> = failed
            .into_iter()
            .filter_map(|(endpoint, answer)| Some((endpoint, answer.err()?)))
            .collect();
        let Some(mut own) = answers.into_iter().find_map(|(_, answer)| answer.ok()) else {
            return Err(no_response(&failed));
        };
        // A node that lags may not know of a revocation, and its answer alone would look like an outage.
        if let Some((_, denied)) = failed
            .iter()
            .find(|(_, error)| matches!(error, ReadError::Denied { .. }))
        {
            return Err(CommandError::failed(denied.to_string()));
        }
        // The connected node may respond for itself but time out while asking its peers.
        let ClusterHealth {
            status,
            findings,
            assessments,
            lags,
            recovered_at,
            ..
        } = client.cluster().health().await.unwrap_or_else(|error| {
            own.problems
                .push(format!("only the state of one node is known: {error}"));
            let mut health = ClusterHealth::from(own);
            health.findings.clear();
            health
        });
        let mut problems = problems(&status, &failed);
        if is_reduced(&status) {
            let down = status.members.iter().filter(|row| !row.reachable);
            problems.extend(down.map(|row| format!("{} is down", row.member.name)));
        }
        let is_healthy = status.has_quorum() && problems.is_empty();
        problems.extend(outdated_endpoints(&status, &failed));
        let info = client.cluster().info().await.unwrap_or_default();
        let name = if info.name.is_empty() {
            status.cluster.clone()
        } else {
            info.name
        };
        Ok(Self {
            name,
            status,
            is_healthy,
            problems,
            notices: info.notices,
            version: info.version,
            findings,
            assessments,
            lags,
            recovered_at,
        })
    }

    fn lag_seconds(&self, row: &MemberStatus) -> Option<f64> {
        let lag = self.lags.iter().find(|(id, _)| *id == row.member.id);
        lag.map(|(_, lag)| lag.as_secs_f64())
            .or(row.leader.then_some(0.0))
    }

    /// The lag of a standby is what a disaster would cost, so it is in seconds.
    fn member_rows(&self) -> Vec<[String; 8]> {
        let rows = self.status.members.iter().map(|member| {
            let mut row = member_row(member);
            if let Some(lag) = self
                .lag_seconds(member)
                .filter(|_| member.member.role == Role::Standby)
            {
                row[5] = format!("{lag:.1} s");
            }
            row
        });
        rows.collect()
    }

    fn print(&self, session: &Session, client: &Client) -> Result<(), CommandError> {
        let (status, problems) = (&self.status, &self.problems);
        if is_reduced(status) {
            session.output.warn(
                "this identity has no role, so it sees only the members; for problems and figures, ask an \
                 administrator for any role",
            );
        }
        if !session.is_json() {
            show(&session.output, self)?;
            apps::show(&session.output, &self.assessments, &self.findings)?;
            let is_protected = |it: &Assessment| it.condition == Condition::Protected;
            let are_apps_safe = self.assessments.iter().all(is_protected);
            findings::show(&session.output, problems, &self.findings, are_apps_safe)?;
            return show_limits(&session.output, status);
        }
        session
            .output
            .json(&status_json(client.cluster_name(), self))
    }
}

/// What an identity without a role receives.
pub(crate) fn is_reduced(status: &sdk::Status) -> bool {
    status.limits.is_empty()
}

fn no_response(failed: &[(String, ReadError)]) -> CommandError {
    let rejected = |error: &ReadError| {
        matches!(
            error,
            ReadError::Unauthorized { .. } | ReadError::Denied { .. }
        )
    };
    let each: String = failed
        .iter()
        .map(|(endpoint, error)| format!("\n  {endpoint}: {error}"))
        .collect();
    if !failed.is_empty() && failed.iter().all(|(_, error)| rejected(error)) {
        return CommandError::failed(format!(
            "every node of this context rejects this client:{each}"
        ));
    }
    CommandError::unreachable(format!(
        "no node of this context responds; the cluster serves no reads or writes until a majority of \
         its nodes is running, or one is recovered with `kvd recover`:{each}"
    ))
}

/// The problems that the cluster reports and those seen from this machine, without duplicates.
fn problems(status: &sdk::Status, failed: &[(String, ReadError)]) -> Vec<String> {
    let mut problems = status.problems.clone();
    let mut add = |problem: String| {
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    };
    if status.leader.is_none() && status.problems.is_empty() {
        add(
            "there is no leader; reads and writes wait until a majority of the voters is running"
                .to_owned(),
        );
    }
    for member in &status.members {
        let name = &member.member.name;
        if !member.problem.is_empty()
            && !status
                .problems
                .iter()
                .any(|known| without_tools(known).contains(&without_tools(&member.problem)))
        {
            add(format!("{name}: {}", member.problem));
        }
    }
    for (endpoint, error) in failed {
        let member = status
            .members
            .iter()
            .find(|member| member.member.address == *endpoint);
        // If the other members cannot reach it either, the cluster has already reported it.
        if member.is_some_and(|member| member.reachable) {
            add(format!(
                "{endpoint} does not respond to this machine: {error}"
            ));
        }
    }
    problems
}

/// Problems of the context, not of the cluster: the node has probably moved or was removed.
fn outdated_endpoints(status: &sdk::Status, failed: &[(String, ReadError)]) -> Vec<String> {
    let is_member = |address: &str| {
        status
            .members
            .iter()
            .any(|row| row.member.address == address)
    };
    let outdated = failed.iter().filter(|(endpoint, _)| !is_member(endpoint));
    let describe = |(endpoint, _): &(String, ReadError)| {
        format!(
            "{endpoint} does not respond to this machine; if its node has moved or was removed, run `kvctl context refresh`"
        )
    };
    outdated.map(describe).collect()
}

/// Fits into 80 columns, unless names or addresses are long.
fn show(output: &Output, observed: &Observed) -> Result<(), CommandError> {
    let Observed {
        name,
        version,
        status,
        ..
    } = observed;
    let leader = status
        .members
        .iter()
        .find(|member| Some(member.member.id) == status.leader);
    let leader = match leader {
        Some(leader) if leader.reachable => format!("leader {}", leader.member.name),
        _ => "no leader".to_owned(),
    };
    output.line(format_args!(
        "{STRONG}{name}{STRONG:#} · {leader} · {} UTC",
        time::short(status.cluster_time),
    ))?;
    output.line(format_args!(
        "term {} · revision {} · {} · cluster version {version}",
        status.term,
        status.revision,
        count(status.keys, "key"),
    ))?;
    if let Some(at) = observed.recovered_at {
        output.line(format_args!("recovered at {} UTC", time::short(at)))?;
    }
    output.line("")?;
    let headings = [
        "NODE",
        "ROLE",
        "STATE",
        "ADDRESS",
        "APPLIED",
        "LAG",
        "STATE HASH",
        "VERSION",
    ];
    output.rows(headings, observed.member_rows())
}

fn show_limits(output: &Output, status: &sdk::Status) -> Result<(), CommandError> {
    output.line("")?;
    output.rows(
        ["LIMIT", "USED", "MAXIMUM"],
        status.limits.iter().map(limit_row).collect(),
    )?;
    output.line("")?;
    output.line(format_args!(
        "{FAINT}history: {} older versions, {}{} · {}{FAINT:#}",
        status.past_rows,
        status.past,
        match status.compacted {
            0 => String::new(),
            compacted => format!("; compacted below {compacted}"),
        },
        count(status.leases, "lease"),
    ))?;
    output.line(format_args!(
        "{FAINT}log: {} to {}, snapshot at {} · {}{FAINT:#}",
        status.log_first,
        status.log_last,
        status.snapshot,
        newest_backup(status),
    ))
}

pub(crate) fn newest_backup(status: &sdk::Status) -> String {
    let backups = status
        .members
        .iter()
        .filter_map(|member| Some((member.backup_at?, &member.member.name)));
    match backups.max() {
        Some((at, member)) => format!("latest backup {} UTC on {member}", time::short(at)),
        None => "no backup yet".to_owned(),
    }
}

pub(crate) fn member_row(status: &MemberStatus) -> [String; 8] {
    let known = |number: u64| {
        if status.reachable {
            number.to_string()
        } else {
            "-".to_owned()
        }
    };
    let state = match (status.reachable, status.leader) {
        (false, _) => "down",
        (true, true) => "leader",
        (true, false) => "follower",
    };
    [
        status.member.name.clone(),
        role_name(status.member.role).to_owned(),
        state.to_owned(),
        status.member.address.clone(),
        known(status.applied),
        known(status.lag),
        hex::encode(&status.state_hash)
            .chars()
            .take(HASH_DIGITS)
            .collect(),
        status.version.clone(),
    ]
}

fn limit_row(limit: &Limit) -> [String; 3] {
    let used = match limit.used {
        0 => String::new(),
        used => size(used, &limit.unit),
    };
    [limit.name.clone(), used, size(limit.most, &limit.unit)]
}

const WATCH_INTERVAL: Duration = Duration::from_secs(2);
const WAIT_INTERVAL: Duration = Duration::from_millis(300);
/// Digits of a state hash in the table, enough to compare nodes.
const HASH_DIGITS: usize = 8;

#[cfg(test)]
mod tests;
