//! The commands of the first guide about apps are run as written, on three new systems with the package.

use std::fs;

use holdfast_tests::harness::netns::Namespaces;

use super::{machine::Machine, pack};
use crate::docs::page::{Page, blocks};

#[tokio::test]
#[ignore = "nightly: needs root, debhelper, mmdebstrap and systemd-nspawn"]
async fn six_commands_put_a_service_on_three_nodes() {
    let namespaces = Namespaces::create(3).unwrap();
    let packages = "nginx-light redis-server curl iproute2 procps";
    let mut machines = Machine::boot_in(&namespaces, 3, packages).await;
    let package = pack(&machines[0].home(), &["--only", "deb"])
        .await
        .remove(0);
    for machine in &machines[1..] {
        fs::copy(&package, machine.home().join(package.file_name().unwrap())).unwrap();
    }
    let network = namespaces.address(0).trim_end_matches('1').to_owned();
    let script = |text: &str| format!("{FUNCTIONS}{text}").replace("192.0.2.", &network);
    for machine in &machines {
        machine.run(&script(A_MACHINE_WITH_THE_SERVICE)).await;
    }
    machines[0].run(THE_SETTINGS).await;

    let page = Page::read("docs/guides/app-add.md");
    let first_output = machines[0].home().join("output");
    let mut steps = Vec::from(THE_CLUSTER);
    for block in blocks(page.section("Add the app")) {
        steps.push((block.lines[0], block.lines[1]));
    }
    for (nodes, command) in steps {
        for (node, machine) in machines.iter().enumerate() {
            if !nodes.contains(&format!("n{}", node + 1)) {
                continue;
            }
            let mut command = command.to_owned();
            if command.contains("TOKEN") {
                let printed = fs::read_to_string(&first_output).unwrap();
                let mut joins = printed.lines().filter(|it| it.contains("kvd join --token"));
                let mut words = joins.nth(node - 1).unwrap().split_whitespace();
                words.find(|word| *word == "--token");
                command = command.replace("TOKEN", words.next().unwrap());
            }
            machine
                .run(&script(&format!("{command} 2>&1 | tee output")))
                .await;
        }
    }
    for (node, step) in BEFORE_THE_LOSS {
        machines[node].run(&script(step)).await;
    }
    namespaces.connect(0, false).unwrap();
    machines[0].cut_power();
    for (node, step) in AFTER_THE_LOSS {
        machines[node].run(&script(step)).await;
    }
    let first = machines.remove(0).boot_again(&namespaces.file(0)).await;
    namespaces.connect(0, true).unwrap();
    first
        .run("eventually kvctl app detach shop; fails pgrep redis-server")
        .await;
    first.run(A_PURGE_LEAVES_THE_SERVICES_ALONE).await;
}

/// As in the guide for the installation, after which the guide about apps begins.
const THE_CLUSTER: [(&str, &str); 2] = [
    ("n1", "kvd init --listen n1:7101 --start"),
    ("n2 and n3", "kvd join --token TOKEN --start"),
];

const FUNCTIONS: &str = r#"
    shop() { timeout 2 redis-cli -e -h 192.0.2.50 "$@"; }
    on() { test "$(shop get node)" = "$1"; }
    has() { shop config get maxclients | grep -x "$1"; }
    ready() { kvctl service status shop | grep "^$1 *ready"; }
"#;

/// The shop is Redis. As on Debian, the machine's own name is an address of loopback.
const A_MACHINE_WITH_THE_SERVICE: &str = r#"
    dpkg -i holdfast_*.deb
    printf '192.0.2.%s n%s\n' 1 1 2 2 3 3 | sed "s/.* $(hostname)/127.0.1.1 $(hostname)/" >>/etc/hosts
    systemctl disable --now redis-server
    cat >/etc/systemd/system/shop.service <<'END'
[Service]
Type=notify
User=redis
ExecStart=/usr/bin/redis-server /etc/shop/shop.conf --supervised systemd
ExecStartPost=/usr/bin/redis-cli set node %H
[Install]
WantedBy=multi-user.target
END
"#;

const THE_SETTINGS: &str = r#"
    mkdir /etc/shop
    printf 'protected-mode no\nsave ""\nmaxclients 100\n' >/etc/shop/shop.conf
    chown -R redis: /etc/shop
    chmod g+s /etc/shop
    systemctl enable --now shop
"#;

/// With the index of their machine.
const BEFORE_THE_LOSS: [(usize, &str); 10] = [
    (
        0,
        "eventually on n1; eventually ready n2; eventually ready n3",
    ),
    (1, A_SPARE_HAS_EVERYTHING_AND_PUSHES),
    (
        0,
        "kvctl app add web /etc/nginx --unit nginx --check 'nginx -t' --health http://127.0.0.1/",
    ),
    (1, "kvctl app attach web"),
    (2, A_CHANGE_THAT_ENDS_THE_UNIT_IS_REVERTED),
    (1, A_CHANGE_THAT_FAILS_THE_CHECK_IS_REVERTED),
    (0, THE_SERVICE_MAY_CHANGE_ITS_FILES),
    (1, "kvctl app attach shop --yes"),
    (2, "kvctl app attach shop --yes"),
    (2, THE_SERVICE_REWRITES_ITS_SETTINGS),
];

const AFTER_THE_LOSS: [(usize, &str); 3] = [
    (
        1,
        "eventually has 300; kvctl service status shop | grep 'lease of n1 has expired'",
    ),
    (
        2,
        "kvctl app detach shop; fails pgrep redis-server; eventually on n2",
    ),
    (1, THE_SERVICE_OUTLIVES_ITS_APP),
];

const A_SPARE_HAS_EVERYTHING_AND_PUSHES: &str = r#"
    fails systemctl start shop
    runuser -u redis -- cat /var/lib/kvagent/apps/shop/certificate/current/key.pem >/dev/null
    test "$(stat -c %U /etc/shop/shop.conf)" = redis
    test "$(stat -c %a:%G /etc/shop)" = 2755:redis
    echo other >/etc/other
    fails kvctl app add other /etc/other --unit shop.service
    sed -i s/100/200/ /etc/shop/shop.conf
    kvctl app push shop
    kvctl app status shop
    eventually has 200
    on n1
"#;

const A_CHANGE_THAT_FAILS_THE_CHECK_IS_REVERTED: &str = r#"
    echo 'server { listen 81; return 200 new; }' >/etc/nginx/conf.d/new.conf
    kvctl app push web
    for node in 1 2; do eventually curl -sf http://192.0.2.$node:81/; done
    echo nonsense >/etc/nginx/conf.d/new.conf
    fails kvctl app push web
    for node in 1 2; do curl -sf http://192.0.2.$node:81/; done
    rm -r /etc/nginx
    eventually grep listen /etc/nginx/conf.d/new.conf
"#;

const A_CHANGE_THAT_ENDS_THE_UNIT_IS_REVERTED: &str = r#"
    printf '[Service]\nExecStart=sh -c "sleep 1; grep -q good /etc/job && exec sleep infinity"\n' >/etc/systemd/system/job.service
    echo good >/etc/job
    kvctl app add job /etc/job --unit job
    echo bad >/etc/job
    fails kvctl app push job
    grep good /etc/job
    systemctl is-active job
    echo 'good, too' >/etc/job
    kvctl app push job 2>&1 | grep 'has started with the files'
"#;

const THE_SERVICE_MAY_CHANGE_ITS_FILES: &str = r#"
    kvctl app add shop /etc/shop --unit shop.service --dns shop.example --address 192.0.2.50/24 --capture --replace
"#;

const THE_SERVICE_REWRITES_ITS_SETTINGS: &str = r#"
    eventually on n1
    shop config set maxclients 300
    shop config rewrite
    eventually grep 'maxclients 300' /etc/shop/shop.conf
    eventually ready n2
    eventually ready n3
"#;

const THE_SERVICE_OUTLIVES_ITS_APP: &str = r#"
    fails kvctl app detach shop
    kvctl app remove shop --force --yes
    systemctl is-enabled shop
    redis-cli config get maxclients | grep -x 300
"#;

const A_PURGE_LEAVES_THE_SERVICES_ALONE: &str = r#"
    systemctl cat nginx | grep kvagent
    dpkg --purge holdfast
    test -z "$(find /etc/systemd/system -name '*holdfast*' -o -name 'kvagent@*.service')"
    systemctl restart nginx
"#;
