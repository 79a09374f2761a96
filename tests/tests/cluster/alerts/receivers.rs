//! Notifications reach a web server, a mail server and Alertmanager. Credentials stay secret.

use std::{fs, path::Path, process::Command};

use holdfast_client::{Report, Subject};
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, Process, cluster::succeed, http, ports, wait},
    recovery,
};

use super::{TIMEOUT, alert, reject};

const PYTHON: &str = "/usr/bin/python3";
const ALERTMANAGER: &str = "/usr/bin/prometheus-alertmanager";

async fn until_printed(servers: &Process, wanted: &str) {
    let printed = || fs::read_to_string(servers.log()).unwrap();
    let found = wait::until(wanted, TIMEOUT, || async {
        printed().contains(wanted).then_some(())
    });
    found
        .await
        .unwrap_or_else(|error| panic!("{error}: {}", printed()));
}

async fn start_servers(folder: &Path, ports: [u16; 5]) -> Process {
    let request = "req -x509 -newkey rsa:2048 -nodes -keyout server.key -out server.crt -subj /CN=server \
                   -addext subjectAltName=IP:127.0.0.1,DNS:localhost";
    succeed(
        Command::new("openssl")
            .args(request.split(' '))
            .current_dir(folder),
    )
    .unwrap();
    let mut python = Command::new(PYTHON);
    python
        .args(["-c", include_str!("servers.py")])
        .arg(folder)
        .args(ports.map(|port| port.to_string()));
    let servers = Process::spawn(&mut python, &folder.join("servers.log")).unwrap();
    until_printed(&servers, "ready").await;
    servers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs aiosmtpd"]
async fn webhooks_and_mail_arrive_over_tls_and_credentials_stay_secret() {
    let ports @ [https, starttls, smtps, plain, http] = ports::free();
    let proxy = format!("http://ann:hunter%32@127.0.0.1:{http}");
    let environment = vec![
        ("HOLDFAST_LOG", "info,hyper=trace".to_owned()),
        ("https_proxy", proxy.clone()),
        ("http_proxy", proxy),
        ("no_proxy", "example.com, 127.0.0.0/8".to_owned()),
    ];
    let options = ClusterOptions {
        nodes: 2,
        environment,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let folder = cluster.folder().join("");
    recovery::set_up(&cluster.context_file(), &folder.join("shares"))
        .await
        .unwrap();
    let servers = start_servers(&folder, ports).await;
    let web = format!("https://127.0.0.1:{https}");
    fs::write(folder.join("password"), "\u{feff}hunter2\r\n").unwrap();
    fs::write(folder.join("url"), format!("{web}/hunter2\n")).unwrap();
    fs::write(folder.join("moved"), format!("{web}/moved/hunter2\n")).unwrap();
    let (ca, password) = ("--ca-file ~/server.crt", "--password-file ~/password");
    let mail = |scheme, port| {
        format!("email {scheme}://127.0.0.1:{port} --from kv@example.com --to {scheme}@example.com")
    };

    for (receiver, received) in [
        (
            format!("webhook {web}/a {password}"),
            r#"POST /a Bearer hunter2 {"cluster":"test","node":"n2""#,
        ),
        (
            format!("webhook {web}/b --user ann {password}"),
            "POST /b Basic YW5uOmh1bnRlcjI=",
        ),
        (
            "slack --url-file ~/url".to_owned(),
            r#"POST /hunter2 None {"text":"Holdfast test, notice"#,
        ),
        ("teams --url-file ~/url".to_owned(), "AdaptiveCard"),
        (
            format!("{} --user ann {password}", mail("smtp", starttls)),
            "MAIL smtp@example.com login Holdfast test",
        ),
        (
            format!("webhook https://localhost:{https}/c"),
            &format!("CONNECT localhost:{https} Basic YW5uOmh1bnRlcjI="),
        ),
        (
            format!("webhook http://localhost:{http}/d"),
            &format!("POST http://localhost:{http}/d"),
        ),
        (format!("webhook http://127.0.0.1:{http}/e"), "POST /e"),
        (mail("smtps", smtps), "MAIL smtps@example.com anonymous"),
        (
            mail("smtp+plain", plain),
            "MAIL smtp+plain@example.com anonymous",
        ),
    ] {
        alert(&cluster, &format!("set ops {receiver} {ca}"))
            .await
            .success();
        assert_eq!(
            alert(&cluster, "test ops")
                .await
                .success()
                .matches("delivered")
                .count(),
            2
        );
        until_printed(&servers, received).await;
    }

    for (receiver, cause) in [
        ("slack --url-file ~/url".to_owned(), "certificate"),
        (format!("slack --url-file ~/moved {ca}"), "302"),
        (mail("smtp", starttls), "certificate"),
        (mail("smtps", smtps), "certificate"),
        (
            format!(
                "{},jörg@example.com,ann@example.com",
                mail("smtp+plain", plain)
            ),
            "only ASCII",
        ),
        (format!("webhook {web}/busy {ca}"), "limits the rate"),
        (
            format!("{} --user ann {password}", mail("smtp", plain)),
            "STARTTLS",
        ),
        (
            format!("{} --user bob {password} {ca}", mail("smtp", starttls)),
            "535",
        ),
    ] {
        let mut shown = alert(&cluster, &format!("set ops {receiver}"))
            .await
            .success();
        let tested = alert(&cluster, "test ops").await;
        shown += &(tested.stdout + &alert(&cluster, "list -o json").await.success());
        assert!(
            tested.code == Some(1) && shown.contains(cause) && !shown.contains("hunter2"),
            "{shown}"
        );
    }
    until_printed(&servers, "MAIL smtp+plain@example.com ann@example.com").await;
    let mut search = Command::new("grep");
    let found = search
        .args(["-rl", "hunter2"])
        .arg(cluster.dir(0))
        .arg(cluster.log(0))
        .output()
        .unwrap();
    assert_eq!(found.status.code(), Some(1), "{found:?}");

    let partly = format!(
        "{},gone@example.com,busy@example.com,last@example.com",
        mail("smtp+plain", plain)
    );
    for (name, receiver) in [
        ("partly", partly),
        ("busy", format!("webhook {web}/busy/rule {ca}")),
    ] {
        alert(&cluster, &format!("set {name} {receiver}"))
            .await
            .success();
        alert(
            &cluster,
            &format!("rule {name} --only client-rejected --after 0s --repeat 13s"),
        )
        .await
        .success();
    }
    let _reporter = reject(&cluster.client().await.unwrap(), "a/");
    until_printed(&servers, "MAIL busy@example.com anonymous Holdfast test, ").await;
    // A reminder follows only a delivery that counts. By then, a failed one has usually been repeated.
    until_printed(
        &servers,
        "MAIL smtp+plain@example.com busy@example.com last@example.com anonymous Holdfast test, still",
    )
    .await;
    let printed = fs::read_to_string(servers.log()).unwrap();
    assert_eq!(printed.matches("POST /busy/rule None").count(), 1);
    assert!(
        alert(&cluster, "list")
            .await
            .success()
            .contains("refused gone@example.com (550)")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Alertmanager"]
async fn alertmanager_has_an_alert_while_its_finding_lasts() {
    let cluster = Cluster::of(1).await.unwrap();
    let ([port], folder) = (ports::free(), cluster.folder().join(""));
    let address = format!("127.0.0.1:{port}");
    fs::write(
        folder.join("am.yml"),
        "{route: {receiver: none}, receivers: [{name: none}]}",
    )
    .unwrap();
    let mut command = Command::new(ALERTMANAGER);
    command.current_dir(&folder).args([
        "--config.file=am.yml",
        "--storage.path=am",
        "--cluster.listen-address=",
        "--web.listen-address",
        &address,
    ]);
    let _alertmanager = Process::spawn(&mut command, &folder.join("am.log")).unwrap();
    let until_listed = async |is_listed: bool| {
        let listed = wait::until("Alertmanager", TIMEOUT, || async {
            let alerts = http::page(&address, "/api/v2/alerts").await.ok()?;
            (alerts.contains(r#""id":"client-rejected""#) == is_listed).then_some(())
        });
        listed.await.unwrap();
    };
    until_listed(false).await;
    alert(&cluster, &format!("set am alertmanager http://{address}"))
        .await
        .success();
    alert(&cluster, "rule am --after 0s").await.success();
    let reporter = reject(&cluster.client().await.unwrap(), "a/");
    until_listed(true).await;
    reporter.tell(Report::applied(Subject::config("a/"), 1));
    until_listed(false).await;
}
