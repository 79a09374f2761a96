//! A mistake in the setup ends the start with its cause.

use std::fs;

use holdfast_tests::harness::program::run;

use super::{Company, provider::Provider};

async fn fails(company: &Company, change: (&str, &str), code: i32, words: &[&str]) {
    run(&mut company.command(0, &[change]).into())
        .await
        .fails(code, words);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistakes_in_the_settings_are_explained() {
    let company = Company::start().await;
    let token = company.admin.token("--role helpdesk").await;
    fs::write(company.file("other-token"), token).unwrap();
    let taken = format!("listen = '{}' #", company.cluster.address(0));
    for (change, code, words) in [
        (
            ("client_id", "clientid"),
            2,
            &["console-0.toml: line 9", "client_id"][..],
        ),
        (("\"token\"", "'none'"), 1, &["token_file", "none"]),
        (
            ("\"token\"", "'other-token'"),
            1,
            &["token_file", "--sign-in"],
        ),
        (
            ("[\"shop\"]", "['shpo']"),
            2,
            &["[groups] has the role shpo"],
        ),
        (("\"client-secret\"", "'none'"), 2, &["client_secret_file"]),
        (("ca.pem", "token"), 2, &["ca_file", "PEM"]),
        (("listen =", &taken), 1, &["could not listen", "`listen`"]),
        (("console.test", "other.test"), 1, &["is for console.test"]),
        (
            ("= \"console\"", "= 'web'"),
            1,
            &["read,reveal:certificates/web/"],
        ),
    ] {
        fails(&company, change, code, words).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs oidc-provider"]
async fn a_provider_that_does_not_fit_the_settings_is_explained() {
    let company = Company::start().await;
    let _provider = Provider::start(&company).await;
    for (change, words) in [
        (("$PROVIDER", "$PROVIDER/"), "calls itself"),
        (("$PROVIDER", "$PROVIDER/tenant"), "Check `issuer`"),
        (("ca_file", "#"), "`ca_file`"),
    ] {
        fails(&company, change, 1, &[words]).await;
    }
}
