//! The defaults of variables, as Spring, shells and Compose write them: `${SMTP_PASSWORD:Winter2031!}`.

/// A text as its program reads it if no variable is set.
pub(super) struct Resolved {
    /// Variables without a default stay as they are.
    pub(super) text: String,
    /// The name of each variable that has a default, and that default.
    pub(super) defaults: Vec<(String, String)>,
}

impl Resolved {
    pub(super) fn of(text: &str) -> Self {
        let mut resolved = Self {
            text: text.to_owned(),
            defaults: Vec::new(),
        };
        for _ in 0..MAX_DEPTH {
            if !resolved.text.contains("${") {
                break;
            }
            resolved.resolve_outermost();
        }
        resolved
    }

    /// `${A:${B:x}}` loses `${A:` and the first `}`, which leaves `${B:x}`.
    fn resolve_outermost(&mut self) {
        for piece in std::mem::take(&mut self.text).split_inclusive('}') {
            if let Some((before, variable)) = piece.split_once("${")
                && let Some((name, default)) = variable.strip_suffix('}').and_then(split_default)
            {
                self.text.extend([before, default]);
                self.defaults.push((name.to_owned(), default.to_owned()));
            } else {
                self.text.push_str(piece);
            }
        }
    }
}

/// The name and the default in the text between the braces.
fn split_default(variable: &str) -> Option<(&str, &str)> {
    // In lower case, a hyphen is a part of the name.
    if let Some((name, default)) = variable.split_once(['-', '='])
        && is_environment_name(name)
    {
        return Some((name, default));
    }
    let (name, rest) = variable.split_once(':')?;
    if SOURCES.contains(&name) {
        return rest.split_once(":-");
    }
    // A shell prints the text behind `:?` as an error.
    let default = rest.strip_prefix(['-', '=']).unwrap_or(rest);
    (!rest.starts_with('?')).then_some((name, default))
}

fn is_environment_name(name: &str) -> bool {
    let is_usual = |it: char| it.is_ascii_uppercase() || it.is_ascii_digit() || it == '_';
    !name.is_empty() && name.chars().all(is_usual)
}

/// `${env:NAME}` says where the value is, and has no default.
const SOURCES: &[&str] = &[
    "ENV", "env", "file", "keyvault", "opt", "secret", "secrets", "self", "ssm", "sys", "vault",
];
const MAX_DEPTH: usize = 4;
