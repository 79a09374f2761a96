//! Only a token that the provider has made for this sign-in is accepted.

use std::fs;

use serde_json::json;

use super::{
    Browser, CLIENT_SECRET, Company,
    provider::{Provider, response, sign_in},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Chromium and oidc-provider"]
async fn wrong_tokens_are_refused_and_new_signing_keys_work() {
    let company = Company::start().await;
    let provider = Provider::start(&company).await;
    let console = company.serve(0, &[]);
    let browser = Browser::start();
    provider.set_faults(json!({ "claims": { "iss": "https://other.test" } }));
    sign_in(&browser, &console, "bob");
    browser.expect("[role=alert]", "another issuer");
    for (faults, cause) in [
        (json!({ "claims": { "aud": "other" } }), "another audience"),
        (
            json!({ "claims": { "aud": ["other", "holdfast"] } }),
            "another audience",
        ),
        (json!({ "claims": { "azp": "other" } }), "another audience"),
        (json!({ "claims": { "nonce": "other" } }), "nonce"),
        (json!({ "claims": { "nonce": null } }), "nonce"),
        (json!({ "claims": { "exp": 1_000_000 } }), "clocks"),
        (json!({ "claims": { "exp": null } }), "lacks exp"),
        (
            json!({ "signature": "foreign" }),
            "none of the provider's keys",
        ),
        (json!({ "signature": "secret" }), "public key"),
        (json!({ "signature": "none" }), "public key"),
        (json!({ "userinfo": { "sub": "ann" } }), "someone else"),
        (response("/jwks", 200, json!({ "keys": [] })), "signing key"),
        (
            response("/token", 400, json!({ "error": "invalid_scope" })),
            "provider.scopes",
        ),
        (response("/jwks", 200, json!({})), "signing key"),
    ] {
        provider.set_faults(faults);
        browser.open("/sign-in");
        browser.expect("[role=alert]", cause);
    }
    // The browser still has the cookie of its attempt, and the code has been used.
    provider.set_faults(json!({}));
    let returned = browser.evaluate("location.href");
    let returned = returned.as_str().unwrap();
    browser.open(&returned.replace("state=", "state=x"));
    browser.expect("[role=alert]", "another tab or browser");
    browser.open(&returned.replace("code=", "error=access_denied&x="));
    browser.expect("[role=alert]", "access_denied");
    browser.open(&returned.replace("code=", "error=invalid_scope&x="));
    browser.expect("[role=alert]", "provider.scopes");
    browser.open(returned);
    browser.expect("[role=alert]", "no longer accepts");
    assert!(!company.admin.ok("identity list").await.contains("sso."));

    fs::write(company.file("client-secret"), "outdated").unwrap();
    browser.open("/sign-in");
    browser.expect("[role=alert]", "client_secret_file");
    fs::write(company.file("client-secret"), CLIENT_SECRET).unwrap();

    // Signing a token again does not make it wrong, and its own claims come first.
    provider.set_faults(json!({ "claims": { "groups": ["Help Desk"] } }));
    browser.open("/sign-in");
    browser.wait("location.pathname == '/escrow'");

    // A claim that is null does not hide that of userinfo.
    provider.set_faults(json!({ "claims": { "preferred_username": "bob", "groups": null } }));
    browser.open("/sign-in");
    browser.expect("h1", "Overview");

    drop(provider);
    let _provider = Provider::start(&company).await;
    sign_in(&browser, &console, "bob");
    browser.expect("h1", "Overview");

    let (log, session) = (console.log(), browser.cookie("__Host-holdfast"));
    let code = returned.split(['=', '&']).nth(1).unwrap();
    for secret in ["eyJ", "hfe1-", CLIENT_SECRET, code, &session[16..]] {
        assert!(!log.contains(secret), "{log}");
    }
    assert!(
        log.contains("sso.bob has signed in from 127.0.0.1"),
        "{log}"
    );
}
