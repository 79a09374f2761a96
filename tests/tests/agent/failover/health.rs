//! Health checks, and what follows when they fail.

use holdfast_tests::{
    harness::{
        failover::{Site, nginx_settings},
        ports,
    },
    recovery,
};
use serde_json::Value as Json;

use super::{
    address::{in_namespaces, on_first_node},
    assert_has, site, until,
};

/// The check fails while `sick` exists, and counts its results. The hook runs while `slow` exists.
const CHECKED: &str = r#"
needs = ["app"]
health.exec = ["sh", "-c", "cd @DIR@; if [ -e sick ]; then echo >>failed; exit 1; fi; echo >>passed"]
health.interval = "200ms"
[[set]]
name = "app"
folder = "@DIR@/app"
prefixes = ["app/"]
file = [{ path = "app.env", format = "env" }]
hook.exec = ["sh", "-c", "cd @DIR@; cp app/current/app.env loaded; while [ -e slow ]; do sleep 0.05; done"]
hook.timeout = "5m"
"#;

/// Starts the service, and changes its files. The hook then still runs.
async fn begin_change(site: &mut Site) {
    site.operator.ok("put app/A old").await;
    site.start_all().await.unwrap();
    site.agents[0].write("slow", "").unwrap();
    site.operator.ok("put app/A new").await;
    until("the hook", || site.agents[0].read("loaded") == "A=new\n").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_service_that_stays_unhealthy_moves_after_one_short_restart() {
    let mut site = site(1, 2, "health.exec = ['test', '!', '-e', '@DIR@/sick']").await;
    site.start_all().await.unwrap();
    site.agents[0].write("sick", "").unwrap();
    let moved = site.running_on(1).await.unwrap();
    assert_has(
        &moved["reason"].to_string(),
        &["it failed on n1: it has not become healthy"],
    );
    site.settled().await.unwrap();
    let nodes = site.starts().unwrap().into_iter().map(|start| start.node);
    assert_eq!(Vec::from_iter(nodes), [0, 0, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_change_excuses_failures_only_until_a_check_passes_after_its_hook() {
    let mut site = site(1, 1, &format!("start_timeout = '5m'{CHECKED}")).await;
    begin_change(&mut site).await;
    let agent = &site.agents[0];
    let checks = async |result: &str| {
        let before = agent.read(result).len();
        until(result, || agent.read(result).len() > before + 5).await;
    };
    checks("passed").await;
    agent.write("sick", "").unwrap();
    checks("failed").await;
    for file in ["sick", "slow"] {
        std::fs::remove_file(agent.join(file)).unwrap();
    }
    checks("passed").await;
    assert_eq!(site.starts().unwrap().len(), 1);
    agent.write("sick", "").unwrap();
    until("a restart", || site.starts().unwrap().len() == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root and iproute2"]
async fn a_change_does_not_excuse_a_lost_link() {
    let mut site = in_namespaces(1).await;
    on_first_node(
        &site,
        "ip link add front type veth peer name switch; ip link set front up; ip link set switch up; \
         ip address add 192.0.2.1/24 dev front",
    );
    let settings = format!("address = '192.0.2.50/24'{CHECKED}");
    site.configure(0, &settings, "exec sleep 100000").unwrap();
    begin_change(&mut site).await;
    on_first_node(&site, "ip link set switch down");
    let is_noticed = |status: &Json| status["problem"].to_string().contains("is down");
    site.until("the failure", is_noticed).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs nginx"]
async fn https_asks_the_named_site() {
    let mut site = site(1, 1, "").await;
    let shares = site.cluster.folder().join("shares");
    recovery::set_up(&site.cluster.context_file(), &shares)
        .await
        .unwrap();
    site.operator
        .ok("certificate issue web --dns shop.example")
        .await;
    let [port] = ports::free();
    let listen = format!(
        "127.0.0.1:{port} ssl; ssl_certificate tls/current/fullchain.pem; ssl_certificate_key tls/current/key.pem; \
         keepalive_timeout 0; if ($ssl_server_name != shop.example) {{ return 421; }} \
         if ($host != shop.example) {{ return 404; }} server_name shop.example"
    );
    site.agents[0]
        .write("nginx.conf", &nginx_settings(&listen, "fine"))
        .unwrap();
    let settings = format!(
        "needs = ['certificate:web']\nhealth = {{ url = 'https://127.0.0.1:{port}/', server_name = 'shop.example' }}\n\
         [[certificate]]\nname = 'web'\nfolder = '@DIR@/tls'"
    );
    let nginx = r#"exec nginx -e stderr -p "$PWD" -c nginx.conf"#;
    site.configure(0, &settings, nginx).unwrap();
    site.start_all().await.unwrap();
}
