//! A service that encrypts and decrypts with the SDK, over the network and with its own identity.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context as _, Result};
use holdfast_client::{
    Client, ClientOptions, Context,
    certificates::{CertificateDecryptor, CertificateEncryptor, CertificateLoader},
    transit::TransitKey,
};
use tokio::runtime::Runtime;

use super::{
    NAME,
    history::{Kind, WITHOUT_CACHE},
    new_runtime,
    server::Server,
    version::Ciphertext,
};

pub(super) struct Service {
    /// Of its identity and its instance.
    pub(super) name: String,
    kind: Kind,
    context: Context,
    cache: Option<PathBuf>,
    running: Option<(Keys, Runtime)>,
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
        Self {
            kind,
            context: server.issue_identity(&name),
            cache: (index != WITHOUT_CACHE).then(|| server.folder.join(&name)),
            running: None,
            name,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn lacks_encryptor(&self) -> bool {
        matches!(self.running, Some((Keys::OnlyDecrypting(_), _)))
    }

    pub(super) fn start(&mut self) -> Result<()> {
        self.stop();
        let runtime = new_runtime();
        self.running = Some((runtime.block_on(self.open())?, runtime));
        Ok(())
    }

    pub(super) fn stop(&mut self) {
        self.running = None;
    }

    pub(super) fn encrypt(&self, plaintext: &str) -> Result<Ciphertext> {
        let bytes = self.call("encrypt", async |keys| match keys {
            Keys::Named(key) => Ok(key.encrypt(plaintext.as_bytes(), b"").await?.into_bytes()),
            Keys::Certificate(_, encryptor) => Ok(encryptor.seal(plaintext.as_bytes()).await?),
            Keys::OnlyDecrypting(_) => anyhow::bail!("its encryptor has not opened"),
        })?;
        let plaintext = plaintext.to_owned();
        Ok(Ciphertext { bytes, plaintext })
    }

    /// Panics if the result is another plaintext.
    pub(super) fn decrypt(&self, Ciphertext { bytes, plaintext }: &Ciphertext) -> Result<()> {
        let opened = self.call("decrypt", async |keys| match keys {
            Keys::Named(key) => Ok(key.decrypt(str::from_utf8(bytes)?, b"").await?),
            Keys::Certificate(decryptor, _) | Keys::OnlyDecrypting(decryptor) => {
                Ok(decryptor.open(bytes).await?)
            }
        })?;
        assert_eq!(opened.expose(), plaintext.as_bytes());
        Ok(())
    }

    fn call<T>(&self, verb: &str, call: impl AsyncFnOnce(&Keys) -> Result<T>) -> Result<T> {
        let (keys, runtime) = self.running.as_ref().expect("the service runs");
        let result = runtime.block_on(call(keys));
        result.with_context(|| format!("{} cannot {verb}", self.name))
    }

    async fn open(&self) -> Result<Keys> {
        let client = client(&self.context)?;
        if self.kind == Kind::NamedKey {
            let mut loader = client.transit().key(NAME.parse()?, "test");
            if let Some(cache) = &self.cache {
                loader = loader.cache(cache);
            }
            return Ok(Keys::Named(loader.instance(&self.name).open().await?));
        }
        let decryptor = client.certificates().decryptor(NAME.parse()?, "test");
        let decryptor = self.configure(decryptor).open().await?;
        let encryptor = client.certificates().live_encryptor(NAME.parse()?);
        Ok(match self.configure(encryptor).open().await {
            Ok(encryptor) => Keys::Certificate(decryptor, encryptor),
            Err(_) if self.cache.is_some() => Keys::OnlyDecrypting(decryptor),
            Err(error) => return Err(error.into()),
        })
    }

    fn configure<T>(&self, loader: CertificateLoader<T>) -> CertificateLoader<T> {
        match &self.cache {
            Some(cache) => loader.instance(&self.name).cache(cache),
            None => loader.instance(&self.name),
        }
    }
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
