//! Lists the public items of a crate from its documentation, and compares them with a stored list.
//!
//! ```sh
//! cargo doc --workspace --no-deps --all-features
//! cargo run -p holdfast-tests --bin public_api -- holdfast_client            # compare
//! cargo run -p holdfast-tests --bin public_api -- holdfast_client --update   # after items were added
//! ```
//!
//! The same works for `holdfast_server`.
//!
//! An item that disappeared breaks programs of users: keep it, as a deprecated alias if it has a better name now.
//! The documentation of each item of the SDK contains an example, or one with an example links to it.

mod examples;

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, bail};

fn main() -> anyhow::Result<ExitCode> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [name, options @ ..] = &arguments[..] else {
        bail!("usage: public_api CRATE [--update]");
    };
    let folder = env::var_os("CARGO_TARGET_DIR").map_or_else(
        || Path::new(env!("CARGO_MANIFEST_DIR")).join("../target"),
        PathBuf::from,
    );
    let documentation = folder.join("doc").join(name);
    let mut items = BTreeSet::new();
    add_folder(&documentation, name, &mut items)?;
    if items.is_empty() {
        bail!("there is no documentation of {name}; run `cargo doc --all-features`");
    }
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("public_api/{name}.txt"));
    let known = fs::read_to_string(&stored).unwrap_or_default();
    let known: BTreeSet<String> = known.lines().map(str::to_owned).collect();
    let gone: Vec<&String> = known.difference(&items).collect();
    for item in &gone {
        eprintln!("gone: {item}");
    }
    if options.iter().any(|option| option == "--update") {
        let all: Vec<&str> = known.union(&items).map(String::as_str).collect();
        fs::create_dir_all(stored.parent().context("it has a folder")?)?;
        fs::write(&stored, all.join("\n") + "\n")?;
    } else if let Some(new) = items.difference(&known).next() {
        eprintln!("new: {new} and perhaps others; add them with --update");
        return Ok(ExitCode::FAILURE);
    }
    println!("{} public items of {name}", items.len());
    // Most items of the server are public for `kvd`; programs start with `Embedded`.
    let unexplained = match name.as_str() {
        "holdfast_client" => examples::missing(&documentation)?,
        _ => Vec::new(),
    };
    for page in &unexplained {
        eprintln!("no example leads to {page}");
    }
    Ok(if gone.is_empty() && unexplained.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Adds the items of a module and of those below it.
fn add_folder(folder: &Path, module: &str, items: &mut BTreeSet<String>) -> anyhow::Result<()> {
    let entries = fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))?;
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_dir() {
            add_folder(&path, &format!("{module}::{name}"), items)?;
            continue;
        }
        if name == "index.html" {
            let page = fs::read_to_string(&path)?;
            items.extend(reexports(&page).map(|name| format!("{module}::{name} (use)")));
        }
        // For example `struct.Client.html`.
        let Some((kind, name)) = name.strip_suffix(".html").and_then(|it| it.split_once('.'))
        else {
            continue;
        };
        let page = fs::read_to_string(&path)?;
        // The path of a private module, which no program can name.
        if page.contains("<title>Redirection</title>") {
            continue;
        }
        let item = format!("{module}::{name}");
        items.insert(format!("{item} ({kind})"));
        // Methods of traits belong to the traits.
        let own = page.split("id=\"trait-implementations\"").next();
        for anchor in own.unwrap_or_default().split(" id=\"").skip(1) {
            let id = anchor.split('"').next().unwrap_or_default();
            let member = [
                "method.",
                "tymethod.",
                "variant.",
                "structfield.",
                "associatedconstant.",
            ]
            .iter()
            .find_map(|kind| id.strip_prefix(kind));
            items.extend(member.map(|member| format!("{item}::{member}")));
        }
    }
    Ok(())
}

/// Names that a module exports with `pub use` and that have no page in it, such as `holdfast_server::Embedded`.
fn reexports(page: &str) -> impl Iterator<Item = &str> {
    let anchors = page.split(" id=\"reexport.").skip(1);
    anchors.filter_map(|anchor| anchor.split('"').next())
}
