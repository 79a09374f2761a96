//! Stores the schema of a running service.

use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_model::record::Record;
use holdfast_proto::Value;

use super::ConfigSchema;
use crate::{Client, Expected, Found, PutOptions, ReadError, WriteError};

/// Writes the schema unless it is stored already. Repeats that while no server is reachable.
pub(in crate::config) fn publish(client: Client, schema: ConfigSchema) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let why = match write(&client, &schema).await {
                Ok(()) => return,
                // Another instance has published it at the same time, most likely the same.
                Err(WriteError::Conflict { .. }) => continue,
                Err(WriteError::Unreachable { .. } | WriteError::Unknown { .. }) => {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                Err(why) => why,
            };
            tracing::warn!(
                prefix = schema.prefix,
                service = schema.service,
                %why,
                "the schema of the configuration was not published"
            );
            return;
        }
    })
}

/// Publishes for a program that may exit next, and whose error must not wait for a lost cluster.
pub(in crate::config) async fn publish_briefly(client: Client, schema: ConfigSchema) {
    let _ = tokio::time::timeout(BRIEF_TIMEOUT, publish(client, schema)).await;
}

async fn write(client: &Client, schema: &ConfigSchema) -> Result<(), WriteError> {
    let key = schema.key().map_err(|error| WriteError::Invalid {
        message: error.to_string(),
    })?;
    let expected = match client.get(key.clone()).await {
        Ok(Some(found)) if is_same(found.value(), schema) => return Ok(()),
        Ok(found) => {
            let present = found.as_ref().map(Found::value);
            Record::check_place(&key, present)
                .map_err(|why| WriteError::Invalid { message: why.0 })?;
            Some(found.map_or(Expected::Absent, |found| Expected::At(found.entry.modified)))
        }
        // Writing does not require the right to read.
        Err(ReadError::Denied { .. }) => None,
        Err(error) => return Err(WriteError::before_writing(error)),
    };
    let options = PutOptions {
        expected,
        ..PutOptions::default()
    };
    let value = Value::Json(schema.to_json());
    client.put_with(key, value, options).await.map(drop)
}

/// Does not compare texts, because the order of their names depends on the program's features of serde_json.
fn is_same(stored: &Value, schema: &ConfigSchema) -> bool {
    matches!(stored, Value::Json(text) if ConfigSchema::from_json(text).is_ok_and(|stored| stored == *schema))
}

const BRIEF_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
