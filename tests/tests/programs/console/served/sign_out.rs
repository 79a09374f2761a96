//! After a sign-out, the next person at that browser is not the previous one. These are scenes of a test in `people`.

use serde_json::json;

use super::{
    Browser, SIGN_IN, Served,
    provider::{DISCOVERY, Provider, log_in, response},
};

/// The browser must show that its session has ended, and be signed in at the provider.
pub(super) fn without_a_session_ends_that_of_the_provider(browser: &Browser) {
    browser.follow("Sign out");
    browser.wait("location.pathname == '/session/end'");
    browser.follow("Yes, sign me out");
    browser.follow(SIGN_IN);
    browser.wait("document.querySelector('[name=login]') != null");
}

/// The browser must be at the provider's login page.
pub(super) fn that_misses_the_provider_demands_a_password(
    provider: &Provider,
    console: &Served,
    browser: &Browser,
) {
    let sign_in = format!("{}/sign-in", console.url());
    let without_logout = |claims| {
        let metadata = json!({ "end_session_endpoint": null });
        provider.set_faults(json!({ "metadata": metadata, "claims": claims }));
    };
    without_logout(json!(null));
    log_in(browser, "bob");
    browser.follow("Sign out");
    browser.expect("a", SIGN_IN);
    let marker = format!("Cookie: {}", browser.cookie("__Host-holdfast-signed-out"));
    let sent = console.send("GET /sign-in", &[&marker], "");
    assert!(sent.header("location").ends_with("&max_age=0"));

    // These providers have ignored `max_age`, or may have.
    for (auth_time, cause) in [
        (json!(1_000_000), "still uses an earlier sign-in"),
        (json!(null), "auth_time"),
    ] {
        without_logout(json!({ "auth_time": auth_time }));
        browser.open(&sign_in);
        log_in(browser, "bob");
        browser.expect("[role=alert]", cause);
    }

    // Only the first sign-in needs the password.
    provider.set_faults(json!({}));
    browser.open(&sign_in);
    log_in(browser, "bob");
    browser.expect(".identity", "client/sso.bob");
    browser.open(&sign_in);
    browser.expect(".identity", "client/sso.bob");

    // The provider is down during the sign-out.
    browser.delete_cookie("__Host-holdfast");
    provider.set_faults(response(DISCOVERY, 503, json!("")));
    browser.open("parameters");
    browser.follow("Sign out");
    browser.expect("h2", "signed out of the console only");
    provider.set_faults(json!({}));
    browser.follow(SIGN_IN);
    log_in(browser, "bob");
    browser.expect(".identity", "client/sso.bob");
}
