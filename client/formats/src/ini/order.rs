//! The order of the lines of an export. The store keeps none, so an import names the lines whose meaning depends on it.

use std::collections::{BTreeSet, HashMap};

use super::{
    mysql, php, samba,
    scan::{Scan, Statement},
};
use crate::{Dialect, name};

/// The place of a line in an export. Lines with the same place are ordered by key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place<'a> {
    section_rank: u8,
    pub(super) section: Option<&'a str>,
    name_rank: u8,
}

impl<'a> Place<'a> {
    /// Defaults come first and included files last, as they usually do.
    pub(super) fn of(section: Option<&'a str>, name: &str, dialect: Option<Dialect>) -> Self {
        let section_rank = match (section, dialect) {
            (None, Some(Dialect::Mysql)) => 3,
            (None, _) => 0,
            (Some(section), Some(Dialect::Php)) if php::is_conditional(section) => 3,
            (Some(section), _)
                if samba::is_global(section) || matches!(section, "PHP" | "DEFAULT") =>
            {
                1
            }
            (Some(_), _) => 2,
        };
        let name_rank = match dialect {
            Some(Dialect::Samba) if name.eq_ignore_ascii_case("copy") => 0,
            Some(Dialect::Samba | Dialect::Php) if name.eq_ignore_ascii_case("include") => 2,
            _ => 1,
        };
        Self {
            section_rank,
            section,
            name_rank,
        }
    }
}

/// The indexes of the statements that may have another effect in an export.
pub(super) fn sensitive(scan: &Scan) -> BTreeSet<usize> {
    let Some(dialect @ (Dialect::Php | Dialect::Mysql | Dialect::Samba)) = scan.dialect else {
        return BTreeSet::new();
    };
    let statements = &scan.statements;
    let place = |statement: &Statement| {
        let place = Place::of(scan.section_name(statement), &statement.name, scan.dialect);
        (place, name::encode(&statement.name))
    };
    let places: Vec<_> = statements.iter().map(place).collect();
    let mut sensitive = BTreeSet::new();
    // php.ini has sections only for its readers.
    let is_flat = scan.sections.iter().any(|section| section.name == "PHP");
    let mut earlier = HashMap::<String, Vec<usize>>::new();
    for (index, statement) in statements.iter().enumerate() {
        let setting = match dialect {
            Dialect::Mysql => mysql::setting(&statement.name),
            Dialect::Php if is_flat => statement.name.clone(),
            _ => break,
        };
        let earlier = earlier.entry(setting).or_default();
        for &other in earlier.iter().rev().take(MAX_COMPARED) {
            let groups = scan
                .section_name(statement)
                .zip(scan.section_name(&statements[other]));
            let compete = dialect == Dialect::Php
                || groups.is_some_and(|(one, other)| mysql::are_read_together(one, other));
            let differ = statement.name != statements[other].name
                || statement.reading != statements[other].reading;
            if compete && differ && places[other] > places[index] {
                sensitive.extend([other, index]);
            }
        }
        earlier.push(index);
    }
    sensitive.extend(moved(scan, &places));
    if dialect == Dialect::Php {
        sensitive.extend(mixed_arrays(scan));
    }
    sensitive
}

/// PHP numbers `a[]` by the lines above it, and `a` replaces them.
fn mixed_arrays(scan: &Scan) -> Vec<usize> {
    let mut arrays = HashMap::<_, Vec<usize>>::new();
    for (index, statement) in scan.statements.iter().enumerate() {
        let base = statement.name.split('[').next().unwrap_or_default();
        arrays
            .entry((statement.section, base))
            .or_default()
            .push(index);
    }
    let is_mixed = |indexes: &Vec<usize>| {
        let names = || indexes.iter().map(|index| &scan.statements[*index].name);
        let first = &scan.statements[indexes[0]].name;
        names().any(|name| name != first)
            && names().any(|name| name.ends_with("[]") || !name.contains('['))
    };
    arrays.into_values().filter(is_mixed).flatten().collect()
}

/// Included files and defaults that an export moves past other lines.
fn moved(scan: &Scan, places: &[(Place<'_>, String)]) -> Vec<usize> {
    let is_samba = scan.dialect == Some(Dialect::Samba);
    let is_include =
        |index: usize| places[index].0.name_rank == 2 || mysql::is_directive(&places[index].1);
    let moved = (0..places.len()).filter(|&index| {
        let (place, statement) = (places[index].0, &scan.statements[index]);
        let previous = index.checked_sub(1).map(|previous| places[previous].0);
        let next = places.get(index + 1);
        if is_include(index) {
            let is_related =
                |other: &Place<'_>| place.section.is_none() || other.section == place.section;
            return next.is_some_and(|next| is_related(&next.0) && *next < places[index]);
        }
        if place.name_rank == 0 {
            // The share that is copied must be above.
            let source = Place::of(Some(statement.reading.text()), "", scan.dialect);
            return source > place
                || previous.is_some_and(|previous| previous.section == place.section);
        }
        // Only the shares below take their defaults from [global]; only PHP's conditions apply to everything below.
        let moves_up = previous.is_some_and(|previous| previous.section_rank > place.section_rank);
        moves_up
            && (is_samba
                || (scan.dialect == Some(Dialect::Php)
                    && previous.is_some_and(|previous| previous.section_rank == 3)))
    });
    let mut moved: Vec<_> = moved.collect();
    // The rest of such a section moves with its first line.
    let sections: BTreeSet<_> = moved
        .iter()
        .filter(|index| places[**index].0.name_rank == 1)
        .filter_map(|index| scan.statements[*index].section)
        .collect();
    let is_moved = |index: &usize| {
        scan.statements[*index]
            .section
            .is_some_and(|section| sections.contains(&section))
    };
    moved.extend((0..places.len()).filter(is_moved));
    moved
}

/// No real file sets one name in more groups.
const MAX_COMPARED: usize = 16;
