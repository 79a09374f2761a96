//! A web service with an embedded replica. Three of them form a cluster that survives the loss of one:
//!
//! ```sh
//! service() { cargo run -p holdfast-server --example embedded_service -- "$@"; }
//! service /tmp/a 127.0.0.1:8081 127.0.0.1:7101 &
//! service /tmp/b 127.0.0.1:8082 127.0.0.1:7102 "$(curl -sX POST 127.0.0.1:8081/token)" &
//! service /tmp/c 127.0.0.1:8083 127.0.0.1:7103 "$(curl -sX POST 127.0.0.1:8081/token)" &
//! curl -X PUT -d hello 127.0.0.1:8081/greeting
//! curl 127.0.0.1:8083/greeting
//! ```

use std::{env, error::Error, sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post},
};
use holdfast_server::{
    Embedded,
    client::{Client, Role},
    node::Node,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [dir, http, listen, rest @ ..] = &arguments[..] else {
        return Err("usage: embedded_service DIR HTTP_ADDRESS REPLICA_ADDRESS [TOKEN]".into());
    };
    let name = listen.replace(['.', ':'], "-");
    let replica = Embedded::new(dir).name(format!("n-{name}")).listen(listen);
    let replica = match rest.first() {
        Some(token) => replica.join(token),
        None => replica.found("shop"),
    };
    let node = Arc::new(replica.start().await?);

    let service = Router::new()
        .route("/{key}", get(read).put(write))
        .route("/token", post(token))
        .route("/ready", get(ready).with_state(Arc::clone(&node)))
        .with_state(node.client());
    let listener = tokio::net::TcpListener::bind(http).await?;
    println!("serving at {http}");
    let stopped = async { drop(tokio::signal::ctrl_c().await) };
    axum::serve(listener, service)
        .with_graceful_shutdown(stopped)
        .await?;
    if let Some(node) = Arc::into_inner(node) {
        node.shutdown().await;
    }
    Ok(())
}

type Answer = Result<String, (StatusCode, String)>;

fn failed(error: impl Error) -> (StatusCode, String) {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

async fn read(State(client): State<Client>, Path(key): Path<String>) -> Answer {
    let found = client.get(format!("shop/{key}")).await.map_err(failed)?;
    let found = found.ok_or((StatusCode::NOT_FOUND, "no such key".to_owned()))?;
    Ok(found.value().to_string())
}

async fn write(State(client): State<Client>, Path(key): Path<String>, value: String) -> Answer {
    let written = client.put(format!("shop/{key}"), value).await;
    Ok(written.map_err(failed)?.revision.to_string())
}

/// Whoever has the token can add a replica, so a real service protects this.
async fn token(State(client): State<Client>) -> Answer {
    let hour = Duration::from_secs(3600);
    let token = client.cluster().create_token(Role::Voter, hour, None).await;
    Ok(token.map_err(failed)?.token)
}

async fn ready(State(node): State<Arc<Node>>) -> Answer {
    let ready = node.health().ready().map(|()| "ready".to_owned());
    ready.map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, why))
}
