//! The client's TLS credentials: those of its context, reloaded when their files change, or a renewal of them.
//!
//! Calls use new connections after a change; open streams continue. If the changed files cannot be read or do not match,
//! the previous credentials stay in use.
//!
//! A renewed certificate replaces that of the context. If those files are read-only, it is kept beside the
//! [members](MemberFile), or else in memory.

use std::{
    path::Path,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use arc_swap::ArcSwap;
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::sync::Notify;

use crate::{
    ConnectError, Context, ContextError,
    transport::{member_file::MemberFile, tls},
    user_code::catch_panic,
};

/// The TLS configuration of a context.
pub(crate) struct Credentials {
    in_use: ArcSwap<InUse>,
    /// Counts the changes of the certificate or the CA.
    changes: Arc<AtomicU64>,
    changed: Notify,
    /// Locked while the credentials change.
    seen: Mutex<FileStamps>,
    /// The files that could not be used, so that this is logged once.
    unusable: Mutex<Option<FileStamps>>,
    fallback: OnceLock<MemberFile>,
    /// Is asked instead of the cluster.
    pub(crate) issuer: OnceLock<Issuer>,
}

/// Returns new credentials, or why there are none. May block.
pub(crate) type Issuer = Box<dyn Fn() -> Result<Context, String> + Send + Sync>;

pub(crate) struct InUse {
    pub(crate) context: Context,
    pub(crate) validity: Option<(SystemTime, SystemTime)>,
    pub(crate) source: Source,
    config: Arc<ClientConfig>,
}

/// Where the certificate in use is kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Context,
    Fallback,
    Memory,
}

/// Why new credentials are not in use, or not in the context's files.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CredentialsError {
    #[error(transparent)]
    Load(ContextError),
    #[error(transparent)]
    Unusable(#[from] ConnectError),
    /// They are in use nevertheless.
    #[error("{}", with_source(.0))]
    Store(ContextError),
}

/// Modification time and length of each file; `None` if the file is not readable.
type FileStamps = Vec<Option<(SystemTime, u64)>>;

impl Credentials {
    pub(crate) fn new(context: &Context) -> Result<Arc<Self>, ConnectError> {
        Ok(Self::with_config(context, tls::client_config(context)?))
    }

    pub(crate) fn with_config(context: &Context, config: Arc<ClientConfig>) -> Arc<Self> {
        Arc::new(Self {
            in_use: ArcSwap::from_pointee(InUse {
                context: context.clone(),
                validity: context.validity(),
                source: Source::Context,
                config,
            }),
            changes: Arc::default(),
            changed: Notify::new(),
            // Empty, since the files may have changed after the context was loaded.
            seen: Mutex::default(),
            unusable: Mutex::default(),
            fallback: OnceLock::new(),
            issuer: OnceLock::new(),
        })
    }

    /// The configuration for the next connection.
    pub(crate) fn current(&self) -> Arc<ClientConfig> {
        self.reloaded().config.clone()
    }

    pub(crate) fn in_use(&self) -> arc_swap::Guard<Arc<InUse>> {
        self.in_use.load()
    }

    pub(crate) fn changes(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.changes)
    }

    /// What is in use after a look at the context's files.
    pub(crate) fn reloaded(&self) -> Arc<InUse> {
        let mut seen = self.seen.lock();
        let in_use = self.in_use.load_full();
        if let Some(file) = &in_use.context.file {
            let now = file_stamps(file);
            if *seen != now {
                match self.reload(file, &in_use) {
                    Ok(()) => *seen = now,
                    // Possibly half written. The next look tries again.
                    Err(why) => {
                        if self.unusable.lock().replace(now.clone()) != Some(now) {
                            tracing::warn!(%why, "the changed context files cannot be used");
                        }
                    }
                }
            }
        }
        self.in_use.load_full()
    }

    /// Looks at the context's files regularly. A server that refuses a revoked certificate keeps its connection open, so
    /// no new connection would read them.
    pub(crate) async fn follow_files(self: Arc<Self>) {
        while self.in_use().context.file.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let this = Arc::clone(&self);
            drop(tokio::task::spawn_blocking(move || this.reloaded()).await);
        }
    }

    fn reload(&self, file: &Path, in_use: &InUse) -> Result<(), CredentialsError> {
        let context = Context::load(file).map_err(CredentialsError::Load)?;
        if in_use.source != Source::Context && is_renewal(&in_use.context, &context) {
            Ok(())
        } else {
            self.replace(context, Source::Context)
        }
    }

    /// Uses and stores a renewed certificate (PEM). An error: it is not in the context's files. Blocks on the disk.
    pub(crate) fn renew(
        &self,
        renews: &InUse,
        ca: &str,
        cert: &str,
    ) -> Result<(), CredentialsError> {
        let context = Context {
            ca: (renews.context.other_cas() + ca).into_bytes(),
            cert: cert.into(),
            ..renews.context.clone()
        };
        tls::client_config(&context)?;
        // Someone has replaced the files meanwhile.
        if self.reloaded().context.key != context.key {
            return Ok(());
        }
        let written = context
            .file
            .iter()
            .try_for_each(|file| Context::renew(file, ca, cert));
        let source = match (&context.file, &written) {
            (Some(_), Ok(())) => Source::Context,
            _ if self.save_fallback(&context) => Source::Fallback,
            _ => Source::Memory,
        };
        let _changing = self.seen.lock();
        self.replace(context, source)?;
        written.map_err(CredentialsError::Store)
    }

    /// Asks the issuer for credentials, and uses them if they are wanted. Stores nothing. May block.
    pub(crate) fn reissue(&self, is_wanted: impl FnOnce(&Context) -> bool) -> Result<(), String> {
        let issued = catch_panic(|| self.issuer.get().map(|issuer| issuer()));
        let issued = issued.map_err(|_| "the function of `renew_with` has panicked")?;
        let issued = issued.transpose()?;
        let Some(context) = issued.filter(is_wanted) else {
            return Ok(());
        };
        let _changing = self.seen.lock();
        let replaced = self.replace(context, Source::Memory);
        replaced.map_err(|error| error.to_string())
    }

    /// Follows the issuer to another CA. A rotation does not wait for such a client, but ends its connections.
    pub(crate) async fn follow_issuer(self: &Arc<Self>) {
        if self.issuer.get().is_some() {
            let this = Arc::clone(self);
            let follow = move || this.reissue(|issued| issued.ca != this.in_use().context.ca);
            // Without an answer, the present credentials stay.
            drop(tokio::time::timeout(ISSUER_TIMEOUT, tokio::task::spawn_blocking(follow)).await);
        }
    }

    /// Continues with a renewal in this file's folders, and keeps later ones there.
    pub(crate) fn remember_in(&self, file: MemberFile) {
        let _changing = self.seen.lock();
        let own = self.in_use().context.clone();
        let name = fallback_name(&own);
        let saved = file.read(&name).filter_map(|(_, text)| {
            let (tag, content) = text.split_once('\n')?;
            let (cert, ca) = content.split_once(SEPARATOR)?;
            (tag == authenticate(&own, content)).then(|| Context {
                ca: ca.into(),
                cert: cert.into(),
                ..own.clone()
            })
        });
        let newest = saved.filter(|saved| is_renewal(saved, &own));
        if let Some(context) = newest.max_by_key(Context::validity) {
            drop(self.replace(context, Source::Fallback));
        }
        drop(self.fallback.set(file));
    }

    fn save_fallback(&self, context: &Context) -> bool {
        let content = [&context.cert, &context.ca].map(|pem| String::from_utf8_lossy(pem));
        let content = content.join(SEPARATOR);
        let text = format!("{}\n{content}", authenticate(context, &content));
        let fallback = self.fallback.get();
        fallback.is_some_and(|file| file.write_durably(&fallback_name(context), &text))
    }

    fn replace(&self, context: Context, source: Source) -> Result<(), CredentialsError> {
        let in_use = Arc::new(InUse {
            config: tls::client_config(&context)?,
            validity: context.validity(),
            context,
            source,
        });
        let before = self.in_use.swap(Arc::clone(&in_use));
        if (&before.context.cert, &before.context.ca) != (&in_use.context.cert, &in_use.context.ca)
        {
            self.changes.fetch_add(1, Ordering::Release);
            self.changed.notify_waiters();
        }
        Ok(())
    }

    pub(crate) async fn until_changed(&self) {
        self.changed.notified().await;
    }
}

fn with_source(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}

/// Whether `later` has the key of `earlier`, and another certificate that is not older.
fn is_renewal(later: &Context, earlier: &Context) -> bool {
    let is_from_future = earlier
        .validity()
        .is_some_and(|(start, _)| start > SystemTime::now());
    later.key == earlier.key
        && later.cert != earlier.cert
        && (is_from_future || later.validity() >= earlier.validity())
}

/// The file names a CA to trust, so it counts only if the holder of the private key has written it.
fn authenticate(context: &Context, content: &str) -> String {
    let tag = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, &context.key),
        content.as_bytes(),
    );
    BASE64_URL_SAFE_NO_PAD.encode(tag)
}

/// Several identities may share a folder.
fn fallback_name(context: &Context) -> String {
    format!("certificate-{}", &authenticate(context, "name")[..12])
}

fn file_stamps(context: &Path) -> FileStamps {
    let files = Context::files(context).unwrap_or_default();
    let look = |file| {
        let meta = std::fs::metadata(file).ok()?;
        Some((meta.modified().ok()?, meta.len()))
    };
    files.iter().map(look).collect()
}

/// Between the certificate and the CA in the fallback file.
const SEPARATOR: &str = "\nCA\n";
const ISSUER_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
