//! The program of the guide about embedding, through the loss of one, two and all folders.

use std::{fs, path::PathBuf};

use holdfast_client::Context;
use holdfast_tests::harness::{
    Folder, binaries, ports,
    program::{kvctl, run},
    wait,
};
use rand::seq::SliceRandom as _;

use super::{Instance, TIMEOUT, build_project, code_blocks, leader_of_three_voters};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds a project with the newest dependencies"]
async fn first_embedded_replicas_of_the_manual_survive_outages() {
    let blocks = code_blocks("embedding", "rust");
    let [main, test, certificate, repairs, route] = blocks.try_into().unwrap();
    assert!(route.lines().count() <= 20);
    let main = main.replace("    let node", &format!("{repairs}\n    let node"));
    let main = main.replace("    let config", &format!("{certificate}\n    let config"));
    let source = [&main, &test, &route, ROUTE_TEST].join("\n\n");
    let program = build_project("embedding", &source).await;
    let mut site = Site::new(program);
    let mut order = [0, 1, 2];
    order.shuffle(&mut rand::rng());
    println!("the order is {order:?}");

    site.start(order[0], "");
    let log = site.running(order[0]).process.as_ref().unwrap().log();
    let awaited = format!("{} does not answer", site.addresses[order[1]]);
    let names_it = || fs::read_to_string(log).unwrap().contains(&awaited);
    wait::until_true("the reason of the wait", TIMEOUT, names_it)
        .await
        .unwrap();
    site.start(order[1], "");
    site.start(order[2], "");
    site.wait_for("30 s, 4711").await;

    // A value that a new cluster would not have, written without the leader.
    let secret = site.folder.join("secret");
    fs::write(&secret, format!("{}\n", site.secrets[1])).unwrap();
    let mut renew = tokio::process::Command::new(binaries::kvd());
    renew.current_dir(site.folder.path());
    renew.args(["operator", "renew", "--dir", "0/store", "--out", "admin"]);
    run(renew.arg("--recovery-secret-file").arg(&secret))
        .await
        .success();
    let context = site.folder.join("admin/admin.toml");
    Context::set_endpoints(&context, &site.addresses).unwrap();
    let leader = leader_of_three_voters(&context).await;
    let is_leader = |address: &String| address.replace(['.', ':'], "-") == leader;
    let leader = site.addresses.iter().position(is_leader).unwrap();
    site.instances[leader] = None;
    kvctl(&context, &["put", "app/timeout", "40"])
        .await
        .success();
    site.start(leader, "");
    site.running(leader).wait_for(CHANGED).await;
    let backup = site.folder.join("backup");
    let create = ["backup", "create", "--out", backup.to_str().unwrap()];
    kvctl(&context, &create).await.success();
    // Replicas record a commit with the next write or after a pause. The kill must not come before both.
    site.instances[(leader + 1) % 3] = None;
    kvctl(&context, &["put", "other", "1"]).await.success();

    site.instances = Default::default();
    site.start(leader, "");
    site.wait_for(CHANGED).await;

    for (lost, repair) in [
        (&order[..1], "replace"),
        (&order[1..], "recover"),
        (&order[..], "restore"),
    ] {
        site.lose(lost);
        site.start(order[0], repair);
        site.start(order[1], "");
        site.start(order[2], "");
        site.wait_for(CHANGED).await;
    }

    site.lose(&order);
    let mut restore = tokio::process::Command::new(binaries::kvd());
    restore
        .args(["restore", "--listen", &site.addresses[2], "--dir"])
        .arg(site.store(2));
    restore
        .arg("--from")
        .arg(backup)
        .arg("--shares-file")
        .arg(secret);
    run(&mut restore).await.success();
    order.into_iter().for_each(|index| site.start(index, ""));
    site.wait_for(CHANGED).await;
}

struct Site {
    instances: [Option<Instance>; 3],
    program: PathBuf,
    folder: Folder,
    /// The lowest first.
    addresses: [String; 3],
    secrets: [String; 2],
}

impl Site {
    fn new(program: PathBuf) -> Self {
        let mut ports = ports::free::<3>();
        ports.sort_unstable();
        Self {
            instances: Default::default(),
            program,
            folder: Folder::new().unwrap(),
            addresses: ports.map(|port| format!("127.0.0.1:{port}")),
            secrets: rand::random::<[[u8; 32]; 2]>().map(hex::encode),
        }
    }

    fn store(&self, index: usize) -> PathBuf {
        self.folder.join(format!("{index}/store"))
    }

    fn running(&self, index: usize) -> &Instance {
        self.instances[index].as_ref().unwrap()
    }

    fn start(&mut self, index: usize, argument: &str) {
        let mut list = self.addresses.clone();
        list.rotate_left(index);
        let mut instance = Instance::new(&self.program, self.folder.join(index.to_string()));
        instance.command.arg(argument).envs([
            ("RUST_LOG", "holdfast=warn"),
            ("BACKUP", "../backup"),
            ("ADDRESS", &list[0]),
            ("ADDRESSES", &list.join(",")),
            ("CLUSTER_SECRET", &self.secrets[0]),
            ("RECOVERY_SECRET", &self.secrets[1]),
        ]);
        instance.start();
        self.instances[index] = Some(instance);
    }

    /// Kills all instances, and deletes the folders of some.
    fn lose(&mut self, lost: &[usize]) {
        self.instances = Default::default();
        for index in lost {
            fs::remove_dir_all(self.store(*index)).unwrap();
        }
    }

    async fn wait_for(&self, line: &str) {
        for instance in self.instances.iter().flatten() {
            instance.wait_for(line).await;
        }
    }
}

const CHANGED: &str = "40 s, 4711";

/// Runs in the project of the guide.
const ROUTE_TEST: &str = r#"
#[tokio::test]
async fn the_route_saves_a_secret_and_reports_conflicts() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let replica = Embedded::new(folder.path())
        .listen("127.0.0.1:0")
        .cluster("a secret that only this test uses", ["127.0.0.1:0"])
        .recovery_secret("another secret that only this test uses");
    let node = replica.start().await?;
    let client = node.client();
    client.put("app/timeout", 30).await?;
    client.put("app/card", "4711").await?;
    client.secrets().put("app/password", "old").await?;
    let config = State(client.config::<Settings>("app/").reveal("test").open().await?);

    let mut form = show(config.clone()).await.unwrap();
    assert_ne!(form.settings["password"], "old");
    form.settings["password"] = "new".into();
    save(config.clone(), form.clone()).await.unwrap();
    assert_eq!(client.secrets().reveal("app/password").await?.secret.expose(), b"new");
    assert_eq!(save(config.clone(), form).await.unwrap_err().0, StatusCode::CONFLICT);

    let mut form = show(config.clone()).await.unwrap();
    form.settings["timeout"] = "soon".into();
    assert_eq!(save(config, form).await.unwrap_err().0, StatusCode::UNPROCESSABLE_ENTITY);
    Ok(())
}
"#;
