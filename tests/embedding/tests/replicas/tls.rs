//! The SDK serves every TLS certificate that `import` accepts, so no upload keeps a program from starting.

use holdfast_server::client::{Client, certificates::CertificateName};
use tokio::{net::TcpListener, task::JoinSet};

use crate::{
    openssl::{self, ED25519, ORDINARY, P256, P384, P521, Pair, RSA, Shape},
    site::{RECOVERY_SECRET, Site, start},
};

const KEYS: [&str; 7] = [
    P256,
    P384,
    P521,
    ED25519,
    RSA,
    "-algorithm RSA -pkeyopt rsa_keygen_bits:2056",
    "-algorithm RSA -pkeyopt rsa_keygen_bits:4096",
];

/// Keys with which rustls may be unable to sign.
const RARE_KEYS: [&str; 10] = [
    "-algorithm RSA -pkeyopt rsa_keygen_bits:1024",
    "-algorithm RSA -pkeyopt rsa_keygen_pubexp:3",
    "-algorithm RSA -pkeyopt rsa_keygen_primes:3",
    "-algorithm RSA -pkeyopt rsa_keygen_bits:8704 -pkeyopt rsa_keygen_primes:5",
    "-algorithm RSA-PSS",
    "-algorithm EC -pkeyopt group:P-224",
    "-algorithm EC -pkeyopt group:secp256k1",
    "-algorithm EC -pkeyopt group:brainpoolP256r1",
    "-algorithm EC -pkeyopt group:P-256 -pkeyopt ec_param_enc:explicit",
    "-algorithm ED448",
];

/// The parser of rustls refuses most of these.
const RARE_EXTENSIONS: [&str; 7] = [
    "1.2.3.4=critical,ASN1:NULL",
    "certificatePolicies=critical,1.2.3.4",
    "issuerAltName=critical,DNS:localhost",
    "nsCertType=critical,server,client",
    "subjectKeyIdentifier=critical,hash",
    "basicConstraints=critical,CA:TRUE",
    "basicConstraints=critical,CA:TRUE\npolicyConstraints=critical,requireExplicitPolicy:3",
];

#[tokio::test]
#[ignore = "ci: needs openssl"]
async fn every_imported_certificate_works_for_servers_and_clients() {
    let site = Site::new(1);
    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    let client = node.client();
    for key in KEYS {
        for shape in [ORDINARY, Shape::Version1] {
            assert!(is_imported_and_served(&client, key, shape).await);
        }
    }
    for key in RARE_KEYS {
        is_imported_and_served(&client, key, ORDINARY).await;
    }
    let mut imported = 0;
    for shape in RARE_EXTENSIONS.map(Shape::With) {
        imported += usize::from(is_imported_and_served(&client, P256, shape).await);
    }
    assert_eq!(
        imported,
        RARE_EXTENSIONS.len() - 1,
        "only the first is unknown"
    );
}

/// Returns false if the import is refused. Panics if an imported certificate does not work.
async fn is_imported_and_served(client: &Client, key: &str, shape: Shape) -> bool {
    println!("{key}, {shape:?}");
    let pair = Pair::new(key, shape);
    let Some(keyed) = pair.keyed() else {
        return false;
    };
    let certificates = client.certificates();
    if let Err(error) = certificates.import(&web(), &keyed, None, "").await {
        println!("{error}");
        return false;
    }
    let certificate = client.tls_certificate(web()).open().await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut server = JoinSet::new();
    server.spawn(openssl::serve(listener, certificate.clone()));
    for version in ["-tls1_2", "-tls1_3"] {
        let served = openssl::served_at(&address, version).await;
        assert_eq!(served, pair.fingerprint());
        // In TLS 1.2, OpenSSL requires that a client offers its curve for the key exchange, and rustls has none with P-521.
        if (key, version) == (P521, "-tls1_2") {
            continue;
        }
        let shown = openssl::shown_by_client(certificate.clone(), version).await;
        assert_eq!(shown, pair.fingerprint());
    }
    true
}

#[tokio::test]
#[ignore = "ci: needs openssl"]
async fn a_key_in_a_security_module_must_be_of_a_kind_that_the_sdk_signs_with() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let certificates = node.client().certificates();
    let uri = "pkcs11:token=shop;object=web".parse().unwrap();
    let import = async |key| {
        let chain = Pair::new(key, ORDINARY).chain();
        let imported = certificates
            .import_external(&web(), &chain, &uri, None, "")
            .await;
        imported.map_err(|error| error.to_string())
    };
    for key in KEYS {
        import(key).await.unwrap();
    }
    for key in &RARE_KEYS[3..] {
        let why = import(key).await.expect_err(key);
        assert!(why.contains("unsupported algorithm"), "{key}: {why}");
    }
}

#[tokio::test]
#[ignore = "ci: needs openssl"]
async fn every_imported_root_can_be_trusted() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client();
    let plain = Shape::With("basicConstraints=critical,CA:TRUE");
    let rare = Shape::With("basicConstraints=critical,CA:TRUE\n1.2.3.4=critical,ASN1:NULL");
    let keys = [P521, ED25519, "-algorithm ED448", "-algorithm RSA-PSS"];
    for (key, shape) in keys
        .map(|key| (key, plain))
        .into_iter()
        .chain([(P256, rare)])
    {
        let root = Pair::new(key, shape).chain();
        let certificates = client.certificates();
        let imported = certificates
            .import_trusted(&web(), root.certificates(), "")
            .await;
        imported.unwrap();
        let trusted = client.trusted_roots(web()).open().await.unwrap();
        assert_eq!(trusted.status().certificates, [root.info().clone()]);
    }
}

fn web() -> CertificateName {
    "web".parse().unwrap()
}
