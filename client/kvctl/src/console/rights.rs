//! What the operator may do with one key. Writing and revealing include neither listing nor reading.

use holdfast_client::{Capability, Entry, Expected, Key, KeyRange, ProposedChange, RangeOptions};

use super::state::Console;
use crate::{command::kv::change, convert::arguments::expected, error::CommandError};

pub(super) struct KeyRights {
    pub(super) may_list: bool,
    pub(super) may_read: bool,
    may_write: bool,
    may_create: bool,
    may_propose: bool,
}

/// How the operator can give a key a new value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Save,
    Propose,
}

impl KeyRights {
    pub(super) async fn ask(console: &Console, key: &Key) -> Result<Self, CommandError> {
        let proposals = format!("{}{}", ProposedChange::PREFIX, change::folder(key));
        let (may_list, may_read, may_write, may_create, may_propose) = futures::try_join!(
            console.may(Capability::List, key),
            console.may(Capability::Read, key),
            console.may(Capability::Write, key),
            console.may(Capability::Create, key),
            console.may_below(Capability::Write, proposals.as_bytes()),
        )?;
        Ok(Self {
            may_list,
            may_read,
            may_write,
            may_create,
            may_propose: may_propose && may_read,
        })
    }

    /// As much of the key's entry as the operator may see. `None` also if that is nothing.
    pub(super) async fn current(
        &self,
        console: &Console,
        key: &Key,
    ) -> Result<Option<Entry>, CommandError> {
        if !self.may_list {
            return Ok(None);
        }
        let options = RangeOptions {
            keys_only: !self.may_read,
            ..RangeOptions::default()
        };
        let mut page = console.client.range(KeyRange::single(key), options).await?;
        Ok(page.entries.pop())
    }

    pub(super) fn way(&self, current: Option<&Entry>) -> Option<Way> {
        if self.may_write || (self.may_create && current.is_none()) {
            Some(Way::Save)
        } else {
            self.may_propose.then_some(Way::Propose)
        }
    }

    /// The condition of a write that replaces a revision. Whoever cannot list the key knows none.
    pub(super) fn expected(&self, revision: u64) -> Option<Expected> {
        (self.may_list || !self.may_write).then(|| expected(revision))
    }
}

pub(super) fn may_not_write(key: &Key) -> CommandError {
    CommandError::failed(format!(
        "your roles do not allow writing {key}; ask an administrator for a role that allows it"
    ))
}
