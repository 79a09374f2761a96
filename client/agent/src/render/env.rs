//! `NAME=value` lines for shells, systemd and other programs. Values are quoted and escaped where necessary.
//!
//! The parts of a key are joined with `__`. Characters that shells do not allow in a name become `_`. A variable that could
//! run code in the program is an error, unless the settings allow it: whoever may write keys must not become its user.

use std::{collections::BTreeMap, io::Write as _};

use holdfast_client::{
    formats::{self, EnvDialect},
    internal::spelling,
    secret::SecretType,
};
use zeroize::Zeroizing;

use super::{
    ReadValue, RenderError, ValueReader, limited_buffer::LimitedBuffer, typed_value, wipe,
};

/// An environment variable. Wiped when dropped.
pub(crate) struct Variable {
    /// The key of the value.
    pub(crate) key: String,
    pub(crate) name: String,
    pub(crate) value: Zeroizing<String>,
}

/// What becomes of a name with `-` or `.`, which programs can read, but shells cannot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Names {
    Replaced,
    Exact,
    /// The exact name and, unless another variable has it, the replaced one.
    Both,
}

pub(super) fn write<'a>(
    reader: &mut ValueReader<'a>,
    prefix: &'a str,
    allowed: &[String],
    dialect: Option<EnvDialect>,
) -> Result<Zeroizing<Vec<u8>>, RenderError> {
    let mut out = LimitedBuffer::default();
    let names = match dialect {
        Some(EnvDialect::Docker | EnvDialect::Dotenv) => Names::Exact,
        _ => Names::Replaced,
    };
    for Variable { key, name, value } in &variables(reader, [prefix], allowed, names)? {
        write!(out, "{name}=")
            .and_then(|()| EnvDialect::write(dialect, value, &mut out))
            .and_then(|()| out.write_all(b"\n"))
            .map_err(|error| unrepresentable(key, &error.to_string()))?;
    }
    Ok(out.into_bytes())
}

/// The variables of the keys with these prefixes, which are removed from the names. Two keys with the same name are
/// an error. `allowed` are variables that may change how programs run.
pub(super) fn variables<'a>(
    reader: &mut ValueReader<'a>,
    prefixes: impl IntoIterator<Item = &'a str>,
    allowed: &[String],
    spelling: Names,
) -> Result<Vec<Variable>, RenderError> {
    let mut variables: Vec<Variable> = Vec::new();
    let mut names = BTreeMap::<String, String>::new();
    for prefix in prefixes {
        for (name, value) in reader.under(prefix)? {
            let variable = variable(format!("{prefix}{name}"), name_of(&name, spelling), value)?;
            let key = variable.key.clone();
            if changes_programs(&variable.name) && !allowed.contains(&variable.name) {
                let why = format!(
                    "the variable {0} can run other code in a program; rename the key, or allow it with \
                     --allow-variable {0}, in a set with allow_variables = [\"{0}\"]",
                    variable.name
                );
                return Err(unrepresentable(&key, &why));
            }
            if let Some(other) = names.insert(compared(&variable.name), key) {
                let why = format!(
                    "this key and {other} both become the variable {}; rename one of them",
                    variable.name
                );
                return Err(unrepresentable(&variable.key, &why));
            }
            variables.push(variable);
        }
    }
    if spelling == Names::Both {
        add_aliases(&mut variables, &names);
    }
    Ok(variables)
}

fn add_aliases(variables: &mut Vec<Variable>, taken: &BTreeMap<String, String>) {
    let mut aliases = BTreeMap::<String, Vec<usize>>::new();
    for (index, variable) in variables.iter().enumerate() {
        aliases
            .entry(name_of(&variable.name, Names::Replaced))
            .or_default()
            .push(index);
    }
    for (name, indexes) in aliases {
        if let ([index], false) = (
            &indexes[..],
            taken.contains_key(&compared(&name)) || changes_programs(&name),
        ) {
            let Variable { key, value, .. } = &variables[*index];
            let (key, value) = (key.clone(), value.clone());
            variables.push(Variable { key, name, value });
        }
    }
}

fn name_of(key: &str, spelling: Names) -> String {
    let parts = formats::names(&spelling::encoded(key)).unwrap_or_else(|_| vec![key.to_owned()]);
    let is_allowed = |character: char| {
        character.is_ascii_alphanumeric()
            || (spelling != Names::Replaced && "-.".contains(character))
    };
    let name = parts
        .join("__")
        .replace(|character| !is_allowed(character), "_");
    if name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_') {
        name
    } else {
        format!("_{name}")
    }
}

fn variable(key: String, name: String, value: ReadValue<'_>) -> Result<Variable, RenderError> {
    let value = match value {
        ReadValue::Plaintext(value) => Zeroizing::new(formats::plain_text(value)),
        // A password that looks like a number keeps its spelling.
        ReadValue::Secret(secret)
            if matches!(secret.secret_type(), SecretType::List | SecretType::Bytes)
                && let Some(mut value) = typed_value(&secret) =>
        {
            let text = Zeroizing::new(formats::plain_text(&value));
            wipe(&mut value);
            text
        }
        ReadValue::Secret(secret) => {
            let text = secret
                .text()
                .map_err(|error| unrepresentable(&key, &error.to_string()))?;
            Zeroizing::new(text.to_owned())
        }
        ReadValue::Redacted(placeholder) => Zeroizing::new(placeholder),
    };
    if value.contains('\0') {
        let why = "variables cannot contain a NUL byte; use a raw file";
        return Err(unrepresentable(&key, why));
    }
    Ok(Variable { key, name, value })
}

fn unrepresentable(key: &str, why: &str) -> RenderError {
    RenderError::Unrepresentable {
        key: key.to_owned(),
        why: why.to_owned(),
    }
}

/// Whether the dynamic linker, a shell or a language runtime takes code or the place of code from this variable.
fn changes_programs(name: &str) -> bool {
    let name = &*compared(name);
    PREFIXES_OF_CODE
        .iter()
        .any(|prefix| name.starts_with(prefix))
        || NAMES_OF_CODE.contains(&name)
        || (cfg!(windows) && NAMES_OF_CODE_ON_WINDOWS.contains(&name))
}

/// Windows ignores the case of names.
fn compared(name: &str) -> String {
    if cfg!(windows) {
        name.to_ascii_uppercase()
    } else {
        name.to_owned()
    }
}

const NAMES_OF_CODE_ON_WINDOWS: [&str; 5] =
    ["COMSPEC", "PATHEXT", "PSMODULEPATH", "SYSTEMROOT", "WINDIR"];
const PREFIXES_OF_CODE: [&str; 5] = ["LD_", "DYLD_", "BASH_FUNC_", "CORECLR_", "COR_"];
const NAMES_OF_CODE: [&str; 37] = [
    "PATH",
    "GCONV_PATH",
    "GLIBC_TUNABLES",
    "LOCPATH",
    "NLSPATH",
    "BASH_ENV",
    "ENV",
    "IFS",
    "PROMPT_COMMAND",
    "PS4",
    "SHELLOPTS",
    "BASHOPTS",
    "ZDOTDIR",
    "EDITOR",
    "VISUAL",
    "PAGER",
    "GIT_EXEC_PATH",
    "GIT_SSH",
    "GIT_SSH_COMMAND",
    "OPENSSL_CONF",
    "OPENSSL_MODULES",
    "PYTHONHOME",
    "PYTHONPATH",
    "PYTHONSTARTUP",
    "PERL5LIB",
    "PERL5OPT",
    "PERL5DB",
    "RUBYLIB",
    "RUBYOPT",
    "NODE_OPTIONS",
    "NODE_PATH",
    "CLASSPATH",
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "_JAVA_OPTIONS",
    "PHPRC",
    "DOTNET_STARTUP_HOOKS",
];
