//! Services that start after the cluster has lost or destroyed their keys.

use anyhow::ensure;
use holdfast_tests::harness::{Folder, ports};

use super::{
    NAME, eventually, history::Kind, operator::Operator, server::Server, service::Service,
};

const KIND: Kind = Kind::IssuedCertificate;

#[test]
fn a_service_starts_without_its_lost_certificate_and_names_a_file_that_it_cannot_open() {
    let folder = Folder::new().unwrap();
    let server = &mut Server::found(folder.path(), ports::free::<1>()[0]);
    let mut service = Service::new(server, KIND, 0);
    server.back_up();
    eventually(|| Operator { server, kind: KIND }.rotate());
    eventually(|| service.start());
    let data = service.encrypt("apples").unwrap();
    service.stop();
    server.restore();
    server.start();
    eventually(|| {
        service.start()?;
        ensure!(!service.lacks_encryptor());
        service.decrypt(&data)
    });
    service.stop();

    eventually(|| Operator { server, kind: KIND }.rotate());
    let mut reissued = Service::new(server, KIND, 0);
    eventually(|| reissued.start());
    until_finding(server, KIND, "client-troubled");
}

#[test]
fn a_destroyed_certificate_in_a_cache_does_not_look_like_a_revert() {
    let folder = Folder::new().unwrap();
    let server = &Server::found(folder.path(), ports::free::<1>()[0]);
    let operator = Operator { server, kind: KIND };
    eventually(|| operator.rotate());
    let mut service = Service::new(server, KIND, 0);
    eventually(|| service.start());
    service.stop();
    let name = NAME.parse().unwrap();
    server
        .call(async |client| client.certificates().destroy(&name, "").await.map(drop))
        .unwrap();
    for _ in 0..2 {
        service.start().unwrap_err();
    }
    eventually(|| operator.rotate());
    eventually(|| service.start());
    assert!(
        operator
            .findings()
            .iter()
            .all(|it| it.id != "cluster-reverted")
    );
}

#[test]
fn a_version_that_has_waited_since_before_a_restore_is_a_finding() {
    for kind in [Kind::NamedKey, KIND] {
        let folder = Folder::new().unwrap();
        let server = &mut Server::found(folder.path(), ports::free::<1>()[0]);
        eventually(|| Operator { server, kind }.rotate());
        let mut service = Service::new(server, kind, 0);
        eventually(|| service.start());
        service.stop();
        eventually(|| Operator { server, kind }.rotate());
        server.back_up();
        server.restore();
        server.start();
        until_finding(server, kind, "key-superseded");
    }
}

fn until_finding(server: &Server, kind: Kind, id: &str) {
    eventually(|| {
        let findings = Operator { server, kind }.findings();
        ensure!(findings.iter().any(|it| it.id == id), "{findings:?}");
        Ok(())
    });
}
