//! What `app add` finds out about units, and what `app set` does to a running service, under systemd.

use super::cluster::Cluster;

#[tokio::test]
#[ignore = "nightly: needs root, debhelper, mmdebstrap and systemd-nspawn"]
async fn units_are_inspected_and_a_running_app_is_adjusted() {
    let cluster = Cluster::start(&Cluster::image("adjusting", "python3").await).await;
    for node in 0..2 {
        cluster.run(node, UNITS).await;
    }
    for (node, step) in STEPS {
        cluster.run(node, &format!("{FUNCTIONS}{step}")).await;
    }
}

/// `front` serves the folder `/etc/shop` until a file there makes it deaf. `back` reads that folder when it starts.
const UNITS: &str = r#"
    mkdir /etc/shop /etc/more
    echo one >/etc/shop/value
    echo more >/etc/more/file
    cd /etc/systemd/system
    cat >front.service <<'END'
[Unit]
PartOf=wrapper.service
[Service]
DynamicUser=yes
ExecStart=sh -c 'test -e /etc/shop/deaf && exec sleep infinity; exec python3 -m http.server -d /etc/shop 8080'
[Install]
Alias=alias.service
WantedBy=multi-user.target
END
    cat >back.service <<'END'
[Service]
ExecStart=sh -c 'cp /etc/shop/value /run/back; grep -qv bad /run/back && exec sleep infinity'
[Install]
WantedBy=multi-user.target
END
    printf '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=true\n' >wrapper.service
    systemctl enable --now front back
    eventually curl -sf http://127.0.0.1:8080/value
"#;

const FUNCTIONS: &str = r#"
    serves() { curl -sm 2 "http://$1:8080/$2" | grep -xe "$3"; }
    add() { kvctl app add shop /etc/shop --unit alias --unit back --dns shop.example "$@"; }
    role() { kvctl role list app-shop; }
"#;

/// With the index of their machine.
const STEPS: [(usize, &str); 13] = [
    (0, A_WRAPPER_IS_REFUSED_OR_REPORTED),
    (0, A_DYNAMIC_USER_READS_THE_KEY),
    (1, "kvctl app attach shop --yes"),
    (0, BOTH_UNITS_AND_THE_PORT_ARE_WATCHED),
    (0, NOTHING_IS_DROPPED_SILENTLY),
    (
        0,
        "kvctl app set shop --address 192.0.2.50/24 --prefer n1; eventually serves 192.0.2.50 value two",
    ),
    (1, A_SPARE_STARTS_NO_UNIT),
    (0, A_DEAD_GUARD_ENDS_ALL_UNITS),
    (
        0,
        "kvctl app set shop --address 192.0.2.51/24 --yes; eventually serves 192.0.2.51 value two",
    ),
    (
        1,
        "kvctl app attach shop --yes; eventually kvctl service move shop --to n2",
    ),
    (0, THE_EARLIER_DEFINITION_KEEPS_RUNNING),
    (1, THE_LAST_NODE_ENDS_THE_EARLIER_RIGHTS),
    (1, A_UNIT_THAT_LEAVES_RUNS_ONLY_WHERE_IT_SHOULD),
];

const A_WRAPPER_IS_REFUSED_OR_REPORTED: &str = r#"
    fails kvctl app add old /etc/more --unit wrapper 2>&1 | grep 'use --unit front.service'
    kvctl app add old /etc/more --unit wrapper --root / --no-attach
    kvctl app add old /etc/more --unit wrapper
    is_reported() { fails kvctl app status old | grep 'only wraps'; }
    eventually is_reported
    kvctl app remove old --yes
"#;

const A_DYNAMIC_USER_READS_THE_KEY: &str = r#"
    add 2>&1 | tee said
    grep 'alias.service is another name of front.service' said
    grep 'listens on 8080/tcp' said
    add
    ln -s /var/lib/kvagent/apps/shop/certificate/current/combined.pem /etc/shop/link
    kvctl app push shop
    eventually serves 127.0.0.1 link '-----BEGIN PRIVATE KEY-----'
    fails runuser -u nobody -- cat /etc/shop/link
"#;

const BOTH_UNITS_AND_THE_PORT_ARE_WATCHED: &str = r#"
    echo two >/etc/shop/value
    kvctl app push shop
    grep two /run/back
    echo bad >/etc/shop/value
    fails kvctl app push shop 2>&1 | grep back.service
    grep two /run/back
    kvctl app set shop --start-timeout 5s
    touch /etc/shop/deaf
    fails kvctl app push shop 2>&1 | grep 'listens on no port'
    eventually serves 127.0.0.1 value two
    kvctl app set shop --unset start-timeout --yes
"#;

const NOTHING_IS_DROPPED_SILENTLY: &str = r#"
    fails kvctl app add shop /etc/more --replace 2>&1 | grep 'removes --unit back.service'
    kvctl app set shop --add-path /etc/more
    kvctl app status shop >said || :
    grep '/etc/shop, /etc/more' said
    grep 'front.service, back.service' said
"#;

const A_SPARE_STARTS_NO_UNIT: &str = r#"
    kvctl app attach shop --yes
    fails systemctl start back
    fails systemctl is-active front back
"#;

const A_DEAD_GUARD_ENDS_ALL_UNITS: &str = r#"
    back=$(pid_of back)
    kill -STOP $(pid_of kvagent@shop) $(pid_of kvagent-guard@front) $back
    eventually fails test -e /proc/$back
    kill -CONT $(pid_of kvagent@shop)
    eventually serves 192.0.2.50 value two
    eventually kvctl service move shop --to n1
"#;

const THE_EARLIER_DEFINITION_KEEPS_RUNNING: &str = r#"
    kvctl service status shop | grep 'running on n2' >before
    kvctl app set shop --unset failover --yes
    role | grep holdfast/services/
    eventually serves 127.0.0.1 value two
    serves 192.0.2.51 value two
    kvctl service status shop | grep -Fxf before
"#;

const THE_LAST_NODE_ENDS_THE_EARLIER_RIGHTS: &str = r#"
    kvctl app attach shop --yes
    role >said
    fails grep holdfast/services/ said
    eventually serves 127.0.0.1 value two
    systemctl is-active back
    eventually kvctl app status shop
    kvctl check >said || :
    fails grep service- said
"#;

/// `front` is behind a wrapper.
const A_UNIT_THAT_LEAVES_RUNS_ONLY_WHERE_IT_SHOULD: &str = r#"
    kvctl app set shop --failover
    kvctl app set shop --unit back --yes 2>&1 | grep 'front.service then stops'
    fails systemctl start front
    kvctl app add shop /etc/shop --replace --yes
    systemctl is-enabled back
    eventually serves 127.0.0.1 value two
    systemctl is-active back
"#;
