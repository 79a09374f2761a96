//! What a backup contains, and who can read it.

use std::{
    fs::File,
    io::{self, Write},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use holdfast_core::State;
use holdfast_disk::SnapshotJob;
use holdfast_kernel::{audit, dir::NodeDir, identity::CertificateAuthority, keyring::lineage};
use holdfast_proto::log::v1::BackupHeader;
use holdfast_seal::{
    Keyring, PublicKey, Recipient, RecoveryKey,
    stream::{self, Reader, Unlock},
};

use super::{BackupError, BackupReader, format};

/// A backup to be written.
pub(crate) struct Content {
    pub(crate) job: SnapshotJob,
    /// With it, members that join later can read the backup.
    pub(crate) keyring: Option<Arc<Keyring>>,
    pub(crate) at_ms: u64,
    pub(crate) scheduled: bool,
}

impl Content {
    /// Writes and syncs the file, as the node of `dir`. Blocks.
    pub(crate) fn write(self, dir: &NodeDir, path: &Path, file: File) -> Result<(), BackupError> {
        let (state, configuration) = (self.job.state(), dir.configuration());
        let cluster = state.cluster();
        let holders = holders(state);
        let mut readers: Vec<Reader<'_>> = holders
            .iter()
            .map(|(recipient, key)| Reader::Holder(*recipient, key))
            .collect();
        readers.extend(self.keyring.iter().map(|it| Reader::Epoch(it.newest())));
        let current = dir.holds_authority().then(|| dir.authority()).transpose()?;
        let seal = |authority| seal_authority(authority, state, &readers, path);
        let header = BackupHeader {
            cluster_id: configuration.cluster_id.clone(),
            cluster_name: cluster.map_or_else(String::new, |cluster| cluster.name.to_string()),
            lineage: cluster.map_or_else(String::new, |cluster| cluster.lineage.to_string()),
            member: configuration.id.0,
            member_name: configuration.name.to_string(),
            index: self.job.index(),
            revision: state.revision(),
            state_hash: Bytes::copy_from_slice(state.hash().as_bytes()),
            at_ms: self.at_ms,
            keys: state.usage().keys,
            body: 0,
            epoch: state.newest_epoch().map_or(0, |epoch| epoch.epoch),
            scheduled: self.scheduled,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            sealed_authority: seal(current)?.into(),
            sealed_next_authority: seal(dir.next_authority()?)?.into(),
            generation: dir.generation()?.encode(),
            audit: true,
        };
        let members: Vec<_> = state.members().map(|member| member.id).collect();
        let archive = |to: &mut dyn Write| {
            audit::backup::write(&dir.audit(), configuration.id, members.into_iter(), to)
                .map_err(|error| BackupError::io(path, "written", error))?;
            Ok(self.job.write_to(to)?)
        };
        format::write(
            path,
            file,
            header,
            &readers,
            &dir.signing_identity()?,
            archive,
        )
    }
}

impl BackupReader {
    /// The cluster CA, if the backup has its key. Only after [`BackupReader::check`].
    pub(crate) fn authority(
        &self,
        shares: &RecoveryKey,
    ) -> Result<Option<CertificateAuthority>, BackupError> {
        self.open_authority(
            &self.header().sealed_authority,
            &self.signed_under()?,
            shares,
        )
    }

    /// The same for the CA with this certificate, which was replacing it.
    pub(crate) fn next_authority(
        &self,
        certificate: &[u8],
        shares: &RecoveryKey,
    ) -> Result<Option<CertificateAuthority>, BackupError> {
        self.open_authority(&self.header().sealed_next_authority, certificate, shares)
    }

    /// The certificate of the CA that was in use.
    pub(crate) fn signed_under(&self) -> Result<Bytes, BackupError> {
        Ok(self.signature()?.0.authority)
    }

    fn open_authority(
        &self,
        sealed: &[u8],
        certificate: &[u8],
        shares: &RecoveryKey,
    ) -> Result<Option<CertificateAuthority>, BackupError> {
        if sealed.is_empty() {
            return Ok(None);
        }
        let opened = stream::open_bytes(sealed, AUTHORITY, &Unlock::Recovery(shares))
            .and_then(|key| {
                CertificateAuthority::from_der(certificate, key.expose()).map_err(io::Error::other)
            })
            .map_err(|error| {
                BackupError::damaged(self.path(), format!("the key of its CA: {error}"))
            });
        opened.map(Some)
    }
}

/// Only for the recovery shares: learners read the rest of the backup, and must not get the key.
fn seal_authority(
    authority: Option<CertificateAuthority>,
    state: &State,
    readers: &[Reader<'_>],
    path: &Path,
) -> Result<Vec<u8>, BackupError> {
    let is_shares = |reader: &&Reader<'_>| matches!(reader, Reader::Holder(Recipient::Recovery, _));
    match readers.iter().find(is_shares).zip(authority) {
        Some((shares, authority)) => {
            let key = authority.key().to_der();
            stream::seal_bytes(&key, lineage(state).as_ref(), AUTHORITY, &[*shares])
                .map_err(|error| BackupError::io(path, "written", error))
        }
        None => Ok(Vec::new()),
    }
}

/// The keys of the members and the recovery key. Without a keyring there are no secrets, and the backup is not encrypted.
fn holders(state: &State) -> Vec<(Recipient, PublicKey)> {
    let Some(recovery) = state.recovery() else {
        return Vec::new();
    };
    let members = state
        .key_holders()
        .map(|(id, key)| (Recipient::Member(id.0), &key.public_key));
    members
        .chain([(Recipient::Recovery, &recovery.public_key)])
        .filter_map(|(recipient, key)| Some((recipient, PublicKey::from_bytes(key).ok()?)))
        .collect()
}

const AUTHORITY: &[u8] = b"holdfast backup authority 1\n";
