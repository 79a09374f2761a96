//! `kvd restore --keep-identity`: the checks of a recovery, for a backup.

use std::time::{Duration, SystemTime};

use holdfast_core::{RestoredCluster, State, Survivor};
use holdfast_kernel::{
    context::instance::Instance,
    dir::{DirError, files},
    identity::{
        AuthorityError, CertificateAuthority, NodeKey, authority::to_pem, is_same_ca, tls::NodeTls,
    },
};
use holdfast_proto::{NodeId, generation::SignedGeneration, v1};

use super::{Holder, RestoreError, RestoreOptions};
use crate::features::{
    backup::{BackupReader, Lock, verify},
    recovery::recover::{generation::NewGeneration, survey::Survey},
};

/// The wish to keep the cluster's id and CA.
pub(crate) struct KeepIdentity {
    /// From the folder of a former member: the CA in use, and the one that is replacing it.
    pub(crate) authorities: Vec<CertificateAuthority>,
    pub(crate) lock_delay: Option<Duration>,
}

/// A [`KeepIdentity`] that has passed its checks.
pub(super) struct Kept {
    earlier: v1::Generation,
    /// Clients may already have certificates of this CA.
    pub(super) next_authority: Option<CertificateAuthority>,
    lock_delay: Option<Duration>,
}

impl KeepIdentity {
    /// Returns the CA, unless the members in the backup can do better.
    pub(super) fn check(
        self,
        options: &RestoreOptions,
        backup: &BackupReader,
        lock: &Lock<'_>,
        now: SystemTime,
    ) -> Result<(CertificateAuthority, Kept), RestoreError> {
        let state = verify(BackupReader::open(&options.from)?, &options.trust, lock)?.state;
        let next = state.next_authority().map(|next| &next.certificate[..]);
        let (authority, next_authority) = match (&options.holder, next) {
            (Some(Holder::Recovery(shares)), None) => (backup.authority(shares)?, None),
            // The node may have had the key of a CA that was given up.
            (Some(Holder::Recovery(shares)), Some(next)) => (
                backup.authority(shares)?,
                backup.next_authority(next, shares).unwrap_or(None),
            ),
            _ => {
                let mut own = self.authorities.into_iter();
                (
                    own.next(),
                    own.find(|ca| next.is_some_and(|next| is_same_ca(ca.certificate(), next))),
                )
            }
        };
        let header = backup.header();
        let authority = authority.filter(|ca| ca.cluster_id() == header.cluster_id);
        let authority = authority.ok_or(RestoreError::NoAuthority)?;
        let earlier = SignedGeneration::decode(&header.generation).unwrap_or_default();

        let key = NodeKey::generate().map_err(AuthorityError::from)?;
        let address = options.advertise.as_ref().unwrap_or(&options.listen);
        let certificate = authority.sign_node(&options.name, &key.public_key(), address, now)?;
        let tls = NodeTls::load(&authority.certificate_pem(), &to_pem(&certificate), &key);
        let path = options.from.clone();
        let tls = tls.map_err(|source| DirError::Tls { path, source })?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime =
            runtime.map_err(files::failed("could not ask the members of", &options.from))?;
        let instance = Instance::new(tls, earlier.revision());
        let survey = runtime.block_on(Survey::of(&state, None, None, &[].into(), &instance));
        survey.check((0, header.index), |answering| {
            is_majority(&state, answering)
        })?;
        let kept = Kept {
            earlier: earlier.content,
            next_authority,
            lock_delay: self.lock_delay,
        };
        Ok((authority, kept))
    }
}

impl Kept {
    pub(super) fn generation(self, state: &State, node: RestoredCluster) -> NewGeneration {
        let survivor = Survivor {
            id: state.recovered_member_id(),
            name: node.name,
            address: node.address,
            public_key: node.public_key,
        };
        NewGeneration::new(state, survivor, &[self.earlier], self.lock_delay, 0)
    }
}

fn is_majority(state: &State, answering: &[NodeId]) -> bool {
    let voters = || {
        state
            .members()
            .filter(|one| !one.removed && one.role.votes())
    };
    2 * voters().filter(|one| answering.contains(&one.id)).count() > voters().count()
}
