//! Which schemas apply: those of the versions that run, or that would start next.

use holdfast_core::{State, fleet::StoredReport};
use holdfast_model::schema::ConfigSchema;
use holdfast_proto::{Key, Timestamp, limits};

use super::{Published, check_author, users};

impl Published {
    /// Whether a service with this schema may still run.
    pub(super) fn is_in_use(
        &self,
        state: &State,
        key: &Key,
        schema: &ConfigSchema,
        now: Timestamp,
    ) -> bool {
        if schema.reported
            && let Some(is_in_use) = by_reports(state, key, schema, now)
        {
            return is_in_use;
        }
        users(state, key, schema).next().is_some() || self.is_newest(state, key, schema, now)
    }

    /// Whether it is the newest schema of its service that has an effect.
    fn is_newest(&self, state: &State, key: &Key, schema: &ConfigSchema, now: Timestamp) -> bool {
        let written = |key: &Key| {
            state
                .get(key.as_bytes())
                .map(|entry| (entry.meta.revision, state.corrected_time(entry.meta.at)))
        };
        let is_old =
            written(key).is_none_or(|(_, at)| now.millis_since(at) > limits::FLEET_KEPT_MS);
        let is_replaced = self.valid().any(|(other_key, other)| {
            let other = other.schema();
            (&other.prefix, &other.service) == (&schema.prefix, &schema.service)
                && written(other_key) > written(key)
                && check_author(state, other_key, other).is_ok()
        });
        !(is_replaced || (schema.reported && is_old))
    }
}

/// Whether a fresh report names the schema, or the latest one of its service does. `None`: the service has no report.
///
/// The order of publication says nothing here, because a rollback starts a version whose schema is stored already.
fn by_reports(state: &State, key: &Key, schema: &ConfigSchema, now: Timestamp) -> Option<bool> {
    let (service, version) = key.as_str()?.rsplit_once('/')?;
    let reports = state.fleet().reports(schema.prefix.as_bytes());
    let of_service: Vec<(&str, &StoredReport)> = reports
        .filter_map(|(_, stored)| Some((reported_version(stored, service)?, stored)))
        .collect();
    let latest = of_service.iter().map(|(_, it)| it.received_at).max()?;
    Some(of_service.iter().any(|(reported, stored)| {
        *reported == version && (!stored.is_stale(now) || stored.received_at == latest)
    }))
}

/// `service` is the folder of the service's schemas.
fn reported_version<'a>(stored: &'a StoredReport, service: &str) -> Option<&'a str> {
    stored.report.items().iter().find_map(|item| {
        let (folder, version) = item.name.rsplit_once('/')?;
        (folder == service).then_some(version)
    })
}
