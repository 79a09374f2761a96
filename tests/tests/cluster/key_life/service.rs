//! A service that encrypts and decrypts with the SDK, over the network with its own identity, or with an embedded replica.

use std::{cell::RefCell, path::PathBuf, sync::mpsc, time::Duration};

use anyhow::{Context as _, Result};
use futures::future::{join, join_all};
use holdfast_client::{
    Client, ClientOptions, Context, FleetEntry,
    certificates::{CertificateDecryptor, CertificateEncryptor, CertificateLoader},
    transit::TransitKey,
};
use tokio::runtime::Runtime;

use super::{
    NAME,
    history::{Kind, WITHOUT_CACHE},
    new_runtime,
    replica::Replica,
    server::Server,
    version::Ciphertext,
};

pub(super) struct Service {
    /// Of its identity and its instance, or of its member.
    pub(super) name: String,
    kind: Kind,
    running: Option<Process>,
    source: Source,
}

enum Source {
    Network {
        context: Context,
        cache: Option<PathBuf>,
    },
    Embedded(Replica),
}

struct Process {
    /// The runtime's only thread is blocked until this is dropped.
    stall: RefCell<Option<mpsc::Sender<()>>>,
    keys: Keys,
    runtime: Runtime,
}

enum Keys {
    Named(TransitKey),
    Certificate(CertificateDecryptor, CertificateEncryptor),
    /// An encryptor does not open while the cluster lacks the certificate.
    OnlyDecrypting(CertificateDecryptor),
}

impl Service {
    pub(super) fn new(server: &Server, kind: Kind, index: usize) -> Self {
        let name = format!("service-{index}");
        let source = Source::Network {
            context: server.issue_identity(&name),
            cache: (index != WITHOUT_CACHE).then(|| server.folder.join(&name)),
        };
        Self {
            name,
            kind,
            running: None,
            source,
        }
    }

    pub(super) fn embedded(server: &Server, kind: Kind, index: usize, port: u16) -> Self {
        let replica = Replica::new(server.folder.join(format!("replica-{index}")), port);
        Self {
            name: replica.name(),
            source: Source::Embedded(replica),
            kind,
            running: None,
        }
    }

    fn replica(&self) -> Option<&Replica> {
        match &self.source {
            Source::Embedded(replica) => Some(replica),
            Source::Network { .. } => None,
        }
    }

    /// Whether its keys are open.
    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn is_stalled(&self) -> bool {
        let process = self.running.as_ref();
        process.is_some_and(|it| it.stall.borrow().is_some())
    }

    /// Whether its replica runs without open keys.
    pub(super) fn is_closed(&self) -> bool {
        !self.is_running() && self.replica().is_some_and(Replica::is_running)
    }

    /// Whether new versions can reach it.
    pub(super) fn is_listening(&self) -> bool {
        match self.replica() {
            Some(replica) => replica.is_running(),
            None => self.is_running() && !self.is_stalled(),
        }
    }

    pub(super) fn must_join(&self) -> bool {
        self.replica().is_some_and(|it| !it.is_member())
    }

    pub(super) fn lacks_encryptor(&self) -> bool {
        let process = self.running.as_ref();
        process.is_some_and(|it| matches!(it.keys, Keys::OnlyDecrypting(_)))
    }

    pub(super) fn join(&mut self, server: &Server) {
        if let Source::Embedded(replica) = &mut self.source {
            replica.join(server);
        }
    }

    pub(super) fn start(&mut self) -> Result<()> {
        self.close();
        let runtime = new_runtime();
        let client = match &mut self.source {
            Source::Network { context, .. } => runtime.block_on(async { client(context) })?,
            Source::Embedded(replica) => replica.client().with_timeout(REQUEST_TIMEOUT),
        };
        self.running = Some(Process {
            stall: RefCell::default(),
            keys: runtime.block_on(self.open(client))?,
            runtime,
        });
        Ok(())
    }

    pub(super) fn close(&mut self) {
        self.running = None;
    }

    pub(super) fn stop(&mut self) {
        self.close();
        if let Source::Embedded(replica) = &mut self.source {
            replica.stop();
        }
    }

    pub(super) fn lose_replica(&mut self) {
        self.close();
        if let Source::Embedded(replica) = &mut self.source {
            replica.lose_folder();
            self.name = replica.name();
        }
    }

    /// Returns when the tasks of its keys have stopped running.
    pub(super) fn stall(&self) {
        let process = self.running.as_ref().expect("the service runs");
        let (stall, end) = mpsc::channel();
        let (begin, beginning) = mpsc::channel();
        process.stall.replace(Some(stall));
        process.runtime.spawn(async move {
            begin.send(()).unwrap();
            end.recv().unwrap_err();
        });
        beginning.recv().unwrap();
    }

    pub(super) fn wake(&self) {
        if let Some(process) = &self.running {
            process.stall.take();
        }
    }

    pub(super) fn encrypt(&self, plaintext: &str) -> Result<Ciphertext> {
        let result = self.call(async |keys| keys.encrypt(plaintext).await);
        result.with_context(|| format!("{} cannot encrypt", self.name))
    }

    /// Panics if the result is another plaintext.
    pub(super) fn decrypt(&self, ciphertext: &Ciphertext) -> Result<()> {
        let result = self.call(async |keys| keys.decrypt(ciphertext).await);
        result.with_context(|| format!("{} cannot decrypt", self.name))
    }

    /// All at the same time.
    pub(super) fn rewrap<'a>(
        &self,
        rows: impl Iterator<Item = &'a Ciphertext>,
    ) -> Vec<Result<Ciphertext>> {
        self.call(async |keys| join_all(rows.map(|row| keys.rewrap(row))).await)
    }

    /// A stall ends only after the call has begun, so the call finds the outdated state.
    fn call<T>(&self, call: impl AsyncFnOnce(&Keys) -> T) -> T {
        let process = self.running.as_ref().expect("the service runs");
        let both = join(call(&process.keys), async { self.wake() });
        process.runtime.block_on(both).0
    }

    async fn open(&self, client: Client) -> Result<Keys> {
        if self.kind == Kind::NamedKey {
            let mut loader = client.transit().key(NAME.parse()?, "test");
            if let Source::Network { cache, .. } = &self.source {
                loader = loader.instance(&self.name);
                if let Some(cache) = cache {
                    loader = loader.cache(cache);
                }
            }
            return Ok(Keys::Named(loader.open().await?));
        }
        let decryptor = client.certificates().decryptor(NAME.parse()?, "test");
        let decryptor = self.configure(decryptor).open().await?;
        let encryptor = client.certificates().live_encryptor(NAME.parse()?);
        let has_cache = !matches!(self.source, Source::Network { cache: None, .. });
        Ok(match self.configure(encryptor).open().await {
            Ok(encryptor) => Keys::Certificate(decryptor, encryptor),
            Err(_) if has_cache => Keys::OnlyDecrypting(decryptor),
            Err(error) => return Err(error.into()),
        })
    }

    /// An embedded service sets nothing, as in the guide.
    fn configure<T>(&self, loader: CertificateLoader<T>) -> CertificateLoader<T> {
        match &self.source {
            Source::Network {
                cache: Some(cache), ..
            } => loader.instance(&self.name).cache(cache),
            Source::Network { cache: None, .. } => loader.instance(&self.name),
            Source::Embedded(_) => loader,
        }
    }
}

impl Keys {
    async fn encrypt(&self, plaintext: &str) -> Result<Ciphertext> {
        let bytes = match self {
            Self::Named(key) => key.encrypt(plaintext.as_bytes(), b"").await?.into_bytes(),
            Self::Certificate(_, encryptor) => {
                encryptor.seal_authenticated(plaintext.as_bytes()).await?
            }
            Self::OnlyDecrypting(_) => anyhow::bail!("its encryptor has not opened"),
        };
        let plaintext = plaintext.to_owned();
        Ok(Ciphertext { bytes, plaintext })
    }

    async fn decrypt(&self, Ciphertext { bytes, plaintext }: &Ciphertext) -> Result<()> {
        let opened = match self {
            Self::Named(key) => key.decrypt(str::from_utf8(bytes)?, b"").await?,
            Self::Certificate(decryptor, _) | Self::OnlyDecrypting(decryptor) => {
                decryptor.open_authenticated(bytes).await?
            }
        };
        assert_eq!(opened.expose(), plaintext.as_bytes());
        Ok(())
    }

    async fn rewrap(&self, old: &Ciphertext) -> Result<Ciphertext> {
        let Self::Named(key) = self else {
            self.decrypt(old).await?;
            return self.encrypt(&old.plaintext).await;
        };
        let new = key.rewrap(str::from_utf8(&old.bytes)?, b"").await?;
        Ok(Ciphertext {
            bytes: new.into_bytes(),
            plaintext: old.plaintext.clone(),
        })
    }
}

/// Whether the service with this name has sent a report.
pub(super) fn is_from(report: &FleetEntry, service: &str) -> bool {
    report.instance.contains(service)
}

pub(super) fn client(context: &Context) -> Result<Client> {
    let options = ClientOptions {
        request_timeout: REQUEST_TIMEOUT,
        ..ClientOptions::default()
    };
    Ok(Client::lazy(context, options)?)
}

/// Short, because calls wait this long during an outage. Those that must succeed are repeated.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
