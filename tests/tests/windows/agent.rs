//! The main agent as a service, and `kvagent exec`.

use holdfast_tests::harness::{Process, http, ports};

use crate::{Node, SETTINGS, cluster, install_agent};

const SET: &str = r"
[[set]]
name = 'shop'
folder = 'C:\ProgramData\Shop\settings'
prefixes = ['shop/']
secrets = true
inspect = '1s'
hook.restart = 'ShopService'
file = [{ path = 'conf/port', format = 'raw', key = 'shop/port' }, { path = 'password', format = 'raw', key = 'shop/password' }]

[[set]]
name = 'single'
single = true
prefixes = ['shop/port']
file = [{ path = 'C:\port.txt', format = 'raw', key = 'shop/port' }]
";
const PORT: &str = r"C:\ProgramData\Shop\settings\current\conf\port";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: one node"]
async fn the_service_installs_sets_and_serves_secrets_also_after_a_start_without_servers() {
    let (mut cluster, admin) = cluster(1).await;
    let node = Node::new(&cluster, "w1").await;
    admin.ok("put shop/port 80").await;
    admin.ok("secret generate shop/password").await;
    let password = admin.ok("secret get shop/password").await.trim().to_owned();
    let [port] = ports::free();
    let vault = format!(
        "[vault]\nlisten = '127.0.0.1:{port}'\n[[vault.allow]]\ntoken_file = 'shop.token'\nprefixes = ['shop/']\nreveal = true\n"
    );
    node.set_active(true).await;
    install_agent(&node, &admin, &(vault + SET)).await;
    assert_eq!(
        node.line("kvagent wait")
            .await
            .success()
            .matches("current")
            .count(),
        2
    );
    assert_eq!(
        (
            &*node.read(PORT),
            &*node.read(r"C:\port.txt"),
            &*node.read(r"C:\starts")
        ),
        ("80", "80", "1\n1\n")
    );
    for private in [
        r"Shop\settings\current\password",
        r"Holdfast\token",
        r"Holdfast\shop.token",
        r"Holdfast\state\identity\context.key",
        r"Holdfast\state\records",
    ] {
        assert!(
            node.is_private(&format!(r"C:\ProgramData\{private}")),
            "{private}"
        );
    }
    assert!(!node.is_private(PORT));

    node.order(&["hold", PORT]).await;
    admin.ok("put shop/port 81").await;
    node.until("the event", async || {
        node.events().contains("a set is not up to date")
    })
    .await;
    node.order(&["release"]).await;
    node.until("the change", async || {
        node.read(PORT) == "81" && node.read(r"C:\starts").lines().count() == 3
    })
    .await;
    node.write(PORT, "edited");
    node.until("the repair", async || node.read(PORT) == "81")
        .await;
    node.line("kvagent wait").await.success();
    let checked = node.line("kvagent check").await.success();
    assert!(
        checked.contains("unproven:  a private file names exactly its accounts"),
        "{checked}"
    );

    let token = node.read(r"C:\ProgramData\Holdfast\shop.token");
    cluster.kill_all();
    std::fs::remove_dir_all(node.path(r"C:\ProgramData\Shop")).unwrap();
    node.boot();
    node.until("the files from the cache", async || node.read(PORT) == "81")
        .await;
    let address = format!("127.0.0.1:{port}");
    let headers = format!("Host: {address}\r\nX-Vault-Token: {token}\r\n");
    let has_secret = async || {
        let answer =
            http::request_with(&address, "GET", "/v1/secret/data/shop", &headers, "").await;
        answer.is_ok_and(|(_, body)| body.contains(&password))
    };
    node.until("the secret from the cache", has_secret).await;
    assert!(!node.is_running("ShopService").await && !node.events().contains(&password));

    // Settings that do not work leave the agent running.
    node.write(SETTINGS, &(node.read(SETTINGS) + "[socket]\n"));
    node.line("kvagent install")
        .await
        .fails(1, &["socket is not available on Windows"]);
    assert!(has_secret().await);
    node.line("kvagent uninstall").await.success();
    node.until("the agent to end", async || {
        node.processes("kvagent.exe").is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: one node"]
async fn what_windows_cannot_do_is_refused_by_name() {
    let (cluster, _) = cluster(1).await;
    let node = Node::new(&cluster, "w1").await;
    let set = |rest: &str| format!("[[set]]\nname = 'a'\nfolder = 'a'\nprefixes = ['a/']\n{rest}");
    let file = |path: &str| format!("[[set.file]]\npath = '{path}'\nformat = 'json'\n");
    let hook = |hook: &str| set(&format!("hook.{hook}\n{}", file("a")));
    for (settings, cause) in [
        (
            "[[service]]\nname = 'a'\nunit = 'a.service'".to_owned(),
            "[[service]] is not available on Windows",
        ),
        ("[socket]".to_owned(), "socket is not available on Windows"),
        (
            hook("reload = 'a'"),
            "reload: this is not available on Windows",
        ),
        (
            hook(r"signal = { pid_file = 'C:\a' }"),
            "signal: this is not available on Windows",
        ),
        (hook("restart = 'Missing'"), "no such service"),
        (set(&file("nul.json")), "cannot store"),
        (set(&file("name:stream")), "cannot store"),
        (set(&(file("a.json") + &file("A.json"))), "cannot tell"),
    ] {
        node.write(SETTINGS, &settings);
        let checked = node.line("kvagent check").await;
        assert!(
            checked.code != Some(0) && checked.stderr.contains(cause),
            "{checked:?}"
        );
    }
    node.line("kvctl lock a -- shop")
        .await
        .fails(2, &["`kvctl lock` is not available on Windows"]);
    node.line(r"kvctl --agent C:\socket get a")
        .await
        .fails(2, &["socket"]);
    node.write(r"C:\Shop\a", "");
    node.line(r"kvctl app add shop C:\Shop --failover --unit ShopService")
        .await
        .fails(2, &["not available on Windows"]);
    node.line(r"kvctl app add shop HKCU\Software")
        .await
        .fails(1, &["not below HKLM"]);
    node.line(r"kvctl app add shop HKLM\SOFTWARE\Missing")
        .await
        .fails(2, &["no registry key"]);
    node.line(r"kvctl app add shop C:\ProgramData")
        .await
        .fails(2, &["overlaps"]);
    node.line(r"kvctl app add shop C:\Shop --unit Missing")
        .await
        .fails(1, &["no such service"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: one node"]
async fn exec_restarts_its_command_with_its_children_and_starts_without_servers() {
    let (mut cluster, admin) = cluster(1).await;
    let node = Node::new(&cluster, "w1").await;
    admin.ok("put shop/port 80").await;
    let exec = r"kvagent exec --prefix shop/ --state C:\state --on-change restart --grace 1s --";
    let mut command = node.command("wine");
    command
        .args(exec.split(' '))
        .args(["cmd", "/c", r"shop.exe note C:\ports port 600"]);
    let running = Process::spawn(&mut command, &cluster.folder().join("exec.log")).unwrap();
    node.until("the command", async || node.read(r"C:\ports") == "80\n")
        .await;
    let first = node.processes("shop.exe");
    admin.ok("put shop/port 81").await;
    node.until("its restart", async || node.read(r"C:\ports") == "80\n81\n")
        .await;
    assert!(
        !first.is_empty()
            && node
                .processes("shop.exe")
                .iter()
                .all(|it| !first.contains(it))
    );
    drop(running);
    node.until("its end with kvagent", async || {
        node.processes("shop.exe").is_empty()
    })
    .await;
    assert_eq!(
        node.line(&format!("{exec} cmd /c exit 7")).await.code,
        Some(7)
    );

    admin.ok("put other/Path x").await;
    node.line("kvagent exec --prefix other/ -- shop")
        .await
        .fails(1, &["can run other code"]);
    admin.ok("put twice/a 1").await;
    admin.ok("put twice/A 2").await;
    node.line("kvagent exec --prefix twice/ -- shop")
        .await
        .fails(1, &["both become"]);
    cluster.kill_all();
    node.line(&format!(r"{exec} shop note C:\offline port"))
        .await
        .success();
    assert_eq!(node.read(r"C:\offline"), "81\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: one node"]
async fn a_script_gets_a_recovery_password_and_reports_its_protector() {
    let (cluster, admin) = cluster(1).await;
    let node = Node::new(&cluster, "w1").await;
    node.write(r"C:\add.cmd", "@echo off\r\nC:\\Tools\\shop.exe keep C:\\key\r\necho {1b4e28ba-2fa1-11d2-883f-b9a761bde3fb}\r\n");
    install_agent(
        &node,
        &admin,
        "[[escrow]]\nname = 'disk'\nformat = 'bitlocker'\nexec = ['C:\\add.cmd']\n",
    )
    .await;
    let is_stored =
        async || admin.json("escrow find 1B4E28BA").await["keys"][0]["state"] == "active";
    node.until("the deposit", is_stored).await;
    assert_eq!(
        admin.ok("escrow reveal 1B4E28BA").await.trim(),
        node.read(r"C:\key").trim()
    );
}
