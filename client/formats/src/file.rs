//! Files of every kind that can be imported, with everything worth telling about them.

use std::{borrow::Cow, fmt, path::Path, str::FromStr};

use holdfast_proto::Value;

use super::{
    Document, Format, FormatError, InvalidFile, Problem, RenderError, TextEncoding, UnknownFormat,
    encoding, env, findings::Findings, ini, json, pairs, properties, reg, toml, within_limits,
    yaml,
};

/// A file format: one that keeps the types of all parameters, or one of another program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileFormat {
    /// A format of [`super::read`] and [`super::write()`].
    Typed(Format),
    /// Java properties; `.` separates the parts of a key.
    Properties,
    /// `NAME=value` lines in `[sections]`.
    Ini,
    /// The output of `consul kv export`.
    Consul,
    /// The output of `etcdctl get --prefix -w json`.
    Etcd,
}

/// How to read a file.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// The encoding of the text. `None`: UTF-8 or UTF-16, which are recognised.
    pub encoding: Option<TextEncoding>,
    /// The registry key to which the keys of a `.reg` file are relative, such as `HKEY_LOCAL_MACHINE\SOFTWARE\Shop`.
    /// `None`: the deepest key that contains everything in the file.
    pub registry_root: Option<String>,
}

/// What a file contains.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct FileContent {
    /// The parameters.
    pub document: Document,
    /// Keys whose value is null in the file, which no parameter can be. They are left out.
    pub nulls: Vec<String>,
    /// Keys whose text contains variables, such as `${HOST}`. They are kept as they are, but some programs replace them.
    pub variables: Vec<String>,
    /// Keys whose text contains `;` or `#` after a blank, which some programs take for the beginning of a comment.
    pub comments: Vec<String>,
    /// For `.reg`: the key to which the others are relative.
    pub registry_root: Option<String>,
}

/// Reads a file. If it is invalid, the error lists all problems.
pub fn read_file(
    bytes: &[u8],
    format: FileFormat,
    options: &ReadOptions,
) -> Result<FileContent, InvalidFile> {
    let text = encoding::decode(bytes, options.encoding);
    let text = text.map_err(|problem| InvalidFile::new(vec![problem]))?;
    let text = with_line_feeds(text);
    let mut found = Findings::default();
    let (document, registry_root) = parse(&text, format, options, &mut found);
    if !found.problems.is_empty() {
        let problems = found.problems.into_iter();
        let problems = problems.map(|problem| explain(problem, &text));
        return Err(InvalidFile::new(problems.collect()));
    }
    Ok(FileContent {
        document,
        nulls: found.nulls,
        variables: found.variables,
        comments: found.comments,
        registry_root,
    })
}

/// Parses the text of a file. The document is incomplete if `found` has problems.
pub(super) fn parse(
    text: &str,
    format: FileFormat,
    options: &ReadOptions,
    found: &mut Findings,
) -> (Document, Option<String>) {
    let mut registry_root = None;
    let document = match format {
        FileFormat::Typed(Format::Reg) => {
            let root = options.registry_root.as_deref();
            let (document, root) = reg::read(text, root, options.encoding, found);
            registry_root = Some(root);
            document
        }
        FileFormat::Typed(Format::Json) => json::read(text, found),
        FileFormat::Typed(Format::Yaml) => yaml::read(text, found),
        FileFormat::Typed(Format::Toml) => toml::read(text, found),
        FileFormat::Typed(Format::Env) => env::read(text, found),
        FileFormat::Properties => properties::read(text, found),
        FileFormat::Ini => ini::read(text, found),
        FileFormat::Consul => pairs::read_consul(text, found),
        FileFormat::Etcd => pairs::read_etcd(text, found),
    };
    for parameter in &document.entries {
        found.check(within_limits(parameter));
    }
    (document, registry_root)
}

/// Writes parameters to a file, like [`super::write()`].
pub fn write_file(entries: &[(String, Value)], format: FileFormat) -> Result<Vec<u8>, RenderError> {
    if let FileFormat::Typed(format) = format {
        return super::write(entries, format);
    }
    super::refuse_secrets(entries)?;
    let write = |entries: &[(String, Value)]| {
        let text = match format {
            FileFormat::Typed(_) | FileFormat::Consul | FileFormat::Etcd => {
                return Err(RenderError::ReadOnly(format));
            }
            FileFormat::Properties => properties::write(entries)?,
            FileFormat::Ini => ini::write(entries)?,
        };
        Ok(text.into_bytes())
    };
    let written = write(entries)?;
    match super::first_difference(entries, &written, format, write)? {
        Some(key) => Err(RenderError::Inexpressible {
            key: key.to_owned(),
            format,
        }),
        None => Ok(written),
    }
}

impl FileFormat {
    /// All formats.
    pub const ALL: [Self; 9] = [
        Self::Typed(Format::Json),
        Self::Typed(Format::Yaml),
        Self::Typed(Format::Toml),
        Self::Typed(Format::Env),
        Self::Properties,
        Self::Ini,
        Self::Typed(Format::Reg),
        Self::Consul,
        Self::Etcd,
    ];

    /// The name on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Typed(format) => format.as_str(),
            Self::Properties => "properties",
            Self::Ini => "ini",
            Self::Consul => "consul",
            Self::Etcd => "etcd",
        }
    }

    /// Determines the format from a file's name and, for the exports of consul and etcd, from how it begins.
    pub fn detect(path: &Path, bytes: &[u8]) -> Option<Self> {
        let format = Format::of_path(path).map(Self::Typed).or_else(|| {
            let extension = path.extension()?.to_str()?.to_ascii_lowercase();
            match extension.as_str() {
                "properties" => Some(Self::Properties),
                "ini" => Some(Self::Ini),
                _ => None,
            }
        })?;
        let begin: Vec<u8> = bytes
            .iter()
            .filter(|byte| !byte.is_ascii_whitespace())
            .take(ETCD_BEGIN.len())
            .copied()
            .collect();
        Some(match format {
            Self::Typed(Format::Json) if begin == ETCD_BEGIN => Self::Etcd,
            Self::Typed(Format::Json) if begin.starts_with(b"[{\"key\":") => Self::Consul,
            format => format,
        })
    }
}

impl From<Format> for FileFormat {
    fn from(format: Format) -> Self {
        Self::Typed(format)
    }
}

impl fmt::Display for FileFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for FileFormat {
    type Err = UnknownFormat;

    fn from_str(name: &str) -> Result<Self, UnknownFormat> {
        Self::ALL
            .into_iter()
            .find(|format| format.as_str() == name)
            .ok_or_else(|| UnknownFormat {
                name: name.to_owned(),
                known: "json, yaml, toml, env, properties, ini, reg, consul or etcd",
            })
    }
}

/// Old Macs, and some programs that convert files, end lines with a carriage return alone.
fn with_line_feeds(text: Cow<'_, str>) -> Cow<'_, str> {
    match text.contains('\r') && !text.contains('\n') {
        true => Cow::Owned(text.replace('\r', "\n")),
        false => text,
    }
}

/// Adds the cause of common mistakes, which parsers do not know: what looks like a blank or a quote is none, and other
/// languages write values differently.
fn explain(mut problem: FormatError, text: &str) -> FormatError {
    let line = problem.line.and_then(|line| text.lines().nth(line - 1));
    let (Problem::Syntax { detail, .. } | Problem::Line { detail, .. }) = &mut problem.problem
    else {
        return problem;
    };
    let line = line.unwrap_or_default();
    if line.contains(['\u{a0}', '\u{2007}', '\u{202f}', '\u{feff}']) {
        detail.push_str("; this line contains a no-break space, replace it by an ordinary one");
    } else if line.contains(['“', '”', '„', '‘', '’']) {
        detail.push_str("; this line contains typographic quotes, replace them by \" or '");
    } else if line.starts_with("```") {
        detail.push_str("; remove the lines with ```");
    } else if let Some((_, instead)) = FOREIGN_WORDS.iter().find(|(word, _)| {
        let mut words = line.split(|character: char| !character.is_alphanumeric());
        words.any(|other| other == *word)
    }) {
        detail.push_str(instead);
    }
    problem
}

/// Words of other languages that are no values here.
const FOREIGN_WORDS: [(&str, &str); 6] = [
    ("True", "; write true in lower case"),
    ("False", "; write false in lower case"),
    ("None", "; write null instead of None"),
    ("undefined", "; write null instead of undefined"),
    ("NaN", "; NaN is no value, use a number or null"),
    ("Infinity", "; Infinity is no value, use a number or null"),
];
/// How `etcdctl -w json` begins.
const ETCD_BEGIN: &[u8] = b"{\"header\":{\"cluster_id\"";
