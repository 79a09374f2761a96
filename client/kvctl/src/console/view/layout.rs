//! The document around the content of a page.

use axum::response::Html;
use holdfast_client::Capability;
use maud::{DOCTYPE, Markup, html};

use super::Tone;
use crate::console::state::Console;

/// A page with the navigation, in which `section` is marked.
pub(in crate::console) fn page(
    console: &Console,
    section: &str,
    title: &str,
    content: Markup,
) -> Html<String> {
    let operator = console.operator.lock().clone();
    let cluster = console.monitor.lock().health.name.clone();
    let body = html! {
        a.skip href="#content" { "Skip to the content" }
        header {
            a.brand href="overview" { img src="/icon.svg" alt=""; "Holdfast" }
            nav aria-label="Pages" {
                @for (page, name, needs) in SECTIONS {
                    @if needs.is_none_or(|needs| operator.capabilities.contains(needs)) {
                        a href=(page) aria-current=[(page == section).then_some("page")] { (name) }
                    }
                }
            }
            p.identity { strong { (cluster) } " " span { (operator.identity) } }
        }
        main {
            h1 { (title) }
            p.message.bad id="failure" role="alert" hidden {}
            div id="content" tabindex="-1" { (content) }
        }
    };
    document(&format!("{title} · {cluster}"), html! {}, body)
}

/// Every local user can request this page, so it says nothing about the cluster.
pub(in crate::console) fn sign_in(problem: Option<&str>) -> Html<String> {
    let body = html! {
        main.sign-in {
            h1.brand { img src="/icon.svg" alt=""; "Holdfast" }
            @if let Some(problem) = problem { (Tone::Bad.message(problem)) }
            form.card.stack method="post" action="/" {
                label {
                    "Token that kvctl console has printed"
                    input name="token" autocomplete="off" spellcheck="false" required autofocus;
                }
                button.primary { "Sign in" }
            }
        }
    };
    document("Sign in", html! {}, body)
}

/// Leads to the overview. An HTTP redirect would still count as a request of the sign-in file, and carry no cookie.
pub(in crate::console) fn signed_in(base: &str) -> Html<String> {
    let head = html! { meta http-equiv="refresh" content={ "0; url=" (base) "overview" }; };
    let body = html! { main.sign-in { a href={ (base) "overview" } { "Continue" } } };
    document("Signed in", head, body)
}

fn document(title: &str, head: Markup, body: Markup) -> Html<String> {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Holdfast" }
                link rel="icon" href="/icon.svg";
                link rel="stylesheet" href="/console.css";
                script type="module" src="/console.js" {}
                (head)
            }
            body { (body) }
        }
    };
    Html(document.into_string())
}

const SECTIONS: [(&str, &str, Option<Capability>); 12] = [
    ("overview", "Overview", None),
    ("apps", "Apps", None),
    ("parameters", "Parameters", None),
    ("changes", "Changes", None),
    ("secrets", "Secrets", None),
    ("escrow", "Escrow", None),
    ("certificates", "Certificates", None),
    ("services", "Services", None),
    ("fleet", "Fleet", None),
    ("access", "Access", None),
    ("audit", "Audit", Some(Capability::AdminAudit)),
    ("backups", "Backups", Some(Capability::AdminBackup)),
];
