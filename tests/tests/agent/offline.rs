//! The agent with all servers down: it installs from its encrypted cache, but nothing damaged or replayed.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use holdfast_client::{Client, ClientOptions, KeptMirror, StartPolicy};
use holdfast_tests::{
    harness::{Agent, Cluster, wait},
    nightly,
    operator::Operator,
    recovery,
};
use rand::RngExt as _;

use crate::{TIMEOUT, one_node, put, until};

const APP: &str = r#"
[[set]]
name = "app"
folder = "app"
prefixes = ["app/"]
secrets = true
settle = "10ms"
[[set.file]]
path = "app.conf"
template = "app.j2"
[set.hook]
exec = ["sh", "-c", "echo x >> @DIR@/ran"]
[[set]]
name = "open"
folder = "open"
prefixes = ["app/"]
settle = "10ms"
[[set.file]]
path = "name"
format = "raw"
key = "app/name"
"#;

/// Two values that are always written together.
const PAIR: &str = r#"
[[set]]
name = "pair"
folder = "pair"
prefixes = ["web/"]
settle = "10ms"
[[set.file]]
path = "both"
template = "both.j2"
"#;

const PASSWORD: &str = "hunter2-of-the-app-offline";

fn pair(cluster: &Cluster) -> Agent {
    let agent = Agent::new(cluster, "agent", PAIR).unwrap();
    let template = "{{ key('web/number') }} {{ key('web/twin') }}\n";
    agent.write("both.j2", template).unwrap();
    agent
}

async fn both(client: &Client, number: u64) -> u64 {
    let text = number.to_string();
    put(client, &[("web/number", &text), ("web/twin", &text)]).await
}

/// The installed number.
fn installed(agent: &Agent) -> Option<u64> {
    let text = agent.read("pair/current/both");
    let (number, twin) = text.trim().split_once(' ')?;
    assert_eq!(number, twin, "half of a change");
    Some(number.parse().unwrap())
}

/// Files with this extension in a folder of the cache.
fn kept(agent: &Agent, folder: &str, kind: &str) -> Vec<PathBuf> {
    let folder = fs::read_dir(agent.join("state/cache").join(folder));
    let all = folder
        .into_iter()
        .flatten()
        .map(|file| file.unwrap().path());
    all.filter(|path| path.extension().is_some_and(|found| found == kind))
        .collect()
}

/// The cache file of the only set without secrets.
fn cache(agent: &Agent) -> PathBuf {
    let found = kept(agent, "plain", "cache");
    assert_eq!(found.len(), 1);
    found[0].clone()
}

/// Waits until the cache was written.
async fn until_kept(agent: &Agent, folder: &str) {
    until("it is kept", || !kept(agent, folder, "mark").is_empty()).await;
}

/// Waits until a newer state was cached and marked as the newest.
async fn until_kept_anew(agent: &Agent, before: &[u8]) {
    let cache = cache(agent);
    until("it is kept anew", || fs::read(&cache).unwrap() != before).await;
    let mark = cache.with_extension("mark");
    let written = |path: &Path| fs::metadata(path).and_then(|about| about.modified());
    until("it is marked", || {
        written(&mark).unwrap() >= written(&cache).unwrap()
    })
    .await;
}

/// Kills the cluster and the agent, and deletes the installed files.
fn lose_everything_but_the_cache(cluster: &mut Cluster, agent: &mut Agent) {
    cluster.kill_all();
    agent.kill();
    for set in ["app", "open", "pair"] {
        if agent.join(set).exists() {
            fs::remove_dir_all(agent.join(set)).unwrap();
        }
    }
    fs::write(agent.join("agent.log"), "").unwrap();
}

/// Waits for a log line with all servers down, and checks that nothing is installed.
async fn says_and_installs_nothing(agent: &Agent, what: &str) {
    until(what, || agent.log().contains(what)).await;
    let until_then = Instant::now() + Duration::from_secs(1);
    while Instant::now() < until_then {
        assert_eq!(installed(agent), None, "what was refused was installed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_ends_with_the_current_state_or_else_the_last_good_one() {
    let (mut cluster, client) = crate::one_node().await;
    let set = "[[set]]\nname = 'a'\nfolder = 'a'\nprefixes = ['a/']\nfile = [{ path = 'x', format = 'raw', key = 'a/x' }]\n\
               hook.exec = ['sh', '-c', '! grep -q bad $HOLDFAST_FOLDER/x']";
    let mut agent = Agent::new(&cluster, "agent", set).unwrap();
    let config = agent.config();
    let wait = async |timeout| {
        let mut command =
            tokio::process::Command::new(holdfast_tests::harness::binaries::kvagent());
        command
            .args(["wait", "--timeout", timeout, "--config"])
            .arg(&config);
        holdfast_tests::harness::program::run(&mut command).await
    };
    crate::put(&client, &[("a/x", "1")]).await;
    wait("300ms").await.fails(1, &["a: nothing is installed"]);
    agent.start().unwrap();
    assert_eq!(wait("1h").await.success(), "a: current\n");
    assert_eq!(agent.read("a/current/x"), "1");

    crate::put(&client, &[("a/x", "bad")]).await;
    assert!(
        wait("1h")
            .await
            .success()
            .contains("because the last good files were restored")
    );
    agent.kill();
    crate::put(&client, &[("a/x", "2")]).await;
    assert!(
        wait("1s")
            .await
            .success()
            .contains("a: the last good state")
    );
    agent.start().unwrap();
    wait("1h").await.success();
    assert_eq!(agent.read("a/current/x"), "2");

    agent.kill();
    cluster.kill_all();
    assert!(
        wait("300ms")
            .await
            .success()
            .contains("a: the last good state")
    );
    agent.write("a/current/x", "damaged").unwrap();
    wait("300ms").await.fails(1, &["x was edited"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_files_and_secrets_are_restored_with_all_servers_down() {
    let (mut cluster, client) = one_node().await;
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    let mut agent = Agent::new(&cluster, "agent", APP).unwrap();
    let template = "user = {{ key('app/name') }}\npassword = {{ secret('app/password') }}\n";
    agent.write("app.j2", template).unwrap();
    put(&client, &[("app/name", "one")]).await;
    wait::until("a secret to be taken", TIMEOUT, || async {
        let secrets = client.secrets();
        secrets.put("app/password", PASSWORD.to_owned()).await.ok()
    })
    .await
    .unwrap();
    agent.start().unwrap();
    let wanted = format!("user = one\npassword = {PASSWORD}\n");
    let is_there = |agent: &Agent| {
        agent.read("app/current/app.conf") == wanted && agent.read("open/current/name") == "one"
    };
    until("the files", || is_there(&agent)).await;
    until_kept(&agent, "plain").await;
    until_kept(&agent, "revealed").await;
    until("the hook", || agent.read("ran") == "x\n").await;

    lose_everything_but_the_cache(&mut cluster, &mut agent);
    let started = Instant::now();
    agent.start().unwrap();
    until("the files are back", || is_there(&agent)).await;
    println!("back {:?} after the start", started.elapsed());
    until("its hook ran", || agent.read("ran") == "x\nx\n").await;
    assert!(
        agent.log().contains("starting with the cached state"),
        "{}",
        agent.log()
    );
    // The cache is encrypted.
    for folder in ["plain", "revealed"] {
        for kind in ["cache", "mark", "lock"] {
            for path in kept(&agent, folder, kind) {
                let bytes = fs::read(&path).unwrap();
                for word in [PASSWORD, "app/name"] {
                    let is_found = bytes
                        .windows(word.len())
                        .any(|part| part == word.as_bytes());
                    assert!(!is_found, "{word} in {path:?}");
                }
            }
        }
    }

    cluster.repair().unwrap();
    wait::until("the cluster", TIMEOUT, || async {
        client.put("app/name", "two").await.ok()
    })
    .await
    .unwrap();
    until("it follows again", || {
        agent.read("open/current/name") == "two"
            && agent.read("app/current/app.conf").contains("user = two\n")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_damaged_or_replayed_cache_installs_nothing_and_is_replaced() {
    let (mut cluster, client) = one_node().await;
    let mut agent = pair(&cluster);
    both(&client, 1).await;
    agent.start().unwrap();
    until("the first", || installed(&agent) == Some(1)).await;
    until_kept(&agent, "plain").await;
    let older = fs::read(cache(&agent)).unwrap();
    both(&client, 2).await;
    until("the second", || installed(&agent) == Some(2)).await;
    until_kept_anew(&agent, &older).await;

    let mut damaged = fs::read(cache(&agent)).unwrap();
    let middle = damaged.len() / 2;
    damaged[middle] ^= 1;
    for (bad, why) in [
        (damaged, "is invalid"),
        (older, "an older file was restored"),
    ] {
        lose_everything_but_the_cache(&mut cluster, &mut agent);
        fs::write(cache(&agent), &bad).unwrap();
        agent.start().unwrap();
        says_and_installs_nothing(&agent, why).await;

        cluster.repair().unwrap();
        until("a server's word", || installed(&agent) == Some(2)).await;
        until_kept_anew(&agent, &bad).await;
        // The new cache is valid.
        lose_everything_but_the_cache(&mut cluster, &mut agent);
        agent.start().unwrap();
        until("it is back", || installed(&agent) == Some(2)).await;
    }
}

/// The cache is older than the installed files, because it could not be written for a while, and so is a node that
/// was down. Neither replaces the installed files.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn older_contents_are_installed_neither_from_a_cache_nor_from_a_lone_node() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let mut agent = pair(&cluster);
    let through = cluster.context_file_through(1).unwrap();
    let all = [1, 0, 2].map(|node| cluster.address(node)).join("\", \"");
    let text = fs::read_to_string(&through).unwrap();
    let context = through.with_file_name("all.toml");
    fs::write(&context, text.replace(cluster.address(1), &all)).unwrap();
    agent.set(&context, PAIR).unwrap();
    let first = both(&client, 1).await;
    agent.start().unwrap();
    until("the first", || installed(&agent) == Some(1)).await;
    until_kept(&agent, "plain").await;
    fs::create_dir(cache(&agent).with_extension("cache-new")).unwrap();
    // Several changes, because a node that starts alone does not know whether the last one was committed.
    let mut second = 0;
    for number in 2..=10 {
        second = both(&client, number).await;
    }
    until("the second", || installed(&agent) == Some(10)).await;
    wait::until("the node that will be alone", TIMEOUT, || async {
        let lone = Client::lazy(
            &holdfast_client::Context::load(&through).unwrap(),
            ClientOptions::default(),
        );
        let options = holdfast_client::RangeOptions {
            consistency: holdfast_client::Consistency::Local,
            ..Default::default()
        };
        let range = holdfast_client::KeyRange::prefix("web/");
        let page = lone.unwrap().range(range, options).await.ok()?;
        (page.revision >= second).then_some(())
    })
    .await
    .unwrap();
    cluster.kill(1);
    let third = both(&client, 11).await;
    // The files are in place before the agent has recorded them.
    let is_recorded = format!("installed a set set=pair revision={third}");
    until("the third", || agent.log().contains(&is_recorded)).await;
    assert!(
        agent.log().contains("the cache cannot be written"),
        "{}",
        agent.log()
    );

    lose_everything_but_the_cache(&mut cluster, &mut agent);
    agent.start().unwrap();
    says_and_installs_nothing(&agent, "older than the installed one").await;
    cluster.run(1).unwrap();
    until("what the lone node has was looked at", || {
        (first + 1..=second)
            .any(|revision| agent.log().contains(&format!("of revision {revision},")))
    })
    .await;
    says_and_installs_nothing(&agent, "older than the installed one").await;
    cluster.repair().unwrap();
    until("a majority's word", || installed(&agent) == Some(11)).await;
}

/// The state was cached at once and installed later, when other keys had changed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn equal_contents_with_an_older_revision_are_installed() {
    let (mut cluster, client) = one_node().await;
    let mut agent = pair(&cluster);
    let slow = PAIR.replace("\"10ms\"", "\"6s\"");
    agent.set(&cluster.context_file(), &slow).unwrap();
    both(&client, 1).await;
    agent.start().unwrap();
    until("the first", || installed(&agent) == Some(1)).await;
    until_kept(&agent, "plain").await;
    let before = fs::read(cache(&agent)).unwrap();
    let second = both(&client, 2).await;
    until_kept_anew(&agent, &before).await;
    let mark = kept(&agent, "plain", "mark").remove(0);
    let early = fs::read(&mark).unwrap();
    let elsewhere = put(&client, &[("elsewhere", "1")]).await;
    until("the second", || installed(&agent) == Some(2)).await;
    let recorded = |agent: &Agent, what: &str| {
        let record = agent.read("state/records/pair.json");
        let record = serde_json::from_str::<serde_json::Value>(&record).unwrap();
        record["installed"][what].as_u64().unwrap()
    };
    until("it is recorded", || {
        recorded(&agent, "revision") == elsewhere
    })
    .await;
    let serial = recorded(&agent, "serial");
    let found = {
        agent.kill();
        // As if the agent had been killed before it updated the mark.
        fs::write(&mark, &early).unwrap();
        let found = look_at_cache(&cluster, &agent).await;
        found.mirror().revision()
    };
    assert_eq!(found, second, "the cache knows less");

    lose_everything_but_the_cache(&mut cluster, &mut agent);
    agent.start().unwrap();
    until("it is back", || installed(&agent) == Some(2)).await;
    until("it is recorded", || recorded(&agent, "serial") > serial).await;
    let revision = recorded(&agent, "revision");
    assert_eq!(revision, elsewhere, "what is known is not forgotten");
}

/// Each prefix is cached when it changes. Later, the agent records that both states were valid at the same
/// revision.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_set_of_two_prefixes_is_restored_from_different_revisions() {
    let (mut cluster, client) = one_node().await;
    let agent = &mut pair(&cluster);
    let two = PAIR.replace("\"web/\"", "\"web/\", \"app/\"");
    agent.set(&cluster.context_file(), &two).unwrap();
    agent
        .write("both.j2", "{{ key('web/a') }} {{ key('app/a') }}\n")
        .unwrap();
    put(&client, &[("web/a", "1"), ("app/a", "0")]).await;
    agent.start().unwrap();
    until("the first", || agent.read("pair/current/both") == "1 0\n").await;
    put(&client, &[("app/a", "1")]).await;
    until("the second", || installed_pair(agent)).await;
    let changed = SystemTime::now();
    until("it is noted of both", || {
        let marks = kept(agent, "plain", "mark");
        let written = |path: &PathBuf| fs::metadata(path).and_then(|about| about.modified());
        // The agent checks the revision every two seconds.
        let is_later = |path| written(path).is_ok_and(|at| at > changed + Duration::from_secs(4));
        marks.len() == 2 && marks.iter().all(is_later)
    })
    .await;
    lose_everything_but_the_cache(&mut cluster, agent);
    agent.start().unwrap();
    until("it is back", || installed_pair(agent)).await;
}

fn installed_pair(agent: &Agent) -> bool {
    agent.read("pair/current/both") == "1 1\n"
}

/// Opens the cache like the agent, without a server.
async fn look_at_cache(cluster: &Cluster, agent: &Agent) -> KeptMirror {
    let mut context = cluster.context().unwrap();
    context.endpoints = vec!["127.0.0.1:1".to_owned()];
    let client = Client::lazy(&context, ClientOptions::default()).unwrap();
    let wait = Duration::from_millis(1);
    client
        .kept_mirror("web/", agent.join("state/cache/plain"))
        .start(StartPolicy::ServerThenCache { wait })
        .open()
        .await
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn an_agent_killed_while_caching_leaves_a_valid_cache() {
    let (mut cluster, client) = one_node().await;
    let mut agent = pair(&cluster);
    let mut number = 1;
    both(&client, number).await;
    agent.start().unwrap();
    until("the first", || installed(&agent) == Some(1)).await;
    until_kept(&agent, "plain").await;
    let mut newest = 1;
    let (mut saves, mut interrupted) = (0, 0);
    for round in 0..20 {
        if round >= nightly::or(5, 20) && saves > 0 {
            break;
        }
        let before = fs::read(cache(&agent)).unwrap();
        let until_then = rand::rng().random_range(1..50);
        for put in 0..50 {
            number += 1;
            both(&client, number).await;
            if put == until_then {
                agent.kill();
            }
        }
        let after = fs::read(cache(&agent)).unwrap();
        saves += u32::from(before != after);
        interrupted += u32::from(!kept(&agent, "plain", "cache-new").is_empty());
        let found = look_at_cache(&cluster, &agent).await;
        let view = found.mirror().view();
        let value = |key: &str| {
            let value = view.get(key).unwrap().value.clone().unwrap();
            format!("{value:?}")
        };
        assert_eq!(value("web/number"), value("web/twin"), "round {round}");
        let digits: String = value("web/number").matches(char::is_numeric).collect();
        let this: u64 = digits.parse().unwrap();
        assert!((newest..=number).contains(&this), "{this} after {newest}");
        newest = this;
        drop((view, found));
        agent.start().unwrap();
        until("it follows again", || installed(&agent) == Some(number)).await;
    }
    println!("{saves} kills came after a save, {interrupted} during one");
    assert!(saves > 0, "nothing was kept while it was killed");
    let before = fs::read(cache(&agent)).unwrap();
    both(&client, number + 1).await;
    until("the last", || installed(&agent) == Some(number + 1)).await;
    until_kept_anew(&agent, &before).await;
    lose_everything_but_the_cache(&mut cluster, &mut agent);
    agent.start().unwrap();
    until("it is back", || installed(&agent) == Some(number + 1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_denied_secret_holds_back_only_the_files_that_use_it() {
    let (mut cluster, client) = one_node().await;
    let operator = Operator::of(&cluster);
    recovery::set_up(&operator.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    operator
        .ok("role set app --allow read:app/ --allow reveal:app/password")
        .await;
    let identity = operator.create("identity issue app --role app").await;
    for key in ["app/password", "app/admin"] {
        client.secrets().put(key, PASSWORD).await.unwrap();
    }
    put(&client, &[("app/name", "app/password")]).await;
    let mut agent = Agent::new(&cluster, "agent", APP).unwrap();
    agent.set(&identity.context, APP).unwrap();
    let template =
        "{{ secret('app/password') }} {{ key('app/name') }} {{ secret(key('app/name')) }}";
    agent.write("app.j2", template).unwrap();
    let has = |agent: &Agent, text| agent.read("app/current/app.conf").contains(text);
    agent.start().unwrap();
    until("the file", || has(&agent, PASSWORD)).await;

    until_kept(&agent, "revealed").await;
    lose_everything_but_the_cache(&mut cluster, &mut agent);
    agent.start().unwrap();
    until("the file from the cache", || has(&agent, PASSWORD)).await;

    cluster.repair().unwrap();
    put(&client.with_timeout(TIMEOUT), &[("app/name", "app/admin")]).await;
    until("the reason", || {
        agent
            .log()
            .contains("the secret app/admin is not available")
    })
    .await;
    operator.ok("role set app --allow read,reveal:app/").await;
    until("the file with the new right", || has(&agent, "app/admin")).await;
}
