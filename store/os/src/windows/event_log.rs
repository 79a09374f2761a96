//! The log `Application` of Windows.

use std::io;

use windows_registry::LOCAL_MACHINE;
use windows_sys::Win32::System::EventLog::{
    EVENTLOG_ERROR_TYPE, EVENTLOG_INFORMATION_TYPE, EVENTLOG_WARNING_TYPE,
};

use super::{ffi, registry::from_registry};

/// The name under which a program logs.
#[derive(Clone, Copy)]
pub struct Source(pub &'static str);

/// How serious an event is. The number is its id.
#[derive(Clone, Copy)]
#[expect(missing_docs, reason = "the names are those of Windows")]
pub enum Level {
    Error = 1,
    Warning = 2,
    Information = 3,
}

impl Source {
    /// Tells the viewer how to show its events.
    pub fn register(self) -> io::Result<()> {
        let register = |key: windows_registry::Key| {
            key.set_expand_string("EventMessageFile", MESSAGES)?;
            key.set_u32("TypesSupported", 7)
        };
        LOCAL_MACHINE
            .create(self.key())
            .and_then(register)
            .map_err(from_registry)
    }

    /// Whether that was done.
    pub fn is_registered(self) -> bool {
        LOCAL_MACHINE.open(self.key()).is_ok()
    }

    /// Adds an event. A long text is cut.
    pub fn report(self, level: Level, text: &str) -> io::Result<()> {
        let kind = match level {
            Level::Error => EVENTLOG_ERROR_TYPE,
            Level::Warning => EVENTLOG_WARNING_TYPE,
            Level::Information => EVENTLOG_INFORMATION_TYPE,
        };
        let text = text[..text.floor_char_boundary(MAX_TEXT_BYTES)].replace('\0', " ");
        ffi::report_event(self.0, kind, level as u32, &text)
    }

    fn key(self) -> String {
        format!(
            r"SYSTEM\CurrentControlSet\Services\EventLog\Application\{}",
            self.0
        )
    }
}

/// A part of Windows whose messages 1 to 1,000 consist of the text of the event.
const MESSAGES: &str = r"%SystemRoot%\System32\EventCreate.exe";
const MAX_TEXT_BYTES: usize = 30_000;
