//! Backups: list, create, test the restore, download.

use axum::{body::Body, response::IntoResponse as _};
use holdfast_client::{BackupFile, NodeId, ReadError};
use maud::{Html, html};

use super::{Outcome, Reply};
use crate::{
    console::{
        request::{Link, Request},
        state::Console,
        view::{Tone, number, paged, prose, table},
    },
    convert::{
        duration,
        text::{count, size},
        time,
    },
    error::CommandError,
};

pub(super) async fn list(console: &Console, request: &Request) -> Outcome {
    let all = console.client.backups().list().await?;
    let (shown, links) = paged(&all.backups, request, Link::to("backups"))?;
    let rows = html! { @for backup in shown { (row(backup, &all.cluster)) } };
    let headings = [
        "Created (UTC)",
        "Node",
        "Revision",
        "Keys",
        "Size",
        "Content",
        "Origin",
        "",
    ];
    let content = html! {
        form.toolbar method="post" action="backups-create" {
            span.faint { "A backup is stored on one node. Keep a copy elsewhere." }
            button.primary { "Create a backup" }
        }
        @for why in all.backups.iter().flat_map(|backup| &backup.failed_test) { (Tone::Bad.message(format!("A test has failed: {why}"))) }
        @for problem in &all.problems { (Tone::Warning.message(problem)) }
        (table(&headings, "There is no backup yet.", rows))
        (links)
    };
    Ok(Reply::page("Backups", content))
}

pub(super) async fn create(console: &Console) -> Outcome {
    let backup = console.client.backups().create(None).await?.backup;
    let message = format!("Created {} on {}.", backup.name, backup.member_name);
    Ok(Reply::Done(
        Link::to("backups"),
        Tone::Good.message(message),
    ))
}

pub(super) async fn test_restore(console: &Console, request: &Request) -> Outcome {
    let (node, name) = (NodeId(request.required("node")?), request.text("name"));
    let tested = console.client.backups().verify(node, &name, true).await?;
    let (keys, took) = (count(tested.keys, "key"), duration::show(tested.took));
    let message = format!("{name} is valid and can be restored: {keys} in {took}.");
    Ok(Reply::Done(
        Link::to("backups"),
        Tone::Good.message(message),
    ))
}

/// Streams the file. Its announced length makes the browser reject an incomplete download.
pub(super) async fn download(console: &Console, request: &Request) -> Outcome {
    let (node, name) = (NodeId(request.required("node")?), request.text("name"));
    let backups = console.client.backups();
    let all = backups.list().await?.backups;
    let Some(backup) = all
        .iter()
        .find(|backup| backup.member == node && backup.name == name)
    else {
        return Err(CommandError::failed(format!(
            "there is no backup {name} on that node; select one from the list"
        )));
    };
    let fetched = backups.fetch(node, &name).await?;
    let parts = futures::stream::try_unfold(fetched, |mut fetched| async move {
        Ok::<_, ReadError>(fetched.next().await?.map(|part| (part, fetched)))
    });
    let headers = [
        ("content-type", "application/octet-stream".to_owned()),
        ("content-length", backup.bytes.to_string()),
        (
            "content-disposition",
            format!("attachment; filename={name:?}"),
        ),
    ];
    Ok(Reply::Other(
        (headers, Body::from_stream(parts)).into_response(),
    ))
}

fn row(backup: &BackupFile, cluster: &str) -> Html {
    let link = |page| {
        Link::to(page)
            .with("node", backup.member.0.to_string())
            .with("name", &backup.name)
    };
    html! {
        tr {
            @if backup.problem.is_empty() {
                td title=(backup.name) {
                    (time::short(backup.at))
                    @if backup.failed_test.is_some() { " " (Tone::Bad.badge("test failed")) }
                }
                td { (backup.member_name) }
                td { (backup.revision) }
                td { (number(backup.keys)) }
                td { (size(backup.bytes, "bytes")) }
                td { @if backup.sealed { (Tone::Good.badge("encrypted")) } @else { (Tone::Warning.badge("plaintext")) } }
                td {
                    @if backup.cluster != cluster { "other cluster" }
                    @else if backup.scheduled { "scheduled" }
                    @else { "manual" }
                }
                td {
                    form method="post" action=(link("backups-test")) {
                        button { "Test restore" } " " a.button href=(link("backups-download")) { "Download" }
                    }
                }
            } @else {
                td { (Tone::Bad.badge("unreadable")) }
                td { (backup.member_name) }
                td.wrap colspan="6" { (backup.name) ": " (prose(&backup.problem)) }
            }
        }
    }
}
