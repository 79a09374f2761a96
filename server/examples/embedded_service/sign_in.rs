//! Who may use the admin routes.

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::{Extension, middleware::Next, response::IntoResponse as _};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use blake3::Hash;

use crate::answer::Answer;

/// The name of the person who has signed in. All share one password here; a real product has accounts.
pub(crate) type Person = Extension<String>;

/// The page adds name and password to each request. Without a cookie or a `WWW-Authenticate` header, the browser has nothing
/// that it could add to a request from another site.
pub(crate) async fn check(
    State(expected): State<Hash>,
    mut request: Request,
    next: Next,
) -> Answer {
    match credentials(request.headers()) {
        // Hashes are compared in constant time.
        Some((person, password)) if password == expected => request.extensions_mut().insert(person),
        _ => return Err((StatusCode::UNAUTHORIZED, "wrong name or password".into())),
    };
    let answer = next.run(request).await;
    Ok(([(header::CACHE_CONTROL, "no-store")], answer).into_response())
}

fn credentials(headers: &HeaderMap) -> Option<(String, Hash)> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let decoded = BASE64_STANDARD.decode(value.strip_prefix("Basic ")?).ok()?;
    let (name, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    (!name.is_empty()).then(|| (name.into(), blake3::hash(password.as_bytes())))
}
