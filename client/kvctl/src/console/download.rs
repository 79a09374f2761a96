//! Reports as files.

use axum::{
    body::Body,
    response::{IntoResponse as _, Response},
};
use maud::{Html, html};

use super::request::Request;
use crate::{error::CommandError, report::ReportFormat};

/// They belong in the form of the filter, so that a download has what was typed.
pub(super) fn buttons(page: &str) -> Html {
    html! {
        button formaction=(page) name="format" value="csv" { "Download CSV" }
        button formaction=(page) name="format" value="json" { "Download JSON" }
    }
}

pub(super) fn format(request: &Request) -> Result<ReportFormat, CommandError> {
    match request.bytes("format") {
        b"csv" => Ok(ReportFormat::Csv),
        b"json" => Ok(ReportFormat::Json),
        _ => Err(CommandError::usage("a report is csv or json")),
    }
}

/// What a file begins with: Excel reads UTF-8 only after a byte order mark.
pub(super) fn start(format: ReportFormat) -> &'static str {
    if format == ReportFormat::Csv {
        "\u{feff}"
    } else {
        ""
    }
}

pub(super) fn response(name: &str, format: ReportFormat, body: Body) -> Response {
    let (kind, extension) = match format {
        ReportFormat::Json => ("application/json", "json"),
        _ => ("text/csv; charset=utf-8", "csv"),
    };
    let headers = [
        ("content-type", kind.to_owned()),
        (
            "content-disposition",
            format!("attachment; filename=\"{name}.{extension}\""),
        ),
    ];
    (headers, body).into_response()
}
