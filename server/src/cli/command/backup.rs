//! `kvd restore` and `kvd verify-backup`.

use std::{
    error::Error,
    fs::File,
    io::{self, IsTerminal as _},
    os::{fd::AsRawFd as _, unix::fs::FileTypeExt as _},
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use clap::Args;
use holdfast_kernel::{
    dir::{NodeDir, generation::utc},
    identity::CertificateAuthority,
};
use holdfast_os::guarded_fs;
use holdfast_proto::NodeName;
use rustls_pki_types::{CertificateDer, pem::PemObject as _};

use super::{
    Addresses, NewDir, address, print_how_to_get_context, print_next_steps, recover,
    secret_files::{SecretFiles, Secrets},
};
use crate::{
    cli::{owner::AsOwner, run::forbid_core_dumps},
    features::{
        backup::{self, BackupReader, Lock, Trust},
        recovery::restore::{Holder, KeepIdentity, RestoreOptions, Restored, restore_into},
    },
};

/// The CA that a backup is checked against, and the key that opens it.
#[derive(Debug, Args)]
struct BackupKey {
    /// Accept only backups of the cluster with this CA: its ca.crt
    #[arg(long, value_name = "FILE")]
    authority: Option<PathBuf>,
    /// File with the recovery shares, one per line, or with a recovery secret; - for standard input. Without it and
    /// without --recovery-secret-file, a prompt asks for them if they are needed
    #[arg(long, value_name = "FILE", conflicts_with = "node_dir")]
    shares_file: Option<PathBuf>,
    /// Folder of a node that was a member when the backup was made, instead of shares
    #[arg(long, value_name = "DIR")]
    node_dir: Option<PathBuf>,
    #[command(flatten)]
    secrets: SecretFiles,
}

#[derive(Debug, Args)]
pub(super) struct RestoreArguments {
    /// The backup; - for standard input
    #[arg(long, value_name = "FILE")]
    from: PathBuf,
    #[command(flatten)]
    dir: NewDir,
    /// Name of the node
    #[arg(long, default_value = "n1")]
    name: NodeName,
    #[command(flatten)]
    key: BackupKey,
    /// Address to listen on for clients and peers [default: 127.0.0.1:7101]
    #[arg(long, value_name = "HOST:PORT", value_parser = address)]
    listen: Option<String>,
    #[command(flatten)]
    addresses: Addresses,
    /// Keep the cluster's id and CA, so that clients continue with their files. Its other nodes stop for good when
    /// they learn of it, so never use this for a test
    #[arg(long)]
    keep_identity: bool,
    /// How long no lease or lock is granted [default: the longest time to live of the known locks, at least 30s]
    #[arg(long, value_name = "TIME", value_parser = recover::delay, requires = "keep_identity")]
    lock_delay: Option<Duration>,
    /// Read the passphrase of the new node key from this file descriptor instead of
    /// $HOLDFAST_PASSPHRASE or a prompt
    #[arg(long, value_name = "N")]
    passphrase_fd: Option<u32>,
}

#[derive(Debug, Args)]
pub(super) struct VerifyArguments {
    /// The backup; - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    key: BackupKey,
    /// Also restore it into a temporary folder and check the resulting store
    #[arg(long)]
    drill: bool,
}

impl RestoreArguments {
    pub(super) fn execute(mut self) -> Result<(), Box<dyn Error>> {
        forbid_core_dumps()?;
        let _copy = self.key.copy_if_piped(&mut self.from)?;
        let protector = self.addresses.key_protector;
        let trust = self.key.trust()?;
        let secrets = self.key.secrets.read()?;
        let (holder, authorities) = self.key.holder(&self.from, &secrets)?;
        let keep = self.keep_identity.then_some(KeepIdentity {
            authorities,
            lock_delay: self.lock_delay,
        });
        let options = RestoreOptions {
            trust,
            holder,
            key_protector: protector,
            unlock: secrets.unlock()?.ask(protector, true, self.passphrase_fd)?,
            from: self.from,
            dir: self.dir.path.clone(),
            name: self.name,
            listen: self.addresses.listen(self.listen.as_deref()),
            advertise: self.addresses.advertise,
            http: self.addresses.http,
            etcd: self.addresses.etcd_listen,
        };
        let is_checked = self.key.authority.is_some();
        let made_at_ms = BackupReader::open(&options.from)?.header().at_ms;
        let path = &self.dir.path;
        let mut owner = None;
        let folder = || Ok(owner.insert(AsOwner::of_new_node(path)?).path().to_owned());
        let restored = restore_into(options, keep, folder, SystemTime::now())?;
        let configuration = restored.dir.configuration();
        let how = if self.keep_identity {
            "with its id"
        } else {
            "as a new cluster"
        };
        anstream::println!(
            "Restored cluster {} {how}, {}.\n\
             Its first node is {} in {}.\n\
             Keys: {}; older values: {}; readable versions of secrets: {}; as of revision {} of cluster {}.",
            configuration.cluster_name,
            configuration.cluster_id,
            configuration.name,
            path.display(),
            restored.keys,
            restored.past_rows,
            restored.secrets,
            restored.old_revision,
            restored.old_cluster,
        );
        if self.keep_identity {
            print_consequences(&restored)?
        } else {
            anstream::println!(
                "Revisions continue after {}. Nodes and contexts of the old cluster cannot connect.\n\
                 If encryption keys were added after the backup, see docs/guides/lost-keys.md before you give\n\
                 agents new contexts.",
                restored.revision
            )
        }
        print_undone(made_at_ms);
        if !is_checked {
            anstream::println!(
                "The origin of the backup was not verified; give the old cluster's ca.crt with --authority to do so."
            );
        }
        anstream::println!();
        print_next_steps(&restored.dir, path);
        print_how_to_get_context(&restored.dir, path);
        Ok(())
    }
}

/// What an operator has to repeat after any restore.
fn print_undone(made_at_ms: u64) {
    anstream::println!(
        "Warning: everything after {} is undone, also revocations of identities and certificates,\n\
         withdrawn rights, destroyed secrets and a replacement of the CA. Repeat those with `kvctl identity revoke`,\n\
         `certificate revoke`, `retire` and `destroy`, `grant remove`, `secret destroy`, `transit retire` and `ca replace`.\n\
         `kvctl identity list` and `kvctl grant list` show who has access again.",
        utc(made_at_ms),
    );
}

/// What a restore with the old identity means for clients.
fn print_consequences(restored: &Restored) -> Result<(), Box<dyn Error>> {
    let generation = restored.dir.generation()?.content;
    anstream::println!(
        "Revisions continue after {}, leases and locks from {}.\n\
         Clients continue with their files if they know the address {}.\n\
         Machines that enrolled later have no roles, and their keys in escrow are lost; see `kvctl fleet`.\n\
         Agents and services keep later versions of encryption keys; `kvctl fleet return-keys` brings them back.\n\
         Those of earlier releases delete them, so before this node starts, see docs/guides/lost-keys.md.",
        restored.revision,
        utc(generation.leases_from_ms),
        generation.address,
    );
    Ok(())
}

impl VerifyArguments {
    pub(super) fn execute(mut self) -> Result<(), Box<dyn Error>> {
        forbid_core_dumps()?;
        let _copy = self.key.copy_if_piped(&mut self.file)?;
        let trust = self.key.trust()?;
        let (holder, _) = self.key.holder(&self.file, &self.key.secrets.read()?)?;
        let lock = || match &holder {
            Some(holder) => Lock::Key(holder.unlock()),
            None => Lock::None,
        };
        let begun = Instant::now();
        let backup = BackupReader::open(&self.file)?;
        let header = backup.header().clone();
        let contents = backup::verify(backup, &trust, &lock())?;
        let maker = match header.member_name.as_str() {
            "" => String::new(),
            name => format!(", made by {name}"),
        };
        anstream::println!(
            "{} is valid: cluster {} ({}) at revision {}, log index {}{maker}.\n\
             {} keys, {} older values; state hash {}; checked in {:.0?}.",
            self.file.display(),
            header.cluster_name,
            header.cluster_id,
            header.revision,
            header.index,
            header.keys,
            contents.history_rows,
            hex::encode(&header.state_hash),
            begun.elapsed(),
        );
        if self.drill {
            let (begun, scratch) = (Instant::now(), tempfile::tempdir()?);
            let backup = BackupReader::open(&self.file)?;
            let drilled = backup::drill(backup, &trust, &lock(), scratch.path())?;
            anstream::println!(
                "Test restore: {} keys, {} older values, state hash {}; {:.0?}. The temporary folder was deleted.",
                drilled.keys,
                drilled.past_rows,
                hex::encode(drilled.state_hash),
                begun.elapsed(),
            );
        }
        Ok(())
    }
}

impl BackupKey {
    /// A backup is read several times. So a pipe is copied to a file that ends with the process, and `backup` becomes its path.
    fn copy_if_piped(&self, backup: &mut PathBuf) -> Result<Option<File>, Box<dyn Error>> {
        let is_input = |path: &Path| path == "-" || path == "/dev/stdin";
        let mut pipe: Box<dyn io::Read> = if is_input(backup) {
            if self.shares_file.as_deref().is_some_and(is_input) {
                return Err("standard input cannot carry both the backup and the shares; name a file for one of them".into());
            }
            Box::new(io::stdin())
        } else if backup.metadata().is_ok_and(|it| it.file_type().is_fifo()) {
            Box::new(guarded_fs::open(&*backup)?)
        } else {
            return Ok(None);
        };
        let failed = |error| {
            format!(
                "could not copy the backup to a temporary file: {error}; TMPDIR selects its folder"
            )
        };
        let mut copy = tempfile::tempfile().map_err(failed)?;
        let bytes = io::copy(&mut pipe, &mut copy).map_err(failed)?;
        *backup = format!("/proc/self/fd/{}", copy.as_raw_fd()).into();
        anstream::eprintln!(
            "Read {bytes} bytes from the pipe into the temporary file {}.",
            backup.display()
        );
        Ok(Some(copy))
    }

    /// Whose backups are accepted.
    fn trust(&self) -> Result<Trust, Box<dyn Error>> {
        let Some(path) = &self.authority else {
            return Ok(Trust::AsItSays);
        };
        let certificate = guarded_fs::open(path)
            .map_err(rustls_pki_types::pem::Error::Io)
            .and_then(CertificateDer::from_pem_reader)
            .map_err(|error| format!("{} is not a certificate: {error}", path.display()))?;
        Ok(Trust::Authority(certificate))
    }

    /// The key that opens the backup, and the CAs in a node's folder. Prompts for shares at a terminal if the backup is
    /// encrypted and no key was given.
    fn holder(
        &self,
        backup: &Path,
        secrets: &Secrets,
    ) -> Result<(Option<Holder>, Vec<CertificateAuthority>), Box<dyn Error>> {
        if let Some(path) = &self.node_dir {
            let owner = AsOwner::of(path)?;
            let mut dir = NodeDir::open_without_data(owner.path())?;
            let unlock = secrets.unlock()?;
            dir.unlock_with(owner.as_caller(|| unlock.ask_for(&dir, None))??);
            let holder = Holder::of_node(&dir)?;
            let authorities = [dir.authority().ok(), dir.next_authority().unwrap_or(None)];
            return Ok((Some(holder), authorities.into_iter().flatten().collect()));
        }
        let warn = |warning| anstream::eprintln!("warning: {warning}");
        let holder = match &self.shares_file {
            Some(path) => Some(Holder::of_good_shares(path, warn)?),
            None if let Some(key) = secrets.recovery_key()? => Some(Holder::Recovery(key)),
            None if BackupReader::open(backup)?.is_sealed() && io::stdin().is_terminal() => {
                Some(Holder::of_typed_shares()?)
            }
            None => None,
        };
        Ok((holder, Vec::new()))
    }
}
