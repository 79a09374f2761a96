//! Envelopes and PKCS#12 files are exchanged with .NET.

use std::{fs, path::Path, process::Command};

use holdfast_tests::harness::{Agent, cluster::succeed};

use super::Subject;

const PROJECT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/programs/certificates/dotnet"
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs the .NET SDK"]
async fn dotnet_reads_our_files_and_we_read_its_files() {
    let subject = Subject::start(1).await;
    for file in ["Peer.cs", "peer.csproj"] {
        fs::copy(Path::new(PROJECT).join(file), subject.files.join(file)).unwrap();
    }
    let dotnet = |line: &str| {
        let mut command = Command::new("dotnet");
        command
            .env("DOTNET_CLI_HOME", &subject.files)
            .env("DOTNET_CLI_TELEMETRY_OPTOUT", "1");
        command.env("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1");
        succeed(command.args(line.split(' ')).current_dir(&subject.files)).unwrap()
    };
    dotnet("build --disable-build-servers --source . --output bin");
    subject.write("password", "hunter22");
    let certificates = subject.cluster.client().await.unwrap().certificates();
    let name = "data".parse().unwrap();

    dotnet("bin/peer.dll create theirs.pfx");
    subject.ok("certificate import data --purpose encryption --file theirs.pfx --password-file password").await;
    subject.write(
        "first.p7m",
        certificates
            .encryptor(&name)
            .await
            .unwrap()
            .seal_unauthenticated(b"first")
            .unwrap(),
    );
    subject
        .ok("certificate issue data --algorithm rsa2048 --usage document-encryption")
        .await;
    subject.write(
        "second.p7m",
        certificates
            .encryptor(&name)
            .await
            .unwrap()
            .seal_unauthenticated(b"second")
            .unwrap(),
    );
    for (option, file) in [("", "modern.pfx"), (" --legacy", "legacy.pfx")] {
        subject
            .ok(&format!(
                "certificate export data --pkcs12{option} --password-file password --out {file}"
            ))
            .await;
        assert_eq!(
            dotnet(&format!("bin/peer.dll decrypt {file} second.p7m")).trim(),
            "second"
        );
    }

    let settings = "[[certificate]]\nname = 'data'\nfolder = 'data'\nfiles = ['pkcs12']\npassword_file = 'PASSWORD'\n";
    let agent = Agent::new(
        &subject.cluster,
        "agent",
        &settings.replace("PASSWORD", &subject.path("password")),
    )
    .unwrap();
    agent.render(&["--once"]).await.success();
    let keystore = agent.join("data/current/keystore.p12");
    for data in ["first", "second"] {
        assert_eq!(
            dotnet(&format!(
                "bin/peer.dll decrypt {} {data}.p7m",
                keystore.display()
            ))
            .trim(),
            data
        );
    }

    subject.save("certificate export data", "data.crt").await;
    dotnet("bin/peer.dll encrypt data.crt third.p7m");
    let decryptor = certificates.decryptor(name, "test").open().await.unwrap();
    assert_eq!(
        decryptor
            .open_unauthenticated(&subject.read("third.p7m"))
            .await
            .unwrap()
            .expose(),
        b"from .NET"
    );
}
