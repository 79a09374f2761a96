//! Templates: minijinja with functions that are similar to those of consul-template, listed in `docs/reference/agent-templates.md`.
//!
//! Templates cannot run programs, read files outside their folder or the time, or run without limit.

mod check;
mod filters;
mod functions;
mod secret_value;

use std::{collections::BTreeSet, path::Path, sync::Arc};

use minijinja::{
    AutoEscape, Environment, Error, UndefinedBehavior, escape_formatter, syntax::SyntaxConfig,
};
use parking_lot::Mutex;

use super::{Content, RenderError, SecretMode, limited_buffer::LimitedBuffer};
use crate::values::{LookupError, TemplateReader, Values};

/// What the functions of one rendering can access.
struct Scope {
    values: Arc<Values>,
    mode: SecretMode,
    /// Keys of the secrets that were read.
    secrets_read: Mutex<BTreeSet<String>>,
}

pub(super) fn render(
    set: &str,
    path: &Path,
    values: &Arc<Values>,
    mode: SecretMode,
) -> Result<Content, RenderError> {
    let source = read(&values.templates, path)?;
    let scope = Arc::new(Scope {
        values: Arc::clone(values),
        mode,
        secrets_read: Mutex::default(),
    });
    let mut environment = environment();
    if let Some(folder) = path.parent() {
        let (folder, values) = (folder.to_owned(), Arc::clone(values));
        environment.set_loader(move |name| include(&values.templates, &folder, name));
    }
    functions::add(&mut environment, &scope, set);
    let failed = |error: &Error| RenderError::Template {
        path: path.to_owned(),
        why: why(error, &source, !scope.secrets_read.lock().is_empty()),
    };
    let template = environment.template_from_named_str(NAME, &source);
    let template = template.map_err(|error| failed(&error))?;
    let mut out = LimitedBuffer::default();
    template
        .render_captured_to((), &mut out)
        .map_err(|error| failed(&error))?;
    let secrets = std::mem::take(&mut *scope.secrets_read.lock());
    Ok(Content {
        bytes: out.into_bytes(),
        secrets,
        source_digest: None,
        warnings: Vec::new(),
    })
}

/// Checks the syntax, and the names of filters and tests.
pub(super) fn check(path: &Path) -> Result<(), RenderError> {
    let reader = TemplateReader::default();
    let source = read(&reader, path)?;
    let mut environment = environment();
    if let Some(folder) = path.parent().map(Path::to_owned) {
        environment.set_loader(move |name| include(&reader, &folder, name));
    }
    check::check(&environment, &source).map_err(|why| RenderError::Template {
        path: path.to_owned(),
        why,
    })
}

fn read(reader: &TemplateReader, path: &Path) -> Result<String, RenderError> {
    reader.read(path).map_err(|source| RenderError::Unreadable {
        path: path.to_owned(),
        source,
    })
}

fn environment<'a>() -> Environment<'a> {
    let mut environment = Environment::new();
    // An undefined name is an error instead of an empty text.
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_formatter(|out, state, value| {
        escape_formatter(out, state, &filters::printable(value))
    });
    environment.set_fuel(Some(FUEL));
    // As in Ansible: a line with only a statement produces no empty line.
    let syntax = SyntaxConfig::builder()
        .trim_blocks(true)
        .lstrip_blocks(true)
        .keep_trailing_newline(true)
        .build();
    if let Ok(syntax) = syntax {
        environment.set_syntax(syntax);
    }
    filters::add(&mut environment);
    environment
}

/// Loads a template below `folder`. Hidden files and parent folders count as missing.
fn include(reader: &TemplateReader, folder: &Path, name: &str) -> Result<Option<String>, Error> {
    if name.split('/').any(|part| part.starts_with('.')) {
        return Ok(None);
    }
    match reader.read(&folder.join(name.trim_start_matches('/'))) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::new(
            minijinja::ErrorKind::InvalidOperation,
            format!("could not read the template: {error}"),
        )),
    }
}

/// The position and kind of an error. After a secret was read, details are left out because they may quote it.
fn why(error: &Error, template: &str, has_read_secrets: bool) -> String {
    let place = place(error.name(), error.line());
    let source = std::error::Error::source(error);
    if let Some(lookup) = source.and_then(|it| it.downcast_ref::<LookupError>())
        && names_known_key(lookup, template)
    {
        return format!("{place}{lookup}");
    }
    let mut message = error.kind().to_string();
    if let Some(detail) = error.detail().filter(|_| !has_read_secrets) {
        message = format!("{message}: {detail}");
    }
    match source.and_then(|source| source.downcast_ref::<Error>()) {
        Some(source) => format!(
            "{place}{message}; {}",
            why(source, template, has_read_secrets)
        ),
        None => format!("{place}{message}"),
    }
}

/// The beginning of a message about a line of a template.
fn place(template: Option<&str>, line: Option<usize>) -> String {
    match (template, line) {
        (Some(NAME) | None, Some(line)) => format!("line {line}: "),
        (Some(name), Some(line)) => format!("line {line} of {name}: "),
        _ => String::new(),
    }
}

/// Whether the key exists or is spelled out in the template. Any other may have been made from a secret.
fn names_known_key(error: &LookupError, template: &str) -> bool {
    match error {
        LookupError::Key(key) | LookupError::Prefix(key) => {
            template.split(['\'', '"']).any(|quoted| quoted == key)
        }
        LookupError::IsSecret(_)
        | LookupError::NotSecret(_)
        | LookupError::NoSecretAccess(_)
        | LookupError::Refused { .. } => true,
    }
}

/// The name of the main template in error messages, as opposed to included files.
const NAME: &str = "<template>";
/// Limit of evaluation steps. A large file needs tens of thousands.
const FUEL: u64 = 20_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_secret_an_error_names_only_keys_that_the_template_spells_out() {
        let template = "{{ key('web/' ~ secret('web/password')) }} {{ key('web/port') }}";
        let message = |key: &str| {
            let missing = functions::render_error(LookupError::Key(key.to_owned()));
            why(&missing, template, true)
        };
        assert!(message("web/port").contains("web/port"));
        assert!(!message("web/hunter2").contains("hunter2"));
    }
}
