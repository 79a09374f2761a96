//! Environment variables as a layer above the keys. Their values stay in this process.

use std::{
    collections::{BTreeMap, btree_map},
    ffi::OsString,
};

use holdfast_model::{
    layer::split_setting,
    setting::{Origin, Variable},
};
use holdfast_proto::name::encode_if_needed;

use super::{ConfigError, FieldError, deserialize::Node};

/// Selects the variables that begin with a prefix, and finds their fields.
pub(super) fn select(
    prefix: &str,
    all: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Vec<Variable>, ConfigError> {
    let prefix = match prefix {
        "" => return Err(unusable("*", NO_PREFIX)),
        _ if prefix.ends_with('_') => prefix.to_owned(),
        _ => format!("{prefix}_"),
    };
    // A later value of one variable replaces the earlier one, as in a shell.
    let all = BTreeMap::from_iter(all);
    let mut by_field = BTreeMap::<String, Variable>::new();
    for (name, text) in all {
        if !name.as_encoded_bytes().starts_with(prefix.as_bytes()) {
            continue;
        }
        let variable = parse(&prefix, name, text)?;
        match by_field.entry(variable.field.clone()) {
            btree_map::Entry::Vacant(entry) => drop(entry.insert(variable)),
            btree_map::Entry::Occupied(other) => return Err(clash(&variable, other.get())),
        }
    }
    for (field, variable) in &by_field {
        let mut groups = field.match_indices('/').map(|(end, _)| &field[..end]);
        if let Some(above) = groups.find_map(|group| by_field.get(group)) {
            return Err(clash(variable, above));
        }
    }
    Ok(by_field.into_values().collect())
}

/// The name of a variable that sets a node or a part of it.
pub(super) fn variable_in(node: &Node) -> Option<&str> {
    match &node.origin {
        Origin::Environment(name) => Some(name),
        _ => node.content.parts().iter().find_map(variable_in),
    }
}

/// Names the variable of a field that the type has refused, because no key can repair that field.
pub(super) fn name_variable(error: ConfigError, settings: &Node) -> ConfigError {
    let ConfigError::Field(error) = error else {
        return error;
    };
    let error = match refused_node(&error, settings) {
        Some(node) if let Origin::Environment(name) = &node.origin => {
            error.with_remark(&format!("the environment variable {name} sets it"))
        }
        Some(node) if let Some(name) = variable_in(node) => error.with_remark(&format!(
            "the environment variable {name} sets a part of it"
        )),
        _ => error,
    };
    error.into()
}

/// `None` also for an error about all settings, which any variable would seem to have caused.
fn refused_node<'a>(error: &FieldError, settings: &'a Node) -> Option<&'a Node> {
    error.path().next()?;
    error.path().try_fold(settings, |node, name| {
        node.content.parts().iter().find(|part| part.name == name)
    })
}

fn parse(prefix: &str, name: OsString, text: OsString) -> Result<Variable, ConfigError> {
    let (Some(name), Ok(text)) = (name.to_str(), text.into_string()) else {
        return Err(unusable(&name.to_string_lossy(), NOT_TEXT));
    };
    let names = name[prefix.len()..].to_lowercase();
    let parts: Vec<_> = names.split("__").map(encode_if_needed).collect();
    let field = parts.join("/");
    if names.split("__").any(str::is_empty) || split_setting(&field).is_err() {
        return Err(unusable(name, NO_FIELD));
    }
    let name = name.to_owned();
    Ok(Variable { name, field, text })
}

fn clash(variable: &Variable, other: &Variable) -> ConfigError {
    let why = format!("{} sets the same field; remove one of them", other.name);
    unusable(&variable.name, &why)
}

fn unusable(variable: &str, why: &str) -> ConfigError {
    ConfigError::Environment {
        variable: variable.to_owned(),
        why: why.to_owned(),
    }
}

const NO_PREFIX: &str =
    "without a prefix, every variable would be a setting; give `env` the name of your product";
const NOT_TEXT: &str = "it is not UTF-8; correct or remove it";
const NO_FIELD: &str = "its name has an empty part, or too many parts; correct or remove it";
