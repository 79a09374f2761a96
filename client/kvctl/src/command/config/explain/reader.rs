//! The service that a setting is explained for. Its reports tell what the question leaves open.

use holdfast_client::{
    Capability, Client, ConfigLayers, FleetEntry, Key, KeyRange, Place, ReadError, Standing,
};

use super::layer;

#[derive(Clone, Default, PartialEq)]
pub(crate) struct Reader {
    pub(crate) node: Option<String>,
    pub(crate) roles: Vec<String>,
    pub(crate) instance: Option<String>,
}

impl Reader {
    pub(crate) fn of(entry: &FleetEntry) -> Self {
        Self {
            node: entry.report.node.clone(),
            roles: entry.report.roles.clone(),
            instance: Some(entry.instance.clone()),
        }
    }

    /// Adds the node and the roles that its instance reports, or the roles that all services on its node report.
    pub(crate) fn completed(mut self, reports: &[FleetEntry]) -> Self {
        let is_meant = |entry: &&FleetEntry| match &self.instance {
            Some(instance) => entry.instance == *instance,
            None => {
                let is_on_node = self.node.is_some() && entry.report.node == self.node;
                is_on_node && entry.standing() != Standing::Stale
            }
        };
        let meant = Vec::from_iter(reports.iter().filter(is_meant).map(|it| &it.report));
        if let Some(first) = meant.first() {
            self.node = self.node.or_else(|| first.node.clone());
            if self.roles.is_empty() && meant.iter().all(|it| it.roles == first.roles) {
                self.roles.clone_from(&first.roles);
            }
        }
        self
    }

    /// The layers of a key, and all instances to which a rollout gives its value.
    pub(crate) async fn layers(
        &self,
        client: &Client,
        key: &Key,
        reports: &[FleetEntry],
    ) -> Result<(ConfigLayers, Vec<String>), ReadError> {
        let place = self.roles.iter().fold(Place::default(), Place::role);
        let place = self.node.iter().fold(place, Place::node);
        let layers = client.config_layers(key, &place).await?;
        if !layers
            .entries
            .iter()
            .any(|it| layer(&it.layer) == "rollout")
        {
            return Ok((layers, Vec::new()));
        }
        let canaries = client.rollouts().canaries(key).await?;
        match canaries.iter().find(|canary| self.is(canary, reports)) {
            Some(own) => Ok((
                client.config_layers(key, &place.instance(own)).await?,
                canaries,
            )),
            None => Ok((layers, canaries)),
        }
    }

    /// Without an instance, any instance on the node counts.
    fn is(&self, instance: &str, reports: &[FleetEntry]) -> bool {
        let report = reports.iter().find(|entry| entry.instance == instance);
        match (&self.instance, &self.node, report) {
            (Some(own), ..) => own == instance,
            (None, Some(node), Some(entry)) => entry.report.node.as_ref() == Some(node),
            (None, Some(node), None) => instance.starts_with(&format!("{node}/")),
            (None, None, _) => false,
        }
    }
}

/// The reports of the services whose prefix has a key, as far as the caller may list them.
pub(crate) async fn reports(client: &Client, key: &Key) -> Vec<FleetEntry> {
    // The shortest prefix under which a service can have this key.
    let first = key.as_str().and_then(|key| key.split_once('/'));
    let folder = first.map_or_else(String::new, |(first, _)| format!("{first}/"));
    let access = client.access();
    let allowed = access.allowed(Capability::List, KeyRange::prefix(folder));
    let mut ranges = allowed.await.unwrap_or_default().into_iter();
    let Some(range) = ranges.find(|range| range.contains(key.as_bytes())) else {
        return Vec::new();
    };
    if range != KeyRange::prefix(range.start().clone()) {
        return Vec::new();
    }
    let fleet = client.fleet().list(range.start().to_vec()).await;
    let mut entries = fleet.map(|fleet| fleet.entries).unwrap_or_default();
    entries.retain(|entry| entry.report.covers(key.as_bytes()));
    entries
}

/// The instances with an emergency override, on one node or on all.
pub(crate) fn overridden(reports: &[FleetEntry], node: Option<&str>) -> Vec<String> {
    let affected = reports.iter().filter(|entry| {
        let report = &entry.report;
        report.override_in_use.is_some() && (node.is_none() || report.node.as_deref() == node)
    });
    affected.map(|entry| entry.instance.clone()).collect()
}
