//! The name of this node, for overrides.

use super::InvalidField;

/// Checks that a name can be used in an override, after `@node:` or `@role:`.
pub(crate) fn check_name(field: &str, name: &str) -> Result<(), InvalidField> {
    if !name.is_empty() && !name.contains(['@', '/', ':']) {
        Ok(())
    } else {
        Err(InvalidField::new(
            field,
            format!(
                "{name:?} is not valid in overrides; it must not be empty or contain `@`, `/` or `:`"
            ),
        ))
    }
}
