//! The time of `kvctl export` and `kvctl import` with many keys.

use std::{fs, process::Command, time::Instant};

use holdfast_tests::{
    figures,
    harness::{Cluster, binaries, cluster::succeed},
};
use serde_json::{Map, json};

/// Exports in each format, and imports the file into an empty prefix.
pub(crate) async fn measure() -> anyhow::Result<()> {
    let title = "Import and export of 100,000 texts of 300 B, one node";
    figures::table(title, &["format", "export", "import"]);
    let cluster = Cluster::of(1).await?;
    let kvctl = |arguments: &[&str]| {
        let mut command = Command::new(binaries::kvctl());
        command.env("HOLDFAST_CONTEXT", cluster.context_file());
        let began = Instant::now();
        succeed(command.current_dir(cluster.folder().path()).args(arguments))?;
        anyhow::Ok(figures::rounded(began.elapsed().as_secs_f64(), "s"))
    };
    let texts: Map<_, _> = (0..100_000)
        .map(|number| (format!("text{number}"), json!("x".repeat(300))))
        .collect();
    fs::write(
        cluster.folder().join("first.json"),
        json!({ "section": texts }).to_string(),
    )?;
    kvctl(&["import", "first.json", "--prefix", "first"])?;
    for format in ["json", "env", "properties", "ini", "yaml", "toml", "reg"] {
        let file = format!("settings.{format}");
        let export = kvctl(&["export", "first", "--format", format, "--file", &file])?;
        let import = kvctl(&["import", &file, "--prefix", format])?;
        figures::row(&[&format!("`{format}`"), &export, &import]);
    }
    Ok(())
}
