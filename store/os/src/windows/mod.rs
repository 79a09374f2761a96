//! The platform layer for Windows.
//!
//! The other crates describe permissions as Unix does. A mode becomes a protected DACL, in which SYSTEM, the administrators and the
//! creator have full control. The bits of the user and the group apply to the accounts of an [`Owner`](crate::Owner), and those of
//! others to the group Everyone. A mode that lets others write, such as 0666, inherits the DACL of the folder instead.
//!
//! All unsafe code is in `ffi`.

pub mod certificate_store;
pub(crate) mod descriptor;
mod directory;
pub mod event_log;
pub(crate) mod ffi;
mod folder_watcher;
mod group;
pub mod interactive;
pub mod local_socket;
mod marker;
pub mod modes;
mod name_lock;
pub mod own_service;
mod owner;
pub mod registry;
pub mod services;
mod sid;
mod signals;
mod wrapped_command;

use std::{
    fs::{self, File},
    io,
    os::windows::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    process::ExitStatus,
};

use tokio::{net::TcpStream, process::Command};
use winapi_util::sysinfo::{ComputerNameKind, get_computer_name};
use windows_sys::Win32::Storage::FileSystem::{FILE_ADD_FILE, FILE_FLAG_BACKUP_SEMANTICS};

pub(crate) use self::group::Group;
pub use self::{
    directory::{Directory, Entry},
    folder_watcher::FolderWatcher,
    marker::Marker,
    name_lock::NameLock,
    owner::{AccountId, ForeignOwner, is_administrator, is_private_to, is_trusted_user},
    signals::{ForwardedSignals, ReloadSignal, Signal, StopSignals, is_stop_request},
    wrapped_command::WrappedCommand,
};

/// The name of this machine. In a failover cluster, `COMPUTERNAME` may be that of a role instead.
pub fn host_name() -> String {
    let name = get_computer_name(ComputerNameKind::PhysicalDnsHostname);
    name.map_or_else(|_| "unknown".to_owned(), |it| it.display().to_string())
}

/// A text that differs between the copies of a machine, if their hardware or their installation tells them apart.
pub fn machine_id() -> String {
    let sources = [
        (r"SYSTEM\HardwareConfig", "LastConfig"),
        (r"SOFTWARE\Microsoft\Cryptography", "MachineGuid"),
    ];
    let read = |(key, name)| windows_registry::LOCAL_MACHINE.open(key)?.get_string(name);
    sources.into_iter().flat_map(read).collect()
}

/// The folder for the data of programs, usually `C:\ProgramData`. Unlike the environment, the registry tells all processes the same.
pub fn program_data() -> PathBuf {
    let folders = r"SOFTWARE\Microsoft\Windows\CurrentVersion\Explorer\Shell Folders";
    let named = windows_registry::LOCAL_MACHINE
        .open(folders)
        .and_then(|it| it.get_string("Common AppData"));
    named.map_or_else(|_| r"C:\ProgramData".into(), PathBuf::from)
}

/// Fails if this process may not create files in a folder. Writes nothing.
pub fn check_writable(folder: &Path) -> io::Result<()> {
    let mut options = File::options();
    let options = options.access_mode(FILE_ADD_FILE);
    options
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(folder)
        .map(drop)
}

/// A copy of an open file. No program inherits it, but none outlives this process in a [`ProcessGroup`](crate::ProcessGroup).
pub fn inheritable_copy(file: &File) -> io::Result<File> {
    file.try_clone()
}

/// The file that can be run at a path, or under a name in `PATH` or beside this program.
pub fn find_program(name: impl AsRef<Path>) -> Option<PathBuf> {
    let name = name.as_ref();
    let file = |path: PathBuf| {
        let with_extension = path.with_added_extension("exe");
        [path, with_extension].into_iter().find(|it| it.is_file())
    };
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let own = std::env::current_exe().map(|it| it.with_file_name(""));
    if name.to_string_lossy().contains(['/', '\\']) {
        file(name.to_owned())
    } else {
        (std::env::split_paths(&folders).chain(own)).find_map(|it| file(it.join(name)))
    }
}

/// The program and arguments that run a line of the shell.
pub fn shell(line: &str) -> Vec<String> {
    SHELL.into_iter().chain([line]).map(str::to_owned).collect()
}

/// A command that passes these arguments unchanged. The line for a [`shell`] follows the quoting rules of `cmd.exe`.
pub fn command(program: &str, arguments: &[String]) -> io::Result<Command> {
    let mut command = Command::new(program);
    match arguments.split_last() {
        Some((line, options)) if program == SHELL[0] && options == &SHELL[1..] => {
            command.args(options).raw_arg(format!("\"{line}\""))
        }
        _ => command.args(arguments),
    };
    Ok(command)
}

/// Runs the `main` function of a program with a stack as large as on Linux. The first thread has only 1 or 2 MiB.
pub fn run_main<T: Send>(main: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().stack_size(8 << 20);
        let thread = builder.spawn_scoped(scope, main);
        let ended = thread.expect("a new process can start a thread").join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Always `None`: no signal ends a program here.
pub fn fatal_signal(_: ExitStatus) -> Option<i32> {
    None
}

/// Ends this process without destructors and flushes.
pub fn crash() -> ! {
    std::process::exit(137)
}

/// Does nothing here. Only an administrator can turn on dumps with the memory of a process.
pub fn forbid_core_dumps() {}

/// Does nothing here.
pub fn set_tcp_user_timeout(_: &TcpStream, _millis: u32) -> io::Result<()> {
    Ok(())
}

/// Like [`fs::canonicalize`], but the result begins with its drive letter, and not with `\\?\`.
pub fn real_path(path: &Path) -> io::Result<PathBuf> {
    let real = fs::canonicalize(path)?;
    let short = real.to_str().and_then(|it| it.strip_prefix(r"\\?\"));
    let short = short.filter(|it| it.get(1..2) == Some(":"));
    Ok(short.map(PathBuf::from).unwrap_or(real))
}

const SHELL: [&str; 4] = ["cmd.exe", "/d", "/s", "/c"];
