//! The health that a service reports, and whether it has checked it with the values of a rollout.

use holdfast_model::rollout::{HEALTH_ITEM, UNCHECKED};

use crate::ReportItem;

/// The results of a service's checks.
#[derive(Default)]
pub(super) struct Health {
    /// `None`: the service has not reported any.
    latest: Option<Result<(), String>>,
    /// Results since the values last changed.
    results: u32,
    /// Whether the service checks also while its values do not change.
    is_regular: bool,
    /// Results that are still missing for the values of a rollout.
    missing: u32,
}

impl Health {
    pub(super) fn record(&mut self, result: Result<(), String>) {
        self.latest = Some(result);
        self.results = self.results.saturating_add(1);
        self.is_regular |= self.results > 1;
        self.missing = self.missing.saturating_sub(1);
    }

    /// The next regular result may come from a check that began before, so only the one after it counts.
    pub(super) fn values_changed(&mut self, by_rollout: bool) {
        self.results = 0;
        if by_rollout && self.latest.is_some() {
            self.missing = if self.is_regular { 2 } else { 1 };
        }
    }

    pub(super) fn item(&self) -> Option<ReportItem> {
        let latest = self.latest.as_ref()?;
        Some(ReportItem {
            name: HEALTH_ITEM.to_owned(),
            result: match latest {
                Ok(()) if self.missing > 0 => UNCHECKED.to_owned(),
                Ok(()) => "healthy".to_owned(),
                Err(why) => format!("unhealthy: {why}"),
            },
            failed: latest.is_err(),
            ..ReportItem::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_may_have_begun_before_a_rollout_does_not_count() {
        for (earlier, needed) in [(1, 1), (2, 2)] {
            let mut health = Health::default();
            (0..earlier).for_each(|_| health.record(Ok(())));
            health.values_changed(true);
            for _ in 0..needed {
                assert_eq!(health.item().unwrap().result, UNCHECKED);
                health.record(Ok(()));
            }
            assert_eq!(health.item().unwrap().result, "healthy");
        }
    }
}
