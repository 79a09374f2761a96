//! Links, file paths, test names, settings and messages in the manual exist.

use std::{
    fs,
    path::{Path, PathBuf},
};

use holdfast_server::internal::dir::configuration::NodeConfiguration;

use super::page::{self, Page, blocks, code_spans, root};

#[test]
fn links_lead_to_files_and_headings() {
    for page in page::all() {
        let folder = page.path.parent().unwrap();
        for target in page.prose().into_iter().flat_map(link_targets) {
            if target.starts_with("https://") {
                continue;
            }
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let path = match file {
                "" => page.path.clone(),
                file => folder.join(file),
            };
            let from = page.path.display();
            assert!(root().join(&path).exists(), "{from} links to {target}");
            let is_there = heading.is_empty() || anchors(&Page::read(&path)).contains(heading);
            assert!(
                is_there,
                "{from} links to {target}, a heading that is not there"
            );
        }
    }
}

#[test]
fn file_paths_exist() {
    let mut missing = Vec::new();
    for page in page::all() {
        for line in page.prose() {
            // In a row, `b.rs` after `store/a.rs` is in the same folder.
            let mut folder = None;
            for span in code_spans(line) {
                let path = match folder {
                    _ if is_path(span) => PathBuf::from(span),
                    Some(folder) if is_file_name(span) => Path::join(folder, span),
                    _ => continue,
                };
                if !root().join(&path).exists() {
                    missing.push(format!("{}: {}", page.path.display(), path.display()));
                }
                if is_path(span) {
                    folder = Path::new(span).parent();
                }
            }
        }
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}

#[test]
fn each_guarantee_names_a_test_that_exists() {
    let page = Page::read("docs/internals/guarantees.md");
    let mut errors = Vec::new();
    let rows = page.text.lines().filter(|line| line.starts_with("| "));
    for row in rows.filter(|row| *row != "| guarantee | test |") {
        let mut sources = None;
        for span in code_spans(row.rsplit(" | ").next().unwrap()) {
            if is_path(span) {
                sources = Some(rust_sources(&root().join(span)));
            } else if let Some(sources) = &sources
                && !sources.contains(&format!("fn {span}("))
            {
                errors.push(format!("no test {span} in: {row}"));
            }
        }
        if sources.is_none() {
            errors.push(format!("no test in: {row}"));
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn every_setting_of_a_node_is_in_the_reference() {
    let name = "n1".parse().unwrap();
    let id = holdfast_proto::NodeId(1);
    let mut settings = NodeConfiguration::new("c0ffee", "main", name, id, "127.0.0.1:7101");
    settings.http = Some("127.0.0.1:7201".to_owned());
    settings.etcd = Some("127.0.0.1:7301".to_owned());
    settings.etcd_plaintext = true;
    settings.witness = true;
    settings.founder = true;
    settings.archive_after_bytes += 1;
    settings.timing.election_max_ms += 1;
    settings.key_protector = holdfast_seal::Protector::Passphrase;
    settings.worker_threads = Some(1);
    settings.backup.folder = Some("backups".into());
    let page = Page::read("docs/reference/node-settings.md");
    let reference = page.section("node.toml");
    let text = settings.to_toml();
    for setting in text.lines().filter_map(|line| line.split_once(" = ")) {
        let row = format!("\n| `{}` |", setting.0);
        assert!(
            reference.contains(&row),
            "the reference lacks {}",
            setting.0
        );
    }
}

#[test]
fn every_feature_of_the_sdk_is_in_its_table() {
    let manifest: toml::Table = Page::read("client/sdk/Cargo.toml").text.parse().unwrap();
    let page = Page::read("docs/reference/rust-sdk.md");
    for feature in manifest["features"].as_table().unwrap().keys() {
        let is_listed = page.text.contains(&format!("\n| `{feature}` |"));
        assert!(is_listed || feature == "default", "it lacks {feature}");
    }
}

/// Names and numbers in the messages differ, so four words in a row are enough.
#[test]
fn messages_in_the_list_of_problems_are_those_of_the_programs() {
    let sources = [
        "server/src",
        "server/kernel/src",
        "store",
        "client/kvctl/src",
    ];
    let sources = sources
        .map(|folder| rust_sources(&root().join(folder)))
        .concat();
    // A string literal may go on in the next line.
    let sources = sources.replace("\\\n", " ");
    let sources = sources.split_whitespace().collect::<Vec<_>>().join(" ");
    let page = Page::read("docs/reference/findings.md");
    let section = page.section("Problems that `kvctl status` reports");
    for block in blocks(section) {
        for line in block.lines.iter().filter(|_| block.language == "text") {
            let words: Vec<&str> = line.split_whitespace().collect();
            let is_known = words
                .windows(4)
                .any(|four| sources.contains(&four.join(" ")));
            assert!(is_known, "no program says: {line}");
        }
    }
}

fn link_targets(line: &str) -> impl Iterator<Item = &str> {
    let starts = line.split("](").skip(1);
    starts.filter_map(|rest| Some(rest.split_once(')')?.0))
}

/// The anchors that GitHub makes of a page's headings, between spaces.
fn anchors(page: &Page) -> String {
    let headings = page
        .prose()
        .into_iter()
        .filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| -> String {
        let text = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = |c: &char| c.is_alphanumeric() || [' ', '-', '_'].contains(c);
        text.chars()
            .filter(kept)
            .collect::<String>()
            .replace(' ', "-")
    };
    headings.map(anchor).collect::<Vec<_>>().join(" ")
}

/// Whether it names something in the repository.
fn is_path(span: &str) -> bool {
    const FOLDERS: [&str; 12] = [
        "client/app/",
        "client/formats/",
        ".ci/",
        "client/agent/",
        "client/guard/",
        "client/kvctl/",
        "client/sdk/",
        "docs/",
        "proto/",
        "server/",
        "store/",
        "tests/",
    ];
    let is_plain = !span.contains([' ', '*', '{', '…', ':']);
    is_plain && FOLDERS.iter().any(|folder| span.starts_with(folder))
}

fn is_file_name(span: &str) -> bool {
    span.ends_with(".rs") && !span.contains(['/', ' '])
}

/// A file, or all files below a folder, as one text; empty if there is none.
fn rust_sources(path: &Path) -> String {
    if !path.exists() {
        return String::new();
    }
    if path.is_dir() {
        let entries = fs::read_dir(path)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        return entries.map(|path| rust_sources(&path)).collect();
    }
    if path.extension().is_some_and(|extension| extension == "rs") {
        fs::read_to_string(path).unwrap()
    } else {
        String::new()
    }
}
