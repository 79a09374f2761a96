//! What a node knows about the program that has started it.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering},
};

use holdfast_core::State;
use parking_lot::Mutex;

#[derive(Default)]
pub struct Program {
    lacks_unit: AtomicBool,
    /// The arguments that the folder overrules, each with advice.
    pub overruled: OnceLock<Vec<String>>,
    /// The public key of the program's recovery secret.
    pub recovery_key: Mutex<Option<Vec<u8>>>,
}

impl Program {
    /// The program is not the systemd unit `holdfast`, so advice must not name that.
    pub fn set_without_unit(&self) {
        self.lacks_unit.store(true, Ordering::Relaxed);
    }

    pub(crate) fn lacks_unit(&self) -> bool {
        self.lacks_unit.load(Ordering::Relaxed)
    }

    /// Describes the arguments that have no effect.
    pub fn ignored_arguments(&self, state: &State) -> Vec<String> {
        let mut ignored = self.overruled.get().cloned().unwrap_or_default();
        if let (Some(given), Some(kept)) = (&*self.recovery_key.lock(), state.recovery())
            && kept.public_key != *given
        {
            ignored.push(OTHER_RECOVERY_KEY.to_owned());
        }
        ignored
    }
}

const OTHER_RECOVERY_KEY: &str = "the cluster keeps another recovery key, so the given recovery secret does not open its \
    backups; start with the secret of that key, or without one if it has shares. To change to the given secret, replace the \
    recovery key (a program calls `Embedded::replace_recovery_key`, and for `kvd` you get new shares from `kvctl keyring \
    init-recovery --replace`)";
