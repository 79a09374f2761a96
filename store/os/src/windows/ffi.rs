//! The calls of Windows for which no maintained crate has a safe wrapper: security descriptors, jobs, private keys, the exact
//! content of the registry, console input and the event log.
//!
//! Each function makes one call, or a few that belong together, and decides nothing. For all of them, text is passed with a
//! final NUL, buffers with their true lengths, and no pointer is kept beyond the call. Security descriptors and identifiers are
//! bytes that `descriptor` and `sid` have built, so they are well-formed.

#![allow(unsafe_code, reason = "these are calls of C functions")]

mod keys;
mod process;
mod registry;
mod security;

use std::{
    ffi::{OsStr, c_void},
    io,
    os::windows::{
        ffi::OsStrExt as _,
        io::{FromRawHandle as _, OwnedHandle},
    },
};

use windows_sys::{
    Win32::Foundation::{HANDLE, INVALID_HANDLE_VALUE},
    core::BOOL,
};

pub(crate) use self::{
    keys::{PrivateKey, commit},
    process::{
        count_processes, kill_job, milliseconds_since_boot, read_console, report_event, send_break,
        set_kill_on_close, start_in_job,
    },
    registry::{
        delete_key, flush_key, key_security, open_key, set_key_security, set_value, subkey, value,
    },
    security::{
        account, create_file, create_folder, current_user, file_security, is_member,
        set_file_security,
    },
};

/// A buffer that is aligned for every structure of Windows.
struct Buffer(Vec<u64>);

impl Buffer {
    fn of(bytes: &[u8]) -> Self {
        let word = |chunk: &[u8]| {
            chunk
                .iter()
                .rev()
                .fold(0, |all, byte| (all << 8) | u64::from(*byte))
        };
        Self(bytes.chunks(8).map(word).collect())
    }

    /// `call` gets the buffer and its size. If that is too small, it fails and changes the size to the one that it needs.
    fn fill(mut call: impl FnMut(*mut c_void, &mut u32) -> io::Result<()>) -> io::Result<Self> {
        let mut size = 1024_u32;
        loop {
            let (offered, mut words) = (size, vec![0; size.div_ceil(8) as usize]);
            match call(words.as_mut_ptr().cast(), &mut size) {
                Err(_) if size > offered => {}
                called => return called.map(|()| Self(words)),
            }
        }
    }

    /// For calls that only read.
    fn pointer(&self) -> *mut c_void {
        self.0.as_ptr().cast_mut().cast()
    }

    fn bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|word| word.to_le_bytes()).collect()
    }
}

/// # Safety
///
/// The handle is the result of the last call, and nothing else closes it.
unsafe fn owned(handle: HANDLE) -> io::Result<OwnedHandle> {
    check((!handle.is_null() && handle != INVALID_HANDLE_VALUE).into())?;
    // SAFETY: The caller has promised it.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

fn wide(text: impl AsRef<OsStr>) -> io::Result<Vec<u16>> {
    let units: Vec<u16> = text.as_ref().encode_wide().collect();
    if units.contains(&0) {
        Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "the text contains a NUL",
        ))
    } else {
        Ok([&units[..], &[0]].concat())
    }
}

fn check(has_succeeded: BOOL) -> io::Result<()> {
    match has_succeeded {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

fn status(code: u32) -> io::Result<()> {
    result(code.cast_signed())
}

fn result(code: i32) -> io::Result<()> {
    match code {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}
