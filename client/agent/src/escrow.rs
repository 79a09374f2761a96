//! Deposits a secret of this machine, puts it to use, checks it daily, and replaces it when that is due.
//!
//! Each round is a check-in: the agent says which secret it uses, and the cluster says whether to replace it. The steps of
//! a replacement: (1) store a new secret in the cluster, (2) run the program, (3) write the local record, (4) check in.
//!
//! Invariants:
//!
//! * **The program gets only a secret that the cluster has just acknowledged.** So whichever secret works after a crash is
//!   stored, and nothing changes while the servers are down.
//! * **The cluster knows that a secret no longer waits for a backup before the program gets it.** Until the next check-in,
//!   the cluster then doubts the old secret.
//! * **One program runs at a time**, also if a killed agent has left its program running.
//! * **No secret is written to this machine's disk.** After a crash the agent finds an unconfirmed deposit, and starts again
//!   with a new secret.

mod due;
mod error;
mod identity;
mod next;
mod program;
mod record;
mod removed;
mod secret;

use std::time::{Duration, SystemTime};

use holdfast_client::{
    Client, Key, Report, ReportItem, Reporter, Secret, Subject, default_instance, escrow::Deposit,
    internal::jittered,
};
use holdfast_model::escrow::folder_of;
use holdfast_proto::{
    Backoff,
    v1::{self, EscrowCheck},
};
use tokio::{sync::watch, task::JoinSet, time::timeout};

pub(crate) use self::program::check as check_program;
use self::{
    due::Due,
    error::EscrowError,
    next::Next,
    record::{Record, RecordFile, age, millis},
};
use crate::{
    fault::crash_at,
    settings::{EscrowSettings, Settings},
};

/// Starts a task for each table of the settings.
pub(crate) fn start(client: &Client, settings: &mut Settings) -> JoinSet<()> {
    let (mut tasks, changes) = (JoinSet::new(), watch::Sender::new(()));
    tasks.spawn(removed::report(client, settings));
    for table in std::mem::take(&mut settings.escrow) {
        tasks.spawn(Escrow::new(client, table, settings, &changes).run());
    }
    tasks
}

/// Keeps one secret.
struct Escrow {
    client: Client,
    settings: EscrowSettings,
    file: RecordFile,
    reporter: Reporter,
    host: String,
    /// The name of this agent's identity, once a server has told it.
    machine: Option<String>,
    /// The last check of the secret in use.
    checked: Option<Checked>,
    /// Why the last round has failed, unless the servers were the cause.
    problem: String,
    /// A secret that is on its way into use.
    pending: Option<(Key, Secret)>,
    /// The revision of the store at the last check-in.
    revision: u64,
    /// Tells of each new secret of any table. By mistake, two tables may change the same disk.
    changes: watch::Sender<()>,
}

#[derive(Clone, Copy)]
struct Checked {
    result: EscrowCheck,
    at_ms: u64,
    is_reported: bool,
}

impl Checked {
    fn new(result: EscrowCheck) -> Self {
        Self {
            result,
            at_ms: millis(SystemTime::now()),
            is_reported: false,
        }
    }
}

impl Escrow {
    fn new(
        client: &Client,
        settings: EscrowSettings,
        agent: &Settings,
        changes: &watch::Sender<()>,
    ) -> Self {
        Self {
            client: client.clone(),
            file: RecordFile::new(&agent.state, &settings.name),
            settings,
            reporter: client.reporter(default_instance(Some(&agent.node))),
            host: agent.node.clone(),
            machine: None,
            checked: None,
            problem: String::new(),
            pending: None,
            revision: 0,
            changes: changes.clone(),
        }
    }

    async fn run(mut self) {
        let shortest = self
            .settings
            .max_age
            .get()
            .min(self.settings.after_reveal.get());
        let interval = (shortest / 4).clamp(MIN_INTERVAL, MAX_INTERVAL);
        let (mut logged, mut failures) = (None, 0);
        let mut changes = self.changes.subscribe();
        loop {
            let error = self.round().await.err();
            let problem = error.as_ref().map(ToString::to_string);
            if let Some(why) = problem.as_ref().filter(|_| problem != logged) {
                tracing::warn!(
                    name = self.settings.name,
                    why,
                    "the secret in escrow is not up to date"
                );
            }
            self.report(problem.clone());
            let is_news = !error.is_some_and(|error| error.is_outage())
                && problem.as_deref().unwrap_or_default() != self.problem;
            let pause = match &problem {
                // The machine may be switched off soon, so the cluster hears of a change at once.
                _ if is_news && problem.is_some() == self.problem.is_empty() => MIN_INTERVAL,
                Some(_) => retry_pause(failures),
                None => interval,
            };
            if is_news {
                self.problem = problem.clone().unwrap_or_default();
            }
            failures = if problem.is_some() { failures + 1 } else { 0 };
            logged = problem;
            if timeout(pause, changes.changed()).await.is_ok() {
                self.checked = None;
            }
        }
    }

    async fn round(&mut self) -> Result<(), EscrowError> {
        if self.machine.is_none() {
            self.machine = Some(identity::machine_name(&self.client).await?);
        }
        let stored = self.file.load().await;
        let own = stored.filter(|record| record.key.starts_with(&self.prefix()));
        let mut record = own.unwrap_or_default();
        // A check that fails does not keep a revealed secret from being replaced.
        let checked = self.check(&record).await;
        let next = record.next.as_ref().filter(|_| self.pending.is_none());
        let next = next.map(Next::to_wire);
        let (response, deposits) = self.check_in(&mut record, next).await?;
        if self.pending.is_none() {
            let now = SystemTime::now();
            self.pending = match due::decide(&self.settings, &record, &response, &deposits, now)? {
                Due::No => None,
                Due::Routine => self.backed_up(&mut record, &response, &deposits).await?,
                Due::Now(why) => {
                    tracing::info!(name = self.settings.name, why, "depositing a new secret");
                    Some(self.generate()?)
                }
            };
        }
        match self.pending {
            Some(_) => self.put_to_use(record).await,
            None => checked,
        }
    }

    /// Checks the secret in use, unless that was done within a day. The wall clock also runs while a laptop sleeps.
    async fn check(&mut self, record: &Record) -> Result<(), EscrowError> {
        let now = SystemTime::now();
        let is_recent = |checked: Checked| age(checked.at_ms, now) < CHECK_INTERVAL;
        // A program that has failed may have changed the disk.
        let is_settled = self.pending.is_none();
        if record.key.is_empty() || is_settled && self.checked.is_some_and(is_recent) {
            return Ok(());
        }
        self.checked = None;
        let (key, lock) = (Key::new(&record.key)?, self.file.lock().await?);
        let result = program::verify(&self.settings, &key, &record.protector, lock).await?;
        self.checked = Some(Checked::new(result));
        Ok(())
    }

    /// Also returns the newest deposits of this name.
    async fn check_in(
        &mut self,
        record: &mut Record,
        next: Option<v1::EscrowNext>,
    ) -> Result<(v1::EscrowCheckInResponse, Vec<Deposit>), EscrowError> {
        let machine = self.machine.as_deref().unwrap_or_default();
        let checked = self.checked.filter(|_| !record.key.is_empty());
        let request = v1::EscrowCheckInRequest {
            name: self.settings.name.clone(),
            id: record.id().to_owned(),
            previous_id: record.previous_id.clone(),
            check: checked
                .map_or(EscrowCheck::Unspecified, |it| it.result)
                .into(),
            // The same result during a replacement that keeps failing is no news.
            fresh: checked.is_some_and(|it| !it.is_reported) && self.pending.is_none(),
            problem: self.problem.clone(),
            host: self.host.clone(),
            previous_host: record.host.clone(),
            hardware: identity::hardware(machine),
            heard_at_ms: record.heard_at_ms,
            next,
        };
        let mut response = self.client.escrow().check_in(&request).await?;
        if let Some(checked) = &mut self.checked {
            checked.is_reported = true;
        }
        self.revision = response.header.take().unwrap_or_default().revision;
        let deposits = std::mem::take(&mut response.deposits).into_iter();
        let deposits = Vec::from_iter(deposits.filter_map(Deposit::from_wire));
        let before = record.clone();
        record.notice_reveal(&deposits, SystemTime::now());
        (record.host, record.heard_at_ms) = (request.host, response.heard_at_ms);
        if *record != before && !record.key.is_empty() {
            self.file.save(record.clone()).await?;
        }
        let lacks_protector = |one: &&Deposit| one.id == record.id() && one.protector.is_empty();
        if let Some(used) = deposits
            .iter()
            .find(lacks_protector)
            .filter(|_| !record.protector.is_empty())
        {
            self.client
                .escrow()
                .set_protector(&used.key, &record.protector)
                .await?;
        }
        Ok((response, deposits))
    }

    /// Deposits the successor of an old secret, and returns it once a backup has it or the wait has ended.
    async fn backed_up(
        &mut self,
        record: &mut Record,
        response: &v1::EscrowCheckInResponse,
        deposits: &[Deposit],
    ) -> Result<Option<(Key, Secret)>, EscrowError> {
        let parts = record.next.as_ref().zip(response.next.as_ref());
        let known = parts.and_then(|(own, other)| Some((&own.id, own.join(other)?)));
        let is_known = known.is_some();
        let (key, secret) = match known {
            Some((id, secret)) => (Key::new(self.prefix() + id)?, secret),
            None => self.generate()?,
        };
        let next = record.next.as_ref();
        let waited = next.map_or(Duration::ZERO, |it| age(it.since_ms, SystemTime::now()));
        let can_wait = waited < self.settings.backup_wait();
        if !can_wait || is_known && response.next_is_backed_up {
            tracing::info!(name = self.settings.name, "replacing an old secret");
            return Ok(Some((key, secret)));
        }
        if !is_known {
            let (own, other) = Next::split(&key, &secret, next)?;
            record.next = Some(own);
            self.file.save(record.clone()).await?;
            self.check_in(record, Some(other)).await?;
            tracing::info!(%key, "the new secret waits for a backup");
        }
        if !deposits.iter().any(|one| one.key == key) {
            self.client.escrow().deposit(&key, secret).await?;
        }
        Ok(None)
    }

    async fn put_to_use(&mut self, mut record: Record) -> Result<(), EscrowError> {
        let lock = self.file.lock().await?;
        if record.next.take().is_some() {
            self.check_in(&mut record, None).await?;
            self.file.save(record.clone()).await?;
        }
        let Some((key, secret)) = &self.pending else {
            return Ok(());
        };
        let (escrow, copy) = (self.client.escrow(), Secret::from(secret.expose().clone()));
        escrow.deposit(key, copy).await?;
        crash_at("escrow stored");
        let protector =
            program::apply(&self.settings, key, &record.protector, secret, lock).await?;
        crash_at("escrow used");
        let verified =
            program::verify(&self.settings, key, &protector, self.file.lock().await?).await;
        if matches!(verified, Ok(EscrowCheck::Gone)) {
            return Err(EscrowError::NotApplied);
        }
        // This table is told too, so it notices a change that another has made meanwhile.
        self.changes.send_replace(());
        let is_gone = self
            .checked
            .is_some_and(|it| it.result == EscrowCheck::Gone);
        let mut record = Record {
            key: key.to_string(),
            at_ms: millis(SystemTime::now()),
            revealed_ms: None,
            protector,
            previous_id: if is_gone { "" } else { record.id() }.to_owned(),
            ..record
        };
        self.file.save(record.clone()).await?;
        crash_at("escrow recorded");
        tracing::info!(%key, "the new secret is in use");
        (self.pending, self.problem) = (None, String::new());
        self.checked = verified.as_ref().ok().copied().map(Checked::new);
        self.check_in(&mut record, None).await?;
        verified.map(drop)
    }

    fn generate(&self) -> Result<(Key, Secret), EscrowError> {
        secret::generate(&self.prefix(), self.settings.format)
    }

    fn prefix(&self) -> String {
        format!(
            "{}{}/",
            folder_of(self.machine.as_deref().unwrap_or_default()),
            self.settings.name
        )
    }

    fn report(&self, problem: Option<String>) {
        if self.machine.is_none() {
            return;
        }
        let mut report = Report::applied(Subject::set("escrow", self.prefix()), self.revision);
        report.items.extend(problem.map(|result| ReportItem {
            name: format!("escrow of {}", self.settings.name),
            result,
            failed: true,
            ..ReportItem::default()
        }));
        self.reporter.tell(report);
    }
}

/// With jitter, because an outage fails the calls of all machines at once.
fn retry_pause(earlier: u32) -> Duration {
    jittered(Backoff::new(MIN_INTERVAL, MAX_INTERVAL).pause(earlier))
}

const CHECK_INTERVAL: Duration = Duration::from_hours(24);
const MIN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_that_fail_together_retry_apart() {
        for failures in 0..40 {
            let mut pauses = [failures; 200].map(retry_pause);
            pauses.sort();
            let [first, .., last] = pauses;
            assert!(last > first * 3 / 2 && last <= MAX_INTERVAL, "{pauses:?}");
        }
    }
}
