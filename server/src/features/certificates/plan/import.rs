//! Certificates that come from elsewhere.

use holdfast_kernel::status::invalid;
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose as Purpose, CertificateSettings,
    CertificateSource as Source,
};
use holdfast_pki::{
    CertificateChain, CertificateError, CertificateFile, EncryptionProblem, KeyUri,
    KeyedCertificate, PrivateKey, Usage, encryption_problems,
};
use holdfast_proto::{Revision, Value};
use holdfast_seal::SecretBytes;
use tonic::Status;

use super::{Change, Planner, fingerprint, put_pair, stored};

impl Planner<'_> {
    /// Stores a certificate with its chain. Without a key it belongs to the pending signing request, or to the key in use.
    pub(crate) fn import(
        &self,
        name: &CertificateName,
        purpose: Option<Purpose>,
        certificate: &[u8],
        key: Option<&SecretBytes>,
        reuses_retired: bool,
    ) -> Result<Change, Status> {
        let file = CertificateFile::read(certificate, None).map_err(invalid)?;
        let has_key = key.is_some();
        let key = key.map_or_else(|| self.known_key(name, &file), stored::parse_key)?;
        let chain =
            CertificateChain::new(file.certificates, Some(key.public_key())).map_err(invalid)?;
        let mut template = stored::settings(self.state, name)
            .unwrap_or_else(|| CertificateSettings::new(Purpose::Tls, Source::Import));
        let was_encryption = template.purpose == Purpose::Encryption;
        if has_key || template.source != Source::Request {
            // Another certificate may have been stored while the request was at the CA.
            let is_answer = self.is_requested(name, &key)?;
            let requested = self
                .requested(name)?
                .filter(|it| is_answer && it.purpose == template.purpose);
            template = requested.unwrap_or(template);
            (template.source, template.names) = if is_answer {
                (Source::Request, chain.info().names.clone())
            } else {
                (Source::Import, Vec::new())
            };
            template.issuer = None;
        }
        let settings = &mut template;
        let present = stored::chain(self.state, name);
        if settings.purpose == Purpose::Tls && present.iter().chain([&chain]).all(only_encrypts) {
            settings.purpose = Purpose::Encryption;
        }
        (settings.purpose, settings.valid_seconds) = (purpose.unwrap_or(settings.purpose), 0);
        let is_expired = chain.info().not_after <= self.now;
        let encrypts = settings.purpose == Purpose::Encryption && !is_expired;
        let mut key_warnings =
            Vec::from_iter(self.check_revival(name, &chain, encrypts, reuses_retired)?);
        if settings.purpose == Purpose::Encryption {
            key_warnings.extend(self.check_encryption(name, &chain)?);
        }
        if settings.purpose == Purpose::Encryption && is_expired {
            let expired = KeyedCertificate::new(chain, key).map_err(invalid)?;
            let mut change = self.import_expired(name, &expired, &template, was_encryption)?;
            change.warnings.extend(key_warnings);
            return Ok(change);
        }
        let (chain, mut warnings) = self.examine(name, chain, settings)?;
        warnings.extend(key_warnings);
        let is_tls_assumed = purpose.is_none() && settings.purpose == Purpose::Tls;
        if is_tls_assumed && may_be_for_data(&chain) {
            warnings.push(
                "this certificate has no host names, but is stored for TLS, so each version replaces the key of the one before; \
                 to encrypt data, import it for encryption, and otherwise for TLS (--purpose encryption or --purpose tls in `kvctl`)".to_owned(),
            );
        }
        let mut change = self.replace(
            name,
            &KeyedCertificate::new(chain, key).map_err(invalid)?,
            &template,
        )?;
        change.warnings.extend(warnings);
        Ok(change)
    }

    /// Refuses a key that cannot encrypt. The other problems are warnings, because the key may be needed for existing data.
    fn check_encryption(
        &self,
        name: &CertificateName,
        chain: &CertificateChain,
    ) -> Result<Vec<String>, Status> {
        let versions = stored::keyed_versions(self.state, name);
        let problems = encryption_problems(chain, versions.iter().map(|(_, version)| version));
        if problems.contains(&EncryptionProblem::Algorithm) {
            return Err(invalid(EncryptionProblem::Algorithm));
        }
        Ok(problems.iter().map(ToString::to_string).collect())
    }

    /// The settings with which the pending request was made.
    fn requested(&self, name: &CertificateName) -> Result<Option<CertificateSettings>, Status> {
        let Some(written) =
            Revision::new(stored::revision(self.state, &name.key(Part::RequestKey)))
        else {
            return Ok(None);
        };
        let json = self.history().text(&name.key(Part::Settings), written)?;
        Ok(json.and_then(|json| CertificateSettings::from_json(&json).ok()))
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
        let template =
            CertificateSettings::new(purpose.or(before).unwrap_or_default(), Source::Import);
        if ![Purpose::Tls, Purpose::Signing].contains(&template.purpose) {
            return Err(invalid(
                "keys in a security module are supported for tls and signing only; import the private key",
            ));
        }
        let file = CertificateFile::read(certificate, None).map_err(invalid)?;
        let chain = CertificateChain::new(file.certificates, None).map_err(invalid)?;
        let (chain, warnings) = self.examine(name, chain, &template)?;
        if template.purpose == Purpose::Tls {
            chain.check_key_type().map_err(invalid)?;
        }
        let mut change = Change::new(self.state, name);
        change.warnings = warnings;
        change.put(name.key(Part::Certificate), Value::Text(chain.to_pem()));
        change.put(name.key(Part::KeyUri), Value::Text(key.to_string()));
        change.put(name.key(Part::Settings), Value::Json(template.to_json()));
        change.delete(self.state, name.key(Part::Key));
        change.delete(self.state, name.key(Part::IssuerAnswer));
        change.delete(self.state, name.key(Part::Problem));
        Ok(change)
    }

    /// An expired certificate only decrypts old data, so it replaces no other and may be weak.
    fn import_expired(
        &self,
        name: &CertificateName,
        expired: &KeyedCertificate,
        template: &CertificateSettings,
        was_encryption: bool,
    ) -> Result<Change, Status> {
        let mut change = match stored::chain(self.state, name)
            .filter(|chain| chain.info() != expired.chain().info())
        {
            None => self.replace(name, expired, template)?,
            Some(_) if was_encryption => {
                let mut change = Change::new(self.state, name);
                put_pair(
                    &mut change,
                    name.previous(fingerprint(expired), Part::Certificate),
                    expired,
                );
                change
            }
            Some(_) => {
                return Err(invalid(format!(
                    "this certificate has expired, and {name} is not for encryption; import it under another name"
                )));
            }
        };
        change.warnings.push(format!(
            "the certificate {} has expired; it is kept only to decrypt old data",
            fingerprint(expired)
        ));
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
                let chain =
                    CertificateChain::new(file.certificates.clone(), Some(key.public_key()));
                if !matches!(chain, Err(CertificateError::Mismatch { .. })) {
                    return Ok(key);
                }
            }
        }
        Err(if is_known {
            invalid(format!(
                "this certificate belongs neither to a pending signing request of {name} nor to its present key: the \
                 request that it answers was cancelled or has been replaced; send the pending one to the CA (`kvctl \
                 certificate show {name}`), or import the certificate together with its key"
            ))
        } else {
            invalid(CertificateError::NoKey)
        })
    }

    /// Refuses a chain that clients would refuse. Returns it with the intermediates that it lacks, and what it loses
    /// against the version in use.
    pub(super) fn examine(
        &self,
        name: &CertificateName,
        mut chain: CertificateChain,
        settings: &CertificateSettings,
    ) -> Result<(CertificateChain, Vec<String>), Status> {
        let mut warnings = Vec::new();
        let present = stored::chain(self.state, name);
        if let Some(present) = present
            .as_ref()
            .filter(|_| chain.certificates().len() == 1 && !chain.is_self_signed())
        {
            let mut issuers = self.valid(present.certificates()[1..].to_vec());
            issuers.retain(|one| !one.is_self_signed());
            let known: Vec<_> = issuers
                .iter()
                .map(|one| one.certificates()[0].clone())
                .collect();
            chain = chain.continued(&known);
            match (present.certificates()[1..].is_empty(), chain.certificates().len()) {
                (false, 1) if !issuers.is_empty() || present.check(self.now).is_err() => warnings.push(format!(
                    "the previous version had intermediate certificates, and this one has none; unless clients trust \
                     {} itself, import it again with its chain",
                    chain.info().issuer
                )),
                (_, 1) => {}
                _ => warnings.push("the files lack the intermediate certificates; those of the previous version were added".to_owned()),
            }
        }
        warnings.extend(chain.drop_expired_roots(self.now).iter().map(|root| {
            format!("the certificate of {root} has expired and is left out; clients must trust a CA before it in the chain")
        }));
        chain.check(self.now).map_err(|error| match error {
            CertificateError::Expired { subject, at } if self.now < chain.info().not_after => invalid(format!(
                "the certificate for {subject} expired on {at}; it is a CA of this chain, so import the current chain of that CA"
            )),
            error => invalid(error),
        })?;
        let subject = chain.info().subject.clone();
        match (settings.purpose, chain.info().is_ca) {
            (Purpose::Ca, false) => return Err(invalid(CertificateError::NotCa { subject })),
            (Purpose::Ca, true) => {}
            // Many self-signed certificates of services are marked as a CA.
            (_, true) if !chain.is_self_signed() => {
                return Err(invalid(CertificateError::IsCa { subject }));
            }
            _ => {}
        }
        match chain.verify() {
            // Its key may be needed for existing data.
            Err(why) if settings.purpose == Purpose::Encryption => warnings.push(why.to_string()),
            verified => verified.map_err(invalid)?,
        }
        chain
            .check_names(settings.names.iter().map(String::as_str))
            .map_err(invalid)?;
        if settings.purpose == Purpose::Tls
            && present.as_ref().is_some_and(allows_tls)
            && !allows_tls(&chain)
        {
            return Err(invalid(
                "the key usages of this certificate do not allow TLS; request another one, or name its purpose (--purpose in `kvctl`)",
            ));
        }
        warnings.extend(losses(present.as_ref(), &chain, settings.purpose));
        Ok((chain, warnings))
    }
}

/// The names and usages that `next` lacks.
pub(super) fn losses(
    present: Option<&CertificateChain>,
    next: &CertificateChain,
    purpose: Purpose,
) -> Vec<String> {
    let wanted = wanted(purpose);
    if wanted.is_empty() {
        return Vec::new();
    }
    let (had, has) = (present.map(Usage::of).unwrap_or_default(), Usage::of(next));
    let has_any = wanted.iter().any(|usage| has.contains(usage));
    let lacking = wanted
        .iter()
        .filter(|usage| !has.contains(usage) && (had.contains(usage) || !has_any))
        // `encryption_problems` names this one.
        .filter(|usage| **usage != Usage::Encryption);
    let mut warnings: Vec<_> = lacking
        .map(|usage| format!("the key usages of the new version do not allow {usage}"))
        .collect();
    if purpose == Purpose::Tls && suits_data_better(next) {
        let warning = if present.is_some_and(suits_data_better) {
            "this certificate is stored for TLS, so it keeps no earlier key; if data needs that key, import the earlier version \
             again for encryption (--purpose encryption in `kvctl`), and then this one"
        } else {
            "this certificate is stored for TLS, so the next version replaces its key; to encrypt data, import it for encryption (--purpose encryption in `kvctl`)"
        };
        warnings.push(warning.to_owned());
    }
    let names = present
        .iter()
        .flat_map(|present| &present.info().names)
        .map(String::as_str);
    let lost: Vec<_> = names
        .filter(|name| next.check_names([*name]).is_err())
        .collect();
    if !lost.is_empty() {
        warnings.push(format!(
            "the new version is no longer valid for {}",
            lost.join(", ")
        ));
    }
    warnings
}

fn allows_tls(chain: &CertificateChain) -> bool {
    Usage::of(chain)
        .iter()
        .any(|usage| wanted(Purpose::Tls).contains(usage))
}

fn only_encrypts(chain: &CertificateChain) -> bool {
    Usage::of(chain).into_iter().eq([Usage::Encryption])
}

/// Whether it encrypts, and lacks something that TLS needs today.
fn suits_data_better(chain: &CertificateChain) -> bool {
    let usages = Usage::of(chain);
    let suits_tls = allows_tls(chain) && usages.contains(&Usage::Signing);
    usages.contains(&Usage::Encryption) && !suits_tls
}

/// Whether its usages leave the purpose open, and no host name points to TLS.
fn may_be_for_data(chain: &CertificateChain) -> bool {
    let encrypts = Usage::of(chain).contains(&Usage::Encryption);
    encrypts && chain.info().names.is_empty() && !suits_data_better(chain)
}

/// The usages of a purpose, the most important first.
pub(super) fn wanted(purpose: Purpose) -> &'static [Usage] {
    match purpose {
        Purpose::Tls => &[Usage::Server, Usage::Client],
        Purpose::Encryption => &[Usage::Encryption],
        Purpose::Signing => &[Usage::Signing],
        _ => &[],
    }
}
