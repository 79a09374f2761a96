//! The mark of a version that has encrypted in an outage, when the disk fails or the context changes.

use std::fs;

use anyhow::{Context as _, ensure};
use holdfast_tests::harness::{Folder, ports};

use super::{eventually, history::Kind, operator::Operator, server::Server, service::Service};

#[test]
fn a_named_key_is_not_used_without_a_mark_which_outlasts_the_context() {
    check(Kind::NamedKey);
}

#[test]
fn a_certificate_is_not_used_without_a_mark_which_outlasts_the_context() {
    check(Kind::IssuedCertificate);
}

fn check(kind: Kind) {
    let folder = Folder::new().unwrap();
    let server = &mut Server::found(folder.path(), ports::free::<1>()[0]);
    let operator = Operator { server, kind };
    eventually(|| operator.rotate());
    let mut versions = Vec::new();
    operator.read(&mut versions);
    let mut service = Service::new(server, kind, 0);
    eventually(|| service.start());
    service.stop();
    operator.replace_at_once(&versions[0].id).unwrap();
    eventually(|| {
        operator.forget(&service.name);
        operator.retire(&versions[0].id)
    });
    server.stop();
    eventually(|| service.start());

    // Not even root can write below a file.
    let (cache, moved) = (server.folder.join(&service.name), folder.join("moved"));
    fs::rename(&cache, &moved).unwrap();
    fs::write(&cache, "").unwrap();
    let refusal = service
        .encrypt("apples")
        .err()
        .expect("it encrypts unmarked");
    assert!(format!("{refusal:#}").contains("writable"), "{refusal:#}");
    fs::remove_file(&cache).unwrap();
    fs::rename(&moved, &cache).unwrap();
    service.encrypt("apples").unwrap();
    let mut files = cache.read_dir().unwrap().map(|it| it.unwrap().path());
    let mark = files.find(|it| it.extension().is_some_and(|it| it == "used"));
    assert_eq!(fs::read(mark.unwrap()).unwrap(), b"", "it needs free space");
    service.stop();

    server.start();
    let mut reissued = Service::new(server, kind, 0);
    for (service, advice) in [
        (&mut reissued, "kvctl backup restore"),
        (&mut service, "kvctl fleet return-keys"),
    ] {
        eventually(|| service.start());
        eventually(|| {
            let mut findings = Operator { server, kind }.findings().into_iter();
            let finding = findings.find(|it| it.id == "key-lost").context("no loss")?;
            ensure!(finding.solution.starts_with(advice), "{finding:?}");
            Ok(())
        });
        service.stop();
    }
}
