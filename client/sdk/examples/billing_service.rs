//! A service with typed settings, encrypted data and TLS, which also starts while all servers are down.
//!
//! `docs/guides/sdk-certificates.md` has the commands that prepare the cluster for it.

use std::{env, process::ExitCode, sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::{
    Client, ClientOptions, Config, Context,
    certificates::{CertificateDecryptor, CertificateEncryptor},
    transit::TransitKey,
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(serde::Deserialize)]
struct Settings {
    timeout_seconds: u64,
}

/// Each part follows the cluster, and works while all servers are down.
struct Service {
    settings: Config<Settings>,
    key: TransitKey,
    encryptor: CertificateEncryptor,
    decryptor: CertificateDecryptor,
    tls: TlsAcceptor,
}

impl Service {
    async fn open() -> Result<Self, Error> {
        let client = Client::lazy(&Context::discover()?, ClientOptions::default())?;
        let certificates = client.certificates();
        let settings = client.config("billing/");
        let key = client.transit().key("billing".parse()?, "billing runs");
        let encryptor = certificates.live_encryptor("billing-data".parse()?);
        let decryptor = certificates.decryptor("billing-data".parse()?, "billing runs");
        let web = client.tls_certificate("billing-web".parse()?);

        let tls = web.cache("cache").open().await?.server_config();
        Ok(Self {
            settings: settings.cache("cache").open().await?,
            key: key.cache("cache").open().await?,
            encryptor: encryptor.cache("cache").open().await?,
            decryptor: decryptor.cache("cache").open().await?,
            tls: TlsAcceptor::from(Arc::new(tls)),
        })
    }

    async fn answer(&self, request: &str) -> Result<Vec<u8>, Error> {
        Ok(match request.split_once(' ') {
            Some(("encrypt", text)) => self.key.encrypt(text.as_bytes(), b"").await?.into(),
            Some(("decrypt", text)) => self.key.decrypt(text, b"").await?.expose().clone(),
            Some(("seal", text)) => {
                let sealed = self.encryptor.seal_authenticated(text.as_bytes()).await?;
                BASE64_STANDARD.encode(sealed).into()
            }
            Some(("open", text)) => {
                let sealed = BASE64_STANDARD.decode(text)?;
                let opened = self.decryptor.open_authenticated(&sealed).await?;
                opened.expose().clone()
            }
            _ => format!("timeout: {} s", self.settings.load().timeout_seconds).into(),
        })
    }

    /// Answers one line.
    async fn serve(self: Arc<Self>, stream: TcpStream) -> Result<(), Error> {
        let mut stream = BufReader::new(self.tls.accept(stream).await?);
        let mut request = String::new();
        (&mut stream).take(65_536).read_line(&mut request).await?;
        let answer = self.answer(request.trim_end()).await;
        let answer = answer.unwrap_or_else(|error| format!("error: {error}").into());
        stream.write_all(&[&answer[..], b"\n"].concat()).await?;
        Ok(stream.shutdown().await?)
    }
}

async fn run() -> Result<(), Error> {
    let address = env::args().nth(1).ok_or("name an address to listen on")?;
    let service = Arc::new(Service::open().await?);
    let listener = TcpListener::bind(&address).await?;
    println!("listening on {address}");
    loop {
        let (stream, _) = listener.accept().await?;
        let limit = Duration::from_secs(service.settings.load().timeout_seconds);
        tokio::spawn(tokio::time::timeout(limit, service.clone().serve(stream)));
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("error: {error}");
    }
    ExitCode::FAILURE
}
