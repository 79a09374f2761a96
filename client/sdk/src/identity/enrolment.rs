//! A machine gets its identity with a token.
//!
//! The key is on the disk before the request is sent, and the context file is written last. So an interrupted enrolment
//! is repeated with the same key, which uses the token once.

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use holdfast_model::token::{ENROLMENT, JOIN, REVOKED, TokenText, WAITING};
use holdfast_os::{Replacement, guarded_fs, host_name};
use holdfast_proto::{Timestamp, v1};
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use x509_parser::extensions::GeneralName;

use crate::{
    Client, ClientKey, ClientOptions, ConnectError, Context, IssuedCertificate, Reason,
    error::{Failure, within},
    transport::{attempt::Attempt, connect::Dialer, credentials::Credentials, node::Nodes, tls},
};

/// The request of a machine for an identity: an enrolment token, and the name to ask for.
///
/// ```no_run
/// use holdfast_client::{Client, Context, identity::Enrolment};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let path = std::path::Path::new("/var/lib/billing/context.toml");
/// if !path.exists() {
///     Enrolment::from_file("/etc/billing/token")?.write_context(path).await?;
/// }
/// let client = Client::connect(&Context::load(path)?).await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Enrolment {
    token: TokenText<2>,
    name: String,
    timeout: Duration,
    connection: Option<Client>,
}

/// The identity that an enrolment has obtained.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Enrolled {
    /// The name of the identity: `client/NAME`.
    pub identity: String,
    /// The roles of the identity: those of the token, and those that the name had before.
    pub roles: Vec<String>,
    /// When the certificate expires.
    pub expires_at: Timestamp,
    /// The context of the identity, for [`Client::connect`].
    pub context: Context,
}

/// Why a machine was not enrolled.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnrolmentError {
    /// The text is not an enrolment token.
    #[error("{0}")]
    Malformed(&'static str),
    /// The cluster refuses the token or the name, or the token is for another cluster. Repeating
    /// the call does not help.
    #[error("{0}")]
    Refused(String),
    /// The name is taken. The message says what an administrator can run. After that, repeat the
    /// call with the same key.
    #[error("{0}")]
    Waiting(String),
    /// A sign-in was refused, because the identity of the account was revoked. That is final.
    #[error("{0}")]
    Revoked(String),
    /// A sign-in asked for no role. The identity, if there is one, has lost its roles.
    #[error("this account has no role; ask an administrator to add it to a group that has one")]
    NoRole,
    /// No server has answered in time. Repeat the call.
    #[error("{0}")]
    Unavailable(String),
    /// The context exists already. The token was not used.
    #[error("{} exists already; use it, or choose another folder", .0.display())]
    Exists(PathBuf),
    /// A file cannot be read or written.
    #[error("cannot use {}", path.display())]
    File {
        /// The path of the file that cannot be read or written.
        path: PathBuf,
        /// The error from the operating system.
        source: io::Error,
    },
}

impl Enrolment {
    /// Creates an enrolment from the text of a token. It asks for the name that the token was made
    /// for, or else for the host name in lower case.
    pub fn new(token: &str) -> Result<Self, EnrolmentError> {
        let text = token.trim_start_matches('\u{feff}').trim();
        let malformed = EnrolmentError::Malformed(match text {
            _ if text.starts_with(ENROLMENT) => {
                "the token is damaged or truncated; copy all of it, in one line"
            }
            _ if text.starts_with(JOIN) => {
                "this token is for a node (`kvd join`); create one for clients with `kvctl identity token`"
            }
            _ => {
                "not an enrolment token: it does not begin with hfe1-; create one with `kvctl identity token`"
            }
        });
        let token = text.strip_prefix(ENROLMENT).and_then(TokenText::decode);
        let token = token
            .filter(|token| token.fields.len() > 1)
            .ok_or(malformed)?;
        Ok(Self {
            name: if token.fields[0].contains('*') {
                host_name().to_lowercase()
            } else {
                token.fields[0].clone()
            },
            token,
            timeout: ClientOptions::default().request_timeout,
            connection: None,
        })
    }

    /// Creates an enrolment from a token in a file, which is in UTF-8 or UTF-16.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, EnrolmentError> {
        let path = path.as_ref();
        let read = guarded_fs::open(path).and_then(|file| {
            let mut bytes = zeroize::Zeroizing::new(Vec::new());
            io::Read::read_to_end(&mut io::Read::take(file, MAX_FILE_BYTES), &mut bytes)?;
            Ok(bytes)
        });
        let mut bytes = read.map_err(unusable(path))?;
        // Drops byte order marks, line breaks and the zeros of UTF-16.
        bytes.retain(u8::is_ascii_graphic);
        Self::new(&String::from_utf8_lossy(&bytes))
    }

    /// Sets the name that the enrolment asks for.
    #[must_use]
    pub fn with_name(self, name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..self
        }
    }

    /// Limits how long the enrolment waits for a server. Default: 10 s.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Uses the connections of this client, which needs no role, instead of the addresses and the CA in the token. A
    /// client follows new members and a planned replacement of the CA, so a sign-in token then keeps working.
    #[must_use]
    pub fn through(self, client: &Client) -> Self {
        Self {
            connection: Some(client.clone()),
            ..self
        }
    }

    /// The name that the enrolment asks for.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates a key, enrols it, and writes a context to `path`. The files `ca.crt`, and a `.crt`
    /// and a `.key` with the name of the context, are written beside it. After an interruption,
    /// call this method again.
    pub async fn write_context(&self, path: impl AsRef<Path>) -> Result<Enrolled, EnrolmentError> {
        let path = path.as_ref().to_owned();
        let files = ContextFiles(path.clone());
        let _lock = files.blocking(ContextFiles::lock).await?;
        let (key, is_new) = files.blocking(ContextFiles::key).await?;
        let mut enrolled = match self.request(&key).await {
            Err(error @ EnrolmentError::Refused(_)) if is_new => {
                files.blocking(ContextFiles::remove_key).await?;
                return Err(error);
            }
            result => result?,
        };
        let context = enrolled.context.clone();
        files.blocking(move |files| files.write(&context)).await?;
        enrolled.context.file = Some(path);
        Ok(enrolled)
    }

    /// Gives the context at `path` a new certificate, also after the CA was replaced. The context
    /// keeps its key and its name.
    ///
    /// Returns `None` if the context is not of the token's cluster, or if it has a valid
    /// certificate and knows the token's CA.
    pub async fn renew_context(
        &self,
        path: impl AsRef<Path>,
    ) -> Result<Option<Enrolled>, EnrolmentError> {
        let files = ContextFiles(path.as_ref().to_owned());
        let Some((name, key)) = files
            .blocking({
                let token = self.token.clone();
                move |files| Ok(files.outdated(&token))
            })
            .await?
        else {
            return Ok(None);
        };
        let mut enrolled = self.clone().with_name(name).request(&key).await?;
        let context = enrolled.context.clone();
        files.blocking(move |files| files.renew(&context)).await?;
        enrolled.context.file = Some(files.0);
        Ok(Some(enrolled))
    }

    /// Enrols a key without writing any file.
    pub async fn request(&self, key: &ClientKey) -> Result<Enrolled, EnrolmentError> {
        self.send(v1::EnrollRequest::default(), key).await
    }

    /// Signs a person in with a sign-in token, as `sso.NAME` in lower case. The key of the session exists only in the
    /// returned context. [`AccessClient::sign_out`](crate::AccessClient::sign_out) ends the session.
    ///
    /// `subject` identifies the account for good, for example by the issuer and the subject of OpenID Connect. `roles`
    /// are some of the token's, and replace those of the identity, also in its other sessions.
    pub async fn sign_in(
        &self,
        name: &str,
        subject: &str,
        roles: &[String],
    ) -> Result<Enrolled, EnrolmentError> {
        if subject.is_empty() {
            return Err(EnrolmentError::Malformed("a sign-in needs a subject"));
        }
        let request = v1::EnrollRequest {
            subject: subject.to_owned(),
            roles: roles.to_vec(),
            ..v1::EnrollRequest::default()
        };
        let person = self
            .clone()
            .with_name(format!("sso.{}", name.to_ascii_lowercase()));
        person.send(request, &ClientKey::generate()).await
    }

    /// Returns the roles that this sign-in token can grant. The call changes nothing.
    pub async fn sign_in_roles(&self) -> Result<Vec<String>, EnrolmentError> {
        // A stranger without roles gets no identity, and the answer lists the token's roles.
        let stranger = format!("sso.{:032x}", rand::random::<u128>());
        let request = v1::EnrollRequest {
            subject: stranger.clone(),
            ..v1::EnrollRequest::default()
        };
        let (stranger, key) = (self.clone().with_name(stranger), ClientKey::generate());
        Ok(stranger.call(request, &key).await?.roles)
    }

    async fn call(
        &self,
        request: v1::EnrollRequest,
        key: &ClientKey,
    ) -> Result<v1::EnrollResponse, EnrolmentError> {
        let client = self
            .client()
            .map_err(|error| EnrolmentError::Refused(error.to_string()))?;
        let request = v1::EnrollRequest {
            secret: self.token.secret.to_vec().into(),
            name: self.name.clone(),
            certificate_request: key.request(),
            ..request
        };
        let rpc = async |attempt: Attempt, request| attempt.access().enroll(request).await;
        let response = client.send_write(&request, rpc);
        let response = response.await.map_err(|failure| self.error(failure))?;
        Ok(response.message)
    }

    async fn send(
        &self,
        request: v1::EnrollRequest,
        key: &ClientKey,
    ) -> Result<Enrolled, EnrolmentError> {
        let response = self.call(request, key).await?;
        if response.certificate.is_empty() {
            return Err(EnrolmentError::NoRole);
        }
        let issued = IssuedCertificate {
            certificate: response.certificate,
            authority: response.authority,
            expires_at: Timestamp::from_millis(response.expires_at_ms),
        };
        Ok(Enrolled {
            identity: response.identity,
            roles: response.roles,
            expires_at: issued.expires_at,
            context: issued.context(key, &self.token.cluster, response.endpoints),
        })
    }

    fn client(&self) -> Result<Client, ConnectError> {
        if let Some(client) = &self.connection {
            return Ok(client.with_timeout(self.timeout));
        }
        let options = ClientOptions {
            request_timeout: self.timeout,
            connections_per_endpoint: 1,
            ..ClientOptions::default()
        };
        let config = tls::pinned_config(&self.token.cluster, &self.token.pins);
        let dialer = Dialer::new(
            Credentials::with_config(&Context::default(), config),
            &options,
        );
        let nodes = Nodes::from_endpoints(&self.token.fields[1..], dialer)?;
        Ok(Client::new(
            nodes,
            options,
            self.token.cluster.clone(),
            None,
        ))
    }

    fn error(&self, failure: Failure) -> EnrolmentError {
        let endpoints = self.token.fields[1..].join(", ");
        match failure {
            Failure::Refused(status) if Reason::of(&status) == Reason::NotRecorded => {
                EnrolmentError::Unavailable(status.message().to_owned())
            }
            Failure::Refused(status) if status.metadata().contains_key(WAITING) => {
                EnrolmentError::Waiting(status.message().to_owned())
            }
            Failure::Refused(status) if status.metadata().contains_key(REVOKED) => {
                EnrolmentError::Revoked(status.message().to_owned())
            }
            Failure::Refused(status) => EnrolmentError::Refused(status.message().to_owned()),
            // Its message advises a context, which this machine does not have yet.
            Failure::Untrusted { .. } => EnrolmentError::Refused(format!(
                "the token is not from the cluster at {endpoints}, its CA was replaced since, or this machine's \
                 clock is wrong; the token was not sent, ask an administrator for a new one"
            )),
            Failure::Unknown { waited, last } | Failure::Unreachable { waited, last } => {
                EnrolmentError::Unavailable(format!(
                    "no server has enrolled this machine{} (last: {last}); check that it reaches \
                     {endpoints}, and repeat this",
                    within(waited)
                ))
            }
        }
    }
}

impl fmt::Debug for Enrolment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Enrolment")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// The files of the context at this path.
#[derive(Clone)]
struct ContextFiles(PathBuf);

impl ContextFiles {
    async fn blocking<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<R, EnrolmentError> + Send + 'static,
    ) -> Result<R, EnrolmentError> {
        let files = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&files)).await;
        done.map_err(io::Error::other).map_err(unusable(&self.0))?
    }

    /// Creates the folder, and waits for other enrolments into it. Not every system can lock a folder.
    fn lock(&self) -> Result<Option<fs::File>, EnrolmentError> {
        let folder = self.0.with_file_name("");
        guarded_fs::create_dir_all(&folder, 0o755).map_err(unusable(&folder))?;
        let opened = if cfg!(windows) {
            guarded_fs::open_to_write(
                folder.join(".lock"),
                holdfast_os::write_options(0o600).create(true),
            )
        } else {
            fs::File::open(Path::new(".").join(folder))
        };
        Ok(opened.ok().filter(|folder| folder.lock().is_ok()))
    }

    /// The key of an interrupted enrolment, or a new one and `true`.
    fn key(&self) -> Result<(ClientKey, bool), EnrolmentError> {
        let path = self.0.with_extension("key");
        let ca = self.0.with_file_name(CA);
        if self.0.exists() {
            return Err(EnrolmentError::Exists(self.0.clone()));
        }
        // Another user may have placed it there.
        #[cfg(windows)]
        guarded_fs::entry(&path).map_err(unusable(&path))?;
        match guarded_fs::read_to_string(&path) {
            Ok(pem) => {
                let key =
                    ClientKey::from_pem(&pem).ok_or_else(|| io::Error::other("it is not a key"));
                return Ok((key.map_err(unusable(&path))?, false));
            }
            // It belongs to another context, perhaps of another cluster.
            Err(_) if ca.exists() => return Err(EnrolmentError::Exists(ca)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(unusable(&path)(error)),
        }
        let key = ClientKey::generate();
        write(&path, key.pem().expose().as_bytes(), 0o600)?;
        Ok((key, true))
    }

    /// The name and the key, if it is a context of the token's cluster that has expired, or has missed a replacement of the CA.
    fn outdated(&self, token: &TokenText<2>) -> Option<(String, ClientKey)> {
        let (context, cluster) = (Context::load(&self.0).ok()?, &token.cluster);
        let mut trusted = CertificateDer::pem_slice_iter(&context.ca).flatten();
        let knows_ca = trusted.any(|ca| tls::is_pinned(&ca, &token.pins));
        if context.cluster != *cluster || knows_ca && context.validity()?.1 > SystemTime::now() {
            return None;
        }
        let certificate = CertificateDer::from_pem_slice(&context.cert).ok()?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).ok()?;
        let prefix = format!("holdfast://{cluster}/client/");
        let mut names = parsed
            .subject_alternative_name()
            .ok()??
            .value
            .general_names
            .iter();
        let name = names.find_map(|name| match name {
            GeneralName::URI(uri) => uri.strip_prefix(&prefix),
            _ => None,
        });
        Some((
            name?.to_owned(),
            ClientKey::from_pem(str::from_utf8(&context.key).ok()?)?,
        ))
    }

    /// The certificate comes last, so that an interrupted renewal is repeated.
    fn renew(&self, context: &Context) -> Result<(), EnrolmentError> {
        let [ca, cert] = [&context.ca, &context.cert].map(|pem| String::from_utf8_lossy(pem));
        Context::set_endpoints(&self.0, &context.endpoints)
            .and_then(|()| Context::renew(&self.0, &ca, &cert))
            .map_err(io::Error::other)
            .map_err(unusable(&self.0))
    }

    fn remove_key(&self) -> Result<(), EnrolmentError> {
        let path = self.0.with_extension("key");
        guarded_fs::entry(&path)
            .and_then(fs::remove_file)
            .map_err(unusable(&path))
    }

    fn write(&self, context: &Context) -> Result<(), EnrolmentError> {
        let stem = self.0.file_stem().unwrap_or_default().to_string_lossy();
        // An identity may be called `ca`.
        let cert = if stem == "ca" {
            "client.crt".to_owned()
        } else {
            format!("{stem}.crt")
        };
        write(&self.0.with_file_name(CA), &context.ca, 0o644)?;
        write(&self.0.with_file_name(&cert), &context.cert, 0o644)?;
        let text = Context::file_text(
            &context.cluster,
            &context.endpoints,
            CA,
            cert,
            format!("{stem}.key"),
        );
        write(&self.0, text.as_bytes(), 0o644)
    }
}

/// Atomic and durable.
fn write(path: &Path, content: &[u8], mode: u32) -> Result<(), EnrolmentError> {
    guarded_fs::entry(path)
        .and_then(|entry| {
            Replacement::begin_concurrently(entry, mode)?
                .with(content)?
                .commit()
        })
        .map_err(unusable(path))
}

fn unusable(path: &Path) -> impl FnOnce(io::Error) -> EnrolmentError {
    move |source| EnrolmentError::File {
        path: path.to_owned(),
        source,
    }
}

const CA: &str = "ca.crt";
const MAX_FILE_BYTES: u64 = 16 * 1024;
