//! Generates man pages and shell completions from the command definitions of `kvd`, `kvctl` and `kvagent`.
//!
//! The completions of `kvctl` are absent: they also complete keys, and `kvctl completion` prints them.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use clap::{Command, CommandFactory as _, Parser};
use clap_complete::Shell;
use clap_mangen::Man;

/// Generates the man pages and shell completions of Holdfast
#[derive(Parser)]
struct Arguments {
    /// Folder to write to, with the layout of /usr/share
    share: PathBuf,
}

fn main() -> io::Result<()> {
    let Arguments { share } = Arguments::parse();
    let kvd = holdfast_server::internal::Arguments::command().mut_subcommands(with_optional_dir);
    let kvagent = kvagent::Arguments::command();
    write_completions(kvd.clone(), &share)?;
    write_completions(kvagent.clone(), &share)?;

    let pages = share.join("man/man1");
    fs::create_dir_all(&pages)?;
    for program in [kvd, kvagent, kvctl::Arguments::command_line()] {
        let mut program = program.disable_help_subcommand(true);
        // Gives subcommands their full names and the global options.
        program.build();
        write_pages(&program, &pages)?;
    }
    Ok(())
}

/// The folder of a new node has a default where the package is installed, but not where it is built.
fn with_optional_dir(command: Command) -> Command {
    match command.get_name() {
        "init" | "join" | "restore" => command.mut_arg("path", |dir| dir.required(false)),
        _ => command,
    }
}

/// Writes one page for the command and one for each subcommand, such as `kvctl-member-list.1`.
fn write_pages(command: &Command, folder: &Path) -> io::Result<()> {
    Man::new(command.clone())
        .source(concat!("Holdfast ", env!("CARGO_PKG_VERSION")))
        .manual("Holdfast manual")
        .generate_to(folder)?;
    command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
        .try_for_each(|subcommand| write_pages(subcommand, folder))
}

fn write_completions(mut program: Command, share: &Path) -> io::Result<()> {
    let name = program.get_name().to_owned();
    for (shell, folder, file) in [
        (Shell::Bash, "bash-completion/completions", name.clone()),
        (Shell::Zsh, "zsh/site-functions", format!("_{name}")),
        (
            Shell::Fish,
            "fish/vendor_completions.d",
            format!("{name}.fish"),
        ),
    ] {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut program, &name, &mut script);
        fs::create_dir_all(share.join(folder))?;
        fs::write(share.join(folder).join(file), script)?;
    }
    Ok(())
}
