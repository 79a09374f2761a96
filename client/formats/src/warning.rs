//! What the program that owns a file may read differently after an import and an export.

use std::{collections::BTreeMap, fmt};

/// A warning about a key or a line of a settings file. It contains no value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileWarning {
    /// The key, relative to the top of the file, or the name of what was left out. Empty if only the line is known.
    pub key: String,
    /// The line, starting with 1, in a file that was read.
    pub line: Option<usize>,
    /// The reason for the warning.
    pub reason: WarningReason,
}

/// The reason of a [`FileWarning`]. It displays as a sentence that introduces a list of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum WarningReason {
    /// The dialect of an INI file is not known, and matters for this line.
    Dialects,
    /// The version of YAML is not known, and matters for this value.
    YamlVersions,
    /// A name in YAML is a number or a boolean, and becomes text.
    NameType,
    /// A number or a boolean is written in another way by an export.
    Spelling,
    /// The meaning of a YAML tag is lost.
    Tag,
    /// PHP computes the value in the file or in its export, but not in both.
    Computed,
    /// Shells and libraries read this line of an `env` file differently.
    Shell,
    /// PHP reads only the last item of a list, because its name does not end with `[]`.
    Repeated,
    /// The position of the line matters, and is not stored.
    Order,
    /// Several keys are spellings of one setting.
    SameSetting,
    /// The line has no effect.
    Ignored,
    /// The file contains something that is no parameter.
    LeftOut,
    /// The type in the registry is not stored.
    RegistryType,
    /// Text is written as `REG_EXPAND_SZ`.
    Expanded,
    /// Text has a `%` that Python's `ConfigParser` refuses.
    Percent,
    /// The value is written in a form that preserves its type for an import.
    Marker,
    /// An import of the written file gives this value another type.
    Retyped,
    /// The written file exceeds the [limits](crate::limits) of an import.
    TooLarge,
    /// A shell refuses the name that this key has in an `env` file.
    VariableName,
    /// YAML's `!!binary` is stored as bytes, but some readers do not decode it.
    Binary,
}

impl FileWarning {
    pub(super) fn new(key: &str, reason: WarningReason) -> Self {
        Self {
            key: key.to_owned(),
            line: None,
            reason,
        }
    }

    /// Summarizes warnings as one sentence for each reason, with the keys and lines.
    pub fn summarize(warnings: &[Self]) -> Vec<(WarningReason, String)> {
        let mut places = BTreeMap::<_, Vec<_>>::new();
        for warning in warnings {
            let place = match (warning.key.as_str(), warning.line) {
                ("", Some(line)) => format!("line {line}"),
                (key, Some(line)) => format!("{key} (line {line})"),
                (key, None) => key.to_owned(),
            };
            places.entry(warning.reason).or_default().push(place);
        }
        let sentence = |(reason, mut places): (WarningReason, Vec<String>)| {
            places.dedup();
            if places.len() > MAX_NAMED {
                let more = places.drain(MAX_NAMED..).count();
                places.push(format!("and {more} more"));
            }
            (reason, format!("{reason}: {}", places.join(", ")))
        };
        places.into_iter().map(sentence).collect()
    }
}

impl fmt::Display for WarningReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Dialects => "PHP, MySQL, Samba and Python do not read these alike",
            Self::YamlVersions => {
                "readers of YAML 1.1 and 1.2 do not read these alike, as with no, 0644, 1e3 and dates"
            }
            Self::NameType => {
                "some readers take these names for numbers or booleans, but an export writes them as text"
            }
            Self::Spelling => "these keep their values, but not their spelling: 1.10 becomes 1.1, 0x10 becomes 16, and True becomes true",
            Self::Tag => "these lose their tags",
            Self::Binary => "these are stored as bytes, but some readers of YAML give their base64 text",
            Self::Computed => {
                "PHP may compute these, but an export leaves unquoted exactly the expressions of E_*, PHP_* and LOG_* \
                 constants"
            }
            Self::Shell => "a shell reads these differently, because of a ~, \\, quote or command in them",
            Self::Repeated => "PHP reads only the last item of these lists, since their names do not end with []",
            Self::Order => "the position of these matters, but an export sorts the lines",
            Self::SameSetting => "the program may take these for one setting, and then use only one value or refuse the file",
            Self::Ignored => "left out, because the program ignores them or a later line replaces them",
            Self::LeftOut => "left out",
            Self::RegistryType => "an export keeps the values of these, but not their types in the registry",
            Self::Expanded => {
                "written as REG_EXPAND_SZ, so that Windows replaces the %NAME% in them"
            }
            Self::Percent => {
                "these contain a single %, which ConfigParser reads only with interpolation=None"
            }
            Self::Marker => {
                "these are written with a marker of their type, which other programs do not understand"
            }
            Self::Retyped => "an import of this file gives these another type",
            Self::TooLarge => "the file exceeds a limit of imports",
            Self::VariableName => "a shell or systemd cannot read these, because a variable has only letters, digits and _, and no digit first",
        })
    }
}

/// More than the keys of any file that people write.
const MAX_NAMED: usize = 500;
