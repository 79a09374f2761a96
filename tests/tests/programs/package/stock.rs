//! Debian's own services become apps with the commands of the manual, and real clients use them.
//!
//! Each has a file in `stock/`, named after its unit. `HOLDFAST_SERVICES` selects some by these names.

use std::{env, fs, panic::AssertUnwindSafe};

use futures::FutureExt as _;

use super::{cluster::Cluster, repository};
use crate::docs::page::{Page, blocks};

#[tokio::test]
#[ignore = "nightly: needs root, debhelper, mmdebstrap and systemd-nspawn"]
async fn the_services_of_debian_work_with_the_commands_of_the_manual() {
    let image = Cluster::image("stock", PACKAGES).await;
    let selected = env::var("HOLDFAST_SERVICES").ok();
    let is_selected = |name: &&&str| {
        selected
            .as_ref()
            .is_none_or(|all| all.split(',').any(|it| it == **name))
    };
    let mut failed = Vec::new();
    for group in GROUPS {
        let rows = group.iter().filter(is_selected).zip(50..);
        let mut rows = Vec::from_iter(rows.map(|(name, host)| Row::of(name, host)));
        if rows.is_empty() {
            continue;
        }
        let cluster = Cluster::start(&image).await;
        for row in &mut rows {
            row.run(&cluster, &row.life()).await;
        }
        let cluster = cluster.lose_first_node(async |cluster| {
            for row in &mut rows {
                row.run(cluster, &[(2, WORKS.to_owned())]).await;
            }
        });
        let cluster = cluster.await.reboot().await;
        for row in &mut rows {
            row.run(&cluster, &[(2, format!("{WORKS}{IS_PROTECTED}"))])
                .await;
        }
        failed.extend(rows.iter().filter(|it| it.has_failed).map(|it| it.name));
    }
    assert!(failed.is_empty(), "these services do not work: {failed:?}");
}

/// A service, and what the manual says about it.
struct Row {
    name: &'static str,
    /// With an address of its own.
    command: String,
    check: Option<String>,
    /// The variables and functions of its steps.
    prelude: String,
    has_failed: bool,
}

impl Row {
    fn of(name: &'static str, host: u8) -> Self {
        let page = Page::read("docs/reference/stock-services.md");
        let unit = format!("--unit {name}");
        let mut sections = page.text.split("\n### ").skip(1);
        let section = sections.find(|it| it.contains(&unit)).unwrap();
        let address = format!("192.0.2.{host}");
        let command = blocks(section)[0]
            .lines
            .join("\n")
            .replace("192.0.2.50", &address);
        let check = section.split_once("The check is `");
        let read = |name: &str| {
            let file = format!("tests/tests/programs/package/stock/{name}.sh");
            fs::read_to_string(repository().join(file)).unwrap()
        };
        let app = command.split_whitespace().nth(3).unwrap();
        Self {
            name,
            check: check.map(|(_, rest)| rest.split('`').next().unwrap().to_owned()),
            prelude: format!(
                "APP={app} ADDRESS={address}\n{}{}",
                read("common"),
                read(name)
            ),
            command,
            has_failed: false,
        }
    }

    /// The scripts until the service has survived its pushes and a renewal, with the indexes of their machines.
    fn life(&self) -> Vec<(usize, String)> {
        let words = Vec::from_iter(self.command.split_whitespace());
        let units = words
            .windows(2)
            .filter(|it| it[0] == "--unit")
            .map(|it| it[1]);
        let units = Vec::from_iter(units).join(" ");
        let mut steps = Vec::from_iter((0..3).map(|node| (node, "prepare_machine".to_owned())));
        steps.push((0, format!("prepare; systemctl enable --now {units}; for unit in {units}; do eventually listens $unit; done")));
        steps.push((0, self.add()));
        steps.extend(PUSHES.map(|(node, script)| (node, script.to_owned())));
        if self.command.contains("--dns") {
            steps.extend(CERTIFICATE.map(|(node, script)| (node, script.to_owned())));
        }
        steps.push((
            2,
            format!("{IS_PROTECTED}kvctl service status $APP | grep 'running on n1'"),
        ));
        steps
    }

    /// `add` must advise each option after the address, and have no further advice with them.
    fn add(&self) -> String {
        let (command, (plain, advised)) = (&self.command, self.command.split_once("/24").unwrap());
        let mut script = format!("{plain}/24 --dry-run 2>&1 | tee said\n");
        for option in advised.split_whitespace().filter(|it| it.starts_with("--")) {
            script += &format!("grep 'warning.*add {option}' said\n");
        }
        script += &format!("{command} 2>&1 | tee said\nfails grep 'warning.*add --' said\n");
        script += &match &self.check {
            Some(check) => format!("grep -F 'the check is `{check}`' said\n"),
            None => "fails grep 'the check is' said\n".to_owned(),
        };
        script + &format!("{command} --no-attach")
    }

    /// After a failure, the other services of its group go on without it.
    async fn run(&mut self, cluster: &Cluster, steps: &[(usize, String)]) {
        if self.has_failed {
            return;
        }
        println!("-- {}", self.name);
        let running = AssertUnwindSafe(async {
            for (node, step) in steps {
                cluster
                    .run(*node, &format!("{}{LISTENS}\n{step}", self.prelude))
                    .await;
            }
        });
        self.has_failed = running.catch_unwind().await.is_err();
    }
}

/// The services of a group use different ports, and share three machines.
const GROUPS: [&[&str]; 4] = [
    &["apache2", "named", "memcached", "mosquitto"],
    &["nginx", "unbound", "postgresql", "redis-server"],
    &["haproxy", "kea-dhcp4-server", "openvpn-server", "pgbouncer"],
    &["squid", "tomcat10"],
];
const PACKAGES: &str = "apache2 php-fpm bind9 bind9-dnsutils haproxy kea-dhcp4-server kea-admin memcached mosquitto mosquitto-clients \
    netcat-openbsd nginx-light openssl openvpn pgbouncer postgresql redis-server squid-openssl tomcat10 unbound";

/// Some units are active before they listen.
const LISTENS: &str = r#"
    processes() { pgrep --cgroup "$(systemctl show -P ControlGroup "$1")"; }
    listens() { ss -lnptux | grep -Ff <(processes "$1" | sed 's/.*/pid=&,/'); }
"#;

const PUSHES: [(usize, &str); 6] = [
    (1, "kvctl app attach $APP --yes"),
    (2, "kvctl app attach $APP --yes; eventually answers 101"),
    (1, "change; kvctl app push $APP"),
    (2, "eventually answers 102"),
    (
        1,
        "spoil; fails kvctl app push $APP 2>&1 | grep 'was reverted'; kvctl app discard $APP --yes",
    ),
    (2, "eventually answers 102"),
];

const CERTIFICATE: [(usize, &str); 2] = [
    (1, "use_certificate; kvctl app push $APP"),
    (
        2,
        r#"
        eventually has_certificate
        earlier=$(installed)
        kvctl certificate renew $APP
        is_renewed() { test "$(installed)" != "$earlier"; }
        eventually is_renewed
        eventually has_certificate
        "#,
    ),
];

const WORKS: &str = "
    eventually answers 102
    if declare -F has_certificate; then has_certificate; fi
";
const IS_PROTECTED: &str = r#"
    has_spares() { test "$(kvctl service status $APP | grep -c '^n. *ready')" = 2; }
    eventually has_spares
    eventually kvctl app status $APP
"#;
