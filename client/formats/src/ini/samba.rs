//! `smb.conf`.
//!
//! Quotes, `;` and `#` are part of a value. Several blanks are one, and a backslash at the end continues a line. Letter
//! case and blanks in names have no meaning, and the last line of a setting counts.

use std::collections::HashMap;

use super::scan::{Reading, Scan, UNCLOSED_SECTION};

pub(super) fn scan(text: &str, scan: &mut Scan) {
    let mut lines = text.lines().zip(1..);
    // The first spelling of each section.
    let mut sections = HashMap::new();
    while let Some((line, number)) = lines.next().filter(|_| !scan.is_full()) {
        let line = line.trim_ascii_start();
        if line.is_empty() || line.starts_with(['#', ';']) {
            continue;
        }
        let mut statement = String::new();
        append(line, &mut statement);
        while let Some(continued) = statement.trim_ascii_end().strip_suffix('\\') {
            statement.truncate(continued.len());
            match lines.next() {
                Some((line, _)) => append(line, &mut statement),
                None if statement.ends_with('\\') => {
                    return scan.refuse(number, "the file ends in a continued line");
                }
                None => break,
            }
        }
        if let Some(name) = statement.strip_prefix('[') {
            match name.split_once(']') {
                Some((name, _)) => {
                    let first = sections.entry(name.to_lowercase());
                    scan.begin_section(first.or_insert_with(|| name.to_owned()), number);
                }
                None => scan.refuse(number, UNCLOSED_SECTION),
            }
            continue;
        }
        match statement.split_once('=') {
            Some(("", _)) => scan.refuse(number, "a line needs a name"),
            Some((name, value)) => {
                let value = Reading::Unquoted(value.trim_ascii().to_owned());
                scan.add(name.trim_ascii_end(), value, number);
            }
            None => scan.ignore(number),
        }
    }
}

/// Of several blanks, only the first one stays.
fn append(line: &str, statement: &mut String) {
    let is_blank = |character: char| character.is_ascii_whitespace() || character == '\u{b}';
    let mut follows_blank = statement.ends_with(is_blank);
    for character in line.chars() {
        if !(follows_blank && is_blank(character)) {
            statement.push(character);
        }
        follows_blank = is_blank(character);
    }
}

/// The setting that a name changes.
pub(super) fn setting(name: &str) -> String {
    let name = name.replace([' ', '\t'], "").to_lowercase();
    let names = SYNONYMS.iter().find(|names| names.contains(&name.as_str()));
    names.map_or(name, |names| names[0].to_owned())
}

pub(super) fn is_global(section: &str) -> bool {
    matches!(section.trim().to_lowercase().as_str(), "global" | "globals")
}

/// Names of one setting, from smb.conf(5). Some are inverted.
const SYNONYMS: [&[&str]; 27] = [
    &["autoservices", "preload"],
    &["disablespoolss", "enablespoolss"],
    &["defaultservice", "default"],
    &["rootdirectory", "rootdir", "root"],
    &["ldappasswdsync", "ldappasswordsync"],
    &["readonly", "writeable", "writable", "writeok"],
    &["browseable", "browsable"],
    &["guestok", "public"],
    &["guestonly", "onlyguest"],
    &["createmask", "createmode"],
    &["directorymask", "directorymode"],
    &["printable", "printok"],
    &["printername", "printer"],
    &["printcapname", "printcap"],
    &["path", "directory"],
    &["hostsallow", "allowhosts"],
    &["hostsdeny", "denyhosts"],
    &["forcegroup", "group"],
    &["preexec", "exec"],
    &["vfsobjects", "vfsobject"],
    &["casesensitive", "casesignames"],
    &["loglevel", "debuglevel"],
    &["timestamplogs", "debugtimestamp"],
    &["lockdirectory", "lockdir"],
    &["preferredmaster", "preferedmaster"],
    &["servermaxprotocol", "maxprotocol", "protocol"],
    &["serverminprotocol", "minprotocol"],
];
