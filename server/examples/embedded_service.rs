//! A web service with an embedded replica. Three of them form a cluster that survives the loss of one:
//!
//! ```sh
//! export CLUSTER_SECRET=$(openssl rand -hex 32) ADDRESSES=127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103
//! service() { cargo run -p holdfast-server --example embedded_service -- "$@"; }
//! service /tmp/a 127.0.0.1:8081 127.0.0.1:7101 &
//! service /tmp/b 127.0.0.1:8082 127.0.0.1:7102 &
//! service /tmp/c 127.0.0.1:8083 127.0.0.1:7103 &
//! curl -X PUT -d hello 127.0.0.1:8081/greeting
//! curl 127.0.0.1:8083/greeting
//! ```

use std::{env, error::Error, sync::Arc};

use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::get,
};
use holdfast_server::{Embedded, client::Client, node::Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [dir, http, listen] = &arguments[..] else {
        return Err("usage: embedded_service DIR HTTP_ADDRESS REPLICA_ADDRESS".into());
    };
    tracing_subscriber::fmt()
        .with_env_filter("holdfast=warn")
        .init();
    let replica = Embedded::new(dir).listen(listen).cluster(
        env::var("CLUSTER_SECRET")?,
        env::var("ADDRESSES")?.split(','),
    );
    let node = Arc::new(replica.start().await?);

    let service = Router::new()
        .route("/{key}", get(read).put(write))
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

async fn ready(State(node): State<Arc<Node>>) -> Answer {
    let ready = node.health().ready().map(|()| "ready".to_owned());
    ready.map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, why))
}
