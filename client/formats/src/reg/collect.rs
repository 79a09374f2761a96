//! Converts scanned lines into a document: finds the top key, merges names that differ in case, and
//! keeps the last value.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    super::{Deletion, Format, FormatError, Parameter, WarningReason, findings::Findings, name},
    DEFAULT, NAMED_DEFAULT,
    scan::{Item, Statement},
};

/// `root` is the key to which the names are relative, instead of the top key.
pub(super) fn collect(items: Vec<Item>, root: Option<&[String]>, found: &mut Findings) {
    let top = match root {
        Some(root) => lower(root),
        None => top(&items),
    };
    let mut spelled = top.clone();
    for Item { line, statement } in &items {
        let (Statement::Key(path) | Statement::DeleteKey(path)) = statement else {
            continue;
        };
        if !lower(path).starts_with(&top) {
            let why = "this key is not below the one that was named as the root";
            return found.add(FormatError::syntax(Some(*line), Format::Reg, why));
        }
        spelled = path[..top.len()].to_vec();
    }
    let mut collector = Collector {
        top,
        ..Collector::default()
    };
    let mut key = String::new();
    for Item { line, statement } in items {
        match statement {
            Statement::Key(path) => key = collector.relative(&path),
            Statement::DeleteKey(path) => {
                let tree = collector.relative(&path);
                collector.delete_tree(tree);
            }
            Statement::Value {
                name,
                value,
                loses_type,
            } => {
                let key = collector.value_key(&key, name.as_deref());
                if loses_type {
                    found.warn(&key, Some(line), WarningReason::RegistryType);
                }
                let id = key.to_lowercase();
                collector.deleted_keys.remove(&id);
                let order = collector.entries.len();
                let line = Some(line);
                collector
                    .entries
                    .insert(id, (order, Parameter { key, value, line }));
            }
            Statement::DeleteValue(name) => {
                let key = collector.value_key(&key, name.as_deref());
                let id = key.to_lowercase();
                collector.entries.remove(&id);
                collector.deleted_keys.insert(id, key);
            }
        }
    }
    collector.finish(found);
    found.content.registry_root = Some(spelled.join("\\"));
}

fn lower(path: &[String]) -> Vec<String> {
    path.iter().map(|part| part.to_lowercase()).collect()
}

#[derive(Default)]
struct Collector {
    /// The parts of the top key, in lower case.
    top: Vec<String>,
    /// The first spelling of each name, by its lower-case path.
    spellings: BTreeMap<String, String>,
    /// Parameters with their order in the file, by lower-case key.
    entries: BTreeMap<String, (usize, Parameter)>,
    deleted_keys: BTreeMap<String, String>,
    deleted_trees: BTreeSet<String>,
}

impl Collector {
    /// The path of a key below the top key, with a `/` after each part.
    fn relative(&mut self, path: &[String]) -> String {
        let mut id = String::new();
        let mut relative = String::new();
        for part in path.iter().skip(self.top.len()) {
            id.push_str(&part.to_lowercase());
            id.push('\\');
            let part = self
                .spellings
                .entry(id.clone())
                .or_insert_with(|| name::encode(part));
            relative.push_str(part);
            relative.push('/');
        }
        relative
    }

    fn value_key(&mut self, above: &str, value: Option<&str>) -> String {
        let part = match value {
            None => DEFAULT.to_owned(),
            Some(DEFAULT) => NAMED_DEFAULT.to_owned(),
            Some(value) => name::encode(value),
        };
        let key = format!("{above}{part}");
        let spelling = self.spellings.entry(key.to_lowercase());
        spelling.or_insert(key).clone()
    }

    fn delete_tree(&mut self, tree: String) {
        let id = tree.to_lowercase();
        remove_below(&mut self.entries, &id);
        remove_below(&mut self.deleted_keys, &id);
        self.deleted_trees.insert(tree);
    }

    fn finish(self, found: &mut Findings) {
        drop(self.spellings);
        let mut entries: Vec<_> = self.entries.into_values().collect();
        entries.sort_by_key(|(order, parameter)| (parameter.line, *order));
        for (_, Parameter { key, value, line }) in entries {
            found.parameter(key, value, line);
        }
        let trees = self.deleted_trees.into_iter().map(Deletion::Tree);
        let keys = self.deleted_keys.into_values().map(Deletion::Key);
        found.content.document.deletions = trees.chain(keys).collect();
    }
}

fn remove_below<T>(map: &mut BTreeMap<String, T>, prefix: &str) {
    let from = map.range(prefix.to_owned()..).map(|(key, _)| key);
    let below: Vec<_> = from
        .take_while(|key| key.starts_with(prefix))
        .cloned()
        .collect();
    for key in below {
        map.remove(&key);
    }
}

/// The deepest key that contains all keys of the file, in lower case.
fn top(items: &[Item]) -> Vec<String> {
    let mut top: Option<Vec<String>> = None;
    for item in items {
        if let Statement::Key(path) = &item.statement {
            top = Some(match top {
                Some(top) => common(&top, &lower(path)),
                None => lower(path),
            });
        }
    }
    for item in items {
        if let Statement::DeleteKey(path) = &item.statement {
            let path = lower(path);
            top = Some(match top {
                Some(top) if path.starts_with(&top) => top,
                Some(top) if top.starts_with(&path) => path,
                Some(top) => common(&top, &path),
                // The file only deletes: use the parent, so that not the whole prefix is deleted.
                None => path[..path.len() - 1].to_vec(),
            });
        }
    }
    top.unwrap_or_default()
}

fn common(first: &[String], second: &[String]) -> Vec<String> {
    let pairs = first.iter().zip(second);
    pairs
        .take_while(|(a, b)| a == b)
        .map(|(a, _)| a.clone())
        .collect()
}
