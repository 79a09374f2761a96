//! `certificate status`: which nodes have installed a certificate, as their agents report.

use holdfast_client::{
    Client, FleetEntry, Standing,
    certificates::{CertificateName, CertificatePurpose, StoredCertificate},
};
use holdfast_model::{
    advice::{forget_command, quoted},
    key_life::Version,
    reader::Uptake,
    report::ItemKind,
};
use serde_json::{Value as Json, json};

use super::{missing, parse_name};
use crate::{
    convert::{duration, holder::holder},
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
        let newest = in_use(&found);
        let prefix = self.name.prefix();
        let mut fleet = client.fleet().list(prefix.clone()).await?;
        fleet
            .entries
            .retain(|it| it.report.subject.prefix().starts_with(prefix.as_bytes()));
        let nodes: Vec<Installed> = fleet
            .entries
            .iter()
            .map(|entry| Installed::of(entry, &found))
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
                node.identity.clone(),
            ]
        });
        let headings = [
            "NODE",
            "INSTALLED",
            "CERTIFICATE",
            "HOOK AND PROBE",
            "LAST REPORT",
            "PROBLEM",
            "IDENTITY",
        ];
        output.rows(headings, rows.collect())?;
        for entry in awaited(&client, &fleet.entries, &found).await {
            let set = entry.report.subject.set_name();
            // A service has a second report for its encryptor, for which a retirement still waits. An agent has only one.
            let condition = match set {
                Some(_) => " Then delete its cache and files before you retire a version.",
                None => "",
            };
            output.line(format_args!(
                "The renewal waits for {} of {}. If it is stopped, start it, or continue without it as follows.{condition}",
                entry.instance, entry.identity
            ))?;
            let command = forget_command(&self.name.prefix(), &entry.identity, &entry.instance);
            let set = quoted(set.unwrap_or_default());
            output.line(format_args!("  {command} --set {set}"))?;
        }
        Ok(())
    }
}

/// What an agent reports about the certificate.
pub(crate) struct Installed {
    pub(crate) node: String,
    /// `newest`, `older` or `none`; `pending` until the hook and the probe have ended with the newest; `unknown` if the agent
    /// is silent.
    pub(crate) state: &'static str,
    /// It has loaded the newest.
    pub(crate) is_current: bool,
    identity: String,
    sha256: Option<String>,
    pub(crate) certificate: String,
    pub(crate) hook: String,
    /// What the last TLS probe found.
    pub(crate) served: String,
    pub(crate) heard: String,
    pub(crate) problem: String,
}

impl Installed {
    pub(crate) fn of(entry: &FleetEntry, stored: &StoredCertificate) -> Self {
        let item = |kind: ItemKind<'_>| kind.find(&entry.report.items);
        let result =
            |kind: ItemKind<'_>| item(kind).map_or_else(String::new, |item| item.result.clone());
        let sha256 = item(ItemKind::Certificate).map(|item| hex::encode(&item.digest));
        let node = entry.report.node.clone();
        let lacks_next = lacks_next(entry, stored);
        let is_silent = entry.standing() == Standing::Stale;
        // The fingerprint tells which certificate it has, so this is about the rest.
        let uptake = entry.report.uptake(entry.report.revision);
        let probe = item(ItemKind::Served).filter(|served| served.failed);
        let problems = [
            is_silent.then(|| format!("no report for {}", duration::show(entry.heard))),
            lacks_next.then(|| "it lacks the next version".to_owned()),
            probe.map(|failed| failed.result.clone()),
            Some(entry.report.detail.clone()).filter(|detail| !detail.is_empty()),
        ];
        let problem = Vec::from_iter(problems.into_iter().flatten()).join("; ");
        let state = match &sha256 {
            _ if is_silent => "unknown",
            None => "none",
            Some(installed) if Some(installed.as_str()) == in_use(stored) && !lacks_next => {
                if uptake == Uptake::Unchecked {
                    "pending"
                } else {
                    "newest"
                }
            }
            Some(_) => "older",
        };
        let is_rejected = entry.standing() == Standing::Rejected;
        // The agent reports the result for the version that it has gone back to.
        let hook = if is_rejected && ItemKind::HookSucceeded.is_in(&entry.report.items) {
            "the newest version has failed".to_owned()
        } else if probe.is_some() {
            "a later probe has failed".to_owned()
        } else {
            result(ItemKind::Hook)
        };
        let mut certificate = result(ItemKind::Certificate);
        if item(ItemKind::Encrypts).is_some() {
            certificate.push_str(" (encrypts)");
        }
        Self {
            node: node.unwrap_or_else(|| entry.instance.clone()),
            state,
            is_current: state == "newest" && !is_rejected && uptake.progress().has_loaded(),
            identity: entry.identity.clone(),
            sha256,
            certificate,
            hook,
            served: result(ItemKind::Served),
            heard: format!("{} ago", duration::show(entry.heard)),
            problem,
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
            "identity": self.identity,
        })
    }
}

/// The fingerprint of the version in use.
fn in_use(stored: &StoredCertificate) -> Option<&str> {
    Some(&stored.chain.as_ref()?.as_ref().ok()?.info().fingerprint)
}

/// The instances for which the next version waits. Revoked ones do not count, but not every caller may find out which they are.
async fn awaited<'a>(
    client: &Client,
    all: &'a [FleetEntry],
    stored: &StoredCertificate,
) -> Vec<&'a FleetEntry> {
    let mut awaited = Vec::from_iter(all.iter().filter(|it| lacks_next(it, stored)));
    if !awaited.is_empty() {
        let mut revoked = client.access().identities().await.unwrap_or_default();
        revoked.retain(|it| it.revoked_at.is_some());
        awaited.retain(|entry| revoked.iter().all(|it| it.identity != entry.identity));
    }
    awaited
}

/// Whether an instance decrypts with the certificate, and lacks the private key of its next version.
fn lacks_next(entry: &FleetEntry, stored: &StoredCertificate) -> bool {
    let purpose = stored.settings.as_ref().map(|it| it.purpose);
    let (Some(next), Ok(CertificatePurpose::Encryption)) = (&stored.next, purpose) else {
        return false;
    };
    holder(entry).delays(Version {
        since: stored.modified.get(),
        fingerprint: &hex::decode(&next.info().fingerprint).unwrap_or_default(),
    })
}
