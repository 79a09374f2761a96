//! The transaction file of `kvctl txn`: JSON with conditions and operations.

use holdfast_client::{
    Condition, Key, KeyRange, Operation, Relation, Target, Transaction, limits, secret,
};
use serde::Deserialize;

use crate::convert::{
    arguments,
    value::{self, ValueError},
};

/// Description of the file in `kvctl txn --help`.
pub(super) const HELP: &str = r#"The file:
  {
    "note": "text",
    "if":   [CONDITION…]      all must be true; without any, "then" runs
    "then": [OPERATION…]
    "else": [OPERATION…]      runs if a condition is false
  }
CONDITION, for one key or for every key with a prefix:
  {"key": K, "exists": true}
  {"key": K, "revision": N}   of the newest version; 0: the key does not exist
  {"key": K, "version": N} {"key": K, "created": N} {"key": K, "lease": "00000000000000ff"}
  {"key": K, "value": VALUE}
  {"prefix": P, …}            instead of "key"
  with "relation": "equal" (default), "not_equal", "greater" or "less"
OPERATION:
  {"put": K, "value": VALUE}
  {"put_secret": K, "value": VALUE}   encrypted, with the type of VALUE
  {"delete": K} {"delete_prefix": P}
  {"get": K} {"get_prefix": P, "limit": N}
  {"txn": {"if": …, "then": …, "else": …}}
VALUE:
  a string, number, boolean or array of strings; or {"type": TYPE, "value": …} as printed by
  `-o json`, with bytes as base64 and JSON as text"#;

/// A parsed transaction file.
pub(super) struct Parsed {
    pub(super) transaction: Transaction,
    pub(super) note: Option<String>,
    pub(super) has_otherwise: bool,
}

/// Why a file does not describe a transaction.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Syntax(#[from] serde_json::Error),
    #[error("it contains no operations")]
    Empty,
    #[error("it contains {0} operations, the maximum is {max}; split it", max = limits::LARGE_TRANSACTION_OPERATIONS)]
    TooLarge(usize),
    #[error(
        "transactions can be nested at most {} deep",
        limits::TRANSACTION_DEPTH
    )]
    TooDeep,
    /// The branch, the position in it from 1, and the error there.
    #[error(r#""{0}" number {1}: {2}"#)]
    At(&'static str, usize, Box<Self>),
    #[error(r#"a condition needs "key" or "prefix""#)]
    NoKey,
    #[error("a condition needs exactly one of exists, revision, created, version, lease and value")]
    NotOneTarget,
    #[error(
        "an operation needs exactly one of put, put_secret, delete, delete_prefix, get, get_prefix and txn"
    )]
    NotOneOperation,
    #[error(r#""value" requires "put" or "put_secret"; "limit" requires "get" or "get_prefix""#)]
    MisplacedField,
    #[error(r#"a put needs a "value""#)]
    NoValue,
    #[error("the secret is not a valid VALUE")]
    Secret,
    #[error("{0}")]
    Key(String),
    #[error(transparent)]
    Value(#[from] ValueError),
    #[error("{0:?} is not a lease id of 16 hex digits")]
    Lease(String),
}

/// The keys that a valid file writes, in any branch.
pub(super) fn put_keys(json: &serde_json::Value) -> Vec<Key> {
    let fields = json.as_object().into_iter().flatten();
    let in_fields = fields.flat_map(|(name, value)| match name.as_str() {
        "put" | "put_secret" => Vec::from_iter(value.as_str().and_then(|key| parse_key(key).ok())),
        "value" => Vec::new(),
        _ => put_keys(value),
    });
    json.as_array()
        .into_iter()
        .flatten()
        .flat_map(put_keys)
        .chain(in_fields)
        .collect()
}

pub(super) fn parse(text: &str) -> Result<Parsed, FileError> {
    let file: File = serde_json::from_str(text)?;
    let has_otherwise = !file.otherwise.is_empty();
    let branches = Branches {
        conditions: file.conditions,
        then: file.then,
        otherwise: file.otherwise,
    };
    let transaction = branches.build(1)?;
    let operations = transaction.operations();
    if operations == 0 {
        return Err(FileError::Empty);
    }
    if operations > limits::LARGE_TRANSACTION_OPERATIONS {
        return Err(FileError::TooLarge(operations));
    }
    Ok(Parsed {
        transaction,
        note: file.note,
        has_otherwise,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    note: Option<String>,
    #[serde(rename = "if", default)]
    conditions: Vec<ConditionFields>,
    #[serde(default)]
    then: Vec<OperationFields>,
    #[serde(rename = "else", default)]
    otherwise: Vec<OperationFields>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Branches {
    #[serde(rename = "if", default)]
    conditions: Vec<ConditionFields>,
    #[serde(default)]
    then: Vec<OperationFields>,
    #[serde(rename = "else", default)]
    otherwise: Vec<OperationFields>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConditionFields {
    key: Option<String>,
    prefix: Option<String>,
    #[serde(default)]
    relation: RelationWord,
    exists: Option<bool>,
    revision: Option<u64>,
    created: Option<u64>,
    version: Option<u64>,
    lease: Option<String>,
    value: Option<serde_json::Value>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum RelationWord {
    #[default]
    Equal,
    NotEqual,
    Greater,
    Less,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OperationFields {
    put: Option<String>,
    put_secret: Option<String>,
    value: Option<serde_json::Value>,
    delete: Option<String>,
    delete_prefix: Option<String>,
    get: Option<String>,
    get_prefix: Option<String>,
    limit: Option<u64>,
    txn: Option<Box<Branches>>,
}

impl Branches {
    fn build(self, depth: usize) -> Result<Transaction, FileError> {
        if depth > limits::TRANSACTION_DEPTH {
            return Err(FileError::TooDeep);
        }
        let mut transaction = Transaction::new();
        for (index, condition) in self.conditions.into_iter().enumerate() {
            let condition = condition.build().map_err(at("if", index))?;
            transaction = transaction.when(condition);
        }
        for (index, operation) in self.then.into_iter().enumerate() {
            transaction = transaction.then(operation.build(depth).map_err(at("then", index))?);
        }
        for (index, operation) in self.otherwise.into_iter().enumerate() {
            transaction = transaction.otherwise(operation.build(depth).map_err(at("else", index))?);
        }
        Ok(transaction)
    }
}

fn at(branch: &'static str, index: usize) -> impl FnOnce(FileError) -> FileError {
    move |error| FileError::At(branch, index + 1, Box::new(error))
}

impl ConditionFields {
    fn build(self) -> Result<Condition, FileError> {
        let range = match (self.key, self.prefix) {
            (Some(key), None) => KeyRange::single(&parse_key(&key)?),
            (None, Some(prefix)) => KeyRange::prefix(prefix),
            _ => return Err(FileError::NoKey),
        };
        let relation = match self.relation {
            RelationWord::Equal => Relation::Equal,
            RelationWord::NotEqual => Relation::NotEqual,
            RelationWord::Greater => Relation::Greater,
            RelationWord::Less => Relation::Less,
        };
        let lease = self.lease.map(|lease| parse_lease(&lease)).transpose()?;
        let value = self.value.as_ref().map(value::from_json).transpose()?;
        if let Some(exists) = self.exists {
            let others = [self.revision, self.created, self.version, lease];
            if others.iter().any(Option::is_some) || value.is_some() {
                return Err(FileError::NotOneTarget);
            }
            let relation = if exists {
                Relation::Greater
            } else {
                Relation::Equal
            };
            return Ok(Condition::new(range, relation, Target::Version(0)));
        }
        let mut targets = [
            self.revision.map(Target::Modified),
            self.created.map(Target::Created),
            self.version.map(Target::Version),
            lease.map(Target::Lease),
            value.map(Target::Value),
        ]
        .into_iter()
        .flatten();
        match (targets.next(), targets.next()) {
            (Some(target), None) => Ok(Condition::new(range, relation, target)),
            _ => Err(FileError::NotOneTarget),
        }
    }
}

impl OperationFields {
    fn build(self, depth: usize) -> Result<Operation, FileError> {
        let is_get = self.get.is_some() || self.get_prefix.is_some();
        let is_put = self.put.is_some() || self.put_secret.is_some();
        if (self.value.is_some() && !is_put) || (self.limit.is_some() && !is_get) {
            return Err(FileError::MisplacedField);
        }
        let limit = self.limit.unwrap_or(0);
        let mut operations = Vec::new();
        if let Some(key) = self.put_secret {
            let value = self.value.as_ref().ok_or(FileError::NoValue)?;
            // The error would quote the secret.
            let value = value::from_json(value).map_err(|_| FileError::Secret)?;
            operations.push(Operation::put_secret(
                &parse_key(&key)?,
                secret::from_value(&value),
            ));
        }
        if let Some(key) = self.put {
            let value = self.value.ok_or(FileError::NoValue)?;
            operations.push(Operation::put(&parse_key(&key)?, value::from_json(&value)?));
        }
        if let Some(key) = self.delete {
            operations.push(Operation::delete(&parse_key(&key)?));
        }
        if let Some(prefix) = self.delete_prefix {
            let prefix = parse_key(&prefix)?;
            operations.push(Operation::delete_range(KeyRange::prefix(prefix.to_bytes())));
        }
        if let Some(key) = self.get {
            operations.push(Operation::range(KeyRange::single(&parse_key(&key)?), limit));
        }
        if let Some(prefix) = self.get_prefix {
            operations.push(Operation::range(KeyRange::prefix(prefix), limit));
        }
        if let Some(branches) = self.txn {
            operations.push(Operation::transaction(branches.build(depth + 1)?));
        }
        match (operations.pop(), operations.is_empty()) {
            (Some(operation), true) => Ok(operation),
            _ => Err(FileError::NotOneOperation),
        }
    }
}

fn parse_lease(lease: &str) -> Result<u64, FileError> {
    u64::from_str_radix(lease, 16).map_err(|_| FileError::Lease(lease.to_owned()))
}

fn parse_key(key: &str) -> Result<Key, FileError> {
    arguments::parse_key(key).map_err(FileError::Key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        match parse(text) {
            Ok(_) => panic!("{text} was accepted"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn every_condition_and_operation_parses() {
        let parsed = parse(
            r#"{
                "note": "why",
                "if": [
                    {"key": "a", "exists": false}, {"key": "a", "revision": 3},
                    {"key": "a", "created": 3, "relation": "less"},
                    {"prefix": "p/", "version": 1, "relation": "not_equal"},
                    {"key": "a", "lease": "00000000000000ff"},
                    {"key": "a", "value": {"type": "bytes", "value": "AP8="}}
                ],
                "then": [
                    {"put": "a", "value": 5}, {"delete": "b"}, {"delete_prefix": "c/"},
                    {"get": "d"}, {"get_prefix": "e/", "limit": 3},
                    {"txn": {"then": [{"put": "f", "value": ["x"]}]}}
                ],
                "else": [{"get": "a"}]
            }"#,
        );
        let parsed = parsed.unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(parsed.transaction.operations(), 8);
        assert_eq!(parsed.note.as_deref(), Some("why"));
        assert!(parsed.has_otherwise);
    }

    #[test]
    fn invalid_files_are_rejected_with_the_position_of_the_error() {
        for (text, expected) in [
            ("{", "EOF"),
            (
                r#"{"then": [{"put_secret": "a", "value": {"b": 1}}]}"#,
                "1: the secret is not",
            ),
            (r#"{"then": []}"#, "no operations"),
            (r#"{"than": []}"#, "unknown field"),
            (
                r#"{"then": [{"put": "a"}]}"#,
                "\"then\" number 1: a put needs",
            ),
            (
                r#"{"then": [{"get": "a"}, {"get": ""}]}"#,
                "number 2: the key is empty",
            ),
            (r#"{"then": [{"delete_prefix": ""}]}"#, "empty"),
            (r#"{"then": [{"get": "a", "delete": "b"}]}"#, "one of put"),
            (r#"{"then": [{"get": "a", "value": 1}]}"#, "requires"),
            (r#"{"then": [{"put": "a", "value": [1]}]}"#, "only strings"),
            (
                r#"{"if": [{"key": "a"}], "then": [{"get": "a"}]}"#,
                "\"if\" number 1: a condition needs",
            ),
            (
                r#"{"if": [{"revision": 1}], "then": [{"get": "a"}]}"#,
                "\"key\" or \"prefix\"",
            ),
            (
                r#"{"if": [{"key": "a", "exists": true, "revision": 1}]}"#,
                "one of exists",
            ),
        ] {
            let error = error(text);
            assert!(error.contains(expected), "{error}\n{text}");
        }
    }

    #[test]
    fn transactions_over_the_limits_are_rejected_locally() {
        let many = vec![r#"{"get": "a"}"#; limits::LARGE_TRANSACTION_OPERATIONS + 1].join(",");
        assert!(error(&format!(r#"{{"then": [{many}]}}"#)).contains("2049 operations"));
        let mut deep = r#"{"get": "a"}"#.to_owned();
        for _ in 0..limits::TRANSACTION_DEPTH {
            deep = format!(r#"{{"txn": {{"then": [{deep}]}}}}"#);
        }
        assert!(error(&format!(r#"{{"then": [{deep}]}}"#)).contains("deep"));
    }
}
