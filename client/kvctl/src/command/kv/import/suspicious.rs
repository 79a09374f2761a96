//! Finds what looks like a secret among plain values: by its name, inside a list, or inside a URL or connection string.

use holdfast_client::Value;
use serde_json::Value as Json;

use crate::output::Output;

/// A named value inside a list or a document.
pub(super) struct Part {
    /// With the positions in lists: `0/password`.
    pub(super) path: String,
    pub(super) name: String,
    value: Json,
}

/// The keys of plain values that look like secrets: by their names, and by their contents.
pub(super) fn find<'a>(values: impl Iterator<Item = (String, &'a Value)>) -> [Vec<String>; 2] {
    let (mut by_name, mut by_content) = (Vec::new(), Vec::new());
    for (key, value) in values {
        let mut names = key.rsplit('/');
        let name = names.next().unwrap_or_default();
        let is_in_table = names
            .next()
            .is_some_and(|table| SECRET_TABLES.contains(&&*letters(table)));
        let is_secret = match value {
            Value::Integer(_) | Value::Float(_) => names_secret_number(name),
            Value::List(items) => !items.is_empty() && names_secret(name),
            Value::Json(text) if text.starts_with('[') => text != "[]" && names_secret_number(name),
            Value::Bytes(bytes) if value.printable().is_none() => {
                !bytes.is_empty() && names_secret(name)
            }
            value => value.printable().is_some_and(is_value) && (names_secret(name) || is_in_table),
        };
        if is_secret {
            by_name.push(key);
        } else if value.printable().is_some_and(has_password)
            || parts(value).iter().any(Part::is_secret)
        {
            by_content.push(key);
        }
    }
    [by_name, by_content]
}

/// Warns about plain values that look like secrets. `advise` gets a pattern for the first one, below `prefix`.
pub(super) fn warn<'a>(
    output: &Output,
    prefix: &str,
    values: impl Iterator<Item = (String, &'a Value)>,
    advise: impl Fn(&str) -> String,
) {
    let [by_name, by_content] = find(values);
    // Other keys with the name of a secret are secrets, too; other keys called `url` are not.
    let last_part = |key: &String| {
        format!(
            "*{}",
            globset::escape(key.rsplit('/').next().unwrap_or(key))
        )
    };
    let whole = |key: &String| globset::escape(key.trim_prefix(prefix));
    for (pattern, keys, why) in [
        (
            by_name.first().map(last_part),
            &by_name,
            "by their names, these are secrets",
        ),
        (
            by_content.first().map(whole),
            &by_content,
            "these seem to contain passwords",
        ),
    ] {
        let Some(pattern) = pattern else { continue };
        output.warn(format_args!(
            "{why}, but they are stored as plain values that everyone with read access, backups and the history \
             show: {}; {}",
            keys.join(", "),
            advise(&pattern)
        ));
    }
}

/// Everything inside a list or a document. `NAME=value` and `{name: NAME, value: …}` have that name, too.
pub(super) fn parts(value: &Value) -> Vec<Part> {
    let json = match value {
        Value::List(items) => items.clone().into(),
        Value::Json(text) => serde_json::from_str(text).unwrap_or_default(),
        _ => return Vec::new(),
    };
    let mut parts = Vec::new();
    add_parts(&json, "", &mut parts);
    parts
}

fn add_parts(json: &Json, above: &str, parts: &mut Vec<Part>) {
    let mut named: Vec<(String, &Json)> = match json {
        Json::Array(items) => items
            .iter()
            .enumerate()
            .map(|(index, item)| (index.to_string(), item))
            .collect(),
        Json::Object(names) => names
            .iter()
            .map(|(name, item)| (name.clone(), item))
            .collect(),
        _ => Vec::new(),
    };
    let field = |names: [&str; 2]| {
        json.as_object()?
            .iter()
            .find(|(name, _)| names.contains(&&*name.to_lowercase()))
            .map(|(_, item)| item)
    };
    if let (Some(Json::String(name)), Some(value)) =
        (field(["name", "key"]), field(["value", "val"]))
    {
        named.extend((!value.is_array() && !value.is_object()).then(|| (name.clone(), value)));
    }
    // A pair, as in `[[password, X]]`.
    if let (false, Some([Json::String(name), value])) =
        (above.is_empty(), json.as_array().map(Vec::as_slice))
    {
        named.extend((value.is_string() || value.is_number()).then(|| (name.clone(), value)));
    }
    // The argument behind an option, as in `[redis-server, --requirepass, X]`.
    for pair in json
        .as_array()
        .into_iter()
        .flat_map(|items| items.windows(2))
    {
        let option = pair[0]
            .as_str()
            .filter(|option| option.starts_with("--") && !option.contains('='));
        let is_argument =
            pair[1].is_number() || pair[1].as_str().is_some_and(|text| !text.starts_with("--"));
        named.extend(
            option
                .filter(|_| is_argument)
                .map(|option| (option[2..].to_owned(), &pair[1])),
        );
    }
    for (name, item) in named {
        let path = format!("{above}{name}");
        if let (true, Some((name, text))) = (
            json.is_array(),
            item.as_str()
                .and_then(|text| text.split_once('=').or(text.split_once(": "))),
        ) {
            let (path, name, value) = (format!("{path}/{name}"), name.to_owned(), text.into());
            parts.push(Part { path, name, value });
        }
        add_parts(item, &format!("{path}/"), parts);
        // Of a list or table, the first item tells whether its name is that of secrets.
        let value = item.get(0).unwrap_or(item);
        let value = if value.is_array() || value.is_object() {
            Json::Null
        } else {
            value.clone()
        };
        parts.push(Part { path, name, value });
    }
}

impl Part {
    fn is_secret(&self) -> bool {
        match &self.value {
            Json::Number(_) => names_secret_number(&self.name),
            Json::String(text) => {
                (!text.is_empty() && names_secret(&self.name)) || has_password(text)
            }
            _ => false,
        }
    }
}

fn names_secret(name: &str) -> bool {
    let letters = letters(name);
    let has_word = SECRET_WORDS.iter().any(|word| letters.contains(word));
    (has_word && !NOT_SECRET.iter().any(|end| letters.ends_with(end))) || ends_with_short_word(name)
}

/// Most numbers with such a word are settings, as in `token_expiry` and `max_tokens`.
fn names_secret_number(name: &str) -> bool {
    let letters = letters(name);
    SECRET_WORDS.iter().any(|word| letters.ends_with(word)) || ends_with_short_word(name)
}

fn letters(name: &str) -> String {
    let letters = name.chars().filter(|character| character.is_alphanumeric());
    letters.flat_map(char::to_lowercase).collect()
}

/// `DB_PASS` and `cardPin`, but not `bypass`, `spin` or nginx's `proxy_pass`.
fn ends_with_short_word(name: &str) -> bool {
    let word = name
        .rsplit(|character: char| !character.is_alphanumeric())
        .next()
        .unwrap_or_default();
    let is_word = |short: &&str| word.eq_ignore_ascii_case(short) || word.ends_with(short);
    ["Pass", "Pin", "Pw"].iter().any(is_word)
        && !name.starts_with("proxy_")
        && !name.ends_with("cgi_pass")
}

/// Neither empty, nor a switch, nor a placeholder.
fn is_value(value: &str) -> bool {
    let value = value.trim().trim_matches(['"', '\'']).to_lowercase();
    let is_switch = matches!(&*value, "true" | "false" | "yes" | "no" | "on" | "off");
    !value.is_empty() && !is_switch && !value.starts_with("${") && !value.starts_with("{{")
}

/// `postgres://app:PASSWORD@db`, `app:PASSWORD@tcp(db)`, `thin:app/PASSWORD@db` or `Server=db;Password=PASSWORD`,
/// and `password: PASSWORD` in a file that is kept as text.
fn has_password(text: &str) -> bool {
    let in_address = text.split_whitespace().any(|word| {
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
        password.is_some_and(|(_, password)| is_value(password))
    });
    let pieces = || text.split(['=', ':']);
    let in_pair = pieces().zip(pieces().skip(1)).any(|(before, after)| {
        let name = before
            .trim_end()
            .rsplit([';', '&', '?', ',', ' ', '\n'])
            .next()
            .unwrap_or_default();
        let is_name = name.len() <= MAX_NAME_BYTES
            && (names_secret_number(name) || letters(name) == "accountkey");
        is_name && is_value(after.split([';', '&']).next().unwrap_or_default())
    });
    let is_mysql = text.contains("mysql") || text.contains("mariadb");
    let mut options = text
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("-p"));
    text.contains("PRIVATE KEY-----")
        || in_address
        || in_pair
        || (is_mysql && options.any(is_value))
}

/// All texts in these are secrets.
const SECRET_TABLES: [&str; 4] = ["secrets", "passwords", "password", "tokens"];
/// Longer than the names of users.
const MIN_TOKEN_BYTES: usize = 24;
const SECRET_WORDS: [&str; 18] = [
    "bindpw",
    "rootpw",
    "requirepass",
    "storepass",
    "keypass",
    "appkey",
    "password",
    "passwd",
    "passphrase",
    "passwort",
    "kennwort",
    "pwd",
    "secret",
    "token",
    "apikey",
    "privatekey",
    "accesskey",
    "credential",
];
/// Settings about secrets: `password_min_length`, `token_url`.
const NOT_SECRET: [&str; 14] = [
    "program", "chat", "length", "url", "uri", "file", "path", "ttl", "timeout", "lifetime",
    "policy", "name", "type", "enabled",
];

/// What is longer before a `=` is base64, not a name.
const MAX_NAME_BYTES: usize = 40;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_secrets_are_recognised() {
        for name in [
            "PASSWORD",
            "api_key",
            "ClientSecret",
            "access-token",
            "DbPwd",
            "DB_PASS",
            "cardPin",
            "bindpw",
            "KEYSTOREPASS",
        ] {
            assert!(names_secret(name) && names_secret_number(name), "{name}");
        }
        for name in [
            "port",
            "token_url",
            "password_min_length",
            "keyboard",
            "bypass",
            "proxy_pass",
        ] {
            assert!(!names_secret(name), "{name}");
        }
        for name in ["token_expiry", "max_tokens", "password_retries"] {
            assert!(!names_secret_number(name), "{name}");
        }
    }

    #[test]
    fn passwords_in_addresses_and_connection_strings_are_recognised() {
        for text in [
            "postgres://app:s3@db/shop",
            "https://abcdefghij_0123456789abcdefghij@host/a",
            "redis://:s3@cache:6379",
            "amqp://app:1234@a,amqp://b",
            "https://app:a/b@host",
            "jdbc:mysql://db/shop?user=app&password=s3",
            "jdbc:oracle:thin:app/s3@db:1521:shop",
            "app:s3@tcp(db)/shop",
            "Server=db;User Id=app;Password = s3;",
            "Server=db;PWD=1234",
            "host=db password=s3",
            "-----BEGIN PRIVATE KEY-----",
            "mysqladmin ping -uroot -ps3",
            "user: a\npassword: s3\n",
            r#"{"password": "s3"}"#,
            "AccountName=a;AccountKey=czM=",
        ] {
            assert!(has_password(text), "{text}");
        }
        for text in [
            "https://app@host:8443/a",
            "https://host:8443/people/@me",
            "mailto:app@example.com",
            "postgres://app:${PASSWORD}@db",
            "Server=db;Password=;Persist Security Info=true",
            "AllowPublicKeyRetrieval=true;UseToken=false",
            "Password for the shop",
        ] {
            assert!(!has_password(text), "{text}");
        }
    }

    #[test]
    fn secrets_inside_lists_are_found() {
        let has_secret = |value: Value| parts(&value).iter().any(Part::is_secret);
        let json = |text: &str| Value::Json(text.to_owned());
        assert!(has_secret(json(
            r#"[{"name":"a","login":{"password":1234}}]"#
        )));
        assert!(has_secret(json(r#"[{"name":"DB_PASSWORD","value":"s3"}]"#)));
        assert!(has_secret(json(r#"["redis-server","--requirepass","s3"]"#)));
        assert!(has_secret(json(r#"["password: s3"]"#)));
        assert!(has_secret(json(r#"[{"key":"password","val":"s3"}]"#)));
        assert!(has_secret(json(r#"[["password","s3"]]"#)));
        assert!(has_secret(json(r#"[{"tokens":["s3"]}]"#)));
        assert!(has_secret(Value::List(vec!["DB_PASSWORD=s3".to_owned()])));
        assert!(has_secret(Value::List(vec!["amqp://app:s3@a".to_owned()])));
        assert!(!has_secret(json(
            r#"[{"name":"a","password":"","port":1}]"#
        )));
    }
}
