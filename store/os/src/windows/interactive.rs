//! What a command line needs to exchange private data with its user: through standard streams, an editor or a browser.

use std::{
    cell::RefCell,
    collections::VecDeque,
    fs::{File, Permissions},
    io::{self, IsTerminal as _, Read, Write},
    os::windows::io::AsHandle as _,
};

use tokio::process::Command;
use winapi_util::console::{mode, set_mode};
use windows_sys::Win32::System::{
    Console::{ENABLE_ECHO_INPUT, ENABLE_LINE_INPUT, ENABLE_PROCESSED_INPUT},
    Threading::CREATE_NEW_PROCESS_GROUP,
};

use super::ffi;

/// Keeps echo and line editing of the console off until it is dropped. Ctrl-C arrives as a key, so that the process
/// cannot be interrupted before the console is restored.
pub struct HiddenInput {
    before: u32,
}

impl HiddenInput {
    /// Fails if standard input is not a console.
    pub fn start() -> io::Result<Self> {
        let before = mode(io::stdin())?;
        let shown = ENABLE_ECHO_INPUT | ENABLE_LINE_INPUT | ENABLE_PROCESSED_INPUT;
        set_mode(io::stdin(), before & !shown)?;
        Ok(Self { before })
    }
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        // Fails only if the console is gone.
        let _ = set_mode(io::stdin(), self.before);
    }
}

/// One read from standard input, without a buffer. From a console it gives UTF-8 in any code page, and one character for Enter.
pub fn read_stdin(into: &mut [u8]) -> io::Result<usize> {
    thread_local! {
        static REST_OF_CHARACTER: RefCell<VecDeque<u8>> = RefCell::default();
    }
    let Ok(mode) = mode(io::stdin()) else {
        return duplicate_stdin()?.read(into);
    };
    REST_OF_CHARACTER.with_borrow_mut(|rest| {
        while rest.is_empty() {
            match read_character()? {
                None => return Ok(0),
                Some('\r') if mode & ENABLE_LINE_INPUT != 0 => {}
                Some(character) => rest.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
        rest.read(into)
    })
}

/// Standard input without the buffer of the standard library, which is never wiped. A console needs its conversion, though.
pub fn unbuffered_stdin() -> io::Result<Box<dyn Read>> {
    Ok(if io::stdin().is_terminal() {
        Box::new(io::stdin())
    } else {
        Box::new(duplicate_stdin()?)
    })
}

/// Standard output without the buffer of the standard library, unless it is a console.
pub fn unbuffered_stdout() -> io::Result<Box<dyn Write>> {
    Ok(if io::stdout().is_terminal() {
        Box::new(io::stdout())
    } else {
        Box::new(File::from(io::stdout().as_handle().try_clone_to_owned()?))
    })
}

/// Always `false`: a script has the same console as the person who has started it.
pub fn is_typed() -> bool {
    false
}

/// Keeps Ctrl-C from reaching the program.
pub fn detach(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

/// `None`: they cannot express a DACL. Use [`Directory::set_access`](crate::Directory::set_access).
pub fn private_folder_permissions() -> Option<Permissions> {
    None
}

fn duplicate_stdin() -> io::Result<File> {
    Ok(io::stdin().as_handle().try_clone_to_owned()?.into())
}

fn read_character() -> io::Result<Option<char>> {
    let Some(first) = ffi::read_console()? else {
        return Ok(None);
    };
    let is_half = char::from_u32(first.into()).is_none();
    let second = if is_half { ffi::read_console()? } else { None };
    let decoded = char::decode_utf16([first].into_iter().chain(second)).next();
    decoded.transpose().map_err(io::Error::other)
}

/// Opens a file in the user's browser.
pub const BROWSER: &str = "explorer.exe";
/// For users who have named none.
pub const EDITOR: &str = "notepad.exe";
