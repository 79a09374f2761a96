//! A note that outlasts a process, but neither its time nor a restart of the machine.

use std::{io, time::Duration};

use windows_registry::LOCAL_MACHINE;

use super::{ffi::milliseconds_since_boot, registry::from_registry};

/// A value in a volatile registry key, which only administrators can write.
pub struct Marker<'a> {
    /// Below `HKEY_LOCAL_MACHINE`. Its parent must exist, or it becomes volatile, too.
    pub key: &'a str,
    /// The name of the value.
    pub name: &'a str,
}

impl Marker<'_> {
    /// Sets it for this time.
    pub fn set(&self, time: Duration) -> io::Result<()> {
        let end = milliseconds_since_boot() + time.as_millis() as u64;
        let key = LOCAL_MACHINE
            .options()
            .write()
            .create()
            .volatile()
            .open(self.key);
        key.and_then(|it| it.set_u64(self.name, end))
            .map_err(from_registry)
    }

    /// Whether it was set, and its time is not over.
    pub fn is_set(&self) -> bool {
        let end = LOCAL_MACHINE
            .open(self.key)
            .and_then(|it| it.get_u64(self.name));
        end.is_ok_and(|end| milliseconds_since_boot() < end)
    }
}
