//! Derives the findings and the next step of each certificate. A check of signatures is costly, so each chain is built once.

use std::cell::OnceCell;

use holdfast_kernel::derived::{Derivation, Input, Work};
use holdfast_model::certificate::{self, CertificateName, CertificatePart as Part, service_ca};
use holdfast_pki::RevocationList;
use rustls_pki_types::{CertificateDer, pem::PemObject as _};

use super::{
    findings,
    renewal::{self, ServiceCa},
    rules, steps, stored,
};
use crate::features::lost_keys::superseded;

/// States each entry of the revocation lists, so that a revocation concerns only its own certificate.
#[derive(Default)]
pub(super) struct Revocations;

/// Its topic is the [entry](RevocationList::entry_of).
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Revoked;

impl Derivation for Revocations {
    type Subject = ();

    fn subject_of(input: &Input) -> Option<()> {
        let key = input.key_in(CertificateName::PREFIX)?;
        (*key == service_ca().key(Part::Revocations)).then_some(())
    }

    fn derive(&mut self, (): &(), work: &mut Work<'_>) {
        let lists = stored::revocations(work.state).unwrap_or_default();
        for entry in lists.iter().flat_map(RevocationList::entries) {
            work.state_about(&entry, Revoked);
        }
    }
}

#[derive(Default)]
pub(super) struct Certificates {
    ca: OnceCell<Option<ServiceCa>>,
}

impl Derivation for Certificates {
    type Subject = CertificateName;

    fn subject_of(input: &Input) -> Option<CertificateName> {
        let key = input.key()?;
        match certificate::approved_by(key) {
            Some(name) => Some(name),
            None => Some(CertificateName::of_key(key)?.0),
        }
    }

    fn derive(&mut self, name: &CertificateName, work: &mut Work<'_>) {
        let state = work.state;
        if stored::revision(state, &name.key(Part::Settings)) == 0 {
            return;
        }
        let broken = rules::broken_finding(work, name);
        let not_renewed = findings::not_renewed(name, is_revoked(name, work), work);
        for finding in broken.into_iter().chain(not_renewed) {
            work.report(finding);
        }
        let Some(settings) = stored::settings(state, name) else {
            return;
        };
        superseded::report_certificate(name, settings.source, work);
        if let Some(finding) = findings::next_ca(state, name) {
            work.report(finding);
        }

        work.rely_on_key(&service_ca().key(Part::Certificate));
        let ca = self.ca.get_or_init(|| ServiceCa::of(state)).as_ref();
        let chain = stored::chain(state, name);
        let in_use = chain.as_ref().and_then(|chain| {
            let renewal = renewal::of(state, name, &settings, chain, ca)?;
            Some((chain, renewal))
        });
        if let Some((chain, renewal)) = in_use {
            findings::report_expiry(name, &settings, chain, renewal, work);
        }
        steps::state_next(name, &settings, in_use, work);
    }
}

/// [`stored::is_revoked`], without reading the lists.
fn is_revoked(name: &CertificateName, work: &mut Work<'_>) -> bool {
    let pem = stored::text(work.state, &name.key(Part::Certificate)).unwrap_or_default();
    let first = CertificateDer::from_pem_slice(pem.as_bytes()).ok();
    let entry = first.as_ref().and_then(RevocationList::entry_of);
    entry.is_some_and(|entry| work.facts_about::<Revoked>(&entry).next().is_some())
}
