//! Which of several keys applies to a field: the node's own key, then those of its roles, then that of a rollout, then
//! the cluster-wide one.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use holdfast_proto::{LeaseId, Value};

use crate::rollout;

/// A layer of a configuration, in increasing priority.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    /// A default in the code.
    Default,
    /// A key for the whole cluster, such as `billing/timeout`.
    Cluster,
    /// A key for a role, such as `billing/timeout@role:web`.
    Role(String),
    /// A key for a node, such as `billing/timeout@node:db7`.
    Node(String),
    /// An emergency override in a file on the service's host.
    Override,
}

/// The roles and the node of a service, which select its layers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    /// The roles, in increasing priority.
    pub roles: Vec<String>,
    /// The node.
    pub node: Option<String>,
}

impl Selector {
    /// Where these keys apply: everywhere, and for each role and node that they name.
    pub fn named_by<'a>(keys: impl Iterator<Item = &'a str>) -> impl Iterator<Item = Self> {
        let layers = keys.filter_map(|key| Some(split_name(key).ok()?.1));
        let layers: BTreeSet<Layer> = layers.chain([Layer::Cluster]).collect();
        layers.into_iter().map(|layer| match layer {
            Layer::Role(role) => Self {
                roles: vec![role],
                node: None,
            },
            Layer::Node(node) => Self {
                roles: Vec::new(),
                node: Some(node),
            },
            _ => Self::default(),
        })
    }

    /// The priority of a layer; `None`: it does not apply here. `is_canary`: a rollout has selected this instance.
    pub fn rank(&self, layer: &Layer, is_canary: bool) -> Option<usize> {
        match layer {
            Layer::Default => Some(0),
            Layer::Role(name) if name == EMPTY_ROLE => Some(1),
            Layer::Cluster => Some(CLUSTER_RANK),
            Layer::Role(name) if name == IMPORT_ROLE => None,
            Layer::Role(name) if is_canary && name == rollout::ROLE => Some(3),
            Layer::Role(name) => Some(4 + self.roles.iter().position(|role| role == name)?),
            Layer::Node(name) => {
                let names = names_of(self.node.as_ref()?);
                let place = names.iter().position(|it| it.eq_ignore_ascii_case(name))?;
                let has_other_case = names[place] != *name;
                Some(ENVIRONMENT_RANK - 1 - 2 * place - usize::from(has_other_case))
            }
            Layer::Override => Some(usize::MAX),
        }
    }
}

/// The [priority](Selector::rank) of the keys for the whole cluster.
pub const CLUSTER_RANK: usize = 2;
/// The [priority](Selector::rank) of environment variables: above all keys, and below an emergency override.
pub const ENVIRONMENT_RANK: usize = usize::MAX - 1;

impl AsRef<Self> for Selector {
    fn as_ref(&self) -> &Self {
        self
    }
}

/// Splits the text of a key, or its end, into field and layer. The field is the beginning of the text.
///
/// A key belongs to a role or a node only if it ends in `@role:NAME` or `@node:NAME`. Any other `@` is a part of its name.
pub fn split_layer(name: &str) -> (&str, Layer) {
    let Some((field, whose)) = name.rsplit_once('@') else {
        return (name, Layer::Cluster);
    };
    match whose.split_once(':') {
        Some(("role", EMPTY_ROLE | IMPORT_ROLE))
            if let Some(field) = field.strip_suffix(EMPTY_PART) =>
        {
            (field, Layer::Role(EMPTY_ROLE.to_owned()))
        }
        Some(("role", role)) if is_name(role) => (field, Layer::Role(role.to_owned())),
        Some(("node", node)) if is_name(node) => (field, Layer::Node(node.to_owned())),
        _ => (name, Layer::Cluster),
    }
}

/// Whether a key belongs to a role or a node. Staged values and markers also do.
pub fn has_layer(name: &str) -> bool {
    split_layer(name).1 != Layer::Cluster
}

/// Like [`split_layer`], or returns the reason why the field is invalid, and what to write instead.
pub fn split_name(name: &str) -> Result<(&str, Layer), &'static str> {
    let (field, layer) = split_layer(name);
    if field.split('/').any(str::is_empty) {
        Err("a part of its name is empty; remove the / at its end, or the doubled one")
    } else {
        Ok((field, layer))
    }
}

/// Like [`split_name`], for a reader that makes a tree of the keys. `name` follows the reader's prefix.
pub fn split_setting(name: &str) -> Result<(&str, Layer), &'static str> {
    let (field, layer) = split_name(name)?;
    if field.split('/').count() > MAX_DEPTH {
        return Err("its name has more than 32 parts below the prefix; delete or rename the key");
    }
    Ok((field, layer))
}

/// The most parts that the name of a setting has. Each part costs a reader some stack.
pub const MAX_DEPTH: usize = 32;

/// Whether a reader of settings passes over a key as that of a lock or an election. `name` follows the reader's prefix.
///
/// Directly below the prefix, one with a value stays, because services publish their addresses under the ids of their leases.
pub fn is_lock(name: &[u8], lease: Option<LeaseId>, value: Option<&Value>) -> bool {
    let is_address = !name.contains(&b'/') && value.is_some_and(|value| !is_blank(value));
    !is_address && lease.is_some_and(|lease| lease.is_lock_key(name))
}

/// Whether a key describes the file that was imported to its folder.
pub fn describes_import(key: &[u8]) -> bool {
    has_role(key, IMPORT_ROLE) && !marks_null(key)
}

/// The role of the keys that describe an imported file. No service has it.
pub const IMPORT_ROLE: &str = "_import";

/// Whether a key stands for a field, or for all settings, that were saved or imported without content.
pub fn marks_empty(key: &[u8]) -> bool {
    has_role(key, EMPTY_ROLE) || marks_null(key) || key.ends_with(NO_SETTINGS.as_bytes())
}

/// Whether a key stands for `null` in an imported file. Nobody has checked that its field can be `null`, so a reader for which
/// it cannot be passes over the key.
pub fn marks_null(key: &[u8]) -> bool {
    key.ends_with(NULL_MARK.as_bytes())
}

/// That key. It ranks like an [`empty_mark`], but has the role of imports: released services, agents and nodes pass over that
/// role, and would take an empty mark for a `null` that must fit.
pub fn null_mark(field: &str) -> String {
    format!("{field}{NULL_MARK}")
}

/// The reverse of [`null_mark`].
pub fn field_of_null_mark(key: &str) -> Option<&str> {
    key.strip_suffix(NULL_MARK)
}

const NULL_MARK: &str = "/_@role:_import";

/// The name of the key that tells settings without fields from a prefix that was deleted. No service has its role, and schemas
/// skip its field, so no release takes it for a setting.
pub const NO_SETTINGS: &str = "_rollout@role:_none";

/// The key of a field that was saved without content. It lies within the field, so whoever deletes the field's folder also deletes it.
pub fn empty_mark(field: &str) -> String {
    format!("{field}{EMPTY_PART}@role:{EMPTY_ROLE}")
}

/// Removes those keys where a field is no longer empty, or a group above it has a value instead.
pub fn drop_outdated_marks<T>(
    fields: &mut BTreeMap<String, T>,
    describe: impl Fn(&T) -> (&Layer, Option<&Value>),
) {
    let is_mark = |it| matches!(describe(it).0, Layer::Role(name) if name == EMPTY_ROLE);
    let is_group = |it| matches!(describe(it).1, Some(Value::Json(json)) if json.trim_start().starts_with('{'));
    let is_outdated = |field: &str| {
        let folder = format!("{field}/");
        let next = fields.range(folder.clone()..).next();
        let mut above = field
            .match_indices('/')
            .filter_map(|(end, _)| fields.get(&field[..end]));
        next.is_some_and(|(next, _)| next.starts_with(&folder)) || above.any(|it| !is_group(it))
    };
    let marks = fields
        .iter()
        .filter(|(field, it)| is_mark(it) && is_outdated(field));
    for field in Vec::from_iter(marks.map(|(field, _)| field.clone())) {
        fields.remove(&field);
    }
}

/// The role of those keys. It applies everywhere, below all other keys. Released services do not have it, so they never see
/// its values: they would refuse `null`, and apply no defaults to `{}`.
pub const EMPTY_ROLE: &str = "_empty";
const EMPTY_PART: &str = "/_";

/// Our locks have empty text, and those of etcd's clients have no bytes.
fn is_blank(value: &Value) -> bool {
    match value {
        Value::Text(text) => text.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        _ => false,
    }
}

fn has_role(key: &[u8], role: &str) -> bool {
    let rest = key.strip_suffix(role.as_bytes());
    rest.is_some_and(|rest| rest.ends_with(b"@role:"))
}

/// The names that mean a host, the most exact first. The last is the one that `kvd init --start` gives to its node.
fn names_of(host: &str) -> [String; 3] {
    let short = match host.split_once('.') {
        Some((label, _)) if host.parse::<IpAddr>().is_err() => label,
        _ => host,
    };
    [host.to_owned(), short.to_owned(), short.replace('_', "-")]
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && !text.contains(['@', '/', ':'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_gets_the_values_of_its_short_name_unless_it_has_its_own() {
        let rank = |host: &str, name: &str| {
            let selector = Selector {
                roles: Vec::new(),
                node: Some(host.to_owned()),
            };
            selector.rank(&Layer::Node(name.to_owned()), false)
        };
        assert!(rank("web01", "WEB01").is_some());
        assert_eq!(rank("10.0.0.5", "10"), None);
        for host in ["WEB01", "web01.corp.example", "Web01.Corp"] {
            assert!(rank(host, "web01").is_some());
            assert!(rank(host, host) > rank(host, "web01"));
            assert_eq!(rank(host, "web01.other.example"), None);
            assert_eq!(rank(host, "web0"), None);
        }
    }

    #[test]
    fn only_a_value_directly_below_the_prefix_makes_a_lock_key_an_address() {
        let lease = LeaseId::new(0x1f);
        for blank in [Value::Text(String::new()), Value::Bytes(Vec::new().into())] {
            assert!(is_lock(b"1f", lease, Some(&blank)));
        }
        let address = Value::from("10.0.0.9");
        assert!(!is_lock(b"1f", lease, Some(&address)));
        assert!(is_lock(b"job/1f", lease, Some(&address)));
        assert!(!is_lock(b"job/1f", None, Some(&address)));
    }
}
