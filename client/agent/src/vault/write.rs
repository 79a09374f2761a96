//! Writes, patches and deletions of a path, each as one transaction.
//!
//! A leased key is not a stored setting: it is never written or restored, and deleted only by a patch that names it.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::{Key, Operation as Step, Secret, Transaction, Value, secret::SecretType};
use holdfast_formats::{key_part, passwords::is_new_password};
use holdfast_model::{
    advice::quoted,
    secret::{self, list},
};
use holdfast_proto::{Backoff, v1};
use serde_json::{Map, Value as Json};

use super::{
    conditions::{MAX_FIELDS, if_unchanged},
    folder::{self, Field, Folder, key_of},
    kv::Call,
    reply::{Failure, Reply},
    request::Operation,
    version,
};

/// What a request does to the fields.
#[derive(Clone, Copy)]
pub(super) enum Change<'a> {
    Replace(&'a Map<String, Json>),
    /// RFC 7396.
    Merge(&'a Map<String, Json>),
    Delete,
    /// Writes the keys of an earlier state, of all layers.
    Restore(&'a Folder),
}

/// The writes for one state of a folder.
#[derive(Default)]
struct Plan {
    steps: Vec<Step>,
    secrets: Vec<(Key, Secret)>,
}

pub(super) async fn apply_body(
    call: &Call<'_>,
    operation: Operation,
    body: Map<String, Json>,
) -> Result<Reply, Failure> {
    let data = body
        .get("data")
        .and_then(Json::as_object)
        .ok_or_else(|| Failure::invalid("no data provided"))?;
    if data.len() > MAX_FIELDS {
        return Err(Failure::invalid(format!(
            "a write has at most {MAX_FIELDS} fields; use several paths"
        )));
    }
    if data.is_empty() && operation == Operation::Write {
        return Err(Failure::invalid(
            "a path needs a field; use DELETE to remove it",
        ));
    }
    let cas = body
        .get("options")
        .and_then(|options| options.get("cas"))
        .filter(|cas| !cas.is_null());
    let cas = cas.map(|cas| {
        version::parse(cas).ok_or_else(|| Failure::invalid("error parsing check-and-set parameter"))
    });
    let change = if operation == Operation::Patch {
        Change::Merge(data)
    } else {
        Change::Replace(data)
    };
    apply(call, change, cas.transpose()?).await
}

/// Plans again if another client has changed the folder in between. `cas` is the version that it must have.
pub(super) async fn apply(
    call: &Call<'_>,
    change: Change<'_>,
    cas: Option<u64>,
) -> Result<Reply, Failure> {
    let (api, mut pause) = (call.api, BACKOFF.pauses());
    for attempt in 0..MAX_ATTEMPTS {
        let folder = call.folder_at(0).await?;
        if matches!(change, Change::Merge(_)) && folder.visible().next().is_none() {
            return Err(Failure::not_found());
        }
        // A deleted path also has the version that its metadata shows.
        let changed = match (cas, folder.deleted()) {
            (Some(1..), Some(_)) => call
                .history()
                .await?
                .versions
                .pop()
                .map_or(0, |last| last.revision),
            _ => folder.changed,
        };
        if cas.is_some_and(|cas| cas != folder.versions.of(changed)) {
            return Err(Failure::invalid(
                "check-and-set parameter did not match the current version",
            ));
        }
        if cas.is_some() && folder.entries().count() > MAX_FIELDS {
            return Err(Failure::invalid(format!(
                "cas needs a path with at most {MAX_FIELDS} fields and overrides; use several paths"
            )));
        }
        let plan = Plan::of(call, &folder, change).await?;
        let is_needless = plan.steps.is_empty() && plan.secrets.is_empty();
        // Only a conflict makes it worth looking at the keys of deeper paths.
        let mirrored = (attempt > 0)
            .then(|| api.gateway.mirrored(&call.prefix))
            .flatten();
        let transaction = if_unchanged(&call.prefix, &folder, mirrored.as_deref())?;
        let transaction = plan.steps.into_iter().fold(transaction, Transaction::then);
        let done = api
            .client
            .secrets()
            .transact(transaction, plan.secrets, call.note())
            .await?;
        let now_ms = jiff::Timestamp::now().as_millisecond().cast_unsigned();
        match change {
            _ if !done.succeeded => tokio::time::sleep(pause()).await,
            Change::Delete => return Ok(Reply::empty()),
            _ if is_needless => return Ok(Reply::data(folder.metadata())),
            _ => {
                let version = folder.versions.of(done.revision);
                return Ok(Reply::data(folder::metadata(version, now_ms)));
            }
        }
    }
    Err(Failure::unavailable(
        "other clients kept changing keys below this path; nothing was written, try again",
    ))
}

impl Plan {
    async fn of(call: &Call<'_>, folder: &Folder, change: Change<'_>) -> Result<Self, Failure> {
        let (mut plan, empty) = (Self::default(), Map::new());
        let (data, is_merge) = match change {
            Change::Replace(data) => (data, false),
            Change::Merge(data) => (data, true),
            Change::Delete => (&empty, false),
            Change::Restore(earlier) => return Self::restore(call, earlier).await,
        };
        for (part, field) in &folder.fields {
            let is_removed = match data.get(&folder::name(part)) {
                Some(json) => is_merge && json.is_null(),
                None => matches!(change, Change::Delete) || (!is_merge && field.chosen().is_some()),
            };
            if is_removed {
                for entry in field.entries.iter().filter(|it| is_merge || it.lease == 0) {
                    plan.steps.push(Step::delete(&key_of(entry)?));
                }
            }
        }
        for (name, json) in data.iter().filter(|(_, json)| !is_merge || !json.is_null()) {
            // A key of another program may have a name that is not escaped.
            let part = folder
                .fields
                .keys()
                .find(|part| folder::name(part) == *name)
                .cloned()
                .unwrap_or_else(|| key_part(name));
            let field = folder.fields.get(&part);
            let mut json = json.clone();
            if is_merge && json.is_object() {
                let mut merged = match field.and_then(Field::chosen) {
                    Some(entry) => call.value(&part, entry, false).await?,
                    None => Json::Null,
                };
                merge(&mut merged, json);
                json = merged;
            }
            plan.set(call, &part, field, json).await?;
        }
        Ok(plan)
    }

    async fn restore(call: &Call<'_>, earlier: &Folder) -> Result<Self, Failure> {
        let (mut plan, gateway) = (Self::default(), &call.api.gateway);
        for (part, field) in &earlier.fields {
            for entry in field.entries.iter().filter(|it| it.lease == 0) {
                if let Some(value) = folder::plain(entry) {
                    if field.overrides_secret(entry) {
                        plan.secrets
                            .push((key_of(entry)?, secret::from_value(&value)));
                    } else {
                        plan.steps.push(Step::put(&key_of(entry)?, value));
                    }
                    continue;
                }
                let mut secret = gateway.reveal(entry, false, &call.token.caller).await?;
                let json = folder::secret_json(part, entry, &secret);
                if secret.secret_type() == SecretType::Untyped && !json.is_string() {
                    secret = folder::typed_secret(&json);
                }
                plan.secrets.push((key_of(entry)?, secret));
            }
        }
        Ok(plan)
    }

    /// A parameter stays one, with its type. New fields are secrets.
    async fn set(
        &mut self,
        call: &Call<'_>,
        part: &str,
        field: Option<&Field>,
        json: Json,
    ) -> Result<(), Failure> {
        let key =
            Key::try_from(format!("{}{part}", call.prefix).as_str()).map_err(Failure::invalid)?;
        let present = field.and_then(Field::chosen);
        match (present, present.and_then(folder::plain)) {
            (_, Some(value)) if folder::plain_json(&value) == json => return Ok(()),
            // A client that writes back what it has read must not make this node's value that of all, or end a lease.
            (Some(entry), plain)
                if entry.lease != 0 || field.is_some_and(|field| field.is_overridden) =>
            {
                let may_compare = plain.is_none() && call.token.grants.reveals(&call.range);
                return if may_compare && call.value(part, entry, false).await? == json {
                    Ok(())
                } else if entry.lease != 0 {
                    Err(Failure::invalid(format!(
                        "{} has a lease; change it in the program that has written it",
                        key_of(entry)?
                    )))
                } else {
                    Err(Failure::invalid(format!(
                        "{} overrides {key} on this node; change it with kvctl",
                        key_of(entry)?
                    )))
                };
            }
            (_, Some(value)) => {
                let refused = || {
                    Failure::invalid(format!(
                        "{key} is a parameter of the type {}; nothing was written",
                        value.kind()
                    ))
                };
                let new = convert(json, &value).ok_or_else(refused)?;
                check_no_new_password(&key, &value, &new)?;
                self.steps.push(Step::put(&key, new));
            }
            // The list was read without the record of its secrets, which its program needs.
            (Some(entry), None) if json.is_array() && is_packed_list(call, entry).await? => {
                if call.value(part, entry, false).await? != json {
                    return Err(Failure::invalid(format!(
                        "{key} is a list of settings with secrets; change it in the program that has written it"
                    )));
                }
            }
            (_, None) => {
                let secret = match binary(call, present, json.as_str().unwrap_or_default()).await? {
                    Some(bytes) => Secret::from(bytes).with_type(SecretType::Bytes),
                    None => folder::typed_secret(&json),
                };
                self.secrets.push((key, secret));
            }
        }
        Ok(())
    }
}

/// A client of Vault expects encryption. The key does not become a secret by itself, because its readers may not reveal.
fn check_no_new_password(key: &Key, present: &Value, new: &Value) -> Result<(), Failure> {
    let name = key.to_string();
    if !is_new_password(&name, Some(present), new) {
        return Ok(());
    }
    Err(Failure::invalid(format!(
        "{key} is a plain setting with a placeholder, and its new value looks like a secret; nothing was written. Make \
         it a secret with `kvctl secret put {}`, or store the plaintext with `kvctl put` and --plaintext",
        quoted(&name)
    )))
}

/// `false` for a caller who cannot have read it.
async fn is_packed_list(call: &Call<'_>, entry: &v1::Entry) -> Result<bool, Failure> {
    if !call.token.grants.reveals(&call.range) {
        return Ok(false);
    }
    let secret = call.api.gateway.reveal(entry, false, &call.token.caller);
    Ok(list::is_packed(&secret.await?))
}

/// A secret that is no text was read in base64, so it is written that way, too.
async fn binary(
    call: &Call<'_>,
    present: Option<&v1::Entry>,
    text: &str,
) -> Result<Option<Vec<u8>>, Failure> {
    let is_binary = |bytes: &[u8]| str::from_utf8(bytes).is_err();
    let decoded = BASE64_STANDARD
        .decode(text)
        .ok()
        .filter(|bytes| is_binary(bytes));
    let Some(entry) =
        present.filter(|_| decoded.is_some() && call.token.grants.reveals(&call.range))
    else {
        return Ok(None);
    };
    let before = call
        .api
        .gateway
        .reveal(entry, false, &call.token.caller)
        .await?;
    Ok(decoded.filter(|_| is_binary(before.expose())))
}

/// A value of the same type as `present`. The command line of Vault sends everything as text.
fn convert(json: Json, present: &Value) -> Option<Value> {
    let parsed = json
        .as_str()
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_else(|| json.clone());
    Some(match present {
        Value::Integer(_) => Value::Integer(parsed.as_i64()?),
        Value::Float(_) => Value::Float(parsed.as_f64()?),
        Value::Boolean(_) => Value::Boolean(parsed.as_bool()?),
        Value::List(_) => Value::List(serde_json::from_value(parsed).ok()?),
        Value::Json(_) => Value::Json(json.to_string()),
        Value::Text(_) => Value::Text(json.as_str()?.to_owned()),
        _ => Value::Bytes(
            json.as_str()
                .filter(|_| present.printable().is_some())?
                .to_owned()
                .into(),
        ),
    })
}

fn merge(target: &mut Json, patch: Json) {
    let Json::Object(patch) = patch else {
        *target = patch;
        return;
    };
    let mut fields = match target.take() {
        Json::Object(fields) => fields,
        _ => Map::new(),
    };
    for (name, json) in patch {
        match json {
            Json::Null => drop(fields.shift_remove(&name)),
            json => merge(fields.entry(name).or_insert(Json::Null), json),
        }
    }
    *target = fields.into();
}

const MAX_ATTEMPTS: usize = 50;
const BACKOFF: Backoff = Backoff::from_millis(1, 100);
