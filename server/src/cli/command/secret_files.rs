//! The files with the cluster secret and the recovery secret, which `kvd run` and the commands on a stopped node share.

use std::{fs::File, io::Read as _, path::PathBuf};

use clap::Args;
use holdfast_kernel::dir::KeyUnlock;
use holdfast_seal::RecoveryKey;
use zeroize::Zeroizing;

use crate::embedded::EmbeddedError;

#[derive(Debug, Args)]
pub(super) struct SecretFiles {
    /// File with the secret that admits the nodes of a list and opens their keys; create it with `openssl rand -hex 32`
    #[arg(long, value_name = "FILE", env = "HOLDFAST_CLUSTER_SECRET_FILE")]
    cluster_secret_file: Option<PathBuf>,
    /// File with another such secret, which opens their keys too, and their backups in place of recovery shares
    #[arg(long, value_name = "FILE", env = "HOLDFAST_RECOVERY_SECRET_FILE")]
    recovery_secret_file: Option<PathBuf>,
}

/// The content of the files.
pub(super) struct Secrets {
    pub(super) cluster: Option<Zeroizing<String>>,
    pub(super) recovery: Option<Zeroizing<String>>,
}

impl SecretFiles {
    /// Call it with the rights of the caller.
    pub(super) fn read(&self) -> Result<Secrets, String> {
        Ok(Secrets {
            cluster: read("--cluster-secret-file", self.cluster_secret_file.as_ref())?,
            recovery: read("--recovery-secret-file", self.recovery_secret_file.as_ref())?,
        })
    }
}

impl Secrets {
    pub(super) fn recovery_key(&self) -> Result<Option<RecoveryKey>, EmbeddedError> {
        let key = self.recovery.as_ref().map(|it| RecoveryKey::of_secret(it));
        key.transpose().map_err(EmbeddedError::RecoverySecret)
    }

    pub(super) fn unlock(&self) -> Result<KeyUnlock, EmbeddedError> {
        let cluster = self.cluster.as_ref().map(|it| it.as_str());
        Ok(KeyUnlock::of_secrets(cluster, self.recovery_key()?))
    }
}

/// Errors name the option, because its value may be the secret itself by mistake.
fn read(option: &str, path: Option<&PathBuf>) -> Result<Option<Zeroizing<String>>, String> {
    let Some(path) = path else {
        return Ok(None);
    };
    let mut secret = Zeroizing::new(String::with_capacity(MAX_SECRET_BYTES + 1));
    let limited = File::open(path).map(|file| file.take(MAX_SECRET_BYTES as u64 + 1));
    let why = match limited.and_then(|mut file| file.read_to_string(&mut secret)) {
        Ok(..=MAX_SECRET_BYTES) => return Ok(Some(secret)),
        Ok(_) => format!("it has more than {MAX_SECRET_BYTES} bytes"),
        Err(error) => error.to_string(),
    };
    Err(format!(
        "the file of {option} cannot be used: {why}; name a file that this user can read, with the output of `openssl rand -hex 32`"
    ))
}

const MAX_SECRET_BYTES: usize = 4096;
