//! `explain`: the layers of a setting and the one in effect.

pub(crate) mod reader;

use holdfast_client::{Client, ConfigLayers, Key, Layer, LayerEntry};
use holdfast_model::layer::null_mark;
use serde_json::{Value as Json, json};

use self::reader::{Reader, overridden, reports};
use crate::{
    convert::{
        arguments::parse_key,
        entry::type_and_value,
        time,
        view::{EntryView, KeyView, join},
    },
    error::CommandError,
    output::STRONG,
    schemas::{Expectation, Schemas},
    session::Session,
};

/// Show the layers of a setting, and which one a service uses
///
/// The cluster-wide value is stored under KEY. KEY@role:NAME and KEY@node:NAME override it for a role or a
/// node. A node override takes precedence over role overrides, and a later role over an earlier one.
#[derive(Debug, clap::Args)]
pub(crate) struct Explain {
    /// Key of the cluster-wide value, such as billing/timeout
    #[arg(value_parser = parse_key)]
    key: Key,

    /// Node on which the service runs
    #[arg(long, value_name = "NAME")]
    node: Option<String>,

    /// Role of the service; repeat the option for several, in order of increasing precedence
    #[arg(long, value_name = "NAME")]
    role: Vec<String>,

    /// Instance of the service, as `kvctl fleet` names it, with its node and roles [default: any on the node]
    #[arg(long, value_name = "NAME")]
    instance: Option<String>,
}

impl Explain {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let reports = reports(&client, &self.key).await;
        let reader = Reader {
            node: self.node.clone(),
            roles: self.role.clone(),
            instance: self.instance.clone(),
        };
        let doubt = reader.doubt(&reports).filter(|_| !reports.is_empty());
        let reader = reader.completed(&reports);
        let (layers, canaries) = reader.layers(&client, &self.key, &reports).await?;
        let overridden = overridden(&reports, reader.node.as_deref());
        let schemas = Schemas::read_if_allowed(&client, &self.key.to_string()).await;
        let expectations = schemas.expectations(&self.key);
        if session.is_json() {
            let fields = json!({
                "store_revision": layers.revision,
                "layers": Vec::from_iter(layers.entries.iter().map(layer_json)),
                "odd": Vec::from_iter(layers.odd.iter().map(Key::to_string)),
                "overridden": overridden,
                "expected": Vec::from_iter(expectations.iter().map(Expectation::to_json)),
                "canaries": canaries,
            });
            return session.output.json(&join(KeyView::new(&self.key), fields));
        }
        for expectation in &expectations {
            session.output.info(expectation.describe());
        }
        if let Some(doubt) = doubt {
            session.output.info(doubt);
        }
        if !canaries.is_empty() {
            session.output.info(format_args!(
                "a rollout gives its value to {}",
                canaries.join(", ")
            ));
        }
        if layers.entries.is_empty() && self.is_imported_null(&client).await {
            session.output.info(format_args!(
                "{} is null in an imported file; services read None, or else the default in their code",
                self.key
            ));
            return Ok(());
        }
        self.show(session, &layers, &overridden)
    }

    /// Also if a group above it is.
    async fn is_imported_null(&self, client: &Client) -> bool {
        let key = self.key.to_string();
        let groups = key.match_indices('/').map(|(end, _)| &key[..end]);
        for field in groups.chain([key.as_str()]) {
            if let Ok(Some(_)) = client.get(null_mark(field).as_str()).await {
                return true;
            }
        }
        false
    }

    fn show(
        &self,
        session: &Session,
        layers: &ConfigLayers,
        overridden: &[String],
    ) -> Result<(), CommandError> {
        let output = &session.output;
        if layers.entries.is_empty() {
            output.info(format_args!(
                "no layer sets {} at revision {}; services use the default in their code, if any",
                self.key, layers.revision
            ));
        } else {
            let rows = layers.entries.iter().rev().map(row);
            let headings = [
                "IN USE",
                "LAYER",
                "TYPE",
                "VALUE",
                "REVISION",
                "WHEN (UTC)",
                "AUTHOR",
                "NOTE",
            ];
            output.rows(headings, rows.collect())?;
            if !layers.entries.iter().any(|entry| entry.applies) {
                output.info(
                    "no layer applies to this node and these roles; services use the default in their code, if any",
                );
            } else if !layers.entries.iter().any(|entry| entry.counts) {
                output.info("a higher layer replaces it with a key above or below it");
            }
        }
        for key in &layers.odd {
            output.warn(format_args!(
                "{key} is no override of {}, so services take it for another setting; an override ends in \
                 @role:NAME or @node:NAME",
                self.key
            ));
        }
        for instance in overridden {
            output.warn(format_args!(
                "{STRONG}{instance}{STRONG:#} uses an emergency override, which takes precedence over all \
                 layers; see `kvctl fleet`"
            ));
        }
        Ok(())
    }
}

fn row(entry: &LayerEntry) -> [String; 8] {
    let counts = match (entry.counts, entry.applies) {
        (true, _) => "yes",
        (false, true) => "no",
        (false, false) => "not here",
    };
    let [kind, value] = type_and_value(&entry.entry);
    [
        counts.to_owned(),
        layer(&entry.layer),
        kind,
        value,
        entry.entry.modified.to_string(),
        time::short(entry.entry.at),
        entry.entry.author.clone(),
        entry.entry.note.clone(),
    ]
}

pub(crate) fn layer(layer: &Layer) -> String {
    match layer {
        Layer::Default => "default".to_owned(),
        Layer::Cluster => "cluster".to_owned(),
        Layer::Role(name) if name == "rollout" => "rollout".to_owned(),
        Layer::Role(name) => format!("role {name}"),
        Layer::Node(name) => format!("node {name}"),
        Layer::Override => "override".to_owned(),
    }
}

fn layer_json(entry: &LayerEntry) -> Json {
    let fields = json!({
        "layer": layer(&entry.layer),
        "applies": entry.applies,
        "counts": entry.counts,
    });
    join(fields, EntryView::new(&entry.entry))
}
