//! `schema show`: the fields of each service.

use serde_json::{Value as Json, json};

use crate::{
    convert::prefix::{self, PrefixArgument},
    error::CommandError,
    schemas::Schemas,
    session::Session,
};

/// Show the fields that services expect, with their allowed values and defaults
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::optional("Only settings with this prefix [default: all]")
))]
pub(crate) struct Show {
    #[command(flatten)]
    prefix: PrefixArgument,
}

impl Show {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let schemas = Schemas::read(&client, self.prefix.beginning()).await?;
        let schemas = schemas.in_force(&client, &session.output).await;
        let chosen = schemas
            .iter()
            .filter(|one| one.schema().prefix.starts_with(self.prefix.beginning()));
        if session.is_json() {
            let all = chosen.map(|one| json!(one.schema()));
            return session.output.json(&Json::Array(all.collect()));
        }
        let mut rows = Vec::new();
        for checker in chosen {
            let schema = checker.schema();
            for field in checker.fields() {
                let described = checker.describe(&field).unwrap_or_default();
                rows.push([
                    format!("{}{field}", schema.prefix),
                    described.allowed,
                    described
                        .default
                        .map_or_else(String::new, |it| it.to_string()),
                    format!("{} {}", schema.service, schema.version),
                    described.description,
                ]);
            }
        }
        if rows.is_empty() {
            session.output.info(
                "no service has published a schema; services that use the SDK do so with `ConfigBuilder::schema`",
            );
            return Ok(());
        }
        let headings = ["KEY", "ALLOWED", "DEFAULT", "SERVICE", "DESCRIPTION"];
        session.output.rows(headings, rows)
    }
}
