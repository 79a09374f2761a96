//! The JSON format. Works on the raw text, so that errors have line numbers, numbers keep their
//! precision, and nested JSON documents keep their formatting.

mod comments;

use std::{collections::BTreeMap, collections::BTreeSet, fmt};

use holdfast_proto::Value;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::{
    Document, Format, FormatError, Problem, RenderError,
    findings::Findings,
    tree::{self, Content, Node, Tree, Written},
};

/// More levels than any key can have. Limits the recursion.
const MAX_DEPTH: usize = 256;

pub(super) fn read(text: &str, found: &mut Findings) -> Document {
    let text = &*comments::blank(text);
    let line_ends = text.match_indices('\n').map(|(at, _)| at).collect();
    let reader = Reader { text, line_ends };
    let Some(top) = found.check(reader.parse::<&RawValue>(text)) else {
        return Document::default();
    };
    let top = reader.node(top, "the file", MAX_DEPTH, found);
    tree::flatten(top, Format::Json, found)
}

struct Reader<'a> {
    text: &'a str,
    /// Positions of the line breaks. Counting them for each value would take quadratic time.
    line_ends: Vec<usize>,
}

impl<'a> Reader<'a> {
    fn node(&self, raw: &'a RawValue, name: &str, depth: usize, found: &mut Findings) -> Node {
        let content = self.content(raw.get(), name, depth, found);
        Node {
            line: Some(self.line(raw.get(), 1)),
            content: found.check(content).unwrap_or(Content::Refused),
        }
    }

    fn content(
        &self,
        text: &'a str,
        name: &str,
        depth: usize,
        found: &mut Findings,
    ) -> Result<Content, FormatError> {
        Ok(match text.as_bytes().first() {
            Some(b'{') => Content::Table(self.table(text, depth, found)?),
            Some(b'[') => self.array(text)?,
            Some(b'"') => Content::Scalar(Value::Text(self.parse(text)?)),
            Some(b't') => Content::Scalar(Value::Boolean(true)),
            Some(b'f') => Content::Scalar(Value::Boolean(false)),
            Some(b'n') => Content::Null,
            _ => Content::Scalar(number(text).ok_or_else(|| {
                let problem = Problem::NoType {
                    name: name.to_owned(),
                    found: "a number beyond 64 bits".to_owned(),
                    advice: "put it in quotes to keep it as text",
                };
                FormatError::at(self.line(text, 1), problem)
            })?),
        })
    }

    fn table(
        &self,
        text: &'a str,
        depth: usize,
        found: &mut Findings,
    ) -> Result<Vec<(String, Node)>, FormatError> {
        let Some(depth) = depth.checked_sub(1) else {
            let line = self.line(text, 1);
            let detail = format!("more than {MAX_DEPTH} nested tables");
            return Err(FormatError::syntax(Some(line), Format::Json, detail));
        };
        let names: Names<'a> = self.parse(text)?;
        let duplicates = names.duplicates();
        let mut table = Vec::with_capacity(names.0.len());
        for (index, (name, raw)) in names.0.into_iter().enumerate() {
            if duplicates.contains(&index) {
                let line = self.line(raw.get(), 1);
                found.add(FormatError::at(line, Problem::Duplicate { name }));
                continue;
            }
            let node = self.node(raw, &name, depth, found);
            table.push((name, node));
        }
        Ok(table)
    }

    fn array(&self, text: &'a str) -> Result<Content, FormatError> {
        let items: Vec<serde_json::Value> = self.parse(text)?;
        let texts = items.iter().map(|item| item.as_str().map(str::to_owned));
        Ok(match texts.collect::<Option<Vec<_>>>() {
            Some(texts) => Content::Texts(texts),
            None => Content::Json(text.to_owned()),
        })
    }

    /// Parses a part of the file. Errors have the line number in the whole file.
    fn parse<T: Deserialize<'a>>(&self, piece: &'a str) -> Result<T, FormatError> {
        serde_json::from_str(piece).map_err(|error| {
            let line = self.line(piece, error.line().max(1));
            let detail = error.to_string();
            let detail = detail.split(" at line ").next().unwrap_or_default();
            FormatError::syntax(Some(line), Format::Json, detail)
        })
    }

    /// Converts a line number within a part of the file.
    fn line(&self, piece: &str, line: usize) -> usize {
        let before = piece.as_ptr() as usize - self.text.as_ptr() as usize;
        line + self.line_ends.partition_point(|end| *end < before)
    }
}

/// Parses a number; `None`: it is out of range.
fn number(text: &str) -> Option<Value> {
    if text.contains(['.', 'e', 'E']) {
        let number: f64 = text.parse().ok()?;
        number.is_finite().then_some(Value::Float(number))
    } else {
        text.parse().ok().map(Value::Integer)
    }
}

/// The members of an object in their original order, including duplicates.
struct Names<'a>(Vec<(String, &'a RawValue)>);

impl Names<'_> {
    /// The positions of names that occur earlier, too.
    fn duplicates(&self) -> BTreeSet<usize> {
        let mut seen = BTreeSet::new();
        let names = self.0.iter().enumerate();
        names
            .filter(|(_, (name, _))| !seen.insert(name.as_str()))
            .map(|(index, _)| index)
            .collect()
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Names<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct NamesVisitor;

        impl<'de> Visitor<'de> for NamesVisitor {
            type Value = Names<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Names<'de>, A::Error> {
                let mut names = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    names.push(entry);
                }
                Ok(Names(names))
            }
        }

        deserializer.deserialize_map(NamesVisitor)
    }
}

pub(super) fn write(entries: &[(String, Value)]) -> Result<String, RenderError> {
    let mut out = String::new();
    write_table(&tree::nest(entries, Format::Json)?, 1, &mut out);
    out.push('\n');
    Ok(out)
}

fn write_table(table: &BTreeMap<String, Tree<'_>>, depth: usize, out: &mut String) {
    out.push('{');
    for (index, (name, tree)) in table.iter().enumerate() {
        out.push_str(if index == 0 { "\n" } else { ",\n" });
        out.push_str(&"  ".repeat(depth));
        out.push_str(&quoted(name));
        out.push_str(": ");
        match tree {
            Tree::Leaf(_, value) => out.push_str(&written(value)),
            Tree::Table(below) => write_table(below, depth + 1, out),
        }
    }
    if !table.is_empty() {
        out.push('\n');
        out.push_str(&"  ".repeat(depth - 1));
    }
    out.push('}');
}

fn written(value: &Value) -> String {
    match tree::written(value, |_, text| text.trim() == text) {
        Written::Text(text) => quoted(text),
        Written::Integer(number) => number.to_string(),
        Written::Float(number) if number.is_infinite() => {
            format!("{{\"$float\": \"{number}\"}}")
        }
        Written::Float(number) => serde_json::Value::from(number).to_string(),
        Written::Boolean(flag) => flag.to_string(),
        Written::Texts(items) => {
            let items: Vec<_> = items.iter().map(|item| quoted(item)).collect();
            format!("[{}]", items.join(", "))
        }
        Written::Native(_, text) => text.to_owned(),
        Written::Tagged(tag, text) => format!("{{\"{tag}\": {}}}", quoted(&text)),
    }
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
