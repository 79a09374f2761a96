use std::time::Duration;

use super::*;
use crate::certificate::tests::{EXPIRED, OTHER, SHOP};

fn name() -> CertificateName {
    "web".parse().unwrap()
}

fn read(certificate: &str, key: &str) -> Result<CertificateContent, String> {
    let (certificate, key) = (certificate.as_bytes(), key.as_bytes());
    CertificateContent::keyed(&name(), certificate, key, Some(SystemTime::now()))
        .map_err(|error| error.to_string())
}

fn text(content: &CertificateContent, output: CertificateOutput) -> String {
    let content = content.render(output, SecretMode::Reveal).unwrap();
    String::from_utf8(content.bytes.to_vec()).unwrap()
}

#[test]
fn files_contain_leaf_chain_and_key_in_the_usual_order() {
    // In any order in the cluster.
    let (leaf, ca) = SHOP.pem.split_at(SHOP.pem.find(END).unwrap() + END.len());
    let content = read(&format!("{ca}\n# comment\n{leaf}"), SHOP.key).unwrap();
    let text = |output| text(&content, output);
    assert_eq!(text(CertificateOutput::Leaf), leaf);
    assert_eq!(text(CertificateOutput::Chain), ca);
    assert_eq!(text(CertificateOutput::FullChain), SHOP.pem);
    let key = text(CertificateOutput::Key);
    assert!(
        key.starts_with("-----BEGIN PRIVATE KEY-----\n"),
        "not PKCS#8"
    );
    assert_eq!(text(CertificateOutput::Combined), key + SHOP.pem);
    let alone = read(leaf, SHOP.key).unwrap();
    let chain = alone
        .render(CertificateOutput::Chain, SecretMode::Reveal)
        .unwrap();
    assert!(chain.bytes.is_empty());
}

#[test]
fn redacted_files_contain_no_key() {
    let content = read(SHOP.pem, SHOP.key).unwrap();
    for output in [
        CertificateOutput::Key,
        CertificateOutput::Combined,
        CertificateOutput::Keystore,
    ] {
        let redacted = content.render(output, SecretMode::Redact).unwrap();
        let text = String::from_utf8(redacted.bytes.to_vec()).unwrap();
        assert!(text.contains("[secret certificates/web/key]"), "{text}");
        assert!(!text.contains("PRIVATE KEY"), "{text}");
        assert!(redacted.secrets.contains("certificates/web/key"));
    }
}

#[test]
fn foreign_keys_and_expired_or_unreadable_certificates_are_refused() {
    for (certificate, key, why) in [
        (
            SHOP.pem,
            OTHER.key,
            "does not belong to the certificate for shop.example",
        ),
        (EXPIRED.pem, EXPIRED.key, "expired on"),
        ("text", SHOP.key, "certificates/web/certificate: "),
        (SHOP.pem, "text", "certificates/web/key: "),
    ] {
        let error = read(certificate, key).err().unwrap();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn keystore_has_the_same_source_although_its_bytes_differ() {
    let keystore = |password: &str| {
        let mut content = read(SHOP.pem, SHOP.key).unwrap();
        content.password = Some(Zeroizing::new(password.to_owned()));
        content
            .render(CertificateOutput::Keystore, SecretMode::Reveal)
            .unwrap()
    };
    let (first, second) = (keystore("changeit"), keystore("changeit"));
    assert_ne!(*first.bytes, *second.bytes);
    assert_eq!(first.source_digest, second.source_digest);
    assert_ne!(first.source_digest, keystore("changed").source_digest);
    let read = CertificateFile::read(&first.bytes, Some("changeit")).unwrap();
    let read = read.into_certificate().unwrap();
    assert_eq!(read.chain().to_pem(), SHOP.pem);
}

#[test]
#[ignore = "ci: needs keytool"]
fn keytool_reads_the_keystore() {
    let mut content = read(SHOP.pem, SHOP.key).unwrap();
    content.password = Some(Zeroizing::new("changeit".to_owned()));
    let keystore = content.render(CertificateOutput::Keystore, SecretMode::Reveal);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keystore.p12");
    std::fs::write(&path, &*keystore.unwrap().bytes).unwrap();
    let list = ["-list", "-v", "-storepass", "changeit", "-keystore"];
    let listed = std::process::Command::new("keytool")
        .args(list)
        .arg(path)
        .output();
    let listed = listed.unwrap();
    let text = String::from_utf8_lossy(&listed.stdout);
    for expected in [
        "Alias name: web",
        "PrivateKeyEntry",
        "chain length: 2",
        "CN=shop.example",
    ] {
        assert!(text.contains(expected), "no {expected} in {text}");
    }
}

#[test]
fn bundle_to_trust_needs_one_valid_certificate_of_any_ca() {
    let trust = |pem: &str, now| CertificateContent::trusted(&name(), pem.as_bytes(), now);
    let now = SystemTime::now();
    let bundle = format!("{}{}{}", EXPIRED.pem, SHOP.pem, OTHER.pem);
    let content = trust(&bundle, now).unwrap();
    assert_eq!(text(&content, CertificateOutput::Trust), bundle);
    assert!(content.summary.seconds_left(now) > 0);
    let later = now + Duration::from_secs(100 * 365 * 86_400);
    let error = trust(&bundle, later).err().unwrap().to_string();
    assert!(error.contains("expired on"), "{error}");
}
