//! The service that a setting is explained for. Its reports tell what the question leaves open.

use std::collections::BTreeSet;

use holdfast_client::{
    Capability, Client, ConfigLayers, FleetEntry, Key, KeyRange, Layer, Place, ReadError, Standing,
};
use holdfast_model::layer::Selector;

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

    /// Spells its node and roles as the services report them. Adds the node and the roles that its instance reports, or
    /// the roles that all services on its node report.
    pub(crate) fn completed(mut self, reports: &[FleetEntry]) -> Self {
        if let [node] = self.reported_nodes(reports)[..] {
            self.node = Some(node.to_owned());
        }
        let reported = BTreeSet::from_iter(reports.iter().flat_map(|it| &it.report.roles));
        for role in self.roles.iter_mut().filter(|it| !reported.contains(&**it)) {
            if let Some(same) = reported.iter().find(|it| it.eq_ignore_ascii_case(role)) {
                role.clone_from(same);
            }
        }
        let meant = self.meant(reports);
        if let Some(first) = meant.first().map(|it| &it.report) {
            self.node = self.node.or_else(|| first.node.clone());
            if self.roles.is_empty() && meant.iter().all(|it| it.report.roles == first.roles) {
                self.roles.clone_from(&first.roles);
            }
        }
        self
    }

    /// Why the layers of the [completed](Self::completed) reader may not be those of the service that was asked for.
    pub(crate) fn doubt(&self, reports: &[FleetEntry]) -> Option<String> {
        let completed = self.clone().completed(reports);
        let is_reported = |role: &&String| reports.iter().any(|it| it.report.roles.contains(role));
        if let Some(role) = completed.roles.iter().find(|role| !is_reported(role)) {
            return Some(format!(
                "no service that you can see reports the role {role}; the case of a role matters"
            ));
        }
        let node = self.node.as_ref()?;
        let (nodes, meant) = (self.reported_nodes(reports), completed.meant(reports));
        match nodes[..] {
            [_, _, ..] => Some(format!(
                "{node} can mean the nodes {}; name one of them",
                nodes.join(" and ")
            )),
            _ if meant.is_empty() => Some(format!(
                "no service that you can see reports from the node {node}, so its full name and its roles are unknown"
            )),
            [short] if !has_name(short, node) => Some(format!(
                "no service reports the name {node}; this is the answer for {short}, to which no override for {node} applies"
            )),
            _ if completed.roles.is_empty()
                && meant.iter().any(|it| !it.report.roles.is_empty()) =>
            {
                Some(format!(
                    "the services on {node} have different roles; name those of one of them"
                ))
            }
            _ => None,
        }
    }

    /// The reported nodes that its node can mean. A name that is reported exactly means no other.
    fn reported_nodes<'a>(&self, reports: &'a [FleetEntry]) -> Vec<&'a str> {
        let Some(typed) = self.node.as_deref() else {
            return Vec::new();
        };
        let all = BTreeSet::from_iter(reports.iter().filter_map(|it| it.report.node.as_deref()));
        if let Some(exact) = all.get(typed) {
            return vec![*exact];
        }
        let is_meant = |node: &&str| has_name(node, typed) || has_name(typed, node);
        all.into_iter().filter(is_meant).collect()
    }

    /// The reports of its instance, or else of the services on its node.
    fn meant<'a>(&self, reports: &'a [FleetEntry]) -> Vec<&'a FleetEntry> {
        let is_meant = |entry: &&FleetEntry| match &self.instance {
            Some(instance) => entry.instance == *instance,
            None => {
                let is_on_node = self.node.is_some() && entry.report.node == self.node;
                is_on_node && entry.standing() != Standing::Stale
            }
        };
        reports.iter().filter(is_meant).collect()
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

/// Whether an override for the node `name` applies to the sender of a report.
pub(crate) fn is_on_node(entry: &FleetEntry, name: &str) -> bool {
    let node = entry.report.node.as_deref();
    node.is_some_and(|node| has_name(node, name))
}

fn has_name(node: &str, name: &str) -> bool {
    let selector = Selector {
        roles: Vec::new(),
        node: Some(node.to_owned()),
    };
    let layer = Layer::Node(name.to_owned());
    selector.rank(&layer, false).is_some()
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
