//! Issues the context of an operator from the folder of a voter.

use std::{
    path::{Path, PathBuf},
    time::SystemTime,
};

use holdfast_client::Context;
use holdfast_kernel::{dir::NodeDir, identity::CertificateAuthority};

use crate::setup::operator::{OperatorError, write_context};

/// The cluster CA and the address of a voter.
pub(super) struct Issuer {
    authority: CertificateAuthority,
    address: String,
}

impl Issuer {
    pub(super) fn load(dir: &NodeDir) -> Result<Self, OperatorError> {
        if !dir.holds_authority() {
            return Err(OperatorError::NoAuthority {
                path: dir.path().to_owned(),
            });
        }
        Ok(Self {
            authority: dir.authority()?,
            address: dir.configuration().advertise.clone(),
        })
    }

    /// Writes a context into `folder`. An existing one keeps its endpoints.
    pub(super) fn renew(
        self,
        folder: &Path,
        name: &str,
        now: SystemTime,
    ) -> Result<PathBuf, OperatorError> {
        let known = Context::load(folder.join(format!("{name}.toml")));
        let endpoints = match known {
            Ok(known) if !known.endpoints.is_empty() => known.endpoints,
            _ => vec![self.address],
        };
        write_context(folder, &self.authority, name, &endpoints, now)
    }
}
