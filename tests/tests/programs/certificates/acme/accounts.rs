//! The script opens one account, whatever it finds in its folder.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use holdfast_tests::harness::cluster::succeed;
use tempfile::TempDir;

use super::pebble::{BINDING, Pebble, SCRIPT};

/// For an account that exists, lego needs `--eab`, but no key.
const WITHOUT_KEY: [&str; 1] = ["--eab"];

struct Site {
    pebble: Pebble,
    folder: TempDir,
}

impl Site {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let pebble = Pebble::with_binding(folder.path()).await;
        Self { pebble, folder }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Gives lego or the script the options for this server.
    fn command(&self, program: &str, first: &[&str]) -> Command {
        let mut command = Command::new(program);
        command
            .current_dir(&self.folder)
            .env("LEGO_CA_CERTIFICATES", &self.pebble.certificate)
            .args(first)
            .args(["--server", &self.pebble.directory])
            .args(["--email=admin@shop.example", "--http", "--http.webroot=."]);
        command
    }

    /// Starts the script, as the node with this folder of accounts does.
    fn order(&self, node: &str, name: &str, options: &[&str]) -> Child {
        let create = format!(
            "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key -out {name}.csr \
             -subj /CN={name}.example -addext subjectAltName=DNS:{name}.example"
        );
        let mut openssl = Command::new("openssl");
        succeed(openssl.args(create.split(' ')).current_dir(&self.folder)).unwrap();
        self.command(SCRIPT, &[node])
            .args(options)
            .env("HOLDFAST_CERTIFICATE", name)
            .stdin(File::open(self.path(&format!("{name}.csr"))).unwrap())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap()
    }

    /// Lets lego try to open an account in the folder of one certificate. It has no request, so it orders nothing.
    fn register_in(&self, folder: &str, options: &[&str]) {
        let first = ["--path", folder, "--accept-tos", "--csr", "missing"];
        let mut lego = self.command("lego", &first);
        lego.args(options).arg("run").output().unwrap();
    }
}

fn delivers(script: Child) -> bool {
    let output = script.wait_with_output().unwrap();
    output.status.success() && output.stdout.starts_with(b"-----BEGIN CERTIFICATE")
}

fn only_key_in(folder: &Path) -> PathBuf {
    let found = succeed(Command::new("find").arg(folder).args(["-name", "*.key"])).unwrap();
    assert_eq!(found.lines().count(), 1, "{found}");
    found.trim().into()
}

#[tokio::test]
#[ignore = "ci: needs pebble and lego"]
async fn certificates_that_are_ordered_side_by_side_open_one_account_that_nodes_can_share() {
    let site = Site::start().await;
    // This key takes long enough that all scripts have started before the first one has it.
    let options = [&BINDING[..], &["--key-type", "rsa4096"]].concat();
    let scripts = ["a", "b", "accounts"].map(|name| site.order("n1", name, &options));
    assert_eq!(scripts.map(delivers), [true; 3]);
    assert_eq!(site.pebble.accounts(), 1);

    fs::create_dir(site.path("n2")).unwrap();
    let mut copy = Command::new("cp");
    copy.args(["-a", "n1/accounts", "n2"]);
    succeed(copy.current_dir(&site.folder)).unwrap();
    assert!(delivers(site.order("n2", "c", &WITHOUT_KEY)));
}

#[tokio::test]
#[ignore = "ci: needs pebble and lego"]
async fn the_registered_account_of_another_certificate_is_adopted() {
    let site = Site::start().await;
    site.register_in("n1/failed", &WITHOUT_KEY);
    site.register_in("n1/first", &BINDING);
    assert!(delivers(site.order("n1", "failed", &WITHOUT_KEY)));
    assert_eq!(site.pebble.accounts(), 1);

    // An account that was deleted does not return from its old folder.
    fs::remove_dir_all(site.path("n1/accounts")).unwrap();
    assert!(delivers(site.order("n1", "first", &BINDING)));
    assert_eq!(site.pebble.accounts(), 2);
}

#[tokio::test]
#[ignore = "nightly: lego waits for two orders"]
async fn no_option_of_lego_loses_a_certificate() {
    let site = Site::start().await;
    let order = |options: &[&str]| site.order("n1", "a", &[&BINDING, options].concat());
    for refused in [&["--path", "own"][..], &["--csr=a.csr"], &["-c", "a.csr"]] {
        assert!(!delivers(order(refused)), "{refused:?}");
    }
    assert_eq!(site.pebble.accounts(), 0);
    for failing_late in ["--pem", "--pfx"] {
        assert!(delivers(order(&[failing_late])), "{failing_late}");
    }
}

#[tokio::test]
#[ignore = "ci: needs pebble and lego"]
async fn a_failed_first_registration_does_not_block_the_next_one() {
    let site = Site::start().await;
    assert!(!delivers(site.order("n1", "a", &WITHOUT_KEY)));
    // As if the disk had been full.
    let key = only_key_in(&site.path("n1"));
    let account = key.ancestors().nth(2).unwrap().join("account.json");
    fs::write(&key, "").unwrap();
    fs::write(&account, r#"{"registration": null}"#).unwrap();
    assert!(delivers(site.order("n1", "a", &BINDING)));

    // The server has registered the key, but its reply was not stored.
    fs::write(&account, "").unwrap();
    assert!(delivers(site.order("n1", "a", &BINDING)));
    assert_eq!(site.pebble.accounts(), 1);
}
