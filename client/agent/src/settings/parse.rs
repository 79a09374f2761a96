//! Finds all unknown fields and wrong types of a file, where serde stops at the first.

use serde::Deserialize as _;
use toml::{
    Spanned,
    de::{DeTable, DeValue, Deserializer, Error},
};

use super::Settings;

/// Returns the settings without the tables that have errors, and those errors. Fails if the text is not TOML.
pub(super) fn parse(text: &str) -> Result<(Settings, Vec<String>), Error> {
    let (mut valid, mut errors) = (DeTable::new(), Vec::new());
    for (key, mut value) in DeTable::parse(text)?.into_inner() {
        let mut is_valid = |value| {
            let found = errors_of(DeTable::from_iter([(key.clone(), value)]));
            let is_valid = found.is_empty();
            errors.extend(found);
            is_valid
        };
        if let DeValue::Array(items) = value.get_mut()
            && items.first().is_some_and(|item| item.get_ref().is_table())
        {
            let alone = |item: &Spanned<_>| {
                Spanned::new(
                    item.span(),
                    DeValue::Array([item.clone()].into_iter().collect()),
                )
            };
            *items = items
                .iter()
                .filter(|item| is_valid(alone(item)))
                .cloned()
                .collect();
            if items.is_empty() {
                continue;
            }
        } else if !is_valid(value.clone()) {
            continue;
        }
        valid.insert(key, value);
    }
    let described = errors.into_iter().map(|mut error| {
        error.set_input(Some(text));
        error.to_string().trim_end().to_owned()
    });
    Ok((deserialize(valid)?, described.collect()))
}

/// Removes each wrong field to find the next one.
fn errors_of(mut table: DeTable<'_>) -> Vec<Error> {
    let mut errors = Vec::new();
    while let Err(error) = deserialize(table.clone()) {
        let is_removed = error
            .span()
            .is_some_and(|span| remove(&mut table, span.start));
        // Otherwise it lacks a field, which may be one that was removed here.
        if is_removed || errors.is_empty() {
            errors.push(error);
        }
        if !is_removed {
            break;
        }
    }
    errors
}

/// Removes the field whose name or plain value begins at this offset.
fn remove(table: &mut DeTable<'_>, at: usize) -> bool {
    let found = table.iter().find(|(key, value)| {
        let is_plain = !value.get_ref().is_table() && !value.get_ref().is_array();
        key.span().start == at || (is_plain && value.span().start == at)
    });
    match found.map(|(key, _)| key.clone()) {
        Some(key) => table.remove(&key).is_some(),
        None => table.iter_mut().any(|(_, value)| remove_below(value, at)),
    }
}

fn remove_below(value: &mut Spanned<DeValue<'_>>, at: usize) -> bool {
    match value.get_mut() {
        DeValue::Table(table) => remove(table, at),
        DeValue::Array(items) => items.iter_mut().any(|item| remove_below(item, at)),
        _ => false,
    }
}

fn deserialize(table: DeTable<'_>) -> Result<Settings, Error> {
    Settings::deserialize(Deserializer::from(Spanned::new(0..0, table)))
}
