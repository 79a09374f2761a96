//! Units that are on a machine before Holdfast: generated ones, early ones, and those of start scripts.

use super::cluster::Cluster;

#[tokio::test]
#[ignore = "nightly: needs root, debhelper, mmdebstrap and systemd-nspawn"]
async fn generated_early_and_scripted_units_work_as_apps() {
    let cluster = Cluster::start(&Cluster::image("adjusting", "python3").await).await;
    for node in 0..2 {
        cluster.run(node, UNITS).await;
    }
    cluster.run(0, ADD).await;
    cluster.run(1, A_SPARE_KEEPS_NO_PROCESS).await;
    let cluster = cluster.reboot().await;
    cluster.run(0, ALL_START_AT_A_BOOT).await;
    cluster.run(1, A_DETACHED_UNIT_IS_FREE).await;
}

/// The script of `mail` starts a daemon under another user, unless one runs, and does not end it.
const UNITS: &str = r#"
    mkdir -p /etc/mail /etc/clock /etc/systemd/system-generators
    hostname | tee /etc/mail/value /etc/clock/value
    cat >/etc/mail.service <<'END'
[Service]
Type=forking
GuessMainPID=no
RemainAfterExit=yes
KillMode=process
ExecStart=sh -c 'pgrep -u mail || setsid -f setpriv --reuid mail python3 -m http.server -d /etc/mail 8080'
ExecStop=touch /run/stopped
END
    printf '[Unit]\nBefore=time-sync.target\nWants=time-sync.target\n[Service]\nExecStart=sleep infinity\n' >/etc/clock.service
    touch /etc/wall.conf
    cat >/etc/wall.service <<'END'
[Unit]
Before=network-online.target
[Service]
ExecStart=sleep infinity
ExecStop=sh -c 'kill $MAINPID && touch /var/stopped-in-order'
END
    systemctl link /etc/wall.service
    install /dev/stdin /etc/systemd/system-generators/units <<'END'
#!/bin/sh
cp /etc/mail.service /etc/clock.service "$1"
mkdir -p "$1/multi-user.target.wants"
ln -s ../mail.service ../clock.service "$1/multi-user.target.wants"
END
    systemctl daemon-reload
    systemctl start mail clock wall
    eventually curl -sf http://127.0.0.1:8080/value
"#;

const ADD: &str = r"
    systemd-run --unit private python3 -c 'import socket; socket.create_server((str(), 8081), family=socket.AF_INET6).accept()'
    eventually sh -c 'ss -ltn | grep :8081'
    kvctl app add private /etc/mail --unit private --address 192.0.2.52/24 --dry-run 2>&1 | grep 'listens only on ::'
    kvctl app add clock /etc/clock --unit clock
    kvctl app add wall /etc/wall.conf --unit wall --failover
    systemctl is-active wall
    rm -f /var/stopped-in-order
    kvctl app add mail /etc/mail --unit mail --dns mail.example --address 192.0.2.50/24
    setpriv --reuid mail grep -q KEY /var/lib/kvagent/apps/mail/certificate/current/key.pem
    fails kvctl app set mail --key-user unknown
    kvctl app set mail --key-user news
    kvctl app set mail --unit mail 2>&1 | grep -e '--key-user mail'
    eventually setpriv --reuid news grep -q KEY /var/lib/kvagent/apps/mail/certificate/current/key.pem
    eventually curl -sfm 2 http://192.0.2.50:8080/value
";

/// The second process stands for one that the `attach` of an earlier release has left.
const A_SPARE_KEEPS_NO_PROCESS: &str = r"
    kvctl app attach wall --yes
    fails systemctl start wall
    kvctl app attach mail --yes
    test -e /run/stopped
    fails pgrep -u mail

    mv /etc/systemd/system/mail.service.d /root
    systemctl daemon-reload
    systemctl start mail
    eventually pgrep -u mail
    left=$(pgrep -u mail)
    systemctl stop mail
    mv /root/mail.service.d /etc/systemd/system
    systemctl daemon-reload
    eventually kvctl service move mail --to n2
    fails test -e /proc/$left

    kvctl app set mail --address 192.0.2.51/24 --yes --config unattached.toml
    fails kvctl app set clock --address 192.0.2.50/24 2>&1 | grep 'address of the service mail'
    kvctl app set mail --address 192.0.2.50/24 --yes
";

const ALL_START_AT_A_BOOT: &str = r"
    for unit in clock kvagent@clock holdfast time-sync.target; do eventually systemctl is-active $unit; done
    eventually curl -sfm 2 http://192.0.2.50:8080/value
    fails journalctl --grep 'ordering cycle'
    test -e /var/stopped-in-order
    eventually kvctl app status wall
";

const A_DETACHED_UNIT_IS_FREE: &str = r"
    eventually kvctl app status mail
    kvctl app detach mail
    test -e /etc/systemd/system/mail.service.d/holdfast-app-mail.conf
    kvctl app add post /etc/mail --unit mail --health 'curl -sf http://127.0.0.1:8080/value'
    eventually curl -sf http://127.0.0.1:8080/value
";
