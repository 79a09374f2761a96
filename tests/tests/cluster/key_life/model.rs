//! What the test knows: who has which version, and which data must stay readable.
//!
//! The model does not predict the cluster's decisions; it only judges them. A version is an index, in the order of creation.

use std::collections::BTreeSet;

use holdfast_client::Finding;

use super::{
    history::{SERVICES, WITHOUT_CACHE},
    version::{Ciphertext, Version},
};

#[derive(Default)]
pub(super) struct Model {
    pub(super) versions: Vec<Version>,
    pub(super) stored: Stored,
    pub(super) data: Vec<Data>,
    pub(super) holders: [Holder; SERVICES],
    pub(super) records: Records,
    /// The versions that an operator has asked for by a rollback or a repeated import.
    pub(super) chosen: BTreeSet<usize>,
    /// The first revision after the last restore, or 0.
    pub(super) restored_revision: u64,
    /// The version with which the sealer has last encrypted needed data.
    pub(super) sealed: Option<usize>,
    /// The newest lost version that has come back or was discarded since the last restore.
    decided: Option<usize>,
    backup: Records,
    restores: usize,
    /// The number of versions that were seen before the last restore.
    restored_versions: usize,
}

/// The versions in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) all: BTreeSet<usize>,
    pub(super) active: Option<usize>,
    pub(super) waiting: Option<usize>,
}

pub(super) struct Data {
    pub(super) ciphertext: Ciphertext,
    pub(super) version: usize,
    /// False once an operator has given up its version.
    pub(super) is_needed: bool,
    /// The versions that had a successor when a rewrap wrote it. Their retirement must not lose it.
    pub(super) outlasts: BTreeSet<usize>,
}

/// The versions of one service.
#[derive(Default)]
pub(super) struct Holder {
    /// It has had these, and has no reason to delete them.
    pub(super) must_have: BTreeSet<usize>,
    /// It cannot have any others.
    pub(super) may_have: BTreeSet<usize>,
    /// Whether it has run since the cluster was last read.
    pub(super) has_run: bool,
    /// Whether its cache is known to suffice for a start.
    pub(super) starts_offline: bool,
    /// Whether the running process has noticed that it lacks the right.
    pub(super) knows_of_denial: bool,
    /// It has encrypted needed data with these.
    used: BTreeSet<usize>,
}

/// What the cluster was told, and a restore takes back.
#[derive(Clone, Default)]
pub(super) struct Records {
    pub(super) rights: [Right; SERVICES],
    /// The services that have reported, and were not forgotten.
    pub(super) known: BTreeSet<usize>,
    /// A service cannot have reported that it encrypts with any other version than these.
    may_use: [BTreeSet<usize>; SERVICES],
    /// The versions whose successors need not wait.
    pub(super) withdrawn: BTreeSet<usize>,
    retired: BTreeSet<usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Right {
    #[default]
    Granted,
    Denied,
    Revoked,
}

impl Model {
    /// Judges the next state of the cluster. The versions from `first_new` on were not seen before.
    pub(super) fn observe(&mut self, stored: Stored, first_new: usize) {
        for (holder, may_use) in self.holders.iter_mut().zip(&mut self.records.may_use) {
            if holder.has_run {
                holder.may_have.extend(&stored.all);
                may_use.extend(stored.active);
            }
        }
        if stored == self.stored {
            return;
        }
        println!("\t{stored:?}");
        assert!(
            stored.all.is_superset(&self.stored.all),
            "a version has vanished without a retirement"
        );
        for added in &stored.all - &self.stored.all {
            if added >= first_new {
                self.check_number(added);
            } else if !self.chosen.contains(&added) {
                self.decide(added);
                let encrypts = [stored.active, stored.waiting].contains(&Some(added));
                assert!(!encrypts, "the returned #{added} encrypts");
            }
            self.records.retired.remove(&added);
        }
        if let (Some(old), Some(new)) = (self.stored.active, stored.active)
            && old != new
        {
            self.check_activation(old, new);
        }
        self.stored = stored;
    }

    /// After a second restore, nothing tells the cluster which numbers the first one has led to.
    fn check_number(&self, new: usize) {
        let collides = self
            .versions
            .iter()
            .any(|it| it.collides_with(&self.versions[new]));
        assert!(
            !collides || self.restores > 1,
            "#{new} has the number of a lost version"
        );
    }

    fn check_activation(&mut self, old: usize, new: usize) {
        if self.records.withdrawn.contains(&old) || self.versions[old].is_near_its_end() {
            return;
        }
        for service in self.entitled_holders() {
            if service == WITHOUT_CACHE {
                continue;
            }
            let holder = &mut self.holders[service];
            assert!(
                holder.may_have.contains(&new),
                "#{new} encrypts, but service {service} has never had it"
            );
            // A report from before a restore does not prove that the cache still has the version.
            if new >= self.restored_versions {
                holder.must_have.insert(new);
            }
        }
    }

    /// A service that must keep every version from being retired.
    pub(super) fn outdated_holder(&self) -> Option<usize> {
        let active = self.stored.active?;
        let mut holders = self.entitled_holders().into_iter();
        holders.find(|it| !self.records.may_use[*it].contains(&active))
    }

    /// The known services whose identity is not revoked.
    fn entitled_holders(&self) -> Vec<usize> {
        let known = self.records.known.iter().copied();
        known
            .filter(|it| self.records.rights[*it] != Right::Revoked)
            .collect()
    }

    /// Whether the version in use had been replaced before a restore, perhaps because it had leaked.
    pub(super) fn is_active_superseded(&self) -> bool {
        let active = self.stored.active.filter(|it| !self.chosen.contains(it));
        active.is_some() && active <= self.decided
    }

    fn decide(&mut self, version: usize) {
        if !self.records.retired.contains(&version) {
            self.decided = self.decided.max(Some(version));
        }
    }

    pub(super) fn discard(&mut self, version: usize) {
        self.decide(version);
        self.give_up(version);
    }

    /// The version whose loss a finding reports.
    pub(super) fn lost_in(&self, finding: &Finding) -> Option<usize> {
        let mut records = self.versions.iter().map(|it| it.id.record().to_string());
        records.position(|it| finding.id == "key-lost" && it == finding.subject)
    }

    /// Without a service, it is from the sealer.
    pub(super) fn add_data(
        &mut self,
        service: Option<usize>,
        ciphertext: Ciphertext,
        outlasts: BTreeSet<usize>,
    ) -> usize {
        let version = self
            .versions
            .iter()
            .position(|it| it.has_encrypted(&ciphertext));
        let version = version.expect("the cluster has had the version");
        println!("\t{} has #{version}", ciphertext.plaintext);
        if let Some(service) = service {
            self.holders[service].used.insert(version);
        } else {
            self.sealed = Some(version);
        }
        self.data.push(Data {
            ciphertext,
            version,
            is_needed: true,
            outlasts,
        });
        version
    }

    /// The operator accepts only the loss of data that nobody has rewrapped since the version got a successor.
    pub(super) fn retire(&mut self, version: usize) {
        for data in self.needed_data().filter(|it| it.version == version) {
            assert!(
                !data.outlasts.contains(&version),
                "the retirement of #{version} loses {}, whose rewrap has succeeded after the rotation",
                data.ciphertext.plaintext
            );
        }
        self.give_up(version);
    }

    pub(super) fn is_retired(&self, version: usize) -> bool {
        self.records.retired.contains(&version)
    }

    /// The folder of an embedded service is gone, and so is its membership.
    pub(super) fn lose_replica(&mut self, service: usize) {
        self.holders[service] = Holder::default();
        self.records.known.remove(&service);
        self.records.may_use[service].clear();
    }

    /// Gives up the data that exists now, but not what a service encrypts with the version later.
    fn give_up(&mut self, version: usize) {
        println!("\t#{version} is given up");
        self.stored.all.remove(&version);
        self.sealed.take_if(|it| *it == version);
        self.records.retired.insert(version);
        for data in self.data.iter_mut().filter(|it| it.version == version) {
            data.is_needed = false;
        }
        for holder in &mut self.holders {
            holder.must_have.remove(&version);
            holder.used.remove(&version);
        }
    }

    pub(super) fn back_up(&mut self) {
        self.backup = self.records.clone();
    }

    pub(super) fn restore(&mut self, stored: Stored, revision: u64) {
        println!("\t{stored:?}");
        self.stored = stored;
        self.records = self.backup.clone();
        self.decided = None;
        self.restores += 1;
        self.restored_versions = self.versions.len();
        self.restored_revision = revision;
        for holder in &mut self.holders {
            holder.knows_of_denial = false;
            holder.starts_offline &= self.stored.active.is_some();
            // The backup may be from between the retirement and the return of a version.
            let retired = &self.records.retired - &holder.used;
            holder.must_have.retain(|it| !retired.contains(it));
        }
    }

    pub(super) fn has_right(&self, service: usize) -> bool {
        self.records.rights[service] == Right::Granted
    }

    pub(super) fn needed_data(&self) -> impl Iterator<Item = &Data> {
        self.data.iter().filter(|it| it.is_needed)
    }
}

impl Stored {
    /// All but the newest version.
    pub(super) fn replaced(&self) -> BTreeSet<usize> {
        &self.all - &self.waiting.or(self.active).into_iter().collect()
    }

    /// One of the versions that only decrypt.
    pub(super) fn older(&self, choice: usize) -> Option<usize> {
        let all = self.all.iter().copied();
        let older = all.filter(|it| ![self.active, self.waiting].contains(&Some(*it)));
        older.cycle().nth(choice)
    }
}
