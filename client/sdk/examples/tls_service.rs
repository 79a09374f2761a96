//! An HTTPS service whose certificate follows the cluster: a renewal needs no restart, and the
//! service also starts while all servers are down.
//!
//! Run `kvd dev` in one terminal; in another, with the context that it prints:
//! `kvctl certificate import web --file web.crt --file web.key`, then
//! `HOLDFAST_CONTEXT=… cargo run -p holdfast-client --example tls_service -- web /tmp/web-cache
//! 127.0.0.1:8443`

use std::{env, error::Error, sync::Arc, time::Duration};

use axum::{Router, extract::State, routing::get, serve::Listener};
#[cfg(feature = "hsm")]
use holdfast_client::certificates::SecurityModule;
use holdfast_client::{Client, ClientOptions, Context, certificates::TlsCertificate};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto::Builder,
    service::TowerToHyperService,
};
use serde_json::json;
use tokio::{net::TcpListener, time::timeout};
use tokio_rustls::TlsAcceptor;

/// How long a client may take for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [name, folder, address] = &arguments[..] else {
        return Err("usage: tls_service CERTIFICATE CACHE_FOLDER ADDRESS".into());
    };
    // Connects on first use, so that the service starts while all servers are down.
    let client = Client::lazy(&Context::discover()?, ClientOptions::default())?;
    let certificate = client.tls_certificate(name.parse()?).cache(folder);
    // If the private key is in a security module, each host has its library and PIN.
    #[cfg(feature = "hsm")]
    let certificate = match (env::var("PKCS11_LIBRARY"), env::var("PKCS11_PIN")) {
        (Ok(library), Ok(pin)) => certificate.security_module(SecurityModule::load(library, pin)?),
        _ => certificate,
    };
    // As text, since `main` would print the fields of the error.
    let certificate = certificate.open().await.map_err(|e| e.to_string())?;
    let tls = certificate.server_config();
    let router = Router::new()
        .route("/", get(status_page))
        .with_state(certificate);

    let tls = TlsAcceptor::from(Arc::new(tls));
    let mut listener = TcpListener::bind(address).await?;
    println!("listening on https://{}", listener.local_addr()?);
    loop {
        let (stream, _) = Listener::accept(&mut listener).await;
        let (tls, service) = (tls.clone(), TowerToHyperService::new(router.clone()));
        tokio::spawn(async move {
            match timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
                Ok(Ok(stream)) => {
                    let http = Builder::new(TokioExecutor::new()).http1_only();
                    // Fails only if the client has disconnected.
                    let _ = http.serve_connection(TokioIo::new(stream), service).await;
                }
                Ok(Err(error)) => eprintln!("a handshake failed: {error}"),
                Err(_) => eprintln!("a client did not complete its handshake"),
            }
        });
    }
}

/// The certificate in use, and why a newer one is not.
async fn status_page(State(certificate): State<TlsCertificate>) -> String {
    let status = certificate.status();
    let page = json!({
        "fingerprint": status.certificate.fingerprint,
        "revision": status.revision.get(),
        "cached": status.cache.map(|cache| cache.revision),
        "problem": status.problem,
    });
    page.to_string()
}
