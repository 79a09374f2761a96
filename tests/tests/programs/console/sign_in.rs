//! Other users of the machine and other web sites have no access.

use std::{fs, net::TcpStream, os::unix::fs::PermissionsExt as _};

use holdfast_tests::harness::{Cluster, program::kvctl};
use rustix::process::Signal;

use super::{Console, TIMEOUT, http, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_first_holder_of_the_token_has_access() {
    let cluster = Cluster::of(1).await.unwrap();
    let console = Console::start(&cluster.context_file());
    let address = &console.address;
    let send = |request: &str, headers: &[&str], body: &str| {
        http::send(address, request, headers, body).unwrap()
    };
    let (host, origin): (&str, &str) = (
        &format!("Host: {address}"),
        &format!("Origin: http://{address}"),
    );
    let file = console.sign_in_file();
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );

    let token = format!("token={}", console.token);
    for wrong in ["", "token=", &token[..token.len() - 1]] {
        assert_eq!(send("POST /", &[host], wrong).status(), 403);
    }
    let signed_in = send("POST /", &[host], &token);
    assert_eq!(
        send("POST /", &[host], &token).status(),
        403,
        "the token works once"
    );
    until("the removal of the sign-in file", || {
        (!file.exists()).then_some(())
    });
    let attributes: Vec<&str> = signed_in.header("set-cookie").split("; ").collect();
    assert_eq!(attributes[2..], ["HttpOnly", "SameSite=Strict"]);
    let cookie: &str = &format!("Cookie: other=ä; {}", attributes[0]);
    // Servers on other ports would receive a cookie whose path they can learn.
    let base = attributes[1].strip_prefix("Path=").unwrap();
    assert!(base.len() > 32 && !send("GET /", &[host], "").body.contains(base));

    let (read, write) = (
        format!("GET {base}overview"),
        format!("POST {base}parameters-save"),
    );
    let form = "key=a&type=text&value=1&revision=0";
    for (request, headers, status) in [
        (&read, &[host][..], 403),
        (&read, &[host, "Cookie: holdfast=0"], 403),
        (&read, &["Host: rebound.example", cookie], 421),
        (&read, &[host, cookie, "Sec-Fetch-Site: same-site"], 403),
        (&write, &[host, origin], 403),
        (&write, &[host, cookie], 403),
        (&write, &[host, cookie, "Origin: null"], 403),
        (&write, &[host, cookie, "Origin: http://127.0.0.1:1"], 403),
        (
            &format!("GET {base}parameters-save?{form}"),
            &[host, cookie],
            404,
        ),
        (
            &format!("GET {base}parameters-key?key=a&before=x"),
            &[host, cookie],
            400,
        ),
    ] {
        assert_eq!(
            send(request, headers, form).status(),
            status,
            "{request} {headers:?}"
        );
    }
    assert!(
        cluster
            .client()
            .await
            .unwrap()
            .get("a")
            .await
            .unwrap()
            .is_none()
    );
    assert_eq!(send(&write, &[host, cookie, origin], form).status(), 303);
    let page = send(&read, &[host, cookie], "");
    assert_eq!(
        (page.status(), page.header("cache-control")),
        (200, "no-store")
    );
    assert!(
        page.header("content-security-policy")
            .starts_with("default-src 'none'; script-src 'self';")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_ends_with_the_command() {
    let cluster = Cluster::of(1).await.unwrap();
    let mut console = Console::start(&cluster.context_file());
    let file = console.sign_in_file();
    let port = console.address.strip_prefix("127.0.0.1:").unwrap();
    kvctl(
        &cluster.context_file(),
        &["console", "--no-browser", "--port", port],
    )
    .await
    .fails(1, &["another port"]);
    let _open_tab = TcpStream::connect(&console.address).unwrap();
    console.process.signal(Signal::INT);
    assert!(console.process.wait(TIMEOUT).unwrap().success());
    assert!(!file.exists());
}
