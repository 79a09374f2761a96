//! The health that a service reports, and whether it has checked it with its present values.

use holdfast_model::report::ItemKind;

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
    /// Results that are still missing for the present values.
    missing: u32,
    /// Whether the service has been unhealthy since before these values.
    was_unhealthy: bool,
}

impl Health {
    pub(super) fn record(&mut self, result: Result<(), String>) {
        self.was_unhealthy &= result.is_err();
        self.latest = Some(result);
        self.results = self.results.saturating_add(1);
        self.is_regular |= self.results > 1;
        self.missing = self.missing.saturating_sub(1);
    }

    /// The next regular result may come from a check that began before, so only the one after it counts.
    pub(super) fn values_changed(&mut self) {
        self.results = 0;
        if self.latest.is_some() {
            self.missing = if self.is_regular { 2 } else { 1 };
            self.was_unhealthy = matches!(self.latest, Some(Err(_)));
        }
    }

    /// The latest result, and whether it came after the values last changed.
    pub(super) fn latest(&self) -> Option<(Result<(), String>, bool)> {
        Some((self.latest.clone()?, self.results > 0))
    }

    /// An earlier failure is still reported, together with the mark that makes rollouts and rotations wait.
    pub(super) fn items(&self) -> Vec<ReportItem> {
        let item = |result: String, failed| ReportItem {
            name: ItemKind::Health.name().to_owned(),
            result,
            failed,
            ..ReportItem::default()
        };
        let is_unchecked = self.missing > 0 && (self.was_unhealthy || self.latest == Some(Ok(())));
        let latest = self.latest.as_ref().and_then(|latest| match latest {
            Ok(()) => (!is_unchecked).then(|| item("healthy".to_owned(), false)),
            Err(why) => Some(item(format!("unhealthy: {why}"), true)),
        });
        latest
            .into_iter()
            .chain(is_unchecked.then(|| ItemKind::HealthUnchecked.into()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_from_before_a_change_does_not_count_but_a_new_one_does() {
        for (earlier, is_unchecked) in [(Err("old".to_owned()), true), (Ok(()), false)] {
            let mut health = Health::default();
            (0..2).for_each(|_| health.record(earlier.clone()));
            health.values_changed();
            health.record(Err("why".to_owned()));
            assert!(health.items().iter().any(|item| item.failed));
            assert_eq!(
                ItemKind::HealthUnchecked.is_in(&health.items()),
                is_unchecked
            );
            health.record(Err("why".to_owned()));
            assert!(health.items().iter().all(|item| item.failed));
        }
    }

    #[test]
    fn a_check_that_may_have_begun_before_a_change_does_not_count() {
        for (earlier, needed) in [(1, 1), (2, 2)] {
            let mut health = Health::default();
            (0..earlier).for_each(|_| health.record(Ok(())));
            health.values_changed();
            for _ in 0..needed {
                assert_eq!(health.items().last().unwrap().result, "not checked yet");
                health.record(Ok(()));
            }
            assert_eq!(health.items().last().unwrap().result, "healthy");
        }
    }
}
