//! Keys and values under a set's prefixes at one revision, with the overrides of this node applied.
//!
//! Invariants:
//! 1. Everything in a [`Values`] is of [`Values::revision`], even across prefixes. [`Feed::mix_cached`] is the exception.
//! 2. The plaintext of a secret belongs to the version that the revision has.

mod feed;
mod mirrors;
mod templates;

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use holdfast_client::{
    Chosen, Entry, InvalidKey, MirrorView, MirroredSecret, Place, Secret, Value,
    certificates::CertificateName,
    formats::FileFormat,
    internal::{HeldKey, SavedState, origin},
};
use holdfast_model::{certificate, layer::marks_null};

pub(crate) use self::{
    feed::{Feed, NotReady},
    mirrors::{MirrorCounts, MirrorPool, secret_of},
    templates::{TemplateReader, Templates},
};

/// Values at one revision, by complete key without the `@` part of overrides.
pub(crate) struct Values {
    pub(crate) revision: u64,
    /// The revision of the latest change to one of the values.
    pub(crate) last_change: u64,
    /// Whether one of them is from a rollout that has selected this node.
    pub(crate) is_staged: bool,
    /// Whether a server has recently confirmed that the values are current.
    pub(crate) is_confirmed: bool,
    pub(crate) place: Place,
    /// The templates that are used with these values.
    pub(crate) templates: TemplateReader,
    /// The versions of an encryption certificate that only this node has.
    pub(crate) lost_keys: Vec<HeldKey>,
    prefixes: Vec<String>,
    keys: BTreeMap<String, Item>,
    /// The keys that are `null` in an imported file. Only JSON and YAML have them.
    nulls: Vec<String>,
    /// Keys that are no names, and that no file contains.
    invalid: Vec<InvalidKey>,
    pub(crate) extents: Vec<Extent>,
    /// One for each prefix, with the overrides of all nodes.
    views: Vec<Arc<MirrorView>>,
}

/// The keys of a prefix that were seen. They are still current if none is newer, and none is missing.
#[derive(Clone, Debug)]
pub(crate) struct Extent {
    pub(crate) prefix: String,
    pub(crate) revision: u64,
    pub(crate) keys: u64,
}

/// The value of a key.
pub(crate) enum Item {
    Plaintext(Arc<Entry>),
    /// A secret with its plaintext.
    Revealed(MirroredSecret),
    /// A secret without its plaintext, because the set does not use secrets or can do without this one.
    Sealed,
    /// A secret that is denied or destroyed, with the reason. Only a file that uses it fails.
    Refused(String),
}

/// Why a value is not available to a file. Contains no values.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LookupError {
    #[error("key {0:?} does not exist; create it, or specify a default")]
    Key(String),
    #[error("{0:?} is outside the set's prefixes; add its prefix to them")]
    Prefix(String),
    #[error("{0:?} is a secret; use secret(..), in a set with secrets = true")]
    IsSecret(String),
    #[error("{0:?} is not a secret; use key(..)")]
    NotSecret(String),
    #[error(
        "{0:?} is a secret, but the set has no access to secrets; add secrets = true to its settings"
    )]
    NoSecretAccess(String),
    #[error("the secret {key} is not available: {why}")]
    Refused { key: String, why: String },
}

impl Values {
    /// The value of a key, if it exists.
    pub(crate) fn item(&self, key: &str) -> Result<Option<&Item>, LookupError> {
        if !self.prefixes.iter().any(|prefix| key.starts_with(prefix)) {
            return Err(LookupError::Prefix(key.to_owned()));
        }
        Ok(self.keys.get(key))
    }

    /// The value of a key that is not a secret.
    pub(crate) fn plain(&self, key: &str) -> Result<Option<&Value>, LookupError> {
        match self.item(key)? {
            None => Ok(None),
            Some(Item::Plaintext(entry)) => Ok(entry.value.as_ref()),
            Some(_) => Err(LookupError::IsSecret(key.to_owned())),
        }
    }

    /// The plaintext of a secret.
    pub(crate) fn secret(&self, key: &str) -> Result<&Secret, LookupError> {
        match self.item(key)? {
            None => Err(LookupError::Key(key.to_owned())),
            Some(Item::Plaintext(_)) => Err(LookupError::NotSecret(key.to_owned())),
            Some(Item::Revealed(secret)) => Ok(secret.secret()),
            Some(Item::Refused(why)) => Err(LookupError::Refused {
                key: key.to_owned(),
                why: why.clone(),
            }),
            Some(Item::Sealed) => Err(LookupError::NoSecretAccess(key.to_owned())),
        }
    }

    /// The key from which this node has a secret, which may be an override, and the revision that wrote it.
    pub(crate) fn secret_version(&self, key: &str) -> Option<(String, u64)> {
        let Some(Item::Revealed(secret)) = self.keys.get(key) else {
            return None;
        };
        let entry = secret.entry();
        Some((entry.key.as_str()?.to_owned(), entry.modified.get()))
    }

    /// The keys with a prefix, which is removed from their names.
    pub(crate) fn under<'a>(
        &'a self,
        prefix: &'a str,
    ) -> Result<impl Iterator<Item = (&'a str, &'a Item)>, LookupError> {
        if !self.prefixes.iter().any(|own| prefix.starts_with(own)) {
            return Err(LookupError::Prefix(prefix.to_owned()));
        }
        let from = self.keys.range(prefix.to_owned()..);
        let within = from.take_while(move |(key, _)| key.starts_with(prefix));
        Ok(within.map(move |(key, item)| (&key[prefix.len()..], item)))
    }

    /// The imported `null`s with a prefix, which is removed from their names.
    pub(crate) fn nulls_under(&self, prefix: &str) -> Vec<String> {
        let names = self.nulls.iter().filter_map(|key| key.strip_prefix(prefix));
        names.map(str::to_owned).collect()
    }

    /// A key with a prefix that is no name. Files with all keys of the prefix would lack it.
    pub(crate) fn invalid_under(&self, prefix: &str) -> Option<&InvalidKey> {
        let mut invalid = self.invalid.iter();
        invalid.find(|invalid| invalid.key.as_bytes().starts_with(prefix.as_bytes()))
    }

    /// The dialect or the registry root of the file that was imported to a prefix, or to a folder above it.
    pub(crate) fn origin(&self, prefix: &str, format: FileFormat) -> Option<String> {
        origin::folders(prefix).find_map(|(above, below)| {
            let key = origin::key(above, format)?;
            let entry = self.views.iter().find_map(|view| view.get(&key))?;
            Some(origin::below(entry.value.as_ref()?.as_str()?, below))
        })
    }

    /// Number of keys.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// The prefix of the files that name none.
    pub(crate) fn first_prefix(&self) -> &str {
        self.prefixes.first().map_or("", String::as_str)
    }

    /// The first prefix without keys.
    pub(crate) fn empty_prefix(&self) -> Option<&str> {
        let is_empty = |prefix: &&String| {
            self.under(prefix)
                .is_ok_and(|mut keys| keys.next().is_none())
        };
        self.prefixes.iter().find(is_empty).map(String::as_str)
    }

    /// The state to keep as that of a revision.
    pub(crate) fn to_state(&self, revision: u64) -> SavedState {
        let secrets = self.keys.values().filter_map(|item| match item {
            Item::Revealed(secret) => Some(secret),
            _ => None,
        });
        SavedState::new(revision, &self.views, secrets)
    }

    /// The earliest revision that is known to have these values.
    pub(crate) fn since(&self) -> u64 {
        let changed = self.views.iter().map(|view| view.changed()).max();
        changed.unwrap_or(0).min(self.revision)
    }

    /// Whether the values are known to be those of a revision.
    pub(crate) fn are_of(&self, revision: u64) -> bool {
        revision <= self.revision && self.views.iter().all(|view| view.changed() <= revision)
    }

    /// Whether a key still has a value that was written in these revisions.
    pub(crate) fn has_change_of(&self, revisions: RangeInclusive<u64>) -> bool {
        let mut entries = self.views.iter().flat_map(|view| view.iter());
        entries.any(|entry| revisions.contains(&entry.modified.get()))
    }

    /// Whether they include the service CA with its revocations, or further keys that decrypt.
    pub(crate) fn has_trust_or_decryption_keys(&self) -> bool {
        let range = holdfast_proto::KeyRange::prefix(CertificateName::PREFIX);
        let entries = self.views.iter().flat_map(|view| view.range(&range));
        entries
            .filter_map(|entry| certificate::of_part(&entry.key))
            .any(|(name, version)| name == certificate::service_ca() || !version.is_empty())
    }

    fn new(place: Place, revision: u64, is_confirmed: bool) -> Self {
        Self {
            revision,
            last_change: 0,
            is_staged: false,
            is_confirmed,
            place,
            templates: TemplateReader::default(),
            lost_keys: Vec::new(),
            prefixes: Vec::new(),
            keys: BTreeMap::new(),
            nulls: Vec::new(),
            invalid: Vec::new(),
            extents: Vec::new(),
            views: Vec::new(),
        }
    }

    /// Adds the values of a prefix; `open` provides the plaintext of secrets.
    fn add<E>(
        &mut self,
        prefix: &str,
        view: Arc<MirrorView>,
        mut open: impl FnMut(&Entry) -> Result<Item, E>,
    ) -> Result<(), E> {
        // The prefix may be a whole key, but overrides belong to a name.
        let folder = &prefix[..prefix.rfind('/').map_or(0, |slash| slash + 1)];
        let (chosen, invalid) = self.place.choose_with_nulls(folder, &view);
        self.invalid.extend(invalid);
        self.prefixes.push(prefix.to_owned());
        self.extents.push(Extent {
            prefix: prefix.to_owned(),
            revision: view.revision(),
            keys: view.len() as u64,
        });
        self.views.push(view);
        for (name, Chosen { entry, .. }) in chosen {
            // Programs never receive the keys that encrypt their data.
            if entry
                .key
                .as_bytes()
                .starts_with(holdfast_model::transit::FOLDER.as_bytes())
            {
                continue;
            }
            self.last_change = self.last_change.max(entry.modified.get());
            self.is_staged |= holdfast_model::rollout::unstaged(entry.key.as_bytes()).is_some();
            if marks_null(entry.key.as_bytes()) {
                self.nulls.push(format!("{folder}{name}"));
                continue;
            }
            let item = if entry.is_secret() {
                open(&entry)?
            } else {
                Item::Plaintext(entry)
            };
            self.keys.insert(format!("{folder}{name}"), item);
        }
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests;
