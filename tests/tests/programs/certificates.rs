//! `kvctl certificate`, with certificates that `openssl` writes and reads.

mod access;
mod acme;
mod answers;
mod authority;
mod differential;
mod dotnet;
mod encryption;
mod envelopes;
mod files;
mod guide;
mod keys;
mod leaks;
mod model;
mod pkcs12;
mod renewal;
mod year;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions, binaries,
        program::{self, ProgramOutput, kvctl, kvctl_json},
        wait,
    },
    recovery,
};
use serde_json::Value as Json;

const TIMEOUT: Duration = Duration::from_secs(40);
/// The extensions of a CA.
const CA: &str = "basicConstraints=critical,CA:TRUE";

/// A cluster that accepts secrets, and a folder for files.
struct Subject {
    cluster: Cluster,
    context: PathBuf,
    files: PathBuf,
    /// Of the recovery key. Two are enough.
    shares: Vec<PathBuf>,
}

impl Subject {
    async fn start(nodes: usize) -> Self {
        let options = ClusterOptions {
            nodes,
            ..ClusterOptions::default()
        };
        Self::of(Cluster::start_with(options).await.unwrap()).await
    }

    async fn of(cluster: Cluster) -> Self {
        let context = cluster.context_file();
        let shares = cluster.folder().join("shares");
        let shares = recovery::set_up(&context, &shares).await.unwrap();
        let files = cluster.folder().join("files");
        fs::create_dir(&files).unwrap();
        Self {
            cluster,
            context,
            files,
            shares,
        }
    }

    /// Runs `openssl` in the folder of the files.
    #[track_caller]
    fn openssl(&self, arguments: &str) -> String {
        let mut command = Command::new("openssl");
        command
            .args(
                arguments
                    .split(' ')
                    .map(|argument| argument.replace('~', " ")),
            )
            .current_dir(&self.files);
        let output = command.output().expect("openssl is installed");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "openssl {arguments}: {said}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs `kvctl` in the folder of the files. Spaces separate the arguments, and `~` is a space within one.
    async fn run(&self, line: &str) -> ProgramOutput {
        let mut command = tokio::process::Command::new(binaries::kvctl());
        command
            .env("HOLDFAST_CONTEXT", &self.context)
            .current_dir(&self.files);
        program::run(command.args(line.split(' ').map(|argument| argument.replace('~', " ")))).await
    }

    async fn ok(&self, line: &str) -> String {
        eprintln!("kvctl {line}");
        self.run(line).await.success()
    }

    /// Runs a command that must succeed with a warning.
    async fn warns(&self, line: &str, words: &[&str]) {
        self.run(line)
            .await
            .fails(0, &[&["warning"], words].concat());
    }

    /// Runs a command, and writes its output to a file.
    async fn save(&self, line: &str, file: &str) {
        self.write(file, self.ok(line).await);
    }

    fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        fs::write(self.files.join(file), content).unwrap();
    }

    fn read(&self, file: &str) -> Vec<u8> {
        fs::read(self.files.join(file)).unwrap()
    }

    async fn sha256(&self, name: &str) -> String {
        self.show(name).await["certificate"]["sha256"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Creates `NAME.crt` for `NAME.key`, which is generated if it is missing. An issuer of the same name is itself.
    /// Semicolons with a space separate the extensions.
    fn create(&self, name: &str, subject: &str, issuer: &str, days: u32, extensions: &str) {
        if !self.files.join(format!("{name}.key")).exists() {
            self.openssl(&format!(
                "ecparam -name prime256v1 -genkey -noout -out {name}.key"
            ));
        }
        self.openssl(&format!(
            "req -new -key {name}.key -subj {subject} -out {name}.csr"
        ));
        self.write("extensions", extensions.replace("; ", "\n"));
        let signer = if issuer == name {
            format!("-key {name}.key")
        } else {
            format!("-CA {issuer}.crt -CAkey {issuer}.key")
        };
        self.openssl(&format!(
            "x509 -req -in {name}.csr {signer} -days {days} -extfile extensions -out {name}.crt"
        ));
    }

    /// Lets `root` answer the signing request `NAME.csr` with `NAME.crt`.
    fn answer(&self, name: &str) {
        self.openssl(&format!("x509 -req -in {name}.csr -CA root.crt -CAkey root.key -days 90 -copy_extensions copy -out {name}.crt"));
    }

    /// Waits for a finding, and returns it as text.
    async fn finding(&self, id: &str, subject: &str) -> String {
        let found = wait::until(format!("{id} of {subject}"), TIMEOUT, || async {
            let status: Json =
                serde_json::from_str(&self.run("-o json status").await.stdout).ok()?;
            let mut all = status["findings"].as_array()?.iter();
            Some(
                all.find(|finding| finding["id"] == id && finding["subject"] == subject)?
                    .to_string(),
            )
        });
        found.await.unwrap()
    }

    fn path(&self, file: &str) -> String {
        self.files.join(file).to_str().unwrap().to_owned()
    }

    async fn import(&self, name: &str, options: &[&str]) -> ProgramOutput {
        let mut arguments = vec!["certificate", "import", name];
        arguments.extend(options);
        kvctl(&self.context, &arguments).await
    }

    async fn show(&self, name: &str) -> Json {
        kvctl_json(&self.context, &["certificate", "show", name]).await
    }

    /// Creates a certificate that is valid between two dates.
    fn create_dated(&self, name: &str, start: &str, end: &str) {
        fs::write(self.files.join("ca.cnf"), CA_SETTINGS).unwrap();
        fs::write(self.files.join("index.txt"), "").unwrap();
        fs::write(self.files.join("serial"), "01").unwrap();
        self.openssl(&format!(
            "req -new -newkey rsa:2048 -nodes -keyout {name}.key -out {name}.csr -subj /CN={name}"
        ));
        self.openssl(&format!(
            "ca -batch -selfsign -notext -config ca.cnf -keyfile {name}.key -in {name}.csr -out {name}.crt \
             -startdate {start} -enddate {end}"
        ));
    }

    /// Creates a root, an intermediate CA and `leaf.crt` with `leaf.key`.
    fn create_chain(&self) {
        self.openssl("req -x509 -newkey rsa:2048 -nodes -keyout root.key -out root.crt -days 30 -subj /CN=Root");
        fs::write(
            self.files.join("ca.ext"),
            "basicConstraints=critical,CA:TRUE\n",
        )
        .unwrap();
        fs::write(
            self.files.join("leaf.ext"),
            "subjectAltName=DNS:shop.example\n",
        )
        .unwrap();
        for (name, ca, subject) in [("middle", "root", "Middle"), ("leaf", "middle", "shop")] {
            let extensions = if name == "leaf" { "leaf.ext" } else { "ca.ext" };
            self.openssl(&format!("req -new -newkey rsa:2048 -nodes -keyout {name}.key -out {name}.csr -subj /CN={subject}"));
            self.openssl(&format!("x509 -req -in {name}.csr -CA {ca}.crt -CAkey {ca}.key -CAcreateserial -days 20 -extfile {extensions} -out {name}.crt"));
        }
    }
}

/// For certificates with chosen dates, which only `openssl ca` writes.
const CA_SETTINGS: &str = "[ca]\ndefault_ca=ca_default\n[ca_default]\ndatabase=index.txt\nnew_certs_dir=.\n\
    serial=serial\npolicy=any\ndefault_md=sha256\nunique_subject=no\n[any]\ncommonName=supplied\n";

fn joined(files: &Path, names: &[&str], to: &str) {
    let parts = names
        .iter()
        .map(|name| fs::read_to_string(files.join(name)).unwrap());
    fs::write(files.join(to), parts.collect::<String>()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl and keytool"]
async fn certificates_of_openssl_are_imported_and_exported() {
    let subject = Subject::start(1).await;
    subject.create_chain();
    fs::write(subject.files.join("password"), "hunter2\n").unwrap();
    let files = &subject.files;
    joined(
        files,
        &["root.crt", "leaf.key", "middle.crt", "leaf.crt"],
        "all.pem",
    );
    let utf16: Vec<u8> = [0xFEFF]
        .into_iter()
        .chain(
            fs::read_to_string(files.join("all.pem"))
                .unwrap()
                .encode_utf16(),
        )
        .flat_map(u16::to_le_bytes)
        .collect();
    fs::write(files.join("utf16.pem"), utf16).unwrap();
    subject.openssl("x509 -in leaf.crt -outform DER -out leaf.der");
    subject.openssl("pkcs8 -topk8 -in leaf.key -out encrypted.key -passout pass:hunter2");
    joined(files, &["middle.crt", "root.crt"], "chain.crt");
    subject.openssl("pkcs12 -export -in leaf.crt -inkey leaf.key -certfile chain.crt -out modern.pfx -passout pass:hunter2");
    subject.openssl("pkcs12 -export -legacy -descert -in leaf.crt -inkey leaf.key -certfile chain.crt -out legacy.pfx -passout pass:hunter2");

    let (all, utf16, der, key) = (
        subject.path("all.pem"),
        subject.path("utf16.pem"),
        subject.path("leaf.der"),
        subject.path("leaf.key"),
    );
    let (modern, legacy, encrypted) = (
        subject.path("modern.pfx"),
        subject.path("legacy.pfx"),
        subject.path("encrypted.key"),
    );
    let (chain, password) = (subject.path("chain.crt"), subject.path("password"));
    let same: [&[&str]; 6] = [
        &["--file", &all],
        &["--file", &utf16],
        &["--file", &der, "--file", &key, "--file", &chain],
        &["--file", &modern, "--password-file", &password],
        &["--file", &legacy, "--password-file", &password],
        &[
            "--file",
            &der,
            "--file",
            &encrypted,
            "--file",
            &chain,
            "--password-file",
            &password,
        ],
    ];
    for (number, options) in same.into_iter().enumerate() {
        let name = format!("shop-{number}");
        subject.import(&name, options).await.success();
        let shown = subject.show(&name).await;
        assert_eq!(
            shown["certificate"]["names"][0], "shop.example",
            "{options:?}: {shown}"
        );
        let exported = kvctl(&subject.context, &["certificate", "export", &name, "--key"]).await;
        fs::write(files.join("exported.pem"), exported.success()).unwrap();
        let public = subject.openssl("pkey -in exported.pem -pubout");
        assert_eq!(public, subject.openssl("x509 -in leaf.crt -noout -pubkey"));
        subject.openssl("verify -CAfile root.crt -untrusted exported.pem exported.pem");
    }

    let out = subject.path("out.pfx");
    let export = [
        "certificate",
        "export",
        "shop-0",
        "--pkcs12",
        "--file",
        &out,
        "--password-file",
        &password,
    ];
    kvctl(&subject.context, &export).await.success();
    let read = subject.openssl("pkcs12 -in out.pfx -passin pass:hunter2 -nodes");
    assert!(read.contains("BEGIN PRIVATE KEY") && read.matches("BEGIN CERTIFICATE").count() == 3);
    let keytool = Command::new("keytool")
        .args(["-list", "-keystore", &out, "-storepass", "hunter2"])
        .output();

    let listed = String::from_utf8_lossy(&keytool.unwrap().stdout).into_owned();
    assert!(listed.contains("PrivateKeyEntry"), "{listed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn unusable_certificates_are_refused_with_the_reason() {
    let subject = Subject::start(1).await;
    subject.create_chain();
    let files = &subject.files;
    subject.openssl(
        "req -x509 -newkey rsa:1024 -nodes -keyout weak.key -out weak.crt -days 3 -subj /CN=weak",
    );
    subject.create_dated("old", "20200101000000Z", "20210101000000Z");
    subject.create_dated("early", "20400101000000Z", "20410101000000Z");
    subject.openssl("ecparam -name secp256k1 -genkey -noout -out curve.key");
    subject.openssl("req -x509 -key curve.key -out curve.crt -days 3 -subj /CN=curve");
    subject
        .openssl("pkcs12 -export -in leaf.crt -inkey leaf.key -out leaf.pfx -passout pass:hunter2");
    joined(files, &["leaf.crt", "middle.key"], "mismatch.pem");
    joined(
        files,
        &["leaf.crt", "leaf.key", "middle.key"],
        "two-keys.pem",
    );
    joined(files, &["leaf.crt", "leaf.key", "root.crt"], "gap.pem");
    joined(
        files,
        &["middle.crt", "middle.key", "root.crt"],
        "is-ca.pem",
    );
    fs::write(files.join("text"), "hello").unwrap();
    fs::write(files.join("wrong"), "hunter3").unwrap();
    let (leaf, wrong) = (subject.path("leaf.pfx"), subject.path("wrong"));
    let damaged = fs::read_to_string(files.join("leaf.crt"))
        .unwrap()
        .replace("-----END", "!");
    fs::write(files.join("damaged.crt"), damaged).unwrap();

    let refused: [(&[&str], &str); 13] = [
        (&["mismatch.pem"], "does not belong to"),
        (&["two-keys.pem"], "2 private keys"),
        (&["gap.pem"], "incomplete"),
        (&["is-ca.pem"], "certificate of a ca"),
        (&["old.crt", "old.key"], "expired"),
        (&["early.crt", "early.key"], "valid only from"),
        (&["weak.crt", "weak.key"], "2048 bits"),
        (&["curve.crt", "curve.key"], "curve"),
        (&["leaf.crt"], "no private key"),
        (&["leaf.key"], "no certificate"),
        (&["text"], "no certificate and no private key"),
        (&["damaged.crt"], "damaged"),
        (&["leaf.pfx"], "--password-file"),
    ];
    for (names, words) in refused {
        let paths: Vec<String> = names.iter().map(|name| subject.path(name)).collect();
        let options: Vec<&str> = paths.iter().flat_map(|path| ["--file", path]).collect();
        let output = subject.import("shop", &options).await;
        assert!(!output.stderr.contains("PRIVATE"), "{output:?}");
        output.fails(1, &[words]);
    }
    subject
        .import("shop", &["--file", &leaf, "--password-file", &wrong])
        .await
        .fails(1, &["password is wrong"]);
    kvctl(
        &subject.context,
        &[
            "certificate",
            "issue",
            "web",
            "--dns",
            "https://shop.example",
        ],
    )
    .await
    .fails(1, &["neither a dns name"]);
    kvctl(&subject.context, &["certificate", "issue", "web"])
        .await
        .fails(1, &["--dns"]);
    kvctl(&subject.context, &["certificate", "renew", "web"])
        .await
        .fails(1, &["certificate list"]);
    kvctl(&subject.context, &["certificate", "show", "a/b"])
        .await
        .fails(2, &["a/b"]);
    let listed = kvctl_json(&subject.context, &["certificate", "list"]).await;
    assert_eq!(
        listed["certificates"],
        Json::Array(Vec::new()),
        "nothing was written"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn answer_to_a_signing_request_completes_it() {
    let subject = Subject::start(1).await;
    subject.create_chain();
    let request = ["certificate", "request", "shop", "--dns", "shop.example"];
    let sign = |request: String, to: &str| {
        fs::write(subject.files.join("shop.csr"), request).unwrap();
        subject.openssl(&format!("x509 -req -in shop.csr -CA root.crt -CAkey root.key -CAcreateserial -days 20 -extfile leaf.ext -out {to}"));
    };
    sign(
        kvctl(&subject.context, &request).await.success(),
        "first.crt",
    );
    subject.ok("certificate cancel shop").await;
    sign(
        kvctl(&subject.context, &request).await.success(),
        "second.crt",
    );
    let (first, second) = (subject.path("first.crt"), subject.path("second.crt"));
    let outdated = subject.import("shop", &["--file", &first]).await;
    outdated.fails(1, &["was cancelled"]);
    subject.import("shop", &["--file", &second]).await.success();
    let shown = subject.show("shop").await;
    assert_eq!(shown["source"], "request");
    assert_eq!(shown["signing_request"], Json::Null);
    let exported = kvctl(
        &subject.context,
        &["certificate", "export", "shop", "--key"],
    )
    .await;
    fs::write(subject.files.join("exported.pem"), exported.success()).unwrap();
    subject.openssl("verify -CAfile root.crt exported.pem");
    assert_eq!(
        subject.openssl("pkey -in exported.pem -pubout"),
        subject.openssl("x509 -in second.crt -noout -pubkey")
    );
}
