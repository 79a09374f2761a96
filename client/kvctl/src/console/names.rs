//! A page takes names as people type them, and as the store matches them.
//!
//! Blanks around a typed name are no part of it. A node is matched as services match their overrides, and a person as the
//! sign-in names her. A name that matches nothing is never taken without a word.

use holdfast_client::{Client, Key};
use holdfast_model::layer::{Layer, marks_empty, split_layer};

use crate::{
    command::config::explain::reader::{is_on_node, reports},
    output::Output,
};

/// An identity as someone has typed it: in any case, with or without `client/` and `sso.`, or as an email address.
#[derive(Clone)]
pub(super) struct TypedIdentity {
    /// `client` or `node`, if it was typed.
    kind: Option<String>,
    name: String,
    /// An email address is a whole name, also in a search.
    is_address: bool,
}

impl TypedIdentity {
    pub(super) fn new(text: &str) -> Self {
        let text = text.trim().to_lowercase();
        let (kind, name) = match text.split_once('/') {
            Some((kind, name)) => (Some(kind.to_owned()), name),
            None => (None, text.as_str()),
        };
        Self {
            kind,
            name: spelled(name),
            is_address: name
                .split_once('@')
                .is_some_and(|(person, domain)| !person.is_empty() && domain.contains('.')),
        }
    }

    /// Whether it means this identity. No name means all of them.
    pub(super) fn is(&self, identity: &str) -> bool {
        let identity = Self::new(identity);
        let is_name = match identity.name.strip_prefix(SIGNED_IN) {
            Some(person) => is_person(person, self.name.trim_prefix(SIGNED_IN)),
            None => identity.name == self.name,
        };
        self.has_kind_of(&identity) && (self.name.is_empty() || is_name)
    }

    /// Whether it is any part of this identity's name, for a search.
    pub(super) fn is_part_of(&self, identity: &str) -> bool {
        if self.is_address {
            return self.is(identity);
        }
        let identity = Self::new(identity);
        self.has_kind_of(&identity) && identity.name.contains(&self.name)
    }

    /// Whether it is an email address, and a text names the identity with that address.
    pub(super) fn is_named_in(&self, text: &str) -> bool {
        let mut words = text.split([' ', ':', ',', ';']);
        self.is_address && words.any(|word| self.is(word))
    }

    fn has_kind_of(&self, identity: &Self) -> bool {
        self.kind.is_none() || self.kind == identity.kind
    }
}

/// A typed key without the blanks around it, and around the name of its node or role.
pub(super) fn trimmed_key(typed: &str) -> String {
    let typed = typed.trim();
    match split_layer(typed) {
        (setting, Layer::Node(name)) => format!("{}@node:{}", setting.trim_end(), name.trim()),
        (setting, Layer::Role(name)) if !marks_empty(typed.as_bytes()) => {
            format!("{}@role:{}", setting.trim_end(), name.trim())
        }
        _ => typed.to_owned(),
    }
}

/// Warns if the key is an override for a node or a role that no reader of its setting reports.
pub(super) async fn warn_unless_reported(output: &Output, client: &Client, key: &Key) {
    let (setting, layer) = split_layer(key.as_str().unwrap_or_default());
    let (kind, name) = match &layer {
        Layer::Node(name) => ("node", name),
        Layer::Role(name) => ("role", name),
        _ => return,
    };
    let Ok(setting) = Key::try_from(setting) else {
        return;
    };
    let readers = reports(client, &setting).await;
    let (mut known, mut applies) = (Vec::new(), false);
    for reader in &readers {
        if kind == "node" {
            applies |= is_on_node(reader, name);
            known.extend(reader.report.node.as_deref());
        } else {
            applies |= reader.report.roles.contains(name);
            known.extend(reader.report.roles.iter().map(String::as_str));
        }
    }
    if applies {
        return;
    }
    known.sort_unstable();
    known.dedup();
    known.truncate(MAX_LISTED);
    let others = match known.join(", ").as_str() {
        "" => String::new(),
        known => format!(". They report {known}"),
    };
    output.warn(format_args!(
        "no service that you can see reports the {kind} {name:?} for {setting}, so this override may apply nowhere{others}"
    ));
}

/// With the characters that the name of an identity can have.
fn spelled(name: &str) -> String {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    name.replace(|it| !is_allowed(it), "_")
}

/// The sign-in may have added the domain of an address to what is `typed`, or a suffix that makes the name unique.
fn is_person(person: &str, typed: &str) -> bool {
    let Some(rest) = person.strip_prefix(typed) else {
        return false;
    };
    let is_domain = |text: &str| text.contains('.') && !text.contains('_');
    let is_suffix = |text: &str| text.len() == 8 && text.bytes().all(|it| it.is_ascii_hexdigit());
    rest.is_empty()
        || rest.strip_prefix('_').is_some_and(is_domain)
        || rest.strip_prefix('-').is_some_and(is_suffix)
}

const SIGNED_IN: &str = "sso.";
const MAX_LISTED: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_identity_means_only_its_own_spellings() {
        let identities = [
            "client/alice",
            "client/malice",
            "client/sso.alice",
            "client/sso.ann_example.com",
            "client/sso.ann_lee_example.com",
            "client/sso.o_neil-0a1b2c3d",
            "client/root@db7",
            "node/alice",
        ];
        let cases: [(&str, &[usize]); 9] = [
            (" Alice ", &[0, 2, 7]),
            ("client/ALICE", &[0, 2]),
            ("sso.alice", &[2]),
            ("Ann@Example.com", &[3]),
            ("ann", &[3]),
            ("O'Neil", &[5]),
            ("root@db7", &[6]),
            ("ali", &[]),
            ("", &[0, 1, 2, 3, 4, 5, 6, 7]),
        ];
        for (text, expected) in cases {
            let typed = TypedIdentity::new(text);
            let found = (0..identities.len()).filter(|index| typed.is(identities[*index]));
            assert_eq!(Vec::from_iter(found), expected, "{text}");
            for index in expected {
                assert!(typed.is_part_of(identities[*index]), "{text}");
            }
        }
    }

    #[test]
    fn an_address_is_searched_as_a_whole() {
        let ann = TypedIdentity::new("ann@example.com");
        assert!(!ann.is_part_of("client/sso.joann_example.com"));
        assert!(ann.is_named_in("client/sso.ann_example.com: +helpdesk"));
        assert!(!ann.is_named_in("client/sso.joann_example.com: +helpdesk"));
    }

    #[test]
    fn only_the_blanks_around_names_are_dropped() {
        for (typed, key) in [
            (" shop/a b\u{a0}", "shop/a b"),
            ("shop/a @node: web1 ", "shop/a@node:web1"),
            ("shop/a@role:batch\t", "shop/a@role:batch"),
            ("shop/a@web1", "shop/a@web1"),
        ] {
            assert_eq!(trimmed_key(typed), key);
        }
    }
}
