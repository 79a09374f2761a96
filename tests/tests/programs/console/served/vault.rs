//! A second provider: Vault, which puts groups into the ID token and has no logout.

use std::{fs, process::Command};

use holdfast_tests::harness::Process;
use serde_json::{Value as Json, json};

use super::{Browser, Company, SIGN_IN, Served, cookie, until};

struct Vault {
    _process: Process,
    url: String,
    agent: ureq::Agent,
}

impl Vault {
    fn start(company: &Company) -> Self {
        let address = format!("127.0.0.1:{}", company.ports[2]);
        let mut command = Command::new("vault");
        command.args(["server", "-dev", "-dev-no-store-token"]);
        command.args(["-dev-root-token-id=root", "-dev-listen-address", &address]);
        let vault = Self {
            _process: Process::spawn(&mut command, &company.file("vault.log")).unwrap(),
            url: format!("http://{address}/v1"),
            agent: ureq::Agent::config_builder().proxy(None).build().into(),
        };
        until("Vault", || {
            vault.get("root", "secret/config")?.get("data").cloned()
        });
        vault.post("sys/auth/userpass", json!({ "type": "userpass" }));
        vault
    }

    fn get(&self, token: &str, path: &str) -> Option<Json> {
        let request = self.agent.get(format!("{}/{path}", self.url));
        let request = request.config().http_status_as_error(false).build();
        let response = request.header("x-vault-token", token).call().ok()?;
        serde_json::from_reader(response.into_body().into_reader()).ok()
    }

    fn post(&self, path: &str, body: Json) -> Json {
        let request = self.agent.post(format!("{}/{path}", self.url));
        let response = request
            .header("x-vault-token", "root")
            .send(body.to_string());
        serde_json::from_reader(response.expect(path).into_body().into_reader()).unwrap_or_default()
    }

    /// Creates a member of a group, and returns their token.
    fn add_user(&self, name: &str, group: &str) -> String {
        let password = json!({ "password": "password" });
        self.post(&format!("auth/userpass/users/{name}"), password.clone());
        let auth = self.post(&format!("auth/userpass/login/{name}"), password)["auth"].take();
        let id = auth["entity_id"].as_str().unwrap();
        self.post(&format!("identity/entity/id/{id}"), json!({ "name": name }));
        self.post(
            "identity/group",
            json!({ "name": group, "member_entity_ids": [id] }),
        );
        auth["client_token"].as_str().unwrap().to_owned()
    }

    /// Returns Vault's error code, if any.
    fn sign_in(&self, browser: &Browser, console: &Served, token: &str) -> String {
        console.enter(browser);
        self.authorize(browser, console, token)
    }

    /// Does what Vault's login page does, which not all of its builds have.
    fn authorize(&self, browser: &Browser, console: &Served, token: &str) -> String {
        let history = json!({ "cmd": "Page.getNavigationHistory", "params": {} });
        let history = browser.post("/goog/cdp/execute", history);
        let current = &history["entries"][history["currentIndex"].as_u64().unwrap() as usize];
        let (_, query) = current["url"].as_str().unwrap().split_once('?').unwrap();
        let answer = self.get(token, &format!("{PROVIDER}/authorize?{query}"));
        let answer = answer.unwrap();
        let field = |name: &str| answer[name].as_str().unwrap_or_default();
        let [code, state, error] = ["code", "state", "error"].map(field);
        browser.open(&format!(
            "{}/signed-in?code={code}&state={state}&error={error}",
            console.url()
        ));
        error.to_owned()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium and vault"]
async fn people_sign_in_with_vault() {
    let company = Company::start().await;
    let vault = Vault::start(&company);
    let template =
        r#"{"username": {{identity.entity.name}}, "roles": {{identity.entity.groups.names}}}"#;
    vault.post("identity/oidc/scope/staff", json!({ "template": template }));
    vault.post(
        PROVIDER,
        json!({ "allowed_client_ids": ["*"], "scopes_supported": ["staff"] }),
    );
    vault.post(
        "identity/oidc/key/key",
        json!({ "algorithm": "ES256", "allowed_client_ids": ["*"] }),
    );
    let back = format!("https://console.test:{}/signed-in", company.ports[0]);
    let client = json!({ "redirect_uris": [back], "assignments": ["allow_all"], "key": "key" });
    vault.post("identity/oidc/client/holdfast", client);
    let client = vault.get("root", "identity/oidc/client/holdfast").unwrap();
    let secret = client["data"]["client_secret"].as_str().unwrap();
    fs::write(company.file("client-secret"), secret).unwrap();
    let own = format!(
        "client_id = {}\nscopes = ['staff']\nname_claim = 'username'\ngroups_claim = 'roles'",
        client["data"]["client_id"]
    );
    let issuer = format!("{}/{PROVIDER}", vault.url);
    let changes = [
        ("https://127.0.0.1:$PROVIDER", issuer.as_str()),
        ("client_id = \"holdfast\"", &own),
    ];
    let console = company.serve(0, &changes);

    let (ann, bob) = (Browser::start(), Browser::start());
    let tokens = [("ann", "Help Desk"), ("bob", "Operations")]
        .map(|(name, group)| vault.add_user(name, group));
    vault.sign_in(&ann, &console, &tokens[0]);
    vault.post(
        "identity/oidc/key/key/rotate",
        json!({ "verification_ttl": 0 }),
    );
    vault.post(
        "identity/oidc/key/key/rotate",
        json!({ "verification_ttl": 0 }),
    );
    vault.sign_in(&bob, &console, &tokens[1]);
    bob.expect("h1", "Overview");
    bob.expect(".identity", "client/sso.bob");
    ann.follow("Escrow");
    ann.expect(".identity", "client/sso.ann");

    let session = cookie(&bob);
    bob.follow("Sign out");
    bob.expect("a", SIGN_IN);
    assert_eq!(console.send("GET /overview", &[&session], "").status(), 403);
    vault.post(
        "identity/group/name/Operations",
        json!({ "member_entity_ids": [] }),
    );
    // After a sign-out, the console asks for a new login. Vault refuses `max_age=0`, but accepts a few seconds.
    assert_eq!(vault.sign_in(&bob, &console, &tokens[1]), "invalid_request");
    let password = json!({ "password": "password" });
    let login = vault.post("auth/userpass/login/bob", password);
    let token = login["auth"]["client_token"].as_str().unwrap();
    assert_eq!(vault.authorize(&bob, &console, token), "");
    bob.expect("h2", "You have no role");
}

const PROVIDER: &str = "identity/oidc/provider/company";
