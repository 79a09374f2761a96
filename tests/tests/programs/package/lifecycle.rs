//! Installation, operation, upgrade and removal under systemd. The steps share one system, which is slow to create.

use super::{machine::Machine, pack};

#[tokio::test]
#[ignore = "nightly: needs root, debhelper, mmdebstrap and systemd-nspawn"]
async fn packages_install_run_upgrade_and_uninstall_on_a_new_system() {
    let machine = Machine::boot("").await;
    pack(&machine.home(), &[]).await;
    pack(&machine.home(), &["--only", "deb", "--revision", "2"]).await;
    for step in [
        INSTALLATION_MATCHES_THE_METADATA,
        NOTHING_RUNS_AFTER_THE_INSTALLATION,
        INIT_AND_ENABLE_START_A_CLUSTER,
        UNITS_ARE_VALID_AND_HARDENED,
        ALERT_COMMAND_RUNS_IN_THE_SANDBOX,
        AGENT_RUNS_WITH_THE_EXAMPLE_SETTINGS,
        MAINTENANCE_AS_ROOT_KEEPS_THE_OWNER,
        UPGRADE_RESTARTS_AND_KEEPS_DATA_AND_SETTINGS,
        UPGRADE_LEAVES_AN_AGENT_THAT_WOULD_NOT_START,
        REMOVAL_STOPS_AND_KEEPS_DATA,
        RESTORED_NODE_RUNS,
        JOINED_NODE_RUNS_WITH_A_CREDENTIAL,
        PURGE_DELETES_DATA,
        TARBALL_STARTS_A_CLUSTER,
        NODE_WITH_ITS_OWN_UNIT_IS_NOT_DISTURBED,
    ] {
        machine.run(&format!("{FUNCTIONS}{step}")).await;
    }
}

/// The test of the RPM has its own version, and shares the public steps.
const FUNCTIONS: &str = r#"
    install_revision() { apt install -y ./holdfast_*-"$1"_*.deb; }
"#;

const INSTALLATION_MATCHES_THE_METADATA: &str = r#"
    install_revision 1
    dpkg-query -W -f '${Depends}' holdfast | grep -F "libc6 (>= $(grep -o '2\.[0-9]*' /usr/share/holdfast/REQUIREMENTS))"
"#;

pub(super) const NOTHING_RUNS_AFTER_THE_INSTALLATION: &str = r#"
    fails systemctl is-enabled holdfast kvagent
    fails systemctl is-active holdfast kvagent
    fails systemctl start holdfast
    test "$(stat -c '%U %a' /var/lib/holdfast)" = 'holdfast 700'
"#;

pub(super) const INIT_AND_ENABLE_START_A_CLUSTER: &str = r#"
    kvd init | grep 'systemctl enable --now holdfast'
    systemctl enable --now holdfast
    eventually kvctl put motd/text hello
    test "$(pid_of kvd)" = "$(pid_of holdfast)"
    fails kvd init
    fails runuser -u nobody kvctl get motd/text
    KVCTL_COMPLETE=fish eventually sh -c 'kvctl -- kvctl get motd/ | grep motd/text'
"#;

pub(super) const UNITS_ARE_VALID_AND_HARDENED: &str = r#"
    test -z "$(systemd-analyze verify --man=no holdfast{,-console}.service kvagent.service 2>&1)"
    systemd-analyze security --offline=yes --threshold=20 holdfast-console.service
    systemd-analyze security --offline=yes --threshold=20 holdfast.service
    grep -P "^Uid:\t$(id -u holdfast)\t" /proc/$(pid_of holdfast)/status
    findmnt --task $(pid_of holdfast) --options ro /
"#;

const ALERT_COMMAND_RUNS_IN_THE_SANDBOX: &str = r#"
    check='cat - /etc/ssl/certs/ca-certificates.crt >/tmp/alert && true </dev/tcp/localhost/7101 && test ! -w /srv'
    chown holdfast /srv
    echo '127.0.0.1 localhost' >/etc/hosts
    echo "check.exec = ['bash', '-c', '$check']" >/var/lib/holdfast/alert-commands.toml
    kvctl alert set operators command check
    kvctl alert test
    test ! -e /tmp/alert
"#;

pub(super) const AGENT_RUNS_WITH_THE_EXAMPLE_SETTINGS: &str = r#"
    kvctl role set agent --allow list,read:motd/
    kvctl identity issue agent --role agent --out /etc/holdfast
    mv /etc/holdfast/{agent,context}.toml
    cp /usr/share/holdfast/examples/kvagent.toml /etc/holdfast
    systemctl enable --now kvagent
    eventually grep -R hello /var/lib/kvagent/sets/motd
    touch /run/kvagent/kept
    systemctl restart kvagent
    rm /run/kvagent/kept
"#;

const MAINTENANCE_AS_ROOT_KEEPS_THE_OWNER: &str = r#"
    systemctl stop holdfast
    chown root /var/lib/holdfast/node.toml
    chmod 600 /var/lib/holdfast/node.toml
    (! kvd set-address --dir /var/lib/holdfast n1=127.0.0.1:7101) 2>&1 | grep chown
    chmod 644 /var/lib/holdfast/node.toml
    install -d -m 700 /var/lib/holdfast/shares
    touch /var/lib/holdfast/shares/1
    kvd set-address --dir /var/lib/holdfast n1=127.0.0.1:7101
    test -z "$(find /var/lib/holdfast/shares ! -user root)"
    rm -r /var/lib/holdfast/shares
    test -z "$(find /var/lib/holdfast ! -user holdfast)"

    mkdir outside
    touch outside/{a,b}
    ln -s /root/outside /var/lib/holdfast/symbolic-link
    ln outside/b /var/lib/holdfast/hard-link
    kvd operator renew --dir /var/lib/holdfast
    rm /var/lib/holdfast/*-link
    test -z "$(find outside ! -user root; find /var/lib/holdfast ! -user holdfast)"
    systemctl start holdfast
"#;

pub(super) const UPGRADE_RESTARTS_AND_KEEPS_DATA_AND_SETTINGS: &str = r#"
    echo 'KVD_OPTIONS="--http 127.0.0.1:7201"' >>/etc/default/holdfast
    sha256sum /etc/default/holdfast /etc/holdfast/kvagent.toml /var/lib/holdfast/node.toml >settings.sha256
    agent=$(pid_of kvagent)
    install_revision 2
    sha256sum --check settings.sha256
    true </dev/tcp/127.0.0.1/7201
    systemctl is-enabled holdfast
    systemctl is-active kvagent
    fails systemctl is-active holdfast-console
    test "$(pid_of kvagent)" != "$agent"
    eventually kvctl get motd/text | grep hello
"#;

const UPGRADE_LEAVES_AN_AGENT_THAT_WOULD_NOT_START: &str = r#"
    mkdir -p /etc/holdfast/apps
    printf '%s\n' 'context = "../context.toml"' 'state = "/var/lib/kvagent/apps/notes"' >/etc/holdfast/apps/notes.toml
    systemctl start kvagent@notes
    for pair in kvagent:kvagent.toml kvagent@notes:apps/notes.toml; do
        unit=${pair%:*} file=/etc/holdfast/${pair#*:}
        agent=$(pid_of $unit) node=$(pid_of holdfast)
        chmod o+w $file
        apt reinstall -y ./holdfast_*-2_*.deb >said 2>&1
        grep -A 2 "$unit.service keeps running" said | grep "root does not use $file"
        test "$(grep -c 'keeps running' said)" = 1
        test "$(pid_of $unit)" = "$agent"
        test "$(pid_of holdfast)" != "$node"
        chmod o-w $file
        apt reinstall -y ./holdfast_*-2_*.deb
        test "$(pid_of $unit)" != "$agent"
        systemctl is-active $unit
    done
    systemctl stop kvagent@notes
    rm -r /etc/holdfast/apps
"#;

const REMOVAL_STOPS_AND_KEEPS_DATA: &str = r#"
    apt remove -y holdfast
    test ! -e /usr/bin/kvd
    fails systemctl is-active holdfast kvagent kvagent-handover.target
    sha256sum --check settings.sha256
    apt install -y ./holdfast_*-2_*.deb
    systemctl start holdfast
    eventually kvctl get motd/text | grep hello
"#;

const RESTORED_NODE_RUNS: &str = r#"
    kvctl backup create --out saved.backup
    systemctl stop holdfast kvagent
    cp -a /var/lib/holdfast first
    find /var/lib/holdfast -mindepth 1 -delete
    kvd restore --from saved.backup --node-dir first
    systemctl start holdfast
    eventually kvctl get motd/text | grep hello
"#;

const JOINED_NODE_RUNS_WITH_A_CREDENTIAL: &str = r#"
    systemctl stop holdfast
    find /var/lib/holdfast -mindepth 1 -delete
    systemd-run --unit first --service-type notify kvd run --dir /root/first
    export HOLDFAST_CONTEXT=first/context/admin.toml
    token=$(eventually kvctl member token | grep ^hf1-)

    install -d -m 0700 /etc/credstore.encrypted
    head -c 48 /dev/urandom | systemd-creds encrypt - /etc/credstore.encrypted/holdfast-node-key
    kvd join --name n2 --listen 127.0.0.1:7102 --key-protector systemd --token "$token"
    systemctl start holdfast
    systemctl restart holdfast
    eventually sh -c 'systemctl show --property StatusText holdfast | grep "n2 serves"'
    systemctl stop first
"#;

const PURGE_DELETES_DATA: &str = r#"
    eventually ls /var/lib/holdfast/backups/*.backup
    apt purge -y holdfast
    ls /var/lib/holdfast-backups-*/*.backup
    for path in /var/lib/{holdfast,kvagent} /etc/default/holdfast; do test ! -e $path; done
    test -z "$(find /etc/systemd -name holdfast.service -o -name kvagent.service)"
    test -e /etc/holdfast/kvagent.toml
"#;

const TARBALL_STARTS_A_CLUSTER: &str = r#"
    userdel holdfast
    tar -xf holdfast-*.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir
    systemd-sysusers
    install -d -o holdfast -g holdfast -m 0700 /var/lib/holdfast
    kvd init
    systemctl enable --now holdfast
    eventually kvctl put motd/text again
"#;

const NODE_WITH_ITS_OWN_UNIT_IS_NOT_DISTURBED: &str = r#"
    systemctl disable --now holdfast
    mv /usr/local/lib/systemd/system/holdfast.service /etc/systemd/system/kvd.service
    rm -r /usr/local/lib/systemd
    systemctl enable --now kvd
    node=$(pid_of kvd)
    apt install -y ./holdfast_*-2_*.deb
    apt purge -y holdfast
    test "$(pid_of kvd)" = "$node"

    # It can move to the package.
    apt install -y ./holdfast_*-2_*.deb
    systemctl disable --now kvd
    rm /etc/systemd/system/kvd.service /usr/local/bin/{kvd,kvctl,kvagent}
    systemctl enable --now holdfast
    eventually kvctl get motd/text | grep again
"#;
