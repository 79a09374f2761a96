//! `kvd init`: creates the folder of the first node of a new cluster.

use std::{path::PathBuf, time::SystemTime};

use holdfast_kernel::{
    dir::{
        DirError, IssuedCertificates, Maker, NodeDir, UnfinishedDir,
        configuration::NodeConfiguration,
    },
    identity::{AuthorityError, CertificateAuthority, new_cluster_id},
};
use holdfast_proto::{NodeId, NodeName};
use holdfast_seal::Protector;

use crate::setup::operator::{self, OperatorError};

/// The options of [`init`], which creates a cluster as `kvd init` does.
#[derive(Clone, Debug)]
pub struct InitOptions {
    /// The folder of the cluster's first node: new, empty, or left by an interrupted `kvd init`.
    pub dir: PathBuf,
    /// The first node's name.
    pub name: NodeName,
    /// The cluster's display name.
    pub cluster_name: String,
    /// The address at which the node listens, `HOST:PORT`.
    pub listen: String,
    /// The address at which clients and peers reach the node, if it differs from `listen`.
    pub advertise: Option<String>,
    /// The address of the node's HTTP port, if it has one.
    pub http: Option<String>,
    /// The address of the node's etcd API, if it has one.
    pub etcd: Option<String>,
    /// How the node key is protected on disk.
    pub key_protector: Protector,
}

/// Why no cluster was created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InitError {
    /// The folder or a setting cannot be used.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// A certificate could not be issued.
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    /// The operator's context could not be written.
    #[error(transparent)]
    Operator(#[from] OperatorError),
}

/// Creates the cluster CA and the first node's folder, which has an operator context unless it is protected.
pub fn init(options: &InitOptions, now: SystemTime) -> Result<NodeDir, InitError> {
    init_with_id(options, |_| new_cluster_id(), now)
}

/// Like [`init`], for a cluster whose id depends on the public key of its CA.
pub(crate) fn init_with_id(
    options: &InitOptions,
    id: impl FnOnce(&[u8]) -> String,
    now: SystemTime,
) -> Result<NodeDir, InitError> {
    holdfast_kernel::dir::refuse_nested(&options.dir)?;
    let unfinished = UnfinishedDir::begin(&options.dir, Maker::Init)?;
    let authority = CertificateAuthority::create_with_id(id, now)?;
    let name = options.name.clone();
    let mut configuration = NodeConfiguration::new(
        authority.cluster_id(),
        &options.cluster_name,
        name,
        FIRST_NODE,
        &options.listen,
    );
    configuration.advertise = options
        .advertise
        .clone()
        .unwrap_or_else(|| options.listen.clone());
    configuration.http = options.http.clone();
    configuration.etcd = options.etcd.clone();
    configuration.key_protector = options.key_protector;
    configuration.founder = true;
    unfinished.check(&configuration)?;
    let address = &configuration.advertise;
    let certificate = authority.sign_node(
        &configuration.name,
        &unfinished.key().public_key(),
        address,
        now,
    )?;
    if options.key_protector == Protector::File {
        let (folder, endpoints) = (unfinished.context(), [address.clone()]);
        operator::write_context(&folder, &authority, operator::ADMIN, &endpoints, now)?;
    }
    let certificates = IssuedCertificates {
        authority: authority.certificate(),
        authority_key: Some(authority.key()),
        certificate: &certificate,
    };
    Ok(unfinished.finish(configuration, &certificates)?)
}

const FIRST_NODE: NodeId = NodeId(1);

#[cfg(test)]
mod tests {
    use holdfast_client::Context;
    use holdfast_kernel::identity::Identity;

    use super::*;

    fn options(dir: PathBuf) -> InitOptions {
        InitOptions {
            dir,
            name: "n1".parse().unwrap(),
            cluster_name: "main".to_owned(),
            listen: "127.0.0.1:7101".to_owned(),
            advertise: None,
            http: None,
            etcd: None,
            key_protector: Protector::File,
        }
    }

    #[test]
    fn init_creates_a_runnable_node_and_an_operator_context() {
        let temp = tempfile::tempdir().unwrap();
        let dir = init(&options(temp.path().join("n1")), SystemTime::now()).unwrap();
        assert!(dir.configuration().founder);
        assert!(dir.tls(SystemTime::now()).is_ok());
        let context = Context::load(dir.context().unwrap()).unwrap();
        assert_eq!(context.cluster, dir.configuration().cluster_id);
        assert_eq!(context.endpoints, ["127.0.0.1:7101"]);
        use rustls_pki_types::{CertificateDer, pem::PemObject};
        let certificate = CertificateDer::from_pem_slice(&context.cert).unwrap();
        let identity = Identity::from_certificate(&certificate).unwrap();
        assert_eq!(identity.to_string(), "client/admin");
    }

    #[test]
    fn an_unreachable_address_is_rejected_with_advice() {
        let temp = tempfile::tempdir().unwrap();
        let mut options = options(temp.path().join("n1"));
        options.listen = "0.0.0.0:7101".to_owned();
        let error = init(&options, SystemTime::now()).err().unwrap();
        let why = std::error::Error::source(&error).unwrap().to_string();
        assert!(why.contains("--advertise"), "{why}");
        options.advertise = Some("db-1.example:7101".to_owned());
        assert!(init(&options, SystemTime::now()).is_ok());
    }
}
