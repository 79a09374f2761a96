//! Writes a whole `<configuration>`, or one section as a file for `configSource`.

use std::collections::BTreeMap;

use holdfast_proto::Value;

use super::{CONNECTION_STRING, PROVIDER_NAME, Section};
use crate::{RenderError, name, plain};

/// The attributes of each entry, by its name.
type Entries<'a> = BTreeMap<String, Vec<(&'static str, &'a str, &'a Value)>>;

pub(crate) fn write(entries: &[(String, Value)], prefix: &str) -> Result<String, RenderError> {
    let only = Section::of_prefix(prefix);
    let mut sections: [Entries<'_>; 2] = Default::default();
    for (key, value) in entries {
        let mut names = name::split(key)?;
        let section = only.or_else(|| Section::named(&names.remove(0)));
        let (section, name, attribute) = match (section, &names[..]) {
            (Some(section @ Section::AppSettings), [_, ..]) => (section, names.join(":"), "value"),
            (Some(section), [name, last]) if last == CONNECTION_STRING => {
                (section, name.clone(), CONNECTION_STRING)
            }
            (Some(section), [name, last]) if last == PROVIDER_NAME => {
                (section, name.clone(), PROVIDER_NAME)
            }
            _ => return Err(RenderError::unreadable(key, OTHER_KEY)),
        };
        let attributes = sections[section as usize].entry(name).or_default();
        attributes.push((attribute, key, value));
    }
    let mut out = String::from("<?xml version=\"1.0\" encoding=\"utf-8\"?>\n");
    if let Some(section) = only {
        write_section(section, &sections[section as usize], "", &mut out)?;
        return Ok(out);
    }
    out.push_str("<configuration>\n");
    for (section, entries) in Section::ALL.into_iter().zip(&sections) {
        write_section(section, entries, "  ", &mut out)?;
    }
    Ok(out + "</configuration>\n")
}

fn write_section(
    section: Section,
    entries: &Entries<'_>,
    indentation: &str,
    out: &mut String,
) -> Result<(), RenderError> {
    out.push_str(&format!("{indentation}<{}>\n", section.name()));
    for (name, attributes) in entries {
        let (first, key, _) = attributes[0];
        if first == PROVIDER_NAME && attributes.len() == 1 {
            let why = "this connection has no connectionString, or it is a secret, which only kvagent writes";
            return Err(RenderError::unreadable(key, why));
        }
        let name = attribute(section.name_attribute(), name, key)?;
        // Adding a connection fails if machine.config has one of the same name.
        if section == Section::ConnectionStrings
            && name.to_lowercase().contains("\"localsqlserver\"")
        {
            out.push_str(&format!("{indentation}  <remove{name} />\n"));
        }
        out.push_str(&format!("{indentation}  <add{name}"));
        for (name, key, value) in attributes {
            out.push_str(&attribute(name, &plain::marked_text(value), key)?);
        }
        out.push_str(" />\n");
    }
    out.push_str(&format!("{indentation}</{}>\n", section.name()));
    Ok(())
}

fn attribute(name: &str, text: &str, key: &str) -> Result<String, RenderError> {
    let mut out = format!(" {name}=\"");
    for character in text.chars() {
        match character {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\t' | '\n' | '\r' => out.push_str(&format!("&#{};", u32::from(character))),
            '\0'..='\u{1f}' | '\u{fffe}' | '\u{ffff}' => {
                return Err(RenderError::unreadable(
                    key,
                    "XML cannot contain control characters; remove them",
                ));
            }
            _ => out.push(character),
        }
    }
    Ok(out + "\"")
}

const OTHER_KEY: &str = "a file for .NET contains only the keys appSettings/NAME, connectionStrings/NAME/connectionString and \
     connectionStrings/NAME/providerName; move this key, or use a longer prefix";
