//! The TOML format.

use ::toml::{
    Spanned,
    de::{DeTable, DeValue},
    value::Datetime,
};
use holdfast_proto::Value;
use indexmap::IndexMap;
use serde::Serialize;
use toml_parser::lexer::TokenKind;

use super::{
    Format, FormatError, Problem, RenderError, document,
    findings::Findings,
    limits,
    lines::Lines,
    marker,
    node::{self, Content, Node},
    ordered_json::Json,
    plain_text,
    tree::{Form, Table, Tree},
};

pub(super) fn read(text: &str, found: &mut Findings) {
    // Texts of several lines are the same whatever system has saved the file.
    let text = &*text.replace("\r\n", "\n");
    let lines = Lines::of(text);
    if !fits(text, &lines, found) {
        return;
    }
    let top = DeTable::parse(text).map_err(|error| {
        let line = error.span().map(|span| lines.at(span.start));
        FormatError::syntax(line, Format::Toml, error.message())
    });
    if let Some(top) = found.check(top) {
        let top = Node::new(1, table(top.into_inner(), &lines));
        node::flatten(&top, Format::Toml, found);
    }
}

/// The parser keeps all tokens and tables in memory, and does not limit the depth that dotted keys add to brackets. So both
/// are counted before.
fn fits(text: &str, lines: &Lines, found: &mut Findings) -> bool {
    let mut counted = found.first_pass();
    let mut weight = 0;
    // The depth inside each open bracket, and at this token.
    let (mut open, mut depth) = (Vec::new(), 0);
    for token in toml_parser::Source::new(text).lex() {
        weight += 1;
        match token.kind() {
            kind
            @ (TokenKind::Dot | TokenKind::LeftCurlyBracket | TokenKind::LeftSquareBracket) => {
                // Each may begin a table, which takes the most memory.
                weight += TOKENS_PER_VALUE - 1;
                depth += 1;
                open.extend((kind != TokenKind::Dot).then_some(depth));
            }
            TokenKind::RightCurlyBracket | TokenKind::RightSquareBracket => drop(open.pop()),
            TokenKind::Comma | TokenKind::Newline => depth = open.last().copied().unwrap_or(0),
            _ => {}
        }
        if depth > limits::TOML_DEPTH {
            let (limit, what) = (limits::TOML_DEPTH, "nested tables and lists");
            counted.add(FormatError::at(
                lines.at(token.span().start()),
                Problem::Limit { limit, what },
            ));
        }
        if counted.has_problems() || !counted.spend(weight / TOKENS_PER_VALUE, 0, None) {
            break;
        }
        weight %= TOKENS_PER_VALUE;
    }
    let fits = !counted.has_problems();
    found.extend(counted) && fits
}

fn table(names: DeTable<'_>, lines: &Lines) -> Content {
    // The parser sorts by name, unless the program turns on its feature `preserve_order`.
    let mut names = Vec::from_iter(names);
    names.sort_by_key(|(name, _)| name.span().start);
    let names = names.into_iter();
    let names = names.map(|(name, value)| (name.into_inner().into_owned(), node(value, lines)));
    Content::Table(names.collect())
}

fn node(value: Spanned<DeValue<'_>>, lines: &Lines) -> Node {
    let line = lines.at(value.span().start);
    let content = match value.into_inner() {
        DeValue::String(text) => Content::text(text),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map_or(Content::LARGE_NUMBER, |number| {
                Content::Scalar(Value::Integer(number))
            }),
        DeValue::Float(number) => match number.as_str().parse::<f64>() {
            Ok(float) if !float.is_infinite() || number.as_str().ends_with("inf") => {
                Content::float(float)
            }
            _ => Content::LARGE_NUMBER,
        },
        DeValue::Boolean(flag) => Content::Scalar(Value::Boolean(flag)),
        DeValue::Datetime(date) => Content::Date(date.to_string()),
        DeValue::Array(items) => {
            Content::List(items.into_iter().map(|item| node(item, lines)).collect())
        }
        DeValue::Table(names) => table(names, lines),
    };
    Node::new(line, content)
}

/// A value to write. Unlike those of `toml::Value`, its tables always keep their order.
#[derive(Serialize)]
#[serde(untagged)]
enum Toml {
    Leaf(::toml::Value),
    Array(Vec<Toml>),
    Table(IndexMap<String, Toml>),
}

impl<T: Into<::toml::Value>> From<T> for Toml {
    fn from(value: T) -> Self {
        Self::Leaf(value.into())
    }
}

pub(super) fn write(top: &Table<'_>) -> Result<String, RenderError> {
    ::toml::to_string(&written_table(top))
        .map_err(|error| RenderError::unsayable("the file", Format::Toml, error.to_string()))
}

fn written_table(names: &Table<'_>) -> Toml {
    let named = names.iter().map(|(name, tree)| {
        let value = match tree {
            Tree::Leaf { form, .. } => written(form),
            Tree::Table(below) => written_table(below),
        };
        (name.clone(), value)
    });
    Toml::Table(named.collect())
}

fn written(form: &Form<'_>) -> Toml {
    match form {
        Form::Simple(Value::Integer(number)) => (*number).into(),
        Form::Simple(Value::Float(number)) => (*number).into(),
        Form::Simple(Value::Boolean(flag)) => (*flag).into(),
        Form::Simple(Value::List(items)) => items.clone().into(),
        Form::Simple(value) => plain_text(value).into(),
        Form::Text(text) => text.as_str().into(),
        Form::Document(json, _) => document::as_date(json).map_or_else(|| from_json(json), date),
        Form::Marker(value) => {
            let (name, text) = marker::write(value);
            Toml::Table([(name.to_owned(), text.into())].into_iter().collect())
        }
    }
}

fn date(text: &str) -> Toml {
    text.parse::<Datetime>()
        .map_or_else(|_| text.into(), Toml::from)
}

fn from_json(json: &Json) -> Toml {
    if let Some(text) = document::as_nested_date(json) {
        return date(text);
    }
    match json {
        Json::Null => unreachable!("documents with null have no form in TOML"),
        Json::Bool(flag) => (*flag).into(),
        Json::Number(number) => match number.as_i64() {
            Some(number) => number.into(),
            None => number.as_f64().unwrap_or_default().into(),
        },
        Json::String(text) => text.as_str().into(),
        Json::Array(items) => Toml::Array(items.iter().map(from_json).collect()),
        Json::Object(names) => {
            let named = names.iter();
            Toml::Table(
                named
                    .map(|(name, item)| (name.clone(), from_json(item)))
                    .collect(),
            )
        }
    }
}

/// As in `a = 1` with its line break.
const TOKENS_PER_VALUE: usize = 6;
