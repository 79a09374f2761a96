//! Instances of the example, and an HTTPS client for them.

use std::{fs, path::PathBuf, process::Command, sync::Arc, time::Duration};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use holdfast_tests::harness::{
    Folder, Process, binaries, ports,
    program::{kvctl, run},
    wait,
};
use serde_json::{Value as Json, json};
use ureq::{
    Agent, Body,
    http::{Request, Response},
    tls::{Certificate, TlsConfig},
};

pub(super) const PASSWORD: &str = "the administrators' password: äöü";
pub(super) const RECOVERY_SECRET: &str = "another secret of at least 32 characters";
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// The folders and addresses of one installation.
pub(super) struct Site {
    pub(super) folder: Folder,
    https: Vec<String>,
    /// The lowest first.
    replicas: Vec<String>,
}

/// A running instance.
pub(super) struct Shop {
    pub(super) process: Process,
    pub(super) index: usize,
    pub(super) url: String,
}

impl Site {
    pub(super) fn new<const INSTANCES: usize>() -> Self {
        let addresses = || {
            let mut ports = ports::free::<INSTANCES>();
            ports.sort_unstable();
            ports.map(|port| format!("127.0.0.1:{port}")).to_vec()
        };
        Self {
            folder: Folder::new().unwrap(),
            https: addresses(),
            replicas: addresses(),
        }
    }

    pub(super) fn start(&self, index: usize) -> Shop {
        self.spawn(index, &mut self.command(index))
    }

    pub(super) fn command(&self, index: usize) -> Command {
        let mut command = Command::new(binaries::example("embedded_service"));
        command.arg(self.folder.join(index.to_string()));
        command.args([&self.https[index], &self.replicas[index]]);
        command.env("ADDRESSES", self.replicas.join(",")).envs([
            ("CLUSTER_SECRET", "a secret of at least 32 characters"),
            ("RECOVERY_SECRET", RECOVERY_SECRET),
            ("ADMIN_PASSWORD", PASSWORD),
            // Without it, a new shop waits for its set-up.
            ("SHOP_NAME", "The shop"),
        ]);
        command
    }

    pub(super) fn spawn(&self, index: usize, command: &mut Command) -> Shop {
        let log = self.folder.join(format!("{index}.log"));
        Shop {
            process: Process::spawn(command, &log).unwrap(),
            index,
            url: format!("https://{}", self.https[index]),
        }
    }

    /// The file of an operator's context, made from the folder of the founder.
    pub(super) async fn context(&self, founder: &Shop) -> PathBuf {
        founder.wait_for_greeting("Welcome").await;
        let mut renew = tokio::process::Command::new(binaries::kvd());
        renew.args(["operator", "renew", "--dir", "0", "--out", "context"]);
        fs::write(self.folder.join("secret"), RECOVERY_SECRET).unwrap();
        renew.args(["--recovery-secret-file", "secret"]);
        run(renew.current_dir(self.folder.path())).await.success();
        self.folder.join("context/admin.toml")
    }

    /// New replicas get a vote when they have caught up.
    pub(super) async fn wait_for_voters(&self, founder: &Shop) {
        let context = self.context(founder).await;
        wait::until("the voters", TIMEOUT, || async {
            let status = kvctl(&context, &["-o", "json", "status"]).await.stdout;
            let status: Json = serde_json::from_str(&status).ok()?;
            let members = status["members"].as_array()?.iter();
            let voters = members.filter(|it| it["role"] == "voter" && it["reachable"] == true);
            (voters.count() == self.replicas.len()).then_some(())
        })
        .await
        .unwrap();
    }
}

impl Shop {
    /// The status and the body of the answer to an administrator. Accepts any certificate.
    pub(super) fn send(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> anyhow::Result<(u16, String)> {
        let mut answer = self.send_as(Some(&format!("Ada:{PASSWORD}")), method, path, body)?;
        Ok((
            answer.status().as_u16(),
            answer.body_mut().read_to_string()?,
        ))
    }

    pub(super) fn send_as(
        &self,
        credentials: Option<&str>,
        method: &str,
        path: &str,
        body: &str,
    ) -> anyhow::Result<Response<Body>> {
        let url = format!("{}{path}", self.url);
        let mut request = Request::builder().method(method).uri(url);
        if let Some(credentials) = credentials {
            let encoded = BASE64_STANDARD.encode(credentials);
            request = request.header("authorization", format!("Basic {encoded}"));
        }
        Ok(agent(None).run(request.body(body)?)?)
    }

    pub(super) fn save(&self, form: &Json) -> (u16, String) {
        self.send("PUT", "/settings", &form.to_string()).unwrap()
    }

    /// Uploads as a page does that shows the present certificate.
    pub(super) async fn upload(&self, files: &[PathBuf], password: Option<&str>) -> (u16, String) {
        self.upload_over(&self.stored().await["fingerprint"], files, password)
    }

    pub(super) fn upload_over(
        &self,
        shown: &Json,
        files: &[PathBuf],
        password: Option<&str>,
    ) -> (u16, String) {
        let files = files.iter().map(|file| {
            let name = file.file_name().unwrap().to_str();
            json!({ "name": name, "base64": BASE64_STANDARD.encode(fs::read(file).unwrap()) })
        });
        let upload = json!({
            "files": Vec::from_iter(files),
            "password": password,
            "shown": shown,
            "host": "127.0.0.1",
            "is_confirmed": false,
        });
        let answer = self.send("PUT", "/certificate", &upload.to_string());
        answer.unwrap()
    }

    /// The part of the status that needs a majority.
    pub(super) async fn stored(&self) -> Json {
        let stored = wait::until("the stored state", TIMEOUT, || async {
            Some(self.json("/status").await["stored"].take()).filter(Json::is_object)
        });
        stored.await.unwrap()
    }

    /// Repeats the request until it succeeds.
    pub(super) async fn json(&self, path: &str) -> Json {
        let body = wait::until(path, TIMEOUT, || async {
            let (status, body) = self.send("GET", path, "").ok()?;
            (status == 200).then_some(body)
        });
        serde_json::from_str(&body.await.unwrap()).unwrap()
    }

    pub(super) async fn wait_for_greeting(&self, greeting: &str) {
        let is_served = || {
            let answer = self.send("GET", "/greeting", "");
            answer.is_ok_and(|(_, body)| body == greeting)
        };
        self.wait_for(greeting, is_served).await;
    }

    /// Waits until a client that trusts only this certificate can connect.
    pub(super) async fn wait_for_certificate(&self, pem: &str) {
        let (agent, url) = (agent(Some(pem)), format!("{}/ready", self.url));
        let is_served = || agent.get(&url).call().is_ok();
        self.wait_for("the certificate", is_served).await;
    }

    async fn wait_for(&self, what: &str, condition: impl Fn() -> bool) {
        if let Err(error) = wait::until_true(what, TIMEOUT, condition).await {
            let log = fs::read_to_string(self.process.log()).unwrap();
            panic!("{error}; the log is:\n{log}");
        }
    }
}

/// Waits until exactly one of the instances runs the job, and returns its position.
pub(super) async fn job_runner(shops: &[Shop]) -> usize {
    let runner = wait::until("one runner of the job", TIMEOUT, || async {
        let mut runners = Vec::new();
        for (position, shop) in shops.iter().enumerate() {
            runners.extend((shop.json("/status").await["runs_job"] == true).then_some(position));
        }
        assert!(runners.len() <= 1, "{runners:?} run the job");
        runners.pop()
    });
    runner.await.unwrap()
}

/// The files of a self-signed certificate for 127.0.0.1, and of its key.
pub(super) fn new_certificate(folder: &Folder, subject: &str) -> [PathBuf; 2] {
    new_certificate_with(folder, subject, "-newkey ec -pkeyopt group:P-256")
}

/// `options` are those of `openssl req`, and must choose the key.
pub(super) fn new_certificate_with(folder: &Folder, subject: &str, options: &str) -> [PathBuf; 2] {
    let mut openssl = Command::new("openssl");
    let arguments = "req -x509 -nodes -days 365 -keyout web.key -out web.crt \
        -addext subjectAltName=IP:127.0.0.1,DNS:localhost -addext basicConstraints=CA:FALSE -subj";
    openssl
        .args(arguments.split(' '))
        .arg(format!("/CN={subject}"))
        .args(options.split(' '));
    let output = openssl.current_dir(folder.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    ["web.crt", "web.key"].map(|name| folder.join(name))
}

/// The files of a self-signed certificate with these alternative names.
pub(super) fn certificate_for(
    folder: &Folder,
    subject: &str,
    names: &str,
    is_ca: bool,
) -> [PathBuf; 2] {
    let arguments = format!(
        "req -x509 -nodes -days 365 -newkey ec -pkeyopt group:P-256 -keyout {subject}.key -out {subject}.crt \
         -subj /CN={subject} -addext subjectAltName={names} -addext basicConstraints=CA:{is_ca}"
    );
    openssl(folder, &arguments);
    ["crt", "key"].map(|extension| folder.join(format!("{subject}.{extension}")))
}

/// Runs OpenSSL in the folder.
pub(super) fn openssl(folder: &Folder, arguments: &str) {
    let mut openssl = Command::new("openssl");
    openssl.args(arguments.split_whitespace());
    let output = openssl.current_dir(folder.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn agent(trusted: Option<&str>) -> Agent {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = TlsConfig::builder().unversioned_rustls_crypto_provider(provider);
    let tls = match trusted {
        Some(pem) => tls.root_certs([Certificate::from_pem(pem.as_bytes()).unwrap()].into()),
        None => tls.disable_verification(true),
    };
    let config = Agent::config_builder()
        .tls_config(tls.build())
        .proxy(None)
        .http_status_as_error(false)
        .timeout_global(Some(TIMEOUT));
    config.build().into()
}
