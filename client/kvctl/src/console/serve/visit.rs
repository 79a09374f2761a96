//! What the served console knows of a request before it reads the body.

use std::net::IpAddr;

use axum::{
    extract,
    http::{Method, Uri},
};

use super::{attempt::Attempt, cookie};
use crate::console::{
    auth::{header, is_same_origin},
    request::Request,
};

pub(super) struct Visit {
    pub(super) peer: IpAddr,
    pub(super) method: Method,
    /// The path, without its slash.
    pub(super) page: String,
    pub(super) query: Request,
    /// Empty without the cookie. The session may have ended.
    pub(super) session_id: String,
    pub(super) attempt: Option<Attempt>,
    /// Somebody has signed out in this browser, and nobody has signed in since.
    pub(super) has_signed_out: bool,
    /// Another site has sent it, and it is no link to a page.
    pub(super) is_foreign: bool,
    /// The page that the person sees or wants, with its query. A sign-in leads back to it.
    pub(super) wanted: String,
}

impl Visit {
    pub(super) fn of(request: &extract::Request, peer: IpAddr) -> Self {
        let (method, headers, uri) = (request.method(), request.headers(), request.uri());
        let page = uri.path().strip_prefix('/').unwrap_or_default();
        let is_get = method == Method::GET;
        // The provider leads to a page, and so may a ticket. Showing a page changes nothing.
        let is_link = is_get
            && header(headers, "sec-fetch-dest") == Some("document")
            && !page.ends_with("-download")
            && page != "sign-in-confirm";
        let shown = if is_get {
            Some(uri.clone())
        } else {
            header(headers, "referer").and_then(|referer| referer.parse().ok())
        };
        Self {
            peer,
            method: method.clone(),
            page: page.to_owned(),
            query: Request::of_query(uri),
            session_id: cookie::SESSION.read(headers).unwrap_or_default().to_owned(),
            attempt: cookie::ATTEMPT.read(headers).and_then(Attempt::from_cookie),
            has_signed_out: cookie::SIGNED_OUT.read(headers).is_some(),
            is_foreign: !is_same_origin("https://", method, headers) && !is_link,
            wanted: shown.as_ref().map(as_opened).unwrap_or_default(),
        }
    }
}

/// The address of a page without its slash, and without the field that a refresh adds.
fn as_opened(uri: &Uri) -> String {
    let page = uri.path().strip_prefix('/').unwrap_or_default();
    let fields = uri.query().unwrap_or_default().split('&');
    let fields = Vec::from_iter(fields.filter(|field| !field.starts_with("refresh=")));
    match fields.join("&").as_str() {
        "" => page.to_owned(),
        query => format!("{page}?{query}"),
    }
}
