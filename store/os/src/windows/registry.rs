//! The keys below `HKEY_LOCAL_MACHINE`, in the 64-bit view. That contains the 32-bit view as `SOFTWARE\WOW6432Node`.

use std::{ffi::OsString, io, os::windows::ffi::OsStringExt as _};

use windows_registry::LOCAL_MACHINE;
use windows_sys::Win32::{
    Storage::FileSystem::{DELETE, WRITE_DAC},
    System::Registry::{KEY_READ, KEY_WRITE, REG_LINK},
};

use super::{
    descriptor::{Descriptor, Object},
    ffi,
};
use crate::Access;

/// An open key. If it is a link, it is the link itself.
pub struct Key(windows_registry::Key);

/// A value as it is stored, whether or not its data suits its type.
#[derive(Hash)]
pub struct Value {
    /// Empty for the default value.
    pub name: OsString,
    /// Such as 1 for `REG_SZ`.
    pub kind: u32,
    /// Its bytes.
    pub data: Vec<u8>,
}

impl Key {
    /// Opens a key to read, by a path such as `SOFTWARE\Shop`.
    pub fn open(path: &str) -> io::Result<Self> {
        ffi::open_key(LOCAL_MACHINE, path, KEY_READ).map(Self)
    }

    /// Opens a key to write. Returns `false` with it if it was created, which its missing parents are, too.
    pub fn create(path: &str) -> io::Result<(Self, bool)> {
        let open = || ffi::open_key(LOCAL_MACHINE, path, CHANGE).map(Self);
        match open() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                LOCAL_MACHINE.create(path).map_err(from_registry)?;
                Ok((open()?, false))
            }
            opened => Ok((opened?, true)),
        }
    }

    /// Deletes a key, unless it has values or subkeys.
    pub fn remove_if_empty(path: &str) -> io::Result<()> {
        let key = Self(ffi::open_key(LOCAL_MACHINE, path, KEY_READ | DELETE)?);
        if key.subkeys()?.is_empty() && key.values()?.is_empty() {
            ffi::delete_key(&key.0)
        } else {
            Ok(())
        }
    }

    /// The names of its subkeys.
    pub fn subkeys(&self) -> io::Result<Vec<OsString>> {
        let names = (0..).map_while(|index| ffi::subkey(&self.0, index).transpose());
        names.map(|name| Ok(OsString::from_wide(&name?))).collect()
    }

    /// Its values.
    pub fn values(&self) -> io::Result<Vec<Value>> {
        (0..)
            .map_while(|index| ffi::value(&self.0, index).transpose())
            .collect()
    }

    /// Creates or replaces a value.
    pub fn set(&self, name: &str, kind: u32, data: &[u8]) -> io::Result<()> {
        ffi::set_value(&self.0, name, kind, data)
    }

    /// Deletes a value.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove_value(name).map_err(from_registry)
    }

    /// What its DACL amounts to.
    pub fn access(&self) -> io::Result<Access> {
        Ok(self.descriptor()?.access(Object::RegistryKey))
    }

    /// Replaces its DACL for a private access, or else adds the owner to it. Those of its subkeys stay.
    pub fn set_access(&self, access: Access) -> io::Result<()> {
        let mut descriptor = match Descriptor::of(access, Object::RegistryKey) {
            Some(private) if access.is_private() => private,
            _ => self.descriptor()?,
        };
        descriptor.grant(access, Object::RegistryKey);
        ffi::set_key_security(&self.0, &descriptor.to_bytes())
    }

    /// Returns when the changes to its hive are on the disk.
    pub fn sync(&self) -> io::Result<()> {
        ffi::flush_key(&self.0)
    }

    fn descriptor(&self) -> io::Result<Descriptor> {
        Descriptor::from_bytes(&ffi::key_security(&self.0)?)
    }
}

impl Value {
    /// Whether it makes its key a link to another.
    pub fn is_link(&self) -> bool {
        self.kind == REG_LINK && self.name == "SymbolicLinkValue"
    }
}

/// The errors of `windows-registry` wrap the codes that have a kind.
pub(super) fn from_registry(error: impl Into<io::Error>) -> io::Error {
    let error = error.into();
    error
        .raw_os_error()
        .map_or(error, |code| io::Error::from_raw_os_error(code & 0xffff))
}

const CHANGE: u32 = KEY_READ | KEY_WRITE | WRITE_DAC;
