//! The SDK's decryptor for certificates, without a history.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use holdfast_client::Standing;
use holdfast_tests::harness::{Folder, clock::Clock, ports};

use super::{
    DAY, eventually,
    history::Kind,
    operator::{Operator, self_signed},
    server::Server,
    service::Service,
};

#[test]
#[ignore = "ci: needs libfaketime and openssl"]
fn an_expired_older_version_is_not_reported_as_a_failure() {
    let folder = Folder::new().unwrap();
    let server = &Server::found(folder.path(), ports::free::<1>()[0]);
    let kind = Kind::ImportedCertificate;
    let operator = Operator { server, kind };
    let mut clock = Clock::new(&folder.join("clock")).unwrap();
    for days in [1, 100] {
        clock.now -= days * DAY;
        clock.advance(Duration::ZERO).unwrap();
        operator.import(&self_signed(&clock)).unwrap();
    }

    let mut service = Service::new(server, kind, 0);
    eventually(|| service.start());
    let entry = eventually(|| {
        let mut reports = operator.reports().into_iter();
        let entry = reports.find(|it| it.report.subject.prefix().ends_with(b"/"));
        let entry = entry.context("the decryptor has not reported")?;
        ensure!(entry.report.revision >= entry.newest, "{entry:?}");
        Ok(entry)
    });
    assert_eq!(entry.standing(), Standing::Applied, "{entry:?}");
    eventually(|| {
        let findings = operator.findings();
        ensure!(findings.is_empty(), "{findings:?}");
        Ok(())
    });
}
