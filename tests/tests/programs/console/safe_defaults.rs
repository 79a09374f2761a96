//! What the forms for settings store if the operator changes no choice.

use holdfast_client::{Client, Key, Value};
use holdfast_tests::{harness::Cluster, recovery};
use serde_json::Value as Json;

use super::{Console, evidence::rollout, http};

/// A console that someone has signed in to, without a browser.
pub(crate) struct Forms {
    console: Console,
    cookie: String,
    base: String,
    pub(crate) client: Client,
    pub(crate) cluster: Cluster,
}

impl Forms {
    pub(super) async fn start() -> Self {
        Self::on(Cluster::of(1).await.unwrap()).await
    }

    pub(crate) async fn on(cluster: Cluster) -> Self {
        let shares = cluster.folder().join("shares");
        recovery::set_up(&cluster.context_file(), &shares)
            .await
            .unwrap();
        let console = Console::start(&cluster.context_file());
        let (host, token) = (
            format!("Host: {}", console.address),
            format!("token={}", console.token),
        );
        let signed_in = http::send(&console.address, "POST /", &[&host], &token).unwrap();
        let attributes = Vec::from_iter(signed_in.header("set-cookie").split("; "));
        Self {
            cookie: format!("Cookie: {}", attributes[0]),
            base: attributes[1].replace("Path=", ""),
            client: cluster.client().await.unwrap(),
            console,
            cluster,
        }
    }

    pub(super) fn send(&self, page: &str, content_type: &str, body: &str) -> String {
        self.send_to(&format!("parameters-{page}"), content_type, body)
    }

    pub(crate) fn get(&self, path: &str) -> String {
        let address = &self.console.address;
        let host = format!("Host: {address}");
        let headers = [&host, &self.cookie].map(String::as_str);
        let request = format!("GET {}{path}", self.base);
        http::send(address, &request, &headers, "").unwrap().body
    }

    pub(crate) fn send_to(&self, path: &str, content_type: &str, body: &str) -> String {
        let address = &self.console.address;
        let (host, origin) = (
            format!("Host: {address}"),
            format!("Origin: http://{address}"),
        );
        let content_type = format!("Content-Type: application/{content_type}");
        let headers = [&host, &origin, &self.cookie, &content_type].map(String::as_str);
        let request = format!("POST {}{path}", self.base);
        http::send(address, &request, &headers, body).unwrap().body
    }

    pub(super) fn post(&self, page: &str, form: &str) -> String {
        self.send(page, "x-www-form-urlencoded", form)
    }

    pub(super) async fn value(&self, key: &str) -> Option<Value> {
        self.client.get(key).await.unwrap()?.entry.value
    }

    async fn is_secret(&self, key: &str) -> bool {
        matches!(self.value(key).await, Some(Value::Sealed(_)))
    }
}

pub(super) fn hidden_field<'a>(page: &'a str, name: &str) -> &'a str {
    let (_, rest) = page
        .split_once(&format!(r#"name="{name}" value=""#))
        .expect(page);
    rest.split('"').next().unwrap()
}

const CHOSEN: &str = r#"<option value="encrypted" selected>"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_offers_each_password_with_encryption_chosen() {
    let forms = Forms::start().await;
    let file = "DBPASS=hunter2\nAPI_TOKEN=hunter3\nPORT=1\n";
    let dry_run = || forms.send("dry-run?prefix=shop&name=a.env", "octet-stream", file);
    let page = dry_run();
    assert!(
        page.matches(CHOSEN).count() == 2 && !page.contains("hunter"),
        "{page}"
    );
    forms.post(
        "import",
        &format!("plan={}&store-0=plaintext", hidden_field(&page, "plan")),
    );
    assert!(forms.is_secret("shop/DBPASS").await);
    assert_eq!(forms.value("shop/API_TOKEN").await, Some("hunter3".into()));

    let again = dry_run();
    assert!(
        again.contains("3 unchanged") && !again.contains(CHOSEN),
        "{again}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_setting_is_encrypted_typed_or_refused() {
    let forms = Forms::start().await;
    let form = |key: &str, value: &str| format!("key={key}&type=text&revision=0&value={value}");
    assert!(
        forms
            .post("review", &form("a/password", "hunter2"))
            .contains(CHOSEN)
    );
    assert!(
        !forms
            .post("review", &form("a/host", "hunter2"))
            .contains(CHOSEN)
    );
    forms.post("save", &form("a/password", "hunter2"));
    assert!(forms.is_secret("a/password").await);
    forms.post("save", &form("b/password", "hunter2&store=plaintext"));
    assert_eq!(forms.value("b/password").await, Some("hunter2".into()));
    let blank = forms
        .client
        .put("c/password", "changeme")
        .await
        .unwrap()
        .revision;
    forms.post(
        "save",
        &format!("key=c/password&type=text&revision={blank}&value=hunter2"),
    );
    assert!(forms.is_secret("c/password").await);

    for (key, why) in [
        ("a/port@web3", "would override no setting"),
        ("a/password@node:n1", "overrides the secret"),
    ] {
        for page in ["review", "save"] {
            let refused = forms.post(page, &form(key, "1&store=plaintext"));
            assert!(refused.contains(why), "{refused}");
        }
        assert_eq!(forms.value(key).await, None);
    }

    forms.client.put("a/debug", true).await.unwrap();
    let review = forms.post("review", &form("a/debug@node:n1", "false"));
    assert_eq!(hidden_field(&review, "type"), "boolean");
    let refused = forms.post("review", &form("a/debug@node:n1", "nope"));
    assert!(refused.contains("has the type boolean"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_form_reverts_a_rollout_that_its_review_has_not_shown() {
    let forms = Forms::start().await;
    let client = &forms.client;
    let revision = client.put("shop/timeout", 30).await.unwrap().revision;
    let _service = client.config::<Json>("shop/").open().await.unwrap();
    let form = format!("key=shop/timeout&type=integer&revision={revision}&value=45");
    let dry_run = forms.send(
        "dry-run?prefix=shop&name=a.env",
        "octet-stream",
        "timeout=45",
    );
    let values = vec![(Key::new("shop/timeout").unwrap(), Some(45.into()))];
    let proposal = client.changes().propose("shop/", values, "").await.unwrap();
    let proposed = client
        .get(proposal.clone())
        .await
        .unwrap()
        .unwrap()
        .entry
        .modified;
    let new = rollout("shop/timeout", 60);
    client.rollouts().start(new).await.unwrap();

    let review = forms.post("save", &form);
    let plan = hidden_field(&dry_run, "plan");
    let import = forms.post("import", &format!("plan={plan}"));
    let secret = format!("key=shop/timeout&replaces={revision}&secret=45");
    let secret = forms.send_to("secrets-save", "x-www-form-urlencoded", &secret);
    let delete = forms.post("delete", &form);
    let approve = format!("key={proposal}&shown={proposed}");
    let approve = forms.send_to("changes-approve", "x-www-form-urlencoded", &approve);
    assert!(import.contains("a rollout of one has begun"), "{import}");
    for page in [&review, &secret, &delete, &approve] {
        assert!(page.contains("reverts the whole rollout"), "{page}");
    }
    assert_eq!(forms.value("shop/timeout").await, Some(30.into()));

    let confirm = |review: &str| {
        forms.post(
            "save",
            &format!("{form}&reverts={}", hidden_field(review, "reverts")),
        )
    };
    client.rollouts().revert("shop/", "").await.unwrap();
    let next = rollout("shop/timeout", 90);
    client.rollouts().start(next).await.unwrap();
    let review = confirm(&review);
    assert_eq!(forms.value("shop/timeout").await, Some(30.into()));
    confirm(&review);
    assert_eq!(forms.value("shop/timeout").await, Some(45.into()));
}
