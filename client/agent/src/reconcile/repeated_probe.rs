//! Repeats the probe of a certificate that the service has loaded, so that each report tells what it serves now.
//!
//! The planner never learns the result: the files have worked, so other files would not help.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

use super::probe::{self, ProbeError};
use crate::{
    certificate::CertificateSummary, error::chain, monitor::SetStatus, settings::SetSettings,
};

/// Probes for one certificate until it is dropped.
pub(super) struct RepeatedProbe {
    pub(super) installed: CertificateSummary,
    latest: Arc<Mutex<Option<Probed>>>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Clone, PartialEq, Eq)]
struct Probed {
    /// The address of the service, and the certificate that it has shown.
    served: Option<(String, CertificateSummary)>,
    failure: Option<String>,
}

impl RepeatedProbe {
    /// Begins at once, because the last result may be from before a restart. Calls `notify` when the result changes.
    pub(super) fn start(
        settings: Arc<SetSettings>,
        installed: CertificateSummary,
        notify: impl Fn() + Send + 'static,
    ) -> Self {
        let latest = Arc::<Mutex<Option<Probed>>>::default();
        let (shared, expected) = (Arc::clone(&latest), installed.clone());
        let task = tokio::spawn(async move {
            while let Some(probed) = Probed::now(&settings, &expected).await {
                let before = shared.lock().replace(probed.clone());
                if before.as_ref() != Some(&probed) {
                    if let Some(why) = &probed.failure {
                        tracing::warn!(set = %settings.name, why, "the service does not use its certificate");
                    }
                    notify();
                }
                tokio::time::sleep(INTERVAL).await;
            }
        });
        Self {
            installed,
            latest,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Replaces the result of the probe that has followed the hook.
    pub(super) fn update(&self, status: &mut SetStatus) {
        if let Some(probed) = self.latest.lock().clone()
            && let Some(certificate) = &mut status.certificate
        {
            certificate.served = probed.served;
            status.probe_failure = probed.failure;
        }
    }
}

impl Probed {
    /// `None` if the set has no probe. The service has as much time as after a hook, because it may just be restarting.
    async fn now(settings: &SetSettings, installed: &CertificateSummary) -> Option<Self> {
        let probe = settings.certificate.as_ref()?.probe.as_ref()?;
        let result = probe::until_served(probe, installed).await;
        let failure = result.as_ref().err().map(|error| chain(error));
        let served = match result {
            Ok(served) | Err(ProbeError::OtherCertificate { served, .. }) => Some(served),
            Err(_) => None,
        };
        Some(Self {
            served: served.map(|served| (probe.address.clone(), served)),
            failure,
        })
    }
}

/// Shorter than the time between two reports.
const INTERVAL: Duration = Duration::from_secs(45);
