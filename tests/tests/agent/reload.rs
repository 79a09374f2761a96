//! New settings are checked, and then applied without stopping a service.

use std::{
    net::TcpListener,
    time::{Duration, Instant},
};

use holdfast_client::Client;
use holdfast_tests::harness::{
    Agent, ClusterOptions, binaries,
    failover::Site,
    ports,
    program::{self, ProgramOutput},
};
use rustix::process::Signal;
use tokio::process::Command;

use crate::{
    one_node,
    reports::{finding, set},
    until,
};

async fn check(agent: &Agent) -> ProgramOutput {
    let mut command = Command::new(binaries::kvagent());
    program::run(command.args(["check", "--config"]).arg(agent.config())).await
}

fn start_as_unit(agent: &mut Agent) {
    let folder = agent.join("");
    agent
        .start_with(&[("RUNTIME_DIRECTORY", folder.to_str().unwrap())])
        .unwrap();
}

async fn reload(agent: &Agent) -> ProgramOutput {
    let mut command = Command::new(binaries::kvagent());
    program::run(
        command
            .arg("reload")
            .env("RUNTIME_DIRECTORY", agent.join("")),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_names_all_errors_at_once() {
    let (cluster, _) = one_node().await;
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = format!(
        "{}kepe = 1\nsettle = 'soon'\n{}check.exec = ['no-such-program']\n{}hook = {{}}\nguard.vanish_percent = 200\nowner = 'no-such-user'\n\
         [http]\nlisten = '{}'\n[socket]\npath = 'file'\nallow = [{{ user = 0, all = true }}]\n\
         [vault]\nlisten = '127.0.0.1:0'\nallow = [{{ token_file = 'file/token', prefixes = ['a/'] }}]",
        set("one"),
        set("three"),
        set("two"),
        taken.local_addr().unwrap()
    );
    let agent = Agent::new(&cluster, "agent", "").unwrap();
    agent.write("file", "").unwrap();
    agent.set(&agent.join("missing.toml"), &settings).unwrap();
    check(&agent).await.fails(
        2,
        &[
            "set[three]: no-such-program is missing",
            "kepe",
            "soon",
            "set[two].hook",
            "set[two].guard",
            "a user that does not exist",
            "missing.toml",
            "http.listen",
            "is not a socket",
            "is not a folder",
        ],
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_reload_keeps_the_service_and_refuses_invalid_settings() {
    let mut site = Site::create(ClusterOptions::default(), 1, "")
        .await
        .unwrap();
    let [port] = ports::free();
    let configure = |site: &Site, more: &str| {
        let settings = format!("[http]\nlisten = '127.0.0.1:{port}'\n{more}");
        site.configure(0, &settings, "exec sleep 100000").unwrap();
    };
    let installs = async |site: &Site, set: &str, value: &str| {
        site.operator.ok(&format!("put app/mode {value}")).await;
        until(value, || {
            site.agents[0]
                .read(format!("{set}/current/all"))
                .contains(value)
        })
        .await;
    };
    configure(&site, "");
    start_as_unit(&mut site.agents[0]);
    let first = site.settled().await.unwrap();
    configure(&site, &set("one"));
    check(&site.agents[0]).await.success();
    reload(&site.agents[0]).await.success();
    installs(&site, "one", "first").await;

    configure(&site, "[[sett]]");
    reload(&site.agents[0])
        .await
        .fails(1, &["keeps its earlier settings", "sett"]);
    installs(&site, "one", "second").await;
    // Only the start finds that the token's temporary name is taken.
    site.agents[0].write("token.new/file", "").unwrap();
    configure(
        &site,
        "[vault]\nlisten = '127.0.0.1:0'\nallow = [{ token_file = 'token', prefixes = ['app/'] }]",
    );
    reload(&site.agents[0])
        .await
        .fails(1, &["could not create the token"]);
    installs(&site, "one", "third").await;
    finding(&site.operator, "has refused a reload", true).await;

    // The first node of its context is silent when the agent connects again.
    site.operator.ok("member transfer-leader n2").await;
    site.cluster.freeze(0);
    configure(&site, &set("two"));
    site.agents[0].process().signal(Signal::HUP);
    installs(&site, "two", "fourth").await;
    finding(&site.operator, "client-troubled", false).await;
    assert_eq!(site.settled().await.unwrap(), first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: waits for a whole lease"]
async fn reloads_without_a_pause_keep_the_service() {
    const LEASE: Duration = Duration::from_secs(6);
    let mut site = Site::create(ClusterOptions::default(), 1, "")
        .await
        .unwrap();
    site.configure(0, "", "exec sleep 100000").unwrap();
    start_as_unit(&mut site.agents[0]);
    let first = site.settled().await.unwrap();
    let began = Instant::now();
    while began.elapsed() < LEASE {
        site.agents[0].process().signal(Signal::HUP);
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(site.settled().await.unwrap(), first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_withdraws_the_rights_of_open_connections() {
    let (cluster, client) = one_node().await;
    client.put("app/port", 80).await.unwrap();
    let user = rustix::process::geteuid().as_raw();
    let allow = |prefix: &str| {
        format!("[socket]\npath = 'sock'\nallow = [{{ user = {user}, prefixes = ['{prefix}'] }}]")
    };
    let mut agent = Agent::new(&cluster, "agent", &allow("app/")).unwrap();
    start_as_unit(&mut agent);
    until("the socket", || agent.join("sock").exists()).await;
    let service = Client::agent(agent.join("sock")).unwrap();
    service.get("app/port").await.unwrap();
    agent
        .set(&cluster.context_file(), &allow("other/"))
        .unwrap();
    reload(&agent).await.success();
    service.get("other/port").await.unwrap();
    service.get("app/port").await.unwrap_err();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_refuses_a_keystore_password_that_java_cannot_read() {
    let (cluster, _) = one_node().await;
    let settings = "[[certificate]]\nname = 'web'\nfolder = 'web'\nfiles = ['pkcs12']\npassword_file = '@DIR@/password'";
    let agent = Agent::new(&cluster, "agent", settings).unwrap();
    agent.write("password", "\u{feff}changeit\r\n").unwrap();
    check(&agent).await.success();
    agent.write("password", "pässword\n").unwrap();
    check(&agent).await.fails(1, &["password_file", "ASCII"]);
}
