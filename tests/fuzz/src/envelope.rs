//! CMS envelopes. The keys in `recipients/` protect nothing but the seeds.

use std::sync::LazyLock;

use holdfast_client::certificates::{KeyedCertificate, envelope};

/// An envelope that can be decrypted also names its recipients.
pub(crate) fn open(data: &[u8]) -> bool {
    let opens = envelope::open_unauthenticated(RECIPIENTS.iter(), data).is_ok();
    assert!(envelope::recipients(data).is_ok() || !opens);
    opens
}

static RECIPIENTS: LazyLock<[KeyedCertificate; 2]> = LazyLock::new(|| {
    let files: [&[u8]; 2] = [
        include_bytes!("../recipients/rsa.pem"),
        include_bytes!("../recipients/p256.pem"),
    ];
    files.map(|pem| KeyedCertificate::from_pem(pem, pem).unwrap())
});
