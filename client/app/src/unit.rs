//! Which units of systemd say whether their service runs.

/// The properties that [`why_unwatchable`] reads.
pub const WATCH_PROPERTIES: &str = "Type,RemainAfterExit,ConsistsOf";

/// Why the state of a unit says nothing about its service, and what to do.
///
/// A health check makes up for that, except for a wrapper: the units behind it would also run without the guard.
pub fn why_unwatchable<'a>(
    unit: &str,
    property: impl Fn(&str) -> &'a str,
    has_health_check: bool,
) -> Option<String> {
    if property("RemainAfterExit") != "yes" && property("Type") != "oneshot" {
        return None;
    }
    let parts = property("ConsistsOf").split_whitespace();
    let mut options = Vec::from_iter(
        parts
            .filter(|it| it.ends_with(".service"))
            .map(|it| format!("--unit {it}")),
    );
    options.sort();
    match options.is_empty() {
        true if has_health_check => None,
        true => Some(format!(
            "{unit} has no process that systemd watches, so a dead service would look healthy; add --health, or use --reload instead of --unit"
        )),
        false => Some(format!(
            "{unit} only wraps other units, so a dead service would look healthy; use {} instead",
            options.join(" ")
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn why(remains: &'static str, parts: &'static str, has_health_check: bool) -> Option<String> {
        let property = |name: &str| match name {
            "RemainAfterExit" => remains,
            "ConsistsOf" => parts,
            _ => "forking",
        };
        why_unwatchable("db.service", property, has_health_check)
    }

    #[test]
    fn a_health_check_helps_only_a_unit_that_is_no_wrapper() {
        assert_eq!(why("no", "db@1.service", false), None);
        assert_eq!(why("yes", "", true), None);
        assert!(why("yes", "", false).unwrap().contains("--health"));
        let of_wrapper = why("yes", "db@2.service db.timer db@1.service", true).unwrap();
        assert!(of_wrapper.contains("use --unit db@1.service --unit db@2.service instead"));
    }
}
