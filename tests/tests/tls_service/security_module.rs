//! A TLS service whose private key is in a security module (SoftHSM).

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::SystemTime,
};

use holdfast_server::internal::identity::{CertificateAuthority, NodeKey, authority::to_pem};
use holdfast_tests::harness::{
    Cluster, ClusterOptions, Process, binaries,
    cluster::succeed,
    ports,
    program::{kvctl, kvctl_json, run},
    wait,
};

use crate::{TIMEOUT, Visitor};

const LIBRARY: &str = "/usr/lib/softhsm/libsofthsm2.so";
const PIN: &str = "2719";
const KEY_URI: &str = "pkcs11:token=shop;object=web";

/// A token in a folder, with one private key.
struct SoftHsm {
    settings: PathBuf,
}

impl SoftHsm {
    fn new(folder: &Path, key: &Path) -> Self {
        let tokens = folder.join("tokens");
        fs::create_dir(&tokens).unwrap();
        let settings = folder.join("softhsm2.conf");
        fs::write(
            &settings,
            format!("directories.tokendir = {}\n", tokens.display()),
        )
        .unwrap();
        let token = Self { settings };
        let init = [
            "--init-token",
            "--free",
            "--label",
            "shop",
            "--so-pin",
            PIN,
            "--pin",
            PIN,
        ];
        token.run(&init);
        let key = key.to_str().unwrap();
        let import = [
            "--import", key, "--token", "shop", "--label", "web", "--id", "01",
        ];
        token.run(&[&import[..], &["--pin", PIN]].concat());
        token
    }

    fn run(&self, arguments: &[&str]) {
        let mut command = Command::new("softhsm2-util");
        command.env("SOFTHSM2_CONF", &self.settings).args(arguments);
        succeed(&mut command).unwrap();
    }
}

/// A certificate for a private key, as a file.
fn certificate(cluster: &Cluster, ca: &CertificateAuthority, number: u64, key: &NodeKey) -> String {
    let name = format!("renewal-{number}").parse().unwrap();
    let certificate = ca.sign_node(&name, &key.public_key(), "127.0.0.1:443", SystemTime::now());
    let file = cluster.folder().join(format!("{number}.crt"));
    fs::write(&file, to_pem(&certificate.unwrap())).unwrap();
    file.to_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs SoftHSM"]
async fn service_signs_with_a_key_that_the_cluster_does_not_have() {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let context = cluster.context_file();
    let operator = cluster.client().await.unwrap();
    let ca = CertificateAuthority::create("services", SystemTime::now()).unwrap();
    let roots = "certificates/service-ca/certificate";
    operator.put(roots, ca.certificate_pem()).await.unwrap();

    let key = NodeKey::generate().unwrap();
    let key_file = cluster.folder().join("web.key");
    fs::write(&key_file, key.to_pem().as_bytes()).unwrap();
    let token = SoftHsm::new(cluster.folder().path(), &key_file);
    let import = async |file: &str, uri: &str| {
        let import = [
            "certificate",
            "import",
            "web",
            "--file",
            file,
            "--key-uri",
            uri,
        ];
        kvctl(&context, &import).await
    };
    let first = certificate(&cluster, &ca, 1, &key);
    let with_pin = format!("{KEY_URI}?pin-value={PIN}");
    let refused = import(&first, &with_pin).await;
    assert!(!refused.stderr.contains(PIN), "{refused:?}");
    refused.fails(2, &["leave out this part"]);
    import(&first, KEY_URI).await.success();

    let [port] = ports::free();
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let service = |pin: &str| {
        let mut command = Command::new(binaries::example("tls_service"));
        command
            .env("HOLDFAST_CONTEXT", &context)
            .env("SOFTHSM2_CONF", &token.settings)
            .env("PKCS11_LIBRARY", LIBRARY)
            .env("PKCS11_PIN", pin)
            .arg("web")
            .arg(cluster.folder().join("cache"))
            .arg(address.to_string());
        command
    };
    let wrong = run(&mut service("0000").into()).await;
    wrong.fails(1, &["the security module failed", "PIN"]);
    let mut without = service(PIN);
    without.env_remove("PKCS11_LIBRARY");
    run(&mut without.into())
        .await
        .fails(1, &["is in a security module", "security_module"]);

    let log = cluster.folder().join("service.log");
    let _running = Process::spawn(&mut service(PIN), &log).unwrap();
    let trusted = operator.trusted_roots("service-ca".parse().unwrap());
    let visitor = Arc::new(Visitor::new(address, trusted.open().await.unwrap()));
    visitor.until_cached(1).await;

    // A certificate for another key is not used. The next one for this key is.
    let other = NodeKey::generate().unwrap();
    let second = certificate(&cluster, &ca, 2, &other);
    import(&second, KEY_URI).await.success();
    wait::until("the report", TIMEOUT, || async {
        let status = kvctl_json(&context, &["certificate", "status", "web"]).await;
        let node = &status["nodes"][0];
        let problem = node["problem"].as_str()?;
        (node["installed"] == "older" && problem.contains("does not belong")).then_some(())
    })
    .await
    .unwrap();
    assert_eq!(visitor.visit().await.unwrap().0, 1);
    let third = certificate(&cluster, &ca, 3, &key);
    import(&third, KEY_URI).await.success();
    visitor.until_cached(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs SoftHSM"]
async fn a_p384_key_signs_for_tls_1_3_in_the_token_that_its_address_describes() {
    let cluster = Cluster::of(1).await.unwrap();
    let (context, folder) = (cluster.context_file(), cluster.folder().path());
    let openssl = |line: &str| {
        succeed(
            Command::new("openssl")
                .args(line.split(' '))
                .current_dir(folder),
        )
    };
    openssl("req -x509 -newkey ec -pkeyopt group:P-384 -nodes -keyout web.key -out web.crt -subj /CN=web").unwrap();
    let token = SoftHsm::new(folder, &folder.join("web.key"));
    let certificate = folder.join("web.crt");
    let import = async |uri: &str| {
        let import = [
            "certificate",
            "import",
            "web",
            "--file",
            certificate.to_str().unwrap(),
            "--key-uri",
            uri,
        ];
        kvctl(&context, &import).await.success();
    };
    let address = format!("127.0.0.1:{}", ports::free::<1>()[0]);
    let service = || {
        let mut command = Command::new(binaries::example("tls_service"));
        command
            .env("HOLDFAST_CONTEXT", &context)
            .env("SOFTHSM2_CONF", &token.settings);
        command
            .env("PKCS11_LIBRARY", LIBRARY)
            .env("PKCS11_PIN", PIN);
        command.arg("web").arg(folder.join("cache")).arg(&address);
        command
    };
    import(&format!("{KEY_URI};serial=0")).await;
    run(&mut service().into()).await.fails(1, &["has no token"]);

    import(&format!("{KEY_URI};manufacturer=SoftHSM%20project")).await;
    let _running = Process::spawn(&mut service(), &folder.join("service.log")).unwrap();
    let handshake = format!("s_client -tls1_3 -connect {address}");
    wait::until_true("a handshake", TIMEOUT, || openssl(&handshake).is_ok())
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs SoftHSM"]
async fn every_kind_of_key_in_a_module_signs_for_a_certificate_that_rustls_cannot_parse() {
    let cluster = Cluster::of(1).await.unwrap();
    let context = cluster.context_file();
    for kind in [
        "rsa:2048",
        "ec -pkeyopt group:P-256",
        "ec -pkeyopt group:P-384",
        "ec -pkeyopt group:P-521",
        "ed25519",
    ] {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let openssl = |line: &str| {
            succeed(
                Command::new("openssl")
                    .args(line.split(' '))
                    .current_dir(folder),
            )
        };
        let rare = "-addext certificatePolicies=critical,1.2.3.4";
        openssl(&format!(
            "req -x509 -newkey {kind} -nodes -keyout web.key -out web.crt -subj /CN=web {rare}"
        ))
        .unwrap();
        let token = SoftHsm::new(folder, &folder.join("web.key"));
        let file = folder.join("web.crt");
        let import = [
            "certificate",
            "import",
            "web",
            "--file",
            file.to_str().unwrap(),
            "--key-uri",
            KEY_URI,
        ];
        kvctl(&context, &import).await.success();

        let address = format!("127.0.0.1:{}", ports::free::<1>()[0]);
        let mut service = Command::new(binaries::example("tls_service"));
        service
            .env("HOLDFAST_CONTEXT", &context)
            .env("SOFTHSM2_CONF", &token.settings)
            .env("PKCS11_LIBRARY", LIBRARY)
            .env("PKCS11_PIN", PIN);
        service.arg("web").arg(folder.join("cache")).arg(&address);
        let _running = Process::spawn(&mut service, &folder.join("service.log")).unwrap();
        let handshake = format!("s_client -tls1_3 -connect {address}");
        wait::until_true(kind, TIMEOUT, || openssl(&handshake).is_ok())
            .await
            .unwrap();
    }
}
