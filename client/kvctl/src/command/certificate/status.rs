//! `certificate status`: which nodes have installed a certificate, as their agents report.

use holdfast_client::{FleetEntry, certificates::CertificateName};
use serde_json::{Value as Json, json};

use super::{missing, parse_name};
use crate::{
    convert::{duration, text::hex},
    error::CommandError,
    session::Session,
};

/// Show on which nodes a certificate is installed, with expiry, hook and probe
///
/// Agents report every minute and after each change.
#[derive(Debug, clap::Args)]
pub(crate) struct Status {
    /// Name of the certificate
    #[arg(value_parser = parse_name)]
    name: CertificateName,
}

impl Status {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let found = client.certificates().get(&self.name).await?;
        let found = found.ok_or_else(|| missing(&self.name))?;
        let chain = found.chain.and_then(Result::ok);
        let newest = chain.map(|chain| chain.info().fingerprint.clone());
        let fleet = client.fleet().list(self.name.prefix()).await?;
        let nodes: Vec<Installed> = fleet
            .entries
            .iter()
            .map(|entry| Installed::of(entry, newest.as_deref()))
            .collect();
        let output = &session.output;
        if session.is_json() {
            let nodes: Vec<Json> = nodes.iter().map(Installed::json).collect();
            return output
                .json(&json!({ "name": self.name.as_str(), "sha256": newest, "nodes": nodes }));
        }
        if nodes.is_empty() {
            output.info(format_args!(
                "no agent reports {}; install it with [[certificate]] in kvagent.toml",
                self.name
            ));
            return Ok(());
        }
        let rows = nodes.iter().map(|node| {
            [
                node.node.clone(),
                node.state.to_owned(),
                node.certificate.clone(),
                node.hook.clone(),
                node.heard.clone(),
                node.problem.clone(),
            ]
        });
        let headings = [
            "NODE",
            "INSTALLED",
            "CERTIFICATE",
            "HOOK AND PROBE",
            "LAST REPORT",
            "PROBLEM",
        ];
        output.rows(headings, rows.collect())
    }
}

/// What an agent reports about the certificate.
pub(crate) struct Installed {
    pub(crate) node: String,
    /// `newest`, `older` or `none`.
    pub(crate) state: &'static str,
    sha256: Option<String>,
    pub(crate) certificate: String,
    pub(crate) hook: String,
    /// What the last TLS probe found.
    pub(crate) served: String,
    pub(crate) heard: String,
    pub(crate) problem: String,
}

impl Installed {
    pub(crate) fn of(entry: &FleetEntry, newest: Option<&str>) -> Self {
        let item = |name| entry.report.items.iter().find(|item| item.name == name);
        let result = |name| item(name).map_or_else(String::new, |item| item.result.clone());
        let sha256 = item("certificate").map(|item| hex(&item.digest));
        let node = entry.report.node.clone();
        Self {
            node: node.unwrap_or_else(|| entry.instance.clone()),
            state: match &sha256 {
                None => "none",
                Some(installed) if Some(installed.as_str()) == newest => "newest",
                Some(_) => "older",
            },
            sha256,
            certificate: result("certificate"),
            hook: result("hook"),
            served: result("served"),
            heard: format!("{} ago", duration::show(entry.heard)),
            problem: entry.report.detail.clone(),
        }
    }

    fn json(&self) -> Json {
        json!({
            "node": self.node,
            "installed": self.state,
            "sha256": self.sha256,
            "certificate": self.certificate,
            "hook": self.hook,
            "served": self.served,
            "problem": self.problem,
        })
    }
}
