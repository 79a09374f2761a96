//! The agent looks at ports and processes, because the state of a unit can be wrong.

use super::cluster::Cluster;

#[tokio::test]
#[ignore = "nightly: needs root, debhelper, mmdebstrap and systemd-nspawn"]
async fn ports_and_processes_count_as_evidence() {
    let cluster = Cluster::start(&Cluster::image("adjusting", "python3").await).await;
    for (node, step) in STEPS {
        cluster.run(node, &format!("{FUNCTIONS}{step}")).await;
    }
}

/// systemd calls `script` active even if its daemon has ended.
const FUNCTIONS: &str = r#"
    shows() { kvctl service status web | grep "$1"; }
    add_units() {
        mkdir /etc/web /etc/script
        echo ADDRESS=0.0.0.0 >/etc/web/settings
        echo PORT=8081 >/etc/script/settings
        cat >/etc/systemd/system/web.service <<'END'
[Service]
EnvironmentFile=/etc/web/settings
ExecStart=python3 -m http.server -b $ADDRESS -d /etc/web 8080
END
        cat >/etc/systemd/system/script.service <<'END'
[Service]
Type=forking
GuessMainPID=no
RemainAfterExit=yes
EnvironmentFile=/etc/script/settings
ExecStart=setsid -f python3 -m http.server -d /etc/script $PORT
END
        systemctl daemon-reload
    }
"#;

/// With the index of their machine.
const STEPS: [(usize, &str); 5] = [
    (0, ADD),
    (1, A_TAKEN_PORT_MAKES_A_SPARE_UNREADY),
    (0, A_PUSH_THAT_CLOSES_THE_ADDRESS_IS_REVERTED),
    (1, THE_UNIT_OF_A_RUNNING_APP_IS_REFUSED),
    (0, A_SCRIPT_WITHOUT_PROCESSES_HAS_ENDED),
];

const ADD: &str = r"
    add_units
    systemctl start web script
    for port in 8080 8081; do eventually curl -sf http://127.0.0.1:$port/settings; done
    kvctl app add web /etc/web --unit web --restart --address 192.0.2.50/24 --health true
    kvctl app add script /etc/script --unit script --restart
    eventually curl -sfm 2 http://192.0.2.50:8080/settings
";

const A_TAKEN_PORT_MAKES_A_SPARE_UNREADY: &str = r"
    add_units
    kvctl app attach web --yes
    eventually shows '^n2 *ready'
    systemd-run --unit other python3 -m http.server 8080
    eventually shows 'another program has its port'
    systemctl stop other
    eventually shows '^n2 *ready'
";

const A_PUSH_THAT_CLOSES_THE_ADDRESS_IS_REVERTED: &str = r"
    echo ADDRESS=127.0.0.1 >/etc/web/settings
    fails kvctl app push web 2>&1 | grep 'no port serves'
    eventually curl -sfm 2 http://192.0.2.50:8080/settings

    echo ADDRESS=127.0.0.1 >/etc/web/settings
    kvctl app push web --now
    eventually sh -c 'kvctl app status web | grep clients.get.no.answer'
    fails kvctl check | grep clients.get.no.answer
    echo ADDRESS=0.0.0.0 >/etc/web/settings
    kvctl app push web
";

const THE_UNIT_OF_A_RUNNING_APP_IS_REFUSED: &str = r"
    kvctl app detach web
    fails kvctl app add other /etc/web --unit web 2>&1 | grep 'belongs to the app web'
    fails systemctl is-active web
";

const A_SCRIPT_WITHOUT_PROCESSES_HAS_ENDED: &str = r"
    echo PORT=8082 >/etc/script/settings
    kvctl app push script
    curl -sf http://127.0.0.1:8082/settings
    echo PORT=none >/etc/script/settings
    fails kvctl app push script 2>&1 | grep 'has no processes any more'
    eventually curl -sf http://127.0.0.1:8082/settings
";
