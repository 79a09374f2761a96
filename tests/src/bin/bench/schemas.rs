//! What it costs to check writes against the schema of a service.

use holdfast_client::{Client, ConfigSchema, Value};
use holdfast_tests::harness::Cluster;
use serde_json::json;

use crate::throughput::{KEYS, Request, row, title};

/// Puts next to a schema, and below it.
pub(crate) async fn measure(seconds: u64) -> anyhow::Result<()> {
    title("Small puts with schemas");
    let cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    let plain = Request::Put {
        keys: KEYS,
        bytes: 64,
    };
    for (what, request) in [
        ("no schema", plain),
        ("a schema for other keys", plain),
        ("checked, one of 20 settings", Request::PutField),
    ] {
        row(&cluster, seconds, what, request).await?;
        publish(&client).await?;
    }
    Ok(())
}

async fn publish(client: &Client) -> anyhow::Result<()> {
    let fields = (0..FIELDS).map(|field| {
        let kind = json!({ "type": "integer", "minimum": 0 });
        (format!("field{field}"), kind)
    });
    let json_schema = json!({
        "type": "object",
        "properties": fields.collect::<serde_json::Map<_, _>>(),
    });
    let schema = ConfigSchema::new("checked/", "bench", "1", json_schema);
    client
        .put(schema.key()?, Value::Json(schema.to_json()))
        .await?;
    Ok(())
}

/// Number of fields of the configuration.
pub(crate) const FIELDS: u64 = 20;
