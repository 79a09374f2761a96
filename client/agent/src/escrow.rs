//! Deposits a secret of this machine, puts it to use, and replaces it when it was revealed or is old.
//!
//! The steps of a replacement: (1) store a new secret in the cluster, (2) run the program, (3) write the local record,
//! (4) confirm it in the cluster.
//!
//! Invariants:
//!
//! * **The program gets only a secret that the cluster has just acknowledged.** So whichever secret works after a crash is
//!   stored, and nothing changes while the servers are down.
//! * **One program runs at a time**, also if a killed agent has left its program running.
//! * **No secret is written to this machine's disk.** After a crash the agent finds an unconfirmed deposit, and starts again
//!   with a new secret.

mod due;
mod error;
mod program;
mod record;
mod secret;

use std::time::{Duration, SystemTime};

use holdfast_client::{
    Capability, Client, Key, Report, ReportItem, Reporter, Secret, Subject, default_instance,
    escrow::{Deposit, DepositState},
};
use holdfast_model::escrow::folder_of;

pub(crate) use self::program::check as check_program;
use self::{
    error::EscrowError,
    record::{Record, RecordFile},
};
use crate::{
    fault::crash_at,
    settings::{EscrowSettings, Settings},
};

/// Keeps one secret.
pub(crate) struct Escrow {
    client: Client,
    settings: EscrowSettings,
    file: RecordFile,
    reporter: Reporter,
    /// The name of this agent's identity, once a server has told it.
    machine: Option<String>,
    /// A secret that is on its way into use.
    pending: Option<(Key, Secret)>,
    /// The revision of the store at the last look.
    revision: u64,
}

impl Escrow {
    pub(crate) fn new(client: &Client, settings: EscrowSettings, agent: &Settings) -> Self {
        Self {
            client: client.clone(),
            file: RecordFile::new(&agent.state, &settings.name),
            settings,
            reporter: client.reporter(default_instance(Some(&agent.node))),
            machine: None,
            pending: None,
            revision: 0,
        }
    }

    pub(crate) async fn run(mut self) {
        let shortest = self
            .settings
            .max_age
            .get()
            .min(self.settings.after_reveal.get());
        let interval = (shortest / 4).clamp(MIN_INTERVAL, MAX_INTERVAL);
        let (mut problem, mut retry) = (None, MIN_INTERVAL);
        loop {
            let now = self.round().await.err().map(|error| error.to_string());
            if let Some(why) = now.as_ref().filter(|_| now != problem) {
                tracing::warn!(
                    name = self.settings.name,
                    why,
                    "the secret in escrow is not up to date"
                );
            }
            problem = now;
            self.report(problem.clone());
            let pause = if problem.is_some() {
                retry.min(MAX_INTERVAL)
            } else {
                interval
            };
            retry = if problem.is_some() {
                pause * 2
            } else {
                MIN_INTERVAL
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn round(&mut self) -> Result<(), EscrowError> {
        let deposits = self.deposits().await?;
        let mut record = self.file.load().await;
        if let Some(record) = &mut record
            && record.notice_reveal(&deposits, SystemTime::now())
        {
            self.file.save(record.clone()).await?;
        }
        if self.pending.is_none() {
            let Some(why) = due::why(
                &self.settings,
                record.as_ref(),
                &deposits,
                SystemTime::now(),
            )?
            else {
                let own = deposits
                    .first()
                    .filter(|own| own.state == DepositState::Unconfirmed);
                return match own {
                    Some(own) => self.confirm(&own.key).await,
                    None => Ok(()),
                };
            };
            tracing::info!(name = self.settings.name, why, "depositing a new secret");
            self.pending = Some(secret::generate(&self.prefix(), self.settings.format)?);
        }
        self.put_to_use().await
    }

    async fn put_to_use(&mut self) -> Result<(), EscrowError> {
        let Some((key, secret)) = &self.pending else {
            return Ok(());
        };
        let lock = self.file.lock().await?;
        let (escrow, copy) = (self.client.escrow(), Secret::from(secret.expose().clone()));
        escrow.deposit(key, copy).await?;
        crash_at("escrow stored");
        program::run(&self.settings, key, secret, lock).await?;
        crash_at("escrow used");
        self.file.save(Record::new(key, SystemTime::now())).await?;
        crash_at("escrow recorded");
        tracing::info!(%key, "the new secret is in use");
        let key = key.clone();
        self.pending = None;
        self.confirm(&key).await
    }

    async fn confirm(&mut self, key: &Key) -> Result<(), EscrowError> {
        self.client.escrow().confirm(key).await?;
        // One that was deleted and brought back cannot be confirmed.
        let is_unconfirmed =
            |one: &Deposit| one.key == *key && one.state == DepositState::Unconfirmed;
        if self.deposits().await?.iter().any(is_unconfirmed) {
            self.pending = Some(secret::generate(&self.prefix(), self.settings.format)?);
        }
        Ok(())
    }

    /// The deposits of this name, newest first.
    async fn deposits(&mut self) -> Result<Vec<Deposit>, EscrowError> {
        let machine = match &self.machine {
            Some(machine) => machine.clone(),
            None => self.identify().await?,
        };
        let (mut deposits, revision) = self.client.escrow().of_machine(&machine).await?;
        deposits.retain(|one| one.name == self.settings.name);
        (self.machine, self.revision) = (Some(machine), revision);
        Ok(deposits)
    }

    /// Asks for the name and the rights, because the audit log would record each refused attempt.
    async fn identify(&self) -> Result<String, EscrowError> {
        let access = self.client.access();
        let own = access.can("", Capability::AdminPolicy, None).await?;
        let identity = own.identity;
        let machine = identity.trim_start_matches("client/");
        for capability in [Capability::Read, Capability::Create] {
            let decision = access
                .can("", capability, Some(folder_of(machine).into()))
                .await?;
            if !decision.allowed {
                return Err(EscrowError::Denied {
                    identity,
                    capability,
                });
            }
        }
        Ok(machine.to_owned())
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

const MIN_INTERVAL: Duration = Duration::from_millis(250);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
