//! The cluster and the services of a history. Each action tells the model what it has done.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Result, ensure};
use holdfast_client::{Standing, certificates::KeyedCertificate};
use holdfast_model::lost_key::LossState;
use holdfast_tests::harness::clock::Clock;

use super::{
    DAY, checks,
    coverage::{Coverage, Situation},
    eventually,
    history::{EMBEDDED, Kind, SERVICES, WITHOUT_CACHE},
    model::{Model, Right, Stored},
    operator::{Operator, self_signed},
    sealer::Sealer,
    server::Server,
    service::Service,
    version::{Ciphertext, certificate_id},
};

pub(super) struct World {
    pub(super) kind: Kind,
    pub(super) services: [Service; SERVICES],
    pub(super) server: Server,
    pub(super) model: Model,
    pub(super) coverage: Coverage,
    sealer: Sealer,
    pub(super) archive: Option<Vec<u8>>,
    pub(super) clock: Clock,
    /// The identities expire soon after this.
    pub(super) end: SystemTime,
    pub(super) imports: Vec<KeyedCertificate>,
}

impl World {
    pub(super) fn new(kind: Kind, server: Server, replica_ports: [u16; 2], clock: Clock) -> Self {
        let services = std::array::from_fn(|index| match EMBEDDED.binary_search(&index) {
            Ok(place) => Service::embedded(&server, kind, index, replica_ports[place]),
            Err(_) => Service::new(&server, kind, index),
        });
        let sealer = Sealer::new(&server);
        server.back_up();
        Self {
            kind,
            services,
            server,
            model: Model::default(),
            coverage: Coverage::default(),
            sealer,
            archive: None,
            end: clock.now + 300 * DAY,
            clock,
            imports: Vec::new(),
        }
    }

    /// Waits until the steps have had all their effects, and the properties hold.
    pub(super) fn settle(&mut self) {
        eventually(|| checks::all(self));
        let is_waiting = self.server.is_running() && self.model.stored.waiting.is_some();
        if !is_waiting || self.kind != Kind::NamedKey {
            return;
        }
        // A wrong activation shows only in the leader's next round.
        self.operator().await_decision();
        self.observe();
        let reports = self.operator().reports();
        let absent = Vec::from_iter(checks::absent_holders(self, &reports));
        if let [(service, report)] = absent[..]
            && report.standing() == Standing::Stale
        {
            self.coverage.count(if EMBEDDED.contains(&service) {
                Situation::WaitForSilentReplica
            } else {
                Situation::WaitForSilentService
            });
        }
    }

    pub(super) fn operator(&self) -> Operator<'_> {
        Operator {
            server: &self.server,
            kind: self.kind,
        }
    }

    /// The services that run, are not stalled, and have the right.
    pub(super) fn working(&self) -> Vec<usize> {
        let works = |it: &usize| {
            let service = &self.services[*it];
            service.is_running() && !service.is_stalled() && self.model.has_right(*it)
        };
        (0..SERVICES).filter(works).collect()
    }

    /// Shows the model the state of the cluster, if that runs.
    pub(super) fn observe(&mut self) {
        if self.server.is_running() {
            let first_new = self.model.versions.len();
            let stored = self.read();
            self.model.observe(stored, first_new);
            for (holder, service) in self.model.holders.iter_mut().zip(&self.services) {
                holder.has_run = service.is_listening();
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

    pub(super) fn restore(&mut self) {
        for service in EMBEDDED {
            self.services[service].lose_replica();
        }
        self.server.restore();
        self.server.start();
        self.pass(Duration::ZERO);
        let stored = self.read();
        let status = self
            .server
            .call(async |client| client.cluster().status().await);
        self.model.restore(stored, status.unwrap().revision);
        for service in EMBEDDED {
            self.model.lose_replica(service);
        }
    }

    /// Precedes each call. A stall ends only with that call.
    pub(super) fn start(&mut self, index: usize) -> Result<()> {
        self.model.holders[index].has_run = true;
        if self.services[index].is_running() {
            return Ok(());
        }
        if self.services[index].must_join() {
            ensure!(self.server.is_running(), "it cannot join");
            self.services[index].join(&self.server);
        }
        if self.must_start(index) {
            let start = Instant::now();
            eventually(|| self.services[index].start());
            // Even a job reports before it first stores a key, unless that takes too long.
            let is_first = self.model.holders[index].may_have.is_empty();
            let has_stored = index != WITHOUT_CACHE && !self.services[index].lacks_encryptor();
            if is_first && has_stored && start.elapsed() < QUICK_START {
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

    pub(super) fn wake(&mut self, index: usize) {
        self.model.holders[index].has_run |= self.services[index].is_running();
        self.services[index].wake();
    }

    pub(super) fn stop(&mut self, index: usize) {
        self.close(index);
        self.services[index].stop();
        self.observe();
    }

    pub(super) fn close(&mut self, index: usize) {
        self.wake(index);
        self.services[index].close();
        let holder = &mut self.model.holders[index];
        holder.knows_of_denial = false;
        if index == WITHOUT_CACHE {
            holder.must_have.clear();
        }
    }

    pub(super) fn encrypt_new_data(&mut self, service: usize) -> Result<()> {
        self.start(service)?;
        let plaintext = format!("text {}", self.model.data.len());
        let ciphertext = self.services[service].encrypt(&plaintext)?;
        self.add_data(service, ciphertext, BTreeSet::new());
        Ok(())
    }

    pub(super) fn add_data(
        &mut self,
        service: usize,
        ciphertext: Ciphertext,
        outlasts: BTreeSet<usize>,
    ) {
        let has_the_key = self.services[service].decrypt(&ciphertext).is_ok();
        if !self
            .model
            .versions
            .iter()
            .any(|it| it.has_encrypted(&ciphertext))
        {
            self.observe();
        }
        let version = self.model.add_data(Some(service), ciphertext, outlasts);
        // Nobody else has a retired version, so the service must keep it.
        let is_last_copy = self.model.is_retired(version) && self.model.has_right(service);
        if has_the_key || is_last_copy {
            self.model.holders[service].must_have.insert(version);
        }
        if is_last_copy {
            self.coverage.count(Situation::EncryptionWithRetiredVersion);
        }
        if self.server.is_running() {
            return;
        }
        if EMBEDDED.contains(&service) {
            self.coverage.count(Situation::EncryptionByLoneReplica);
        } else if !EMBEDDED.iter().any(|it| self.services[*it].is_listening()) {
            self.coverage.count(Situation::EncryptionInOutage);
        }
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
        self.model.add_data(None, sealed?, BTreeSet::new());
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

    pub(super) fn remove(&mut self, index: usize) -> Result<()> {
        let service = &mut self.services[index];
        ensure!(!service.must_join(), "it is no member");
        self.server.remove_member(&service.name);
        if service.is_running() {
            eventually(|| {
                ensure!(
                    service.encrypt("probe").is_err(),
                    "it encrypts after its removal"
                );
                Ok(())
            });
        }
        service.lose_replica();
        self.model.lose_replica(index);
        Ok(())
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
