//! The HTTPS server and its routes.

use std::{sync::Arc, time::Duration};

use axum::routing::{get, post, put};
use axum::{Router, extract::State, http::header, middleware, response::Html, serve::Listener};
use hyper_util::{rt::TokioIo, rt::TokioTimer, service::TowerToHyperService};
use tokio::{net::TcpListener, time};

use crate::answer::{Answer, unavailable};
use crate::{Shop, admin, certificate, say, sign_in, status};

pub(crate) async fn serve(address: &str, shop: &Shop, password: &str) -> anyhow::Result<()> {
    let password = blake3::hash(password.as_bytes());
    let routes = Router::new()
        .route("/settings", get(admin::show).put(admin::save))
        .route("/history", get(admin::history))
        .route("/undo/{revision}", post(admin::undo))
        .route("/certificate", put(certificate::upload))
        .route("/certificate/{fingerprint}", put(certificate::go_back))
        .route("/key/{shown}", post(admin::rotate_key))
        .route("/backup", post(admin::download_backup))
        .route("/status", get(status::show))
        // The routes above need the password.
        .route_layer(middleware::from_fn_with_state(password, sign_in::check))
        .route("/", get(Html(include_str!("page.html"))))
        .route("/page.mjs", get((JAVASCRIPT, include_str!("page.mjs"))))
        .route(
            "/request.mjs",
            get((JAVASCRIPT, include_str!("request.mjs"))),
        )
        .route("/greeting", get(greeting))
        .route("/ready", get(ready))
        .with_state(shop.clone());
    let tls = tokio_rustls::TlsAcceptor::from(Arc::new(shop.certificate.server_config()));
    let mut listener = TcpListener::bind(address).await?;
    say(format!("serving at https://{address}"));
    loop {
        let (stream, _) = Listener::accept(&mut listener).await;
        let handshake = time::timeout(Duration::from_secs(10), tls.accept(stream));
        let routes = TowerToHyperService::new(routes.clone());
        tokio::spawn(async move {
            let stream = TokioIo::new(handshake.await??);
            let mut http = hyper::server::conn::http1::Builder::new();
            http.timer(TokioTimer::new());
            anyhow::Ok(http.serve_connection(stream, routes).await?)
        });
    }
}

async fn greeting(shop: State<Shop>) -> Answer<String> {
    match shop.settings.current() {
        Some(settings) => Ok(settings.greeting.clone()),
        None => Err(unavailable("this shop is not set up yet")),
    }
}

/// Not `Health::ready`, which needs a majority: the survivor of two nodes cannot save, but it still serves.
async fn ready(shop: State<Shop>) -> Answer<()> {
    shop.health.alive().map_err(unavailable)
}

const JAVASCRIPT: [(header::HeaderName, &str); 1] = [(header::CONTENT_TYPE, "text/javascript")];
