//! The document around the content of a page.

use std::time::SystemTime;

use axum::response;
use maud::{DOCTYPE, Html, html};

use super::Tone;
use crate::{
    console::{currency::Currency, operator::section_of, state::Console},
    convert::time,
};

/// A page of the console, without its navigation.
pub(in crate::console) struct Page<'a> {
    /// Its section of the navigation is marked.
    pub(in crate::console) name: &'a str,
    pub(in crate::console) title: &'a str,
    pub(in crate::console) currency: Currency,
    /// When the console began to read what it shows.
    pub(in crate::console) read_at: SystemTime,
    /// Whether the browser can ask for it again.
    pub(in crate::console) has_address: bool,
    /// What the action that has led here has done. No refresh removes it.
    pub(in crate::console) result: Html,
    pub(in crate::console) content: Html,
}

/// A page with the navigation. A refresh replaces the elements with `data-live`, which are all that show state.
pub(in crate::console) fn page(console: &Console, page: &Page<'_>) -> response::Html<String> {
    let operator = console.operator.lock().clone();
    let cluster = console.monitor.lock().health.name.clone();
    let body = html! {
        a.skip href="#content" { "Skip to the content" }
        header {
            a.brand href=(console.home()) { img src="/icon.svg" alt=""; "Holdfast" }
            nav id="pages" aria-label="Pages" data-live {
                @for (first, name) in &operator.sections {
                    a href=(first) aria-current=[(*first == section_of(page.name)).then_some("page")] { (name) }
                }
            }
            p.identity id="identity" data-live { strong { (cluster) } " " span { (operator.identity) } }
            @if let Some(end) = console.session_end {
                form id="sign-out" method="post" action="/sign-out" {
                    button { "Sign out" }
                    small.faint { "Session ends " (time::short(end.into())) " UTC" }
                }
            }
        }
        main {
            div.alerts {
                div.message.bad id="failure" role="alert" hidden {}
                div id="notice" {}
            }
            h1 id="title" data-live { (page.title) }
            (as_of(page))
            (page.result)
            div id="content" tabindex="-1" data-live { (page.content) }
        }
    };
    let title = format!("{} · {cluster}", page.title);
    document(&title, html! {}, page.currency, body)
}

/// The time of the page's state. The script shows that of a live page only when the page is outdated.
fn as_of(page: &Page<'_>) -> Html {
    html! {
        p.faint id="as-of" hidden[page.currency != Currency::Snapshot] data-live {
            "This page shows the state of " time { (time::short(page.read_at.into())) } " UTC. "
            @if page.has_address { a href="" { "Reload" } }
        }
    }
}

/// Anyone can request this page, so it says nothing about the cluster.
pub(in crate::console) fn entrance(title: &str, content: Html) -> response::Html<String> {
    let body = html! {
        main.sign-in {
            h1.brand { img src="/icon.svg" alt=""; "Holdfast" }
            (content)
        }
    };
    document(title, html! {}, Currency::Timeless, body)
}

pub(in crate::console) fn sign_in(problem: Option<&str>) -> response::Html<String> {
    let content = html! {
        @if let Some(problem) = problem { (Tone::Bad.message(problem)) }
        form.card.stack method="post" action="/" {
            label {
                "Token that kvctl console has printed"
                input name="token" autocomplete="off" spellcheck="false" required autofocus;
            }
            button.primary { "Sign in" }
        }
    };
    entrance("Sign in", content)
}

/// Leads to `url` with a navigation of its own, unlike an HTTP redirect.
pub(in crate::console) fn forward(title: &str, url: &str) -> response::Html<String> {
    let head = html! { meta http-equiv="refresh" content={ "0; url=" (url) }; };
    let body = html! { main.sign-in { a href=(url) { "Continue" } } };
    document(title, head, Currency::Timeless, body)
}

fn document(title: &str, head: Html, currency: Currency, body: Html) -> response::Html<String> {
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
            body data-currency=(currency.as_str()) { (body) }
        }
    };
    response::Html(document.into_string())
}
