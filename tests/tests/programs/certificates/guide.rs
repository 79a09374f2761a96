//! The scripts in the guide to encryption certificates.

use std::{fs, process::Command};

use holdfast_client::certificates::{KeyedCertificate, envelope};

use super::Subject;

/// Also checks that data which cannot be decrypted gives no result.
pub(super) fn rewraps_what_the_sdk_has_encrypted(subject: &Subject) {
    for script in ["decrypt", "rewrap"] {
        let (_, rest) = GUIDE
            .split_once(&format!("cat > {script} <<'END'\n"))
            .unwrap();
        subject.write(script, rest.split_once("END\n").unwrap().0);
    }
    let rewrap = |sealed: &[u8]| {
        subject.write("old.cms", sealed);
        let result = subject.files.join("new.cms");
        drop(fs::remove_file(&result));
        let mut bash = Command::new("bash");
        bash.args(["rewrap", "old.cms", "new.cms"]);
        let output = bash.env("ORDERS", ".").current_dir(&subject.files).output();
        assert_eq!(output.unwrap().status.success(), result.exists());
        fs::read(result).ok()
    };
    fs::create_dir(subject.files.join("keys")).unwrap();
    subject.openssl("genrsa -out rsa.key 2048");
    let versions = ["ec", "other-ec", "rsa"].map(|name| {
        subject.create(name, "/CN=orders", name, 9, "basicConstraints=CA:FALSE");
        let pem = ["key", "crt"]
            .map(|part| subject.read(&format!("{name}.{part}")))
            .concat();
        subject.write(&format!("keys/{name}.pem"), &pem);
        KeyedCertificate::from_pem(&pem, &pem).unwrap()
    });
    for version in &versions {
        subject.write("renewed.pem", version.chain().to_pem());
        for seal in [envelope::seal_unauthenticated, envelope::seal_authenticated] {
            let rewrapped = rewrap(&seal(version.chain(), DATA).unwrap()).unwrap();
            let opened = envelope::open_unauthenticated(versions.iter(), &rewrapped).unwrap();
            assert_eq!(opened.expose(), DATA);
        }
        let mut damaged = envelope::seal_authenticated(version.chain(), DATA).unwrap();
        *damaged.last_mut().unwrap() ^= 1;
        assert_eq!(rewrap(&damaged), None);
    }
}

const GUIDE: &str = include_str!("../../../../docs/guides/encryption-certificates.md");
const DATA: &[u8] = b"three\r\napples\0\xff\n\n";
