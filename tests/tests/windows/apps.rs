//! A service of a failover cluster, with its settings in the registry and in a folder.

use std::{fs, os::unix::fs::PermissionsExt as _, time::Instant};

use holdfast_tests::{
    figures,
    harness::{Cluster, process},
    operator::Operator,
};

use crate::{Node, cluster};

const KEY: &str = r"SOFTWARE\Shop\Parameters";
const FILE: &str = r"C:\ProgramData\Shop\shop.json";

/// The service runs on `active`. Both nodes have attached its app.
struct Pair {
    active: Node,
    passive: Node,
    admin: Operator,
    cluster: Cluster,
}

impl Pair {
    async fn prepare() -> Self {
        let (cluster, admin) = cluster(3).await;
        let (active, passive) = (
            Node::new(&cluster, "w1").await,
            Node::new(&cluster, "w2").await,
        );
        active
            .ok(&["shop", "set", KEY, "Port", "4", &dword(80)])
            .await;
        active.write(FILE, "first");
        active.set_active(true).await;
        Self {
            active,
            passive,
            admin,
            cluster,
        }
    }

    async fn attach(&self, options: &str) {
        let add = format!(
            r"kvctl app add shop C:\ProgramData\Shop HKLM\{KEY} --unit ShopService --node w1 {options}"
        );
        self.active.line(add.trim()).await.success();
        let token = self.admin.ok("app token shop").await;
        self.passive
            .line(&format!(
                "kvctl app attach shop --node w2 --token {}",
                token.trim()
            ))
            .await
            .success();
    }

    async fn until_equal(&self, key: &str) {
        let is_equal = async || dump(&self.active, key).await == dump(&self.passive, key).await;
        self.passive.until("the same registry", is_equal).await;
    }
}

fn dword(number: u32) -> String {
    hex::encode_upper(number.to_le_bytes())
}

async fn dump(node: &Node, key: &str) -> String {
    node.ok(&["shop", "dump", key]).await
}

async fn has_port(node: &Node, port: u32) -> bool {
    dump(node, KEY)
        .await
        .contains(&format!("Port=4:{}\n", dword(port)))
}

async fn thumbprints(node: &Node) -> Vec<String> {
    node.ok(&["shop", "certificates", "My"])
        .await
        .lines()
        .map(str::to_owned)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: two nodes"]
async fn the_second_node_has_the_settings_and_decrypts_after_a_renewal_and_without_servers() {
    let mut pair = Pair::prepare().await;
    pair.admin
        .ok("certificate issue shop --purpose encryption --dns shop.test")
        .await;
    pair.attach("--capture --certificate shop").await;
    let Pair {
        active,
        passive,
        admin,
        ..
    } = &pair;
    for node in [active, passive] {
        node.line("kvagent wait --app shop").await.success();
    }
    let [first] = &thumbprints(active).await[..] else {
        panic!("{}", active.events())
    };
    let starts = active.read(r"C:\starts");
    let old_data = active.order(&["encrypt", first, "C0FFEE"]).await;
    active.order(&["set", KEY, "Port", "4", &dword(443)]).await;
    active.order(&["write", FILE, "second"]).await;
    passive
        .until("the changes", async || {
            passive.read(FILE) == "second" && has_port(passive, 443).await
        })
        .await;
    assert_eq!(
        passive
            .ok(&["shop", "decrypt", first, old_data.trim()])
            .await,
        "C0FFEE\n"
    );
    assert_eq!(
        active.read(r"C:\starts"),
        starts,
        "its own changes restart no service"
    );

    admin.ok("certificate renew shop").await;
    for node in [active, passive] {
        node.until("the new certificate", async || {
            thumbprints(node).await.len() == 2
        })
        .await;
    }
    let second = thumbprints(active)
        .await
        .into_iter()
        .find(|it| it != first)
        .unwrap();
    let new_data = active.ok(&["shop", "encrypt", &second, "BEEF"]).await;
    passive.line("kvagent wait --app shop").await.success();
    for thumbprint in [first, &second] {
        let dacl = passive.ok(&["shop", "key-dacl", thumbprint]).await;
        assert!(
            dacl.contains(";;;NS)") && !dacl.contains(";;;BU)") && !dacl.contains(";;;WD)"),
            "{dacl}"
        );
    }

    pair.cluster.kill_all();
    // The folder may be lost, too.
    fs::remove_dir_all(pair.passive.path(r"C:\ProgramData\Shop")).unwrap();
    pair.passive.boot();
    let node = &pair.passive;
    let waited = node
        .line("kvagent wait --app shop --timeout 10s")
        .await
        .success();
    assert!(waited.contains("shop: the last good state"), "{waited}");
    assert_eq!(
        node.read(r"C:\starts"),
        "",
        "the agent never starts the service"
    );
    node.set_active(true).await;
    assert_eq!(
        node.order(&["decrypt", first, old_data.trim()]).await,
        "C0FFEE\n"
    );
    assert_eq!(
        node.order(&["decrypt", &second, new_data.trim()]).await,
        "BEEF\n"
    );
    assert_eq!(
        (&*node.read(r"C:\starts"), &*node.read(FILE)),
        ("443\n", "second")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: two nodes"]
async fn registry_values_keep_their_types_names_view_and_privacy() {
    let pair = Pair::prepare().await;
    let Pair {
        active,
        passive,
        admin,
        ..
    } = &pair;
    let (below, secrets) = (format!(r"{KEY}\http://+:80/ü"), format!(r"{KEY}\Secrets"));
    let values = [
        ("", "1", "41000000"),
        ("unterminated", "1", "4100"),
        ("empty", "1", ""),
        (r"C:\a/b%2F*", "2", "25004100250000"),
        ("list", "7", "61000000000062000000"),
        ("small", "11", "0500000000000000"),
        ("short", "4", "01"),
        ("none", "0", ""),
        ("big-endian", "5", "00000001"),
        ("unknown.log", "4660", "FF00"),
        ("Secrets", "3", "00"),
    ];
    for (name, kind, data) in values {
        active.order(&["set", KEY, name, kind, data]).await;
    }
    active.order(&["set", &below, "a", "3", "01"]).await;
    active
        .order(&["set", r"SOFTWARE\WOW6432Node\Old", "Bits", "4", &dword(32)])
        .await;
    active
        .order(&["protect", &secrets, "D:P(A;;KA;;;SY)(A;;KA;;;BA)"])
        .await;
    active
        .order(&["set", &secrets, "Password", "1", "78000000"])
        .await;
    active.order(&["set", KEY, "NodeId", "4", &dword(1)]).await;
    active.write(r"C:\ProgramData\Shop\secret.txt", "hunter2");
    fs::set_permissions(
        active.path(r"C:\ProgramData\Shop\secret.txt"),
        fs::Permissions::from_mode(0o600),
    )
    .unwrap();
    passive
        .ok(&["shop", "set", KEY, "Local", "4", &dword(7)])
        .await;
    pair.attach(r"HKLM\SOFTWARE\WOW6432Node\Old --capture --exclude @nodeid")
        .await;

    assert!(!dump(passive, KEY).await.contains("NodeId"));
    active.order(&["unset", KEY, "NodeId"]).await;
    pair.until_equal(KEY).await;
    assert!(
        dump(passive, KEY)
            .await
            .contains("small=11:0500000000000000\n")
    );
    assert!(
        dump(passive, r"32:SOFTWARE\Old")
            .await
            .contains("Bits=4:20000000")
    );
    assert_eq!(dump(passive, r"SOFTWARE\Old").await, "");
    let dacl = passive.ok(&["shop", "dacl", &secrets]).await;
    assert!(
        dacl.contains(";;;NS)") && !dacl.contains(";;;BU)") && !dacl.contains(";;;WD)"),
        "{dacl}"
    );
    assert!(passive.is_private(r"C:\ProgramData\Shop\secret.txt") && !passive.is_private(FILE));

    active.order(&["remove", KEY, "http://+:80/ü"]).await;
    active.order(&["set", KEY, "small", "4", &dword(5)]).await;
    pair.until_equal(KEY).await;

    let copies = passive.line("kvagent copies --app shop").await.success();
    let copy = copies
        .lines()
        .find(|it| it.contains("@Local"))
        .unwrap()
        .split(' ')
        .next()
        .unwrap();
    passive
        .ok(&["kvagent", "copies", "--app", "shop", "--restore", copy])
        .await;
    active
        .until("the restored value", async || {
            dump(active, KEY).await.contains("Local=4:07")
        })
        .await;

    let exported = pair.cluster.folder().join("export");
    admin
        .ok(&format!("app export shop --root {}", exported.display()))
        .await;
    let port = fs::read_to_string(exported.join("HKLM/SOFTWARE/Shop/Parameters/@Port"));
    assert_eq!(port.unwrap(), "REG_DWORD 80\n");
    passive
        .line(r"kvctl app export shop --root C:\export")
        .await
        .success();
    assert!(passive.is_private(r"C:\export\C\ProgramData\Shop"));
    admin
        .run("app attach shop --dry-run")
        .await
        .fails(2, &["paths of Windows"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: two nodes"]
async fn a_change_that_stops_the_service_is_undone_on_both_nodes() {
    let pair = Pair::prepare().await;
    pair.attach("").await;
    let Pair {
        active, passive, ..
    } = &pair;
    let push = async |port| {
        passive
            .ok(&["shop", "set", KEY, "Port", "4", &dword(port)])
            .await;
        passive.line("kvctl app push shop --force --now").await
    };
    push(81).await.success();
    active
        .until("a restart", async || {
            active.read(r"C:\starts").ends_with("81\n")
        })
        .await;
    active.line("kvagent wait --app shop").await.success();
    push(0).await;
    active
        .until("the last good settings", async || {
            active.read(r"C:\starts").ends_with("81\n0\n81\n0\n81\n")
        })
        .await;
    passive
        .until("the last good settings", async || {
            has_port(passive, 81).await
        })
        .await;
    assert!(active.is_running("ShopService").await);
    // The passive node looks at the reports each second, which include its own.
    for _ in 0..5 {
        let waited = passive.line("kvagent wait --app shop").await.success();
        assert!(
            waited.contains("last good") && has_port(passive, 81).await,
            "{waited}"
        );
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }

    active.set_active(false).await;
    let waited = active.line("kvagent wait --app shop").await.success();
    assert!(
        waited.contains("last good") && !waited.contains("on the active node"),
        "{waited}"
    );
    let starts = active.read(r"C:\starts");
    push(82).await.success();
    assert_eq!(
        active.line("kvagent wait --app shop").await.success(),
        "shop: current\n"
    );
    assert!(has_port(active, 82).await);
    assert_eq!(
        (active.read(r"C:\starts"), &*passive.read(r"C:\starts")),
        (starts, "")
    );

    passive.line("kvctl app detach shop").await.success();
    assert!(!passive.is_running("kvagent-shop").await && has_port(passive, 82).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: two nodes"]
async fn an_open_file_delays_the_whole_change_until_it_is_closed() {
    let pair = Pair::prepare().await;
    pair.attach("").await;
    let Pair {
        active,
        passive,
        admin,
        ..
    } = &pair;
    active.line("kvagent wait --app shop").await.success();
    active.order(&["hold", FILE]).await;
    passive.write(FILE, "second");
    passive
        .ok(&["shop", "set", KEY, "Port", "4", &dword(81)])
        .await;
    passive.line("kvctl app push shop --now").await;
    let is_reported = async || {
        admin
            .run("app status shop")
            .await
            .stdout
            .contains("another program has it open")
    };
    active.until("the report", is_reported).await;
    assert!(active.read(FILE) == "first" && has_port(active, 80).await);
    // No service has failed, and either node could take over.
    let waited = active
        .line("kvagent wait --app shop --timeout 5s")
        .await
        .success();
    assert!(waited.contains("the last good state"), "{waited}");
    assert_eq!(
        passive.line("kvagent wait --app shop").await.success(),
        "shop: current\n"
    );
    assert_eq!(passive.read(FILE), "second");
    active.order(&["release"]).await;
    active
        .until("the change", async || {
            active.read(r"C:\starts").ends_with("81\n")
        })
        .await;
    assert_eq!(active.read(FILE), "second");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: two nodes"]
async fn neither_a_save_at_the_stop_nor_a_failed_change_undoes_a_good_one() {
    let pair = Pair::prepare().await;
    pair.attach("--capture").await;
    let Pair {
        active,
        passive,
        admin,
        ..
    } = &pair;
    active.line("kvagent wait --app shop").await.success();
    active.write(r"C:\saves", "");
    passive
        .ok(&["shop", "set", KEY, "Port", "4", &dword(81)])
        .await;
    active
        .until("a restart", async || {
            active.read(r"C:\starts").ends_with("81\n")
        })
        .await;
    active.line("kvagent wait --app shop").await.success();

    passive
        .ok(&["shop", "set", KEY, "Port", "4", &dword(0)])
        .await;
    active
        .until("the last good settings", async || {
            active.read(r"C:\starts").ends_with("81\n0\n81\n0\n81\n")
        })
        .await;
    let starts = active.read(r"C:\starts");
    active.order(&["write", FILE, "saved"]).await;
    passive
        .until("the save", async || {
            passive.read(FILE) == "saved" && has_port(passive, 81).await
        })
        .await;
    active
        .until("a good status", async || {
            admin.run("app status shop").await.code == Some(0)
        })
        .await;
    assert_eq!(
        (active.read(r"C:\starts"), &*active.read(FILE)),
        (starts, "saved")
    );
}

/// Wine's PowerShell reports success and does nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: two nodes"]
async fn the_service_of_a_cluster_is_not_restarted_behind_its_back_and_foreign_files_stay_local() {
    let pair = Pair::prepare().await;
    pair.attach("--capture").await;
    let Pair {
        active,
        passive,
        admin,
        ..
    } = &pair;
    active.line("kvagent wait --app shop").await.success();
    let reports = async |text: &str| admin.run("app status shop").await.stdout.contains(text);
    active.write(r"C:\planted", "");
    std::os::unix::fs::chown(active.path(r"C:\planted"), Some(12_345), None).unwrap();
    fs::rename(
        active.path(r"C:\planted"),
        active.path(r"C:\ProgramData\Shop\planted"),
    )
    .unwrap();
    active
        .until("the report", async || {
            reports("planted is owned by another user").await
        })
        .await;

    for (key, name, text) in [
        ("1", "Name", "Shop"),
        (r"1\Parameters", "ServiceName", "shopservice"),
    ] {
        active
            .line(&format!(
                r"reg add HKLM\Cluster\Resources\{key} /v {name} /d {text} /f"
            ))
            .await
            .success();
    }
    let starts = active.read(r"C:\starts");
    passive.write(FILE, "second");
    active
        .until("the report", async || {
            reports("the failover cluster has not restarted it").await
        })
        .await;
    assert_eq!(active.read(r"C:\starts"), starts);
    assert!(!passive.path(r"C:\ProgramData\Shop\planted").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: a benchmark"]
async fn figures_of_a_change_and_of_an_idle_agent() {
    let pair = Pair::prepare().await;
    pair.attach("--capture").await;
    let Pair {
        active, passive, ..
    } = &pair;
    active.line("kvagent wait --app shop").await.success();
    let (mut of_values, mut of_files) = (Vec::new(), Vec::new());
    for round in 1..=20 {
        let (began, text) = (Instant::now(), round.to_string());
        active
            .order(&["set", KEY, "Port", "4", &dword(round)])
            .await;
        passive
            .until("the value", async || has_port(passive, round).await)
            .await;
        of_values.push(began.elapsed().as_secs_f64());
        let began = Instant::now();
        active.order(&["write", FILE, &text]).await;
        passive
            .until("the file", async || passive.read(FILE) == text)
            .await;
        of_files.push(began.elapsed().as_secs_f64());
    }
    figures::table("Windows, under Wine", &["measure", "median", "maximum"]);
    let memory = [active, passive].map(|node| {
        process::resident_bytes(node.processes("kvagent.exe")[0]).unwrap() as f64 / 1e6
    });
    for (name, mut all, unit) in [
        ("registry value", of_values, "s"),
        ("file", of_files, "s"),
        ("idle agent", memory.into(), "MB"),
    ] {
        all.sort_by(f64::total_cmp);
        let [median, maximum] =
            [all[all.len() / 2], all[all.len() - 1]].map(|it| figures::rounded(it, unit));
        figures::row(&[name, &median, &maximum]);
    }
}
