//! The return of versions that were retired or lost: from a backup, or by an import or a rollback.

use holdfast_pki::CertificateInfo;

use crate::transit::KeyVersions;

/// Whether a named key needs a fresh version, so that a returned one does not encrypt. The leader activates the highest.
pub fn needs_fresh_version(key: &KeyVersions, returned: u32) -> bool {
    !key.versions.contains_key(&key.active) || returned >= key.latest()
}

/// The retired version whose private key `candidate` has. `kept` are the versions whose keys the cluster has now.
///
/// A version stays retired when a backup has returned it. Versions may share a key, which is retired with the last of them.
pub fn revived<'a>(
    candidate: &CertificateInfo,
    retired: &'a [CertificateInfo],
    kept: &[CertificateInfo],
) -> Option<&'a CertificateInfo> {
    let has_key = |version: &&CertificateInfo| version.public_key == candidate.public_key;
    let is_alive = kept.iter().filter(has_key).any(|it| !retired.contains(it));
    retired.iter().find(has_key).filter(|_| !is_alive)
}
