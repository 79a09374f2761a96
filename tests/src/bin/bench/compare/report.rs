//! The results of both sides with their ratios, printed as tables and written as JSON.

use std::path::Path;

use holdfast_tests::figures;
use serde::Serialize;

use super::{pair::Side, samples::Samples};

/// A row of a table.
#[derive(Serialize)]
pub(crate) struct Row {
    pub(crate) subject: &'static str,
    pub(crate) name: String,
    pub(crate) unit: &'static str,
    pub(crate) etcd: f64,
    pub(crate) holdfast: f64,
    /// The median of the rounds' ratios, of Holdfast to etcd.
    pub(crate) ratio: f64,
    rounds: Samples,
}

/// All results of a run.
#[derive(Serialize)]
pub(crate) struct Report {
    pub(crate) machine: String,
    /// The names of the two sides. Ratios are of the second to the first.
    pub(crate) sides: [&'static str; 2],
    rows: Vec<Row>,
}

impl Report {
    /// An empty report. Prints the description of the machine.
    pub(crate) fn new(machine: String, sides: [&'static str; 2]) -> Self {
        println!("{machine}");
        Self {
            machine,
            sides,
            rows: Vec::new(),
        }
    }

    /// Starts a table.
    pub(crate) fn title(&self, title: &str) {
        let [theirs, ours] = self.sides;
        figures::table(title, &["", ours, theirs, "ratio"]);
    }

    /// Adds and prints a row.
    pub(crate) fn add(
        &mut self,
        subject: &'static str,
        name: impl Into<String>,
        unit: &'static str,
        rounds: Samples,
    ) {
        let (etcd, holdfast) = (rounds.median(Side::Etcd), rounds.median(Side::Holdfast));
        let (name, ratio) = (name.into(), rounds.ratio());
        let [ours, theirs] = [holdfast, etcd].map(|value| figures::rounded(value, unit));
        figures::row(&[&name, &ours, &theirs, &format!("{ratio:.2}")]);
        self.rows.push(Row {
            subject,
            name,
            unit,
            etcd,
            holdfast,
            ratio,
            rounds,
        });
    }

    /// The row of a subject with this name.
    pub(crate) fn row(&self, subject: &str, name: &str) -> Option<&Row> {
        let is_it = |row: &&Row| row.subject == subject && row.name == name;
        self.rows.iter().find(is_it)
    }

    /// Writes everything as JSON.
    pub(crate) fn write(&self, path: &Path) -> anyhow::Result<()> {
        Ok(std::fs::write(path, serde_json::to_vec_pretty(self)?)?)
    }
}
