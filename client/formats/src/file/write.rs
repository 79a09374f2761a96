//! Writing a file: the form of each value is chosen, and the result is read back before anyone sees it.

use std::{borrow::Cow, collections::HashMap};

use holdfast_proto::Value;

use super::SettingsFile;
use crate::{
    Dialect, FileFormat, FileWarning, Format, RenderError, WarningReason, document, dotnet,
    encoding, env,
    findings::{Findings, values_in},
    ini, json, limits, marker, pairs, plain, plain_text, properties, reg, toml, tree, yaml,
};

/// The result of [`SettingsFile::write`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct WrittenFile {
    /// The content of the file.
    pub bytes: Vec<u8>,
    /// The warnings about what other programs, or an import, read differently.
    pub warnings: Vec<FileWarning>,
}

type Entry = (String, Value);

impl SettingsFile {
    /// Writes parameters, whose keys are relative to the top of the file. Unless it is [plain](Self::plain), the output
    /// reads back as the same parameters, or a warning names the key. If the format cannot represent a parameter, nothing
    /// is written and the error names the key. Secrets are never written.
    pub fn write(&self, entries: &[Entry]) -> Result<WrittenFile, RenderError> {
        if let Some((key, _)) = entries
            .iter()
            .find(|(_, value)| matches!(value, Value::Sealed(_)))
        {
            return Err(RenderError::Secret { key: key.clone() });
        }
        let mut file = self.clone();
        file.dialect = match self.format {
            FileFormat::Ini => self.own_dialect().or_else(|| {
                ini::dialect_of(entries, &self.path)
                    .filter(|dialect| !self.ruled_out.contains(dialect))
            }),
            _ => None,
        };
        let mut warnings = Vec::new();
        let entries = file.prepare(entries, &mut warnings);
        let bytes = file.encode(&entries, &mut warnings)?;
        for (key, other) in file.rivals(&entries) {
            // An import would keep only one of them.
            if file.format == FileFormat::Dotnet || file.dialect == Some(Dialect::Samba) {
                return Err(RenderError::unreadable(
                    key,
                    format!("{other} is the same setting; delete one of them"),
                ));
            }
            warnings
                .extend([other, key].map(|key| FileWarning::new(key, WarningReason::SameSetting)));
        }
        match (self.plain, self.is_nested()) {
            // These formats can quote every text.
            (true, true) => {}
            // A part could separate a connection from its provider.
            _ if entries.len() <= VERIFIED_TOGETHER || self.format == FileFormat::Dotnet => {
                file.verify(&entries, &bytes, &mut warnings)?
            }
            _ => {
                for part in entries.chunks(VERIFIED_TOGETHER) {
                    file.verify(part, &file.encode(part, &mut Vec::new())?, &mut warnings)?;
                }
            }
        }
        let values: usize = entries.iter().map(|(_, value)| values_in(value)).sum();
        if bytes.len() > limits::FILE_BYTES || values > limits::VALUES {
            let size = format!("{} MiB and {values} values", bytes.len().div_ceil(1 << 20));
            warnings.push(FileWarning::new(&size, WarningReason::TooLarge));
        }
        if self.plain {
            warnings.retain(|warning| {
                !matches!(
                    warning.reason,
                    WarningReason::Retyped | WarningReason::TooLarge
                )
            });
        }
        Ok(WrittenFile { bytes, warnings })
    }

    /// Leaves out empty tables that other keys fill, and converts or names the values that have no form of their own.
    fn prepare<'a>(
        &self,
        entries: &'a [Entry],
        warnings: &mut Vec<FileWarning>,
    ) -> Cow<'a, [Entry]> {
        let mut entries = without_filled_tables(entries);
        let has_markers = !matches!(self.format, FileFormat::Consul | FileFormat::Etcd);
        for index in 0..entries.len() {
            let (key, value) = &entries[index];
            let has_own_form = self.has_own_form(key, value);
            if !self.plain && has_markers {
                if !has_own_form || (self.is_nested() && key.split('/').any(marker::needs_escape)) {
                    warnings.push(FileWarning::new(key, WarningReason::Marker));
                }
            } else if !self.is_nested() && (!has_own_form || matches!(value, Value::Text(_))) {
                if !has_own_form {
                    warnings.push(FileWarning::new(key, WarningReason::Retyped));
                }
                entries.to_mut()[index].1 = self.untyped(value);
            }
        }
        entries
    }

    /// The keys that are the same setting as an earlier one, with that one.
    fn rivals<'a>(&self, entries: &'a [Entry]) -> Vec<(&'a str, &'a str)> {
        if !matches!(self.format, FileFormat::Ini | FileFormat::Dotnet) {
            return Vec::new();
        }
        let mut seen = HashMap::new();
        let values = entries
            .iter()
            .filter(|(_, value)| !document::is_empty_table(value));
        let rival = |(key, _): &'a Entry| {
            Some((key.as_str(), seen.insert(self.setting(key), key.as_str())?))
        };
        values.filter_map(rival).collect()
    }

    fn is_nested(&self) -> bool {
        matches!(
            self.format,
            FileFormat::Typed(Format::Json | Format::Yaml | Format::Toml)
        )
    }

    fn has_own_form(&self, key: &str, value: &Value) -> bool {
        match self.format {
            FileFormat::Typed(Format::Reg) => reg::has_own_form(value),
            FileFormat::Typed(Format::Env) | FileFormat::Properties | FileFormat::Dotnet => {
                plain::is_scalar(value)
            }
            FileFormat::Typed(format) => tree::has_own_form(value, format),
            FileFormat::Ini => ini::has_own_form(key, value, self.dialect),
            FileFormat::Consul | FileFormat::Etcd => pairs::untyped(value) == *value,
        }
    }

    /// What the programs that read this format expect instead of a value.
    fn untyped(&self, value: &Value) -> Value {
        let text = match (value, self.format, self.dialect) {
            (Value::Boolean(flag), FileFormat::Typed(Format::Reg), _) => {
                return Value::Integer((*flag).into());
            }
            (Value::List(items), FileFormat::Properties | FileFormat::Dotnet, _)
            | (Value::List(items), FileFormat::Ini, Some(Dialect::Samba)) => items.join(","),
            (_, FileFormat::Consul | FileFormat::Etcd, _) => return pairs::untyped(value),
            _ => plain_text(value),
        };
        match (self.format, self.dialect) {
            (FileFormat::Typed(Format::Reg), _) | (_, Some(Dialect::Php | Dialect::Mysql)) => {
                Value::Text(text)
            }
            // Not all their readers know quotes.
            _ => plain::scalar(&text),
        }
    }

    fn encode(
        &self,
        entries: &[Entry],
        warnings: &mut Vec<FileWarning>,
    ) -> Result<Vec<u8>, RenderError> {
        let nest = |format| tree::nest(entries, format, self.plain);
        let with_nulls =
            |format| nest(format).map(|top| tree::add_nulls(top, &self.nulls, self.plain));
        let text = match self.format {
            FileFormat::Typed(Format::Reg) => return reg::write(entries, self.root(), warnings),
            FileFormat::Typed(Format::Json) => json::write(&with_nulls(Format::Json)?),
            FileFormat::Typed(Format::Yaml) => yaml::write(&with_nulls(Format::Yaml)?, self.plain),
            FileFormat::Typed(Format::Toml) => toml::write(&nest(Format::Toml)?)?,
            FileFormat::Typed(Format::Env) => env::write(entries, warnings)?,
            FileFormat::Properties => properties::write(entries)?,
            FileFormat::Ini => ini::write(entries, self.dialect, &self.ruled_out, warnings)?,
            FileFormat::Dotnet => dotnet::write(entries, &self.prefix)?,
            FileFormat::Consul => pairs::write_consul(entries)?,
            FileFormat::Etcd => pairs::write_etcd(entries)?,
        };
        Ok(text.into_bytes())
    }

    fn root(&self) -> &str {
        self.registry_root.as_deref().unwrap_or(reg::DEFAULT_ROOT)
    }

    /// Fails at the first key that does not read back. So no name or text can add a line of its own.
    fn verify(
        &self,
        entries: &[Entry],
        bytes: &[u8],
        warnings: &mut Vec<FileWarning>,
    ) -> Result<(), RenderError> {
        let mut read = self.read_back(bytes);
        for (key, value) in entries {
            match (value, read.remove(key)) {
                (_, Some(read)) if *value == read => {}
                (Value::Json(text), Some(Value::Json(read)))
                    if document::parse(text)
                        .is_some_and(|json| Some(json) == document::parse(&read)) => {}
                (Value::Text(text), Some(read))
                    if !self.is_nested() && read == env::parse_unquoted(text) =>
                {
                    warnings.push(FileWarning::new(key, WarningReason::Retyped));
                }
                _ => return Err(self.unrepresentable(key)),
            }
        }
        Ok(())
    }

    fn read_back(&self, bytes: &[u8]) -> HashMap<String, Value> {
        let text = encoding::decode(bytes, None).unwrap_or_default();
        let mut found = Findings::unlimited();
        match self.format {
            FileFormat::Ini => ini::read_as(&text, self.dialect, &mut found),
            FileFormat::Typed(Format::Reg) => reg::read(&text, Some(self.root()), None, &mut found),
            _ => self.parse(&text, &mut found),
        }
        let entries = found.content.document.entries.into_iter();
        entries
            .map(|parameter| (parameter.key, parameter.value))
            .collect()
    }

    fn unrepresentable(&self, key: &str) -> RenderError {
        match (self.format, self.dialect) {
            (FileFormat::Typed(format), _) => RenderError::unsayable(key, format, "this value"),
            (FileFormat::Ini, Some(dialect)) => ini::unreadable(key, dialect),
            (format, _) => RenderError::Inexpressible {
                key: key.to_owned(),
                format,
            },
        }
    }
}

fn without_filled_tables(entries: &[Entry]) -> Cow<'_, [Entry]> {
    if !entries
        .iter()
        .any(|(_, value)| document::is_empty_table(value))
    {
        return Cow::Borrowed(entries);
    }
    let mut keys: Vec<&str> = entries.iter().map(|(key, _)| key.as_str()).collect();
    keys.sort_unstable();
    let is_filled = |key: &str| {
        let folder = format!("{key}/");
        let below = keys.get(keys.partition_point(|other| **other < *folder));
        below.is_some_and(|below| below.starts_with(&folder))
    };
    let kept = entries
        .iter()
        .filter(|(key, value)| !(document::is_empty_table(value) && is_filled(key)));
    kept.cloned().collect()
}

impl std::fmt::Debug for WrittenFile {
    /// Without the content, which may have secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut fields = f.debug_struct("WrittenFile");
        fields
            .field("warnings", &self.warnings)
            .finish_non_exhaustive()
    }
}

/// Large files are verified in parts, which need less memory.
const VERIFIED_TOGETHER: usize = 10_000;
