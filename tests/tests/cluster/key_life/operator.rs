//! What an operator does with either kind of key. An error is a refusal by the cluster.

use std::process::Command;

use anyhow::{Result, ensure};
use holdfast_client::{
    Client, Expected, Finding, FleetEntry, ForgetOptions, KeyRange, PutOptions, RestoreOptions,
    Severity,
    certificates::{CertificatePurpose, CertificateVersion, IssueCertificate, KeyedCertificate},
    transit::{TransitError, TransitName},
};
use holdfast_model::{
    lost_key::{KeyId, LossState, LostKey},
    transit::active_value,
};
use holdfast_tests::harness::clock::Clock;

use super::{
    NAME, eventually,
    history::Kind,
    model::Stored,
    server::Server,
    service::is_from,
    version::{Version, certificate_id},
};

pub(super) struct Operator<'a> {
    pub(super) server: &'a Server,
    pub(super) kind: Kind,
}

impl Operator<'_> {
    /// Reads which versions the cluster has, and adds new ones to `seen`.
    pub(super) fn read(&self, seen: &mut Vec<Version>) -> Stored {
        let read = self.server.call(async |client| match self.kind {
            Kind::NamedKey => read_named_key(&client, seen).await,
            _ => read_certificate(&client, seen).await,
        });
        read.unwrap()
    }

    /// Adds a version that the cluster generates.
    pub(super) fn rotate(&self) -> Result<()> {
        self.server.call(async |client| {
            if self.kind != Kind::NamedKey {
                let certificate = IssueCertificate {
                    purpose: Some(CertificatePurpose::Encryption),
                    algorithm: Some("p256".parse().unwrap()),
                    ..IssueCertificate::default()
                };
                client
                    .certificates()
                    .issue(&NAME.parse()?, certificate)
                    .await?;
            } else if !client.transit().create_if_absent(&NAME.parse()?).await? {
                client.transit().rotate(&NAME.parse()?, "").await?;
            }
            Ok(())
        })
    }

    pub(super) fn replace_at_once(&self, active: &KeyId) -> Result<()> {
        self.server.call(async |client| {
            match active {
                KeyId::Named(name, ..) => {
                    client.transit().rotate(name, "").await?;
                    client.transit().activate(name, "").await?;
                }
                KeyId::Certificate(name, fingerprint) => {
                    let version = CertificateVersion::Fingerprint(fingerprint.clone());
                    client
                        .certificates()
                        .revoke(name, Some(version), "")
                        .await?;
                }
            }
            Ok(())
        })
    }

    pub(super) fn import(&self, certificate: &KeyedCertificate) -> Result<()> {
        self.server.call(async |client| {
            let purpose = Some(CertificatePurpose::Encryption);
            client
                .certificates()
                .import(&NAME.parse()?, certificate, purpose, "")
                .await?;
            Ok(())
        })
    }

    pub(super) fn roll_back(&self, to: &KeyId) -> Result<()> {
        self.server.call(async |client| {
            match to {
                KeyId::Named(name, number, _) => {
                    // With a higher number, this write is what `--now` does.
                    ensure!(
                        *number < client.transit().get(name).await?.active,
                        "it is newer"
                    );
                    client
                        .put(name.active_key(), active_value(*number, false))
                        .await?;
                }
                KeyId::Certificate(name, fingerprint) => {
                    let version = CertificateVersion::Fingerprint(fingerprint.clone());
                    client
                        .certificates()
                        .rollback(name, Some(version), "")
                        .await?;
                }
            }
            Ok(())
        })
    }

    pub(super) fn retire(&self, version: &KeyId) -> Result<()> {
        self.server.call(async |client| {
            match version {
                KeyId::Named(name, number, _) => client.transit().retire(name, *number, "").await?,
                KeyId::Certificate(name, fingerprint) => {
                    client.certificates().retire(name, fingerprint, "").await?;
                }
            }
            Ok(())
        })
    }

    pub(super) fn restore_versions(&self, backup: Vec<u8>) -> Result<()> {
        self.server.call(async |client| {
            let range = KeyRange::prefix(self.prefix());
            client
                .backups()
                .restore(backup, range, RestoreOptions::default())
                .await?;
            Ok(())
        })
    }

    /// As `kvctl fleet return-keys` and `discard-keys` do.
    pub(super) fn decide(&self, version: &KeyId, state: LossState) -> Result<()> {
        self.server.call(async |client| {
            let entry = client
                .get(version.record())
                .await?
                .expect("records stay")
                .entry;
            let lost = LostKey::read(entry.value.as_ref().unwrap()).unwrap();
            if lost.is_open() && lost.state != state {
                let options = PutOptions {
                    expected: Some(Expected::At(entry.modified)),
                    ..PutOptions::default()
                };
                client
                    .put_with(version.record(), lost.in_state(state), options)
                    .await?;
            }
            Ok(())
        })
    }

    /// By instance, because the replicas share an identity.
    pub(super) fn forget(&self, service: &str) {
        for report in self.reports().iter().filter(|it| is_from(it, service)) {
            let options = ForgetOptions {
                instance: Some(report.instance.clone()),
                ..ForgetOptions::default()
            };
            self.server
                .call(async |client| client.fleet().forget(self.prefix(), options).await.unwrap());
        }
    }

    /// Rotates a named key that has no holders. Once that is done, the leader has also decided on every other named key.
    pub(super) fn await_decision(&self) {
        let name: TransitName = "witness".parse().unwrap();
        self.server.call(async |client| {
            client.transit().create_if_absent(&name).await.unwrap();
            client.transit().rotate(&name, "").await.unwrap();
        });
        eventually(|| {
            let key = self
                .server
                .call(async |client| client.transit().get(&name).await)?;
            ensure!(key.pending().is_none(), "a key without holders waits");
            Ok(())
        });
    }

    pub(super) fn reports(&self) -> Vec<FleetEntry> {
        let fleet = self
            .server
            .call(async |client| client.fleet().list(self.prefix()).await);
        fleet.unwrap().entries
    }

    /// What keeps the status from being green, except for the node and its backups, which depend on the machine.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let health = self
            .server
            .call(async |client| client.cluster().health().await);
        let mut findings = health.unwrap().findings;
        findings.retain(|finding| {
            let is_relevant = finding.subject.split('/').any(|part| part == NAME)
                || finding.id.starts_with("client-")
                || finding.id == "cluster-reverted";
            is_relevant && finding.severity != Severity::Notice
        });
        findings
    }

    fn prefix(&self) -> String {
        match self.kind {
            Kind::NamedKey => format!("holdfast/transit/{NAME}/"),
            _ => format!("certificates/{NAME}/"),
        }
    }
}

/// A certificate that is valid for 90 days from the time of the clock.
pub(super) fn self_signed(clock: &Clock) -> KeyedCertificate {
    let output = Command::new("openssl")
        .args(["req", "-x509", "-days", "90", "-subj", "/CN=data"])
        .args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"])
        .args(["-addext", "basicConstraints=CA:FALSE"])
        .args(["-nodes", "-keyout", "-"])
        .envs(clock.environment.clone())
        .output()
        .expect("openssl is installed");
    assert!(output.status.success(), "{output:?}");
    let pem = String::from_utf8(output.stdout).unwrap();
    let (key, certificate) = pem.split_at(pem.find("-----BEGIN CERTIFICATE").unwrap());
    KeyedCertificate::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap()
}

async fn read_named_key(client: &Client, seen: &mut Vec<Version>) -> Result<Stored> {
    let name: TransitName = NAME.parse()?;
    let mut stored = Stored::default();
    let key = match client.transit().get(&name).await {
        Err(TransitError::Missing(_)) => return Ok(stored),
        key => key?,
    };
    for &number in key.versions.keys() {
        let revealed = client.secrets().reveal(name.version_key(number)).await?;
        let version = Version::of_secret(number, revealed.secret.expose());
        let index = index_in(seen, &version.id.clone(), || version);
        stored.all.insert(index);
        if number == key.active {
            stored.active = Some(index);
        } else if key.pending().is_some_and(|(next, ..)| next == number) {
            stored.waiting = Some(index);
        }
    }
    Ok(stored)
}

async fn read_certificate(client: &Client, seen: &mut Vec<Version>) -> Result<Stored> {
    let Some(found) = client.certificates().get(&NAME.parse()?).await? else {
        return Ok(Stored::default());
    };
    let mut index = |chain| {
        index_in(seen, &certificate_id(&chain), || {
            Version::of_certificate(chain)
        })
    };
    let mut stored = Stored {
        all: found.previous.into_iter().map(&mut index).collect(),
        active: found.chain.transpose()?.map(&mut index),
        waiting: found.next.map(&mut index),
    };
    stored
        .all
        .extend(stored.active.into_iter().chain(stored.waiting));
    Ok(stored)
}

fn index_in(seen: &mut Vec<Version>, id: &KeyId, new: impl FnOnce() -> Version) -> usize {
    seen.iter().position(|it| it.id == *id).unwrap_or_else(|| {
        println!("\t#{} is {id}", seen.len());
        seen.push(new());
        seen.len() - 1
    })
}
