//! Random commands on an encryption certificate, with restores: data stays readable until its key is retired, and then the
//! key is nowhere.

use std::{collections::BTreeMap, fs, path::Path};

use holdfast_client::{
    Client, HistoryOptions, RevealOptions,
    certificates::{
        CertificateName, CertificatePart as Part, KeyedCertificate, StoredCertificate, envelope,
    },
};
use holdfast_tests::{
    harness::{Agent, wait},
    nightly, scenario,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IteratorRandom as _};

use super::{CA, Subject, TIMEOUT};

const SETTINGS: &str = "[[certificate]]\nname = 'data'\nfolder = 'data'\nsettle = '10ms'\n";

/// A version that was in use.
struct Version {
    key: Vec<u8>,
    data: Vec<u8>,
    is_retired: bool,
}

struct Model {
    subject: Subject,
    client: Client,
    agent: Agent,
    name: CertificateName,
    versions: BTreeMap<String, Version>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn data_is_readable_until_its_key_is_retired_and_never_afterwards() {
    let seed = scenario::seed();
    eprintln!("seed {seed} (HOLDFAST_SEED)");
    let mut random = StdRng::seed_from_u64(seed);
    let subject = Subject::start(1).await;
    subject.create("root", "/CN=Root", "root", 999, CA);
    let mut model = Model {
        client: subject.cluster.client().await.unwrap(),
        agent: Agent::new(&subject.cluster, "agent", SETTINGS).unwrap(),
        subject,
        name: "data".parse().unwrap(),
        versions: BTreeMap::new(),
    };
    model.agent.start().unwrap();
    for step in 1..=nightly::or(15, 400) {
        match step % nightly::or(12, 25) {
            0 => model.restore().await,
            _ => model.command(&mut random).await,
        }
        model.check().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn a_version_is_not_deleted_although_another_has_its_key() {
    let subject = Subject::start(1).await;
    subject.create("root", "/CN=Root", "root", 999, CA);
    for _ in 0..2 {
        subject.create("own", "/CN=own", "root", 99, "keyUsage=keyAgreement");
        subject
            .ok("certificate import data --purpose encryption --file own.crt --file own.key")
            .await;
    }
    let deleted = subject
        .run("delete --prefix certificates/data/previous/")
        .await;
    deleted.fails(1, &["kvctl certificate retire"]);
}

impl Model {
    async fn stored(&self) -> Option<StoredCertificate> {
        self.client.certificates().get(&self.name).await.unwrap()
    }

    /// Any command may be refused.
    async fn command(&mut self, random: &mut StdRng) {
        let (subject, stored) = (&self.subject, self.stored().await);
        let known = self
            .versions
            .iter()
            .filter(|(_, version)| !version.is_retired);
        let version = known
            .map(|(fingerprint, _)| fingerprint.clone())
            .choose(random)
            .unwrap_or("00".to_owned());
        let revision =
            random.random_range(1..=stored.as_ref().map_or(1, |stored| stored.modified.get()));
        let request = stored
            .as_ref()
            .and_then(|stored| stored.signing_request.clone());
        let line = match (random.random_range(0..32), &stored, request) {
            (_, None, _) => {
                "certificate issue data --purpose encryption --algorithm p256".to_owned()
            }
            (0..3, ..) => "certificate issue data --algorithm p256".to_owned(),
            (3..6, ..) => "certificate renew data".to_owned(),
            (6..11, _, Some(request)) => {
                subject.write("answer.csr", request);
                subject.answer("answer");
                "certificate import data --file answer.crt".to_owned()
            }
            (6..11, ..) => "certificate request data --algorithm p256".to_owned(),
            (11..14, ..) => {
                // Otherwise the new certificate shares the key of the last imported one.
                if random.random_bool(0.7) {
                    drop(fs::remove_file(subject.files.join("own.key")));
                }
                subject.create("own", "/CN=own", "root", 99, "keyUsage=keyAgreement");
                "certificate import data --file own.crt --file own.key".to_owned()
            }
            (14, ..) => "certificate cancel data".to_owned(),
            (15, ..) => "certificate rollback data".to_owned(),
            (16, ..) => format!("certificate rollback data {version}"),
            (17, ..) => format!("certificate rollback data --to {revision}"),
            (18 | 19, ..) => format!("rollback certificates/data/ --prefix --to {revision}"),
            (20, ..) => format!("delete --prefix certificates/data/previous/{version}/"),
            (21, ..) => "delete --prefix certificates/data/".to_owned(),
            (22, ..) => "certificate issue data --purpose tls --dns shop.example".to_owned(),
            (23, ..) => "certificate revoke data --yes".to_owned(),
            (24, ..) => "certificate destroy data --yes".to_owned(),
            _ => format!("certificate retire data {version} --yes"),
        };
        let output = subject.run(&line).await;
        eprintln!("{line}: {}", output.stderr);
        assert!(matches!(output.code, Some(0 | 1)), "{output:?}");
        for (fingerprint, known) in self.versions.iter_mut().filter(|_| output.code == Some(0)) {
            known.is_retired |= line.contains(" destroy ")
                || (line.contains(" retire ") && *fingerprint == version);
        }
    }

    async fn restore(&mut self) {
        let subject = &mut self.subject;
        drop(fs::remove_file(subject.files.join("backup")));
        subject.ok("backup create --out backup").await;
        subject.write(
            "shares",
            subject.shares[..2]
                .iter()
                .flat_map(|file| fs::read(file).unwrap())
                .collect::<Vec<_>>(),
        );
        subject.cluster.destroy_all().unwrap();
        let (backup, shares) = (subject.path("backup"), subject.path("shares"));
        subject
            .cluster
            .restore(&["--from", &backup, "--shares-file", &shares])
            .await
            .unwrap();
        subject.context = subject.cluster.context_file();
        self.client = subject.cluster.client_waiting(TIMEOUT).await.unwrap();
        self.agent.set(&subject.context, SETTINGS).unwrap();
        self.agent.start().unwrap();
    }

    async fn check(&mut self) {
        let settled = wait::until("the next version to be in use", TIMEOUT, || async {
            Some(self.stored().await)
                .filter(|stored| stored.as_ref().is_none_or(|stored| stored.next.is_none()))
        });
        if settled
            .await
            .unwrap_or_else(|error| panic!("{error}\n{}", self.agent.log()))
            .is_some()
        {
            let in_use = self
                .client
                .certificates()
                .reveal(&self.name, "")
                .await
                .unwrap()
                .unwrap();
            let version = Version {
                key: in_use.key().to_pem().expose().clone(),
                data: envelope::seal_unauthenticated(in_use.chain(), b"data").unwrap(),
                is_retired: false,
            };
            self.versions
                .insert(in_use.chain().info().fingerprint.clone(), version);
            self.check_readable().await;
        }
        let kept = |key: &[u8]| {
            self.versions
                .values()
                .any(|version| !version.is_retired && version.key == key)
        };
        let gone: Vec<_> = self
            .versions
            .values()
            .map(|version| &version.key)
            .filter(|key| !kept(key))
            .collect();
        for key in self.readable_keys().await {
            assert!(!gone.contains(&&key), "the cluster still has a retired key");
        }
        let removed = wait::until_true("the agent to remove retired keys", TIMEOUT, || {
            files(&self.agent.join("data"))
                .iter()
                .all(|file| !gone.iter().any(|key| file.starts_with(key)))
        });
        removed
            .await
            .unwrap_or_else(|error| panic!("{error}\n{}", self.agent.log()));
    }

    async fn check_readable(&self) {
        let loader = self.client.certificates().decryptor(self.name.clone(), "");
        let decryptor = loader.without_reports().open().await.unwrap();
        for (fingerprint, version) in self
            .versions
            .iter()
            .filter(|(_, version)| !version.is_retired)
        {
            assert_eq!(
                decryptor
                    .open_unauthenticated(&version.data)
                    .await
                    .unwrap()
                    .expose(),
                b"data"
            );
            let installed = wait::until(format!("{fingerprint} at the agent"), TIMEOUT, || async {
                fs::read(
                    self.agent
                        .join(format!("data/current/keys/{fingerprint}.pem")),
                )
                .ok()
            });
            let pem = installed
                .await
                .unwrap_or_else(|error| panic!("{error}\n{}", self.agent.log()));
            envelope::open_unauthenticated(
                [&KeyedCertificate::from_pem(&pem, &pem).unwrap()].into_iter(),
                &version.data,
            )
            .unwrap();
        }
    }

    /// Every version of every place of a private key.
    async fn readable_keys(&self) -> Vec<Vec<u8>> {
        let previous = self
            .versions
            .keys()
            .map(|fingerprint| self.name.previous(fingerprint, Part::Key));
        let mut readable = Vec::new();
        for key in previous.chain([
            self.name.key(Part::Key),
            self.name.next(Part::Key),
            self.name.key(Part::RequestKey),
        ]) {
            for version in self
                .client
                .history(key.clone(), HistoryOptions::default())
                .await
                .unwrap()
                .versions
            {
                let options = RevealOptions {
                    revision: Some(version.entry.modified),
                    ..RevealOptions::default()
                };
                let revealed = self
                    .client
                    .secrets()
                    .reveal_with(key.clone(), options)
                    .await;
                readable.extend(revealed.map(|revealed| revealed.secret.expose().clone()));
            }
        }
        readable
    }
}

/// The contents of all files below a folder.
fn files(folder: &Path) -> Vec<Vec<u8>> {
    let paths = fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths
        .flat_map(|path| fs::read(&path).map_or_else(|_| files(&path), |content| vec![content]))
        .collect()
}
