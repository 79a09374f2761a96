//! The environment variables of a command.

use holdfast_client::{ReadError, internal::SavedState};
use tokio::process::Command;

use crate::{
    render::{self, RenderError, Variable},
    values::{Item, NotReady, Values},
};

/// Variables built from the keys under some prefixes at one revision. Wiped when dropped.
pub(crate) struct Environment {
    state: SavedState,
    variables: Vec<Variable>,
}

/// Why the variables cannot be built. Contains no values.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EnvironmentError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    NotReady(#[from] NotReady),
    #[error("there are no keys with the prefix {0}; create one, or check the prefix")]
    Empty(String),
    #[error(
        "{0} is a secret; add --reveal to include secrets in the environment, which all processes of the \
         same user can read"
    )]
    Secret(String),
    #[error("{key}: {why}")]
    TooLarge { key: String, why: String },
    #[error(transparent)]
    Render(#[from] RenderError),
}

impl Environment {
    /// Builds the variables. A prefix without keys is an error, because it is probably misspelt.
    /// `allowed` are variables that may change how programs run.
    pub(crate) fn build(
        values: &Values,
        prefixes: &[String],
        allowed: &[String],
    ) -> Result<Self, EnvironmentError> {
        if let Some(prefix) = values.empty_prefix() {
            return Err(EnvironmentError::Empty(prefix.to_owned()));
        }
        for prefix in prefixes {
            let mut items = values.under(prefix).map_err(RenderError::from)?;
            if let Some((name, _)) = items.find(|(_, item)| matches!(item, Item::Sealed)) {
                return Err(EnvironmentError::Secret(format!("{prefix}{name}")));
            }
        }
        let variables = render::variables(values, prefixes, allowed)?;
        check_size(&variables)?;
        Ok(Self {
            state: values.to_state(values.revision),
            variables,
        })
    }

    /// The revision of all values.
    pub(crate) fn revision(&self) -> u64 {
        self.state.revision()
    }

    /// What it was built from.
    pub(crate) fn state(&self) -> &SavedState {
        &self.state
    }

    /// Whether names and values are equal.
    pub(crate) fn has_same_variables(&self, other: &Self) -> bool {
        let is_same = |(one, other): (&Variable, &Variable)| {
            one.name == other.name && one.value == other.value
        };
        self.variables.len() == other.variables.len()
            && self.variables.iter().zip(&other.variables).all(is_same)
    }

    /// Whether it has all changes that lead from `before` to `after`.
    pub(crate) fn includes_changes(&self, before: &Self, after: &Self) -> bool {
        let both = before.variables.iter().chain(&after.variables);
        both.map(|variable| &variable.name).all(|name| {
            let changed = after.value(name);
            before.value(name) == changed || self.value(name) == changed
        })
    }

    fn value(&self, name: &str) -> Option<&str> {
        let found = self.variables.iter().find(|it| it.name == name);
        found.map(|variable| variable.value.as_str())
    }

    /// Adds the variables to a command. They replace inherited ones with the same name.
    pub(crate) fn apply_to(&self, command: &mut Command) {
        for variable in &self.variables {
            command.env(&variable.name, variable.value.as_str());
        }
    }
}

/// Checks the limits of the system, so that a running command is never stopped for a new one that cannot start.
fn check_size(variables: &[Variable]) -> Result<(), EnvironmentError> {
    let mut sum = 0;
    for variable in variables {
        let size = variable.name.len() + variable.value.len() + "=\0".len();
        sum += size;
        let why = if cfg!(windows) && variable.value.encode_utf16().count() > MAX_UNITS_ON_WINDOWS {
            "the value has more than 32,766 characters, the limit of a variable; use a file instead"
        } else if size > MAX_VARIABLE_BYTES {
            "the value is larger than 128 KiB, the limit of a variable; use a file instead"
        } else if sum > MAX_TOTAL_BYTES {
            "the variables are larger than 1 MiB in total; use files for some of them"
        } else {
            continue;
        };
        return Err(EnvironmentError::TooLarge {
            key: variable.key.clone(),
            why: why.to_owned(),
        });
    }
    Ok(())
}

const MAX_UNITS_ON_WINDOWS: usize = 32_766;
/// `MAX_ARG_STRLEN` of Linux.
const MAX_VARIABLE_BYTES: usize = 128 << 10;
/// Half of the usual limit of Linux, which includes arguments and inherited variables.
const MAX_TOTAL_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use holdfast_client::Value;

    use super::*;
    use crate::values::tests::{sealed, values};

    fn text(text: &str) -> Value {
        Value::Text(text.to_owned())
    }

    fn build(prefix: &str, given: &[(&str, Value)]) -> Result<Environment, String> {
        let prefixes = [prefix.to_owned()];
        Environment::build(&values(prefix, given), &prefixes, &[])
            .map_err(|error| error.to_string())
    }

    #[test]
    fn variables_have_joined_names_and_text_values() {
        let given = [
            ("app/db/port", Value::Integer(5432)),
            ("app/limit", Value::Float(0.5)),
            (
                "app/tags",
                Value::List(vec!["a".to_owned(), "b".to_owned()]),
            ),
            ("app/text", text("$HOME `x` \"y\"\n")),
            ("app/tls", Value::Boolean(true)),
        ];
        let built = build("app/", &given).unwrap();
        let variables: Vec<_> = built
            .variables
            .iter()
            .map(|variable| (variable.name.as_str(), variable.value.as_str()))
            .collect();
        let expected = [
            ("db__port", "5432"),
            ("limit", "0.5"),
            ("tags", "a\nb"),
            // No shell reads the value, so nothing is escaped.
            ("text", "$HOME `x` \"y\"\n"),
            ("tls", "true"),
        ];
        assert_eq!(variables, expected);
    }

    #[test]
    fn two_keys_with_the_same_variable_name_are_rejected() {
        let given = [("app/a/b", text("1")), ("app/a__b", text("2"))];
        let why = build("app/", &given).err().unwrap();
        for word in ["app/a/b", "app/a__b", "a__b"] {
            assert!(why.contains(word), "{word} in {why}");
        }
    }

    #[test]
    fn names_that_shells_drop_have_an_alias_if_it_is_free_and_harmless() {
        let keys = [
            "app/LD-PRELOAD",
            "app/a-b",
            "app/a_b",
            "app/db/pool-size",
            "app/log file",
            "app/8080",
        ];
        let built = build("app/", &keys.map(|key| (key, text("1")))).unwrap();
        let names: Vec<_> = built
            .variables
            .iter()
            .map(|variable| &variable.name)
            .collect();
        assert_eq!(
            names,
            [
                "_8080",
                "LD-PRELOAD",
                "a-b",
                "a_b",
                "db__pool-size",
                "log_file",
                "db__pool_size"
            ]
        );
        assert!(build("app/", &[("app/LD PRELOAD", text("1"))]).is_err());
    }

    #[test]
    fn prefix_without_keys_is_rejected() {
        let why = build("app/", &[]).err().unwrap();
        assert!(
            why.contains("there are no keys with the prefix app/"),
            "{why}"
        );
    }

    #[test]
    fn secret_without_reveal_is_rejected() {
        let values = sealed("app/", "app/password");
        let result = Environment::build(&values, &["app/".to_owned()], &[]);
        let why = result.err().unwrap().to_string();
        assert!(
            why.contains("app/password") && why.contains("--reveal"),
            "{why}"
        );
    }

    #[test]
    fn variables_over_the_system_limits_are_rejected() {
        let fits = text(&"x".repeat(MAX_VARIABLE_BYTES - "big=\0".len()));
        build("app/", &[("app/big", fits)]).unwrap();
        let too_large = text(&"x".repeat(MAX_VARIABLE_BYTES));
        let why = build("app/", &[("app/big", too_large)]).err().unwrap();
        assert!(
            why.contains("app/big: the value is larger than 128 KiB"),
            "{why}"
        );
        let many: Vec<_> = (0..11).map(|n| format!("app/v{n:02}")).collect();
        let large = text(&"x".repeat(100 << 10));
        let given: Vec<_> = many
            .iter()
            .map(|key| (key.as_str(), large.clone()))
            .collect();
        build("app/", &given[..10]).unwrap();
        let why = build("app/", &given).err().unwrap();
        assert!(why.contains("app/v10: the variables are larger"), "{why}");
    }

    #[test]
    fn variables_that_can_run_code_must_be_allowed() {
        for name in ["PATH", "LD_PRELOAD", "BASH_ENV"] {
            let key = format!("app/{name}");
            let given = [(key.as_str(), text("/tmp"))];
            let why = build("app/", &given).err().unwrap();
            assert!(why.contains(&format!("--allow-variable {name}")), "{why}");
            let (values, prefixes) = (values("app/", &given), ["app/".to_owned()]);
            assert!(Environment::build(&values, &prefixes, &[name.to_owned()]).is_ok());
        }
        build("app/", &[("app/PATHS", text("/tmp"))]).unwrap();
    }

    #[test]
    fn comparison_of_variables_ignores_the_revision() {
        let one = build("app/", &[("app/a", text("1"))]).unwrap();
        let mut later = build("app/", &[("app/a", text("1"))]).unwrap();
        later.state = values("app/", &[]).to_state(one.revision() + 5);
        assert!(one.has_same_variables(&later));
        for other in [
            &[("app/a", text("2"))][..],
            &[("app/b", text("1"))],
            &[("app/a", text("1")), ("app/b", text("1"))],
        ] {
            assert!(!one.has_same_variables(&build("app/", other).unwrap()));
        }
    }
}
