//! Jobs, the console, the event log and the time since the start.

use std::{
    io,
    os::windows::io::{AsRawHandle as _, OwnedHandle, RawHandle},
    ptr::{null, null_mut},
};

use windows_sys::Win32::System::{
    Console, Diagnostics::ToolHelp, EventLog, JobObjects as jobs, SystemInformation, Threading,
};

use super::{check, owned, wide};

/// A job with a suspended process in it, which then begins to run. So none of its children starts outside the job.
pub(crate) fn start_in_job(process: RawHandle, id: u32) -> io::Result<OwnedHandle> {
    let mut thread = ToolHelp::THREADENTRY32 {
        dwSize: size_of::<ToolHelp::THREADENTRY32>() as u32,
        ..Default::default()
    };
    // SAFETY: The caller has the process open, so its id is not reused. All other handles are new.
    unsafe {
        let job = owned(jobs::CreateJobObjectW(null(), null()))?;
        set_kill_on_close(&job, true)?;
        check(jobs::AssignProcessToJobObject(job.as_raw_handle(), process))?;
        let threads = owned(ToolHelp::CreateToolhelp32Snapshot(
            ToolHelp::TH32CS_SNAPTHREAD,
            0,
        ))?;
        check(ToolHelp::Thread32First(
            threads.as_raw_handle(),
            &mut thread,
        ))?;
        while thread.th32OwnerProcessID != id {
            check(ToolHelp::Thread32Next(threads.as_raw_handle(), &mut thread))?;
        }
        let thread = owned(Threading::OpenThread(
            Threading::THREAD_SUSPEND_RESUME,
            0,
            thread.th32ThreadID,
        ))?;
        check((Threading::ResumeThread(thread.as_raw_handle()) != u32::MAX).into())?;
        Ok(job)
    }
}

pub(crate) fn set_kill_on_close(job: &OwnedHandle, kills: bool) -> io::Result<()> {
    let mut limits = jobs::JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
    if kills {
        limits.BasicLimitInformation.LimitFlags = jobs::JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE;
    }
    let (class, size) = (
        jobs::JobObjectExtendedLimitInformation,
        size_of_val(&limits) as u32,
    );
    // SAFETY: The job is open, and the class is that of the structure.
    check(unsafe {
        jobs::SetInformationJobObject(job.as_raw_handle(), class, (&raw const limits).cast(), size)
    })
}

pub(crate) fn count_processes(job: &OwnedHandle) -> io::Result<u32> {
    let mut counts = jobs::JOBOBJECT_BASIC_ACCOUNTING_INFORMATION::default();
    let (class, size) = (
        jobs::JobObjectBasicAccountingInformation,
        size_of_val(&counts) as u32,
    );
    // SAFETY: The job is open, and the class is that of the structure.
    check(unsafe {
        jobs::QueryInformationJobObject(
            job.as_raw_handle(),
            class,
            (&raw mut counts).cast(),
            size,
            null_mut(),
        )
    })?;
    Ok(counts.ActiveProcesses)
}

pub(crate) fn kill_job(job: &OwnedHandle, code: u32) -> io::Result<()> {
    // SAFETY: The job is open.
    check(unsafe { jobs::TerminateJobObject(job.as_raw_handle(), code) })
}

/// Fails without a console.
pub(crate) fn send_break(group: u32) -> io::Result<()> {
    // SAFETY: It takes only numbers.
    check(unsafe { Console::GenerateConsoleCtrlEvent(Console::CTRL_BREAK_EVENT, group) })
}

/// One UTF-16 unit from the console, without the buffer of the standard library. `None` at the end.
pub(crate) fn read_console() -> io::Result<Option<u16>> {
    let (mut unit, mut count) = (0, 0);
    // SAFETY: The buffer has room for the one unit.
    check(unsafe {
        Console::ReadConsoleW(
            io::stdin().as_raw_handle(),
            (&raw mut unit).cast(),
            1,
            &mut count,
            null(),
        )
    })?;
    Ok((count > 0).then_some(unit))
}

pub(crate) fn report_event(source: &str, kind: u16, id: u32, text: &str) -> io::Result<()> {
    let (source, text) = (wide(source)?, wide(text)?);
    // SAFETY: The list has the one text, and the handle is closed after its last use.
    unsafe {
        let log = EventLog::RegisterEventSourceW(null(), source.as_ptr());
        check((!log.is_null()).into())?;
        let reported = check(EventLog::ReportEventW(
            log,
            kind,
            0,
            id,
            null_mut(),
            1,
            0,
            &text.as_ptr(),
            null(),
        ));
        EventLog::DeregisterEventSource(log);
        reported
    }
}

pub(crate) fn milliseconds_since_boot() -> u64 {
    // SAFETY: It takes nothing.
    unsafe { SystemInformation::GetTickCount64() }
}
