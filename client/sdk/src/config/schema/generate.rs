//! Generates schemas from Rust types.

use schemars::{JsonSchema, generate::SchemaSettings};

use super::ConfigSchema;
use crate::ConfigBuilder;

impl<T: JsonSchema> ConfigBuilder<T> {
    /// Publishes the schema of this configuration. Servers then refuse a change that the type does not accept, and `kvctl
    /// explain` shows the descriptions of its fields.
    ///
    /// The service needs the right to write below `schemas/`, followed by the prefix and its name. Without that right, it
    /// works as before, and a warning is logged.
    ///
    /// ```no_run
    /// use holdfast_client::Client;
    /// use schemars::JsonSchema;
    ///
    /// #[derive(serde::Deserialize, JsonSchema)]
    /// struct Billing {
    ///     /// How long to wait for the bank.
    ///     #[schemars(range(min = 1, max = 600))]
    ///     timeout_seconds: u64,
    /// }
    ///
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let config = client
    ///     .config::<Billing>("billing/")
    ///     .schema("web", env!("CARGO_PKG_VERSION"))
    ///     .open()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn schema(self, service: impl Into<String>, version: impl Into<String>) -> Self {
        self.publishes(|prefix| schema_of::<T>(prefix, &service.into(), &version.into()))
    }
}

pub(in crate::config) fn schema_of<T: JsonSchema>(
    prefix: &str,
    service: &str,
    version: &str,
) -> ConfigSchema {
    let settings = SchemaSettings::draft2020_12().for_deserialize();
    let json = settings.into_generator().into_root_schema_for::<T>();
    let mut schema = ConfigSchema::new(prefix, service, version, json.to_value());
    schema.lenient = true;
    schema
}
