//! Reads the two sections as `ConfigurationManager` does: names ignore letter case, and `<remove>` and `<clear>` apply to
//! the entries above them.

use std::{borrow::Cow, collections::HashMap};

use quick_xml::{
    Reader,
    events::{BytesStart, Event},
};

use super::{CONNECTION_STRING, PROVIDER_NAME, Section};
use crate::{
    FileFormat, FormatError, Problem, WarningReason, env, findings::Findings, limits, lines::Lines,
    name,
};

pub(crate) fn read(text: &str, prefix: &str, found: &mut Findings) {
    let mut sections = Sections {
        only: Section::of_prefix(prefix),
        entries: Default::default(),
        found: found.first_pass(),
    };
    let read = sections.read(text);
    sections.found.check(read);
    if !found.extend(sections.found) {
        return;
    }
    let mut entries: Vec<_> = sections
        .entries
        .into_iter()
        .flat_map(HashMap::into_values)
        .collect();
    entries.sort_by_key(|entry| entry.position);
    for Entry { line, values, .. } in entries {
        for (key, text) in values {
            found.parameter(key, env::parse_unquoted(&text), Some(line));
        }
    }
}

struct Sections {
    /// The section for which the prefix stands.
    only: Option<Section>,
    /// For each section, by name in lower case.
    entries: [HashMap<String, Entry>; 2],
    found: Findings,
}

struct Entry {
    position: usize,
    line: usize,
    values: Vec<(String, String)>,
}

/// What the children of an element are.
#[derive(Clone, Copy)]
enum Context {
    Sections,
    Entries(Section),
    LeftOut,
}

struct Element<'a> {
    name: &'a str,
    attributes: Vec<(&'a str, String)>,
    position: usize,
    line: usize,
}

impl Sections {
    fn read(&mut self, text: &str) -> Result<(), FormatError> {
        let lines = Lines::of(text);
        let mut reader = Reader::from_str(text);
        let mut open: Vec<Context> = Vec::new();
        let mut has_root = false;
        while !self.found.is_full() {
            let position = usize::try_from(reader.buffer_position()).unwrap_or(usize::MAX);
            let line = lines.at(position);
            // The messages of the parser may quote a value.
            let event = reader.read_event().map_err(|_| refused(line, INVALID))?;
            let (start, has_children) = match &event {
                Event::Start(start) => (start, true),
                Event::Empty(start) => (start, false),
                Event::End(_) => {
                    open.pop();
                    continue;
                }
                Event::DocType(_) => {
                    return Err(refused(
                        line,
                        "XML with <!DOCTYPE> is not read, because it can include other files; remove it",
                    ));
                }
                Event::Text(text) if open.is_empty() && !text.trim_ascii().is_empty() => {
                    return Err(refused(line, "this is not XML; name the file's format"));
                }
                Event::Eof if open.is_empty() => return Ok(()),
                Event::Eof => {
                    return Err(refused(line, "the XML ends before its elements are closed"));
                }
                _ => continue,
            };
            self.found.spend(1, 0, Some(line));
            let context = match open.last().copied() {
                Some(Context::LeftOut) => Context::LeftOut,
                None if std::mem::replace(&mut has_root, true) => {
                    return Err(refused(line, INVALID));
                }
                parent => self.element(parent, &Element::new(start, position, line)?)?,
            };
            open.extend(has_children.then_some(context));
            if open.len() > limits::DEPTH {
                let (limit, what) = (limits::DEPTH, "nested elements");
                return Err(FormatError::at(line, Problem::Limit { limit, what }));
            }
        }
        Ok(())
    }

    fn element(
        &mut self,
        parent: Option<Context>,
        element: &Element<'_>,
    ) -> Result<Context, FormatError> {
        let section = Section::named(element.name)
            .filter(|section| self.only.is_none_or(|only| only == *section));
        Ok(match (parent, element.name, section) {
            (Some(Context::Entries(section)), _, _) => {
                self.entry(section, element);
                Context::LeftOut
            }
            (_, _, Some(_)) if element.attribute("configProtectionProvider").is_some() => {
                self.leave_out(
                    &format!("<{}>, which is encrypted", element.name),
                    element.line,
                );
                Context::LeftOut
            }
            (_, _, Some(section)) => {
                self.leave_out_attributes(element, &["xmlns"]);
                Context::Entries(section)
            }
            (None, "configuration", _) => Context::Sections,
            (None, _, _) => {
                let why = match self.only {
                    Some(only) => format!("the prefix stands for <{}>, which this XML lacks", only.name()),
                    None => "of XML, only <configuration>, <appSettings> and <connectionStrings> are read".to_owned(),
                };
                return Err(refused(element.line, why));
            }
            (_, "location", _) if matches!(element.attribute("path"), None | Some("" | ".")) => {
                Context::Sections
            }
            (_, name, _) => {
                self.leave_out(&format!("<{}>", name::encode(name)), element.line);
                Context::LeftOut
            }
        })
    }

    fn entry(&mut self, section: Section, element: &Element<'_>) {
        let line = element.line;
        let name = element.attribute(section.name_attribute());
        let entries = &mut self.entries[section as usize];
        match (element.name, name) {
            ("add", Some(name)) => return self.add(section, name, element),
            ("clear", _) => *entries = HashMap::new(),
            ("remove", Some(name)) => drop(entries.remove(&name.to_lowercase())),
            _ => {
                let why = format!(
                    "an entry is <clear>, or <add> or <remove> with {}",
                    section.name_attribute()
                );
                return self.found.add(refused(line, why));
            }
        }
        // They also remove what the application inherits, which an export does not.
        self.leave_out(&format!("<{}>", element.name), line);
    }

    fn add(&mut self, section: Section, name: &str, element: &Element<'_>) {
        let above = match self.only {
            Some(_) => String::new(),
            None => format!("{}/", section.name()),
        };
        let text = |attribute| element.attribute(attribute).map(str::to_owned);
        let values = match section {
            Section::AppSettings => {
                self.leave_out_attributes(element, &["key", "value"]);
                vec![(
                    above + &name::join(name.split(':')),
                    text("value").unwrap_or_default(),
                )]
            }
            Section::ConnectionStrings if text(CONNECTION_STRING).is_none() => {
                return self.found.add(refused(
                    element.line,
                    "a connection needs a connectionString",
                ));
            }
            Section::ConnectionStrings => {
                self.leave_out_attributes(element, &["name", CONNECTION_STRING, PROVIDER_NAME]);
                let key = |attribute| format!("{above}{}/{attribute}", name::encode(name));
                let attributes = [CONNECTION_STRING, PROVIDER_NAME].into_iter();
                attributes
                    .filter_map(|attribute| Some((key(attribute), text(attribute)?)))
                    .collect()
            }
        };
        let (position, line) = (element.position, element.line);
        let entry = Entry {
            position,
            line,
            values,
        };
        if let Some(Entry {
            line: first,
            mut values,
            ..
        }) = self.entries[section as usize].insert(name.to_lowercase(), entry)
        {
            let key = values.swap_remove(0).0;
            match section {
                Section::AppSettings => self.found.warn(&key, Some(first), WarningReason::Ignored),
                Section::ConnectionStrings => self
                    .found
                    .add(FormatError::at(line, Problem::Duplicate { name: key })),
            }
        }
    }

    fn leave_out_attributes(&mut self, element: &Element<'_>, known: &[&str]) {
        for (name, _) in element
            .attributes
            .iter()
            .filter(|(name, _)| !known.contains(name))
        {
            let what = match *name {
                "file" | "configSource" => format!(
                    "the {name} of <{}>, which needs an import of its own",
                    element.name
                ),
                name => format!("{} of <{}>", name::encode(name), element.name),
            };
            self.leave_out(&what, element.line);
        }
    }

    fn leave_out(&mut self, what: &str, line: usize) {
        self.found.spend(1, what.len(), Some(line));
        self.found.warn(what, Some(line), WarningReason::LeftOut);
    }
}

impl<'a> Element<'a> {
    fn new(start: &'a BytesStart<'_>, position: usize, line: usize) -> Result<Self, FormatError> {
        let mut attributes = Vec::new();
        for attribute in start.attributes() {
            let attribute = attribute.ok().filter(|_| attributes.len() < MAX_ATTRIBUTES);
            let attribute = attribute.filter(|attribute| !attribute.value.contains('<'));
            let attribute = attribute.ok_or_else(|| refused(line, INVALID))?;
            // Unlike other readers of XML, .NET keeps line breaks and tabs.
            let value = quick_xml::escape::unescape(&attribute.value).map(Cow::into_owned);
            attributes.push((attribute.key.0, value.map_err(|_| refused(line, INVALID))?));
        }
        Ok(Self {
            name: start.name().0,
            attributes,
            position,
            line,
        })
    }

    fn attribute(&self, name: &str) -> Option<&str> {
        let found = self.attributes.iter().find(|(other, _)| *other == name);
        found.map(|(_, value)| &**value)
    }
}

fn refused(line: usize, detail: impl Into<String>) -> FormatError {
    FormatError::line(Some(line), FileFormat::Dotnet, detail)
}

const INVALID: &str =
    "this is not valid XML; check its tags and quotes, and write & as &amp; and < as &lt;";
/// Far more than the elements that are read can have.
const MAX_ATTRIBUTES: usize = 100;
