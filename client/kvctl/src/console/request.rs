//! The fields of requests and links. They are bytes, because a key need not be UTF-8.

use std::{collections::BTreeMap, fmt, str::FromStr};

use axum::{
    body::{Bytes, to_bytes},
    extract,
    http::Uri,
};
use holdfast_client::{Key, Revision};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_encode};

use super::names::trimmed_key;
use crate::error::CommandError;

/// The fields of the query and of a posted form. A missing field is empty.
#[derive(Default)]
pub(super) struct Request {
    fields: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The body, if it is not a form.
    pub(super) file: Bytes,
}

/// A relative link to a page.
#[derive(Clone)]
pub(super) struct Link(String);

impl Request {
    pub(super) async fn read(
        request: extract::Request,
        max_bytes: usize,
    ) -> Result<Self, CommandError> {
        let (head, body) = request.into_parts();
        let body = to_bytes(body, max_bytes).await.map_err(|_| CommandError::usage(format!(
            "the request is incomplete or exceeds {max_bytes} bytes; nothing was done, use `kvctl import` for large files"
        )))?;
        let (form, file) = match head.headers.get("content-type") {
            Some(kind) if kind == "application/octet-stream" => (Bytes::new(), body),
            _ => (body, Bytes::new()),
        };
        let mut fields = Self::of_query(&head.uri).fields;
        fields.extend(decode(&form));
        let mut request = Self { fields, file };
        request.trim_typed_names();
        Ok(request)
    }

    /// A link names a key exactly. A form in which people type one has the field `typed`.
    fn trim_typed_names(&mut self) {
        if self.bytes("typed").is_empty() {
            return;
        }
        for name in ["key", "prefix", "search"] {
            let trimmed = trimmed_key(&self.text(name));
            self.fields.insert(name.into(), trimmed.into());
        }
    }

    pub(super) fn of_query(uri: &Uri) -> Self {
        Self {
            fields: decode(uri.query().unwrap_or_default().as_bytes()).collect(),
            file: Bytes::new(),
        }
    }

    pub(super) fn bytes(&self, name: &str) -> &[u8] {
        self.fields.get(name.as_bytes()).map_or(&[], Vec::as_slice)
    }

    pub(super) fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(self.bytes(name)).into_owned()
    }

    pub(super) fn optional<T: FromStr<Err: fmt::Display>>(
        &self,
        name: &str,
    ) -> Result<Option<T>, CommandError> {
        match self.text(name).trim() {
            "" => Ok(None),
            text => text
                .parse()
                .map(Some)
                .map_err(|error| CommandError::usage(format!("invalid {name}: {error}"))),
        }
    }

    pub(super) fn required<T: FromStr<Err: fmt::Display>>(
        &self,
        name: &str,
    ) -> Result<T, CommandError> {
        self.optional(name)?.ok_or_else(|| {
            CommandError::usage(format!(
                "the field \"{name}\" is empty; fill it in and try again"
            ))
        })
    }

    /// Whether the script has sent it, and not the browser, which would show the response as a page.
    pub(super) fn is_from_script(&self) -> bool {
        !self.bytes("script").is_empty()
    }

    /// Whether the script asks again for a page that is open.
    pub(super) fn is_refresh(&self) -> bool {
        !self.bytes("refresh").is_empty()
    }

    /// The text of a text area. Browsers send every line break of a form as CRLF.
    pub(super) fn lines(&self, name: &str) -> String {
        self.text(name).replace("\r\n", "\n")
    }

    pub(super) fn revision(&self, name: &str) -> Result<Option<Revision>, CommandError> {
        Ok(self.optional(name)?.and_then(Revision::new))
    }

    pub(super) fn key(&self) -> Result<Key, CommandError> {
        Key::new(self.bytes("key")).map_err(|error| CommandError::usage(error.to_string()))
    }

    /// A link that repeats some fields of this request.
    pub(super) fn link(&self, page: &str, fields: &[&str]) -> Link {
        fields.iter().fold(Link::to(page), |link, name| {
            link.with(name, self.bytes(name))
        })
    }
}

impl Link {
    pub(super) fn to(page: &str) -> Self {
        Self(page.to_owned())
    }

    pub(super) fn key(page: &str, key: &Key) -> Self {
        Self::to(page).with("key", key.as_bytes())
    }

    pub(super) fn with(self, name: &str, value: impl AsRef<[u8]>) -> Self {
        let separator = if self.0.contains('?') { '&' } else { '?' };
        match value.as_ref() {
            [] => self,
            value => Self(format!(
                "{self}{separator}{name}={}",
                percent_encode(value, ENCODED)
            )),
        }
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn decode(form: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    form.split(|byte| *byte == b'&').filter_map(|field| {
        let mut parts = field.splitn(2, |byte| *byte == b'=');
        let (name, value) = (parts.next()?, parts.next()?);
        let value: Vec<u8> = value
            .iter()
            .map(|&byte| if byte == b'+' { b' ' } else { byte })
            .collect();
        Some((name.to_vec(), percent_decode(&value).collect()))
    })
}

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.');
