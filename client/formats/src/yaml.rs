//! The YAML format: a single document, with aliases and merge keys.

mod emit;

use std::{borrow::Cow, collections::BTreeMap};

use holdfast_proto::Value;
use serde::Serialize;
use serde_yaml_ng::value::{Mapping, Value as Yaml};
use zeroize::Zeroize as _;

use super::{
    Document, Format, FormatError, RenderError,
    findings::Findings,
    node::NodeSeed,
    tree::{self, Tree, Written},
};

pub(super) fn read(text: &str, found: &mut Findings) -> Document {
    let text = match prepare(text) {
        Ok(text) => text,
        Err(problem) => {
            found.add(problem);
            return Document::default();
        }
    };
    let parsed = found.repeat(|tolerance| {
        let file = serde_yaml_ng::Deserializer::from_str(&text);
        NodeSeed::parse(tolerance, file).map_err(failed)
    });
    let node = match parsed {
        // Merge keys require the whole document in memory.
        Some(_) if text.contains(MERGE) => found.repeat(|tolerance| {
            let mut yaml: Yaml = serde_yaml_ng::from_str(&text).map_err(failed)?;
            yaml.apply_merge().map_err(failed)?;
            NodeSeed::parse(tolerance, yaml).map_err(failed)
        }),
        parsed => parsed,
    };
    node.map_or_else(Document::default, |node| {
        tree::flatten(node, Format::Yaml, found)
    })
}

fn failed(error: serde_yaml_ng::Error) -> FormatError {
    let line = error.location().map(|place| place.line());
    let detail = error.to_string();
    let detail = detail.split(" at line ").next().unwrap_or_default();
    FormatError::syntax(line, Format::Yaml, detail)
}

/// Handles what the parser would read silently as something else, or refuse without its place: binary values get a tag of
/// their own, and a second document is refused.
fn prepare(text: &str) -> Result<Cow<'_, str>, FormatError> {
    let mut prepared = String::new();
    let mut copied = 0;
    let mut has_content = false;
    // The indentation of the name whose value is a block of text, in which nothing has a meaning.
    let mut block = None;
    for (line, number) in text.split_inclusive('\n').zip(1..) {
        let content = line.trim();
        let indentation = line.len() - line.trim_start_matches(' ').len();
        if content.is_empty() || block.is_some_and(|block| indentation > block) {
            continue;
        }
        if line.trim_end() == "---" && has_content {
            let why = "a second document begins here; split the file";
            return Err(FormatError::syntax(Some(number), Format::Yaml, why));
        }
        if has_false_blank(line) {
            let why = "a no-break space is no blank for YAML; replace it by an ordinary one";
            return Err(FormatError::syntax(Some(number), Format::Yaml, why));
        }
        has_content |= !content.starts_with(['#', '%']) && content != "---";
        block = begins_block(content).then_some(indentation);
        let before = |at: &usize| line[..*at].trim_end();
        let tag = line.find("!!binary").filter(|at| {
            before(at).ends_with([':', '-', ',', '[', '{'])
                && !before(at).contains(['"', '\'', '#'])
        });
        if let Some(tag) = tag {
            let at = line.as_ptr() as usize - text.as_ptr() as usize + tag;
            prepared.push_str(&text[copied..at]);
            // One `!` less.
            copied = at + 1;
        }
    }
    if copied == 0 {
        return Ok(Cow::Borrowed(text));
    }
    prepared.push_str(&text[copied..]);
    Ok(Cow::Owned(prepared))
}

/// Whether a no-break space stands where only a blank has a meaning: before a name, or between it and its value.
fn has_false_blank(line: &str) -> bool {
    let content = line.trim_start_matches(' ');
    let name = content.split(['"', '\'', '#']).next().unwrap_or_default();
    content.starts_with('\u{a0}') || name.contains(":\u{a0}") || name.starts_with("-\u{a0}")
}

/// Whether the lines below are text: `name: |`, `- >2-`.
fn begins_block(line: &str) -> bool {
    let line = line.split(" #").next().unwrap_or_default();
    let indicator = line.trim_end().rsplit(' ').next().unwrap_or_default();
    let rest = indicator.trim_start_matches(['|', '>']);
    rest.len() + 1 == indicator.len() && rest.chars().all(|c| matches!(c, '-' | '+' | '1'..='9'))
}

/// YAML that readers of version 1.1 and 1.2 understand in the same way. `None`: YAML cannot represent the value.
pub(super) fn to_text(value: &(impl Serialize + ?Sized)) -> Option<String> {
    let mut yaml = serde_yaml_ng::to_value(value).ok()?;
    let text = emit::emit(&yaml);
    wipe(&mut yaml);
    Some(text)
}

/// The value may contain secrets, which agents write, too.
fn wipe(yaml: &mut Yaml) {
    match yaml {
        Yaml::String(text) => text.zeroize(),
        Yaml::Sequence(items) => items.iter_mut().for_each(wipe),
        Yaml::Mapping(names) => names.values_mut().for_each(wipe),
        _ => {}
    }
}

pub(super) fn write(entries: &[(String, Value)]) -> Result<String, RenderError> {
    if let Some((key, _)) = entries
        .iter()
        .find(|(key, _)| key.split('/').any(|part| part == MERGE))
    {
        return Err(RenderError::unsayable(key, Format::Yaml, "the name <<"));
    }
    let top = mapping(&tree::nest(entries, Format::Yaml)?);
    Ok(emit::emit(&Yaml::Mapping(top)))
}

fn mapping(table: &BTreeMap<String, Tree<'_>>) -> Mapping {
    let named = table.iter().map(|(name, tree)| {
        let value = match tree {
            Tree::Leaf(_, value) => written(value),
            Tree::Table(below) => Yaml::Mapping(mapping(below)),
        };
        (Yaml::String(name.clone()), value)
    });
    named.collect()
}

fn written(value: &Value) -> Yaml {
    let native = |json: &_, text: &str| tree::is_compact(json, text) && !merges(json);
    match tree::written(value, native) {
        Written::Text(text) => text.into(),
        Written::Integer(number) => number.into(),
        Written::Float(number) => number.into(),
        Written::Boolean(flag) => flag.into(),
        Written::Texts(items) => items.to_vec().into(),
        Written::Native(json, _) => from_json(json),
        Written::Tagged(tag, text) => {
            Yaml::Mapping(Mapping::from_iter([(tag.into(), text.into())]))
        }
    }
}

/// Whether a document contains a name that YAML treats as a merge key.
fn merges(json: &serde_json::Value) -> bool {
    match json {
        serde_json::Value::Array(items) => items.iter().any(merges),
        serde_json::Value::Object(names) => names
            .iter()
            .any(|(name, item)| name == MERGE || merges(item)),
        _ => false,
    }
}

fn from_json(json: serde_json::Value) -> Yaml {
    match json {
        serde_json::Value::Null => Yaml::Null,
        serde_json::Value::Bool(flag) => flag.into(),
        serde_json::Value::Number(number) => match number.as_i64() {
            Some(number) => number.into(),
            None => number.as_f64().unwrap_or_default().into(),
        },
        serde_json::Value::String(text) => text.into(),
        serde_json::Value::Array(items) => {
            Yaml::Sequence(items.into_iter().map(from_json).collect())
        }
        serde_json::Value::Object(names) => {
            let named = names.into_iter();
            Yaml::Mapping(
                named
                    .map(|(name, item)| (name.into(), from_json(item)))
                    .collect(),
            )
        }
    }
}

/// The merge key, which includes the names of another table.
const MERGE: &str = "<<";
