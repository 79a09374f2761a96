//! The names of an override's fields in the order of its text. The maps of serde_json and toml keep this order only
//! if the program turns on their feature `preserve_order`.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use toml::de::DeTable;

use super::OverrideFormat;

/// The names of all values, with their parts joined with `/`. The text must have passed `fields::parse`, which limits
/// its depth.
pub(super) fn list(format: OverrideFormat, text: &str) -> Vec<String> {
    let names = match format {
        OverrideFormat::Toml => DeTable::parse(text).ok().map(|top| of_toml(top.get_ref())),
        OverrideFormat::Json => of_json(text),
    };
    names.unwrap_or_default()
}

fn of_toml(table: &DeTable<'_>) -> Vec<String> {
    let mut fields = Vec::from_iter(table);
    fields.sort_by_key(|(name, _)| name.span().start);
    fields
        .iter()
        .flat_map(|(name, value)| join(name.get_ref(), value.get_ref().as_table().map(of_toml)))
        .collect()
}

/// `None`: the text is not an object.
fn of_json(text: &str) -> Option<Vec<String>> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
    let mut fields = Vec::from_iter(fields);
    // Each value is a slice of the text.
    fields.sort_by_key(|(_, value)| value.get().as_ptr());
    let names = fields
        .iter()
        .flat_map(|(name, value)| join(name, of_json(value.get())));
    Some(names.collect())
}

fn join(name: &str, below: Option<Vec<String>>) -> Vec<String> {
    match below {
        Some(below) => below.iter().map(|rest| format!("{name}/{rest}")).collect(),
        None => vec![name.to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_the_order_of_the_text() {
        let toml = "z = [{ c = 1 }]\n[empty]\n[a]\ny = 2020-01-02\nx = 1\n";
        let json = r#"{"z": [{"c": 1}], "empty": {}, "a": {"y": null, "x": 1}}"#;
        assert_eq!(list(OverrideFormat::Toml, toml), ["z", "a/y", "a/x"]);
        assert_eq!(list(OverrideFormat::Json, json), ["z", "a/y", "a/x"]);
    }
}
