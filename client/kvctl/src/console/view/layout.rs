//! The document around the content of a page.

use axum::response::Html;
use maud::{DOCTYPE, Markup, html};

use super::Tone;
use crate::{
    console::{operator::section_of, state::Console},
    convert::time,
};

/// A page with the navigation, in which the section of the page `current` is marked.
pub(in crate::console) fn page(
    console: &Console,
    current: &str,
    title: &str,
    content: Markup,
) -> Html<String> {
    let operator = console.operator.lock().clone();
    let cluster = console.monitor.lock().health.name.clone();
    let body = html! {
        a.skip href="#content" { "Skip to the content" }
        header {
            a.brand href=(console.home()) { img src="/icon.svg" alt=""; "Holdfast" }
            nav aria-label="Pages" {
                @for (page, name) in &operator.sections {
                    a href=(page) aria-current=[(*page == section_of(current)).then_some("page")] { (name) }
                }
            }
            p.identity { strong { (cluster) } " " span { (operator.identity) } }
            @if let Some(end) = console.session_end {
                form id="sign-out" method="post" action="/sign-out" {
                    button { "Sign out" }
                    small.faint { "Session ends " (time::short(end.into())) " UTC" }
                }
            }
        }
        main {
            h1 { (title) }
            p.message.bad id="failure" role="alert" hidden {}
            div id="content" tabindex="-1" { (content) }
        }
    };
    document(&format!("{title} · {cluster}"), html! {}, body)
}

/// Anyone can request this page, so it says nothing about the cluster.
pub(in crate::console) fn entrance(title: &str, content: Markup) -> Html<String> {
    let body = html! {
        main.sign-in {
            h1.brand { img src="/icon.svg" alt=""; "Holdfast" }
            (content)
        }
    };
    document(title, html! {}, body)
}

pub(in crate::console) fn sign_in(problem: Option<&str>) -> Html<String> {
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
pub(in crate::console) fn forward(title: &str, url: &str) -> Html<String> {
    let head = html! { meta http-equiv="refresh" content={ "0; url=" (url) }; };
    let body = html! { main.sign-in { a href=(url) { "Continue" } } };
    document(title, head, body)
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
