//! Why the secret in escrow is not up to date.

use std::{io, path::PathBuf};

use holdfast_client::{Capability, KeyError, ReadError, RecipeError, WriteError};

use crate::reconcile::hook::HookError;

/// Ends one round. The next one tries again.
#[derive(Debug, thiserror::Error)]
pub(super) enum EscrowError {
    #[error(
        "{identity} may not {capability} its own keys in escrow; give it a role with \
         read,create:escrow/{{identity}}/, which reveals no secret"
    )]
    Denied {
        identity: String,
        capability: Capability,
    },
    #[error(
        "the secret has to be replaced, but many were deposited lately; a new one follows after a pause. Check \
         that the agent does not crash, that its programs work, and that no two tables change the same secret"
    )]
    TooManyDeposits,
    #[error("the program of an earlier agent still runs; end it if it hangs")]
    StillRunning,
    #[error(
        "the program has succeeded, but its check does not find the new secret; correct one of them"
    )]
    NotApplied,
    #[error("cannot check the secret: {0}")]
    Check(Box<Self>),
    #[error("cannot lock {path}: {1}", path = .0.display())]
    Lock(PathBuf, io::Error),
    #[error("cannot write {path}: {1}", path = .0.display())]
    Save(PathBuf, io::Error),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Recipe(#[from] RecipeError),
    #[error(transparent)]
    Program(#[from] HookError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl EscrowError {
    /// Whether it says nothing about this machine, so that the cluster need not hear of it later.
    pub(super) fn is_outage(&self) -> bool {
        matches!(
            self,
            Self::Read(ReadError::Unreachable { .. })
                | Self::Write(WriteError::Unreachable { .. } | WriteError::Unknown { .. })
        )
    }
}
