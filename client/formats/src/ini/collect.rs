//! Converts the statements of a file into parameters.

use std::collections::{HashMap, HashSet};

use holdfast_proto::Value;

use super::{
    order, samba,
    scan::{Reading, Scan, Statement},
};
use crate::{Dialect, WarningReason, document, findings::Findings};

pub(super) fn collect(mut scan: Scan, found: &mut Findings) {
    if !found.extend(std::mem::take(&mut scan.found)) {
        return;
    }
    let sections = empty_sections(&scan);
    for (statement, reason) in remove_replaced(&mut scan) {
        found.warn(&scan.key(&statement), Some(statement.line), reason);
    }
    for index in order::sensitive(&scan) {
        let statement = &scan.statements[index];
        found.warn(
            &scan.key(statement),
            Some(statement.line),
            WarningReason::Order,
        );
    }
    let dialect = scan.dialect;
    for (key, line, mut readings) in group(scan) {
        // A list cannot say that an item has no value.
        if readings.len() > 1 && readings.contains(&Reading::Missing) {
            readings.drain(..readings.len() - 1);
            found.warn(&key, Some(line), WarningReason::Ignored);
        }
        let value = match <[Reading; 1]>::try_from(readings) {
            Ok([reading]) => reading.into_value(dialect),
            Err(readings) => Value::List(
                readings
                    .iter()
                    .map(|reading| reading.text().to_owned())
                    .collect(),
            ),
        };
        found.parameter(key, value, Some(line));
    }
    let taken: HashSet<&str> = found
        .content
        .document
        .entries
        .iter()
        .map(|entry| entry.key.as_str())
        .collect();
    let (clashing, free): (Vec<_>, Vec<_>) = sections
        .into_iter()
        .partition(|(key, _)| taken.contains(key.as_str()));
    for (_, line) in clashing {
        found.warn("", Some(line), WarningReason::LeftOut);
    }
    for (key, line) in free {
        found.parameter(key, document::empty_table(), Some(line));
    }
}

/// The keys in the order of the file, with their first line and all their values.
fn group(mut scan: Scan) -> Vec<(String, usize, Vec<Reading>)> {
    let mut groups: Vec<(String, usize, Vec<Reading>)> = Vec::new();
    let mut indexes = HashMap::new();
    for statement in std::mem::take(&mut scan.statements) {
        let index = *indexes
            .entry(scan.key(&statement))
            .or_insert_with_key(|key| {
                groups.push((key.clone(), statement.line, Vec::with_capacity(1)));
                groups.len() - 1
            });
        groups[index].2.push(statement.reading);
    }
    groups
}

/// Sections without names, with their lines.
fn empty_sections(scan: &Scan) -> Vec<(String, usize)> {
    let used = scan
        .statements
        .iter()
        .filter_map(|statement| statement.section);
    let mut seen: HashSet<&str> = used
        .map(|index| scan.sections[index].key.as_str())
        .collect();
    let empty = scan
        .sections
        .iter()
        .filter(|section| seen.insert(&section.key));
    empty
        .map(|section| (section.key.clone(), section.line))
        .collect()
}

/// Takes out the lines of Samba that a later one replaces. Also returns PHP's lines in a section that begins again, which
/// stay: `php.ini` keeps them, but `parse_ini_file` does not.
fn remove_replaced(scan: &mut Scan) -> Vec<(Statement, WarningReason)> {
    let mut replaced = Vec::new();
    let mut seen = HashSet::new();
    let last: HashMap<&str, usize> = scan
        .sections
        .iter()
        .enumerate()
        .map(|(index, section)| (section.name.as_str(), index))
        .collect();
    let mut kept = Vec::with_capacity(scan.statements.len());
    for statement in std::mem::take(&mut scan.statements).into_iter().rev() {
        let section = statement
            .section
            .map(|index| scan.sections[index].name.as_str());
        let begins_again = section.map(|name| last[name]) != statement.section;
        match scan.dialect {
            Some(Dialect::Samba) => {
                let share = section.filter(|name| !samba::is_global(name));
                // A share that begins again forgets its options for modules.
                let is_forgotten = begins_again && share.is_some() && statement.name.contains(':');
                let setting = samba::setting(&statement.name);
                if is_forgotten || (setting != "include" && !seen.insert((share, setting))) {
                    replaced.push((statement, WarningReason::Ignored));
                    continue;
                }
            }
            Some(Dialect::Php) if begins_again => {
                let reading = Reading::Missing;
                let name = statement.name.clone();
                replaced.push((
                    Statement {
                        name,
                        reading,
                        ..statement
                    },
                    WarningReason::Order,
                ));
            }
            _ => {}
        }
        kept.push(statement);
    }
    kept.reverse();
    replaced.reverse();
    scan.statements = kept;
    replaced
}
