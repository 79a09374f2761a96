//! Apps: the files of a service on several machines, each of which is a folder here.

mod capture;
mod changes;
mod condition;
mod failover;
mod going_back;
mod model;
mod rules;

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
};

use holdfast_tests::{
    harness::{
        Cluster, Process, binaries,
        program::{self, ProgramOutput},
        wait,
    },
    operator::Operator,
    recovery,
};
use serde_json::{Value as Json, json};

use super::{TIMEOUT, until};

/// A machine with the app `shop` in `/etc/shop`.
struct Machine {
    name: &'static str,
    root: PathBuf,
    admin: Operator,
    agent: Option<Process>,
}

impl Machine {
    fn new(cluster: &Cluster, name: &'static str) -> Self {
        let root = cluster
            .folder()
            .path()
            .canonicalize()
            .unwrap()
            .join(format!("machine-{name}"));
        fs::create_dir_all(root.join("etc/shop")).unwrap();
        Self {
            name,
            root,
            admin: Operator::of(cluster),
            agent: None,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.join("etc/shop").join(name)
    }

    /// As editors do, by a rename.
    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let (path, new) = (self.path(name), self.root.join("new"));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&new, content).unwrap();
        fs::rename(new, path).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    async fn until_file(&self, name: &str, content: &str) {
        let has_it = wait::until_true(name, TIMEOUT, || self.read(name) == content).await;
        has_it.unwrap_or_else(|_| {
            panic!(
                "{} has {:?} in {name}, not {content:?}\n{}",
                self.name,
                self.read(name),
                self.log()
            )
        });
    }

    fn log(&self) -> String {
        fs::read_to_string(self.root.join("agent.log")).unwrap_or_default()
    }

    /// The files that the service has loaded, one line for each reload.
    fn reloads(&self) -> Vec<String> {
        let reloads = fs::read_to_string(self.root.join("reloads")).unwrap_or_default();
        reloads.lines().map(str::to_owned).collect()
    }

    /// Runs `kvctl app VERB shop` here.
    async fn app(&self, verb: &str, arguments: &[&str]) -> ProgramOutput {
        let mut all = vec!["app", verb, "shop", "--root", self.root.to_str().unwrap()];
        if ["add", "attach"].contains(&verb) {
            all.extend(["--node", self.name]);
        }
        program::kvctl(&self.admin.context, &[&all[..], arguments].concat()).await
    }

    fn settings(&self) -> PathBuf {
        self.root.join("etc/holdfast/apps/shop.toml")
    }

    fn start(&mut self) {
        self.start_with(&[]);
    }

    /// Commands find the machine in `$ROOT`.
    fn start_with(&mut self, environment: &[(&str, &str)]) {
        self.agent = None;
        let mut command = std::process::Command::new(binaries::kvagent());
        command.args(["run", "--config"]).arg(self.settings());
        command
            .env("ROOT", &self.root)
            .envs(environment.iter().copied());
        self.agent = Some(Process::spawn(&mut command, &self.root.join("agent.log")).unwrap());
    }

    async fn copies(&self, arguments: &[&str]) -> String {
        let mut command = tokio::process::Command::new(binaries::kvagent());
        command.args(["copies", "--config"]).arg(self.settings());
        program::run(command.args(arguments)).await.success()
    }

    /// The ids and contents of all copies.
    async fn kept(&self) -> Vec<(String, String)> {
        let mut kept = Vec::new();
        for line in self.copies(&[]).await.lines().skip(1) {
            let (id, file) = (line.split(' ').next().unwrap(), self.root.join("copy"));
            drop(fs::remove_file(&file));
            self.copies(&["--restore", id, "--to", file.to_str().unwrap()])
                .await;
            kept.push((id.to_owned(), fs::read_to_string(file).unwrap_or_default()));
        }
        kept
    }

    /// Waits until the findings and the fleet name the newest revision of the history as rejected, which is returned.
    async fn until_rejection_names_the_push(&self) -> u64 {
        let history = self.admin.json("app history shop").await;
        let pushed = history["versions"][0]["revision"].as_u64().unwrap();
        let finding = || self.admin.finding("client-rejected");
        let finding = wait::until("a rejection", TIMEOUT, finding).await.unwrap();
        let fleet = self.admin.run("fleet holdfast/apps/shop/").await.stdout;
        for shown in [&finding.to_string(), &fleet] {
            let named = format!("rejected revision {pushed}:");
            assert!(shown.contains(&named), "no {named} in {shown}");
        }
        assert!(fleet.contains(&format!(", not {pushed}")), "{fleet}");
        pushed
    }

    /// Waits until `app status` shows this node with a problem that contains these words. Empty: without a problem.
    async fn until_status(&self, words: &str) {
        let node = async || {
            let status: Json =
                serde_json::from_str(&self.admin.run("app status shop -o json").await.stdout)
                    .ok()?;
            status["nodes"]
                .as_array()?
                .iter()
                .find(|it| it["node"] == self.name)
                .cloned()
        };
        let is_so = |node: &Json| match words {
            "" => node["problems"] == json!([]) && node["state"] == "applied",
            _ => node["problems"].to_string().contains(words),
        };
        if wait::until(words, TIMEOUT, || async { node().await.filter(is_so) })
            .await
            .is_err()
        {
            panic!("no {words:?} in {:?}\n{}", node().await, self.log());
        }
    }
}

async fn cluster() -> Cluster {
    let cluster = Cluster::of(1).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    cluster
}

/// Two machines with running agents, and `1` in the files `a` and `b`. `bad` in `a` fails the check.
async fn attached(options: &[&str]) -> (Cluster, Machine, Machine) {
    let (cluster, first) = added(options).await;
    let mut second = Machine::new(&cluster, "n2");
    second.app("attach", &[]).await.success();
    second.start();
    second.until_status("").await;
    (cluster, first, second)
}

/// That app on the first machine alone.
async fn added(options: &[&str]) -> (Cluster, Machine) {
    let cluster = cluster().await;
    let mut first = Machine::new(&cluster, "n1");
    first.write("a", "1");
    first.write("b", "1");
    let mut arguments = vec!["/etc/shop", "--check", "! grep -q bad $ROOT/etc/shop/a"];
    if !options.contains(&"--reload") {
        arguments.extend(["--reload", RELOAD]);
    }
    first
        .app("add", &[&arguments, options].concat())
        .await
        .success();
    first.start();
    first.until_status("").await;
    (cluster, first)
}

const RELOAD: &str = "echo $(cat $ROOT/etc/shop/a $ROOT/etc/shop/b) >>$ROOT/reloads";

/// Every entry below a folder with its mode, and its content or target.
fn tree(folder: &Path) -> Vec<(PathBuf, u32, Vec<u8>)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let (path, name) = (entry.path(), PathBuf::from(entry.file_name()));
        let Ok(metadata) = entry.metadata() else {
            continue;
        };
        let target = fs::read_link(&path).map(|it| it.into_os_string().into_encoded_bytes());
        let content = target.or_else(|_| fs::read(&path)).unwrap_or_default();
        all.push((name.clone(), metadata.permissions().mode(), content));
        if metadata.is_dir() {
            all.extend(
                tree(&path)
                    .into_iter()
                    .map(|(below, mode, content)| (name.join(below), mode, content)),
            );
        }
    }
    all.sort();
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_arrive_byte_for_byte_and_the_ones_that_they_replace_are_kept() {
    let cluster = cluster().await;
    let [first, mut second] = ["n1", "n2"].map(|name| Machine::new(&cluster, name));
    first.write("web.config", "\u{feff}<authorization/>\r\npassword=hunter2");
    first.write("conf.d/näme with spaces", [0, 255, 1]);
    first.write("conf.d/large", vec![7; 1 << 20]);
    first.write("nothing", "");
    fs::create_dir(first.path("empty")).unwrap();
    fs::set_permissions(first.path("empty"), fs::Permissions::from_mode(0o2750)).unwrap();
    symlink("/usr/share/missing", first.path("link")).unwrap();
    fs::set_permissions(first.path("web.config"), fs::Permissions::from_mode(0o640)).unwrap();
    let expected = tree(&first.path(""));
    first.write("node-id", "n1");
    first.write(".web.config.swp", "editor");
    first
        .app(
            "add",
            &["/etc/shop", "--exclude", "node-id", "--dns", "shop.example"],
        )
        .await
        .success();

    second.write("web.config", "the default");
    second.write("old/site", "an old site");
    second.write("node-id", "n2");
    let shown = second.app("attach", &["--dry-run", "-q"]).await.stderr;
    assert!(
        shown.contains("changed /etc/shop/web.config") && shown.contains("privileges"),
        "{shown}"
    );
    assert!(!second.root.join("var").exists());
    for _ in ["first", "repeated"] {
        second.app("attach", &[]).await.success();
    }
    assert_eq!(
        second.settings().metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );
    second.start();
    second.until_status("").await;
    assert_eq!(second.read("node-id"), "n2");
    fs::remove_file(second.path("node-id")).unwrap();
    assert!(tree(&second.path("")) == expected);
    let mut kept: Vec<_> = second
        .kept()
        .await
        .into_iter()
        .map(|(_, content)| content)
        .collect();
    kept.sort();
    assert_eq!(kept, ["an old site", "the default"]);
    let key = second
        .root
        .join("var/lib/kvagent/apps/shop/certificate/current/key.pem");
    until("the certificate", || key.exists()).await;

    let export = cluster.folder().join("export");
    first
        .admin
        .ok(&format!("app export shop --root {}", export.display()))
        .await;
    assert!(tree(&export.join("etc/shop")) == expected);
    for folder in [cluster.dir(0), &second.root.join("var")] {
        let has_password =
            |(.., content): &(_, _, Vec<u8>)| content.windows(7).any(|it| it == b"hunter2");
        assert!(!tree(folder).iter().any(has_password));
    }
    let write = first
        .admin
        .run("can shop.n2 write holdfast/apps/shop/files/manifest")
        .await;
    assert!(write.stdout.starts_with("no"), "{write:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_is_named_before_anything_is_stored() {
    let cluster = cluster().await;
    let machine = Machine::new(&cluster, "n1");
    machine.write("a", "1");
    machine.write("error.log", "");
    machine.write("users", "SQLite format 3\0");
    machine.write("large", vec![0; (1 << 20) + 1]);
    let _socket = std::os::unix::net::UnixListener::bind(machine.path("socket")).unwrap();
    let refused = machine.app("add", &["/etc/shop"]).await;
    refused.fails(
        1,
        &[
            "error.log is a log",
            "users is a database",
            "large is larger",
            "socket is a socket",
        ],
    );
    machine
        .app("add", &["/etc"])
        .await
        .fails(2, &["/etc/holdfast"]);
    machine
        .app("add", &["/etc/shop/a", "--address", "192.0.2.50"])
        .await
        .fails(2, &["/24"]);
    let of_node = ["/etc/shop/a", "--exec", "true", "--address", "127.0.0.1/8"];
    machine
        .app("add", &of_node)
        .await
        .fails(2, &["address of the node n1"]);
    assert_eq!(machine.admin.json("status").await["revision"], 0);

    let add = |name: &str| {
        format!(
            "app add {name} /etc/shop/a --root {} --no-attach --exec true --address 192.0.2.50/24",
            machine.root.display()
        )
    };
    machine.admin.ok(&add("till")).await;
    machine
        .admin
        .run(&add("shop"))
        .await
        .fails(2, &["address of the app till"]);
    machine.admin.ok(&(add("shop") + " --reuse-address")).await;
    machine.app("set", &["--grace", "5s"]).await.success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_changed_definition_takes_effect_only_through_attach() {
    let (_cluster, mut first, mut second) = attached(&["--capture"]).await;
    fs::write(first.root.join("etc/other"), "other").unwrap();
    let wider = [
        "/etc/shop",
        "/etc/other",
        "--reload",
        "touch $ROOT/new-command",
    ];
    first.app("add", &wider).await.fails(1, &["--replace"]);
    let replacing = first
        .app("add", &[&wider[..], &["--replace"]].concat())
        .await;
    replacing.fails(2, &["this removes --check", "--yes"]);
    let setting = [
        &["--add-path"],
        &wider[1..],
        &["--unset", "capture", "--yes"],
    ]
    .concat();
    first.app("set", &setting).await.success();
    first.start();
    first.until_status("").await;
    first.app("attach", &[]).await.success();
    let may_capture = async || first.admin.ok("role list app-shop").await.contains("write");
    assert!(may_capture().await);
    first.write("a", "2");
    first.app("push", &["--now"]).await.success();
    second.until_file("a", "2").await;
    second.until_status("kvctl app attach shop").await;
    let (file, command) = (
        second.root.join("etc/other"),
        second.root.join("new-command"),
    );
    assert!(!file.exists() && !command.exists());

    second.app("attach", &[]).await.fails(2, &["--yes"]);
    second.app("attach", &["--yes"]).await.success();
    second.start();
    until("the new path and command", || {
        file.exists() && command.exists()
    })
    .await;
    second.until_status("").await;
    second.app("attach", &[]).await.success();
    assert!(!may_capture().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_in_place_of_a_folder_is_never_followed() {
    let (_cluster, first, second) = attached(&[]).await;
    let outside = second.root.join("outside");
    fs::create_dir(&outside).unwrap();
    symlink(&outside, first.path("sub")).unwrap();
    first.app("push", &["--now"]).await.success();
    until("the link", || second.path("sub").is_symlink()).await;
    first.until_status("").await;

    fs::remove_file(first.path("sub")).unwrap();
    first.write("sub/program", "#!/bin/sh");
    fs::set_permissions(
        first.path("sub/program"),
        fs::Permissions::from_mode(0o6755),
    )
    .unwrap();
    first.app("push", &["--now"]).await.success();
    second.until_file("sub/program", "#!/bin/sh").await;
    assert!(tree(&outside).is_empty());
    assert_eq!(
        second
            .path("sub/program")
            .metadata()
            .unwrap()
            .permissions()
            .mode()
            & 0o7777,
        0o755
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_attaches_with_a_token_and_keeps_its_files_when_the_app_is_removed() {
    let (cluster, mut first, mut second) = attached(&[]).await;
    let mut third = Machine::new(&cluster, "n3");
    let token = first.admin.ok("app token shop").await;
    third.admin.context = cluster.folder().join("no-context");
    third
        .app("attach", &["--token", token.trim()])
        .await
        .success();
    third.start();
    third.until_file("a", "1").await;
    third.agent = None;
    let detached = third.app("detach", &[]).await;
    assert!(
        detached
            .stderr
            .contains("kvctl grant remove shop.n3 app-shop"),
        "{detached:?}"
    );
    first.admin.ok("grant remove shop.n3 app-shop").await;

    first
        .app("remove", &["--yes"])
        .await
        .fails(1, &["attached on n2"]);
    (first.agent, second.agent) = (None, None);
    second.app("detach", &[]).await.success();
    for _ in ["first", "repeated"] {
        first.app("remove", &["--yes"]).await.success();
    }
    assert_eq!(first.admin.json("list holdfast/").await["count"], 0);
    assert_eq!([&first, &second, &third].map(|it| it.read("a")), ["1"; 3]);

    first.write("a", "2");
    first.app("add", &["/etc/shop"]).await.success();
    second.app("attach", &[]).await.success();
    second.start();
    second.until_file("a", "2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root, setfacl, and the files of nginx and Samba"]
async fn real_settings_keep_their_owners_and_a_replaced_file_its_acl() {
    let cluster = cluster().await;
    let [first, mut second] = ["n1", "n2"].map(|name| Machine::new(&cluster, name));
    let shell = async |machine: &Machine, script: &str| {
        let mut command = tokio::process::Command::new("sh");
        program::run(command.args(["-ec", script]).current_dir(machine.path("")))
            .await
            .success()
    };
    shell(
        &first,
        "cp -a /etc/nginx /usr/share/samba/smb.conf .; chown daemon:www-data smb.conf",
    )
    .await;
    shell(
        &second,
        "echo old >smb.conf; setfacl -m user:nobody:r smb.conf",
    )
    .await;
    first
        .app(
            "add",
            &[
                "/etc/shop",
                "--check",
                "testparm -s $ROOT/etc/shop/smb.conf",
            ],
        )
        .await
        .success();
    second.app("attach", &[]).await.success();
    second.start();
    second.until_status("").await;
    assert!(tree(&first.path("")) == tree(&second.path("")));
    let access = shell(&second, "getfacl smb.conf").await;
    assert!(
        ["owner: daemon", "group: www-data", "user:nobody:r--"]
            .iter()
            .all(|it| access.contains(it)),
        "{access}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_newly_excluded_file_stays_on_nodes_with_the_earlier_definition() {
    let (_cluster, first, second) = attached(&["--capture"]).await;
    let narrower = [
        "/etc/shop",
        "--capture",
        "--exclude",
        "b",
        "--replace",
        "--yes",
        "--no-attach",
    ];
    first.app("add", &narrower).await.success();
    first.until_status("kvctl app attach shop").await;
    fs::remove_file(first.path("b")).unwrap();
    first.until_status("no longer contains /etc/shop/b").await;
    first.write("a", "2");
    let pushed = first.app("push", &["--now"]).await;
    assert!(
        pushed.stderr.contains("no longer part of shop"),
        "{pushed:?}"
    );
    second.until_file("a", "2").await;
    assert_eq!(second.read("b"), "1");
}
