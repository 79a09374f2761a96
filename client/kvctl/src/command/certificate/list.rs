//! `certificate list`: all certificates and when they expire.

use std::time::{Duration, SystemTime};

use holdfast_client::certificates::{CertificateChain, CertificateInfo, StoredCertificate};
use serde_json::{Value as Json, json};

use super::show::certificate_json;
use crate::{
    convert::{text::count, time},
    error::CommandError,
    output::{BAD, Output, WARNING},
    session::Session,
};

/// List certificates with purpose, source, names and expiry
#[derive(Debug, clap::Args)]
pub(crate) struct List {}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let found = client.certificates().list().await?;
        if session.is_json() {
            let all: Vec<Json> = found.iter().map(certificate_json).collect();
            return session.output.json(&json!({ "certificates": all }));
        }
        let now = SystemTime::now();
        let rows = found.iter().map(|one| {
            let (purpose, source) = match &one.settings {
                Ok(settings) => (settings.purpose.as_str(), settings.source.as_str()),
                Err(_) => ("?", "?"),
            };
            [
                one.name.to_string(),
                purpose.to_owned(),
                source.to_owned(),
                session.output.fit(names(one)),
                expiry(&session.output, one, now),
            ]
        });
        let headings = ["NAME", "PURPOSE", "SOURCE", "NAMES", "EXPIRES (UTC)"];
        session.output.rows(headings, rows.collect())?;
        session
            .output
            .info(count(found.len() as u64, "certificate"));
        Ok(())
    }
}

pub(crate) fn names(one: &StoredCertificate) -> String {
    match &one.chain {
        Some(Ok(chain)) if chain.info().names.is_empty() => chain.info().subject.clone(),
        Some(Ok(chain)) => chain.info().names.join(", "),
        _ => String::new(),
    }
}

/// Clients refuse a certificate when any of its chain has expired.
pub(crate) fn first_to_expire(chain: &CertificateChain) -> CertificateInfo {
    let first = chain.infos().min_by_key(|info| info.not_after);
    first.unwrap_or_else(|| chain.info().clone())
}

fn expiry(output: &Output, one: &StoredCertificate, now: SystemTime) -> String {
    let end = match &one.chain {
        Some(Ok(chain)) => first_to_expire(chain).not_after,
        Some(Err(_)) => return "damaged".to_owned(),
        None => return "requested".to_owned(),
    };
    let text = time::short(end.into());
    let style = match end.duration_since(now) {
        _ if !output.is_terminal() => return text,
        Err(_) => BAD,
        Ok(left) if left < SOON => WARNING,
        Ok(_) => return text,
    };
    format!("{style}{text}{style:#}")
}

/// From then on, `kvctl status` names a certificate.
pub(crate) const SOON: Duration = Duration::from_secs(30 * 24 * 60 * 60);
