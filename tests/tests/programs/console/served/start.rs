//! A mistake in the setup ends the start with its cause.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    process::Command,
};

use holdfast_tests::harness::{cluster::succeed, program::run};

use super::{Company, provider::Provider, until};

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
    a_remote_provider_is_asked_through_the_proxy(&company).await;
}

async fn a_remote_provider_is_asked_through_the_proxy(company: &Company) {
    let remote = ("127.0.0.1:$PROVIDER", "login.corp.test");
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = company.command(0, &[remote]);
    let unused = format!("http://127.0.0.1:{}", company.ports[1]);
    command
        .env("ALL_PROXY", &unused)
        .env("HTTPS_PROXY", &unused);
    command.env("https_proxy", proxy.local_addr().unwrap().to_string());
    let asked = std::thread::spawn(move || {
        let (stream, _) = proxy.accept().unwrap();
        BufReader::new(stream).lines().next().unwrap().unwrap()
    });
    let console = company.run(0, &mut command);
    until("the request at the proxy", || {
        asked.is_finished().then_some(())
    });
    assert_eq!(
        asked.join().unwrap(),
        "CONNECT login.corp.test:443 HTTP/1.1"
    );
    drop(console);
    fails(company, remote, 1, &["https_proxy is not an HTTP proxy"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs oidc-provider"]
async fn a_provider_that_does_not_fit_the_settings_is_explained() {
    let company = Company::start().await;
    let provider = Provider::start(&company).await;
    for (change, words) in [
        (("$PROVIDER", "$PROVIDER/"), "calls itself"),
        (("$PROVIDER", "$PROVIDER/tenant"), "Check `issuer`"),
        (("ca_file", "#"), "`ca_file`"),
    ] {
        fails(&company, change, 1, &[words]).await;
    }

    // OpenSSL marks a self-signed certificate as a CA.
    drop(provider);
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout provider.pem -out provider.pem \
                   -subj /CN=Login -addext subjectAltName=IP:127.0.0.1";
    let mut openssl = Command::new("openssl");
    succeed(
        openssl
            .args(request.split(' '))
            .current_dir(company.file("")),
    )
    .unwrap();
    let _provider = Provider::with_own_certificate(&company);
    let console = company.serve(0, &[("ca.pem", "provider.pem")]);
    assert_eq!(console.send("GET /sign-in", &[], "").status(), 303);
}
