//! Certificates in the stores of the machine. Wine keeps only RSA keys.

use holdfast_tests::harness::program::run_for;

use crate::{Node, TIMEOUT, cluster, install_agent};

const SETTINGS: &str = r"
[[certificate]]
name = 'web'
folder = 'web'
store = true
keep = 1
owner = 'NetworkService'
inspect = '1s'
hook.exec = ['C:\Tools\shop.exe', 'note', 'C:\thumbprints', 'HOLDFAST_THUMBPRINT']

[[certificate]]
name = 'data'
folder = 'data'
store = true
hook.exec = ['C:\Tools\shop.exe', 'note', 'C:\data', 'HOLDFAST_THUMBPRINT']

[[certificate]]
name = 'service-ca'
folder = 'ca'
trust = true
store = true
";

async fn has(node: &Node, store: &str, thumbprint: &str) -> bool {
    node.ok(&["shop", "certificates", store])
        .await
        .contains(thumbprint)
}

/// Waits until the hook has noted this many different thumbprints, and returns the last.
async fn noted(node: &Node, file: &str, count: usize) -> String {
    let all = || {
        let mut all = Vec::from_iter(node.read(file).lines().map(str::to_owned));
        all.dedup();
        all
    };
    node.until("the hook", async || all().len() == count).await;
    all().pop().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "wine: one node"]
async fn the_store_follows_renewals_retirements_and_deletions() {
    let (cluster, admin) = cluster(1).await;
    let node = Node::new(&cluster, "w1").await;
    admin
        .ok("certificate issue web --dns web.test --algorithm rsa2048")
        .await;
    admin
        .ok("certificate issue data --dns data.test --purpose encryption --algorithm rsa2048")
        .await;
    let roots = node.ok(&["shop", "certificates", "Root"]).await;
    install_agent(&node, &admin, SETTINGS).await;
    node.line("kvagent wait").await.success();
    let with_ours = node.ok(&["shop", "certificates", "Root"]).await;
    assert_eq!(
        with_ours.lines().filter(|it| !roots.contains(it)).count(),
        1
    );
    assert!(node.is_private(r"C:\ProgramData\Holdfast\web\current\key.pem"));

    let mut web = vec![noted(&node, r"C:\thumbprints", 1).await];
    for count in 2..=3 {
        admin.ok("certificate renew web").await;
        web.push(noted(&node, r"C:\thumbprints", count).await);
        assert!(
            node.ok(&["shop", "key-dacl", &web[count - 1]])
                .await
                .contains(";;;NS)")
        );
    }
    assert!(!has(&node, "My", &web[0]).await && has(&node, "My", &web[1]).await);
    node.ok(&["shop", "forget", &web[2]]).await;
    let is_repaired =
        async || node.events().contains("store lacks") && has(&node, "My", &web[2]).await;
    node.until("the repair", is_repaired).await;

    let first = noted(&node, r"C:\data", 1).await;
    let fingerprint = admin.json("certificate show data").await["certificate"]["sha256"]
        .as_str()
        .unwrap()
        .to_owned();
    for count in 2..=4 {
        admin.ok("certificate renew data").await;
        noted(&node, r"C:\data", count).await;
    }
    assert!(has(&node, "My", &first).await);
    let retire = format!("certificate retire data {fingerprint} --yes");
    let is_accepted = async || admin.run(&retire).await.code == Some(0);
    node.until("the report of the newest version", is_accepted)
        .await;
    node.until("the retirement", async || !has(&node, "My", &first).await)
        .await;

    node.write(r"C:\Till\a", "");
    node.line(r"kvctl app add till C:\Till --dns till.test")
        .await
        .success();
    let checked = node
        .line(r"kvagent check --config C:\ProgramData\Holdfast\apps\till.toml")
        .await
        .success();
    assert!(
        checked.contains("confirmed: the machine's store has certificate[till]"),
        "{checked}"
    );

    // Wine cannot store this key.
    admin.ok("certificate issue shop --dns shop.test").await;
    node.write(r"C:\Shop\a", "");
    let mut add = tokio::process::Command::from(node.command("wine"));
    add.args(r"C:\Tools\kvctl.exe app add shop C:\Shop --dns shop.test".split(' '));
    run_for(&mut add, 2 * TIMEOUT)
        .await
        .fails(1, &["its certificate: could not add"]);
    assert!(
        admin
            .run("app status shop")
            .await
            .stdout
            .contains("its certificate")
    );

    let checked = node.line("kvagent check").await.success();
    assert!(
        checked.contains("confirmed: the machine's store has certificate[web]"),
        "{checked}"
    );
    admin.ok("certificate destroy web --yes").await;
    node.until("the deletion", async || !has(&node, "My", &web[2]).await)
        .await;
    // Three of `data` stay, and that of `till`.
    let left = node.ok(&["shop", "certificates", "My"]).await;
    assert_eq!(left.lines().count(), 4);
}
