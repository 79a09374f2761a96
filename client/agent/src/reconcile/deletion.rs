//! Removes the files of a certificate that was deleted from the cluster.

use std::sync::Arc;

use holdfast_client::certificates::CertificatePart;

use super::{Reconciler, installation::blocking};
use crate::{error::chain, install, settings::CertificateSource, values::Values};

impl Reconciler {
    /// Removes the installed files if the cluster confirms that their certificate was deleted. Missing access, an old
    /// cache or a new cluster are no deletion.
    pub(super) async fn remove_if_deleted(&mut self, values: &Values) {
        let settings = Arc::clone(&self.settings);
        let Some(certificate) = &settings.certificate else {
            return;
        };
        if !is_missing(certificate, values) {
            self.is_missing_undeleted = false;
            return;
        }
        // The deletion may be older than a version that the cluster has lost.
        if !values.lost_keys.is_empty() {
            return;
        }
        if !values.is_confirmed || self.is_missing_undeleted || !install::has_versions(&settings) {
            return;
        }
        let key = certificate.name.key(CertificatePart::Certificate);
        match self.mirrors.is_deleted(key).await {
            Ok(true) => {}
            Ok(false) => {
                self.is_missing_undeleted = true;
                tracing::warn!(
                    set = %settings.name,
                    "the certificate is missing, but the cluster knows of no deletion; its files are kept"
                );
                return;
            }
            Err(error) => {
                let why = chain(&error);
                tracing::warn!(set = %settings.name, why, "cannot find out whether a certificate was deleted");
                return;
            }
        }
        let to_remove = Arc::clone(&settings);
        if let Err(why) = blocking(move || install::remove(&to_remove)).await {
            tracing::warn!(set = %settings.name, why, "cannot remove the files of a deleted certificate");
            return;
        }
        tracing::warn!(
            set = %settings.name,
            "the certificate was deleted from the cluster, and its files from this node"
        );
        self.desired = None;
        self.record.installed = None;
        self.record.failed = None;
        self.discard_last_good().await;
        self.record.hook_run = None;
        self.status.revision = 0;
        if let Err(why) = self.save_record().await {
            tracing::warn!(set = %settings.name, why, "cannot save the record of a set");
        }
    }
}

/// Whether the cluster has neither the certificate nor its key.
fn is_missing(certificate: &CertificateSource, values: &Values) -> bool {
    [CertificatePart::Certificate, CertificatePart::Key]
        .map(|part| certificate.name.key(part).to_string())
        .iter()
        .all(|key| !matches!(values.item(key), Ok(Some(_))))
}
