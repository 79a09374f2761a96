//! A reveal needs groups that the provider has confirmed within five minutes.

use std::time::Duration;

use holdfast_tests::harness::clock::Clock;
use serde_json::json;

use super::{
    Browser, Company, SIGN_IN, Served, cookie, http,
    provider::{DISCOVERY, Provider, log_in, response, sign_in},
};

/// Ann at the page of a recovery key, and a console whose clock the test advances.
struct Desk {
    browser: Browser,
    console: Served,
    clock: Clock,
    provider: Provider,
    company: Company,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium, oidc-provider and libfaketime"]
async fn a_reveal_needs_recently_confirmed_groups() {
    let mut desk = Desk::start().await;
    a_confirmation_keeps_the_reason_and_reveals_nothing(&mut desk).await;
    only_a_real_outage_lets_the_groups_of_the_session_count(&mut desk);

    // The session has lasted 15 of its 14 minutes, although it was confirmed after 5 and after 10.
    desk.let_five_minutes_pass();
    desk.browser.open(PAGE);
    desk.browser
        .expect("[role=alert]", "Your session has ended");
    desk.browser.follow(SIGN_IN);

    an_unconfirmed_person_must_sign_in_again(&mut desk);
    a_removed_group_reveals_nothing(&mut desk).await;
}

async fn a_confirmation_keeps_the_reason_and_reveals_nothing(desk: &mut Desk) {
    desk.clock.advance(Duration::from_secs(290)).unwrap();
    assert_eq!(desk.post("secrets-reveal").body, SECRET);
    desk.clock.advance(Duration::from_secs(11)).unwrap();
    for page in ["secrets-reveal", "escrow-reveal", "apps-reveal"] {
        assert_eq!(desk.post(page).status(), UNCONFIRMED, "{page}");
    }
    let session = cookie(&desk.browser);
    let review = "GET /apps-rollback?name=shop&to=1";
    let review = desk.console.send(review, &[&session], "");
    assert!(review.header("location").starts_with("/sign-in-confirm"));
    desk.ask_to_reveal();
    desk.expect_form_with_reason();
    desk.browser.check_layout("served-confirmed");
    let report = "audit report --identity sso.ann_example.com --action reveal";
    assert!(!desk.company.admin.ok(report).await.contains(REASON));
    desk.browser.click("Reveal");
    desk.browser.expect("#secret span", SECRET);
    desk.browser.click("Hide");
    assert!(desk.company.admin.ok(report).await.contains(REASON));
    let records = desk.company.admin.ok("audit report").await;
    assert!(!records.contains("denied"), "{records}");
}

fn only_a_real_outage_lets_the_groups_of_the_session_count(desk: &mut Desk) {
    desk.let_five_minutes_pass();
    for (faults, status) in [
        (response(DISCOVERY, 503, json!("")), 200),
        (response("/auth", 500, json!("")), 200),
        (response(DISCOVERY, 429, json!("")), UNCONFIRMED),
        (json!({}), UNCONFIRMED),
    ] {
        desk.provider.set_faults(faults.clone());
        assert_eq!(desk.post("secrets-reveal").status(), status, "{faults}");
    }

    // The browser reports an outage that the console does not see.
    let session = cookie(&desk.browser);
    let sent = desk.console.send("GET /sign-in-confirm", &[&session], "");
    let mut fields = sent.header("location").split('&');
    assert!(fields.clone().any(|field| field == "prompt=none"));
    let state = fields.find(|field| field.starts_with("state=")).unwrap();
    let back = format!("GET /signed-in?{state}&error=temporarily_unavailable");
    assert_eq!(desk.console.send(&back, &[&session], "").status(), 503);
    assert_eq!(desk.post("secrets-reveal").status(), UNCONFIRMED);

    // An outage that shows only on the way does not send the person there again.
    desk.provider.set_faults(response("/token", 503, json!("")));
    desk.ask_to_reveal();
    desk.expect_form_with_reason();
    assert_eq!(desk.post("secrets-reveal").body, SECRET);
    desk.provider.set_faults(json!({}));
}

fn an_unconfirmed_person_must_sign_in_again(desk: &mut Desk) {
    let other = json!({ "sub": "cy", "preferred_username": "cy", "groups": ["Help Desk"] });
    desk.provider.set_faults(json!({ "claims": other }));
    desk.expect_refusal("another account");
    desk.provider.set_faults(json!({}));
    desk.browser.follow(SIGN_IN);
    desk.expect_form_with_reason();

    let provider_session = json!({ "name": "_session", "domain": "127.0.0.1" });
    let command = json!({ "cmd": "Network.deleteCookies", "params": provider_session });
    desk.browser.post("/goog/cdp/execute", command);
    desk.expect_refusal("sign in there again");
    desk.browser.follow(SIGN_IN);
    log_in(&desk.browser, "ann");
    desk.expect_form_with_reason();
}

async fn a_removed_group_reveals_nothing(desk: &mut Desk) {
    desk.provider.set_account("ann", "ann", &["Shop"]);
    desk.let_five_minutes_pass();
    desk.ask_to_reveal();
    assert_eq!(desk.post("secrets-reveal").status(), 422);
    let grants = desk.company.admin.ok("grant list").await;
    assert!(!grants.contains("helpdesk"), "{grants}");

    // A sign-in in another browser gives the role back, also to this session, which does not know of it.
    let session = cookie(&desk.browser);
    desk.provider
        .set_account("ann", "ann", &["Shop", "Help Desk"]);
    desk.browser.delete_cookie("__Host-holdfast");
    desk.browser.open(&format!("/sign-in?page={PAGE}"));
    desk.expect_form_with_reason();
    desk.provider.set_account("ann", "ann", &["Shop"]);
    desk.let_five_minutes_pass();
    let (name, value) = session
        .trim_start_matches("Cookie: ")
        .split_once('=')
        .unwrap();
    let earlier = json!({ "name": name, "value": value, "secure": true });
    desk.browser.post("/cookie", json!({ "cookie": earlier }));
    desk.ask_to_reveal();
    assert_eq!(desk.post("secrets-reveal").status(), 422);

    desk.provider.set_account("ann", "ann", &["Help Desk"]);
    desk.browser.open(&format!("/sign-in?page={PAGE}"));
    desk.provider.set_account("ann", "ann", &[]);
    desk.expect_refusal("empty list of groups");
}

impl Desk {
    async fn start() -> Self {
        let company = Company::start().await;
        let provider = Provider::start(&company).await;
        let client = company.cluster.client().await.unwrap();
        client.secrets().put(KEY, SECRET).await.unwrap();
        let clock = Clock::new(&company.file("clock")).unwrap();
        let mut command = company.command(0, &[("token_file", "session = '14m'\ntoken_file")]);
        let console = company.run(0, command.envs(clock.environment.clone()));
        let browser = Browser::start();
        sign_in(&browser, &console, "ann");
        browser.open(PAGE);
        Self {
            browser,
            console,
            clock,
            provider,
            company,
        }
    }

    /// And a second, because the clock does not stand quite still.
    fn let_five_minutes_pass(&mut self) {
        self.clock.advance(Duration::from_secs(301)).unwrap();
    }

    /// Waits until the browser is back from the provider.
    fn ask_to_reveal(&self) {
        self.browser.fill("reason", REASON);
        self.browser.follow("Reveal");
    }

    #[track_caller]
    fn expect_form_with_reason(&self) {
        self.browser.expect("[role=status]", "Select Reveal again");
        let reason = "document.querySelector('[name=reason]').value";
        assert_eq!(self.browser.evaluate(reason), REASON);
        assert!(!self.browser.contains(SECRET));
    }

    /// The next reveal ends the session with this message.
    #[track_caller]
    fn expect_refusal(&mut self, message: &str) {
        self.let_five_minutes_pass();
        self.ask_to_reveal();
        self.browser.expect("[role=alert]", message);
        assert_eq!(self.post("secrets-reveal").status(), 403);
    }

    /// Asks for the secret in the browser's session, without the script.
    fn post(&self, page: &str) -> http::Response {
        let origin = format!("Origin: {}", self.console.url());
        let form = format!("key={KEY}&reason=direct&script=yes");
        let headers = [&cookie(&self.browser)[..], &origin];
        self.console.send(&format!("POST /{page}"), &headers, &form)
    }
}

const KEY: &str = "escrow/pc-17/disk/7F3A-11";
const PAGE: &str = "escrow?search=pc-17";
const SECRET: &str = "sesame";
const REASON: &str = "ticket 4711";
const UNCONFIRMED: u16 = 428;
