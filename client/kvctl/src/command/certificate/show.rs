//! `certificate show`: one certificate in detail.

use holdfast_client::{
    Timestamp,
    certificates::{CertificateChain, CertificateName, CertificatePurpose, StoredCertificate},
};
use serde_json::{Value as Json, json};

use super::{missing, parse_name};
use crate::{
    convert::{text::count, time},
    error::CommandError,
    session::Session,
};

/// Show a certificate, its older versions and a pending signing request
#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// Name of the certificate
    #[arg(value_parser = parse_name)]
    name: CertificateName,
}

impl Show {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let found = client.certificates().get(&self.name).await?;
        let found = found.ok_or_else(|| missing(&self.name))?;
        if session.is_json() {
            return session.output.json(&certificate_json(&found));
        }
        let output = &session.output;
        let line = |what: &str, value: &str| {
            if value.is_empty() {
                Ok(())
            } else {
                output.line(format_args!("{what:<12} {value}"))
            }
        };
        match &found.settings {
            Ok(settings) => {
                line("purpose", settings.purpose.as_str())?;
                line("source", settings.source.as_str())?;
            }
            Err(error) => line("settings", &error.to_string())?,
        }
        match &found.chain {
            Some(Ok(chain)) => {
                let info = chain.info();
                let at = |time| time::short(Timestamp::from(time));
                line("subject", &info.subject)?;
                line("names", &info.names.join(", "))?;
                line("issuer", &info.issuer)?;
                line("valid from", &at(info.not_before))?;
                line("valid until", &at(info.not_after))?;
                let first = super::list::first_to_expire(chain);
                if first.not_after < info.not_after {
                    line(
                        "chain ends",
                        &format!("{} · {}", at(first.not_after), first.subject),
                    )?;
                }
                line("serial", &info.serial)?;
                line("SHA-256", &info.fingerprint)?;
                line("thumbprint", &format!("{} · SHA-1", info.thumbprint))?;
                line("key id", &info.key_id)?;
                let certificates = chain.certificates().len() as u64;
                line("chain", &count(certificates, "certificate"))?;
            }
            Some(Err(error)) => line("certificate", &error.to_string())?,
            None => line("certificate", "none yet, the signing request is pending")?,
        }
        if let Some(uri) = &found.key_uri {
            line("private key", uri)?;
        }
        let revision = found.modified.to_string();
        line(
            "revision",
            &format!("{revision} · {} · {}", found.author, time::short(found.at)),
        )?;
        let version = |chain: &CertificateChain| {
            let info = chain.info();
            let until = time::short(info.not_after.into());
            format!("{} · valid until {until}", info.fingerprint)
        };
        let is_ca = found
            .settings
            .as_ref()
            .is_ok_and(|it| it.purpose == CertificatePurpose::Ca);
        if let Some(next) = &found.next {
            let when = if is_ca {
                "trusted, and signs later"
            } else {
                "waits until every service has its key"
            };
            line("next", &format!("{} · {when}", version(next)))?;
        }
        for previous in &found.previous {
            line(
                if is_ca { "earlier" } else { "decrypts" },
                &version(previous),
            )?;
        }
        if let Some(problem) = &found.problem {
            line("problem", problem)?;
        }
        if let Some(request) = &found.signing_request {
            let settings = found.settings.as_ref().ok();
            match settings.and_then(|it| it.issuer.as_ref()) {
                Some(issuer) => {
                    output.line(format_args!("signing request for the issuer {issuer}:"))?;
                }
                None => output.line("signing request, waiting for `kvctl certificate import`:")?,
            }
            output.bytes(request.as_bytes())?;
        }
        Ok(())
    }
}

/// The JSON fields of a certificate.
pub(super) fn certificate_json(one: &StoredCertificate) -> Json {
    let settings = one.settings.as_ref().ok();
    let chain = one.chain.as_ref().and_then(|chain| chain.as_ref().ok());
    let problem = match &one.chain {
        Some(Err(error)) => Some(error.to_string()),
        _ => one.problem.clone(),
    };
    json!({
        "name": one.name.as_str(),
        "purpose": settings.map(|settings| settings.purpose.as_str()),
        "source": settings.map(|settings| settings.source.as_str()),
        "revision": one.modified.get(),
        "author": one.author,
        "at": one.at,
        "certificate": chain.map(chain_json),
        "next": one.next.as_ref().map(chain_json),
        "previous": one.previous.iter().map(chain_json).collect::<Vec<_>>(),
        "key_uri": one.key_uri,
        "signing_request": one.signing_request,
        "problem": problem,
    })
}

fn chain_json(chain: &CertificateChain) -> Json {
    let info = chain.info();
    let at = |time| Timestamp::from(time).to_string();
    json!({
        "subject": info.subject,
        "names": info.names,
        "issuer": info.issuer,
        "valid_from": at(info.not_before),
        "expires_at": at(info.not_after),
        "serial": info.serial,
        "sha256": info.fingerprint,
        "thumbprint": info.thumbprint,
        "key_id": info.key_id,
    })
}
