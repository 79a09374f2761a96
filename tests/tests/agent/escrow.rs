//! An agent enrols itself and keeps a secret in escrow. Whatever happens, the one in use is stored.

mod doubts;
mod mishaps;
mod model;
mod years;

use std::{fs, path::Path, process::Command};

use holdfast_tests::{
    harness::{Agent, Cluster, wait},
    operator::Operator,
    recovery,
};
use serde_json::Value as Json;

use crate::{TIMEOUT, one_node, until};

/// Replaces a password atomically, and keeps a list of all.
const SET_PASSWORD: &str =
    r#"cd "$(dirname "$0")"; cat >new; cat new >>all; echo >>all; mv new password"#;

/// Like a disk that knows the id of its key. It cannot be changed while the file `broken` exists.
const DISK: &str = r#"# holdfast-escrow: --check
cd "$(dirname "$0")"
if [ "$1" = --check ]; then [ "$(cat id)" = "$HOLDFAST_ESCROW_ID" ] || exit 3; exit 0; fi
[ ! -e broken ] && cat >password && printf %s "$HOLDFAST_ESCROW_ID" >id"#;

struct Subject {
    agent: Agent,
    admin: Operator,
    desk: Operator,
    cluster: Cluster,
}

impl Subject {
    /// The agent is not started yet. `settings` are those of `[[escrow]]`, and run `@DIR@/use` by default.
    async fn new(settings: &str) -> Self {
        Self::on(one_node().await.0, settings).await
    }

    async fn on(cluster: Cluster, settings: &str) -> Self {
        let admin = Operator::of(&cluster);
        recovery::set_up(&admin.context, &cluster.folder().join("shares"))
            .await
            .unwrap();
        admin
            .ok("role set machine --allow read,create:escrow/{identity}/")
            .await;
        admin
            .ok("role set desk --allow list,reveal+reason:escrow/")
            .await;
        let desk = admin.create("identity issue desk --role desk").await;
        let agent = enrolling(
            &cluster,
            "pc-17",
            &admin.token("--role machine").await,
            settings,
        );
        Self {
            agent,
            admin,
            desk,
            cluster,
        }
    }

    /// The keys of the machine, newest first.
    async fn keys(&self) -> Vec<Json> {
        self.desk.json("escrow find pc-17").await["keys"]
            .as_array()
            .unwrap()
            .clone()
    }

    /// Waits until the newest key is in use and is not this one, and returns its id.
    async fn active_other_than(&self, id: &str) -> String {
        let found = wait::until("a new key", TIMEOUT, || async {
            let newest = self.keys().await.into_iter().next()?;
            (newest["state"] == "active" && newest["id"] != id)
                .then(|| newest["id"].as_str().unwrap().to_owned())
        });
        found
            .await
            .unwrap_or_else(|error| panic!("{error}: {}", self.agent.log()))
    }

    /// The kinds of problems that the report has for a machine.
    async fn problems_of(&self, machine: &str) -> Vec<String> {
        let report = self.desk.json("escrow report").await;
        let problems = report["problems"].as_array().unwrap().iter();
        let own = problems.filter(|it| it["machine"] == machine);
        own.map(|it| it["problem"].as_str().unwrap().to_owned())
            .collect()
    }

    /// Returns the path of a new backup.
    async fn backup(&self) -> String {
        let name = format!("{:08x}.backup", rand::random::<u32>());
        let backup = self.cluster.folder().join(name).display().to_string();
        let line = format!("backup create --out {backup}");
        self.admin.ok(&line).await;
        backup
    }

    /// Replaces the cluster with a backup. Clients keep their identities.
    async fn restore(&mut self, backup: &str) {
        let folder = self.cluster.folder().path();
        let [shares, ca] =
            ["all-shares", "ca.crt"].map(|name| folder.join(name).display().to_string());
        let files = fs::read_dir(folder.join("shares")).unwrap();
        let texts = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
        fs::write(&shares, texts.collect::<String>()).unwrap();
        fs::copy(self.desk.context.with_file_name("ca.crt"), &ca).unwrap();
        self.cluster.destroy_all().unwrap();
        let arguments = [
            "--keep-identity",
            "--from",
            backup,
            "--shares-file",
            &shares,
            "--authority",
            &ca,
        ];
        self.cluster.restore(&arguments).await.unwrap();
    }

    async fn reveal(&self, text: &str) -> String {
        self.desk
            .ok(&format!("escrow reveal {text} --reason ticket-4711"))
            .await
    }
}

fn enrolling(cluster: &Cluster, name: &str, token: &str, escrow: &str) -> Agent {
    let agent = Agent::new(cluster, name, "").unwrap();
    let exec = if escrow.contains("exec") {
        ""
    } else {
        "exec = [\"@DIR@/use\"]"
    };
    let settings = format!(
        "[enroll]\ntoken_file = \"token\"\nname = \"{name}\"\n[[escrow]]\nname = \"disk\"\n{exec}\n{escrow}\n"
    );
    agent
        .set(Path::new("identity/context.toml"), &settings)
        .unwrap();
    agent.write("token", token).unwrap();
    agent.write_script("use", SET_PASSWORD).unwrap();
    agent
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_password_is_valid_and_is_found_by_the_id_of_its_protector() {
    let mut subject = Subject::new("format = \"bitlocker\"\ncheck = [\"@DIR@/check\"]").await;
    let add = r#"cd "$(dirname "$0")"; cat >password; echo "$HOLDFAST_ESCROW_PROTECTOR" >replaced
cat /proc/sys/kernel/random/uuid >id; printf 'added\r\n{%s}\r\n' "$(cat id)"; cat password"#;
    let check = r#"grep -qix "$HOLDFAST_ESCROW_PROTECTOR" "$(dirname "$0")/id" || exit 3"#;
    subject.agent.write_script("use", add).unwrap();
    subject.agent.write_script("check", check).unwrap();
    subject.agent.start().unwrap();
    let (mut id, mut earlier) = (String::new(), Vec::new());
    for _ in 0..2 {
        if !id.is_empty() {
            subject.admin.ok("escrow rotate pc-17").await;
            subject.agent.start().unwrap();
        }
        id = subject.active_other_than(&id).await;
        let protector = subject.agent.read("id").trim().to_uppercase();
        let is_stored =
            || async { (subject.keys().await[0]["protector"] == *protector).then_some(()) };
        wait::until("the protector", TIMEOUT, is_stored)
            .await
            .unwrap();
        let password = subject.agent.read("password");
        let is_valid = |group: &str| {
            group.len() == 6
                && group
                    .parse()
                    .is_ok_and(|it: u32| it.is_multiple_of(11) && it < 720_896)
        };
        assert!(
            password.len() == 55 && password.split('-').all(is_valid),
            "{password}"
        );
        earlier.push((protector, password));
    }
    assert_eq!(subject.agent.read("replaced").trim(), earlier[0].0);
    for (protector, password) in &earlier {
        assert_eq!(subject.reveal(&protector[..8]).await, *password);
        assert!(!subject.agent.log().contains(password));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_help_desk_finds_and_reveals_a_key_which_is_then_replaced() {
    let mut subject = Subject::new("after_reveal = \"1s\"").await;
    let problems = async |desk: &Operator, options: &str| {
        let report = desk.json(&format!("escrow report{options}")).await;
        let problems = report["problems"].as_array().unwrap().iter();
        problems
            .map(|it| format!("{} {}", it["problem"], it["machine"]).replace('"', ""))
            .collect::<Vec<_>>()
    };
    subject
        .admin
        .create("identity issue idle --role machine")
        .await;
    subject.agent.start().unwrap();
    let id = subject.active_other_than("").await;
    subject.agent.kill();
    let (desk, password) = (&subject.desk, subject.agent.read("password"));
    assert_eq!(problems(desk, "").await, ["missing idle"]);
    assert_eq!(
        problems(desk, " --max-age 1ms").await,
        ["missing idle", "old pc-17"]
    );
    assert!(desk.ok("secret list").await.contains(&id));
    assert!(desk.ok("escrow find PC-1").await.contains(&id));
    desk.run("escrow reveal pc-1 --reason x")
        .await
        .fails(1, &["part of a name"]);
    desk.run("escrow reveal pc-17")
        .await
        .fails(1, &["reason is required"]);
    assert_eq!(problems(desk, "").await, ["missing idle"]);

    let short = format!("escrow reveal {} --reason x", &id[..7]);
    desk.run(&short).await.fails(1, &["less than 8"]);
    assert_eq!(subject.reveal(&id[..9].to_lowercase()).await, password);
    wait::until("the mark", TIMEOUT, || async {
        (problems(desk, "").await == ["missing idle", "revealed pc-17"]).then_some(())
    })
    .await
    .unwrap();
    assert!(
        desk.ok("escrow report --format csv")
            .await
            .contains(r#","client/desk""#)
    );
    let denials = subject.admin.ok("audit report --identity desk").await;
    assert_eq!(denials.matches("denied").count(), 1, "{denials}");

    subject.agent.start().unwrap();
    subject.active_other_than(&id).await;
    subject.admin.ok("identity revoke idle --yes").await;
    assert!(problems(&subject.desk, "").await.is_empty());
    assert_eq!(subject.keys().await[1]["state"], "replaced");
    assert_eq!(
        subject.reveal("pc-17").await,
        subject.agent.read("password")
    );
    assert!(!subject.agent.log().contains(&password));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_changes_without_servers_and_a_failing_program_gets_the_same_secret_again() {
    let mut subject = Subject::new("max_age = \"1s\"").await;
    let failing = r#"cd "$(dirname "$0")"; tee -a tried >&2; echo >>tried; exit 3"#;
    subject.agent.write_script("use", failing).unwrap();
    subject.agent.start().unwrap();
    until("three attempts", || {
        subject.agent.read("tried").lines().count() > 3
    })
    .await;
    let tried = subject.agent.read("tried");
    let secret = tried.lines().next().unwrap();
    assert_eq!(subject.keys().await.len(), 1);
    assert_eq!(subject.reveal("pc-17").await, secret);
    assert!(
        subject.agent.log().contains("a program has failed")
            && !subject.agent.log().contains(secret)
    );
    wait::until("a finding", TIMEOUT, || async {
        subject
            .admin
            .run("check")
            .await
            .stdout
            .contains("exit status 3")
            .then_some(())
    })
    .await
    .unwrap();

    subject.agent.kill();
    subject.cluster.kill(0);
    subject.agent.write_script("use", SET_PASSWORD).unwrap();
    subject.agent.start().unwrap();
    until("a failed attempt", || {
        subject.agent.log().contains("no server")
    })
    .await;
    assert_eq!(subject.agent.read("all"), "");
    subject.cluster.run(0).unwrap();
    let first = subject.active_other_than("").await;
    subject.active_other_than(&first).await;
}

#[cfg(debug_assertions)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_crash_at_any_step_the_secret_in_use_is_stored() {
    let mut subject = Subject::new("after_reveal = \"1ms\"").await;
    subject.agent.start().unwrap();
    let mut id = subject.active_other_than("").await;
    for (step, in_use) in [
        ("escrow stored", 1),
        ("escrow used", 0),
        ("escrow recorded", 0),
    ] {
        subject.agent.kill();
        subject.reveal("pc-17").await;
        let agent = subject
            .agent
            .start_with(&[("HOLDFAST_DIE_AT", step)])
            .unwrap();
        tokio::task::block_in_place(|| agent.wait(TIMEOUT)).unwrap();
        let keys = subject.keys().await;
        assert_eq!(
            [&keys[0]["state"], &keys[1]["state"]],
            ["unconfirmed", "doubtful"],
            "{step}"
        );
        let stored = subject.reveal(keys[in_use]["id"].as_str().unwrap()).await;
        assert_eq!(stored, subject.agent.read("password"), "{step}");

        subject.agent.start().unwrap();
        wait::until("a key that nobody has seen", TIMEOUT, || async {
            let newest = subject.keys().await.remove(0);
            (newest["state"] == "active" && newest["revealed_at"].is_null() && newest["id"] != id)
                .then_some(())
        })
        .await
        .unwrap();
        id = subject.active_other_than("").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs cryptsetup"]
async fn the_deposited_key_opens_a_luks_image_also_after_an_interrupted_replacement() {
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/agent/packaging/luks-escrow.sh");
    let settings = "exec = ['@DIR@/luks', '@DIR@/image', '@DIR@/own.key']\nafter_reveal = '1ms'";
    let mut subject = Subject::new(settings).await;
    // Root would not run it from the checkout of another user.
    fs::copy(script, subject.agent.join("luks")).unwrap();
    let folder = subject.agent.join("");
    let cryptsetup = |line: &str| {
        let ran = Command::new("cryptsetup")
            .args(line.split(' '))
            .current_dir(&folder)
            .output()
            .unwrap();
        ran.status
            .success()
            .then(|| String::from_utf8(ran.stdout).unwrap())
    };
    let opens = |key: &str| {
        fs::write(folder.join("tried.key"), key).unwrap();
        cryptsetup("open --test-passphrase --key-file tried.key image").is_some()
    };
    fs::File::create(folder.join("image"))
        .unwrap()
        .set_len(20 << 20)
        .unwrap();
    fs::write(folder.join("own.key"), "the user's key").unwrap();
    let fast = "--pbkdf pbkdf2 --pbkdf-force-iterations 1000";
    cryptsetup(&format!(
        "luksFormat -q --type luks2 {fast} --key-file own.key image"
    ))
    .unwrap();

    let foreign = format!("luksAddKey {fast} --key-file own.key --key-slot 31 image foreign.key");
    fs::write(folder.join("foreign.key"), "foreign").unwrap();
    cryptsetup(&foreign).unwrap();

    let (mut id, mut earlier) = (String::new(), Vec::<String>::new());
    for round in 0..3 {
        if round == 2 {
            // As if the script had been killed after it added a key.
            let token: Json =
                serde_json::from_str(&cryptsetup("token export --token-id 31 image").unwrap())
                    .unwrap();
            let begun = serde_json::json!({
                "type": "holdfast-escrow", "keyslots": [], "new": "20", "old": token["keyslots"][0], "salt": token["salt"],
            });
            fs::write(folder.join("token.json"), begun.to_string()).unwrap();
            cryptsetup("token import --token-id 30 --json-file token.json image").unwrap();
            fs::write(folder.join("left.key"), "left over").unwrap();
            cryptsetup(&format!(
                "luksAddKey {fast} --key-file own.key --key-slot 20 image left.key"
            ))
            .unwrap();
            earlier.push("left over".to_owned());
        }
        subject.agent.start().unwrap();
        id = subject.active_other_than(&id).await;
        subject.agent.kill();
        assert!(
            cryptsetup("token export --token-id 31 image")
                .unwrap()
                .contains(&id)
        );
        let key = subject.reveal("pc-17").await;
        assert!(opens(&key) && opens("the user's key") && !earlier.iter().any(|key| opens(key)));
        earlier.push(key);
    }

    // The header shows that the key is gone. The slow default keeps the reveals above from replacing it.
    let settings = subject.agent.read("kvagent.toml").replace("1ms", "8h");
    subject.agent.write("kvagent.toml", &settings).unwrap();
    let revealed = subject.reveal("pc-17").await;
    let mut reencrypt = Command::new("sh");
    // It asks for the key of each slot, in their order.
    let line = format!(
        "printf \"the user's key\\n{revealed}\\nforeign\\n\" | cryptsetup reencrypt -q --force-offline-reencrypt {fast} image"
    );
    let reencrypted = reencrypt.args(["-c", &line]).current_dir(&folder).status();
    assert!(reencrypted.unwrap().success() && opens(&revealed));
    subject.agent.start().unwrap();
    id = subject.active_other_than(&id).await;
    subject.agent.kill();
    assert!(!opens(&revealed));
    for mishap in [
        format!("luksChangeKey {fast} --key-file tried.key image left.key"),
        format!("luksFormat -q --type luks2 {fast} --key-file own.key image"),
    ] {
        assert!(opens("foreign") && opens(&subject.reveal("pc-17").await));
        cryptsetup(&mishap).unwrap();
        subject.agent.start().unwrap();
        id = subject.active_other_than(&id).await;
        subject.agent.kill();
        // The user has made it a passphrase.
        assert_eq!(opens("left over"), mishap.starts_with("luksChangeKey"));
    }
    assert!(opens(&subject.reveal("pc-17").await));
    assert_eq!(subject.keys().await[0]["checked"], true);
}

/// Thousands of machines once left a busy node together, and their handshakes kept it overloaded for over a minute.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_machine_keeps_its_connection_to_a_node_that_answers_late() {
    let mut subject = Subject::new("after_reveal = \"1s\"").await;
    subject.agent.start().unwrap();
    subject.active_other_than("").await;
    let descriptors = format!("/proc/{}/fd", subject.agent.process().pid());
    let sockets = || {
        fs::read_dir(&descriptors)
            .unwrap()
            .filter_map(|file| fs::read_link(file.ok()?.path()).ok())
            .filter(|target| target.to_string_lossy().starts_with("socket:"))
            .collect::<Vec<_>>()
    };
    let (before, logged) = (sockets(), subject.agent.log().len());
    subject.cluster.freeze(0);
    until("a call to time out", || {
        subject.agent.log()[logged..].contains("not up to date")
    })
    .await;
    assert_eq!(sockets(), before);
}
