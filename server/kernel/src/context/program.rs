//! What a node knows about the program that has started it.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering},
};

use holdfast_core::State;
use holdfast_model::advice::without_calls;
use parking_lot::Mutex;

use crate::dir::DirError;

#[derive(Default)]
pub struct Program {
    lacks_unit: AtomicBool,
    is_embedding: AtomicBool,
    /// The arguments that the folder overrules, each with advice.
    pub overruled: OnceLock<Vec<String>>,
    /// The public key of the program's recovery secret.
    pub recovery_key: Mutex<Option<Vec<u8>>>,
    /// Why the folder lacks protection.
    pub unprotected: Mutex<Option<String>>,
    /// Held while the protection of the folder changes.
    pub protection_update: tokio::sync::Mutex<()>,
}

impl Program {
    /// The program is not the systemd unit `holdfast`, so advice must not name that.
    pub fn set_without_unit(&self) {
        self.lacks_unit.store(true, Ordering::Relaxed);
    }

    /// The program embeds the node, so advice may name calls of the library.
    pub fn set_embedding(&self) {
        self.is_embedding.store(true, Ordering::Relaxed);
        self.set_without_unit();
    }

    pub(crate) fn lacks_unit(&self) -> bool {
        self.lacks_unit.load(Ordering::Relaxed)
    }

    /// Leaves out the calls that this program cannot make.
    pub(crate) fn advise(&self, advice: &str) -> String {
        if self.is_embedding.load(Ordering::Relaxed) {
            advice.to_owned()
        } else {
            without_calls(advice)
        }
    }

    /// Stores why the folder lacks protection, if it does, and logs a new reason.
    pub fn note_unprotected(&self, why: Option<String>) {
        let before = std::mem::replace(&mut *self.unprotected.lock(), why.clone());
        if let Some(why) = why.filter(|why| Some(why) != before.as_ref()) {
            tracing::warn!("this replica: {why}");
        }
    }

    /// Like [`Program::note_unprotected`], after a change of the protection has failed.
    pub fn note_incomplete_protection(&self, error: &DirError) {
        let why = format!("{INCOMPLETE}: {}", holdfast_os::chain(error));
        self.note_unprotected(Some(why));
    }

    /// Whether the program has a recovery secret that does not open the cluster's new backups.
    pub fn has_other_recovery_key(&self, state: &State) -> bool {
        let given = self.recovery_key.lock();
        let keys = given.as_ref().zip(state.recovery());
        keys.is_some_and(|(given, kept)| kept.public_key != *given)
    }
}

const INCOMPLETE: &str =
    "the keys in its folder are not yet encrypted with the secrets of its start";
