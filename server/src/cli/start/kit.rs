//! The recovery kit: a folder of root with all that a restore needs besides the backup.
//!
//! Invariants: (1) Nothing in a folder that is not this cluster's kit is replaced. (2) The cluster learns of recovery
//! shares only after they are in the kit. (3) The administrator's context leaves the node's folder only after it is in the kit.

use std::{
    error::Error,
    fs, io,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Component, Path, PathBuf},
    time::SystemTime,
};

use holdfast_client::{Client, Context};
use holdfast_kernel::dir::{
    CONTEXT, NodeDir,
    configuration::NodeConfiguration,
    files::{self, Mode, failed},
};
use holdfast_os::guarded_fs;
use holdfast_seal::Protector;
use zeroize::Zeroizing;

use super::resolved;
use crate::{
    cli::{issuer::Issuer, owner::AsOwner, recovery_shares},
    features::recovery::kit::NOTE,
    setup::operator::ADMIN,
};

/// A checked place for the kit of the node in `dir`.
pub(crate) struct Kit {
    path: PathBuf,
    dir: PathBuf,
}

impl Kit {
    /// Chooses the place and checks it. Changes nothing.
    pub(crate) fn plan(
        named: Option<&Path>,
        dir: &Path,
        node: &NodeConfiguration,
    ) -> Result<Self, String> {
        let dir = resolved(dir);
        let path = match named {
            Some(named) => resolved(named),
            None if node.key_protector == Protector::File => {
                PathBuf::from(format!("{}-recovery-kit", dir.display()))
            }
            None => return Err(NEEDS_PLACE.to_owned()),
        };
        let this = Self { path, dir };
        match this.objection(node) {
            None => Ok(this),
            Some(why) => Err(format!(
                "the recovery kit cannot be in {}: {why}; nothing was written, name another folder with \
                 --recovery-kit",
                this.path.display()
            )),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the kit of this cluster was begun here, and has not left.
    pub(crate) fn exists(&self, cluster: &str) -> bool {
        let text = fs::read_to_string(self.path.join(README));
        text.is_ok_and(|text| text.starts_with(&title(cluster)))
    }

    /// A protected folder has no context. So before the first start encrypts the key of the CA, this writes one for the kit.
    pub(crate) fn prepare_context(&self) -> Result<(), Box<dyn Error>> {
        let owner = AsOwner::of(&self.dir)?;
        let node = NodeDir::open_without_lock(owner.path())?;
        if node.protector() != Protector::File && !node.has_sealed_keys() {
            let folder = owner.path().join(CONTEXT);
            Issuer::load(&node)?.renew(&folder, ADMIN, SystemTime::now())?;
        }
        Ok(())
    }

    /// Writes and verifies the kit, unless the cluster accepts secrets already. `root` is the context of `client`.
    pub(crate) async fn complete(
        &self,
        client: &Client,
        root: &Context,
    ) -> Result<(), Box<dyn Error>> {
        let status = client.keyring().status().await?;
        let shares = self.path.join("shares.txt");
        if status.recovery.is_none() {
            self.write(root)?;
        } else if !status.accepts_secrets() && !shares.exists() {
            return Err("the cluster has unverified recovery shares that are not in this kit; name their kit \
                        with --recovery-kit, or verify them with `kvctl keyring verify-recovery`"
                .into());
        }
        let enabled = recovery_shares::enable_secrets(client, &shares, SHARES_HEADING).await;
        enabled.map_err(|error| error as Box<dyn Error>)
    }

    fn objection(&self, node: &NodeConfiguration) -> Option<String> {
        let backups = node.backup.folder.as_ref();
        let backups = backups.map(|folder| resolved(&self.dir.join(folder)));
        let overlaps =
            |other: &PathBuf| self.path.starts_with(other) || other.starts_with(&self.path);
        if self
            .path
            .components()
            .any(|part| part == Component::ParentDir)
        {
            return Some("`..` follows a folder that does not exist".to_owned());
        }
        if overlaps(&self.dir) || backups.as_ref().is_some_and(overlaps) {
            return Some("it must be apart from the node's data and backups".to_owned());
        }
        if guarded_fs::is_shared(&self.path.join(README)) {
            return Some("another user than root can change that place".to_owned());
        }
        // An interrupted write leaves the temporary file.
        let is_foreign = |entry: fs::DirEntry| entry.file_name() != "README.txt.new";
        match fs::read_dir(&self.path) {
            Ok(entries) => (entries.flatten().any(is_foreign) && !self.exists(&node.cluster_id))
                .then(|| "it has other files, perhaps the kit of another cluster".to_owned()),
            Err(error) => (error.kind() != io::ErrorKind::NotFound).then(|| error.to_string()),
        }
    }

    fn write(&self, root: &Context) -> Result<(), Box<dyn Error>> {
        self.create_folder()?;
        let readme = title(&root.cluster) + INSTRUCTIONS;
        self.put(README, readme.as_bytes())?;
        self.put("ca.crt", &root.ca)?;
        for name in ADMIN_FILES {
            let file = self.dir.join(CONTEXT).join(name);
            match guarded_fs::read(&file).map(Zeroizing::new) {
                Ok(content) => self.put(name, &content)?,
                // An earlier run, or the user, has moved it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(failed("could not read", &file)(error).into()),
            }
        }
        let owner = AsOwner::of(&self.dir)?;
        let path = self.path.to_string_lossy();
        files::write_atomically(&owner.path().join(NOTE), path.as_bytes(), Mode::Private)?;
        for name in ADMIN_FILES {
            files::remove(&owner.path().join(CONTEXT).join(name))?;
        }
        Ok(())
    }

    fn create_folder(&self) -> Result<(), Box<dyn Error>> {
        files::create_private_folder(&self.path)?;
        let private = fs::set_permissions(&self.path, fs::Permissions::from_mode(0o700));
        let found = private.and_then(|()| fs::symlink_metadata(&self.path))?;
        if found.uid() != 0 || found.mode() & 0o077 != 0 {
            return Err(
                "other users could read the folder; name one on a file system with Unix modes"
                    .into(),
            );
        }
        Ok(holdfast_os::sync_folder(
            self.path.parent().unwrap_or(&self.path),
        )?)
    }

    /// Writes a file, and verifies it.
    fn put(&self, name: &str, content: &[u8]) -> Result<(), Box<dyn Error>> {
        let file = self.path.join(name);
        files::write_atomically(&file, content, Mode::Private)?;
        if *Zeroizing::new(fs::read(&file)?) == content {
            Ok(())
        } else {
            Err(format!("{name} differs from what was written; check the disk").into())
        }
    }
}

fn title(cluster: &str) -> String {
    format!("Recovery kit of the Holdfast cluster {cluster}\n")
}

const README: &str = "README.txt";
const ADMIN_FILES: [&str; 3] = ["admin.toml", "admin.crt", "admin.key"];
const NEEDS_PLACE: &str = "a recovery kit on this disk would defeat the protection of the node key; nothing \
    was written. Name its place with --recovery-kit FOLDER, for instance on a removable disk";
const SHARES_HEADING: &str = "# Recovery shares: any two of them open all secrets in a backup.\n";
const INSTRUCTIONS: &str = "
Keep this folder off the nodes and apart from the backups. It gives access to every secret.

  shares.txt   three recovery shares, one per line; any two open a backup
  ca.crt       proves that a backup is of this cluster
  admin.*      the administrator's context: kvctl --context admin.toml status

If all nodes are lost, run this here, on an empty machine with an address that clients know:

  kvd restore --keep-identity --from BACKUP --shares-file shares.txt --authority ca.crt --listen HOST:7101
  systemctl enable --now holdfast

After you replace the cluster CA or the recovery shares, replace these files too.
The manual has the details, in /usr/share/doc/holdfast/docs/guides/recovery.md.
";
