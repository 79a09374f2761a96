//! Files with certificates. The keys in the seeds protect nothing.

use holdfast_client::certificates::{CertificateChain, CertificateFile};

/// A chain that is accepted is the same after it was stored.
pub(crate) fn file(data: &[u8]) -> bool {
    let read = CertificateFile::read(data, None);
    let Ok(chain) = read.and_then(|file| CertificateChain::new(file.certificates, None)) else {
        return false;
    };
    drop((chain.verify(), chain.check_names(["shop.example"])));
    let stored = CertificateChain::first_in(chain.to_pem().as_bytes()).unwrap();
    assert_eq!(stored.info(), chain.info());
    true
}
