//! The owner and the DACL of an object, as a self-relative security descriptor (MS-DTYP 2.4.6).

use std::{fs::File, io};

use windows_sys::Win32::{
    Foundation::{GENERIC_ALL, GENERIC_READ, GENERIC_WRITE},
    Security::{
        CONTAINER_INHERIT_ACE, INHERITED_ACE, OBJECT_INHERIT_ACE, SE_DACL_AUTO_INHERITED,
        SE_DACL_PRESENT, SE_DACL_PROTECTED, SE_SELF_RELATIVE,
    },
    Storage::FileSystem::{
        DELETE, FILE_ALL_ACCESS, FILE_APPEND_DATA, FILE_DELETE_CHILD, FILE_GENERIC_EXECUTE,
        FILE_GENERIC_READ, FILE_GENERIC_WRITE, FILE_WRITE_DATA, WRITE_DAC,
    },
    System::Registry::{KEY_ALL_ACCESS, KEY_READ, KEY_WRITE},
};

use super::{ffi, is_trusted_user, sid::Sid};
use crate::{Access, Owner};

/// Who owns an object, and who may use it.
#[derive(Clone, Debug)]
pub(crate) struct Descriptor {
    pub(super) owner: Option<Sid>,
    control: u16,
    /// Each is an ACE as it is stored. Without a list, everyone has full control.
    entries: Option<Vec<Vec<u8>>>,
}

/// The kinds of objects. Each has its own access masks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Object {
    File,
    Folder,
    RegistryKey,
    PrivateKey,
}

impl Descriptor {
    /// A protected one. `None` for a mode that inherits.
    pub(crate) fn of(access: Access, object: Object) -> Option<Self> {
        let mut descriptor = Self {
            owner: None,
            control: SE_DACL_PROTECTED,
            entries: Some(Vec::new()),
        };
        for admin in [Sid::SYSTEM, Sid::ADMINISTRATORS, Owner::current().uid] {
            descriptor.allow(admin, object.full_control(), object);
        }
        descriptor.grant(access, object);
        if !access.is_private() {
            descriptor.allow(Sid::EVERYONE, object.mask(access.mode), object);
        }
        (!access.is_world_writable()).then_some(descriptor)
    }

    /// That of an open file or folder.
    pub(crate) fn read(file: &File) -> io::Result<Self> {
        Self::from_bytes(&ffi::file_security(file)?)
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        let short = |at: usize| Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
        let offset =
            |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize);
        let parse = || {
            let (control, owner, list) = (short(2)?, offset(4)?, offset(16)?);
            let mut entries = (control & SE_DACL_PRESENT != 0 && list > 0).then(Vec::new);
            if let Some(entries) = &mut entries {
                let mut at = list + LIST_HEAD_BYTES;
                for _ in 0..short(list + 4)? {
                    let size = usize::from(short(at + 2)?).max(ENTRY_HEAD_BYTES);
                    entries.push(bytes.get(at..at + size)?.to_vec());
                    at += size;
                }
            }
            Some(Self {
                owner: Sid::from_bytes(bytes.get(owner..)?).filter(|_| owner > 0),
                control: control & (SE_DACL_PROTECTED | SE_DACL_AUTO_INHERITED),
                entries,
            })
        };
        parse().ok_or_else(|| io::Error::other("its security descriptor is damaged"))
    }

    /// Without the owner.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![1, 0];
        bytes.extend((self.control | SE_DACL_PRESENT | SE_SELF_RELATIVE).to_le_bytes());
        bytes.resize(HEAD_BYTES, 0);
        if let Some(entries) = &self.entries {
            bytes[16] = HEAD_BYTES as u8;
            let size = LIST_HEAD_BYTES + entries.iter().map(Vec::len).sum::<usize>();
            let head = [LIST_REVISION, size as u16, entries.len() as u16, 0];
            bytes.extend(head.into_iter().flat_map(u16::to_le_bytes));
            bytes.extend(entries.concat());
        }
        bytes
    }

    /// Adds the accounts of an owner that do not have its rights yet.
    pub(super) fn grant(&mut self, access: Access, object: Object) {
        let Access { owner, mode } = access;
        for (account, bits) in [(owner.uid, mode >> 6), (owner.gid, mode >> 3)] {
            if bits & 0o6 != 0 && !is_trusted_user(account) {
                self.allow(account, object.mask(bits), object);
            }
        }
    }

    /// Whether an entry allows this account anything.
    pub(super) fn names(&self, account: Sid) -> bool {
        self.allowed().any(|(sid, _)| sid == account)
    }

    /// The reverse of [`Self::of`]. Of other descriptors it gives the public access, and the first two accounts.
    pub(super) fn access(&self, object: Object) -> Access {
        let bits = |mask: u32| {
            let search = u32::from(object == Object::Folder);
            0o4 | search | if mask & ANY_WRITE != 0 { 0o2 } else { 0 }
        };
        let public = self.allowed().filter(|(sid, _)| sid.is_public());
        let others = public.fold(0, |all, (_, mask)| all | bits(mask));
        let others = if self.entries.is_some() {
            others
        } else {
            bits(ANY_WRITE)
        };
        let is_named = |sid: &Sid| sid.is_account() && !sid.is_public() && !is_trusted_user(*sid);
        let mut named = self.allowed().filter(|(sid, _)| is_named(sid));
        let (own, mut next) = (Owner::current().uid, || {
            named.next().map(|(sid, mask)| (sid, bits(mask)))
        });
        let (uid, user) = next().unwrap_or((own, bits(ANY_WRITE)));
        let (gid, group) = next().unwrap_or((own, others));
        Access {
            owner: Owner { uid, gid },
            mode: (user << 6) | (group << 3) | others,
        }
    }

    fn allowed(&self) -> impl Iterator<Item = (Sid, u32)> {
        let entries = self.entries.iter().flatten();
        entries
            .filter(|entry| entry[0] == ALLOWS)
            .filter_map(|entry| {
                let mask = u32::from_le_bytes(*entry[4..].first_chunk()?);
                Some((Sid::from_bytes(&entry[ENTRY_HEAD_BYTES..])?, mask))
            })
    }

    fn allow(&mut self, account: Sid, mask: u32, object: Object) {
        let writes = |mask: u32| mask & ANY_WRITE != 0;
        let suffices = |(sid, has): (Sid, u32)| sid == account && writes(has) >= writes(mask);
        let (is_allowed, sid) = (self.allowed().any(suffices), account.to_bytes());
        let Some(entries) = self.entries.as_mut().filter(|_| !is_allowed) else {
            return;
        };
        let head = [
            ALLOWS,
            object.inheritance() as u8,
            (ENTRY_HEAD_BYTES + sid.len()) as u8,
            0,
        ];
        // Windows expects the inherited entries last.
        let is_own = |entry: &&Vec<u8>| u32::from(entry[1]) & INHERITED_ACE == 0;
        let place = entries.iter().take_while(is_own).count();
        entries.insert(place, [&head[..], &mask.to_le_bytes(), &sid].concat());
    }
}

impl Object {
    fn full_control(self) -> u32 {
        match self {
            Self::File | Self::Folder => FILE_ALL_ACCESS,
            Self::RegistryKey => KEY_ALL_ACCESS,
            Self::PrivateKey => GENERIC_ALL | GENERIC_READ | FILE_ALL_ACCESS,
        }
    }

    /// For the lowest three bits of a mode. Nobody gets the right to change the DACL.
    fn mask(self, bits: u32) -> u32 {
        let (read, write) = match self {
            Self::File | Self::Folder => (
                FILE_GENERIC_READ | FILE_GENERIC_EXECUTE,
                FILE_GENERIC_WRITE | DELETE,
            ),
            Self::RegistryKey => (KEY_READ, KEY_WRITE | DELETE),
            Self::PrivateKey => (GENERIC_READ | FILE_GENERIC_READ, 0),
        };
        read | if bits & 0o2 != 0 { write } else { 0 }
    }

    fn inheritance(self) -> u32 {
        match self {
            Self::File | Self::PrivateKey => 0,
            Self::Folder => OBJECT_INHERIT_ACE | CONTAINER_INHERIT_ACE,
            Self::RegistryKey => CONTAINER_INHERIT_ACE,
        }
    }
}

/// The two lowest of them also change a registry key.
const ANY_WRITE: u32 = FILE_WRITE_DATA
    | FILE_APPEND_DATA
    | FILE_DELETE_CHILD
    | WRITE_DAC
    | GENERIC_WRITE
    | GENERIC_ALL;
/// `ACCESS_ALLOWED_ACE_TYPE`.
const ALLOWS: u8 = 0;
const LIST_REVISION: u16 = 2;
const HEAD_BYTES: usize = 20;
const LIST_HEAD_BYTES: usize = 8;
const ENTRY_HEAD_BYTES: usize = 8;
