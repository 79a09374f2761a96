//! Plans a change of a certificate from one state. This file stores a new version, wherever it comes from.

mod answer;
mod authority;
mod earlier;
mod import;
mod issue;
mod request;

use std::{sync::Arc, time::SystemTime};

use holdfast_core::State;
use holdfast_disk::Store;
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose as Purpose, CertificateSettings,
    service_ca,
};
use holdfast_pki::{CertificateChain, KeyedCertificate, PrivateKey};
use holdfast_proto::{Key, Value};
use holdfast_seal::SecretBytes;
use tonic::Status;

pub(crate) use self::{answer::Verdict, earlier::Selection};
use holdfast_kernel::{
    context::NodeContext,
    keyring::Keys,
    status::{Reason, invalid},
};

use super::{activation, approval, change::Change, history::History, renewal, stored};

/// Plans changes of certificates from one state.
pub(crate) struct Planner<'a> {
    store: &'a Store,
    state: &'a State,
    keys: &'a Keys,
    cluster: &'a str,
    now: SystemTime,
    /// Earlier than `now` after a jump ahead, which may be wrong.
    settled: SystemTime,
}

/// Plans from the newest state, on a background thread: creating an RSA key can take a second.
pub(crate) async fn plan<T: Send + 'static>(
    context: &Arc<NodeContext>,
    plan: impl FnOnce(&Planner<'_>) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let context = Arc::clone(context);
    let planned = tokio::task::spawn_blocking(move || {
        let state = context.replica.store().view();
        plan(&Planner {
            store: context.replica.store(),
            state: &state,
            keys: &context.keys,
            cluster: &context.cluster,
            settled: context.settled_time(),
            now: context.now(),
        })
    });
    planned
        .await
        .unwrap_or_else(|_| Err(Status::internal("planning a certificate panicked")))
}

impl Planner<'_> {
    pub(crate) fn history(&self) -> History<'_> {
        History {
            store: self.store,
            state: self.state,
            keys: self.keys,
        }
    }

    /// Lets the next version replace the one in use. `None` if there is none.
    pub(crate) fn activate(&self, name: &CertificateName) -> Result<Option<Change>, Status> {
        let next = self.pair(&name.next(Part::Certificate))?;
        let (Some(template), Some(next)) = (stored::settings(self.state, name), next) else {
            return Ok(None);
        };
        let mut change = Change::new(self.state, name);
        self.use_now(&mut change, name, &next, &template)?;
        self.keep_approval(&mut change, name, &template, next.key())?;
        Ok(Some(change))
    }

    /// Stores a new or an earlier version. The present version of an encryption certificate stays in use while
    /// services lack its private key.
    fn replace(
        &self,
        name: &CertificateName,
        certificate: &KeyedCertificate,
        template: &CertificateSettings,
    ) -> Result<Change, Status> {
        let mut change = Change::new(self.state, name);
        if template.purpose == Purpose::Encryption
            && activation::must_wait(self.state, name, certificate.chain(), self.now)
        {
            self.keep(
                &mut change,
                name,
                &name.next(Part::Certificate),
                certificate,
            )?;
            put_pair(&mut change, name.next(Part::Certificate), certificate);
            for part in [Part::Certificate, Part::Key] {
                change.delete(self.state, name.previous(fingerprint(certificate), part));
            }
            change.put(name.key(Part::Settings), Value::Json(template.to_json()));
        } else {
            self.use_now(&mut change, name, certificate, template)?;
        }
        self.keep_approval(&mut change, name, template, certificate.key())?;
        let is_answer = self.is_requested(name, certificate.key())?;
        if is_answer {
            change.delete(self.state, name.key(Part::Request));
            change.delete(self.state, name.key(Part::RequestKey));
        }
        change.delete(self.state, name.key(Part::KeyUri));
        let keeps_wait = !is_answer
            && self.has_settings(name, template)
            && stored::issuer_answer(self.state, name).is_some();
        if !keeps_wait {
            change.delete(self.state, name.key(Part::IssuerAnswer));
            change.delete(self.state, name.key(Part::Problem));
        }
        Ok(change)
    }

    /// The same settings remain approved when a change stores the version with `key`. So does their request to an issuer,
    /// unless that version answers it.
    fn keep_approval(
        &self,
        change: &mut Change,
        name: &CertificateName,
        template: &CertificateSettings,
        key: &PrivateKey,
    ) -> Result<(), Status> {
        if approval::template(self.state, name).as_ref() != Some(template) {
            return Ok(());
        }
        approval::grant(change, name, template);
        if let Ok(Some((_, request))) = approval::pending_request(self.state, name)
            && let Some(request_key) = self.request_key(name)?
            && request_key.public_key() != key.public_key()
        {
            put_request(change, name, request, &request_key);
        }
        Ok(())
    }

    fn has_settings(&self, name: &CertificateName, template: &CertificateSettings) -> bool {
        stored::settings(self.state, name).as_ref() == Some(template)
    }

    fn use_now(
        &self,
        change: &mut Change,
        name: &CertificateName,
        certificate: &KeyedCertificate,
        template: &CertificateSettings,
    ) -> Result<(), Status> {
        let purposes = [
            Some(template.purpose),
            stored::settings(self.state, name).map(|it| it.purpose),
        ];
        // An earlier service CA may still have to revoke what it has signed.
        if purposes.contains(&Some(Purpose::Encryption)) || *name == service_ca() {
            self.keep(change, name, &name.key(Part::Certificate), certificate)?;
            self.keep(change, name, &name.next(Part::Certificate), certificate)?;
        }
        put_pair(change, name.key(Part::Certificate), certificate);
        change.put(name.key(Part::Settings), Value::Json(template.to_json()));
        if template.purpose == Purpose::Ca {
            self.trust(change, name, certificate.chain(), certificate)?;
        }
        for part in [Part::Certificate, Part::Key] {
            change.delete(self.state, name.next(part));
            change.delete(self.state, name.previous(fingerprint(certificate), part));
        }
        Ok(())
    }

    /// Keeps the version whose certificate is at `place` as a previous one, unless it is `successor`.
    fn keep(
        &self,
        change: &mut Change,
        name: &CertificateName,
        place: &Key,
        successor: &KeyedCertificate,
    ) -> Result<(), Status> {
        let pair = match self.pair(place) {
            // A broken pair can be replaced. The rules decide whether that loses a key.
            Err(status)
                if status.code() == tonic::Code::InvalidArgument
                    || Reason::Destroyed.is_of(&status) =>
            {
                None
            }
            pair => pair?,
        };
        // Certificates may share a key, and data names the certificate.
        if let Some(pair) = pair.filter(|pair| fingerprint(pair) != fingerprint(successor)) {
            put_pair(
                change,
                name.previous(fingerprint(&pair), Part::Certificate),
                &pair,
            );
        }
        Ok(())
    }

    /// The certificate at `place` with the private key beside it.
    fn pair(&self, place: &Key) -> Result<Option<KeyedCertificate>, Status> {
        let chain = stored::chain_in(self.state, place);
        let key = stored::private_key(self.keys, self.state, &stored::beside(place, "key"))?;
        chain
            .zip(key)
            .map(|(chain, key)| KeyedCertificate::new(chain, key).map_err(invalid))
            .transpose()
    }

    /// The private key of the pending signing request.
    fn request_key(&self, name: &CertificateName) -> Result<Option<PrivateKey>, Status> {
        stored::private_key(self.keys, self.state, &name.key(Part::RequestKey))
    }

    fn is_requested(&self, name: &CertificateName, key: &PrivateKey) -> Result<bool, Status> {
        Ok(self
            .request_key(name)?
            .is_some_and(|requested| requested.public_key() == key.public_key()))
    }

    /// The certificates that may be valid now, each on its own.
    fn valid(
        &self,
        certificates: Vec<rustls_pki_types::CertificateDer<'static>>,
    ) -> Vec<CertificateChain> {
        let single = certificates
            .into_iter()
            .flat_map(|one| CertificateChain::new(vec![one], None));
        let times = [self.settled, self.now, renewal::latest_time(self.state)];
        single
            .filter(|one| times.iter().any(|at| one.check(*at).is_ok()))
            .collect()
    }
}

fn put_pair(change: &mut Change, place: Key, pair: &KeyedCertificate) {
    change.put_secret(stored::beside(&place, "key"), pem(pair.key()));
    change.put(place, Value::Text(pair.chain().to_pem()));
}

fn put_request(change: &mut Change, name: &CertificateName, request: String, key: &PrivateKey) {
    change.put(name.key(Part::Request), Value::Text(request));
    change.put_secret(name.key(Part::RequestKey), pem(key));
}

fn fingerprint(pair: &KeyedCertificate) -> &str {
    &pair.chain().info().fingerprint
}

fn pem(key: &PrivateKey) -> SecretBytes {
    SecretBytes::new(key.to_pem().expose().clone())
}

fn missing(name: &CertificateName) -> Status {
    Reason::KeyMissing.status(format!(
        "there is no certificate {name}; `kvctl certificate list` shows the existing ones"
    ))
}
