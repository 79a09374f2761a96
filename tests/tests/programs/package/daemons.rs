//! Any daemon of Debian becomes an app. The test knows only the name of its package; the steps are in `daemons.sh`.
//!
//! `HOLDFAST_PACKAGES` names other packages, with commas between them. They share three machines, and so need different ports.
//! The machines reach nothing outside the test, and cannot set the clock.

use std::{collections::BTreeSet, env, fs, panic::AssertUnwindSafe};

use futures::FutureExt as _;

use super::{cluster::Cluster, repository};

#[tokio::test]
#[ignore = "nightly: needs root, debhelper, mmdebstrap and systemd-nspawn"]
async fn any_daemon_fails_over_and_is_given_back() {
    let packages = env::var("HOLDFAST_PACKAGES").unwrap_or_else(|_| PACKAGES.to_owned());
    let image = Cluster::image(&packages, &packages.replace(',', " ")).await;
    let mut daemons = Daemons {
        packages: packages.split(',').collect(),
        failed: BTreeSet::new(),
    };

    let cluster = Cluster::start(&image).await;
    daemons
        .run(&cluster, &[0, 1, 2], "start_as_installed")
        .await;
    daemons.run(&cluster, &[0], "add").await;
    daemons.run(&cluster, &[1, 2], "attach").await;
    daemons
        .run(&cluster, &[0, 1, 2], "runs_only_on_its_holder")
        .await;

    let cluster = cluster.lose_first_node(async |cluster| {
        daemons.run(cluster, &[1, 2], "is_taken_over").await;
    });
    let cluster = cluster.await.reboot().await;
    daemons.run(&cluster, &[0, 1, 2], "has_booted").await;

    daemons.run(&cluster, &[1, 2], "detach").await;
    daemons.run(&cluster, &[0], "remove").await;
    daemons
        .run(&cluster.reboot().await, &[0], "starts_as_before")
        .await;
    assert!(
        daemons.failed.is_empty(),
        "these do not work: {:?}",
        daemons.failed
    );
}

struct Daemons<'a> {
    packages: Vec<&'a str>,
    failed: BTreeSet<&'a str>,
}

impl Daemons<'_> {
    /// Runs a step on these machines. After a failure, the other daemons go on.
    async fn run(&mut self, cluster: &Cluster, nodes: &[usize], step: &str) {
        for (package, host) in self.packages.iter().zip(50..) {
            if self.failed.contains(package) {
                continue;
            }
            println!("-- {package}: {step}");
            let steps = fs::read_to_string(repository().join(STEPS)).unwrap();
            let script = format!("PACKAGE={package} ADDRESS=192.0.2.{host}\n{steps}\n{step}");
            let running = AssertUnwindSafe(async {
                for node in nodes {
                    cluster.run(*node, &script).await;
                }
            });
            if running.catch_unwind().await.is_err() {
                self.failed.insert(package);
            }
        }
    }
}

const STEPS: &str = "tests/tests/programs/package/daemons.sh";
const PACKAGES: &str = "avahi-daemon,cron,cups-daemon,dnsmasq,exim4-daemon-light,lighttpd,openssh-server,rpcbind,slapd,vsftpd";
