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

    /// Describes the arguments that have no effect.
    pub fn ignored_arguments(&self, state: &State) -> Vec<String> {
        let mut ignored = self.overruled.get().cloned().unwrap_or_default();
        if let (Some(given), Some(kept)) = (&*self.recovery_key.lock(), state.recovery())
            && kept.public_key != *given
        {
            ignored.push(self.advise(OTHER_RECOVERY_KEY));
        }
        ignored
    }
}

const OTHER_RECOVERY_KEY: &str = "the cluster keeps another recovery key, so the given recovery secret does not open its \
    backups; start with the secret of that key, or without one if it has shares. If that secret is lost or has leaked, replace the \
    recovery key with `kvctl keyring init-recovery --replace --secret-file FILE` (a program calls `Embedded::replace_recovery_key`)";
