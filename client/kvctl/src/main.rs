//! The `kvctl` program.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    holdfast_model::version::set_commit(option_env!("HOLDFAST_COMMIT"));
    holdfast_os::run_main(run)
}

fn run() -> ExitCode {
    // First, since completion loads the context's private key, too.
    holdfast_client::forbid_core_dumps();
    if let Some(code) = kvctl::run_if_guard() {
        return code;
    }
    kvctl::complete_for_shell();
    let arguments =
        kvctl::Arguments::read(std::env::args_os().collect()).unwrap_or_else(|error| error.exit());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime {
        Ok(runtime) => {
            let code = runtime.block_on(kvctl::run(arguments));
            // Does not wait for a thread that still blocks on standard input.
            runtime.shutdown_background();
            code
        }
        Err(error) => {
            anstream::eprintln!("error: could not start the async runtime: {error}");
            ExitCode::FAILURE
        }
    }
}
