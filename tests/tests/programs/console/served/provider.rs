//! The npm package `oidc-provider`, as `tests/oidc/provider.js` sets it up.

use std::{fs, path::PathBuf, process::Command};

use holdfast_tests::harness::Process;
use serde_json::{Value as Json, json};

use super::{Browser, Company, Served, until};
use crate::docs::page::root;

pub(super) struct Provider {
    _process: Process,
    state: Json,
    file: PathBuf,
}

impl Provider {
    /// Each start has another signing key.
    pub(super) async fn start(company: &Company) -> Self {
        let admin = &company.admin;
        admin.ok("certificate issue provider --ip 127.0.0.1").await;
        let pem = admin.ok("certificate export provider --key").await;
        fs::write(company.file("provider.pem"), pem).unwrap();
        Self::with_own_certificate(company)
    }

    /// The company's folder has `provider.pem`, with the certificate and its key.
    pub(super) fn with_own_certificate(company: &Company) -> Self {
        let [first, second, port] = company.ports;
        let mut command = Command::new("node");
        command.arg(root().join("tests/oidc/provider.js"));
        command.arg(company.file("")).arg(port.to_string());
        command.args([first, second].map(|port| format!("https://console.test:{port}")));
        let log = company.file("provider.log");
        fs::write(&log, "").unwrap();
        let mut process = Process::spawn(&mut command, &log).unwrap();
        until("the provider", || {
            let log = fs::read_to_string(&log).unwrap();
            assert!(process.exited().is_none(), "run .ci/install-tools: {log}");
            log.contains("listening").then_some(())
        });
        let mut provider = Self {
            _process: process,
            state: json!({}),
            file: company.file("state.json"),
        };
        provider.set_account("ann", "Ann@Example.com", &["Staff", "Help Desk"]);
        provider.set_account("bob", "bob", &["Operations"]);
        provider
    }

    pub(super) fn set_account(&mut self, login: &str, name: &str, groups: &[&str]) {
        self.state["accounts"][login] = json!({ "preferred_username": name, "groups": groups });
        fs::write(&self.file, self.state.to_string()).unwrap();
    }

    /// Replaces the faults of its answers.
    pub(super) fn set_faults(&self, mut faults: Json) {
        faults["accounts"] = self.state["accounts"].clone();
        fs::write(&self.file, faults.to_string()).unwrap();
    }
}

/// The faults of a provider that sends this response for a path.
pub(super) fn response(path: &str, status: u16, body: Json) -> Json {
    json!({ "responses": { path: { "status": status, "body": body } } })
}

pub(super) const DISCOVERY: &str = "/.well-known/openid-configuration";

/// Signs in as someone whom the browser does not know yet.
pub(super) fn sign_in(browser: &Browser, console: &Served, login: &str) {
    browser.clear_cookies();
    console.enter(browser);
    log_in(browser, login);
}

/// Fills in the provider's form.
pub(super) fn log_in(browser: &Browser, login: &str) {
    browser.wait("document.querySelector('[name=login]') != null");
    browser.fill("login", login);
    browser.fill("password", "any");
    browser.follow("Sign-in");
}
