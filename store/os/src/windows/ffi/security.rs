//! Security descriptors of files, and accounts.

use std::{
    fs::File,
    io,
    os::windows::io::AsRawHandle as _,
    path::{Component, Path, Prefix},
    ptr::{null, null_mut},
};

use windows_sys::Win32::{
    Foundation::GENERIC_WRITE,
    Security::{self, DACL_SECURITY_INFORMATION as DACL},
    Storage::FileSystem as fs,
    System::Threading,
};

use super::{Buffer, check, owned, wide};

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

pub(crate) fn file_security(file: &File) -> io::Result<Vec<u8>> {
    let wanted = Security::OWNER_SECURITY_INFORMATION | DACL;
    let read = Buffer::fill(|into, size| {
        // SAFETY: The handle is open.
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

pub(crate) fn account(name: &str) -> io::Result<Vec<u8>> {
    let (name, mut domain, mut kind) = (wide(name)?, [0; 256], 0);
    let mut length = domain.len() as u32;
    let found = Buffer::fill(|into, size| {
        // SAFETY: See the module.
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

pub(crate) fn current_user() -> io::Result<Vec<u8>> {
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

pub(crate) fn is_member(group: &[u8]) -> bool {
    let (group, mut is_member) = (Buffer::of(group), 0);
    // SAFETY: No token stands for that of this thread.
    let is_known =
        unsafe { Security::CheckTokenMembership(null_mut(), group.pointer(), &mut is_member) };
    is_known != 0 && is_member != 0
}

fn attributes(descriptor: &Option<Buffer>) -> Security::SECURITY_ATTRIBUTES {
    Security::SECURITY_ATTRIBUTES {
        nLength: size_of::<Security::SECURITY_ATTRIBUTES>() as u32,
        lpSecurityDescriptor: descriptor.as_ref().map_or(null_mut(), Buffer::pointer),
        bInheritHandle: 0,
    }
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

const MAX_FOLDER_PATH: usize = 248;
