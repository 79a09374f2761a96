//! Files with all keys of a prefix, as `kvctl export --plain` writes them, but with secrets.

use holdfast_client::{
    Value,
    formats::{self, FileWarning, SettingsFile, WarningReason},
    internal::{origin, spelling},
};
use zeroize::Zeroizing;

use super::{ReadValue, RenderError, ValueReader, typed_value, wipe};
use crate::settings::FileSettings;

/// Returns the content, and what its program may misread.
pub(super) fn write<'a>(
    reader: &mut ValueReader<'a>,
    prefix: &'a str,
    format: formats::FileFormat,
    settings: &FileSettings,
) -> Result<(Zeroizing<Vec<u8>>, Vec<String>), RenderError> {
    let (mut entries, is_registry) = (Entries(Vec::new()), format == formats::Format::Reg.into());
    for (name, value) in reader.under(prefix)? {
        let value = match value {
            ReadValue::Plaintext(value) => value.clone(),
            ReadValue::Redacted(placeholder) => Value::Text(placeholder),
            ReadValue::Secret(secret) if let Some(value) = typed_value(&secret) => value,
            // As earlier releases imported a binary value of the registry.
            ReadValue::Secret(secret)
                if secret.text().is_err() || (is_registry && secret.expose().contains(&0)) =>
            {
                Value::Bytes(secret.expose().to_vec().into())
            }
            ReadValue::Secret(secret) => {
                let refused = |why: String| RenderError::Unrepresentable {
                    key: format!("{prefix}{name}"),
                    why,
                };
                let text = secret.text().map_err(|error| refused(error.to_string()))?;
                if settings.typed_secrets.contains(&name) {
                    typed(text).ok_or_else(|| {
                        refused("the secret is not valid JSON; correct it".to_owned())
                    })?
                } else {
                    Value::Text(text.to_owned())
                }
            }
        };
        entries
            .0
            .push((spelling::encoded(&name).into_owned(), value));
    }
    entries.sort_and_check(prefix)?;
    let mut file = SettingsFile::new(format);
    file.plain = true;
    let nulls = reader.values.nulls_under(prefix);
    file.nulls = Vec::from_iter(
        nulls
            .iter()
            .map(|name| spelling::encoded(name).into_owned()),
    );
    file.dialect = settings.dialect();
    file.path.clone_from(&settings.path);
    file.prefix = prefix.to_owned();
    file.registry_root.clone_from(&settings.root);
    if let Some(origin) = reader.values.origin(prefix, format) {
        origin::apply(&origin, &mut file);
    }
    let written = file
        .write(&entries.0)
        .map_err(|error| RenderError::Format {
            prefix: prefix.to_owned(),
            error,
        })?;
    let warnings = FileWarning::summarize(&written.warnings).into_iter();
    let warnings = warnings.map(|(reason, sentence)| match reason {
        WarningReason::Dialects => {
            format!("{sentence}; set dialect to php, mysql, samba or python")
        }
        _ => sentence,
    });
    let unknown = settings
        .typed_secrets
        .iter()
        .filter(|name| !reader.secrets_read.contains(&format!("{prefix}{name}")));
    let unknown =
        unknown.map(|name| format!("typed_secrets names {name}, but {prefix}{name} is no secret"));
    Ok((
        Zeroizing::new(written.bytes),
        warnings.chain(unknown).collect(),
    ))
}

/// The number, boolean or list that a secret without such a type spells.
fn typed(text: &str) -> Option<Value> {
    use serde_json::Value as Json;
    Some(match serde_json::from_str(text) {
        Ok(Json::Bool(flag)) => Value::Boolean(flag),
        Ok(Json::Number(number)) => number
            .as_i64()
            .map_or(Value::Float(number.as_f64()?), Value::Integer),
        Ok(_) => {
            serde_json::from_str(text).map_or_else(|_| Value::Json(text.to_owned()), Value::List)
        }
        Err(_) if text.starts_with(['[', '{']) => return None,
        Err(_) if !text.contains('\n') => Value::Text(text.to_owned()),
        Err(_) => Value::List(text.lines().map(str::to_owned).collect()),
    })
}

/// Wiped when dropped.
struct Entries(Vec<(String, Value)>);

impl Entries {
    /// Fails if two keys spell one name.
    fn sort_and_check(&mut self, prefix: &str) -> Result<(), RenderError> {
        self.0.sort_by(|(one, _), (other, _)| one.cmp(other));
        match self.0.windows(2).find(|two| two[0].0 == two[1].0) {
            Some(two) => Err(RenderError::Unrepresentable {
                key: format!("{prefix}{}", two[0].0),
                why: "another key has the same name with a plain @; delete one of them".to_owned(),
            }),
            None => Ok(()),
        }
    }
}

impl Drop for Entries {
    fn drop(&mut self) {
        for (_, value) in &mut self.0 {
            wipe(value);
        }
    }
}
