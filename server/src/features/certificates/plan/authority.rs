//! The service CA, its successor, and the certificates and revocation lists that clients get with it.

use holdfast_kernel::status::{Reason, invalid};
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose as Purpose, CertificateSettings,
    CertificateSource as Source, SERVICE_CA, service_ca,
};
use holdfast_pki::{
    CertificateChain, CertificateError, CertificateFile, KeyedCertificate, RevocationList,
};
use holdfast_proto::Value;
use tonic::Status;

use super::{Change, Planner, put_pair, stored};
use crate::features::certificates::{renewal, signing};

impl Planner<'_> {
    /// The CA that signs, and whether it is new. One is created only for the first certificate, because clients would
    /// not trust another one.
    pub(super) fn signer(&self) -> Result<(KeyedCertificate, bool), Status> {
        let name = service_ca();
        if let Some(ca) = self.pair(&name.key(Part::Certificate))? {
            // The leader signs it again within a second.
            if renewal::is_misdated(ca.chain(), self.now) {
                return Err(Reason::NoQuorum.status(format!(
                    "{name} is being signed again, because a clock was wrong; nothing was changed, retry in a moment"
                )));
            }
            ca.chain().check(self.now).map_err(invalid)?;
            return Ok((ca, false));
        }
        let has = |part| stored::revision(self.state, &name.key(part)) != 0;
        let is_issued =
            |name| stored::settings(self.state, &name).is_some_and(|it| it.source == Source::Issue);
        let why = match (has(Part::Certificate), has(Part::Request)) {
            (true, _) => "has no private key or no valid certificate",
            (false, true) => "waits for the answer to its signing request",
            _ if has(Part::Key)
                || has(Part::Settings)
                || stored::names(self.state).into_iter().any(is_issued) =>
            {
                "is missing"
            }
            _ => return Ok((self.new_ca()?, true)),
        };
        Err(Reason::NotPossible.status(format!(
            "{name} {why}, so it cannot sign; import it with `kvctl certificate import {name} --purpose ca --file FILE`, or \
             create a new one with `kvctl certificate issue {name}`, which clients then have to trust"
        )))
    }

    /// Makes a change depend on the CA that has signed, and stores a new one.
    pub(super) fn rely_on_signer(
        &self,
        change: &mut Change,
        ca: &KeyedCertificate,
        is_new: bool,
    ) -> Result<(), Status> {
        let name = service_ca();
        for part in [Part::Certificate, Part::Key, Part::Revocations] {
            change.requires_same(self.state, &name.key(part));
        }
        if is_new {
            return self.use_now(
                change,
                &name,
                ca,
                &CertificateSettings::new(Purpose::Ca, Source::Issue),
            );
        }
        // Earlier releases wrote no list.
        match stored::revision(self.state, &name.key(Part::Revocations)) {
            0 => self.add_list(change, ca),
            _ => Ok(()),
        }
    }

    /// Replaces a missing or unusable CA.
    pub(super) fn create_ca(&self) -> Result<Change, Status> {
        match self.signer() {
            Ok((_, false)) => Err(invalid(format!(
                "{SERVICE_CA} is the CA that issues the other certificates; choose another name, or begin its replacement \
                 with `kvctl certificate renew {SERVICE_CA}`"
            ))),
            Err(status) if status.code() == tonic::Code::Unavailable => Err(status),
            _ => self.replace(
                &service_ca(),
                &self.new_ca()?,
                &CertificateSettings::new(Purpose::Ca, Source::Issue),
            ),
        }
    }

    /// Gives the cluster's own CA and its revocation list dates that include the present. `None` if it has such dates.
    pub(crate) fn sign_ca_again(&self) -> Result<Option<Change>, Status> {
        let name = service_ca();
        let ca = self.pair(&name.key(Part::Certificate))?;
        let Some(old) = ca.filter(|ca| renewal::is_misdated(ca.chain(), self.now)) else {
            return Ok(None);
        };
        let ca = signing::sign_again(&old, self.now).map_err(invalid)?;
        let mut change = Change::new(self.state, &name);
        let mut others = self.valid(stored::trusted(self.state, &name));
        others.retain(|other| other.certificates() != old.chain().certificates());
        let trusted = bundle([ca.chain()].into_iter().chain(&others));
        change.put(name.key(Part::Certificate), trusted);

        change.requires_same(self.state, &name.key(Part::Revocations));
        let mut lists = stored::revocations(self.state).map_err(invalid)?;
        let is_its = |list: &&mut RevocationList| list.is_of(&ca.chain().certificates()[0]);
        if let Some(list) = lists.iter_mut().find(is_its) {
            let number = self.state.revision();
            *list = signing::revocation_list(&ca, list.revoked(), number, self.settled)
                .map_err(invalid)?;
            put_lists(&mut change, &lists);
        }
        Ok(Some(change))
    }

    /// Creates the CA that will sign later, and lets clients trust it already.
    pub(super) fn announce_next_ca(&self) -> Result<Change, Status> {
        let name = service_ca();
        let mut change = Change::new(self.state, &name);
        let is_announced = stored::revision(self.state, &name.next(Part::Key)) != 0;
        if let Some(present) = stored::chain(self.state, &name).filter(|_| !is_announced) {
            let next = self.new_ca()?;
            put_pair(&mut change, name.next(Part::Certificate), &next);
            self.trust(&mut change, &name, &present, &next)?;
        }
        Ok(change)
    }

    /// Stores CAs to trust. A CA with a private key stays the first of them.
    pub(crate) fn import_trusted(
        &self,
        name: &CertificateName,
        certificates: &[u8],
    ) -> Result<Change, Status> {
        let file = CertificateFile::read(certificates, None).map_err(invalid)?;
        let settings = stored::settings(self.state, name);
        let has_key = stored::revision(self.state, &name.key(Part::Key)) != 0;
        let own = stored::chain(self.state, name).filter(|_| has_key);
        if settings
            .as_ref()
            .is_some_and(|it| it.purpose != Purpose::Ca)
            || (own.is_none() && *name == service_ca())
        {
            return Err(invalid(format!(
                "{name} is no list of CAs; choose another name"
            )));
        }
        let mut change = Change::new(self.state, name);
        let mut trusted = Vec::new();
        for certificate in file.certificates {
            let one = CertificateChain::new(vec![certificate], None).map_err(invalid)?;
            let subject = one.info().subject.clone();
            match one.check(self.now) {
                Ok(()) if one.info().is_ca => trusted.push(one),
                Ok(()) => change
                    .warnings
                    .push(format!("left out: {}", CertificateError::NotCa { subject })),
                Err(why) => change.warnings.push(format!("left out: {why}")),
            }
        }
        if trusted.is_empty() {
            return Err(invalid(format!(
                "the files contain no valid certificate of a CA: {}",
                change.warnings.join("; ")
            )));
        }
        let next = stored::chain_in(self.state, &name.next(Part::Certificate));
        change.put(
            name.key(Part::Certificate),
            bundle(own.iter().chain(&next).chain(&trusted)),
        );
        if settings.is_none() {
            change.put(
                name.key(Part::Settings),
                Value::Json(CertificateSettings::new(Purpose::Ca, Source::Import).to_json()),
            );
        }
        Ok(change)
    }

    /// Writes what clients trust: `first`, `added`, and the earlier CAs as long as they are valid.
    pub(super) fn trust(
        &self,
        change: &mut Change,
        name: &CertificateName,
        first: &CertificateChain,
        added: &KeyedCertificate,
    ) -> Result<(), Status> {
        let earlier = self.valid(stored::trusted(self.state, name));
        change.put(
            name.key(Part::Certificate),
            bundle([first, added.chain()].into_iter().chain(&earlier)),
        );
        if *name == service_ca() {
            self.add_list(change, added)
        } else {
            Ok(())
        }
    }

    /// Clients that check revocations need a list of each CA, also an empty one.
    fn add_list(&self, change: &mut Change, ca: &KeyedCertificate) -> Result<(), Status> {
        let mut lists = stored::revocations(self.state).map_err(invalid)?;
        let is_its = |list: &RevocationList| list.is_of(&ca.chain().certificates()[0]);
        if !signing::may_revoke(ca) || lists.iter().any(is_its) {
            return Ok(());
        }
        // The CA may be back after it was destroyed.
        let (key, mut earlier) = (service_ca().key(Part::Revocations), None);
        for version in self.state.history(key.as_bytes()).iter().rev() {
            let pem = self
                .history()
                .text(&key, version.revision)?
                .unwrap_or_default();
            earlier = RevocationList::all_in(pem.as_bytes())
                .into_iter()
                .flatten()
                .find(is_its)
                .or(earlier);
        }
        let revoked = earlier.as_ref().map_or(&[][..], RevocationList::revoked);
        lists.push(
            signing::revocation_list(ca, revoked, self.state.revision(), self.settled)
                .map_err(invalid)?,
        );
        put_lists(change, &lists);
        Ok(())
    }

    fn new_ca(&self) -> Result<KeyedCertificate, Status> {
        let (certificate, key) = signing::create(self.cluster, self.settled).map_err(invalid)?;
        CertificateChain::new(vec![certificate], None)
            .and_then(|chain| KeyedCertificate::new(chain, key))
            .map_err(invalid)
    }
}

pub(super) fn put_lists(change: &mut Change, lists: &[RevocationList]) {
    change.put(
        service_ca().key(Part::Revocations),
        Value::Text(lists.iter().map(RevocationList::to_pem).collect()),
    );
}

/// PEM with each certificate once.
fn bundle<'a>(chains: impl Iterator<Item = &'a CertificateChain>) -> Value {
    let mut seen = std::collections::HashSet::new();
    let distinct = chains
        .flat_map(CertificateChain::certificates)
        .filter(|one| seen.insert(one.to_vec()));
    Value::Text(
        distinct
            .map(|one| holdfast_pki::pem("CERTIFICATE", one))
            .collect(),
    )
}
