//! The wall clock of a machine, by libfaketime. Timers are not affected.

use std::{
    fs,
    path::PathBuf,
    time::{SystemTime, UNIX_EPOCH},
};

#[derive(Clone, Copy, Debug)]
pub(super) enum WrongClock {
    /// Ten seconds after the beginning of 1970.
    Unset,
    /// As if the hardware clock had local time.
    TwoHoursAhead,
    /// After the end of every certificate.
    DecadesAhead,
}

impl WrongClock {
    pub(super) const ALL: [Self; 3] = [Self::Unset, Self::TwoHoursAhead, Self::DecadesAhead];
}

/// A file with the difference to the right time. Without that file, the clock is right.
pub(super) struct Clock(pub(super) PathBuf);

impl Clock {
    /// For processes that start later.
    pub(super) fn set(&self, wrong: WrongClock) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let difference = match wrong {
            WrongClock::Unset => format!("-{}", now.as_secs() - 10),
            WrongClock::TwoHoursAhead => "+2h".to_owned(),
            WrongClock::DecadesAhead => "+40y".to_owned(),
        };
        fs::write(&self.0, difference).unwrap();
    }

    /// A running process follows within two seconds.
    pub(super) fn correct(&self) {
        fs::remove_file(&self.0).unwrap();
    }

    /// The variables that give a process this clock.
    pub(super) fn environment(&self) -> Vec<(&'static str, String)> {
        if !self.0.exists() {
            return Vec::new();
        }
        vec![
            ("LD_PRELOAD", library().display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", self.0.display().to_string()),
            ("FAKETIME_CACHE_DURATION", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
            ("NO_FAKE_STAT", "1".to_owned()),
        ]
    }
}

/// Removes the shared memory that libfaketime leaves behind when its process is killed.
pub(super) fn clean_up_after(process: u32) {
    for name in ["faketime_shm", "sem.faketime_sem"] {
        drop(fs::remove_file(format!("/dev/shm/{name}_{process}")));
    }
}

/// Where Debian and its derivatives install it.
fn library() -> PathBuf {
    let folders = fs::read_dir("/usr/lib").unwrap().flatten();
    let mut libraries = folders.map(|folder| folder.path().join("faketime/libfaketimeMT.so.1"));
    let library = libraries.find(|library| library.exists());
    library.expect("libfaketime is installed")
}
