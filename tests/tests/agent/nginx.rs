//! nginx under load while the agent replaces its files, with the settings of the example.

use std::{
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use holdfast_tests::harness::{Agent, Process, http, ports};
use rustix::process::Signal;

use crate::{
    TIMEOUT,
    certificates::{self, Issued},
    examples, one_node, put, until,
};

const REPLACEMENTS: u64 = 60;

/// Sends requests continuously. None may fail or mix two revisions.
fn load(
    address: String,
    stop: Arc<AtomicBool>,
    answers: Arc<AtomicU64>,
) -> tokio::task::JoinHandle<()> {
    tokio::spawn(async move {
        while !stop.load(Ordering::Relaxed) {
            let page = http::page(&address, "/hello").await.expect("an answer");
            assert!(page.starts_with("HTTP/1.1 200"), "{page}");
            let body = page.split("\r\n\r\n").nth(1).unwrap_or_default();
            let (first, second) = body.trim().split_once(' ').expect("two numbers");
            assert_eq!(first, second, "half of a revision");
            answers.fetch_add(1, Ordering::Relaxed);
        }
    })
}

/// Stopped with SIGTERM when dropped, because SIGKILL would leave its workers.
pub(crate) struct Nginx(Process);

impl Drop for Nginx {
    fn drop(&mut self) {
        self.0.signal(Signal::TERM);
        // If it does not end, `Process` kills it.
        let _ = self.0.wait(TIMEOUT);
    }
}

/// Runs nginx with these settings for `http`.
pub(crate) fn start_nginx(agent: &Agent, http: &str) -> Nginx {
    let main = format!(
        "daemon off;\npid {0}/nginx.pid;\nerror_log {0}/nginx-error.log;\nevents {{}}\nhttp {{\n\
         access_log off;\n{http}\n}}\n",
        agent.join("").display()
    );
    agent.write("main.conf", &main.replace("//", "/")).unwrap();
    let mut command = Command::new("nginx");
    command
        .arg("-p")
        .arg(agent.join(""))
        .arg("-c")
        .arg(agent.join("main.conf"));
    Nginx(Process::spawn(&mut command, &agent.join("nginx.log")).unwrap())
}

/// Writes both numbers in one transaction. The response contains both.
async fn set(client: &holdfast_client::Client, number: u64) {
    let text = number.to_string();
    put(client, &[("web/first", &text), ("web/second", &text)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs nginx"]
async fn replacing_the_files_of_nginx_fails_no_request() {
    let (cluster, client) = one_node().await;
    let [port] = ports::free();
    put(&client, &[("web/port", &port.to_string())]).await;
    set(&client, 0).await;
    let mut agent = examples::nginx(&cluster, |text| {
        let hook =
            "signal = { pid_file = \"/run/nginx.pid\", signal = \"HUP\", program = \"nginx\" }";
        assert!(text.contains(hook));
        let own = "signal = { pid_file = \"@DIR@/nginx.pid\", signal = \"HUP\", program = \"nginx\" }\nbackoff = \"100ms\"";
        text.replace(hook, own)
            .replace("prefixes =", "settle = \"10ms\"\nprefixes =")
    });
    let greeting = "{{ key('web/greeting') | quote }}";
    let template = agent.read("nginx/site.conf.j2");
    assert!(template.contains(greeting));
    let two = "\"{{ key('web/first') }} {{ key('web/second') }}\"";
    agent
        .write("nginx/site.conf.j2", &template.replace(greeting, two))
        .unwrap();

    let check = agent.read("nginx/check.nginx.j2");
    let temporary = format!("{}/check-", agent.join("").display());
    let check = check.replace("/tmp/kvagent-check", &temporary);
    agent.write("nginx/check.nginx.j2", &check).unwrap();

    // Without nginx its pid file is missing: the hook fails and is retried until nginx runs.
    agent.start().unwrap();
    until("a failed hook", || {
        agent.log().matches("a hook failed").count() >= 2
    })
    .await;
    let include = agent.join("kvagent/sets/nginx/current/site.conf");
    let mut nginx = start_nginx(&agent, &format!("include {};", include.display()));
    let address = format!("127.0.0.1:{port}");
    holdfast_tests::harness::wait::until("nginx", TIMEOUT, || async {
        http::page(&address, "/hello").await.ok()
    })
    .await
    .unwrap();
    let record = || agent.read("state/records/nginx.json");
    until("the hook", || record().contains("\"failure\": null")).await;

    let (stop, answers) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
    let loads: Vec<_> = (0..3)
        .map(|_| load(address.clone(), Arc::clone(&stop), Arc::clone(&answers)))
        .collect();
    let site = "kvagent/sets/nginx/current/site.conf";
    for number in 1..=REPLACEMENTS {
        set(&client, number).await;
        let text = format!("\"{number} {number}\"");
        until("the swap", || agent.read(site).contains(&text)).await;
        assert!(
            loads.iter().all(|load| !load.is_finished()),
            "a request failed"
        );
    }
    let served = |number: u64| {
        let address = address.clone();
        async move {
            let page = http::page(&address, "/hello").await.unwrap();
            page.ends_with(&format!("{number} {number}")).then_some(())
        }
    };
    holdfast_tests::harness::wait::until("the last", TIMEOUT, || served(REPLACEMENTS))
        .await
        .unwrap();

    // Neither an invalid value nor an invalid template reaches nginx.
    let next = (REPLACEMENTS + 1).to_string();
    put(
        &client,
        &[
            ("web/port", "x y"),
            ("web/first", &next),
            ("web/second", &next),
        ],
    )
    .await;
    until("the check", || {
        agent.log().contains("the check command rejected it")
    })
    .await;
    let broken = agent.read("nginx/site.conf.j2");
    agent.write("nginx/site.conf.j2", "{% if %}").unwrap();
    put(&client, &[("web/port", &port.to_string())]).await;
    until("the template", || {
        agent.log().contains("site.conf.j2: line 1")
    })
    .await;
    assert!(
        agent
            .read(site)
            .contains(&format!("\"{REPLACEMENTS} {REPLACEMENTS}\""))
    );
    agent.write("nginx/site.conf.j2", &broken).unwrap();
    holdfast_tests::harness::wait::until("it is mended", TIMEOUT, || served(REPLACEMENTS + 1))
        .await
        .unwrap();

    let version = std::fs::read_dir(agent.join("kvagent/sets/nginx/current")).unwrap();
    assert_eq!(version.count(), 2, "the check left something");
    stop.store(true, Ordering::Relaxed);
    for load in loads {
        load.await.unwrap();
    }
    let count = answers.load(Ordering::Relaxed);
    println!("{count} requests, none failed");
    assert!(count > 200, "{count} requests");
    assert!(nginx.0.exited().is_none());
    nginx.0.signal(Signal::QUIT);
    assert!(nginx.0.wait(TIMEOUT).unwrap().success());
}

const CERTIFICATE: &str = r#"
[http]
listen = "LISTEN"
[[certificate]]
name = "web"
folder = "web"
settle = "10ms"
[certificate.hook]
signal = { pid_file = "@DIR@/nginx.pid", signal = "HUP", program = "nginx" }
backoff = "100ms"
longest_backoff = "100ms"
[certificate.probe]
address = "127.0.0.1:PORT"
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs nginx"]
async fn nginx_uses_renewed_certificates() {
    let (cluster, _) = certificates::cluster().await;
    let port = ports::free::<1>()[0].to_string();
    let settings = CERTIFICATE.replace("PORT", &port);
    let (mut agent, listen) = certificates::agent(&cluster, &settings);
    let first = Issued::new(&cluster, "first", "90d").await;
    first.store(&cluster).await;
    agent.start().unwrap();
    until("the files", || {
        first.is_in(&agent, "web/current/fullchain.pem")
    })
    .await;
    let current = agent.join("web/current");
    let current = current.display();
    let server = format!(
        "server {{\nlisten 127.0.0.1:{port} ssl;\nssl_protocols TLSv1.2;\n\
         ssl_certificate {current}/fullchain.pem;\nssl_certificate_key {current}/key.pem;\n}}"
    );
    let _nginx = start_nginx(&agent, &server);
    let uses = |name: &str| {
        let installed = format!("certificate:web: {name}, valid until ");
        [installed, format!("; 127.0.0.1:{port} uses it")]
    };
    for name in ["first", "second", "third"] {
        if name != "first" {
            Issued::new(&cluster, name, "90d")
                .await
                .store(&cluster)
                .await;
        }
        let [installed, used] = uses(name);
        certificates::page(&listen, "/healthz", &[&installed, &used]).await;
    }
    assert!(!agent.log().contains("restored"), "{}", agent.log());
}

const CLIENTS: &str = r#"
[[certificate]]
name = "web"
folder = "web"
[[certificate]]
name = "service-ca"
trust = true
folder = "ca"
settle = "10ms"
[certificate.hook]
signal = { pid_file = "@DIR@/nginx.pid", signal = "HUP", program = "nginx" }
backoff = "100ms"
longest_backoff = "100ms"
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs nginx"]
async fn nginx_refuses_a_revoked_client() {
    let (cluster, _) = certificates::cluster().await;
    let (mut agent, _) = certificates::agent(&cluster, CLIENTS);
    for name in ["web", "stolen", "other"] {
        certificates::kvctl(
            &cluster,
            &format!("certificate issue {name} --dns {name}.example"),
        )
        .await;
        agent
            .write(
                &format!("{name}.pem"),
                &certificates::kvctl(&cluster, &format!("certificate export {name} --key")).await,
            )
            .unwrap();
    }
    agent.start().unwrap();
    until("the files", || {
        agent.join("ca/current/crl.pem").exists() && agent.join("web/current").exists()
    })
    .await;
    let ([port], folder) = (ports::free(), agent.join(""));
    let folder = folder.display();
    let server = format!(
        "server {{\nlisten 127.0.0.1:{port} ssl;\nssl_certificate {folder}web/current/fullchain.pem;\n\
         ssl_certificate_key {folder}web/current/key.pem;\nssl_verify_client on;\n\
         ssl_client_certificate {folder}ca/current/ca.pem;\nssl_crl {folder}ca/current/crl.pem;\nreturn 200;\n}}"
    );
    let _nginx = start_nginx(&agent, &server);
    agent.write("request", "GET / HTTP/1.0\r\n\r\n").unwrap();
    let answers = |client: &str, status: &str| {
        let mut command = Command::new("openssl");
        command
            .args([
                "s_client",
                "-quiet",
                "-connect",
                &format!("127.0.0.1:{port}"),
                "-cert",
            ])
            .arg(agent.join(format!("{client}.pem")));
        let output = command
            .stdin(std::fs::File::open(agent.join("request")).unwrap())
            .output()
            .unwrap();
        output
            .stdout
            .starts_with(format!("HTTP/1.1 {status}").as_bytes())
    };
    until("an answer", || answers("stolen", "200")).await;
    certificates::kvctl(&cluster, "certificate revoke stolen --yes").await;
    until("the refusal", || answers("stolen", "400")).await;
    assert!(answers("other", "200"));
}
