//! The `kvagent` program.

use std::process::ExitCode;

use clap::{Parser as _, error::ContextKind};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    holdfast_model::version::set_commit(option_env!("HOLDFAST_COMMIT"));
    holdfast_os::run_main(run)
}

fn run() -> ExitCode {
    if let Some(code) = kvagent::run_if_guard() {
        return code;
    }
    let arguments = kvagent::Arguments::try_parse().unwrap_or_else(|error| refuse(error));
    holdfast_client::forbid_core_dumps();
    match kvagent::runtime() {
        Ok(runtime) => {
            let code = runtime.block_on(kvagent::run(arguments));
            runtime.shutdown_background();
            code
        }
        Err(error) => {
            anstream::eprintln!("error: could not start the async runtime: {error}");
            ExitCode::FAILURE
        }
    }
}

fn refuse(mut error: clap::Error) -> ! {
    for kind in [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg] {
        let suggested = error.get(kind);
        if suggested.is_some_and(|it| holdfast_model::advice::is_destructive(&it.to_string())) {
            error.remove(kind);
            // It repeats a suggested option.
            error.remove(ContextKind::Usage);
        }
    }
    error.exit()
}
