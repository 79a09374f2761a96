//! Takes the steps of a history, and tells the model what they have done.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, Result, ensure};
use holdfast_client::certificates::KeyedCertificate;
use holdfast_model::lost_key::LossState;
use holdfast_tests::harness::clock::Clock;

use super::{
    DAY, advice, checks, eventually,
    history::{Kind, SERVICES, Step, WITHOUT_CACHE},
    model::{Model, Right, Stored},
    operator::{Operator, self_signed},
    sealer::Sealer,
    server::Server,
    service::Service,
    version::certificate_id,
};

pub(super) struct World {
    pub(super) kind: Kind,
    pub(super) services: [Service; SERVICES],
    pub(super) server: Server,
    pub(super) model: Model,
    sealer: Sealer,
    archive: Option<Vec<u8>>,
    clock: Clock,
    /// The identities expire soon after this.
    end: SystemTime,
    imports: Vec<KeyedCertificate>,
}

impl World {
    pub(super) fn new(kind: Kind, server: Server, clock: Clock) -> Self {
        let services = std::array::from_fn(|index| Service::new(&server, kind, index));
        let sealer = Sealer::new(&server);
        server.back_up();
        Self {
            kind,
            services,
            server,
            model: Model::default(),
            sealer,
            archive: None,
            end: clock.now + 300 * DAY,
            clock,
            imports: Vec::new(),
        }
    }

    /// An error means that the step is not possible now. A violated property panics.
    pub(super) fn take(&mut self, step: Step) -> Result<()> {
        self.clock.advance(Duration::from_secs(1)).unwrap();
        let works_offline = matches!(
            step,
            Step::Start(_)
                | Step::Stop(_)
                | Step::Encrypt(_)
                | Step::Job(_)
                | Step::Seal
                | Step::Rewrap(_)
                | Step::Outage
                | Step::Restore
        );
        if !works_offline && !self.server.is_running() {
            self.server.start();
            self.check();
        }
        match step {
            Step::Start(service) => self.start(service)?,
            Step::Stop(service) => self.stop(service),
            Step::Encrypt(service) => self.encrypt_new_data(service)?,
            Step::Job(service) => {
                self.stop(service);
                let result = self.encrypt_new_data(service);
                self.stop(service);
                result?;
            }
            Step::Seal => self.seal()?,
            Step::Rewrap(service) => {
                let mut older = self.model.holders[service].must_have.clone();
                older.retain(|it| Some(*it) != self.model.stored.active);
                self.rewrap(service, &older)?;
            }
            Step::Rotate => self.rotate(),
            Step::RotateNow => {
                let active = self.model.stored.active.context("there is no key")?;
                self.operator()
                    .replace_at_once(&self.model.versions[active].id)?;
                self.model.records.withdrawn.insert(active);
            }
            Step::Import => self.import(),
            Step::ImportAgain(choice) => {
                let certificate = &self.imports[choice % self.imports.len()];
                self.operator().import(certificate)?;
                let id = certificate_id(certificate.chain());
                let version = self.model.versions.iter().position(|it| it.id == id);
                self.model.chosen.extend(version);
            }
            Step::RollBack(choice) => {
                let version = self.model.stored.older(choice).context("no version")?;
                self.operator()
                    .roll_back(&self.model.versions[version].id)?;
                self.model.chosen.insert(version);
            }
            Step::Retire(choice) => {
                let version = self.model.stored.older(choice).context("no version")?;
                self.operator().retire(&self.model.versions[version].id)?;
                self.model.retire(version);
            }
            Step::Forget(service) => self.forget(service),
            Step::Deny(service) => self.set_right(service, Right::Denied)?,
            Step::Revoke(service) => self.set_right(service, Right::Revoked)?,
            Step::BackUp => {
                self.server.back_up();
                self.model.back_up();
            }
            Step::Restore => {
                self.server.restore();
                self.server.start();
                self.pass(Duration::ZERO);
                let stored = self.read();
                let status = self
                    .server
                    .call(async |client| client.cluster().status().await);
                self.model.restore(stored, status.unwrap().revision);
            }
            Step::Archive => self.archive = Some(self.server.new_backup()),
            Step::RestoreVersions => {
                ensure!(self.model.stored.active.is_some(), "there is no key");
                let archive = self.archive.clone().context("there is no archive")?;
                self.operator().restore_versions(archive)?;
            }
            Step::Discard => {
                let lost = self.reported_losses();
                ensure!(!lost.is_empty(), "nothing is lost");
                lost.into_iter().try_for_each(|it| self.discard(it))?;
            }
            Step::Outage => self.server.stop(),
            Step::Resume => {}
            Step::PassDays(days) => {
                ensure!(self.clock.now + days * DAY < self.end, "the time is up");
                self.pass(days * DAY);
            }
            Step::FollowAdvice => advice::follow(self),
        }
        Ok(())
    }

    /// Waits until the last step has had all its effects, and the properties hold.
    pub(super) fn check(&mut self) {
        eventually(|| checks::all(self));
    }

    pub(super) fn operator(&self) -> Operator<'_> {
        Operator {
            server: &self.server,
            kind: self.kind,
        }
    }

    /// The services that run and have the right.
    pub(super) fn working(&self) -> Vec<usize> {
        let works = |it: &usize| self.services[*it].is_running() && self.model.has_right(*it);
        (0..SERVICES).filter(works).collect()
    }

    /// Shows the model the state of the cluster, if that runs.
    pub(super) fn observe(&mut self) {
        if self.server.is_running() {
            let first_new = self.model.versions.len();
            let stored = self.read();
            self.model.observe(stored, first_new);
            for (holder, service) in self.model.holders.iter_mut().zip(&self.services) {
                holder.has_run = service.is_running();
            }
        }
    }

    fn read(&mut self) -> Stored {
        let operator = Operator {
            server: &self.server,
            kind: self.kind,
        };
        operator.read(&mut self.model.versions)
    }

    pub(super) fn start(&mut self, index: usize) -> Result<()> {
        if self.services[index].is_running() {
            return Ok(());
        }
        self.model.holders[index].has_run = true;
        if self.must_start(index) {
            let start = Instant::now();
            eventually(|| self.services[index].start());
            // Even a job reports before it first stores a key, unless that takes too long.
            if self.model.holders[index].may_have.is_empty() && start.elapsed() < QUICK_START {
                self.model.records.known.insert(index);
            }
            return Ok(());
        }
        ensure!(
            self.server.is_running() || index != WITHOUT_CACHE,
            "it has no cache"
        );
        self.services[index].start()
    }

    fn must_start(&self, service: usize) -> bool {
        if self.server.is_running() {
            self.model.has_right(service) && self.model.stored.active.is_some()
        } else {
            self.model.holders[service].starts_offline
        }
    }

    pub(super) fn stop(&mut self, index: usize) {
        self.services[index].stop();
        self.observe();
        let holder = &mut self.model.holders[index];
        holder.knows_of_denial = false;
        if index == WITHOUT_CACHE {
            holder.must_have.clear();
        }
    }

    fn encrypt_new_data(&mut self, service: usize) -> Result<()> {
        self.start(service)?;
        self.encrypt(service, &format!("text {}", self.model.data.len()))
    }

    fn encrypt(&mut self, service: usize, plaintext: &str) -> Result<()> {
        let ciphertext = self.services[service].encrypt(plaintext)?;
        let has_the_key = self.services[service].decrypt(&ciphertext).is_ok();
        if !self
            .model
            .versions
            .iter()
            .any(|it| it.has_encrypted(&ciphertext))
        {
            self.observe();
        }
        let version = self.model.add_data(Some(service), ciphertext);
        if has_the_key {
            self.model.holders[service].must_have.insert(version);
        }
        Ok(())
    }

    /// Runs the sealer. Even if it fails, it must report that the cluster lacks the version of its last run.
    pub(super) fn seal(&mut self) -> Result<()> {
        ensure!(self.kind != Kind::NamedKey, "there is no certificate");
        let sealed = eventually(|| {
            let sealed = self.sealer.run(format!("text {}", self.model.data.len()));
            self.observe();
            if let Some(last) = self.model.sealed.filter(|_| self.server.is_running()) {
                let is_known =
                    self.model.stored.all.contains(&last) || self.reported_losses().contains(&last);
                ensure!(
                    is_known,
                    "no finding says that the sealer's #{last} is lost"
                );
                self.model.sealed = None;
            }
            Ok(sealed)
        });
        self.model.add_data(None, sealed?);
        Ok(())
    }

    pub(super) fn reported_losses(&self) -> Vec<usize> {
        let findings = self.operator().findings();
        findings
            .iter()
            .filter_map(|it| self.model.lost_in(it))
            .collect()
    }

    pub(super) fn discard(&mut self, version: usize) -> Result<()> {
        self.operator()
            .decide(&self.model.versions[version].id, LossState::Discarded)?;
        self.model.discard(version);
        Ok(())
    }

    /// The old ciphertexts remain needed until their version is retired.
    pub(super) fn rewrap(&mut self, service: usize, versions: &BTreeSet<usize>) -> Result<()> {
        self.start(service)?;
        let mut plaintexts = BTreeSet::new();
        for data in self.model.needed_data() {
            if versions.contains(&data.version) {
                self.services[service].decrypt(&data.ciphertext)?;
                plaintexts.insert(data.ciphertext.plaintext.clone());
            }
        }
        plaintexts
            .iter()
            .try_for_each(|it| self.encrypt(service, it))
    }

    pub(super) fn rotate(&mut self) {
        match self.kind {
            Kind::ImportedCertificate => self.import(),
            _ => eventually(|| self.operator().rotate()),
        }
    }

    pub(super) fn import(&mut self) {
        let certificate = self_signed(&self.clock);
        eventually(|| self.operator().import(&certificate));
        self.imports.push(certificate);
    }

    /// Whether the cluster renews this version by itself.
    pub(super) fn is_issued(&self, version: usize) -> bool {
        let mut imported = self.imports.iter().map(|it| certificate_id(it.chain()));
        self.kind != Kind::NamedKey && imported.all(|it| it != self.model.versions[version].id)
    }

    pub(super) fn forget(&mut self, service: usize) {
        self.stop(service);
        self.operator().forget(&self.services[service].name);
        self.model.records.known.remove(&service);
    }

    pub(super) fn set_right(&mut self, service: usize, right: Right) -> Result<()> {
        let present = self.model.records.rights[service];
        ensure!(present != right && present != Right::Revoked, "{present:?}");
        let name = &self.services[service].name;
        match right {
            Right::Granted => self.server.grant(name),
            Right::Denied => self.server.deny(name),
            Right::Revoked => self.server.revoke(name),
        }
        self.model.records.rights[service] = right;
        let holder = &mut self.model.holders[service];
        holder.starts_offline = false;
        holder.knows_of_denial &= right != Right::Granted;
        Ok(())
    }

    /// Advances the clock, and waits until cluster time has followed.
    pub(super) fn pass(&mut self, time: Duration) {
        self.clock.advance(time).unwrap();
        eventually(|| {
            let fleet = self
                .server
                .call(async |client| client.fleet().list("").await)?;
            let now = UNIX_EPOCH + Duration::from_millis(fleet.now.as_millis());
            ensure!(
                now + Duration::from_secs(5) > self.clock.now,
                "cluster time lags"
            );
            Ok(())
        });
    }
}

/// Less than the time limit of the first report.
const QUICK_START: Duration = Duration::from_secs(4);
