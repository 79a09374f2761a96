//! What a node knows about the program that has started it.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering},
};

use holdfast_core::State;
use holdfast_model::advice::without_calls;
use parking_lot::Mutex;

#[derive(Default)]
pub struct Program {
    lacks_unit: AtomicBool,
    is_embedding: AtomicBool,
    /// The arguments that the folder overrules, each with advice.
    pub overruled: OnceLock<Vec<String>>,
    /// The public key of the program's recovery secret.
    pub recovery_key: Mutex<Option<Vec<u8>>>,
    /// Why the folder of an embedded or listed replica lacks protection.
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

    /// Whether the program has a recovery secret that does not open the cluster's new backups.
    pub fn has_other_recovery_key(&self, state: &State) -> bool {
        let given = self.recovery_key.lock();
        let keys = given.as_ref().zip(state.recovery());
        keys.is_some_and(|(given, kept)| kept.public_key != *given)
    }
}
