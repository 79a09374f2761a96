//! What becomes of plaintext for a secret, for its override or staged value, and for a key whose secret was destroyed.

use futures::future::join_all;
use holdfast_client::{DestroyOptions, KeyRange, RangeOptions};
use serde_json::json;

use self::Outcome::{Encrypted, Impossible, Plain, Refused};
use super::{
    OVERRIDE, SETTING, Site, Stored, VALUE,
    interfaces::{BACKUP, PlainWrite, Target, approve},
    key,
};

#[rustfmt::skip]
const TABLE: [(PlainWrite, [Outcome; 6]); 23] = [
    //                               Ordinary OrdinaryOverride Secret Destroyed NewOverride PlainOverride
    (PlainWrite::Put,               [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::PutWithoutRead,    [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::ConfirmedPut,      [Plain, Plain,      Plain,      Plain,     Plain,      Plain]),
    (PlainWrite::Txn,               [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::Import,            [Plain, Impossible, Refused,    Refused,   Impossible, Impossible]),
    (PlainWrite::Sdk,               [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::ConfirmedSdk,      [Plain, Plain,      Plain,      Plain,     Plain,      Plain]),
    (PlainWrite::NestedTransaction, [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::PutConfig,         [Plain, Impossible, Refused,    Refused,   Impossible, Impossible]),
    // A field that is no `Secret` confirms plaintext for its own key, or its form could never be saved again.
    (PlainWrite::Form,              [Plain, Plain,      Impossible, Plain,     Impossible, Refused]),
    (PlainWrite::EtcdPut,           [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::EtcdTxn,           [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::Rollback,          [Plain, Plain,      Encrypted,  Encrypted, Encrypted,  Encrypted]),
    (PlainWrite::ConfirmedRollback, [Plain, Plain,      Plain,      Plain,     Plain,      Plain]),
    (PlainWrite::Restore,           [Plain, Plain,      Encrypted,  Encrypted, Encrypted,  Encrypted]),
    (PlainWrite::ConfirmedRestore,  [Plain, Plain,      Plain,      Plain,     Plain,      Plain]),
    (PlainWrite::Proposal,          [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::Rollout,           [Plain, Impossible, Refused,    Refused,   Impossible, Impossible]),
    (PlainWrite::UncheckedRollout,  [Plain, Impossible, Refused,    Refused,   Impossible, Impossible]),
    (PlainWrite::Vault,             [Plain, Impossible, Encrypted,  Encrypted, Impossible, Impossible]),
    (PlainWrite::Socket,            [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
    (PlainWrite::ConfirmedSocket,   [Plain, Plain,      Plain,      Plain,     Plain,      Plain]),
    (PlainWrite::Console,           [Plain, Plain,      Refused,    Refused,   Refused,    Refused]),
];

const COLUMNS: [Situation; 6] = [
    Situation::Ordinary,
    Situation::OrdinaryOverride,
    Situation::Secret,
    Situation::Destroyed,
    Situation::NewOverride,
    Situation::PlainOverride,
];

/// The key that is written.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Situation {
    Ordinary,
    /// An override of a plain key.
    OrdinaryOverride,
    Secret,
    /// Its newest version was a secret, and was destroyed.
    Destroyed,
    /// An override of a secret that does not exist.
    NewOverride,
    /// An override that has stayed plain when its key became a secret.
    PlainOverride,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Plain,
    Encrypted,
    /// Nothing is written, and the error says why.
    Refused,
    /// The interface cannot write such a key.
    Impossible,
}

struct Cell {
    write: PlainWrite,
    situation: Situation,
    expected: Outcome,
    target: Target,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plaintext_for_a_secret_is_refused_or_encrypted_unless_it_is_confirmed() {
    let site = Site::start().await;
    let mut cells = Vec::new();
    for (write, row) in TABLE {
        for (situation, expected) in COLUMNS.into_iter().zip(row) {
            if expected != Impossible {
                let prefix = format!("cells/{}/", cells.len());
                cells.push(Cell::begin(&site, prefix, write, situation, expected));
            }
        }
    }
    let cells = join_all(cells).await;
    let backup = format!("backup create --out {}", site.path(BACKUP).display());
    site.admin.ok(&backup).await;
    join_all(cells.iter().map(|cell| cell.prepare(&site))).await;

    let mut faults = Vec::new();
    for row in cells.chunk_by(|one, other| one.write == other.write) {
        let checked = join_all(row.iter().map(|cell| cell.check(&site))).await;
        for (cell, fault) in row.iter().zip(checked) {
            let (write, situation) = (cell.write, cell.situation);
            faults.extend(
                fault
                    .err()
                    .map(|it| format!("{write:?}, {situation:?}: {it}")),
            );
        }
    }
    faults.extend(approve_earlier_proposal(&site).await.err());
    faults.extend(undelete_plain_override(&site).await.err());
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

impl Cell {
    /// Writes the state to which rollbacks and restores return.
    async fn begin(
        site: &Site,
        prefix: String,
        write: PlainWrite,
        situation: Situation,
        expected: Outcome,
    ) -> Self {
        let name = match situation {
            Situation::Ordinary | Situation::Secret | Situation::Destroyed => SETTING,
            _ => OVERRIDE,
        };
        for other in ["port", SETTING] {
            site.client.put(key(&prefix, other), "80").await.unwrap();
        }
        let key = key(&prefix, name);
        let earlier = site.client.put(key.clone(), VALUE).await.unwrap().revision;
        Self {
            write,
            situation,
            expected,
            target: Target {
                prefix,
                key,
                earlier,
            },
        }
    }

    async fn prepare(&self, site: &Site) {
        let (client, Target { prefix, key, .. }) = (&site.client, &self.target);
        client.put(key.clone(), "between").await.unwrap();
        match self.situation {
            Situation::Ordinary | Situation::OrdinaryOverride => return,
            Situation::NewOverride => drop(client.delete(key.clone()).await.unwrap()),
            _ => {}
        }
        let (secrets, setting) = (client.secrets(), super::key(prefix, SETTING));
        let written = secrets.put(setting.clone(), "hidden").await.unwrap();
        if self.situation == Situation::Destroyed {
            let options = DestroyOptions {
                revision: Some(written.revision),
                ..DestroyOptions::default()
            };
            secrets.destroy(setting, options).await.unwrap();
        }
    }

    async fn check(&self, site: &Site) -> Result<(), String> {
        let key = self.write.written_key(&self.target.key);
        let before = site.stored(&key).await;
        let reply = self.write.run(site, &self.target).await;
        let after = match self.write {
            // No service reports here, so the leader soon reverts the rollout and deletes its values.
            PlainWrite::Rollout | PlainWrite::UncheckedRollout => site.last_stored(&key).await,
            _ => site.stored(&key).await,
        };
        let outcome = match (&reply, &after) {
            (Ok(()), Stored::Plain(value)) if value == VALUE => Some(Plain),
            (Ok(()), Stored::Secret(value)) if value == VALUE => Some(Encrypted),
            (Err(error), _) if after == before && self.explains(error) => Some(Refused),
            _ => None,
        };
        if outcome != Some(self.expected) {
            let expected = self.expected;
            return Err(format!("not {expected:?}, but {after:?} with {reply:?}"));
        }
        if outcome == Some(Refused) && is_proposed(site, &self.target.prefix).await {
            return Err("a proposal shows the plaintext".to_owned());
        }
        Ok(())
    }

    /// Clients of etcd cannot store a secret, so they must be told what can.
    fn explains(&self, error: &str) -> bool {
        let words = match self.write {
            PlainWrite::EtcdPut | PlainWrite::EtcdTxn => "kvctl secret put",
            _ => "secret",
        };
        error.contains(words) && !error.contains(VALUE)
    }
}

async fn is_proposed(site: &Site, prefix: &str) -> bool {
    let range = KeyRange::prefix(format!("changes/{prefix}"));
    let page = site.client.range_all(range, RangeOptions::default()).await;
    !page.unwrap().entries.is_empty()
}

/// The key becomes a secret between the proposal of an override and its approval.
async fn approve_earlier_proposal(site: &Site) -> Result<(), String> {
    let (client, prefix) = (&site.client, "cells/proposed/");
    let values = vec![(key(prefix, OVERRIDE), Some(VALUE.into()))];
    let name = client.changes().propose(prefix, values, "").await.unwrap();
    let secrets = client.secrets();
    secrets.put(key(prefix, SETTING), "hidden").await.unwrap();
    let reply = approve(client, &name).await;
    match (reply, site.stored(&key(prefix, OVERRIDE)).await) {
        (Err(error), Stored::Nothing) if error.contains("secret") => Ok(()),
        other => Err(format!("an earlier proposal: {other:?}")),
    }
}

/// A client of Vault restores a path whose secret had a plain override.
async fn undelete_plain_override(site: &Site) -> Result<(), String> {
    let (client, prefix) = (&site.client, "cells/undeleted/");
    client.put(key(prefix, OVERRIDE), VALUE).await.unwrap();
    let secrets = client.secrets();
    secrets.put(key(prefix, SETTING), "hidden").await.unwrap();
    let data = format!("data/{prefix}");
    let read = site.vault("GET", &data, json!({})).await.unwrap();
    site.vault("DELETE", &data, json!({})).await.unwrap();
    let body = json!({"versions": [read["data"]["metadata"]["version"]]});
    let reply = site
        .vault("POST", &format!("undelete/{prefix}"), body)
        .await;
    match (reply, site.stored(&key(prefix, OVERRIDE)).await) {
        (Ok(_), Stored::Secret(value)) if value == VALUE => Ok(()),
        other => Err(format!("an undelete: {other:?}")),
    }
}
