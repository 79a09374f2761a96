//! The permissions of a caller: all entries of the settings for its user and groups.

use holdfast_model::transit;
use holdfast_proto::KeyRange;

use super::peer::Peer;
use crate::settings::AllowEntry;

/// The permissions of a caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grants {
    grants: Vec<Grant>,
    /// Allows every call.
    all: bool,
}

/// One entry of the settings.
#[derive(Clone, Debug)]
struct Grant {
    ranges: Vec<KeyRange>,
    reveal: bool,
    write: bool,
}

/// The caller at the other end of a connection. Stored as an extension of each request.
#[derive(Debug)]
pub(in crate::socket) struct AuthenticatedPeer {
    pub(in crate::socket) peer: Peer,
    pub(in crate::socket) grants: Grants,
}

impl AuthenticatedPeer {
    /// Finds the entries for the user. Blocks while the system resolves names.
    #[cfg(unix)]
    pub(in crate::socket) fn new(peer: Peer, allowed: &[AllowEntry]) -> Self {
        let applies = |allow: &&AllowEntry| match (&allow.user, &allow.group) {
            (Some(user), _) => peer.is_user(user),
            (None, Some(group)) => peer.is_in_group(group),
            (None, None) => false,
        };
        let grants = Grants::of(allowed.iter().filter(applies));
        Self { peer, grants }
    }
}

impl Grants {
    /// What these entries allow together.
    pub(crate) fn of<'a>(entries: impl IntoIterator<Item = &'a AllowEntry>) -> Self {
        let mut grants = Self::default();
        for allow in entries {
            grants.all |= allow.all;
            let prefixes = allow.prefixes.iter();
            grants.grants.push(Grant {
                ranges: prefixes.cloned().map(KeyRange::prefix).collect(),
                reveal: allow.reveal,
                write: allow.write,
            });
        }
        grants
    }

    /// Whether no entry applies to the caller.
    pub(in crate::socket) fn are_empty(&self) -> bool {
        self.grants.is_empty()
    }

    /// Whether every call is allowed.
    pub(super) fn is_all(&self) -> bool {
        self.all
    }

    /// Whether the caller may read and watch a range.
    pub(crate) fn reads(&self, range: &KeyRange) -> bool {
        self.covers(range, |_| true)
    }

    /// Whether the caller may write a range.
    pub(crate) fn writes(&self, range: &KeyRange) -> bool {
        self.covers(range, |grant| grant.write && !is_named_key(range))
    }

    /// Whether the caller may open secrets in a range.
    pub(crate) fn reveals(&self, range: &KeyRange) -> bool {
        self.covers(range, |grant| grant.reveal && !is_named_key(range))
    }

    /// Whether a single prefix of an entry that passes the filter contains the range.
    fn covers(&self, range: &KeyRange, filter: impl Fn(&Grant) -> bool) -> bool {
        let covers = |grant: &Grant| grant.ranges.iter().any(|own| range.is_within(own));
        self.all
            || self
                .grants
                .iter()
                .any(|grant| filter(grant) && covers(grant))
    }
}

/// Services neither learn nor choose the keys that encrypt their data, whatever their prefixes.
pub(super) fn is_named_key(range: &KeyRange) -> bool {
    range.is_within(&KeyRange::prefix(transit::FOLDER))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allow(user: &str, prefixes: &[&str]) -> AllowEntry {
        AllowEntry {
            user: Some(user.to_owned()),
            prefixes: prefixes.iter().map(|&prefix| prefix.to_owned()).collect(),
            ..AllowEntry::default()
        }
    }

    fn grants(allowed: &[AllowEntry]) -> Grants {
        AuthenticatedPeer::new(Peer::named(1001, "billing", &[1001, 33]), allowed).grants
    }

    fn under(prefix: &str) -> KeyRange {
        KeyRange::prefix(prefix)
    }

    #[test]
    fn caller_without_an_entry_has_no_access() {
        let grants = grants(&[allow("shop", &[""]), allow("1002", &[""])]);
        assert!(grants.are_empty());
        assert!(!grants.reads(&under("billing/")));
        assert!(!grants.is_all());
    }

    #[test]
    fn permissions_of_an_entry_apply_to_its_own_prefixes_only() {
        let group = AllowEntry {
            user: None,
            group: Some("33".to_owned()),
            write: true,
            ..allow("", &["web/"])
        };
        let secrets = AllowEntry {
            reveal: true,
            ..allow("billing", &["billing/db/"])
        };
        let grants = grants(&[group, secrets, allow("1001", &["billing/", "common/"])]);
        assert!(grants.reads(&under("billing/")) && grants.reads(&under("common/a")));
        assert!(grants.reveals(&under("billing/db/")));
        assert!(!grants.reveals(&under("billing/")) && !grants.reveals(&under("web/")));
        assert!(grants.writes(&under("web/a")));
        assert!(!grants.writes(&under("billing/db/")));
        assert!(
            !grants.reads(&under("bill")),
            "a shorter prefix contains more keys"
        );
        assert!(!grants.reads(&KeyRange::all()));
    }

    #[test]
    fn operator_entry_allows_everything() {
        let operator = AllowEntry {
            all: true,
            ..allow("1001", &[])
        };
        let grants = grants(&[operator]);
        assert!(grants.is_all() && grants.writes(&KeyRange::all()));
    }
}
