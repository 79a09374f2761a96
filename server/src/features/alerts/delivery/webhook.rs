//! Posts JSON over HTTP or HTTPS, through the proxy that the node's environment names. Redirects are not followed: a
//! login page would look like success.

use std::time::Duration;

use holdfast_client::{AlertReceiver, ReceiverKind};
use holdfast_outbound::{HttpClient, SendError, basic_authorization, proxy};
use http::{HeaderMap, Method, Request, StatusCode, Uri, header};
use jiff::{Timestamp, fmt::rfc2822::DateTimeParser};

use super::Undelivered;

pub(super) async fn post(
    receiver: &AlertReceiver,
    body: serde_json::Value,
) -> Result<(), Undelivered> {
    let url: Uri = url(receiver).parse().unwrap_or_default();
    let mut request = Request::builder()
        .method(Method::POST)
        .header(header::CONTENT_TYPE, "application/json");
    if let Some(password) = &receiver.password {
        let authorization = match &receiver.user {
            Some(user) => basic_authorization(format!("{user}:{password}").as_bytes()),
            None => format!("Bearer {password}"),
        };
        request = request.header(header::AUTHORIZATION, authorization);
    }
    let proxy = proxy::from_environment(&url).map_err(|error| format!("on the node, {error}"))?;
    let client = HttpClient::new(receiver.trusted(), super::TIMEOUT);
    let response = client.send(&url, proxy.as_ref(), request, body.to_string());
    let response = response.await.map_err(explain_failure)?;
    if response.status().is_success() {
        return Ok(());
    }
    Err(Undelivered {
        retry_after: retry_after(response.headers(), Timestamp::now()),
        ..explain(response.status()).into()
    })
}

/// For Alertmanager, its base URL is enough.
fn url(receiver: &AlertReceiver) -> String {
    const API: &str = "/api/v2/alerts";
    if receiver.kind == ReceiverKind::Alertmanager && !receiver.target.contains(API) {
        format!("{}{API}", receiver.target.trim_end_matches('/'))
    } else {
        receiver.target.clone()
    }
}

fn explain_failure(error: SendError) -> String {
    const ADVICE: &str = "check the URL, the firewall and, for HTTPS, the CA";
    match error {
        SendError::Invalid => {
            "the URL or the token has characters that HTTP does not allow; correct it".to_owned()
        }
        SendError::Untrusted(why) | SendError::Failed(why) => format!("{why}; {ADVICE}"),
        SendError::ProxyFailed(why) => format!("at the node's proxy: {why}; {ADVICE}"),
        SendError::ProxyRefused(status) => format!("at the node's proxy: {}", explain(status)),
    }
}

fn explain(status: StatusCode) -> String {
    let advice = match status.as_u16() {
        401 | 403 => "check the URL and the credentials",
        407 => "check the user and the password in the URL of the node's proxy",
        429 => "it limits the rate of requests; wait, or send less with `kvctl alert rule`",
        500.. => "see its log",
        _ => "check the URL and the kind of the receiver",
    };
    format!("the server answered {status}; {advice}")
}

/// `Retry-After` is a number of seconds or a date.
fn retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let at = DateTimeParser::new().parse_timestamp(text).ok()?;
    at.duration_since(now).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (text, seconds) in [
            ("120", Some(120)),
            ("Thu, 01 Jan 1970 00:02:00 GMT", Some(60)),
            ("Thu, 01 Jan 1970 00:00:00 GMT", None),
            ("-1", None),
        ] {
            let headers = HeaderMap::from_iter([(header::RETRY_AFTER, text.parse().unwrap())]);
            let pause = retry_after(&headers, Timestamp::from_second(60).unwrap());
            assert_eq!(pause, seconds.map(Duration::from_secs), "{text}");
        }
    }
}
