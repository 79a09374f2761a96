//! Signing requests for other CAs.

use holdfast_kernel::status::{Reason, invalid};
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose as Purpose, CertificateSettings,
    CertificateSource as Source,
};
use holdfast_pki::PrivateKey;
use holdfast_proto::{Revision, Value};
use tonic::Status;

use super::{Change, Planner, approval, put_request, stored};
use crate::features::certificates::signing::{self, Subject};

impl Planner<'_> {
    /// Like [`Self::request`], but a request to an issuer that is in force changes nothing, so that a job can repeat it.
    pub(crate) fn request_unless_in_force(
        &self,
        name: &CertificateName,
        template: &CertificateSettings,
    ) -> Result<Change, Status> {
        let Some(since) = self.in_force_since(name, template)? else {
            return self.request(name, template);
        };
        let mut change = Change::new(self.state, name);
        change.in_force_since = Some(since);
        change.is_request = true;
        change.warnings.push(format!(
            "nothing was changed, because {name} is already requested with these settings; `kvctl certificate renew {name}` \
             orders another certificate"
        ));
        Ok(change)
    }

    /// The revision of the pending request to an issuer with these approved settings, or else of its valid certificate.
    fn in_force_since(
        &self,
        name: &CertificateName,
        template: &CertificateSettings,
    ) -> Result<Option<Revision>, Status> {
        let is_approved = approval::template(self.state, name).as_ref() == Some(template);
        if template.issuer.is_none() || !is_approved {
            return Ok(None);
        }
        let requested = Revision::new(stored::revision(self.state, &name.key(Part::Request)));
        if requested.is_none() {
            return self.issued_at(name, template);
        }
        let can_be_answered = !approval::has_void_request(self.state, name)
            && stored::has_secret(self.state, &name.key(Part::RequestKey));
        Ok(requested.filter(|_| can_be_answered))
    }

    /// The revision of the newest version, if that is usable and was obtained with these settings. It may have others if a
    /// request was cancelled.
    fn issued_at(
        &self,
        name: &CertificateName,
        template: &CertificateSettings,
    ) -> Result<Option<Revision>, Status> {
        let places = [name.next(Part::Certificate), name.key(Part::Certificate)];
        let newest = places.into_iter().find_map(|place| {
            let written = Revision::new(stored::revision(self.state, &place))?;
            Some((written, stored::chain_in(self.state, &place)?, place))
        });
        let Some((written, chain, place)) = newest else {
            return Ok(None);
        };
        let is_usable = chain.check(self.now).is_ok()
            && !stored::has_revoked(self.state, &chain.to_pem())
            && stored::has_secret(self.state, &stored::beside(&place, "key"));
        let json = self.history().text(&name.key(Part::Settings), written)?;
        let settings = json.and_then(|json| CertificateSettings::from_json(&json).ok());
        Ok((is_usable && settings.as_ref() == Some(template)).then_some(written))
    }

    /// Creates a signing request. The certificate in use stays, and so does the key of a pending request, whose answer
    /// may still come.
    pub(crate) fn request(
        &self,
        name: &CertificateName,
        template: &CertificateSettings,
    ) -> Result<Change, Status> {
        let present = stored::chain(self.state, name).and(stored::settings(self.state, name));
        let was_issued = present
            .as_ref()
            .is_some_and(|it| it.source == Source::Issue && it.purpose != Purpose::Ca);
        if let Some(present) = present.filter(|it| it.purpose != template.purpose) {
            return Err(invalid(format!(
                "{name} is for {}; use another name for another purpose",
                present.purpose.as_str()
            )));
        }
        let algorithm = template.algorithm;
        // A key that someone has put there is not sent to a CA.
        let is_pending = stored::revision(self.state, &name.key(Part::RequestKey))
            == stored::revision(self.state, &name.key(Part::Request));
        let key = match self.request_key(name)?.filter(|_| is_pending) {
            None => signing::generate(algorithm).map_err(invalid)?,
            Some(key) if signing::algorithm_of(&key) == Some(algorithm) => key,
            Some(_) => {
                return Err(Reason::NotPossible.status(format!(
                    "a signing request of {name} with another key algorithm is pending; import its answer, or discard it \
                     with `kvctl certificate cancel {name}`"
                )));
            }
        };
        let mut change = self.request_for_key(name, template, &key)?;
        if !self.has_settings(name, template) {
            self.end_wait(&mut change, name);
        }
        if template.issuer.is_none() && was_issued {
            change.warnings.push(format!(
                "the cluster no longer renews {name}; `kvctl certificate cancel {name}` returns to that"
            ));
        }
        Ok(change)
    }

    /// The leader's next request to an issuer. It does not take the key of a void request, which anyone may have chosen.
    pub(super) fn request_in_time(
        &self,
        name: &CertificateName,
        template: &CertificateSettings,
    ) -> Result<Change, Status> {
        if approval::has_void_request(self.state, name) {
            let key = signing::generate(template.algorithm).map_err(invalid)?;
            self.request_for_key(name, template, &key)
        } else {
            self.request(name, template)
        }
    }

    fn request_for_key(
        &self,
        name: &CertificateName,
        template: &CertificateSettings,
        key: &PrivateKey,
    ) -> Result<Change, Status> {
        let request =
            signing::signing_request(&Subject { name, template }, key).map_err(invalid)?;
        let mut change = Change::new(self.state, name);
        change.is_request = true;
        put_request(&mut change, name, request, key);
        change.put(name.key(Part::Settings), Value::Json(template.to_json()));
        if template.issuer.is_some() {
            approval::grant(&mut change, name, template);
        }
        Ok(change)
    }
}
