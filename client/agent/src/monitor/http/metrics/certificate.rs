//! Metrics of installed certificates.
//!
//! Labels contain fingerprints, and a recorder never forgets a label. Each response therefore has its own recorder.

use std::time::SystemTime;

use metrics::{describe_gauge, gauge};
use metrics_exporter_prometheus::PrometheusBuilder;

use crate::monitor::{CertificateStatus, SetStatus};

/// The metrics of all certificates in the Prometheus text format.
pub(super) fn render(sets: &[(String, SetStatus)]) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || {
        describe();
        for (name, status) in sets {
            if let Some(certificate) = &status.certificate {
                update(name, certificate);
            }
        }
    });
    recorder.handle().render()
}

fn update(set: &str, status: &CertificateStatus) {
    let now = SystemTime::now();
    let set = [("set", set.to_owned())];
    if let Some(installed) = &status.installed {
        gauge!("holdfast_agent_certificate_expiry_seconds", &set)
            .set(installed.seconds_left(now) as f64);
    }
    let Some((address, served)) = &status.served else {
        return;
    };
    let [set] = set;
    let labels = [
        set,
        ("address", address.clone()),
        ("fingerprint", served.fingerprint.clone()),
    ];
    gauge!("holdfast_agent_certificate_served_expiry_seconds", &labels)
        .set(served.seconds_left(now) as f64);
}

fn describe() {
    describe_gauge!(
        "holdfast_agent_certificate_expiry_seconds",
        "time until the installed certificate expires; negative afterwards"
    );
    describe_gauge!(
        "holdfast_agent_certificate_served_expiry_seconds",
        "time until the certificate expires that the probed service used at the last probe"
    );
}
