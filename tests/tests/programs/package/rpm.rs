//! Installation, upgrade and removal of the RPM under systemd.
//!
//! The system is Debian, where `rpm` knows no installed package. So the dependencies are read, but not resolved.

use super::{
    lifecycle::{
        AGENT_RUNS_WITH_THE_EXAMPLE_SETTINGS, INIT_AND_ENABLE_START_A_CLUSTER,
        NOTHING_RUNS_AFTER_THE_INSTALLATION, UNITS_ARE_VALID_AND_HARDENED,
        UPGRADE_RESTARTS_AND_KEEPS_DATA_AND_SETTINGS,
    },
    machine::Machine,
    pack,
};

#[tokio::test]
#[ignore = "nightly: needs root, rpmbuild, mmdebstrap and systemd-nspawn"]
async fn the_rpm_installs_runs_upgrades_and_uninstalls_on_a_new_system() {
    let machine = Machine::boot("rpm").await;
    pack(&machine.home(), &["--only", "rpm"]).await;
    pack(&machine.home(), &["--only", "rpm", "--revision", "2"]).await;
    for step in [
        INSTALLATION_MATCHES_THE_METADATA,
        NOTHING_RUNS_AFTER_THE_INSTALLATION,
        INIT_AND_ENABLE_START_A_CLUSTER,
        UNITS_ARE_VALID_AND_HARDENED,
        AGENT_RUNS_WITH_THE_EXAMPLE_SETTINGS,
        A_SERVICE_RUNS_WITH_FAILOVER,
        UPGRADE_RESTARTS_AND_KEEPS_DATA_AND_SETTINGS,
        THE_SERVICE_HAS_OUTLASTED_ITS_AGENT,
        REMOVAL_STOPS_AND_KEEPS_DATA,
    ] {
        machine.run(&format!("{FUNCTIONS}{step}")).await;
    }
}

const FUNCTIONS: &str = r#"
    install_revision() { rpm --upgrade --nodeps holdfast-*-"$1".*.rpm; }
"#;

const INSTALLATION_MATCHES_THE_METADATA: &str = r#"
    install_revision 1
    rpm --verify --nodeps holdfast
    rpm --query --requires holdfast | grep -F "libc.so.6(GLIBC_$(grep -o '2\.[0-9]*' /usr/share/holdfast/REQUIREMENTS))"
    test -z "$(rpm --query --list holdfast | grep -v -e holdfast -e kvd -e kvctl -e kvagent)"
"#;

/// The lease is long, because the only node restarts.
const A_SERVICE_RUNS_WITH_FAILOVER: &str = r#"
    printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/shop.service
    install -D -m 0644 -t /etc/systemd/system/shop.service.d /usr/share/holdfast/failover.conf
    systemctl daemon-reload
    kvctl role set shop --allow read,write,delete:holdfast/services/shop/
    kvctl identity issue shop --role shop --out /etc/holdfast/shop
    mkdir /etc/holdfast/apps
    printf '%s\n' 'context = "/etc/holdfast/shop/shop.toml"' 'state = "/var/lib/kvagent/apps/shop"' \
        'service = [{ name = "shop", unit = "shop.service", lease = "30s" }]' >/etc/holdfast/apps/shop.toml
    systemctl enable --now kvagent@shop
    eventually sh -c 'kvctl service status shop | grep "is running on"'
    pid_of shop >service.pid
    pid_of kvagent@shop >agent.pid
"#;

const THE_SERVICE_HAS_OUTLASTED_ITS_AGENT: &str = r#"
    test "$(rpm --query --queryformat '%{RELEASE}' holdfast)" = 2
    systemctl is-active kvagent@shop
    test "$(pid_of kvagent@shop)" != "$(cat agent.pid)"
    test "$(pid_of shop)" = "$(cat service.pid)"
"#;

const REMOVAL_STOPS_AND_KEEPS_DATA: &str = r#"
    rpm --erase holdfast >said
    for path in /usr/bin/kvd /usr/share/{,doc/}holdfast; do test ! -e $path; done
    fails systemctl is-active holdfast kvagent kvagent@shop kvagent-handover.target
    eventually fails systemctl is-active shop
    fails systemctl start shop
    rm "$(grep -o '/etc/systemd/[^ ]*' said)"
    systemctl daemon-reload
    systemctl start shop
    systemctl stop shop
    mv /etc/default/holdfast{.rpmsave,}
    install_revision 2
    sha256sum --check settings.sha256
    fails systemctl is-active holdfast kvagent
    systemctl start holdfast
    eventually kvctl get motd/text | grep hello
"#;
