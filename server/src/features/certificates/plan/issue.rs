//! Certificates of the service CA, and renewals.

use std::time::Duration;

use holdfast_kernel::status::{Reason, invalid};
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose as Purpose, CertificateSettings,
    CertificateSource as Source, service_ca,
};
use holdfast_pki::{CertificateChain, KeyedCertificate, Usage};
use tonic::Status;

use super::{Change, Planner, approval, import::losses, missing, stored};
use crate::features::certificates::{
    renewal,
    signing::{self, Subject},
};

impl Planner<'_> {
    /// Issues a certificate with the service CA, which is created for the first one.
    pub(crate) fn issue(
        &self,
        name: &CertificateName,
        template: &CertificateSettings,
    ) -> Result<Change, Status> {
        if *name == service_ca() {
            return self.create_ca();
        }
        let (ca, is_new) = self.signer()?;
        let key = signing::generate(template.algorithm).map_err(invalid)?;
        let valid = Duration::from_secs(template.valid_seconds);
        // After a jump, the certificate is valid whichever time is right.
        let latest = self.now.max(renewal::latest_time(self.state));
        let doubt = latest.duration_since(self.settled).unwrap_or_default();
        let leaf = signing::sign(
            &ca,
            self.cluster,
            &Subject { name, template },
            &key,
            self.settled,
            valid + Duration::from_secs(doubt.as_secs()),
        )
        .map_err(invalid)?;
        let with = |issuers: &[_]| {
            CertificateChain::new(
                [std::slice::from_ref(&leaf), issuers].concat(),
                Some(key.public_key()),
            )
            .map_err(invalid)
        };
        let whole = with(ca.chain().certificates())?;
        whole.verify().map_err(invalid)?;
        let alone = with(&[])?;
        let allowed = Usage::of(&whole);
        // By default, a certificate for TLS is also for clients. A CA need not allow that.
        let is_needed =
            |usage: &Usage| *usage != Usage::Client || !template.profile.usages.is_empty();
        if let Some(usage) = Usage::of(&alone)
            .difference(&allowed)
            .find(|usage| template.purpose == Purpose::Tls && is_needed(usage))
        {
            return Err(invalid(format!(
                "the service CA may not issue certificates for {usage}; choose another usage (--usage in `kvctl`), or import another CA"
            )));
        }
        // A root is not part of what a server presents.
        let chain = if ca.chain().is_self_signed() {
            alone
        } else {
            whole
        };
        let mut warnings = losses(
            stored::chain(self.state, name).as_ref(),
            &chain,
            template.purpose,
        );
        if self.now + valid > renewal::end(ca.chain()) {
            warnings.push(
                "the certificate ends early, together with the service CA; replace the CA"
                    .to_owned(),
            );
        }
        let mut change = self.replace(
            name,
            &KeyedCertificate::new(chain, key).map_err(invalid)?,
            template,
        )?;
        change.warnings.extend(warnings);
        approval::grant(&mut change, name, template);
        self.rely_on_signer(&mut change, &ca, is_new)?;
        Ok(change)
    }

    /// Like [`Self::renew`], for the leader. The cluster's own CA does not wait for the answer to a request.
    pub(crate) fn renew_in_time(&self, name: &CertificateName) -> Result<Change, Status> {
        if renewal::is_own_ca(self.state, name) {
            return self.announce_next_ca();
        }
        match approval::template(self.state, name) {
            Some(template) if template.issuer.is_some() => self.request_in_time(name, &template),
            _ => self.renew(name),
        }
    }

    /// Renews a certificate of the service CA or that CA itself, or creates the next signing request.
    pub(crate) fn renew(&self, name: &CertificateName) -> Result<Change, Status> {
        let template = stored::settings(self.state, name).ok_or_else(|| missing(name))?;
        if renewal::is_own_ca(self.state, name)
            && stored::revision(self.state, &name.key(Part::Request)) == 0
        {
            return self.announce_next_ca();
        }
        if template.renews_automatically() && *name != service_ca() {
            approval::check(self.state, name, Part::Settings)?;
        }
        match template.source {
            Source::Issue if template.purpose != Purpose::Ca => self.issue(name, &template),
            Source::Request => {
                let mut change = self.request(name, &template)?;
                self.end_wait(&mut change, name);
                Ok(change)
            }
            _ => Err(Reason::NotPossible.status(format!(
                "the cluster does not renew {name}; import the new certificate with `kvctl certificate import {name} --file FILE`"
            ))),
        }
    }
}
