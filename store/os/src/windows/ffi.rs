//! The calls of Windows for which no maintained crate has a safe wrapper: security descriptors, jobs, private keys, the exact
//! content of the registry, console input and the event log.
//!
//! Each function makes one call, or a few that belong together, and decides nothing. For all of them, text is passed with a
//! final NUL, buffers with their true lengths, and no pointer is kept beyond the call. Security descriptors and identifiers are
//! bytes that `descriptor` and `sid` have built, so they are well-formed.

#![allow(unsafe_code, reason = "these are calls of C functions")]

use std::{
    ffi::{OsStr, c_void},
    fs::File,
    io,
    os::windows::{
        ffi::OsStrExt as _,
        io::{AsRawHandle as _, FromRawHandle as _, OwnedHandle, RawHandle},
    },
    path::{Component, Path, Prefix},
    ptr::{null, null_mut},
};

use schannel::{RawPointer as _, cert_context::CertContext, cert_store::CertStore};
use windows_registry::Key;
use windows_sys::{
    Win32::{
        Foundation::{
            ERROR_MORE_DATA, ERROR_NO_MORE_ITEMS, GENERIC_WRITE, HANDLE, INVALID_HANDLE_VALUE,
        },
        Security::{self, Cryptography as crypt, DACL_SECURITY_INFORMATION as DACL},
        Storage::FileSystem as fs,
        System::{
            Console, Diagnostics::ToolHelp, EventLog, JobObjects as jobs, Registry,
            SystemInformation, Threading,
        },
    },
    core::BOOL,
};

/// A buffer that is aligned for every structure of Windows.
struct Buffer(Vec<u64>);

/// An open private key of the machine.
pub(super) enum PrivateKey {
    /// In a provider of the older CryptoAPI, with the property of the certificate that names it.
    Legacy(usize, KeyProperty),
    Cng(crypt::NCRYPT_KEY_HANDLE),
}

/// A `CRYPT_KEY_PROV_INFO`, followed by the texts that it points to.
pub(super) struct KeyProperty(Buffer);

pub(crate) fn create_file(path: &Path, descriptor: Option<&[u8]>) -> io::Result<File> {
    let (path, descriptor) = (wide_path(path)?, descriptor.map(Buffer::of));
    let rights = GENERIC_WRITE | fs::READ_CONTROL | fs::WRITE_DAC;
    let sharing = fs::FILE_SHARE_READ | fs::FILE_SHARE_WRITE | fs::FILE_SHARE_DELETE;
    let (attributes, flags) = (attributes(&descriptor), fs::FILE_FLAG_OPEN_REPARSE_POINT);
    // SAFETY: The attributes point into `descriptor`, which lives. The handle is new.
    unsafe {
        let (path, how) = (path.as_ptr(), fs::CREATE_NEW);
        owned(fs::CreateFileW(
            path,
            rights,
            sharing,
            &attributes,
            how,
            flags,
            null_mut(),
        ))
        .map(File::from)
    }
}

pub(crate) fn create_folder(path: &Path, descriptor: Option<&[u8]>) -> io::Result<()> {
    let (path, descriptor) = (wide_path(path)?, descriptor.map(Buffer::of));
    // SAFETY: The attributes point into `descriptor`, which lives.
    check(unsafe { fs::CreateDirectoryW(path.as_ptr(), &attributes(&descriptor)) })
}

pub(super) fn file_security(file: &File) -> io::Result<Vec<u8>> {
    let wanted = Security::OWNER_SECURITY_INFORMATION | DACL;
    // SAFETY: The handle is open.
    let read = Buffer::fill(|into, size| {
        check(unsafe {
            Security::GetKernelObjectSecurity(file.as_raw_handle(), wanted, into, *size, size)
        })
    });
    Ok(read?.bytes())
}

pub(crate) fn set_file_security(file: &File, descriptor: &[u8]) -> io::Result<()> {
    let descriptor = Buffer::of(descriptor);
    // SAFETY: The handle is open.
    check(unsafe {
        Security::SetKernelObjectSecurity(file.as_raw_handle(), DACL, descriptor.pointer())
    })
}

pub(super) fn account(name: &str) -> io::Result<Vec<u8>> {
    let (name, mut domain, mut kind) = (wide(name)?, [0; 256], 0);
    let mut length = domain.len() as u32;
    // SAFETY: See the module.
    let found = Buffer::fill(|into, size| {
        check(unsafe {
            Security::LookupAccountNameW(
                null(),
                name.as_ptr(),
                into,
                size,
                domain.as_mut_ptr(),
                &mut length,
                &mut kind,
            )
        })
    })?;
    // The name of the machine is that of a domain, and not of an account.
    match kind {
        Security::SidTypeDomain => Err(io::ErrorKind::NotFound.into()),
        _ => Ok(found.bytes()),
    }
}

pub(super) fn current_user() -> io::Result<Vec<u8>> {
    let mut token = null_mut();
    // SAFETY: The handle is new. The call writes a `TOKEN_USER`, whose identifier lies in the same buffer.
    unsafe {
        check(Threading::OpenProcessToken(
            Threading::GetCurrentProcess(),
            Security::TOKEN_QUERY,
            &mut token,
        ))?;
        let token = owned(token)?;
        let found = Buffer::fill(|into, size| {
            check(Security::GetTokenInformation(
                token.as_raw_handle(),
                Security::TokenUser,
                into,
                *size,
                size,
            ))
        })?;
        let sid = (*found.pointer().cast::<Security::TOKEN_USER>()).User.Sid;
        Ok(found.bytes().split_off(sid.addr() - found.pointer().addr()))
    }
}

pub(super) fn is_member(group: &[u8]) -> bool {
    let (group, mut is_member) = (Buffer::of(group), 0);
    // SAFETY: No token stands for that of this thread.
    let is_known =
        unsafe { Security::CheckTokenMembership(null_mut(), group.pointer(), &mut is_member) };
    is_known != 0 && is_member != 0
}

/// Opens a key in the 64-bit view. If it is a link, that is not followed.
pub(super) fn open_key(parent: &Key, path: &str, rights: u32) -> io::Result<Key> {
    let (path, mut key) = (wide(path)?, null_mut());
    let (options, rights) = (
        Registry::REG_OPTION_OPEN_LINK,
        rights | Registry::KEY_WOW64_64KEY,
    );
    // SAFETY: The parent is open, and the handle is new.
    unsafe {
        status(Registry::RegOpenKeyExW(
            parent.as_raw(),
            path.as_ptr(),
            options,
            rights,
            &mut key,
        ))?;
        Ok(Key::from_raw(key))
    }
}

/// `None` after the last. Unlike the iterators of `windows-registry`, this and the next function never end early.
pub(super) fn subkey(key: &Key, index: u32) -> io::Result<Option<Vec<u16>>> {
    let (mut name, mut length) = ([0; 256], 256);
    // SAFETY: The key is open.
    let result = unsafe {
        Registry::RegEnumKeyExW(
            key.as_raw(),
            index,
            name.as_mut_ptr(),
            &mut length,
            null(),
            null_mut(),
            null_mut(),
            null_mut(),
        )
    };
    match result {
        ERROR_NO_MORE_ITEMS => Ok(None),
        _ => status(result).map(|()| Some(name[..length as usize].to_vec())),
    }
}

/// The name, the type and the data.
pub(super) fn value(key: &Key, index: u32) -> io::Result<Option<(Vec<u16>, u32, Vec<u8>)>> {
    let (mut name, mut data, mut kind) = (vec![0; 256], vec![0; 1024], 0);
    loop {
        let (mut length, mut size) = (name.len() as u32, data.len() as u32);
        // SAFETY: The key is open.
        let result = unsafe {
            Registry::RegEnumValueW(
                key.as_raw(),
                index,
                name.as_mut_ptr(),
                &mut length,
                null(),
                &mut kind,
                data.as_mut_ptr(),
                &mut size,
            )
        };
        match result {
            ERROR_NO_MORE_ITEMS => return Ok(None),
            ERROR_MORE_DATA => {
                (name, data) = (vec![0; MAX_VALUE_NAME], vec![0; size as usize + 1024])
            }
            _ => {
                status(result)?;
                name.truncate(length as usize);
                data.truncate(size as usize);
                return Ok(Some((name, kind, data)));
            }
        }
    }
}

pub(super) fn set_value(key: &Key, name: &str, kind: u32, data: &[u8]) -> io::Result<()> {
    // Windows reads the character after a text that lacks its NUL, and adds it if it is one.
    let (name, padded) = (wide(name)?, Buffer::of(&[data, &[0xff; 4]].concat()));
    // SAFETY: The key is open.
    status(unsafe {
        Registry::RegSetValueExW(
            key.as_raw(),
            name.as_ptr(),
            0,
            kind,
            padded.pointer().cast(),
            data.len() as u32,
        )
    })
}

/// Deletes the key itself, unless it has subkeys.
pub(super) fn delete_key(key: &Key) -> io::Result<()> {
    // SAFETY: The key is open.
    status(unsafe { Registry::RegDeleteKeyW(key.as_raw(), [0].as_ptr()) })
}

pub(super) fn flush_key(key: &Key) -> io::Result<()> {
    // SAFETY: The key is open.
    status(unsafe { Registry::RegFlushKey(key.as_raw()) })
}

pub(super) fn key_security(key: &Key) -> io::Result<Vec<u8>> {
    // SAFETY: The key is open.
    let read = Buffer::fill(|into, size| {
        status(unsafe { Registry::RegGetKeySecurity(key.as_raw(), DACL, into, size) })
    });
    Ok(read?.bytes())
}

pub(super) fn set_key_security(key: &Key, descriptor: &[u8]) -> io::Result<()> {
    let descriptor = Buffer::of(descriptor);
    // SAFETY: The key is open.
    status(unsafe { Registry::RegSetKeySecurity(key.as_raw(), DACL, descriptor.pointer()) })
}

/// Writes the changes of a store now, and not when its last certificate is closed.
pub(super) fn commit(store: &CertStore) -> io::Result<()> {
    // SAFETY: The store is open, and this control takes no parameter.
    check(unsafe {
        crypt::CertControlStore(store.as_ptr(), 0, crypt::CERT_STORE_CTRL_COMMIT, null())
    })
}

impl PrivateKey {
    /// The key that belongs to a certificate in a store.
    pub(super) fn of(certificate: &CertContext) -> io::Result<Self> {
        // SAFETY: The certificate is open. The call writes the structure, and its texts into the same buffer.
        unsafe {
            let (context, id) = (
                certificate.as_ptr().cast(),
                crypt::CERT_KEY_PROV_INFO_PROP_ID,
            );
            let property = KeyProperty(Buffer::fill(|into, size| {
                check(crypt::CertGetCertificateContextProperty(
                    context, id, into, size,
                ))
            })?);
            let info = *property.0.pointer().cast::<crypt::CRYPT_KEY_PROV_INFO>();
            if info.dwProvType != 0 {
                return Ok(Self::Legacy(property.acquire(0)?, property));
            }
            let (mut provider, mut key) = (0, 0);
            result(crypt::NCryptOpenStorageProvider(
                &mut provider,
                info.pwszProvName,
                0,
            ))?;
            let flags = crypt::NCRYPT_MACHINE_KEY_FLAG | crypt::NCRYPT_SILENT_FLAG;
            let opened = crypt::NCryptOpenKey(provider, &mut key, info.pwszContainerName, 0, flags);
            crypt::NCryptFreeObject(provider);
            result(opened).map(|()| Self::Cng(key))
        }
    }

    pub(super) fn security(&self) -> io::Result<Vec<u8>> {
        // SAFETY: The handle is open.
        let read = Buffer::fill(|into, size| unsafe {
            match self {
                Self::Legacy(key, _) => check(crypt::CryptGetProvParam(
                    *key,
                    crypt::PP_KEYSET_SEC_DESCR,
                    into.cast(),
                    size,
                    DACL,
                )),
                Self::Cng(key) => result(crypt::NCryptGetProperty(
                    *key,
                    crypt::NCRYPT_SECURITY_DESCR_PROPERTY,
                    into.cast(),
                    *size,
                    size,
                    DACL,
                )),
            }
        });
        Ok(read?.bytes())
    }

    pub(super) fn set_security(&self, descriptor: &[u8]) -> io::Result<()> {
        let (buffer, size) = (Buffer::of(descriptor), descriptor.len() as u32);
        let from = buffer.pointer().cast();
        // SAFETY: The handle is open.
        unsafe {
            match self {
                Self::Legacy(key, _) => check(crypt::CryptSetProvParam(
                    *key,
                    crypt::PP_KEYSET_SEC_DESCR,
                    from,
                    DACL,
                )),
                Self::Cng(key) => result(crypt::NCryptSetProperty(
                    *key,
                    crypt::NCRYPT_SECURITY_DESCR_PROPERTY,
                    from,
                    size,
                    DACL,
                )),
            }
        }
    }

    pub(super) fn delete(mut self) -> io::Result<()> {
        match &mut self {
            Self::Legacy(key, property) => {
                // SAFETY: The handle is open, and is forgotten.
                unsafe { crypt::CryptReleaseContext(std::mem::take(key), 0) };
                property.acquire(crypt::CRYPT_DELETEKEYSET).map(drop)
            }
            // SAFETY: The handle is open. A success frees it, so it is forgotten.
            Self::Cng(key) => result(unsafe { crypt::NCryptDeleteKey(*key, 0) }).map(|()| *key = 0),
        }
    }
}

impl Drop for PrivateKey {
    fn drop(&mut self) {
        // SAFETY: A handle that is not zero is open, and is not used again.
        unsafe {
            match *self {
                Self::Legacy(0, _) | Self::Cng(0) => 0,
                Self::Legacy(key, _) => crypt::CryptReleaseContext(key, 0),
                Self::Cng(key) => crypt::NCryptFreeObject(key),
            };
        }
    }
}

impl KeyProperty {
    fn acquire(&self, flags: u32) -> io::Result<usize> {
        let (mut key, flags) = (0, flags | crypt::CRYPT_MACHINE_KEYSET | crypt::CRYPT_SILENT);
        // SAFETY: The buffer has the structure and its texts.
        check(unsafe {
            let info = *self.0.pointer().cast::<crypt::CRYPT_KEY_PROV_INFO>();
            crypt::CryptAcquireContextW(
                &mut key,
                info.pwszContainerName,
                info.pwszProvName,
                info.dwProvType,
                flags,
            )
        })?;
        Ok(key)
    }
}

/// A job with a suspended process in it, which then begins to run. So none of its children starts outside the job.
pub(super) fn start_in_job(process: RawHandle, id: u32) -> io::Result<OwnedHandle> {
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

pub(super) fn set_kill_on_close(job: &OwnedHandle, kills: bool) -> io::Result<()> {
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

pub(super) fn count_processes(job: &OwnedHandle) -> io::Result<u32> {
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

pub(super) fn kill_job(job: &OwnedHandle, code: u32) -> io::Result<()> {
    // SAFETY: The job is open.
    check(unsafe { jobs::TerminateJobObject(job.as_raw_handle(), code) })
}

/// Fails without a console.
pub(super) fn send_break(group: u32) -> io::Result<()> {
    // SAFETY: It takes only numbers.
    check(unsafe { Console::GenerateConsoleCtrlEvent(Console::CTRL_BREAK_EVENT, group) })
}

/// One UTF-16 unit from the console, without the buffer of the standard library. `None` at the end.
pub(super) fn read_console() -> io::Result<Option<u16>> {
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

pub(super) fn report_event(source: &str, kind: u16, id: u32, text: &str) -> io::Result<()> {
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

pub(super) fn milliseconds_since_boot() -> u64 {
    // SAFETY: It takes nothing.
    unsafe { SystemInformation::GetTickCount64() }
}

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

fn attributes(descriptor: &Option<Buffer>) -> Security::SECURITY_ATTRIBUTES {
    Security::SECURITY_ATTRIBUTES {
        nLength: size_of::<Security::SECURITY_ATTRIBUTES>() as u32,
        lpSecurityDescriptor: descriptor.as_ref().map_or(null_mut(), Buffer::pointer),
        bInheritHandle: 0,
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

/// With the prefix that lifts the limit of 260 characters, if it needs that.
fn wide_path(path: &Path) -> io::Result<Vec<u16>> {
    let path = std::path::absolute(path)?;
    let is_on_drive = matches!(path.components().next(), Some(Component::Prefix(it)) if matches!(it.kind(), Prefix::Disk(_)));
    let prefix = if is_on_drive && path.as_os_str().len() >= MAX_FOLDER_PATH {
        r"\\?\"
    } else {
        ""
    };
    Ok(prefix.encode_utf16().chain(wide(&path)?).collect())
}

fn wide(text: impl AsRef<OsStr>) -> io::Result<Vec<u16>> {
    let units: Vec<u16> = text.as_ref().encode_wide().collect();
    match units.contains(&0) {
        true => Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "the text contains a NUL",
        )),
        false => Ok([&units[..], &[0]].concat()),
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

const MAX_FOLDER_PATH: usize = 248;
const MAX_VALUE_NAME: usize = 16_384;
