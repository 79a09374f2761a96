//! Returns to an earlier version of a certificate, or revokes versions.

use holdfast_kernel::status::{Reason, invalid};
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose as Purpose, CertificateSettings,
    CertificateSource as Source, approval_key, service_ca,
};
use holdfast_pki::{CertificateChain, KeyedCertificate, Revoked};
use holdfast_proto::Revision;
use tonic::Status;

use super::{Change, Planner, approval, authority::put_lists, missing, stored};
use crate::features::certificates::signing;

/// Which version a caller means.
#[derive(Clone)]
pub(crate) enum Selection {
    /// The one whose SHA-256 begins like this.
    Fingerprint(String),
    /// The one that was in use at this revision.
    At(Revision),
}

/// A certificate, with the last revision that put it to use if the history knows one.
type Version = (Option<Revision>, CertificateChain);

impl Planner<'_> {
    /// Uses an earlier version again, with its settings. Default: the one before the last renewal or import.
    pub(crate) fn roll_back(
        &self,
        name: &CertificateName,
        selection: Option<&Selection>,
        reuses_retired: bool,
    ) -> Result<Change, Status> {
        let present = stored::settings(self.state, name).ok_or_else(|| missing(name))?;
        if present.purpose == Purpose::Ca
            && let Some(trusted) = self.earlier_trust(name, selection)?
        {
            return self.import_trusted(name, trusted.as_bytes());
        }
        // While a new version waits, the one before it is still in use.
        let is_waiting = present.purpose == Purpose::Encryption
            && stored::chain_in(self.state, &name.next(Part::Certificate)).is_some();
        let found = match selection {
            Some(_) => self.versions(name, selection)?.into_iter().next(),
            None if is_waiting => self.versions(name, None)?.into_iter().next(),
            None => {
                let in_use = stored::chain(self.state, name).map(|chain| chain.to_pem());
                let used = self.history().chains(&name.key(Part::Certificate))?;
                let mut used = used
                    .into_iter()
                    .map(|(written, chain)| (Some(written), chain));
                used.find(|(_, chain)| Some(chain.to_pem()) != in_use)
            }
        };
        let (written, chain) = found.ok_or_else(|| unknown(name))?;
        let then = |key| written.map_or(Ok(None), |written| self.history().text(&key, written));
        if let Some(uri) = then(name.key(Part::KeyUri))? {
            return self.import_external(
                name,
                None,
                chain.to_pem().as_bytes(),
                &uri.parse().map_err(invalid)?,
            );
        }
        let kept = stored::private_key(
            self.keys,
            self.state,
            &name.previous(&chain.info().fingerprint, Part::Key),
        )?;
        let key = match (kept, written) {
            (None, Some(written)) => self.history().private_key(&name.key(Part::Key), written)?,
            (kept, _) => kept,
        };
        let template = then(name.key(Part::Settings))?
            .and_then(|json| CertificateSettings::from_json(&json).ok());
        let template =
            template.filter(|it| [present.purpose, Purpose::Encryption].contains(&it.purpose));
        let was_approved = template.is_some() && then(approval_key(name))?.is_some();
        let template = template.unwrap_or(present);
        chain.check(self.now).map_err(invalid)?;
        let certificate =
            KeyedCertificate::new(chain, key.ok_or_else(|| unknown(name))?).map_err(invalid)?;
        let encrypts = template.purpose == Purpose::Encryption;
        let revival = self.check_revival(name, certificate.chain(), encrypts, reuses_retired)?;
        let mut change = self.replace(name, &certificate, &template)?;
        change.warnings.extend(revival);
        if was_approved && approval::template(self.state, name).as_ref() != Some(&template) {
            approval::grant(&mut change, name, &template);
            change.approves = true;
        }
        Ok(change)
    }

    /// Refuses a version whose private key was destroyed, or returns the warning that names it.
    pub(super) fn check_revival(
        &self,
        name: &CertificateName,
        chain: &CertificateChain,
        encrypts: bool,
        reuses_retired: bool,
    ) -> Result<Option<String>, Status> {
        let Some(retired) = self.history().revived(name, chain.info(), encrypts)? else {
            return Ok(None);
        };
        let what = format!(
            "this is the private key of version {retired} of {name}, which was retired or destroyed"
        );
        if reuses_retired || !encrypts {
            return Ok(Some(format!("{what}; it is now stored again")));
        }
        Err(Reason::Destroyed.status(format!(
            "{what}; nothing was changed. Use a new key (or add --force in `kvctl` to encrypt with this one again)"
        )))
    }

    /// The selected version of a CA, if it differs from the present one only in whom clients trust.
    fn earlier_trust(
        &self,
        name: &CertificateName,
        selection: Option<&Selection>,
    ) -> Result<Option<String>, Status> {
        let place = name.key(Part::Certificate);
        let (present, in_use) = (
            stored::text(self.state, &place),
            stored::chain(self.state, name),
        );
        let has_key = stored::revision(self.state, &name.key(Part::Key)) != 0;
        for (written, chain) in self.history().chains(&place)? {
            let pem = self.history().text(&place, written)?;
            let is_selected = match selection {
                None => pem != present,
                Some(Selection::At(at)) => written <= *at && at.get() <= self.state.revision(),
                Some(Selection::Fingerprint(_)) => false,
            };
            if is_selected {
                let is_same = in_use.is_some_and(|in_use| in_use.info() == chain.info());
                return Ok(pem.filter(|_| is_same || !has_key));
            }
        }
        Ok(None)
    }

    /// Revokes versions that the service CA has issued, by default all that are valid. Replaces the one in use.
    pub(crate) fn revoke(
        &self,
        name: &CertificateName,
        selection: Option<&Selection>,
    ) -> Result<Change, Status> {
        let mut versions: Vec<_> = self
            .versions(name, selection)?
            .into_iter()
            .map(|(_, chain)| chain)
            .collect();
        if versions.is_empty() {
            return Err(missing(name));
        }
        versions.retain(|chain| chain.info().not_after > self.settled && !chain.info().is_ca);
        let mut lists = stored::revocations(self.state).map_err(invalid)?;
        for (place, _) in stored::versions(self.state, &service_ca()) {
            let Some(ca) = self.pair(&place)?.filter(signing::may_revoke) else {
                continue;
            };
            let own = &ca.chain().certificates()[0];
            let position = lists.iter().position(|list| list.is_of(own));
            let mut revoked = position.map_or_else(Vec::new, |position| {
                lists.remove(position).revoked().to_vec()
            });
            for chain in versions.iter().filter(|chain| chain.is_issued_by(own)) {
                let serial = hex::decode(&chain.info().serial).map_err(invalid)?;
                if !revoked.iter().any(|one| one.serial == serial) {
                    let at = jiff::Timestamp::try_from(self.settled)
                        .map_err(invalid)?
                        .as_second();
                    revoked.push(Revoked { serial, at });
                }
            }
            lists.push(
                signing::revocation_list(&ca, &revoked, self.state.revision(), self.settled)
                    .map_err(invalid)?,
            );
        }
        let is_revoked = |chain: &CertificateChain| {
            lists
                .iter()
                .any(|list| list.contains(&chain.certificates()[0]))
        };
        let (revoked, others): (Vec<_>, Vec<_>) =
            versions.iter().partition(|chain| is_revoked(chain));
        if revoked.is_empty() {
            return Err(Reason::NotPossible.status(format!(
                "no valid version of {name} is from a service CA whose key is here and may sign revocation lists; ask the \
                 CA that has issued it"
            )));
        }
        let mut change = Change::new(self.state, name);
        let places = [name.key(Part::Certificate), name.next(Part::Certificate)];
        if places
            .iter()
            .filter_map(|place| stored::chain_in(self.state, place))
            .any(|chain| is_revoked(&chain))
        {
            let template = approval::template(self.state, name)
                .filter(|it| it.source == Source::Issue && it.purpose != Purpose::Ca);
            match template.map(|template| self.issue(name, &template)) {
                Some(Ok(replacement)) => change = replacement,
                _ => change.warnings.push(format!("the revoked version stays in use; replace it with `kvctl certificate issue {name} --dns HOST`")),
            }
        }
        let others = others.iter().map(|chain| {
            format!(
                "{} is from another CA, which has to revoke it",
                chain.info().fingerprint
            )
        });
        change.warnings.extend(others);
        for part in [Part::Certificate, Part::Revocations] {
            change.requires_same(self.state, &service_ca().key(part));
        }
        put_lists(&mut change, &lists);
        Ok(change)
    }

    /// The selected version, or all. Those of the history come first, from the newest.
    fn versions(
        &self,
        name: &CertificateName,
        selection: Option<&Selection>,
    ) -> Result<Vec<Version>, Status> {
        let used = self.history().chains(&name.key(Part::Certificate))?;
        if let Some(Selection::At(revision)) = selection {
            let then = used.into_iter().find(|(written, _)| {
                written <= revision && revision.get() <= self.state.revision()
            });
            let (written, chain) = then.ok_or_else(|| unknown(name))?;
            return Ok(vec![(Some(written), chain)]);
        }
        let kept = stored::versions(self.state, name)
            .into_iter()
            .map(|(_, chain)| (None, chain));
        let mut versions: Vec<Version> = Vec::new();
        for version in used
            .into_iter()
            .map(|(written, chain)| (Some(written), chain))
            .chain(kept)
        {
            if !versions
                .iter()
                .any(|(_, known)| known.info() == version.1.info())
            {
                versions.push(version);
            }
        }
        if let Some(Selection::Fingerprint(start)) = selection {
            versions.retain(|(_, chain)| {
                chain
                    .info()
                    .fingerprint
                    .starts_with(&start.to_ascii_lowercase())
            });
            match versions.len() {
                0 => return Err(unknown(name)),
                1 => {}
                _ => {
                    return Err(invalid(
                        "several versions match; write more of the fingerprint",
                    ));
                }
            }
        }
        Ok(versions)
    }
}

fn unknown(name: &CertificateName) -> Status {
    Reason::NotPossible.status(format!(
        "no such earlier version of {name} is kept; see `kvctl certificate show {name}` and `kvctl history {}`",
        name.key(Part::Certificate)
    ))
}
