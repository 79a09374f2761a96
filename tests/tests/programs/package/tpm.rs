//! The manual's recipe that binds the node key to a TPM, with `swtpm` under systemd.

use std::fs;

use holdfast_tests::harness::netns::Namespaces;

use super::{machine::Machine, pack, repository};

#[tokio::test]
#[ignore = "nightly: needs root, debhelper, mmdebstrap and systemd-nspawn"]
async fn a_node_with_a_tpm_starts_unattended_and_its_disk_alone_opens_nothing() {
    let namespaces = Namespaces::create(3).unwrap();
    let mut machines = Machine::boot_in(&namespaces, 3, "swtpm tpm2-tools sudo").await;
    let package = pack(&machines[0].home(), &["--only", "deb"])
        .await
        .remove(0);
    let [create, remove, rejoin] = recipes();
    for machine in &machines {
        fs::copy(&package, machine.home().join("package.deb")).unwrap();
        machine.run(&format!("{ADD_TPM}\n{DEVICE}\n{create}")).await;
    }
    machines[0]
        .run(&INIT.replace("192.0.2.1", &namespaces.address(0)))
        .await;
    for node in [1, 2] {
        let join = "kvd join --token $(cat token) --key-protector systemd --start";
        give_token(&machines[0], &machines[node]).await;
        machines[node].run(join).await;
    }

    machines[1].run("systemctl poweroff --no-block").await;
    let second = machines.remove(1).boot_again(&namespaces.file(1)).await;
    second.run(READS_SECRET).await;

    second.run(REPLACE_TPM).await;
    machines[0].run(&remove).await;
    give_token(&machines[0], &second).await;
    let rejoin = rejoin.replace("TOKEN", "$(cat token)");
    second
        .run(&format!("{DEVICE}\n{create}\n{rejoin}\n{READS_SECRET}"))
        .await;
}

/// The commands of the manual's section.
fn recipes() -> [String; 3] {
    let page = fs::read_to_string(repository().join("docs/reference/secrets.md")).unwrap();
    let (_, section) = page.split_once("### Bind the node key to a TPM").unwrap();
    let blocks = section.split("```sh\n").skip(1);
    let blocks = Vec::from_iter(blocks.map(|it| it.split("```").next().unwrap().to_owned()));
    blocks.try_into().unwrap()
}

async fn give_token(from: &Machine, to: &Machine) {
    from.run("kvctl member token | grep ^hf1- >token").await;
    fs::copy(from.home().join("token"), to.home().join("token")).unwrap();
}

/// A container has no device for a TPM, so systemd reaches it by a socket.
const DEVICE: &str = "export SYSTEMD_TPM2_DEVICE=swtpm:port=2321";

const ADD_TPM: &str = r#"
    echo 127.0.0.1 localhost $(hostname) >/etc/hosts
    apt install -y ./package.deb
    cat >/etc/systemd/system/chip.service <<'END'
[Unit]
Before=holdfast.service
[Service]
Type=forking
StateDirectory=chip
ExecStart=swtpm socket --tpm2 --daemon --tpmstate dir=/var/lib/chip --flags not-need-init,startup-clear \
    --server type=tcp,port=2321 --ctrl type=tcp,port=2322
[Install]
WantedBy=multi-user.target
END
    echo 'Defaults env_keep += SYSTEMD_TPM2_DEVICE' >/etc/sudoers.d/chip
    echo ManagerEnvironment=SYSTEMD_TPM2_DEVICE=swtpm:port=2321 >>/etc/systemd/system.conf
    systemctl daemon-reexec
    eventually systemctl enable --now chip
"#;

const INIT: &str = r#"
    kvd init --listen 192.0.2.1:7101 --key-protector systemd --recovery-kit /root/kit --start |
        grep 'kvd join .* --key-protector systemd'
    echo -n hidden | kvctl secret put db/password -
    systemctl show --property DeviceAllow holdfast | grep tpm
"#;

const READS_SECRET: &str = r#"
    eventually sh -c 'systemctl show --property StatusText holdfast | grep "n2 serves"'
    eventually sh -c 'kvctl secret get db/password --reason test | grep hidden'
"#;

/// As if the disk were in another machine.
const REPLACE_TPM: &str = r#"
    systemctl stop holdfast chip
    rm -r /var/lib/chip
    systemctl start chip
    fails systemctl start holdfast
    journalctl -u holdfast | grep CREDENTIALS
    fails grep -rl 'PRIVATE KEY' /var/lib/holdfast
    fails runuser -u holdfast -- kvd run --dir /var/lib/holdfast
"#;
