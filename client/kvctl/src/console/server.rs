//! The HTTP side of the console: sign-in, assets, and the headers of every response.

use std::sync::Arc;

use axum::{
    Router, extract,
    http::{HeaderValue, Method, StatusCode},
    response::{IntoResponse as _, Response},
};

use super::{auth::Auth, pages, request::Request, state::Console, view::layout};

pub(super) fn router(auth: Arc<Auth>, console: Arc<Console>) -> Router {
    Router::new().fallback(move |request: extract::Request| async move {
        protect(respond(&auth, console, request).await)
    })
}

/// Adds the headers of every response.
pub(super) fn protect(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

pub(super) fn asset(path: &str) -> Option<Response> {
    let (kind, text) = match path {
        "/console.css" => ("text/css", include_str!("assets/console.css")),
        "/console.js" => ("text/javascript", include_str!("assets/console.js")),
        "/action.js" => ("text/javascript", include_str!("assets/action.js")),
        "/merge.js" => ("text/javascript", include_str!("assets/merge.js")),
        "/page.js" => ("text/javascript", include_str!("assets/page.js")),
        "/refresh.js" => ("text/javascript", include_str!("assets/refresh.js")),
        "/reveal.js" => ("text/javascript", include_str!("assets/reveal.js")),
        "/confirm.js" => ("text/javascript", include_str!("assets/confirm.js")),
        "/icon.svg" => ("image/svg+xml", include_str!("assets/icon.svg")),
        _ => return None,
    };
    Some(([("content-type", kind)], text).into_response())
}

async fn respond(auth: &Auth, console: Arc<Console>, request: extract::Request) -> Response {
    if !auth.is_own_host(request.headers()) {
        let message = "Wrong host or port. Use the address that kvctl console has printed.";
        return (StatusCode::MISDIRECTED_REQUEST, message).into_response();
    }
    let path = request.uri().path().to_owned();
    if let Some(asset) = asset(&path) {
        return asset;
    }
    match path.as_str() {
        "/" if request.method() == Method::POST => sign_in(auth, &console, request).await,
        "/" => layout::sign_in(None).into_response(),
        path => match auth.admit(request.method(), path, request.headers()) {
            Some(page) => serve(console, page.to_owned(), request).await,
            None => forbidden("This browser is not signed in, or another site has sent it here."),
        },
    }
}

/// A change runs as a task of its own, so that closing the tab does not leave half of an import.
pub(super) async fn serve(
    console: Arc<Console>,
    page: String,
    request: extract::Request,
) -> Response {
    if request.method() == Method::GET {
        return pages::respond(&console, &page, request).await;
    }
    let task = tokio::spawn(async move { pages::respond(&console, &page, request).await });
    task.await
        .unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

async fn sign_in(auth: &Auth, console: &Console, request: extract::Request) -> Response {
    let home = console.home();
    let request = Request::read(request, MAX_SIGN_IN_BYTES).await.ok();
    match request.and_then(|request| auth.sign_in(request.text("token").trim())) {
        // An HTTP redirect would still count as a request of the sign-in file, and carry no cookie.
        Some(cookie) => (
            [("set-cookie", cookie)],
            layout::forward("Signed in", &format!("{}{home}", auth.base())),
        )
            .into_response(),
        None => forbidden(
            "The token is wrong or has been used. Start kvctl console again for a new one.",
        ),
    }
}

fn forbidden(problem: &str) -> Response {
    (StatusCode::FORBIDDEN, layout::sign_in(Some(problem))).into_response()
}

const MAX_SIGN_IN_BYTES: usize = 1024;

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    // With `no-referrer`, browsers would send `Origin: null` with the console's own forms.
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];
