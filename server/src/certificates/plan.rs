//! What an import, an issue, a signing request or a renewal writes.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use holdfast_core::State;
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose as Purpose, CertificateSettings,
    CertificateSource as Source, KeyAlgorithm, SERVICE_CA,
};
use holdfast_pki::{
    CertificateChain, CertificateError, CertificateFile, KeyUri, KeyedCertificate, PrivateKey,
};
use holdfast_proto::Value;
use holdfast_seal::SecretBytes;
use tonic::Status;

use super::{activation, approval, change::Change, stored};
use crate::{
    context::NodeContext,
    identity::service_ca::{self, Subject},
    keyring::Keys,
    status::{Reason, invalid},
};

/// Plans changes of certificates from one state.
pub(crate) struct Planner<'a> {
    pub(crate) state: &'a State,
    pub(crate) keys: &'a Keys,
    pub(crate) cluster: &'a str,
    pub(crate) now: SystemTime,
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
            state: &state,
            keys: &context.keys,
            cluster: &context.cluster,
            now: context.now(),
        })
    });
    planned
        .await
        .unwrap_or_else(|_| Err(Status::internal("planning a certificate panicked")))
}

impl Planner<'_> {
    /// Stores a certificate (PEM, with its chain). Without a key it belongs to the pending signing request, or to
    /// the key in use.
    pub(crate) fn import(
        &self,
        name: &CertificateName,
        purpose: Option<Purpose>,
        certificate: &[u8],
        key: Option<&SecretBytes>,
    ) -> Result<Change, Status> {
        let before = stored::settings(self.state, name);
        let file = CertificateFile::read(certificate, None).map_err(invalid)?;
        let (key, source) = match key {
            Some(key) => {
                let key = CertificateFile::read(key.expose(), None);
                let key = key.and_then(CertificateFile::into_key).map_err(invalid)?;
                (key, Source::Import)
            }
            None => {
                let key = self.known_key(name, &file)?;
                let is_requested = |it: &CertificateSettings| it.source == Source::Request;
                match before.as_ref().is_some_and(is_requested) {
                    true => (key, Source::Request),
                    false => (key, Source::Import),
                }
            }
        };
        let chain = CertificateChain::new(file.certificates, Some(key.public_key()));
        let certificate = chain.and_then(|chain| KeyedCertificate::new(chain, key));
        let certificate = certificate.map_err(invalid)?;
        let settings = CertificateSettings {
            purpose: purpose
                .or(before.as_ref().map(|it| it.purpose))
                .unwrap_or_default(),
            source,
            names: match source {
                Source::Import => Vec::new(),
                _ => before.as_ref().map_or_else(Vec::new, |it| it.names.clone()),
            },
            valid_seconds: 0,
            algorithm: before.as_ref().map(|it| it.algorithm).unwrap_or_default(),
            issuer: before
                .and_then(|it| it.issuer)
                .filter(|_| source == Source::Request),
        };
        self.check(certificate.chain(), &settings)
            .map_err(invalid)?;
        self.replace(name, &certificate, &settings)
    }

    /// Stores a certificate whose private key is in a security module.
    pub(crate) fn import_external(
        &self,
        name: &CertificateName,
        purpose: Option<Purpose>,
        certificate: &[u8],
        key: &KeyUri,
    ) -> Result<Change, Status> {
        let before = stored::settings(self.state, name).map(|it| it.purpose);
        let settings = CertificateSettings {
            purpose: purpose.or(before).unwrap_or_default(),
            source: Source::Import,
            names: Vec::new(),
            valid_seconds: 0,
            algorithm: KeyAlgorithm::default(),
            issuer: None,
        };
        if ![Purpose::Tls, Purpose::Signing].contains(&settings.purpose) {
            return Err(invalid(
                "keys in a security module are supported for tls and signing only; import the private key",
            ));
        }
        let file = CertificateFile::read(certificate, None).map_err(invalid)?;
        let chain = CertificateChain::new(file.certificates, None).map_err(invalid)?;
        self.check(&chain, &settings).map_err(invalid)?;
        let mut change = Change::new(self.state, name);
        change.put(name.key(Part::Certificate), Value::Text(chain.to_pem()));
        change.put(name.key(Part::KeyUri), Value::Text(key.to_string()));
        change.put(name.key(Part::Settings), Value::Json(settings.to_json()));
        for part in [Part::Key, Part::Request, Part::RequestKey, Part::Problem] {
            change.delete(self.state, name.key(part));
        }
        Ok(change)
    }

    /// The key of the pending signing request, or the one in use, whichever the certificate is for.
    fn known_key(
        &self,
        name: &CertificateName,
        file: &CertificateFile,
    ) -> Result<PrivateKey, Status> {
        let mut is_known = false;
        for part in [Part::RequestKey, Part::Key] {
            if let Some(key) = stored::private_key(self.keys, self.state, &name.key(part))? {
                is_known = true;
                if CertificateChain::new(file.certificates.clone(), Some(key.public_key())).is_ok()
                {
                    return Ok(key);
                }
            }
        }
        Err(match is_known {
            true => invalid(format!(
                "this certificate belongs neither to the newest signing request of {name} nor to its present \
                 key: the request it answers has been replaced; send the newest one to the CA (`kvctl \
                 certificate show {name}`), or import the certificate together with its key"
            )),
            false => invalid(CertificateError::NoKey),
        })
    }

    /// Issues a certificate with the service CA, which is created for the first one.
    pub(crate) fn issue(
        &self,
        name: &CertificateName,
        settings: &CertificateSettings,
    ) -> Result<Change, Status> {
        let ca_name: CertificateName = SERVICE_CA.parse().map_err(invalid)?;
        if *name == ca_name {
            return Err(invalid(format!(
                "{SERVICE_CA} is the CA that issues the other certificates; choose another name"
            )));
        }
        let present = self.service_ca(&ca_name)?;
        let is_new = present.is_none();
        let ca = match present {
            Some(ca) => ca,
            None => {
                let (certificate, key) =
                    service_ca::create(self.cluster, self.now).map_err(invalid)?;
                let chain = CertificateChain::new(vec![certificate], None).map_err(invalid)?;
                KeyedCertificate::new(chain, key).map_err(invalid)?
            }
        };
        let key = service_ca::generate(settings.algorithm).map_err(invalid)?;
        let valid = Duration::from_secs(settings.valid_seconds);
        let subject = subject(name, settings);
        let leaf = service_ca::sign(&ca, self.cluster, &subject, &key, self.now, valid);
        let mut chain = vec![leaf.map_err(invalid)?];
        // A root is not part of what a server presents.
        if !ca.chain().is_self_signed() {
            chain.extend(ca.chain().certificates().iter().cloned());
        }
        let chain = CertificateChain::new(chain, Some(key.public_key())).map_err(invalid)?;
        let certificate = KeyedCertificate::new(chain, key).map_err(invalid)?;
        let mut change = self.replace(name, &certificate, settings)?;
        approval::grant(&mut change, name, settings);
        for part in [Part::Certificate, Part::Key] {
            change.requires_same(self.state, &ca_name.key(part));
        }
        if is_new {
            let settings = CertificateSettings {
                purpose: Purpose::Ca,
                source: Source::Issue,
                names: Vec::new(),
                valid_seconds: 0,
                algorithm: KeyAlgorithm::default(),
                issuer: None,
            };
            self.write(&mut change, &ca_name, &ca, &settings);
        }
        Ok(change)
    }

    /// The CA that signs. `None` if there is none yet: one that cannot be read is never replaced.
    fn service_ca(&self, name: &CertificateName) -> Result<Option<KeyedCertificate>, Status> {
        let Some(pem) = stored::text(self.state, &name.key(Part::Certificate)) else {
            return Ok(None);
        };
        let key = stored::private_key(self.keys, self.state, &name.key(Part::Key))?;
        let key = key.ok_or_else(|| {
            Reason::NotPossible.status(format!(
                "{name} has a certificate but no private key, so it cannot sign; import it with its key: \
                 `kvctl certificate import {name} --purpose ca --file FILE`"
            ))
        })?;
        // Clients may trust further CAs, which follow the one in use.
        let chain = CertificateChain::first_in(pem.as_bytes()).map_err(invalid)?;
        chain.check(self.now).map_err(invalid)?;
        KeyedCertificate::new(chain, key).map(Some).map_err(invalid)
    }

    /// Creates a private key and a signing request. The certificate in use stays.
    pub(crate) fn request(
        &self,
        name: &CertificateName,
        settings: &CertificateSettings,
    ) -> Result<Change, Status> {
        let key = service_ca::generate(settings.algorithm).map_err(invalid)?;
        let request = service_ca::signing_request(&subject(name, settings), &key);
        let mut change = Change::new(self.state, name);
        change.put(
            name.key(Part::Request),
            Value::Text(request.map_err(invalid)?),
        );
        change.put_secret(name.key(Part::RequestKey), pem(&key));
        change.put(name.key(Part::Settings), Value::Json(settings.to_json()));
        if settings.issuer.is_some() {
            approval::grant(&mut change, name, settings);
        }
        Ok(change)
    }

    fn check(
        &self,
        chain: &CertificateChain,
        settings: &CertificateSettings,
    ) -> Result<(), CertificateError> {
        chain.check(self.now)?;
        let info = chain.info();
        match settings.purpose {
            Purpose::Ca if !info.is_ca => {
                return Err(CertificateError::NotCa {
                    subject: info.subject.clone(),
                });
            }
            Purpose::Ca => {}
            // Many self-signed certificates of services are marked as a CA.
            _ if info.is_ca && !chain.is_self_signed() => {
                return Err(CertificateError::IsCa {
                    subject: info.subject.clone(),
                });
            }
            _ => {}
        }
        chain.check_names(settings.names.iter().map(String::as_str))
    }

    /// Stores a new version and ends the signing request. The present version of an encryption certificate stays in use
    /// while services do not have the new private key.
    fn replace(
        &self,
        name: &CertificateName,
        certificate: &KeyedCertificate,
        settings: &CertificateSettings,
    ) -> Result<Change, Status> {
        let mut change = Change::new(self.state, name);
        let is_encryption = settings.purpose == Purpose::Encryption;
        if is_encryption && activation::is_awaited(self.state, name, self.now) {
            let certificate_text = Value::Text(certificate.chain().to_pem());
            change.put(name.next(Part::Certificate), certificate_text);
            change.put_secret(name.next(Part::Key), pem(certificate.key()));
            change.put(name.key(Part::Settings), Value::Json(settings.to_json()));
        } else {
            self.activate_now(&mut change, name, certificate, settings)?;
        }
        // The same settings remain approved.
        if approval::settings(self.state, name).as_ref() == Some(settings) {
            approval::grant(&mut change, name, settings);
        }
        for part in [Part::KeyUri, Part::Request, Part::RequestKey, Part::Problem] {
            change.delete(self.state, name.key(part));
        }
        Ok(change)
    }

    fn activate_now(
        &self,
        change: &mut Change,
        name: &CertificateName,
        certificate: &KeyedCertificate,
        settings: &CertificateSettings,
    ) -> Result<(), Status> {
        if settings.purpose == Purpose::Encryption {
            self.keep_previous(change, name, certificate)?;
        }
        self.write(change, name, certificate, settings);
        for part in [Part::Certificate, Part::Key] {
            change.delete(self.state, name.next(part));
        }
        Ok(())
    }

    /// Lets the next version of an encryption certificate replace the one in use. `None` if there is none.
    pub(crate) fn activate(&self, name: &CertificateName) -> Result<Option<Change>, Status> {
        let settings = stored::settings(self.state, name);
        let pem = stored::text(self.state, &name.next(Part::Certificate));
        let key = stored::private_key(self.keys, self.state, &name.next(Part::Key))?;
        let (Some(settings), Some(pem), Some(key)) = (settings, pem, key) else {
            return Ok(None);
        };
        let chain = CertificateChain::from_pem(pem.as_bytes()).map_err(invalid)?;
        let certificate = KeyedCertificate::new(chain, key).map_err(invalid)?;
        let mut change = Change::new(self.state, name);
        self.activate_now(&mut change, name, &certificate, &settings)?;
        if approval::settings(self.state, name).is_some() {
            approval::grant(&mut change, name, &settings);
        }
        Ok(Some(change))
    }

    fn write(
        &self,
        change: &mut Change,
        name: &CertificateName,
        certificate: &KeyedCertificate,
        settings: &CertificateSettings,
    ) {
        let mut pem_text = certificate.chain().to_pem();
        if settings.purpose == Purpose::Ca {
            pem_text += &self.still_trusted(name, certificate);
        }
        change.put(name.key(Part::Certificate), Value::Text(pem_text));
        change.put_secret(name.key(Part::Key), pem(certificate.key()));
        change.put(name.key(Part::Settings), Value::Json(settings.to_json()));
    }

    /// The previous CAs, PEM, as long as they are valid: clients have to trust the certificates that they signed.
    fn still_trusted(&self, name: &CertificateName, next: &KeyedCertificate) -> String {
        let present = stored::text(self.state, &name.key(Part::Certificate));
        let file = CertificateFile::read(present.unwrap_or_default().as_bytes(), None);
        let certificates = file.map(|file| file.certificates).unwrap_or_default();
        let others = certificates
            .into_iter()
            .filter(|one| !next.chain().certificates().contains(one));
        let others = others.filter_map(|one| CertificateChain::new(vec![one], None).ok());
        let valid = others.filter(|one| one.check(self.now).is_ok());
        valid.map(|one| one.to_pem()).collect()
    }

    /// Keeps the version in use for decryption.
    fn keep_previous(
        &self,
        change: &mut Change,
        name: &CertificateName,
        next: &KeyedCertificate,
    ) -> Result<(), Status> {
        let Some(present) = stored::chain(self.state, name) else {
            return Ok(());
        };
        // Certificates may share a key, and data names the certificate.
        let id = &present.info().fingerprint;
        let key = stored::secret(self.keys, self.state, &name.key(Part::Key))?;
        if *id != next.chain().info().fingerprint
            && let Some(key) = key
        {
            let certificate = Value::Text(present.to_pem());
            change.put(name.previous(id, Part::Certificate), certificate);
            change.put_secret(name.previous(id, Part::Key), key);
        }
        Ok(())
    }

    /// Renews a certificate of the service CA, or creates the next signing request.
    pub(crate) fn renew(&self, name: &CertificateName) -> Result<Change, Status> {
        let settings = stored::settings(self.state, name).ok_or_else(|| {
            Reason::KeyMissing.status(format!(
                "there is no certificate {name}; `kvctl certificate list` shows the existing ones"
            ))
        })?;
        if approval::is_needed(&settings) && settings.purpose != Purpose::Ca {
            approval::check(self.state, name, Part::Settings)?;
        }
        match settings.source {
            Source::Issue if settings.purpose != Purpose::Ca => self.issue(name, &settings),
            Source::Request => self.request(name, &settings),
            _ => Err(Reason::NotPossible.status(format!(
                "the cluster does not renew {name}; import the new certificate with \
                 `kvctl certificate import {name} --file FILE`"
            ))),
        }
    }
}

fn subject(name: &CertificateName, settings: &CertificateSettings) -> Subject {
    Subject {
        purpose: settings.purpose,
        algorithm: settings.algorithm,
        name: name.to_string(),
        names: settings.names.clone(),
    }
}

fn pem(key: &PrivateKey) -> SecretBytes {
    SecretBytes::new(key.to_pem().expose().clone())
}
