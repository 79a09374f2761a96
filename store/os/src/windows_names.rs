//! The names that Windows can give to files. Other systems need them, too, when they prepare files for Windows.

/// Whether a file can have exactly this name, and the name can mean no other file.
pub fn is_storable(name: &str) -> bool {
    let (stem, extension) = name.split_once('.').unwrap_or((name, ""));
    let device = stem.trim_end().to_ascii_uppercase();
    let is_port =
        |number: &str| number.chars().count() == 1 && number.starts_with(char::is_numeric);
    let is_device = ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"].contains(&device.as_str())
        || ["COM", "LPT"]
            .iter()
            .any(|port| device.strip_prefix(port).is_some_and(is_port));
    // Windows gives long names a second one such as PROGRA~1.
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit());
    let is_short_name = stem.len() <= 8
        && extension.len() <= 3
        && stem.rsplit_once('~').is_some_and(|(_, end)| is_number(end));
    let is_changed = name.contains(is_forbidden) || name.ends_with([' ', '.']);
    let fits = (1..=MAX_NAME_UNITS).contains(&name.encode_utf16().count());
    fits && !(is_device || is_short_name || is_changed)
}

/// Whether no name can contain it.
pub fn is_forbidden(character: char) -> bool {
    character.is_control() || r#"<>:"/\|?*"#.contains(character)
}

/// Is equal for names that Windows cannot tell apart. It maps single characters, so `ß` is not `SS`.
pub fn folded(name: &str) -> String {
    let upper = |character: char| match character.to_uppercase() {
        mut upper if upper.len() == 1 => upper.next().unwrap_or(character),
        _ => character,
    };
    name.chars().map(upper).collect()
}

const MAX_NAME_UNITS: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_streams_and_aliases_are_no_names() {
        for name in [
            "a.json",
            ".hidden",
            "console.log",
            "COM10",
            "a~b",
            "long-name~1.txt",
            "größe",
        ] {
            assert!(is_storable(name), "{name}");
        }
        let long = "a".repeat(256);
        for name in [
            "",
            "..",
            "nul",
            "Con.txt",
            "aux .a.b",
            "lpt1",
            "COM²",
            "a:b",
            "a\\b",
            "a?",
            "a.",
            "a ",
            "SECRET~1.JSO",
            &long,
        ] {
            assert!(!is_storable(name), "{name}");
        }
    }

    #[test]
    fn only_the_case_of_single_characters_is_ignored() {
        assert_eq!(folded("Größe.json"), folded("GRÖßE.JSON"));
        assert_ne!(folded("größe"), folded("grösse"));
    }
}
