//! Secrets that a text gives away by itself: in an address, behind a name, or by the prefix of their issuer.

use super::{
    name,
    shape::{self, Shape},
};

pub(super) fn has_secret(text: &str) -> bool {
    text.contains("PRIVATE KEY-----")
        || text
            .split_whitespace()
            .any(|word| has_login(word) || is_token(word))
        || has_named_secret(text)
        || has_password_argument(text)
        || has_mysql_password(text)
}

/// `postgres://app:PASSWORD@db`, `app:PASSWORD@tcp(db)` or `thin:app/PASSWORD@db`.
fn has_login(word: &str) -> bool {
    let Some((before, after)) = word.rsplit_once('@') else {
        return false;
    };
    let password = match (before.split_once("://"), before.split_once(":thin:")) {
        // A token instead of a user.
        (Some((_, login)), _)
            if login.len() >= MIN_TOKEN_BYTES && !login.contains([':', '/', '.']) =>
        {
            Some(("", login))
        }
        (Some((_, login)), _) => login.split_once(':').filter(|(user, rest)| {
            // `host:8080/people/@me` has none.
            let is_port = rest
                .split_once('/')
                .is_some_and(|(port, _)| port.parse::<u16>().is_ok());
            !user.contains('/') && !is_port
        }),
        (_, Some((_, login))) => login.split_once('/'),
        _ => before
            .split_once(':')
            .filter(|_| after.starts_with("tcp(") || after.starts_with("unix(")),
    };
    password.is_some_and(|(_, password)| !shape::is_blank(password))
}

fn is_token(word: &str) -> bool {
    let is_issued = TOKEN_STARTS.iter().any(|start| word.starts_with(start));
    let is_jwt = word.starts_with("eyJ") && word.split('.').count() == 3;
    let is_webhook = WEBHOOKS.iter().any(|it| word.contains(it));
    match word.len() {
        ..MIN_TOKEN_BYTES => false,
        _ => is_issued || is_jwt || (is_webhook && Shape::of(word) == Shape::RandomUrl),
    }
}

/// `Server=db;Password=PASSWORD`, or `password: PASSWORD` in a file that is kept as text.
fn has_named_secret(text: &str) -> bool {
    let pieces = || text.split_inclusive(['=', ':']);
    pieces().zip(pieces().skip(1)).any(|(before, after)| {
        // Other colons are those of ports, tags and URLs.
        let is_assignment =
            before.ends_with('=') || before.ends_with("\":") || after.starts_with(' ');
        let before = before.trim_end_matches(['=', ':', ' ']);
        let name = before
            .rsplit([';', '&', '?', ',', ' ', '\n'])
            .next()
            .unwrap_or_default();
        let value = after
            .split([';', '&', '\n', '=', ':', '}'])
            .next()
            .unwrap_or_default();
        // In JSON on one line, the next field follows the closing quote.
        let value = value.split_once("\",").map_or(value, |(value, _)| value);
        let is_url = matches!(value.trim().trim_prefix('"'), "http" | "https");
        is_assignment
            && !is_url
            && name.len() <= MAX_NAME_BYTES
            && (name::implies_secret(name, Shape::of(value)) || is_signature(name, value))
    })
}

/// Whoever has a signed URL can use it, as with `sig=` of Azure and `X-Amz-Signature=` of S3.
fn is_signature(name: &str, value: &str) -> bool {
    let name = name.to_lowercase();
    let is_named = name == "sig" || name.ends_with("signature");
    let value = value.split_whitespace().next().unwrap_or_default();
    is_named && value.len() >= MIN_SIGNATURE_BYTES && Shape::of(value) == Shape::Random
}

/// `--requirepass PASSWORD`, or `Bearer TOKEN`.
fn has_password_argument(text: &str) -> bool {
    let words = || text.split_whitespace();
    words().zip(words().skip(1)).any(|(word, next)| {
        let shape = Shape::of(next);
        match word.strip_prefix("--") {
            Some(option) => {
                let is_argument = !option.contains('=') && !next.starts_with('-');
                is_argument && name::implies_secret(option, shape)
            }
            None => word == "Bearer" && shape == Shape::Random,
        }
    })
}

/// `mysql -pPASSWORD`.
fn has_mysql_password(text: &str) -> bool {
    let words = text.split_whitespace();
    let mut options = words.filter_map(|word| word.strip_prefix("-p"));
    (text.contains("mysql") || text.contains("mariadb")) && options.any(|it| !shape::is_blank(it))
}

/// Those of Stripe, GitHub, GitLab, Slack and Vault.
const TOKEN_STARTS: [&str; 10] = [
    "sk_live_",
    "sk_test_",
    "rk_live_",
    "whsec_",
    "ghp_",
    "github_pat_",
    "glpat-",
    "xoxb-",
    "xoxp-",
    "hvs.",
];
const WEBHOOKS: [&str; 3] = ["hooks.slack.com/", "/api/webhooks/", "webhook.office.com/"];
/// Longer than the names of users.
const MIN_TOKEN_BYTES: usize = 24;
/// Longer than `HMAC-SHA256`.
const MIN_SIGNATURE_BYTES: usize = 16;
/// What is longer before a `=` is base64, not a name.
const MAX_NAME_BYTES: usize = 40;
