//! `kvctl console --serve`, with real providers of OpenID Connect.

mod confirmation;
mod limits;
mod outages;
mod people;
mod provider;
mod sign_out;
mod start;
mod tokens;
mod vault;

use std::{fs, net::TcpStream, path::PathBuf, process::Command, sync::Arc};

use holdfast_tests::{
    harness::{Cluster, Process, binaries, ports},
    operator::Operator,
    recovery,
};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject as _},
};

use super::{browser::Browser, http, until};

/// A cluster with all that a console needs.
struct Company {
    admin: Operator,
    /// The console's own.
    context: PathBuf,
    /// The ports of two consoles, and of the provider.
    ports: [u16; 3],
    cluster: Cluster,
}

/// A running `kvctl console --serve`.
struct Served {
    process: Process,
    port: u16,
    tls: Arc<ClientConfig>,
}

impl Company {
    async fn start() -> Self {
        let cluster = Cluster::of(1).await.unwrap();
        let (admin, folder) = (Operator::of(&cluster), cluster.folder());
        let shares = folder.join("shares");
        recovery::set_up(&admin.context, &shares).await.unwrap();
        for line in [
            "grant add admin revealer",
            "certificate issue console --dns console.test",
            "role set console --allow read,reveal:certificates/console/",
            "role set helpdesk --allow list,reveal+reason:escrow/",
            "role set shop --allow read:shop/",
        ] {
            admin.ok(line).await;
        }
        let token = admin.token("--sign-in --role helpdesk --role operator --role shop");
        fs::write(folder.join("token"), token.await).unwrap();
        fs::write(folder.join("client-secret"), CLIENT_SECRET).unwrap();
        let ca = admin.ok("certificate export service-ca").await;
        fs::write(folder.join("ca.pem"), ca).unwrap();
        let console = admin.create("identity issue console --role console").await;
        Self {
            admin,
            context: console.context,
            ports: ports::free(),
            cluster,
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.cluster.folder().join(name)
    }

    /// The command of a console whose settings have these replacements.
    fn command(&self, index: usize, changes: &[(&str, &str)]) -> Command {
        let settings = changes
            .iter()
            .fold(SETTINGS.to_owned(), |text, (old, new)| {
                assert!(text.contains(old), "{old}");
                text.replace(old, new)
            });
        let settings = settings
            .replace("$PORT", &self.ports[index].to_string())
            .replace("$PROVIDER", &self.ports[2].to_string());
        let file = self.file(&format!("console-{index}.toml"));
        fs::write(&file, settings).unwrap();
        let mut command = Command::new(binaries::kvctl());
        command
            .args(["console", "--timeout", "5s", "--serve"])
            .arg(file);
        command.arg("--context").arg(&self.context);
        command.env("XDG_STATE_HOME", self.file(&format!("state-{index}")));
        // A provider on loopback needs no proxy, so this invalid one does no harm.
        command.env_remove("no_proxy").env_remove("NO_PROXY");
        command.env(
            "https_proxy",
            format!("socks5://127.0.0.1:{}", self.ports[1]),
        );
        command
    }

    fn serve(&self, index: usize, changes: &[(&str, &str)]) -> Served {
        self.run(index, &mut self.command(index, changes))
    }

    fn run(&self, index: usize, command: &mut Command) -> Served {
        let log = self.file(&format!("console-{index}.log"));
        fs::write(&log, "").unwrap();
        let process = Process::spawn(command, &log).unwrap();
        let mut roots = RootCertStore::empty();
        let ca = CertificateDer::from_pem_file(self.file("ca.pem"));
        roots.add(ca.unwrap()).unwrap();
        let tls = ClientConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
        let mut tls = tls.with_no_client_auth();
        tls.resumption = rustls::client::Resumption::disabled();
        let mut served = Served {
            process,
            port: self.ports[index],
            tls: Arc::new(tls),
        };
        until("the console", || {
            assert!(served.process.exited().is_none(), "{}", served.log());
            served.log().contains("redirect URI").then_some(())
        });
        served
    }
}

impl Served {
    fn url(&self) -> String {
        format!("https://console.test:{}", self.port)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.process.log()).unwrap()
    }

    fn connect(&self) -> TcpStream {
        http::connect(&format!("127.0.0.1:{}", self.port)).unwrap()
    }

    /// Verifies the console's certificate, which the browser does not.
    fn tls(&self) -> StreamOwned<ClientConnection, TcpStream> {
        let name = "console.test".try_into().unwrap();
        let connection = ClientConnection::new(Arc::clone(&self.tls), name).unwrap();
        StreamOwned::new(connection, self.connect())
    }

    /// Adds the header `Host`.
    fn send(&self, request: &str, headers: &[&str], body: &str) -> http::Response {
        let host = format!("Host: console.test:{}", self.port);
        http::exchange(
            self.tls(),
            request,
            &[&[host.as_str()], headers].concat(),
            body,
        )
        .unwrap()
    }

    /// Goes as far as the provider, or back from it if the browser is signed in there.
    fn enter(&self, browser: &Browser) {
        browser.open(&self.url());
        browser.follow(SIGN_IN);
    }
}

/// The header with the browser's session.
fn cookie(browser: &Browser) -> String {
    format!("Cookie: {}", browser.cookie("__Host-holdfast"))
}

const SIGN_IN: &str = "Sign in with your company account";
/// Has characters that HTTP basic authentication must encode.
const CLIENT_SECRET: &str = "s3cret+of:the/client%20with~32.bytes";
const SETTINGS: &str = r#"
url = "https://console.test:$PORT"
listen = "127.0.0.1:$PORT"
certificate = "console"
token_file = "token"

[provider]
issuer = "https://127.0.0.1:$PROVIDER"
client_id = "holdfast"
client_secret_file = "client-secret"
ca_file = "ca.pem"

[groups]
"Help Desk" = ["helpdesk"]
Operations = ["operator"]
Shop = ["shop"]
"#;
