//! The job behind a [`ProcessGroup`](crate::ProcessGroup) or a [`WrappedCommand`](crate::WrappedCommand).

use std::{io, os::windows::io::OwnedHandle};

use tokio::process::{Child, Command};
use windows_sys::Win32::System::Threading::{CREATE_NEW_PROCESS_GROUP, CREATE_SUSPENDED};

use super::{Signal, ffi};
use crate::Start as _;

/// Dropping it kills its processes, unless they were released. So does the end of this process.
#[derive(Debug)]
pub(crate) struct Group {
    job: OwnedHandle,
    id: u32,
}

impl Group {
    pub(crate) fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        let flags = CREATE_NEW_PROCESS_GROUP | CREATE_SUSPENDED;
        let leader = command.creation_flags(flags).kill_on_drop(true).start()?;
        let (process, id) =
            (leader.raw_handle().zip(leader.id())).expect("nobody has waited for it");
        let job = ffi::start_in_job(process, id)?;
        Ok((leader, Self { job, id }))
    }

    /// Sends Ctrl-Break. Without a console there is no way to ask, so the processes are killed.
    pub(crate) fn terminate(&self) {
        if self.has_processes() && ffi::send_break(self.id).is_err() {
            self.kill(Signal::TERM);
        }
    }

    /// The exit code is that of a shell for this signal.
    pub(super) fn kill(&self, signal: Signal) {
        // Fails only without the right, which the creator has.
        let _ = ffi::kill_job(&self.job, 128 + signal.as_raw().cast_unsigned());
    }

    pub(crate) fn release(&mut self) {
        // As above.
        let _ = ffi::set_kill_on_close(&self.job, false);
    }

    pub(super) fn has_processes(&self) -> bool {
        ffi::count_processes(&self.job).is_ok_and(|count| count > 0)
    }
}
