//! Many machines share one role, enrol themselves and keep their certificates valid.

mod admission;
mod enrolment;
mod renewal;
mod sign_in;

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime},
};

use holdfast_server::internal::identity::{CertificateAuthority, NodeKey, authority::to_pem};
use holdfast_tests::{harness::Cluster, operator::Operator, recovery};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster with the role `machine`, and its administrator.
async fn start(nodes: usize) -> (Cluster, Operator) {
    let cluster = Cluster::of(nodes).await.unwrap();
    let admin = Operator::of(&cluster);
    admin
        .ok("role set machine --allow read,create:escrow/{identity}/")
        .await;
    (cluster, admin)
}

/// Gives a context a new key, with a certificate that was issued a while ago and that the cluster does not list.
fn backdate(context: &Path, cluster: &Cluster, name: &str, age: Duration, validity: Duration) {
    let read = |file| fs::read_to_string(cluster.dir(0).join("tls").join(file)).unwrap();
    let authority = CertificateAuthority::load(&read("ca.crt"), &read("ca.key")).unwrap();
    let (key, at) = (NodeKey::generate().unwrap(), SystemTime::now() - age);
    let certificate = authority.sign_client_for(name, &key.public_key(), at, validity);
    fs::write(context.with_extension("crt"), to_pem(&certificate.unwrap())).unwrap();
    fs::write(context.with_extension("key"), key.to_pem().as_bytes()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_creates_keys_in_its_own_folder_and_replaces_none() {
    let (cluster, admin) = start(1).await;
    recovery::set_up(&admin.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    let pc = admin.create("identity issue pc1 --role machine").await;
    pc.ok("put escrow/pc1/a first").await;
    pc.ok("secret generate escrow/pc1/s").await;
    for (line, why) in [
        ("put escrow/pc1/a second", "only new keys"),
        ("secret generate escrow/pc1/s --replace", "only new keys"),
        ("put escrow/pc1/a second --if-revision 1", "may not write"),
        ("put escrow/pc10/a x", "may not write"),
        ("put escrow/{identity}/a x", "may not write"),
        ("delete escrow/pc1/a", "may not delete"),
        ("secret get escrow/pc1/s", "may not reveal"),
    ] {
        pc.run(line).await.fails(1, &[why]);
    }
    assert_eq!(admin.ok("get escrow/pc1/a -o raw").await.trim(), "first");

    admin
        .run("role set wide --allow write:hosts/{identity}*")
        .await
        .fails(1, &["longer name"]);
    admin
        .ok("role set frozen --deny write:escrow/{identity}/")
        .await;
    admin.ok("grant add pc1 frozen").await;
    pc.run("put escrow/pc1/b x").await.fails(1, &["denies it"]);
}
