//! What the words of a name say about its value.
//!
//! The last noun of a name tells what the value is: `db_password` is a password, and `password_length` a length.

use super::shape::Shape;

/// How sure it is that a word stands for a secret.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Noun {
    /// `password`: also with further words behind it, as in `password_shop`.
    Password,
    /// `token`, `api_key`: at the end of a name.
    Secret,
    /// `key`, `salt`: only with a random value.
    Vague,
    /// Its URL is the secret.
    Webhook,
}

/// Whether a value of this shape is a secret under this name. The folder of a key counts as a part of its name.
pub(super) fn implies_secret(key: &str, shape: Shape) -> bool {
    if shape == Shape::Harmless {
        return false;
    }
    let mut names = key.rsplit('/');
    let (own, folder) = (
        names.next().unwrap_or_default(),
        names.next().unwrap_or_default(),
    );
    let mut words = words_of(folder);
    let folder_words = words.len();
    words.extend(words_of(own));
    if words.iter().any(|word| REFERENCES.contains(&word.as_str())) {
        return false;
    }
    if is_below_passwords(key) && shape != Shape::RandomUrl {
        return true;
    }
    words.iter().enumerate().any(|(position, word)| {
        let before = words[..position].last().map_or("", String::as_str);
        let after = words[position + 1..].iter().map(String::as_str);
        let after = Vec::from_iter(after.filter(|word| !is_qualifier(word)));
        let is_folder = position < folder_words;
        match noun(before, word) {
            None => false,
            Some(Noun::Webhook) if shape == Shape::RandomUrl => true,
            Some(_) if after.iter().any(|word| is_property(word)) => false,
            Some(noun) if after.is_empty() => noun.is_secret_at_end(word, shape),
            Some(_) if is_folder && SECRET_FOLDERS.contains(&word.as_str()) => {
                matches!(shape, Shape::Word | Shape::Phrase | Shape::Random)
            }
            Some(Noun::Password) if !is_folder => matches!(shape, Shape::Word | Shape::Random),
            Some(Noun::Password | Noun::Secret) => shape == Shape::Random,
            Some(Noun::Vague | Noun::Webhook) => false,
        }
    })
}

/// The names in a folder `passwords` tell whose password it is, unless they are settings about passwords.
fn is_below_passwords(key: &str) -> bool {
    let mut names = key.rsplit('/');
    let own = words_of(names.next().unwrap_or_default());
    let Some(depth) = names.position(|folder| folder.eq_ignore_ascii_case("passwords")) else {
        return false;
    };
    // `passwords/email` is a password, but `passwords/admin/email` is an address.
    let is_owner = |word: &str| depth == 0 && OWNERS.contains(&word);
    own.iter().all(|word| !is_property(word) || is_owner(word))
}

impl Noun {
    fn is_secret_at_end(self, word: &str, shape: Shape) -> bool {
        match (self, shape) {
            (_, Shape::Random) => true,
            (Self::Vague | Self::Webhook, _) | (_, Shape::RandomUrl) => false,
            // `refresh_tokens = 100` is a count.
            (_, Shape::Number) => singular(word) == word,
            _ => true,
        }
    }
}

/// Words without separators, such as `DBPASS`, count by their end.
fn noun(before: &str, word: &str) -> Option<Noun> {
    let word = singular(word);
    let ends_with = |ends: &[&str]| ends.iter().any(|end| word.ends_with(end));
    if OTHER_MEANINGS.contains(&before) || OTHER_MEANINGS.contains(&word) {
        None
    } else if ends_with(&PASSWORDS) {
        Some(Noun::Password)
    } else if word == "pass" && before.ends_with("cgi") {
        None
    } else if ends_with(&SECRETS) || word == "pin" || (before, word) == ("basic", "auth") {
        Some(Noun::Secret)
    } else if let Some(start) = word.strip_suffix("key") {
        kind_of_key(if start.is_empty() { before } else { start })
    } else if word.ends_with("webhook") {
        Some(Noun::Webhook)
    } else if VAGUE.contains(&word) {
        Some(Noun::Vague)
    } else {
        let is_inside = PASSWORDS.iter().any(|it| word.starts_with(it));
        (is_inside && !is_property(word)).then_some(Noun::Vague)
    }
}

fn kind_of_key(kind: &str) -> Option<Noun> {
    if OPEN_KEYS.iter().any(|it| kind.ends_with(it)) {
        None
    } else if SECRET_KEYS.iter().any(|it| kind.ends_with(it)) || singular(kind).ends_with("token") {
        Some(Noun::Secret)
    } else {
        Some(Noun::Vague)
    }
}

/// In lower case, split at signs, digits and the capitals of `camelCase` and `HTTPServer`.
fn words_of(name: &str) -> Vec<String> {
    let characters = Vec::from_iter(name.chars());
    let mut words = vec![String::new()];
    for (position, character) in characters.iter().enumerate() {
        let follows_lower = characters[..position]
            .last()
            .is_some_and(|it| it.is_lowercase());
        let precedes_lower = characters
            .get(position + 1)
            .is_some_and(|it| it.is_lowercase());
        let begins_word = character.is_uppercase() && (follows_lower || precedes_lower);
        if begins_word || !character.is_alphabetic() {
            words.push(String::new());
        }
        if let Some(word) = words.last_mut().filter(|_| character.is_alphabetic()) {
            word.extend(character.to_lowercase());
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

fn singular(word: &str) -> &str {
    let is_plural = !word.ends_with("ss");
    word.strip_suffix('s').filter(|_| is_plural).unwrap_or(word)
}

fn is_qualifier(word: &str) -> bool {
    QUALIFIERS.contains(&word)
}

fn is_property(word: &str) -> bool {
    let ends = ["name", "file", "path", "url"];
    PROPERTIES.contains(&singular(word)) || ends.iter().any(|end| word.ends_with(end))
}

const PASSWORDS: [&str; 6] = [
    "password",
    "passwd",
    "passphrase",
    "passwort",
    "kennwort",
    "pwd",
];
const SECRETS: [&str; 8] = [
    "secret",
    "token",
    "credential",
    "pass",
    "pw",
    "psk",
    "passcode",
    "basicauth",
];
const VAGUE: [&str; 5] = ["auth", "authorization", "salt", "pepper", "cred"];
const SECRET_KEYS: &[&str] = &[
    "access", "account", "aes", "api", "app", "auth", "cipher", "crypt", "crypto", "cryption",
    "hmac", "jwt", "licence", "license", "master", "private", "secret", "security", "shared",
    "sign", "signing",
];
/// Keys that are published, or that name something.
const OPEN_KEYS: &[&str] = &[
    "cache",
    "gpg",
    "host",
    "label",
    "object",
    "partition",
    "pub",
    "public",
    "publishable",
    "routing",
    "site",
    "sort",
    "topology",
];
/// Words that only end like a secret, or that give the next word another meaning.
const OTHER_MEANINGS: [&str; 12] = [
    "bypass",
    "compass",
    "multipass",
    "overpass",
    "gpio",
    "max",
    "min",
    "num",
    "first",
    "single",
    "two",
    "pull",
];
/// The value names a secret that is kept elsewhere, as in Kubernetes.
const REFERENCES: [&str; 2] = ["existing", "ref"];
/// All texts in these are secrets.
const SECRET_FOLDERS: [&str; 3] = ["secrets", "passwords", "tokens"];
/// The [properties](PROPERTIES) that are also things with a password.
const OWNERS: &[&str] = &[
    "backend",
    "cert",
    "certificate",
    "chat",
    "directory",
    "domain",
    "email",
    "encryption",
    "host",
    "login",
    "server",
    "storage",
    "store",
    "user",
];
/// They tell which of several secrets it is, or how it is written.
const QUALIFIERS: &[&str] = &[
    "b",
    "base",
    "hex",
    "string",
    "value",
    "data",
    "plain",
    "current",
    "new",
    "next",
    "old",
    "previous",
    "primary",
    "secondary",
    "dev",
    "development",
    "live",
    "local",
    "prod",
    "production",
    "qa",
    "stage",
    "staging",
    "test",
];
/// Settings about a secret, and those beside it.
const PROPERTIES: &[&str] = &[
    "age",
    "algo",
    "algorithm",
    "attr",
    "attribute",
    "audience",
    "backend",
    "cert",
    "certificate",
    "chat",
    "check",
    "claim",
    "class",
    "column",
    "command",
    "complexity",
    "cookie",
    "dir",
    "directory",
    "domain",
    "duration",
    "email",
    "enabled",
    "encoder",
    "encoding",
    "encryption",
    "endpoint",
    "env",
    "expiration",
    "expire",
    "expiry",
    "field",
    "filter",
    "format",
    "hash",
    "hasher",
    "header",
    "hint",
    "host",
    "id",
    "interval",
    "issuer",
    "iteration",
    "label",
    "length",
    "lifetime",
    "limit",
    "location",
    "login",
    "mechanism",
    "message",
    "method",
    "mode",
    "param",
    "parameter",
    "pattern",
    "policy",
    "prefix",
    "program",
    "prompt",
    "provider",
    "public",
    "query",
    "regex",
    "region",
    "reset",
    "scheme",
    "scope",
    "server",
    "size",
    "source",
    "storage",
    "store",
    "strategy",
    "strength",
    "subject",
    "template",
    "timeout",
    "ttl",
    "type",
    "uri",
    "user",
    "validator",
    "validity",
    "version",
];
