//! Connections to the members of etcd: addresses, TLS and login.

use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::{AuthenticateRequest, auth_client::AuthClient};
use tonic::{
    Request,
    metadata::AsciiMetadataValue,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Uri},
};
use zeroize::Zeroizing;

use super::{
    EtcdArguments,
    error::{MigrationError, root_cause},
};
use crate::{error::CommandError, plaintext, session::Session};

/// Connects to one member at a time.
pub(super) struct Connector {
    /// Not empty. The first one is in use.
    endpoints: Vec<Endpoint>,
    login: Option<(String, Zeroizing<String>)>,
}

/// An authenticated connection to one member.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) channel: Channel,
    token: Option<AsciiMetadataValue>,
}

impl Connector {
    pub(super) fn new(arguments: &EtcdArguments, session: &Session) -> Result<Self, CommandError> {
        let endpoints = arguments
            .from_etcd
            .iter()
            .map(|address| endpoint(address.trim(), arguments));
        let endpoints: Vec<Endpoint> = endpoints.collect::<Result<_, _>>()?;
        let login = match (&arguments.etcd_user, &arguments.etcd_password_file) {
            (Some(user), Some(file)) => Some((user.clone(), plaintext::read_password(file)?)),
            _ => None,
        };
        let is_plaintext = |endpoint: &Endpoint| endpoint.uri().scheme_str() == Some("http");
        if login.is_some() && endpoints.iter().any(is_plaintext) {
            session
                .output
                .warn("the password is sent in plaintext; use https:// if etcd has TLS");
        }
        Ok(Self { endpoints, login })
    }

    pub(super) fn members(&self) -> usize {
        self.endpoints.len()
    }

    pub(super) fn address(&self) -> &Uri {
        self.endpoints[0].uri()
    }

    pub(super) fn select_next(&mut self) {
        self.endpoints.rotate_left(1);
    }

    pub(super) async fn connect(&self) -> Result<Connection, MigrationError> {
        let channel = self.endpoints[0].connect().await;
        let channel = channel.map_err(|error| MigrationError::Unavailable(root_cause(&error)))?;
        let Some((name, password)) = &self.login else {
            return Ok(Connection {
                channel,
                token: None,
            });
        };
        let request = AuthenticateRequest {
            name: name.clone(),
            password: password.to_string(),
        };
        let response = AuthClient::new(channel.clone())
            .authenticate(request)
            .await?;
        let mut token: AsciiMetadataValue = response.get_ref().token.parse().map_err(|_| {
            MigrationError::fatal(
                "the login returned an invalid token; check that --from-etcd names etcd",
            )
        })?;
        token.set_sensitive(true);
        Ok(Connection {
            channel,
            token: Some(token),
        })
    }
}

impl Connection {
    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        // Without this, a watch on a partitioned member stays open and receives nothing.
        metadata.insert("hasleader", AsciiMetadataValue::from_static("true"));
        if let Some(token) = &self.token {
            metadata.insert("token", token.clone());
        }
        request
    }
}

fn endpoint(address: &str, arguments: &EtcdArguments) -> Result<Endpoint, CommandError> {
    if address.contains('@') {
        return Err(CommandError::usage(
            "an endpoint of --from-etcd contains credentials; use --etcd-user and --etcd-password-file",
        ));
    }
    let has_certificates = arguments.etcd_cacert.is_some() || arguments.etcd_cert.is_some();
    let url = match (address.contains("://"), has_certificates) {
        (true, _) => address.to_owned(),
        (false, true) => format!("https://{address}"),
        (false, false) => format!("http://{address}"),
    };
    let invalid = || {
        CommandError::usage(format!(
            "'{address}' is not an endpoint of etcd; write https://HOST:PORT or http://HOST:PORT"
        ))
    };
    let uri: Uri = url.parse().map_err(|_| invalid())?;
    let endpoint = Endpoint::from(uri.clone())
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE);
    match (uri.scheme_str(), uri.host()) {
        (Some("https"), Some(host)) => {
            let tls = tls(arguments)?.domain_name(host.trim_matches(['[', ']']));
            endpoint.tls_config(tls).map_err(|error| {
                CommandError::usage(format!(
                    "could not set up TLS for {address}: {}; check the PEM files of --etcd-cacert, --etcd-cert and \
                     --etcd-key",
                    root_cause(&error)
                ))
            })
        }
        (Some("http"), _) if has_certificates => Err(CommandError::usage(format!(
            "{address} is plaintext, so the certificates would not be used; write https://"
        ))),
        (Some("http"), _) => Ok(endpoint),
        _ => Err(invalid()),
    }
}

fn tls(arguments: &EtcdArguments) -> Result<ClientTlsConfig, CommandError> {
    let config = ClientTlsConfig::new();
    let config = match &arguments.etcd_cacert {
        Some(file) => {
            config.ca_certificate(Certificate::from_pem(plaintext::read_file(file)?.expose()))
        }
        None => {
            let mut system = rustls::RootCertStore::empty();
            system.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            config.trust_anchors(system.roots)
        }
    };
    let (Some(certificate), Some(key)) = (&arguments.etcd_cert, &arguments.etcd_key) else {
        return Ok(config);
    };
    let (certificate, key) = (
        plaintext::read_file(certificate)?,
        plaintext::read_file(key)?,
    );
    Ok(config.identity(Identity::from_pem(certificate.expose(), key.expose())))
}

/// By default, etcd closes connections that ping more often than every 5 s.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
