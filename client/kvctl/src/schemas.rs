//! What services expect of a key, from the schemas that they published.

use holdfast_client::{
    Client, ConfigSchema, Entry, FieldDescription, Key, KeyRange, Operation, RangeOptions,
    SchemaChecker, Transaction, Value, ValueKind, limits,
};
use holdfast_model::layer::split_layer;
use serde_json::{Value as Json, json};

use crate::{error::CommandError, output::Output};

/// The schemas of all services.
pub(crate) struct Schemas(Vec<SchemaChecker>);

/// What one service expects of a field.
pub(crate) struct Expectation<'a> {
    schema: &'a ConfigSchema,
    field: FieldDescription,
}

impl Schemas {
    /// Reads the schemas for keys with the same first part as `near`. The caller may not be allowed to read the others.
    pub(crate) async fn read(client: &Client, near: &str) -> Result<Self, CommandError> {
        let folder = match near.split('/').next().unwrap_or_default() {
            "" => String::new(),
            first => format!("{first}/"),
        };
        let range = KeyRange::prefix(format!("{}{folder}", ConfigSchema::PREFIX));
        let page = client.range_all(range, RangeOptions::default()).await?;
        Ok(Self(page.entries.iter().filter_map(prepare).collect()))
    }

    /// For advice that a command can do without: none if the caller may not read schemas.
    pub(crate) async fn read_if_allowed(client: &Client, near: &str) -> Self {
        Self::read(client, near).await.unwrap_or(Self(Vec::new()))
    }

    /// Leaves out those that the cluster does not enforce, with a warning.
    pub(crate) async fn in_force(mut self, client: &Client, output: &Output) -> Self {
        let findings = client
            .cluster()
            .health()
            .await
            .map(|health| health.findings)
            .unwrap_or_default();
        self.0.retain(|checker| {
            let key = checker
                .schema()
                .key()
                .map(|key| key.to_string())
                .unwrap_or_default();
            let invalid = findings
                .iter()
                .find(|finding| finding.id == "record-invalid" && finding.subject == key);
            invalid
                .inspect(|finding| output.warn(&finding.description))
                .is_none()
        });
        self
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &SchemaChecker> {
        self.0.iter()
    }

    /// What each service expects of a key.
    pub(crate) fn expectations(&self, key: &Key) -> Vec<Expectation<'_>> {
        let all = self.0.iter().filter_map(|checker| {
            let field = checker.describe(field(checker, key)?)?;
            let schema = checker.schema();
            Some(Expectation { schema, field })
        });
        all.collect()
    }

    /// The type that all services with this field expect.
    pub(crate) fn kind(&self, key: &Key) -> Option<ValueKind> {
        let mut kinds = self
            .0
            .iter()
            .filter_map(|checker| checker.kind(field(checker, key)?));
        kinds
            .next()
            .filter(|first| kinds.all(|kind| kind == *first))
    }

    /// Warns about keys that no service under the same prefix knows.
    pub(crate) fn warn_about_unknown<'a>(
        &self,
        output: &Output,
        keys: impl IntoIterator<Item = &'a Key>,
    ) {
        for key in keys {
            let asked: Vec<_> = self
                .0
                .iter()
                .filter_map(|checker| Some((checker, checker.unknown(field(checker, key)?))))
                .collect();
            let Some((checker, Some(unknown))) = asked.first() else {
                continue;
            };
            if asked.iter().any(|(_, unknown)| unknown.is_none()) {
                continue;
            }
            let schema = checker.schema();
            let similar = unknown
                .similar
                .as_ref()
                .map(|similar| format!("; did you mean {}{similar}?", schema.prefix));
            output.warn(format_args!(
                "{} {} ignores {key}{}",
                schema.service,
                schema.version,
                similar.unwrap_or_default()
            ));
        }
    }
}

/// Warns about the schemas and the rules of records that a write would break. `None` deletes a key. Finds
/// none if the caller may not read the keys, or the node is too old. Returns whether it has found any.
pub(crate) async fn warn_about_refused<'a>(
    output: &Output,
    client: &Client,
    changes: impl IntoIterator<Item = (&'a Key, Option<&'a Value>)>,
) -> bool {
    let mut batches = vec![(Transaction::new(), 0)];
    for (key, value) in changes {
        let (batch, bytes) = batches.pop().unwrap_or_default();
        let size = key.as_bytes().len() + value.map_or(0, Value::size);
        let (batch, bytes) = if batch.operations() == limits::TRANSACTION_OPERATIONS
            || bytes + size > limits::VALUE_BYTES
        {
            batches.push((batch, bytes));
            (Transaction::new(), 0)
        } else {
            (batch, bytes)
        };
        let operation = match value {
            None => Operation::delete(key),
            // Schemas check only the name of a secret.
            Some(Value::Sealed(_)) => Operation::put_secret(key, ""),
            Some(value) => Operation::put(key, value.clone()),
        };
        batches.push((batch.then(operation), bytes + size));
    }
    let mut is_refused = false;
    for (batch, _) in batches
        .into_iter()
        .filter(|(batch, _)| batch.operations() > 0)
    {
        for problem in client.preview(batch).await.unwrap_or_default() {
            output.warn(format_args!("this would be refused: {problem}"));
            is_refused = true;
        }
    }
    is_refused
}

impl Expectation<'_> {
    /// One line: `web 1.4.2: integer from 1 to 600, default 30. How long to wait for the bank.`
    pub(crate) fn describe(&self) -> String {
        let Self { schema, field } = self;
        let mut parts = Vec::new();
        if !field.allowed.is_empty() {
            parts.push(field.allowed.clone());
        }
        if let Some(default) = &field.default {
            parts.push(format!("default {default}"));
        }
        let mut line = format!(
            "{} {}: {}",
            schema.service,
            schema.version,
            parts.join(", ")
        );
        if !field.description.is_empty() {
            let end = if parts.is_empty() { "" } else { ". " };
            line.push_str(end);
            line.push_str(&field.description);
        }
        line
    }

    pub(crate) fn to_json(&self) -> Json {
        json!({
            "service": self.schema.service,
            "version": self.schema.version,
            "allowed": self.field.allowed,
            "default": self.field.default,
            "description": self.field.description,
        })
    }
}

fn prepare(entry: &Entry) -> Option<SchemaChecker> {
    let schema = ConfigSchema::stored_at(&entry.key, entry.value.as_ref()?.as_str()?).ok()?;
    SchemaChecker::new(schema).ok()
}

/// The field that a key is under the prefix of a schema, without its role or node.
fn field<'a>(checker: &SchemaChecker, key: &'a Key) -> Option<&'a str> {
    let name = key.as_str()?.strip_prefix(&checker.schema().prefix)?;
    Some(split_layer(name).0).filter(|field| !field.is_empty())
}
