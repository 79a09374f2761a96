//! The causes within an [`EmbeddedError`](crate::EmbeddedError), a [`RecoverError`](crate::RecoverError) or a
//! [`StartError`](crate::node::StartError).
//!
//! Each error's message says what has happened and what to do, so most programs only print it. Match a cause if your program
//! can act on it:
//!
//! ```no_run
//! use holdfast_server::{Embedded, EmbeddedError, error::DirError};
//!
//! # async fn example(replica: Embedded) {
//! match replica.start().await {
//!     Ok(node) => println!("listening at {}", node.address()),
//!     Err(EmbeddedError::Dir(DirError::InUse { .. })) => println!("the program runs already"),
//!     Err(other) => println!("{other}"),
//! }
//! # }
//! ```

#[doc(inline)]
pub use holdfast_kernel::{
    dir::{DirError, Maker, NodeKeyFileError, configuration::ConfigurationError},
    identity::{AuthorityError, IdentityError, KeyError, TokenError, tls::TlsError},
};
#[doc(inline)]
pub use holdfast_proto::NodeNameError;

pub use crate::{
    embedded::BootstrapError,
    features::{
        backup::BackupError,
        recovery::restore::{KeyringError, RestoreError},
    },
    setup::{init::InitError, join::JoinError, operator::OperatorError},
};
