//! Each person has their own name, rights and session.

use holdfast_client::Key;
use serde_json::json;

use super::{
    Browser, Company, SIGN_IN, Served, cookie,
    provider::{Provider, log_in, response, sign_in},
    sign_out,
};
use crate::console::HTML;

fn navigation(browser: &Browser) -> serde_json::Value {
    browser.evaluate("[...document.querySelectorAll('nav a')].map(one => one.innerText).join(' ')")
}

/// The number of revoked certificates.
async fn revoked(company: &Company, name: &str) -> usize {
    let listed = company
        .admin
        .json(&format!("identity certificates {name}"))
        .await;
    let all = listed["certificates"].as_array().unwrap().iter();
    all.filter(|one| !one["revoked_at"].is_null()).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium and oidc-provider"]
async fn two_people_at_once_have_their_own_rights_and_names() {
    let company = Company::start().await;
    let mut provider = Provider::start(&company).await;
    let console = company.serve(0, &[]);
    let client = company.cluster.client().await.unwrap();
    let key = "escrow/pc-17/disk/7F3A-11";
    client.secrets().put(key, "the recovery key").await.unwrap();
    let (ann, bob) = (Browser::start(), Browser::start());
    ann.open(&console.url());
    ann.check_layout("served-entrance");
    sign_in(&ann, &console, "ann");
    sign_in(&bob, &console, "bob");

    ann.expect(".identity", "client/sso.ann_example.com");
    ann.wait("location.pathname == '/escrow'");
    assert_eq!(navigation(&ann), "Escrow");
    ann.check_layout("served-help-desk");
    bob.expect("h1", "Overview");
    bob.expect(".identity", "client/sso.bob");
    bob.check_layout("served-overview");

    let origin: &str = &format!("Origin: {}", console.url());
    let post = |browser: &Browser, page: &str, form: &str| {
        console.send(&format!("POST /{page}"), &[&cookie(browser), origin], form)
    };
    let (reveal, write) = (
        format!("key={key}&reason=ticket-4711&script=yes"),
        "key=shop/mode&type=text&value=open&revision=0",
    );
    assert_eq!(post(&bob, "secrets-reveal", &reveal).status(), 422);
    assert_eq!(
        post(&ann, "secrets-reveal", &reveal).body,
        "the recovery key"
    );
    assert_eq!(post(&ann, "parameters-save", write).status(), 422);
    let saved = post(&bob, "parameters-save", write);
    assert_eq!(saved.status(), 303);
    let entry = client.get("shop/mode").await.unwrap().unwrap();
    assert_eq!(entry.entry.author, "client/sso.bob");
    let report = company
        .admin
        .ok("audit report --identity sso.ann_example.com --action reveal");
    assert!(report.await.contains("ticket-4711"));

    let change = vec![(Key::new("shop/mode").unwrap(), Some("closed".into()))];
    let proposed = client.changes().propose("shop/", change, "").await.unwrap();
    bob.follow("Changes");
    bob.follow(proposed.to_string().trim_start_matches("changes/"));
    bob.follow("Approve");
    bob.expect("[role=status]", "Applied at");
    let shown = company.admin.ok("history shop/mode").await;
    assert!(shown.contains("approved by client/sso.bob"), "{shown}");

    // Someone with the same rights gets neither Bob's result nor his import.
    provider.set_account("cy", "cy", &["Operations"]);
    sign_in(&ann, &console, "cy");
    ann.expect(".identity", "client/sso.cy");
    let result = format!("GET /{}", saved.header("location"));
    let has_result = |browser| {
        let page = console.send(&result, &[&cookie(browser)], "");
        page.body.contains("message good")
    };
    assert!(!has_result(&ann) && has_result(&bob));
    let dry_run = |name: &str, file| {
        let request = format!("POST /parameters-dry-run?prefix=new/&format=env&name={name}");
        let kind = "Content-Type: application/octet-stream";
        console
            .send(&request, &[&cookie(&bob), origin, kind], file)
            .body
    };
    let page = dry_run("a.env", "A=1");
    let plan = page.split("name=\"plan\" value=\"").nth(1).unwrap();
    let plan = format!("plan={}", plan.split('"').next().unwrap());
    assert_eq!(post(&ann, "parameters-import", &plan).status(), 422);
    assert_eq!(post(&bob, "parameters-import", &plan).status(), 303);

    // The name of an uploaded file is not a path on the console's machine.
    let local = company.file("local.env");
    std::fs::write(&local, "LOCAL=of-the-host").unwrap();
    assert!(!dry_run(local.to_str().unwrap(), "").contains("of-the-host"));

    // Other sites may link to a page, and nothing else.
    let (session, other): (&str, _) = (&cookie(&bob), "Sec-Fetch-Site: cross-site");
    let link = [session, other, "Sec-Fetch-Dest: document"];
    for (request, headers, status) in [
        ("GET /overview", &link[..], 200),
        ("GET /escrow-download?format=csv", &link, 403),
        (
            "GET /overview",
            &[session, other, "Sec-Fetch-Dest: image"],
            403,
        ),
        ("POST /sign-out", &link, 403),
        (
            "POST /sign-out",
            &[session, "Origin: https://console.test"],
            403,
        ),
        ("POST /parameters-save", &[session], 403),
        ("GET /overview", &[session], 200),
    ] {
        let response = console.send(request, headers, "");
        assert_eq!(response.status(), status, "{request} {headers:?}");
    }

    company
        .admin
        .ok("identity revoke sso.bob --certificate all --yes")
        .await;
    bob.open("parameters");
    bob.expect("[role=alert]", "revoked your session");
    ann.open("parameters");
    ann.expect("td", "shop/");

    every_page_tells_a_revoked_person(&company, &console, &ann).await;
}

/// The browser must be signed in as Cy.
async fn every_page_tells_a_revoked_person(company: &Company, console: &Served, browser: &Browser) {
    const REMOVED: &str = "Your access was removed";
    browser.open("overview");
    company.admin.ok("identity revoke sso.cy --yes").await;
    browser.expect("[role=alert]", REMOVED);
    let session = cookie(browser);
    for page in ["", "overview", "apps", "parameters-new", "escrow", "access"] {
        let response = console.send(&format!("GET /{page}"), &[&session], "");
        assert_eq!(response.status(), 403, "{page}");
        assert!(response.body.contains(REMOVED), "{page}");
    }
    browser.follow(SIGN_IN);
    browser.expect("h2", REMOVED);
    browser.expect("[role=alert]", "cannot sign in");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium and oidc-provider"]
async fn rights_follow_the_groups_and_end_with_the_session() {
    let company = Company::start().await;
    let mut provider = Provider::start(&company).await;
    let console = company.serve(0, &[]);
    let brief = company.serve(1, &[("token_file", "session = '8s'\ntoken_file")]);
    let browser = Browser::start();
    let status = |cookie: &str| console.send("GET /overview", &[cookie], "").status();

    // A link leads to its page after the sign-in.
    browser.open(&format!("{}/parameters?prefix=shop/", console.url()));
    browser.follow(SIGN_IN);
    log_in(&browser, "bob");
    browser.wait("location.search == '?prefix=shop/'");
    let first = cookie(&browser);
    assert_eq!(status(&first), 200);
    assert_eq!(revoked(&company, "sso.bob").await, 0);

    browser.follow("Sign out");
    browser.wait("location.search.includes('id_token_hint=ey')");
    assert_eq!(status(&first), 403);
    assert_eq!(revoked(&company, "sso.bob").await, 1);
    browser.follow("Yes, sign me out");
    browser.follow(SIGN_IN);
    log_in(&browser, "bob");
    let earlier = cookie(&browser);

    // A sign-in at any console replaces the roles of all the person's sessions. The first name stays.
    let may_write = || async {
        company
            .admin
            .run("can sso.bob write shop/mode")
            .await
            .stdout
    };
    assert!(may_write().await.contains("operator"));
    provider.set_account("bob", "Robert", &["Shop"]);
    sign_in(&browser, &brief, "bob");
    browser.expect(".identity", "client/sso.bob");
    assert!(!navigation(&browser).to_string().contains("Escrow"));
    assert!(!may_write().await.contains("operator"));

    // The live page notices the end of its session.
    browser.expect("[role=alert]", "Your session has ended");
    browser.expect("[role=alert] a[href='/sign-in?page=overview']", SIGN_IN);
    browser.expect("[role=alert] button", "Sign out");
    browser.open("overview");
    browser.expect("h2", "You are not signed in");
    sign_out::without_a_session_ends_that_of_the_provider(&browser);
    sign_out::that_misses_the_provider_demands_a_password(&provider, &console, &browser);

    // The refusal lists the groups as text, and shortens a long list.
    let long = "x".repeat(5_000);
    let mut groups = vec!["/Operations", HTML, &long];
    groups.resize(200, "Staff");
    provider.set_account("bob", "bob", &groups);
    sign_in(&browser, &console, "bob");
    browser.expect("h2", "You have no role");
    browser.expect("[role=alert]", r#"Your groups are: "/Operations", "#);
    browser.expect("[role=alert]", "<img id=injected");
    browser.expect("[role=alert]", r#""Staff" and 170 more"#);
    assert!(console.log().contains("/Operations"));
    assert!(!console.log().contains(&long));
    browser.check_layout("served-no-role");
    browser.expect("[role=alert] a", SIGN_IN);
    browser.expect("[role=alert] button", "Sign out");
    assert_eq!(status(&earlier), 403);
    assert!(!company.admin.ok("grant list").await.contains("sso.bob"));

    refused_userinfo_ends_the_sessions_and_keeps_the_advice(
        &company, &provider, &console, &browser,
    )
    .await;

    // A new employee gets the name of an earlier one.
    provider.set_account("new", "bob", &["Operations"]);
    sign_in(&browser, &console, "new");
    browser.expect("[role=alert]", "another account");
    assert!(!company.admin.ok("grant list").await.contains("sso.bob"));

    provider.set_account("odd", HTML, &[]);
    provider.set_faults(json!({ "claims": { HTML: 1 }, "userinfo": { "preferred_username": "" } }));
    sign_in(&browser, &console, "odd");
    browser.expect("[role=alert]", HTML);
    assert!(company.admin.finding("client-refused").await.is_none());
}

/// The browser must be signed in at the provider as Bob.
async fn refused_userinfo_ends_the_sessions_and_keeps_the_advice(
    company: &Company,
    provider: &Provider,
    console: &Served,
    browser: &Browser,
) {
    let sign_in_with = |userinfo_status: u16, claims: serde_json::Value| {
        let mut faults = response("/me", userinfo_status, json!(""));
        faults["claims"] = claims;
        provider.set_faults(faults);
        browser.open(&format!("{}/sign-in", console.url()));
    };
    let status = |cookie: &str| console.send("GET /parameters", &[cookie], "").status();
    for (refusal, claims, advice) in [
        (
            401,
            json!({ "preferred_username": "bob" }),
            "no claim groups",
        ),
        (403, json!({ "upn": "bob" }), "name_claim"),
    ] {
        // As with AD FS, a single group is a text.
        sign_in_with(
            refusal,
            json!({ "preferred_username": "bob", "groups": "Shop" }),
        );
        browser.expect(".identity", "client/sso.bob");
        let session = cookie(browser);
        // The next sign-ins come as if from another browser.
        browser.delete_cookie("__Host-holdfast");

        // An outage says nothing about the groups.
        sign_in_with(503, claims.clone());
        browser.expect("h2", "provider does not respond");
        assert_eq!(status(&session), 200);

        sign_in_with(refusal, claims);
        browser.expect("[role=alert]", advice);
        browser.expect(
            "[role=alert]",
            &format!("userinfo endpoint answers {refusal}"),
        );
        assert_eq!(status(&session), 403);
        assert!(!company.admin.ok("grant list").await.contains("sso.bob"));
    }
    provider.set_faults(json!({}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium and oidc-provider"]
async fn a_ninth_session_ends_the_oldest_and_a_stop_ends_all() {
    let company = Company::start().await;
    let _provider = Provider::start(&company).await;
    let mut console = company.serve(0, &[]);
    let browser = Browser::start();
    sign_in(&browser, &console, "ann");
    let mut cookies = vec![cookie(&browser)];
    for _ in 0..8 {
        browser.delete_cookie("__Host-holdfast");
        browser.open("/sign-in");
        browser.expect(".identity", "sso.ann");
        cookies.push(cookie(&browser));
    }
    let status = |cookie: &str| console.send("GET /escrow", &[cookie], "").status();
    assert_eq!([status(&cookies[0]), status(&cookies[1])], [403, 200]);

    console.process.signal(rustix::process::Signal::TERM);
    assert!(
        console
            .process
            .wait(crate::console::TIMEOUT)
            .unwrap()
            .success()
    );
    assert_eq!(revoked(&company, "sso.ann_example.com").await, 9);
}
