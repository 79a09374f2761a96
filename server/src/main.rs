//! `kvd`: makes, runs and shows off nodes of a Holdfast cluster.

use std::process::ExitCode;

use clap::{Parser as _, error::ContextKind::SuggestedSubcommand};
use holdfast_server::internal::Arguments;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    holdfast_model::version::set_commit(option_env!("HOLDFAST_COMMIT"));
    holdfast_os::run_main(|| {
        Arguments::try_parse()
            .unwrap_or_else(|error| refuse(error))
            .execute()
    })
}

fn refuse(mut error: clap::Error) -> ! {
    let suggested = error.get(SuggestedSubcommand);
    if suggested.is_some_and(|it| holdfast_model::advice::is_destructive(&it.to_string())) {
        error.remove(SuggestedSubcommand);
    }
    error.exit()
}
