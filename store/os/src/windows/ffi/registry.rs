//! Keys and values of the registry, exactly as they are stored.

use std::{
    ffi::OsString,
    io,
    os::windows::ffi::OsStringExt as _,
    ptr::{null, null_mut},
};

use windows_registry::Key;
use windows_sys::Win32::{
    Foundation::{ERROR_MORE_DATA, ERROR_NO_MORE_ITEMS},
    Security::DACL_SECURITY_INFORMATION as DACL,
    System::Registry,
};

use super::{Buffer, status, wide};
use crate::registry::Value;

/// Opens a key in the 64-bit view. If it is a link, that is not followed.
pub(crate) fn open_key(parent: &Key, path: &str, rights: u32) -> io::Result<Key> {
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
pub(crate) fn subkey(key: &Key, index: u32) -> io::Result<Option<Vec<u16>>> {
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

pub(crate) fn value(key: &Key, index: u32) -> io::Result<Option<Value>> {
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
                let name = OsString::from_wide(&name);
                return Ok(Some(Value { name, kind, data }));
            }
        }
    }
}

pub(crate) fn set_value(key: &Key, name: &str, kind: u32, data: &[u8]) -> io::Result<()> {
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
pub(crate) fn delete_key(key: &Key) -> io::Result<()> {
    // SAFETY: The key is open.
    status(unsafe { Registry::RegDeleteKeyW(key.as_raw(), [0].as_ptr()) })
}

pub(crate) fn flush_key(key: &Key) -> io::Result<()> {
    // SAFETY: The key is open.
    status(unsafe { Registry::RegFlushKey(key.as_raw()) })
}

pub(crate) fn key_security(key: &Key) -> io::Result<Vec<u8>> {
    let read = Buffer::fill(|into, size| {
        // SAFETY: The key is open.
        status(unsafe { Registry::RegGetKeySecurity(key.as_raw(), DACL, into, size) })
    });
    Ok(read?.bytes())
}

pub(crate) fn set_key_security(key: &Key, descriptor: &[u8]) -> io::Result<()> {
    let descriptor = Buffer::of(descriptor);
    // SAFETY: The key is open.
    status(unsafe { Registry::RegSetKeySecurity(key.as_raw(), DACL, descriptor.pointer()) })
}

const MAX_VALUE_NAME: usize = 16_384;
