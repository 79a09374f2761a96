//! When a certificate is due for renewal.

use std::time::{Duration, SystemTime};

use holdfast_model::certificate::CertificateName;
use holdfast_pki::CertificateInfo;

/// After two thirds of the validity, and up to a thirtieth of it later: certificates of the same age are not all
/// renewed at once. Every node computes the same time.
///
/// `valid_seconds` is the validity that was asked for; 0: what the certificate says.
pub(crate) fn due_at(
    name: &CertificateName,
    info: &CertificateInfo,
    valid_seconds: u64,
) -> SystemTime {
    let valid = valid(info, valid_seconds);
    let seed = blake3::hash(format!("{name} {}", info.serial).as_bytes());
    let share = f64::from(seed.as_bytes()[0]) / 256.0;
    let before_the_end = valid / 3 - (valid / 30).mul_f64(share);
    info.not_after
        .checked_sub(before_the_end)
        .unwrap_or(info.not_after)
}

/// When a renewed certificate is used at the latest, although some services may not have its private key.
pub(crate) fn latest_activation(info: &CertificateInfo) -> SystemTime {
    let before_the_end = valid(info, 0) / 10;
    info.not_after
        .checked_sub(before_the_end)
        .unwrap_or(info.not_after)
}

/// Whether a renewal should have happened some time ago.
pub(crate) fn is_overdue(
    name: &CertificateName,
    info: &CertificateInfo,
    valid_seconds: u64,
    now: SystemTime,
) -> bool {
    now > due_at(name, info, valid_seconds) + valid(info, valid_seconds) / 20
}

/// Without the time before the signature that allows for wrong clocks.
fn valid(info: &CertificateInfo, seconds: u64) -> Duration {
    match seconds {
        0 => info
            .not_after
            .duration_since(info.not_before)
            .unwrap_or_default(),
        seconds => Duration::from_secs(seconds),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_pki::CertificateChain;

    use super::*;
    use crate::identity::service_ca;

    const DAY: Duration = Duration::from_secs(24 * 60 * 60);

    #[test]
    fn renewal_is_due_after_two_thirds_with_a_stable_jitter() {
        let now = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let mut times = Vec::new();
        for _ in 0..20 {
            let (certificate, _) = service_ca::create("cluster", now).unwrap();
            let chain = CertificateChain::new(vec![certificate], None).unwrap();
            let name = "web".parse().unwrap();
            let due = due_at(&name, chain.info(), 0);
            assert_eq!(due, due_at(&name, chain.info(), 0));
            let after = due.duration_since(now).unwrap() / DAY.as_secs() as u32;
            assert!((2_433..2_556).contains(&after.as_secs()), "{after:?}");
            times.push(due);
            assert!(!is_overdue(&name, chain.info(), 0, due));
            assert!(is_overdue(&name, chain.info(), 0, due + 200 * DAY));
        }
        times.dedup();
        assert!(times.len() > 10, "all at the same time");
    }
}
