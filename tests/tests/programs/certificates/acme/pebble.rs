//! An ACME server on loopback, and the script that asks it.

use std::{
    fs,
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
};

use holdfast_tests::harness::{Process, cluster::succeed, ports, wait};
use serde_json::json;

use crate::certificates::TIMEOUT;

pub(super) const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../server/examples/acme-issuer.sh"
);

/// The options of lego for the key that [`Pebble::with_binding`] accepts.
pub(super) const BINDING: [&str; 5] = ["--eab", "--kid", "shop", "--hmac", BINDING_KEY];

pub(super) struct Pebble {
    process: Process,
    pub(super) directory: String,
    /// The certificate of its HTTPS port.
    pub(super) certificate: PathBuf,
    /// Where it looks for the answers to HTTP challenges.
    pub(super) challenge_port: u16,
}

impl Pebble {
    /// It checks challenges, and opens accounts for anyone.
    pub(super) async fn start(folder: &Path) -> Self {
        Self::start_with(folder, false).await
    }

    /// It takes every challenge as solved, and opens accounts only with [`BINDING`].
    pub(super) async fn with_binding(folder: &Path) -> Self {
        Self::start_with(folder, true).await
    }

    async fn start_with(folder: &Path, has_binding: bool) -> Self {
        let create = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout acme.key -out acme.crt \
                      -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1";
        let mut openssl = Command::new("openssl");
        succeed(openssl.args(create.split(' ')).current_dir(folder)).unwrap();
        let [port, challenge_port] = ports::free();
        let address = format!("127.0.0.1:{port}");
        let settings = json!({ "pebble": {
            "listenAddress": address,
            "certificate": "acme.crt",
            "privateKey": "acme.key",
            "httpPort": challenge_port,
            "tlsPort": challenge_port,
            "externalAccountBindingRequired": has_binding,
            "externalAccountMACKeys": { "shop": BINDING_KEY },
        }});
        fs::write(folder.join("pebble.json"), settings.to_string()).unwrap();
        let mut pebble = Command::new("pebble");
        pebble
            .env("PEBBLE_VA_NOSLEEP", "1")
            .env("PEBBLE_VA_ALWAYS_VALID", u8::from(has_binding).to_string())
            .args(["-config", "pebble.json"])
            .current_dir(folder);
        let process = Process::spawn(&mut pebble, &folder.join("pebble.log")).unwrap();
        wait::until_true("pebble", TIMEOUT, || TcpStream::connect(&address).is_ok())
            .await
            .unwrap();
        Self {
            process,
            directory: format!("https://{address}/dir"),
            certificate: folder.join("acme.crt"),
            challenge_port,
        }
    }

    /// How many accounts it has opened.
    pub(super) fn accounts(&self) -> usize {
        let log = fs::read_to_string(self.process.log()).unwrap();
        log.matches(" accounts in memory").count()
    }
}

const BINDING_KEY: &str = "c2hvcC1zaG9wLXNob3Atc2hvcC1zaG9wLXNob3Atc2hvcA";
