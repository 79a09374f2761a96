//! A change of a parameter on its way through the editor and the review. The forms carry all of it.

use base64::prelude::{BASE64_URL_SAFE, Engine as _};
use holdfast_client::{Entry, Key, Value, ValueKind};
use maud::{Html, html};

use crate::{
    console::{
        request::{Link, Request},
        view::{field, keys, select},
    },
    convert::value::{self, RawValue},
    error::CommandError,
};

pub(super) struct Draft {
    pub(super) kind: ValueKind,
    /// Whether bytes are edited as text instead of base64.
    pub(super) is_text: bool,
    pub(super) text: String,
    pub(super) note: String,
    /// The revision that the change replaces; 0 for a new key.
    pub(super) revision: u64,
}

impl Draft {
    /// Starts with the value of an entry, or with empty text.
    pub(super) fn of(entry: Option<&Entry>) -> Self {
        let value = entry.and_then(|entry| entry.value.as_ref());
        Self {
            kind: value.map_or(ValueKind::Text, Value::kind),
            is_text: value.and_then(keys::bytes_as_text).is_some(),
            text: value.map(keys::editable).unwrap_or_default(),
            note: String::new(),
            revision: entry.map_or(0, |entry| entry.modified.get()),
        }
    }

    /// Reads either form.
    pub(super) fn submitted(request: &Request) -> Result<Self, CommandError> {
        let text = match (request.bytes("exact"), request.bytes("crlf")) {
            ([], []) => request.lines("value"),
            ([], _) => request.text("value"),
            (exact, _) => BASE64_URL_SAFE
                .decode(exact)
                .ok()
                .and_then(|bytes| String::from_utf8(bytes).ok())
                .ok_or_else(|| CommandError::usage("the form is damaged; open the editor again"))?,
        };
        let is_text = request.text("type") == BYTES_AS_TEXT;
        Ok(Self {
            kind: if is_text {
                ValueKind::Bytes
            } else {
                request.required("type")?
            },
            is_text,
            text,
            note: request.text("note"),
            revision: request.required("revision")?,
        })
    }

    pub(super) fn value(&self) -> Result<Value, CommandError> {
        let text = match self.kind {
            ValueKind::Bytes if self.is_text => {
                return value::parse(RawValue::Bytes(self.text.clone().into()), Some(self.kind));
            }
            ValueKind::Bytes => self.text.split_whitespace().collect(),
            _ => self.text.clone(),
        };
        value::parse(RawValue::Argument(text), Some(self.kind))
    }

    fn type_name(&self) -> &str {
        if self.is_text {
            BYTES_AS_TEXT
        } else {
            self.kind.as_str()
        }
    }

    /// The editor. `above` precedes its fields.
    pub(super) fn editor(&self, action: &Link, cancel: &Link, above: Html) -> Html {
        let kinds = ValueKind::ALL
            .into_iter()
            .filter(|kind| *kind != ValueKind::Sealed);
        let kinds: Vec<_> = kinds
            .map(ValueKind::as_str)
            .chain([BYTES_AS_TEXT])
            .collect();
        html! {
            form.card.stack method="post" action=(action) {
                (above)
                input type="hidden" name="revision" value=(self.revision);
                @if self.text.contains("\r\n") { input type="hidden" name="crlf" value="yes"; }
                (select("Type", "type", None, &kinds, self.type_name()))
                label {
                    "Value"
                    // HTML drops the first line break of a text area.
                    textarea name="value" rows=(self.text.lines().count().clamp(4, 24)) spellcheck="false" autofocus {
                        "\n" (self.text)
                    }
                    small { "Boolean: true or false. List: one item per line, or a JSON array. Bytes: base64." }
                }
                (field("Note for the history", "note", &self.note, "Why does it change?"))
                div.actions { button.primary { "Review" } a.button href=(cancel) { "Cancel" } }
            }
        }
    }

    /// The form below the difference. It saves exactly the reviewed text. `above` precedes its fields.
    pub(super) fn confirmation(&self, key: &Key, label: &str, above: Html) -> Html {
        html! {
            form.stack method="post" action=(Link::key("parameters-save", key)) {
                (above)
                input type="hidden" name="revision" value=(self.revision);
                input type="hidden" name="type" value=(self.type_name());
                input type="hidden" name="exact" value=(BASE64_URL_SAFE.encode(&self.text));
                (field("Note for the history", "note", &self.note, "Why does it change?"))
                div.actions {
                    button.primary { (label) }
                    button formaction=(Link::key("parameters-edit", key)) { "Edit" }
                    a.button href=(Link::key("parameters-key", key)) { "Cancel" }
                }
            }
        }
    }
}

const BYTES_AS_TEXT: &str = "bytes as text";
