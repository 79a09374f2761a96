//! `Secrets.RevealFolder`: the keys of a folder, with those plaintexts that every reader of it needs.

use std::{collections::BTreeMap, time::Instant};

use futures::future::try_join_all;
use holdfast_kernel::{
    access::Caller,
    audit::{Entry, action},
    status::invalid,
};
use holdfast_model::layer::{Layer, split_name};
use holdfast_proto::{Key, KeyRange, limits, v1};
use tonic::Status;

use super::SecretsService;
use crate::api::range;

pub(super) async fn reveal(
    service: &SecretsService,
    request: v1::RevealFolderRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::RevealFolderResponse, Status> {
    if !request.folder.ends_with(b"/") {
        return Err(invalid("a folder ends with a /"));
    }
    let context = &service.context;
    let read = v1::RangeRequest {
        range: Some(KeyRange::prefix(request.folder.clone()).into()),
        folder: request.folder,
        ..v1::RangeRequest::default()
    };
    let mut range = range::range(context, read, caller, deadline).await?;
    let (permit, mut bytes, mut opening) = (caller.permit_now(context), 0, Vec::new());
    for (key, revision) in secrets_without_overrides(&range) {
        // The caller then asks for it alone, which records the denial.
        let Ok(rule) = permit.reveal(key.as_bytes(), "") else {
            continue;
        };
        bytes += context.read(|state| {
            state
                .get(key.as_bytes())
                .map_or(0, |entry| entry.value.size())
        });
        if bytes > limits::SEALED_BYTES {
            break;
        }
        let act = Entry::by_caller(caller.who(), action::REVEAL)
            .target(key.to_bytes())
            .reason(request.generated_reason.clone())
            .allowed(rule);
        opening.push(async move {
            let (entry, plaintext) = service
                .record_and_open(&key, revision, act, deadline)
                .await?;
            Ok::<_, Status>(v1::SecretValue {
                key: entry.key,
                plaintext: plaintext.into_exposed().into(),
            })
        });
    }
    Ok(v1::RevealFolderResponse {
        secrets: try_join_all(opening).await?,
        header: range.header.take(),
        range: Some(range),
    })
}

/// With their revisions. Only the caller knows which layer of the others it needs, and a later page may have overrides.
fn secrets_without_overrides(page: &v1::RangeResponse) -> Vec<(Key, u64)> {
    let mut secrets = BTreeMap::new();
    for entry in page.entries.iter().filter(|_| !page.more) {
        let kind = entry.value.as_ref().and_then(|value| value.kind.as_ref());
        match (str::from_utf8(&entry.key).map(split_name), kind) {
            (Ok(Ok((name, Layer::Cluster))), Some(v1::value::Kind::Sealed(_))) => {
                secrets.insert(name, entry.modified)
            }
            // Overrides sort after their name.
            (Ok(Ok((name, _))), _) => secrets.remove(name),
            _ => None,
        };
    }
    let parse = |(name, revision)| Some((Key::try_from(name).ok()?, revision));
    secrets.into_iter().filter_map(parse).collect()
}
