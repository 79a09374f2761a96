//! Root runs the programs on folders that belong to another user.

mod settings;

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use holdfast_server::internal::{identity::CertificateAuthority, operator::write_context};
use holdfast_tests::harness::{
    Process, binaries, ports,
    program::{self, ProgramOutput},
    wait,
};
use tokio::process::Command;

const USER: u32 = 65_534;

/// A node in the folder `node` of another user, and the file `root/file`.
struct Setup {
    folder: tempfile::TempDir,
    address: String,
}

impl Setup {
    async fn new() -> Self {
        let [port] = ports::free();
        let this = Self {
            folder: tempfile::tempdir().unwrap(),
            address: format!("127.0.0.1:{port}"),
        };
        this.run("chmod 755 .").await.success();
        this.run("install -d -m 755 root").await.success();
        fs::write(this.at("root/file"), "root's").unwrap();
        this.run(&format!("install -d -m 700 -o {USER} node other home"))
            .await
            .success();
        this.run(&format!("kvd init --dir node --listen {}", this.address))
            .await
            .success();
        this
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let (program, arguments) = line.split_once(' ').unwrap();
        let mut command = Command::new(if program.starts_with("kv") {
            binaries::kvd().with_file_name(program)
        } else {
            Path::new(program).to_owned()
        });
        command.args(arguments.split(' ')).current_dir(&self.folder);
        command.env("HOLDFAST_CONTEXT", "node/context/admin.toml");
        command.env("XDG_STATE_HOME", self.at("state"));
        command
    }

    async fn run(&self, line: &str) -> ProgramOutput {
        program::run(&mut self.command(line)).await
    }

    async fn start(&self) -> Process {
        let mut command = self.command("kvd run --dir node");
        let node = Process::spawn(command.as_std_mut(), &self.at("log")).unwrap();
        let serves = || async { (self.run("kvctl put a/b c").await.code == Some(0)).then_some(()) };
        wait::until("the node", Duration::from_secs(60), serves)
            .await
            .unwrap();
        node
    }

    fn link(&self, name: &str, target: &str) {
        drop(fs::remove_file(self.at(name)));
        symlink(self.at(target), self.at(name)).unwrap();
    }

    async fn make_renewal_due(&self) {
        let read = |name| fs::read_to_string(self.at("node/tls").join(name)).unwrap();
        let authority = CertificateAuthority::load(&read("ca.crt"), &read("ca.key")).unwrap();
        let issued = SystemTime::now() - Duration::from_hours(300 * 24);
        let endpoints = [
            self.address.clone(),
            self.address.replace("127.0.0.1", "localhost"),
        ];
        write_context(
            &self.at("node/context"),
            &authority,
            "admin",
            &endpoints,
            issued,
        )
        .unwrap();
        self.run(&format!("chown -R {USER} node/context"))
            .await
            .success();
    }

    async fn assert_root_owns_nothing(&self, folder: &str) {
        let find = format!("find {folder} -ignore_readdir_race -user root");
        assert_eq!(self.run(&find).await.success(), "");
    }
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn kvctl_maintains_the_context_of_a_user_but_no_file_of_root_that_it_names() {
    let setup = Setup::new().await;
    let _node = setup.start().await;
    setup.make_renewal_due().await;
    setup
        .run("cp node/context/ca.crt root/bundle")
        .await
        .success();
    setup.run("chmod 644 root/bundle").await.success();
    setup
        .run("sed -i s,ca.crt,../../root/bundle, node/context/admin.toml")
        .await
        .success();
    let inode = || setup.at("root/bundle").metadata().unwrap().ino();
    let before = inode();
    setup
        .run("kvctl list")
        .await
        .fails(0, &["could not be renewed", "root does not write"]);
    setup
        .run("kvctl ca replace --yes")
        .await
        .fails(2, &["root does not write"]);
    assert_eq!(inode(), before);
    fs::set_permissions(setup.at("root/bundle"), fs::Permissions::from_mode(0o600)).unwrap();
    setup
        .run("kvctl list")
        .await
        .fails(2, &["root does not read"]);

    setup.make_renewal_due().await;
    setup
        .run("kvctl member list")
        .await
        .fails(0, &["was renewed", "now lists all members"]);
    setup.run("kvctl context refresh").await.success();
    setup.run("kvctl ca replace --yes").await.success();
    setup.assert_root_owns_nothing("node").await;

    setup.link("other/link", "root/bundle");
    setup
        .run("kvctl put a/c --file other/link")
        .await
        .fails(2, &["root does not read"]);
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn kvd_works_with_the_rights_of_the_folders_owner() {
    let setup = Setup::new().await;
    let mut node = setup.start().await;
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    assert!(
        status.contains(&format!("Uid:\t{USER}\t{USER}\t{USER}")),
        "{status}"
    );
    setup
        .run("kvctl backup create --out backup")
        .await
        .success();
    node.kill();
    let set_address = format!("kvd set-address --dir node n1={}", setup.address);
    // The owner cannot always reach its folder.
    for mode in [700, 755] {
        setup.run(&format!("chmod {mode} .")).await.success();
        setup.run(&set_address).await.success();
        setup.run("kvd operator renew --dir node").await.success();
    }
    setup
        .run("kvd restore --from backup --node-dir node --dir other")
        .await
        .success();
    setup.assert_root_owns_nothing("node other").await;
    setup
        .run("kvd operator renew --dir node --out own")
        .await
        .success();
    assert_eq!(setup.at("own/admin.key").metadata().unwrap().uid(), 0);

    setup.link("node/lock", "root/file");
    setup
        .run(&set_address)
        .await
        .fails(1, &["permission denied"]);
    fs::remove_dir_all(setup.at("node/context")).unwrap();
    setup.link("node/context", "root");
    setup
        .run("kvd operator renew --dir node")
        .await
        .fails(1, &["permission denied"]);
    setup
        .run("kvd dev --dir node/context/dev --nodes 1 --base-port 0")
        .await
        .fails(1, &["root does not"]);
    setup
        .run("kvd init --dir node/context/new")
        .await
        .fails(1, &["root does not write"]);
    assert_eq!(fs::read(setup.at("root/file")).unwrap(), b"root's");
    assert_eq!(fs::read_dir(setup.at("root")).unwrap().count(), 1);

    // A node of root works below a folder of another user, but not in one.
    setup.run("kvd init --dir home/roots").await.success();
    assert_eq!(setup.at("home/roots/tls").metadata().unwrap().uid(), 0);
    let renew = "kvd operator renew --dir home/roots";
    setup.run(renew).await.success();
    setup
        .run(&format!("chown {USER} home/roots"))
        .await
        .success();
    setup.run(renew).await.fails(1, &["root does not use"]);
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn kvagent_follows_no_link_of_a_user_to_files_of_root() {
    let setup = Setup::new().await;
    let _node = setup.start().await;
    fs::write(setup.at("agent.toml"), AGENT_SETTINGS).unwrap();
    let render = "kvagent render --once --config agent.toml";
    setup.run(render).await.success();
    setup
        .run(&format!("chown {USER} other/records"))
        .await
        .success();
    setup.run(render).await.fails(0, &["ignoring a record"]);

    setup.run("chmod 600 root/file").await.success();
    setup.link("other/records/a.json.new", "root/file");
    setup.run(render).await.success();
    assert!(!setup.at("other/records/a.json.new").is_symlink());
    assert_eq!(fs::read(setup.at("root/file")).unwrap(), b"root's");
}

const AGENT_SETTINGS: &str = r#"
state = "other"

[[set]]
name = "a"
folder = "set"
prefixes = ["a/"]

[[set.file]]
path = "file"
format = "json"
"#;
