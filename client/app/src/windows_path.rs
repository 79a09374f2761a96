//! The paths of an app on Windows. They are stored like those of Linux, so that every program can show and merge them.
//!
//! | on the machine | stored |
//! |---|---|
//! | `C:\ProgramData\Shop\shop.json` | `/C:/ProgramData/Shop/shop.json` |
//! | the registry key `HKLM\SOFTWARE\Shop` | the folder `/HKLM:/SOFTWARE/Shop` |
//! | its value `Port`, and its default value | the files `@Port` and `@` in that folder |
//!
//! In the names of keys and values, `%2F` stands for a `/`, and likewise for all that the name of a file cannot contain.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

pub(crate) use holdfast_model::app::is_windows_path as is_windows;
use holdfast_os::windows_names::{folded, is_forbidden, is_storable};

use crate::{
    Manifest,
    error::{AppError, require},
    scope::split,
};

/// A stored path as its machine writes it.
pub fn shown(path: &str) -> String {
    if is_windows(path) {
        path[1..].replace('/', r"\").replacen("HKLM:", "HKLM", 1)
    } else {
        path.to_owned()
    }
}

/// The stored form of a path that a person has typed for the registry. `None` if it names no hive.
pub fn of_registry_key(typed: &str) -> Option<Result<String, AppError>> {
    let typed = typed.strip_prefix(r"Computer\").unwrap_or(typed);
    let (hive, key) = typed.split_once('\\')?;
    match hive.trim_end_matches(':').to_uppercase().as_str() {
        "HKLM" | "HKEY_LOCAL_MACHINE" => {
            let names = key
                .split_terminator('\\')
                .map(|name| format!("/{}", escape(name)));
            Some(Ok(
                names.fold(REGISTRY.to_owned(), |path, name| path + &name)
            ))
        }
        other if other.starts_with("HKEY_") || ["HKCU", "HKU", "HKCR", "HKCC"].contains(&other) => {
            Some(Err(AppError::Invalid(format!(
                r"{typed} is not below HKLM, where services have their settings; name a key such as HKLM\SOFTWARE\Shop"
            ))))
        }
        _ => None,
    }
}

/// Whether a stored path is that of a registry value.
pub fn is_registry_value(path: &str) -> bool {
    is_registry(path) && split(path).1.starts_with(VALUE)
}

/// The stored form of an absolute path on this machine.
pub fn stored(path: &Path) -> String {
    let path = path.to_string_lossy();
    match path
        .strip_prefix(r"HKLM:\")
        .map(|it| it.rsplit_once('\\').unwrap_or(("", it)))
    {
        _ if !cfg!(windows) => path.into_owned(),
        Some((key, name)) => {
            let name = if name.starts_with(VALUE) {
                name.to_owned()
            } else {
                escape(name)
            };
            let names = key
                .split('\\')
                .map(escape)
                .chain([name])
                .filter(|it| !it.is_empty());
            names.fold(REGISTRY.to_owned(), |path, name| format!("{path}/{name}"))
        }
        None => format!("/{}", path.replace('\\', "/").trim_end_matches('/')),
    }
}

/// Where a stored path is on Windows. That of the registry begins with `HKLM:\`, and a value keeps its stored name.
pub(crate) fn on_machine(path: &str) -> PathBuf {
    let (drive, rest) = path[1..].split_once('/').unwrap_or((&path[1..], ""));
    let name = |name: &str| {
        if is_registry(path) && !name.starts_with(VALUE) {
            unescape(name)
        } else {
            name.to_owned()
        }
    };
    format!(
        r"{drive}\{}",
        Vec::from_iter(rest.split('/').map(name)).join(r"\")
    )
    .into()
}

pub(crate) fn is_registry(path: &str) -> bool {
    crate::scope::is_within(path, REGISTRY)
}

/// Fails unless Windows can store every path of a manifest, and tell them apart.
pub(crate) fn check_names(manifest: &Manifest) -> Result<(), AppError> {
    let mut seen = BTreeMap::new();
    for (path, entry) in manifest.entries.iter().filter(|(path, _)| is_windows(path)) {
        let is_of_its_kind = !is_registry(path) || is_registry_value(path) != entry.is_folder();
        require(is_valid(path) && is_of_its_kind, || {
            format!("Windows cannot store {:?}; rename it", shown(path))
        })?;
        if let Some(other) = seen.insert(folded(path), path) {
            let (one, other) = (shown(other), shown(path));
            return Err(AppError::Invalid(format!(
                "Windows cannot tell {one} from {other}; rename one"
            )));
        }
    }
    Ok(())
}

/// Whether each name below the drive can be stored, and has no other spelling.
pub(crate) fn is_valid(path: &str) -> bool {
    let is_name = |name: &str| match name.strip_prefix(VALUE) {
        _ if !is_registry(path) => is_storable(name),
        Some(value) => escape(&unescape(value)) == value && !value.contains("%00"),
        None => escape(&unescape(name)) == name && !unescape(name).contains(['\\', '\0']),
    };
    path.split('/').count() > 2 && path.split('/').skip(2).all(is_name)
}

pub(crate) fn escape(name: &str) -> String {
    let last = name.char_indices().last().map(|(at, _)| at);
    let escaped = name.char_indices().map(|(at, character)| {
        let is_special = match character {
            VALUE => at == 0,
            ' ' | '.' => Some(at) == last,
            _ => character == '%' || is_forbidden(character),
        };
        if is_special {
            format!("%{:02X}", u32::from(character))
        } else {
            character.to_string()
        }
    });
    escaped.collect()
}

pub(crate) fn unescape(name: &str) -> String {
    let mut parts = name.split('%');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |mut name, part| {
        let (code, rest) = part.split_at_checked(2).unwrap_or(("", part));
        name.extend(u8::from_str_radix(code, 16).map(char::from));
        name + rest
    })
}

/// Begins the name of a value, so that a key can have a value and a subkey with one name.
pub(crate) const VALUE: char = '@';
const REGISTRY: &str = "/HKLM:";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::tests::manifest;

    #[test]
    fn every_name_of_the_registry_has_one_stored_form() {
        for name in [
            "Port",
            "http://+:80/",
            r"a\b",
            "100%",
            "%2F",
            "@a",
            "..",
            "a ",
            "a\u{85}\tü",
        ] {
            let path = format!("/HKLM:/Shop/@{}", escape(name));
            assert!(is_valid(&path) && crate::scope::is_plain(&path), "{path}");
            assert_eq!(unescape(&escape(name)), name);
        }
        for alias in [
            "/HKLM:/%53AM",
            "/HKLM:/a%5Cb",
            "/HKLM:/a/@%00",
            "/HKLM:/a%",
            "/HKLM:",
        ] {
            assert!(!is_valid(alias), "{alias}");
        }
    }

    #[test]
    fn keys_are_typed_as_the_tools_of_windows_show_them() {
        for typed in [
            r"HKLM\A\b/c",
            r"hklm:\A\b/c\",
            r"Computer\HKEY_LOCAL_MACHINE\A\b/c",
        ] {
            assert_eq!(of_registry_key(typed).unwrap().unwrap(), "/HKLM:/A/b%2Fc");
        }
        assert!(of_registry_key(r"HKCU\Software").unwrap().is_err());
        assert!(of_registry_key(r"C:\HKLM").is_none());
    }

    #[test]
    fn a_manifest_with_names_that_windows_confuses_is_refused() {
        let refusal = |entries| manifest(entries).to_secret().err().map(|it| it.to_string());
        assert_eq!(refusal("/a/ /a/nul=1 /a/NUL=1"), None);
        assert_eq!(
            refusal("/C:/a/ /C:/a/b=1 /HKLM:/a/ /HKLM:/a/b/ /HKLM:/a/@b=1"),
            None
        );
        assert!(
            refusal("/C:/a/ /C:/a/b=1 /C:/a/B=1")
                .unwrap()
                .contains(r"cannot tell C:\a\B from C:\a\b")
        );
        for entries in [
            "/C:/a/nul.txt=1",
            "/C:/a/b:stream=1",
            r"/C:/a/..\b=1",
            "/HKLM:/a/b=1",
            "/HKLM:/a/@b/",
        ] {
            assert!(
                refusal(entries).unwrap().contains("cannot store"),
                "{entries}"
            );
        }
    }
}
