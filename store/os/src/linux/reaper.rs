//! Reaps orphaned processes.
//!
//! Orphans in a container become children of the first thread of its first process, and remain as zombies until that waits for
//! them. So the program runs in another thread, and the first one cannot take the exit code of a child that the program awaits.

use std::{panic, thread};

use rustix::process::{WaitOptions, getpid, wait};
use signal_hook::{consts::SIGCHLD, iterator::Signals};

use super::huge_pages;

/// Runs the `main` function of a program, without huge pages. As process 1, it reaps orphans meanwhile.
pub fn run_main<T: Send + 'static>(main: fn() -> T) -> T {
    huge_pages::ban();
    if !getpid().is_init() {
        return main();
    }
    let mut ended = Signals::new([SIGCHLD]).expect("a new process can open a pipe");
    let handle = ended.handle();
    let program = thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(move || {
            let result = panic::catch_unwind(main);
            handle.close();
            result
        });
    let program = program.expect("a new process can start a thread");
    for _ in ended.forever() {
        while let Ok(Some(_)) = wait(WaitOptions::NOHANG | OF_THIS_THREAD) {}
    }
    match program.join() {
        Ok(Ok(result)) => result,
        Ok(Err(payload)) | Err(payload) => panic::resume_unwind(payload),
    }
}

/// `__WNOTHREAD` of `wait(2)`.
const OF_THIS_THREAD: WaitOptions = WaitOptions::from_bits_retain(0x2000_0000);
/// What the first thread usually has.
const STACK_BYTES: usize = 8 << 20;
