//! A change that does not work never replaces the files that did.

use std::{collections::BTreeSet, fs, path::PathBuf};

use holdfast_client::Client;
use holdfast_tests::{
    harness::{Agent, Cluster, binaries, http, ports, program::run, wait},
    operator::Operator,
    recovery,
};
use serde_json::Value as Json;

use crate::{TIMEOUT, one_node, put, until};

/// The check refuses the port `invalid`. The hook refuses `taken`, and fails while `stopped` exists.
const APP: &str = r#"
[[set]]
name = "app"
folder = "app"
prefixes = ["app/"]
secrets = true
file = [{ path = "port", format = "raw", key = "app/port" }, { path = "password", format = "raw", key = "app/password" }]
check.exec = ["grep", "-qv", "invalid", "{folder}/port"]
hook.exec = ["sh", "-c", "cd @DIR@; [ ! -e stopped ] && grep -qv taken app/current/port && cp app/current/port loaded"]
"#;

/// An agent whose service has worked with port 80.
struct Node {
    agent: Agent,
    client: Client,
    operator: Operator,
    cluster: Cluster,
}

impl Node {
    async fn start(settings: &str) -> Self {
        let (cluster, client) = one_node().await;
        let operator = Operator::of(&cluster);
        recovery::set_up(&operator.context, &cluster.folder().join("shares"))
            .await
            .unwrap();
        operator
            .ok("role set app --allow read,reveal:app/ --allow read,reveal:certificates/ --allow read,reveal:shared/")
            .await;
        let identity = operator.create("identity issue app --role app").await;
        operator.ok("certificate issue web --dns localhost").await;
        client.secrets().put("app/password", "first").await.unwrap();
        put(&client, &[("app/port", "80"), ("shared/name", "a")]).await;
        let mut agent = Agent::new(&cluster, "agent", settings).unwrap();
        agent.set(&identity.context, settings).unwrap();
        agent.write("port.j2", "{{ key('app/port') }}").unwrap();
        agent.start().unwrap();
        let node = Self {
            agent,
            client,
            operator,
            cluster,
        };
        // A state counts once its mark is written.
        until("a good state", || {
            node.good_files("mark").len() == settings.matches("folder =").count()
        })
        .await;
        node
    }

    fn good_states(&self) -> usize {
        self.good_files("cache").len()
    }

    fn good_files(&self, extension: &str) -> Vec<PathBuf> {
        let files = fs::read_dir(self.agent.join("state/cache/good"))
            .into_iter()
            .flatten()
            .flatten();
        files
            .map(|file| file.path())
            .filter(|path| path.extension().is_some_and(|it| it == extension))
            .collect()
    }

    async fn until_port(&self, port: &str) {
        until(port, || self.agent.read("app/current/port") == port).await;
    }

    async fn until_logged(&self, text: &str) {
        until(text, || self.agent.log().contains(text)).await;
    }

    async fn until_finding(&self, id: &str, text: &str) -> Json {
        let found = || async {
            let finding = self.operator.finding(id).await?;
            finding["description"]
                .as_str()?
                .contains(text)
                .then_some(finding)
        };
        wait::until(text, TIMEOUT, found).await.unwrap()
    }

    /// Starts again without servers, files and service.
    fn reboot(&mut self) {
        self.agent.kill();
        self.cluster.kill_all();
        fs::remove_dir_all(self.agent.join("app")).unwrap();
        self.agent.write("stopped", "").unwrap();
        self.agent.start().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_last_good_files_survive_a_bad_value_and_a_reboot_without_servers() {
    for (port, why) in [
        ("invalid", "the check command"),
        ("taken", "the last good files were restored"),
    ] {
        let mut node = Node::start(APP).await;
        let revision = put(&node.client, &[("app/port", port)]).await;
        put(&node.client, &[("elsewhere", "1")]).await;
        let rejected = format!("rejected revision {revision}: {why}");
        let finding = node.until_finding("client-rejected", &rejected).await;
        node.until_port("80").await;

        node.reboot();
        node.until_port("80").await;
        assert_eq!(node.agent.read("app/current/password"), "first");

        node.cluster.repair().unwrap();
        node.operator.follow_advice(&finding).await.success();
        let is_gone = || async {
            node.operator
                .finding("client-rejected")
                .await
                .is_none()
                .then_some(())
        };
        wait::until("the end of the finding", TIMEOUT, is_gone)
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn the_last_good_files_survive_a_typo_in_a_template() {
    let settings = APP.replace(
        r#"format = "raw", key = "app/port""#,
        r#"template = "port.j2""#,
    );
    for typo in ["{{ key('app/port') ", "invalid", "taken"] {
        let mut node = Node::start(&settings).await;
        node.agent.write("port.j2", typo).unwrap();
        put(&node.client, &[("app/other", "1")]).await;
        node.until_finding("client-rejected", "").await;
        node.reboot();
        node.until_port("80").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn the_last_good_files_survive_a_mistake_in_the_settings() {
    let new_file = r#"file = [{ path = "new", format = "raw", key = "shared/missing" }, "#;
    for edits in [
        &[
            (r#"["app/"]"#, r#"["app/", "shared/"]"#),
            ("file = [", new_file),
        ][..],
        &[(r#""app/"#, r#""denied/"#)],
        &[(r#"["grep""#, r#"["no-such-program""#)],
    ] {
        let mut node = Node::start(APP).await;
        until("the good settings", || {
            node.agent
                .read("state/records/app.json")
                .contains("good_layout")
        })
        .await;
        node.agent.kill();
        let settings = fs::read_to_string(node.agent.config()).unwrap();
        let edit = |text: String, (old, new): &(&str, &str)| text.replace(old, new);
        fs::write(node.agent.config(), edits.iter().fold(settings, edit)).unwrap();
        fs::remove_dir_all(node.agent.join("app")).unwrap();
        node.agent.start().unwrap();
        node.until_port("80").await;
        node.reboot();
        node.until_port("80").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_stopped_service_does_not_get_files_that_another_node_has_rejected() {
    let mut node = Node::start(APP).await;
    let mut other = Agent::new(&node.cluster, "other", APP).unwrap();
    other.start().unwrap();
    until("the other hook", || other.read("loaded") == "80").await;
    node.agent.kill();
    put(&node.client, &[("app/port", "taken")]).await;
    let has_fallen_back = || async {
        let fleet = node.client.fleet().list("app/").await.ok()?;
        let mut items = fleet.entries.into_iter().flat_map(|it| it.report.items);
        items.find(|item| item.name == "fallback")
    };
    wait::until("the other fallback", TIMEOUT, has_fallen_back)
        .await
        .unwrap();
    other.kill();
    put(&node.client, &[("app/unused", "1")]).await;

    node.agent.write("stopped", "").unwrap();
    node.agent.start().unwrap();
    node.until_finding("hook-failed", "attempt 2").await;
    assert_eq!(node.agent.read("app/current/port"), "80");

    // The report of the other node is not about the correction.
    put(&node.client, &[("app/port", "81")]).await;
    node.until_logged("trying the newest again").await;
    node.until_port("81").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn the_advice_undoes_a_change_under_any_prefix_of_a_set() {
    let node = Node::start(&APP.replace(r#"["app/"]"#, r#"["shared/", "app/"]"#)).await;
    let revision = put(&node.client, &[("app/port", "invalid")]).await;
    put(&node.client, &[("shared/name", "harmless")]).await;
    let rejected = format!("rejected revision {revision}:");
    let finding = node.until_finding("client-rejected", &rejected).await;
    node.operator.follow_advice(&finding).await.success();
    assert_eq!(node.operator.ok("get app/port").await.trim(), "80");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_removed_set_leaves_no_last_good_state() {
    let mut node = Node::start(APP).await;
    node.agent.kill();
    // A crash before the first mark is written leaves a state that cannot be loaded.
    for mark in node.good_files("mark") {
        fs::remove_file(mark).unwrap();
    }
    let settings = fs::read_to_string(node.agent.config()).unwrap();
    // Its check refuses everything, so it gets no state of its own.
    let other = settings
        .replace(r#"name = "app""#, r#"name = "other""#)
        .replace(r#""invalid""#, r#""80""#);
    fs::write(node.agent.config(), other).unwrap();
    node.agent.start().unwrap();
    until("the deletion", || node.good_states() == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_destroyed_or_denied_secret_does_not_return() {
    for is_destroyed in [true, false] {
        let mut node = Node::start(APP).await;
        put(&node.client, &[("app/port", "invalid")]).await;
        let first = node
            .client
            .get("app/password")
            .await
            .unwrap()
            .unwrap()
            .entry
            .modified;
        node.client
            .secrets()
            .put("app/password", "second")
            .await
            .unwrap();
        let withdrawal = if is_destroyed {
            format!("secret destroy app/password --revision {first} --yes")
        } else {
            "role set app --allow read:app/".to_owned()
        };
        let size = || -> u64 {
            let files = node.good_files("cache").into_iter();
            files.flat_map(fs::metadata).map(|it| it.len()).sum()
        };
        let before = size();
        node.operator.ok(&withdrawal).await;
        node.until_logged("removing a destroyed or denied secret")
            .await;
        until("the write", || size() < before).await;
        let finding = node.until_finding("client-rejected", "").await;
        if is_destroyed {
            let solution = finding["solution"].as_str().unwrap();
            assert!(solution.contains("was destroyed"), "{solution}");
        }

        let address = format!("127.0.0.1:{}", ports::free::<1>()[0]);
        let settings = fs::read_to_string(node.agent.config()).unwrap();
        fs::write(
            node.agent.config(),
            format!("{settings}\n[http]\nlisten = '{address}'"),
        )
        .unwrap();
        node.reboot();
        let has_given_up = || async {
            let (_, text) = http::request(&address, "GET", "/readyz", "").await.ok()?;
            text.contains("cannot be restored").then_some(())
        };
        wait::until("files beyond repair", TIMEOUT, has_given_up)
            .await
            .unwrap();
        assert_eq!(node.agent.read("app/current/password"), "");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_hook_gets_no_password_that_is_destroyed_or_older_than_the_last_good_one() {
    let settings = APP.replace(
        "cd @DIR@;",
        "cd @DIR@; echo $(cat app/current/password) >>used;",
    );
    let node = Node::start(&settings).await;
    let store = async |password| {
        node.client
            .secrets()
            .put("app/password", password)
            .await
            .unwrap();
        node.client
            .get("app/password")
            .await
            .unwrap()
            .unwrap()
            .entry
            .modified
    };
    store("second").await;
    until("the second state", || node.good_files("mark").len() == 2).await;
    let third = store("third").await;
    until("the third state", || node.good_files("mark").len() == 3).await;

    node.agent.write("stopped", "").unwrap();
    node.agent.write("used", "").unwrap();
    store("fourth").await;
    let used = || Vec::from_iter(node.agent.read("used").lines().map(str::to_owned));
    until("the end of the search", || used().len() >= 3).await;
    assert_eq!(used()[..3], ["fourth", "third", "fourth"]);

    let destroy = format!("secret destroy app/password --revision {third} --yes");
    node.operator.ok(&destroy).await;
    store("fifth").await;
    let since_destruction = || Vec::from_iter(used().into_iter().skip_while(|it| it != "fifth"));
    until("the next attempt", || since_destruction().len() >= 2).await;
    assert_eq!(since_destruction()[..2], ["fifth", "fifth"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_template_escapes_a_password_for_a_url_and_the_check_finds_a_typo() {
    let settings = APP.replace(
        r#"format = "raw", key = "app/port""#,
        r#"template = "port.j2""#,
    );
    let node = Node::start(&settings).await;
    let template = "postgres://app:{{ secret('app/password') | urlencode }}@db/shop";
    node.agent.write("port.j2", template).unwrap();
    node.client
        .secrets()
        .put("app/password", "p@ss/w#rd")
        .await
        .unwrap();
    node.until_port("postgres://app:p%40ss%2Fw%23rd@db/shop")
        .await;

    node.agent
        .write("port.j2", &template.replace("urlencode", "url_encode"))
        .unwrap();
    let mut check = tokio::process::Command::new(binaries::kvagent());
    let output = run(check.args(["check", "--config"]).arg(node.agent.config())).await;
    assert_eq!(output.code, Some(1));
    assert!(
        output
            .stderr
            .contains("line 1: the filter url_encode is unknown"),
        "{}",
        output.stderr
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destroyed_secret_leaves_the_older_folders() {
    let node = Node::start(APP).await;
    let first = node
        .client
        .get("app/password")
        .await
        .unwrap()
        .unwrap()
        .entry
        .modified;
    for password in ["second", "third"] {
        node.client
            .secrets()
            .put("app/password", password)
            .await
            .unwrap();
        until(password, || {
            node.agent.read("app/current/password") == password
        })
        .await;
    }
    let passwords = || {
        let folders = fs::read_dir(node.agent.join("app")).unwrap().flatten();
        BTreeSet::from_iter(folders.flat_map(|it| fs::read_to_string(it.path().join("password"))))
    };
    assert!(passwords().contains("first"));
    node.operator
        .ok(&format!(
            "secret destroy app/password --revision {first} --yes"
        ))
        .await;
    until("the removal", || passwords().iter().eq(["second", "third"])).await;
    node.operator.ok("secret destroy app/password --yes").await;
    until("the next removal", || passwords().iter().eq(["third"])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_revoked_certificate_and_an_older_revocation_list_do_not_return() {
    // Each hook accepts only the files that it has seen first.
    let certificate = |name: &str, file: &str, more: &str| {
        format!(
            "[[certificate]]\nname = '{name}'\nfolder = '{name}'\n{more}\nhook.exec = ['sh', '-c', \
             'cd @DIR@; [ -e {file} ] || cp {name}/current/{file} .; cmp {file} {name}/current/{file}']\n"
        )
    };
    let settings =
        certificate("web", "key.pem", "") + &certificate("service-ca", "crl.pem", "trust = true");
    let node = Node::start(&settings).await;
    let is_first = |name: &str, file: &str| {
        node.agent.read(format!("{name}/current/{file}")) == node.agent.read(file)
    };
    node.operator.ok("certificate renew web").await;
    let finding = node
        .until_finding(
            "certificate-not-served",
            "the previous certificate was restored",
        )
        .await;
    assert!(
        finding["solution"]
            .as_str()
            .unwrap()
            .starts_with("kvctl certificate rollback web ")
    );

    node.operator.ok("certificate revoke web --yes").await;
    until("the end of the good certificate", || {
        node.good_states() == 1
    })
    .await;
    until("a certificate that is not revoked", || {
        !is_first("web", "key.pem")
    })
    .await;
    until("repeated attempts with the new list", || {
        node.agent
            .read("state/records/certificate:service-ca.json")
            .contains("\"attempts\": 2")
    })
    .await;
    assert!(!is_first("service-ca", "crl.pem"));
}
