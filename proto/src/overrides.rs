//! Which keys hold another value for the setting of a key.
//!
//! An **override** ends in `@node:NAME` or `@role:NAME`. The values that rollouts and proposals have staged, and the markers of
//! forms and imports, have such names too, but are none.

use crate::KeyRange;

/// The key that this one overrides. `None`: it is no override.
pub fn setting_of(key: &[u8]) -> Option<&[u8]> {
    let at = key.iter().rposition(|byte| *byte == b'@')?;
    let (setting, layer) = key.split_at(at);
    let name = match layer.split_at_checked(b"@node:".len())? {
        (b"@node:", name) => name,
        (b"@role:", name) if !is_reserved_role(setting, name) => name,
        _ => return None,
    };
    let is_name = !name.is_empty() && !name.contains(&b'/') && !name.contains(&b':');
    (is_name && !setting.is_empty()).then_some(setting)
}

/// The key for which a rollout keeps a new value at this one. `None`: it is no staged value.
pub fn unstaged(key: &[u8]) -> Option<&[u8]> {
    key.strip_suffix(STAGED.as_bytes())
}

/// A range with all overrides and staged values of a key. It can contain other keys.
pub fn range_of(key: &[u8]) -> KeyRange {
    KeyRange::prefix([key, b"@"].concat())
}

fn is_reserved_role(setting: &[u8], role: &[u8]) -> bool {
    let is_of_proposal = setting.starts_with(b"changes/") && role.starts_with(b"proposal-");
    is_of_proposal || matches!(role, b"rollout" | b"_import" | b"_empty" | b"_none")
}

/// Ends the key at which a rollout keeps the new value of the key before it.
pub const STAGED: &str = "@role:rollout";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_value_for_a_node_or_a_role_is_an_override() {
        for (key, setting) in [
            ("app/password@node:web1", Some("app/password")),
            ("app/password@role:web", Some("app/password")),
            ("users/me@example.com@node:a", Some("users/me@example.com")),
            ("app/password@node:rollout", Some("app/password")),
            ("app/password", None),
            ("app/password@web1", None),
            ("app/password@node:", None),
            ("app/db@node:web1/password", None),
            ("app/password@role:rollout", None),
            ("app/list/_@role:_empty", None),
            ("app/list/_@role:_import", None),
            ("app/_rollout@role:_none", None),
            ("changes/app/password@role:proposal-3f9a1c2b", None),
        ] {
            assert_eq!(
                setting_of(key.as_bytes()),
                setting.map(str::as_bytes),
                "{key}"
            );
        }
    }
}
