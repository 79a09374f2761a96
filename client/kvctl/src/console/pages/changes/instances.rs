//! Which values each instance has during a rollout.

use holdfast_client::{FleetEntry, KeyRange, Layer, RangeOptions, Rollout, RolloutState, Standing};
use holdfast_model::{
    layer::{CLUSTER_RANK, Selector, split_layer},
    report::ItemKind,
};
use maud::{Html, html};

use super::rollout::link;
use crate::{
    command::config::fleet::show::{instance, problems},
    console::{
        request::Request,
        state::Console,
        view::{Tone, paged, prose, table},
    },
    convert::{duration, text::escape},
    error::CommandError,
};

pub(super) struct Instances<'a> {
    rollout: &'a Rollout,
    /// The selected ones first.
    entries: Vec<FleetEntry>,
    /// The revision from which on the selected ones have the new values.
    selected_at: u64,
    /// The layers that override each key of the rollout.
    overrides: Vec<Vec<Layer>>,
}

impl<'a> Instances<'a> {
    /// Needs the right to read the rollout's prefix.
    pub(super) async fn read(
        console: &Console,
        rollout: &'a Rollout,
    ) -> Result<Self, CommandError> {
        let (client, prefix) = (&console.client, &rollout.prefix);
        let mut entries = client.fleet().list(prefix.clone()).await?.entries;
        entries.retain(|entry| entry.report.prefixes().any(|it| it == prefix.as_bytes()));
        entries.sort_by_key(|entry| !rollout.instances.contains(&entry.instance));
        let selection = client.get(rollout.instances_key()).await?;
        let mut overrides = Vec::new();
        for key in rollout.keys.keys() {
            let range = KeyRange::prefix(format!("{key}@"));
            let page = client.range_all(range, RangeOptions::keys_only()).await?;
            let names = page.entries.iter().filter_map(|entry| entry.key.as_str());
            let own = names.map(split_layer).filter(|(setting, _)| setting == key);
            overrides.push(own.map(|(_, layer)| layer).collect());
        }
        Ok(Self {
            rollout,
            entries,
            selected_at: selection.map_or(0, |found| found.entry.modified.get()),
            overrides,
        })
    }

    pub(super) fn table(&self, request: &Request) -> Result<Html, CommandError> {
        let (shown, links) = paged(&self.entries, request, link(&self.rollout.prefix))?;
        let rows = html! { @for entry in shown { (self.row(entry)) } };
        let headings = ["Values", "Instance", "Health", "Last report", "Problem"];
        Ok(html! { (table(&headings, "No instance reports.", rows)) (links) })
    }

    fn row(&self, entry: &FleetEntry) -> Html {
        let (tone, values) = self.values(entry);
        let health = ItemKind::Health.find(&entry.report.items);
        html! {
            tr {
                td { (tone.badge(values)) }
                td.wrap { (escape(&instance(entry))) }
                td.wrap { (health.map_or_else(|| "no check".to_owned(), |item| escape(&item.result))) }
                td { (duration::show(entry.heard)) " ago" }
                td.wrap { (prose(&escape(&problems(entry).join("; ")))) }
            }
        }
    }

    fn values(&self, entry: &FleetEntry) -> (Tone, &'static str) {
        let (rollout, report) = (self.rollout, &entry.report);
        let is_selected = rollout.state.is_active() && rollout.instances.contains(&entry.instance);
        let overridden = self.overridden_keys(entry);
        match entry.standing() {
            standing @ (Standing::Rejected | Standing::Stale) => (Tone::Bad, standing.as_str()),
            _ if overridden == rollout.keys.len() => (Tone::Neutral, "overridden"),
            _ if !is_selected && rollout.state != RolloutState::Finished => {
                (Tone::Neutral, "previous")
            }
            _ if is_selected && !report.uptake(self.selected_at).progress().has_loaded() => {
                (Tone::Warning, "changing")
            }
            _ if overridden > 0 => (Tone::Neutral, "partly overridden"),
            _ if report.override_in_use.is_some() => (Tone::Warning, "may be overridden"),
            _ => (Tone::Good, "new"),
        }
    }

    /// The number of keys for which the instance has a value of its node or of one of its roles.
    fn overridden_keys(&self, entry: &FleetEntry) -> usize {
        let selector = Selector {
            roles: entry.report.roles.clone(),
            node: entry.report.node.clone(),
        };
        let applies = |layer: &Layer| selector.rank(layer, false) > Some(CLUSTER_RANK);
        let keys = self.overrides.iter();
        keys.filter(|layers| layers.iter().any(applies)).count()
    }
}
