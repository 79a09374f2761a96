//! The example of a web service with an embedded replica, used as its header says.

use std::{fs, process::Command, time::Duration};

use holdfast_tests::harness::{Folder, Process, binaries, http, ports, program::kvctl_json, wait};
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(60);

struct Service {
    process: Process,
    http: String,
}

impl Service {
    fn start(folder: &Folder, name: &str, ports: [u16; 2], addresses: &str) -> Self {
        let [http, listen] = ports.map(|port| format!("127.0.0.1:{port}"));
        let mut command = Command::new(binaries::example("embedded_service"));
        command.arg(folder.join(name)).arg(&http).arg(listen);
        command.env("ADDRESSES", addresses);
        command.env("CLUSTER_SECRET", "a secret of at least 32 characters");
        let log = folder.join(format!("{name}.log"));
        Self {
            process: Process::spawn(&mut command, &log).unwrap(),
            http,
        }
    }

    /// Repeats the request until it succeeds.
    async fn request(&self, method: &str, path: &str, body: &str) -> String {
        wait::until(&format!("{method} {path}"), TIMEOUT, || async {
            let answer = http::request(&self.http, method, path, body).await.ok();
            answer.and_then(|(status, body)| (status == 200).then_some(body))
        })
        .await
        .unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_services_with_embedded_replicas_survive_the_loss_of_one() {
    let folder = Folder::new().unwrap();
    let mut ports = ports::free();
    ports.sort_unstable();
    let [a, b, c, d, e, f] = ports;
    let addresses = [b, d, f].map(|port| format!("127.0.0.1:{port}")).join(",");
    let mut first = Service::start(&folder, "a", [a, b], &addresses);
    let second = Service::start(&folder, "b", [c, d], &addresses);
    let third = Service::start(&folder, "c", [e, f], &addresses);
    third.request("GET", "/ready", "").await;

    first.request("PUT", "/greeting", "hello").await;
    assert_eq!(third.request("GET", "/greeting", "").await, "hello");
    let (status, _) = http::request(&third.http, "GET", "/nothing", "")
        .await
        .unwrap();
    assert_eq!(status, 404);

    // An operator sees the cluster, too. New replicas get a vote when they have caught up.
    let context = folder.join("a/context/admin.toml");
    wait::until("three voters", TIMEOUT, || async {
        let status = kvctl_json(&context, &["status"]).await;
        let members = status["members"].as_array()?.iter();
        let voters =
            members.filter(|member| member["role"] == "voter" && member["reachable"] == true);
        (voters.count() == 3).then_some(())
    })
    .await
    .unwrap();

    // The first one leads.
    first.process.signal(Signal::KILL);
    first.process.wait(TIMEOUT).unwrap();
    second.request("PUT", "/greeting", "still here").await;
    assert_eq!(third.request("GET", "/greeting", "").await, "still here");

    let mut again = Service::start(&folder, "a", [a, b], &addresses);
    assert_eq!(again.request("GET", "/greeting", "").await, "still here");
    again.process.signal(Signal::INT);
    assert!(again.process.wait(TIMEOUT).unwrap().success());
    assert!(
        !fs::read_to_string(folder.join("a.log"))
            .unwrap()
            .contains("panicked")
    );
}
