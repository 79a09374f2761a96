//! New certificates for recorded folders, whose own ones expire.

use std::{fs, path::PathBuf, time::SystemTime};

use holdfast_server::internal::{
    dir::NodeDir,
    identity::{CertificateAuthority, PublicKey, authority::to_pem, public_key_of},
    operator,
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};

/// Keeps the cluster's id and the keys of the nodes. The first folder gets the administrator's context.
pub(super) fn replace_ca(folders: &[PathBuf]) {
    let now = SystemTime::now();
    let dirs = Vec::from_iter(
        folders
            .iter()
            .map(|it| NodeDir::open_without_lock(it).unwrap()),
    );
    let ca = CertificateAuthority::create(&dirs[0].configuration().cluster_id, now).unwrap();
    let mut addresses = Vec::new();
    for dir in &dirs {
        let (tls, node) = (dir.path().join("tls"), dir.configuration());
        // In a protected folder, the private key is encrypted.
        let old = CertificateDer::from_pem_file(tls.join("node.crt")).unwrap();
        let key = PublicKey::from_der(&public_key_of(&old).unwrap()).unwrap();
        let signed = ca.sign_node(&node.name, &key, &node.advertise, now);
        fs::write(tls.join("node.crt"), to_pem(&signed.unwrap())).unwrap();
        fs::write(tls.join("ca.crt"), ca.certificate_pem()).unwrap();
        fs::write(tls.join("ca.key"), ca.key().to_pem().as_bytes()).unwrap();
        addresses.push(node.advertise.clone());
    }
    let context = folders[0].join("context");
    operator::write_context(&context, &ca, operator::ADMIN, &addresses, now).unwrap();
}
