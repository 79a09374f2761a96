//! Measures the processor time of ten idle apps under systemd. `.ci/nightly benchmarks` runs it with release programs.

use std::time::Duration;

use super::cluster::Cluster;

#[tokio::test]
#[ignore = "manual: a benchmark"]
async fn ten_idle_apps() {
    let cluster = Cluster::start(&Cluster::image("adjusting", "python3").await).await;
    cluster.run(0, SERVICES).await;
    let without = share_of_a_core(&cluster).await;
    for options in ["", "--failover"] {
        let add = format!("kvctl app add app$i /etc/app$i --unit app$i --replace {options}");
        let works = "eventually kvctl app status app$i";
        cluster
            .run(
                0,
                &format!("for i in $(seq 10); do {add} 2>&1 | grep listens; {works}; done"),
            )
            .await;
        let with = share_of_a_core(&cluster).await;
        let (of_server, of_rest) = (with.0 - without.0, with.1 - without.1);
        println!("ten apps {options}: {of_rest:.2} % of a core, and {of_server:.2} % more in kvd");
    }
}

/// In percent: that of the server, and that of all else on the first machine, with systemd and the programs that agents start.
async fn share_of_a_core(cluster: &Cluster) -> (f64, f64) {
    let microseconds = async |group: &str| {
        let script = format!("awk '/^usage_usec/ {{ print $2 }}' /sys/fs/cgroup/{group}/cpu.stat");
        cluster.output(0, &script).await.parse::<f64>().unwrap()
    };
    let sample = async || {
        [
            microseconds("system.slice/holdfast.service").await,
            microseconds("").await,
        ]
    };
    let before = sample().await;
    tokio::time::sleep(PERIOD).await;
    let after = sample().await;
    let [server, all] =
        [0, 1].map(|it| (after[it] - before[it]) / PERIOD.as_micros() as f64 * 100.0);
    (server, all - server)
}

const SERVICES: &str = r#"
    for i in $(seq 10); do
        echo settings >/etc/app$i
        printf '[Service]\nExecStart=python3 -m http.server %s\n' $((8000 + i)) >/etc/systemd/system/app$i.service
        systemctl start app$i
        eventually curl -sf http://127.0.0.1:$((8000 + i))/
    done
"#;
const PERIOD: Duration = Duration::from_secs(60);
