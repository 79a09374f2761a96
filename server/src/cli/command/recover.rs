//! `kvd recover`.

use std::{
    error::Error,
    fs::{self, OpenOptions},
    io::{self, IsTerminal as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use clap::Args;
use holdfast_kernel::dir::{NodeDir, generation::utc};
use holdfast_os::guarded_fs;

use super::{renew_command, secret_files::SecretFiles, start_command};
use crate::{
    cli::{
        owner::AsOwner,
        run::{forbid_core_dumps, runtime},
        service_dir,
    },
    features::recovery::recover::{self, Recovery},
};

#[derive(Debug, Args)]
pub(super) struct RecoverArguments {
    /// Folder of the surviving node, which must be stopped
    #[arg(long, value_name = "DIR", env = service_dir::variable())]
    dir: PathBuf,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// How long no lease or lock is granted [default: the longest time to live of the known locks, at least 30s]
    #[arg(long, value_name = "TIME", value_parser = delay)]
    lock_delay: Option<Duration>,
    /// Only write a backup of everything that the node has into this new file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["yes", "lock_delay"])]
    save: Option<PathBuf>,
    #[command(flatten)]
    secrets: SecretFiles,
    /// Read the passphrase of the node key from this file descriptor instead of $HOLDFAST_PASSPHRASE
    /// or a prompt
    #[arg(long, value_name = "N")]
    passphrase_fd: Option<u32>,
}

impl RecoverArguments {
    pub(super) fn execute(self) -> Result<(), Box<dyn Error>> {
        forbid_core_dumps()?;
        let unlock = self.secrets.read()?.unlock()?;
        let owner = AsOwner::of(&self.dir)?;
        let mut dir = NodeDir::open_to_recover(owner.path())?;
        dir.unlock_with(owner.as_caller(|| unlock.ask_for(&dir, self.passphrase_fd))??);
        runtime()?.block_on(async {
            match &self.save {
                Some(path) => save(&owner, dir, path).await,
                None => self.recover(&owner, dir).await,
            }
        })
    }

    async fn recover(&self, owner: &AsOwner, dir: NodeDir) -> Result<(), Box<dyn Error>> {
        let (name, protector) = (dir.configuration().name.clone(), dir.protector());
        let start = start_command(&self.dir, protector);
        let needs_context = dir.context().is_none() && dir.holds_authority();
        let mut recovery = Recovery::examine(dir).await?;
        match self.lock_delay {
            Some(delay) => recovery = recovery.lock_delay(delay),
            None if recovery.is_needed() => {}
            None => {
                anstream::println!(
                    "{name} is the only voter already; nothing was changed. Next:\n\n  {start}"
                );
                return Ok(());
            }
        }
        anstream::println!("{recovery}\n");
        if !self.yes && !confirm()? {
            return Err(
                "not confirmed, so nothing was changed; without a terminal, add --yes".into(),
            );
        }
        let recovered = recovery.apply().await?;
        let old = recovered.old_data.strip_prefix(owner.path())?;
        let leases_from = recovered
            .leases_from
            .duration_since(SystemTime::UNIX_EPOCH)?;
        anstream::println!(
            "Recovered. Revisions continue after {}, leases and locks from {}.\n\
             The data from before is in {}.\n\nNext:\n\n  {start}",
            recovered.revision,
            utc(leases_from.as_millis() as u64),
            self.dir.join(old).display(),
        );
        if needs_context {
            let renew = renew_command(&self.dir, protector);
            anstream::println!("  {renew} # if your context is lost");
        }
        anstream::println!("  kvctl member token # for each new node");
        Ok(())
    }
}

async fn save(owner: &AsOwner, dir: NodeDir, path: &Path) -> Result<(), Box<dyn Error>> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let file = owner.as_caller(|| guarded_fs::open_to_write(path, &mut options))?;
    let file = file.map_err(|error| format!("could not create {}: {error}", path.display()))?;
    let saved = recover::save(dir, path, file).await;
    if saved.is_err() {
        drop(owner.as_caller(|| fs::remove_file(guarded_fs::entry(path)?)));
    }
    anstream::println!("Saved revision {} in {}.", saved?, path.display());
    Ok(())
}

fn confirm() -> io::Result<bool> {
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    anstream::eprint!("Recover? [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(["y", "yes"].contains(&&*answer.trim().to_lowercase()))
}

pub(super) fn delay(text: &str) -> Result<Duration, String> {
    let parsed = text.parse::<jiff::SignedDuration>().ok();
    let parsed = parsed.and_then(|delay| Duration::try_from(delay).ok());
    parsed
        .filter(|delay| *delay <= MAX_DELAY)
        .ok_or_else(|| "write a time from 0s to 720h, like 90s or 5m".to_owned())
}

/// The longest time to live of a lease.
const MAX_DELAY: Duration = Duration::from_millis(*holdfast_proto::limits::LEASE_TTL_MS.end());
