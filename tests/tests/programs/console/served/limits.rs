//! What a visitor without a session can take.

use std::io::{Read as _, Write as _};

use super::{Company, http, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_without_a_session_are_limited_in_size_and_rate() {
    let company = Company::start().await;
    let console = company.serve(0, &[]);
    let page = console.send("GET /overview", &["Cookie: __Host-holdfast="], "");
    assert_eq!((page.status(), page.header("connection")), (403, "close"));
    assert!(
        page.header("content-security-policy")
            .starts_with("default-src 'none'")
    );
    let misdirected = http::exchange(console.tls(), "GET /", &["Host: other.test"], "");
    assert_eq!(misdirected.unwrap().status(), 421);
    let large = format!("Cookie: {}", "a".repeat(32 * 1024));
    assert_eq!(console.send("GET /", &[&large], "").status(), 431);

    // The answer does not wait for a body.
    let (mut stream, mut answer) = (console.tls(), String::new());
    let head = format!(
        "POST /parameters-dry-run HTTP/1.1\r\nHost: console.test:{}\r\nOrigin: {}\r\nContent-Length: 1000000\r\n\r\n",
        console.port,
        console.url()
    );
    stream.write_all(head.as_bytes()).unwrap();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 403"), "{answer}");

    let status = || console.send("GET /", &[], "").status();
    until("the limit", || {
        (0..20).for_each(|_| drop(console.connect()));
        (status() == 429).then_some(())
    });
    until("the end of the limit", || {
        // Faster polls would themselves exceed the rate.
        std::thread::sleep(std::time::Duration::from_millis(500));
        (status() == 200).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn silent_connections_are_limited_in_number_and_time() {
    let company = Company::start().await;
    let console = company.serve(0, &[]);
    let mut idle = console.tls();
    idle.conn.complete_io(&mut idle.sock).unwrap();
    let mut silent = Vec::from_iter((1..128).map(|_| console.connect()));
    let mut refused = console.tls();
    assert!(refused.conn.complete_io(&mut refused.sock).is_err());
    for connection in &mut silent {
        assert_eq!(connection.read(&mut [0]).unwrap(), 0);
    }
    assert_eq!(console.send("GET /", &[], "").status(), 200);
    idle.sock.read_to_end(&mut Vec::new()).unwrap();
}
