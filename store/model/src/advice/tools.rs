//! Messages for people who have none of our tools, such as the customers of a product with an embedded store.
//!
//! A message is written once, for an operator, and has each command in backticks. So this also works for the texts that are
//! stored and cannot change.

/// The message without the commands of `kvctl`, `kvd` and `kvagent`, and [without calls](without_calls).
///
/// Advice that ends in ``with `COMMAND` `` or has the command in parentheses stays, without the command. Any other clause with a
/// command is left out, except the first, which says what has happened.
pub fn without_tools(message: &str) -> String {
    let message = without_calls(message);
    let masked = mask_commands(&message);
    if masked == message {
        return masked;
    }
    let has_command = |text: &str| text.contains(COMMAND);
    let means = format!(" with {COMMAND}");
    let mut clauses =
        clauses(&masked).map(|clause| without_asides(clause, has_command).replace(&means, ""));
    let cause = clauses.next().unwrap_or_default();
    let mut kept = cause.replace(COMMAND, "a dedicated command");
    kept.extend(clauses.filter(|clause| !has_command(clause)));
    kept
}

/// The message for someone who has pressed a button, and so cannot add an option.
///
/// Advice about an option stands in parentheses that name `kvctl` in backticks, so a user's text in the message stays.
pub fn without_options(message: &str) -> String {
    without_asides(message, |aside| {
        aside.contains("`kvctl") && aside.contains("--")
    })
}

/// The text for someone who cannot call the library, such as the operator of `kvd`.
///
/// Advice for embedding programs stands in parentheses, begins with "a program", and ends with a call in backticks. So it has a
/// clear end also within a chain of errors or a line of a log.
pub fn without_calls(text: &str) -> String {
    let mut parts = text.split(CALL_START);
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(CALL_END) {
            Some((_, after)) => kept += after,
            None => kept.extend([CALL_START, part]),
        }
    }
    kept
}

/// Replaces each command by [`COMMAND`], so that its arguments cannot end a clause.
fn mask_commands(message: &str) -> String {
    let mut masked = String::new();
    let mut rest = message;
    while let Some((before, after)) = rest.split_once('`') {
        masked += before;
        match after.split_once('`') {
            Some((quoted, after)) if is_command(quoted) => {
                masked.push(COMMAND);
                rest = after;
            }
            _ => {
                masked.push('`');
                rest = after;
            }
        }
    }
    masked + rest
}

fn is_command(quoted: &str) -> bool {
    let program = quoted.split(' ').next().unwrap_or_default();
    TOOLS.contains(&program)
}

/// Each clause but the first begins with its separator.
fn clauses(message: &str) -> impl Iterator<Item = &str> {
    let mut rest = message;
    std::iter::from_fn(move || {
        let mut separators = rest.match_indices([';', '.']).map(|(at, _)| at);
        let end = separators.find(|&at| at > 0 && rest[at + 1..].starts_with(' '));
        let clause;
        (clause, rest) = rest.split_at(end.unwrap_or(rest.len()));
        Some(clause).filter(|clause| !clause.is_empty())
    })
}

/// Removes the parentheses whose text is unwanted.
fn without_asides(clause: &str, is_unwanted: impl Fn(&str) -> bool) -> String {
    let mut parts = clause.split(" (");
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(')') {
            Some((aside, after)) if is_unwanted(aside) => kept += after,
            _ => kept.extend([" (", part]),
        }
    }
    kept
}

const CALL_START: &str = " (a program ";
const CALL_END: &str = "`)";
const TOOLS: [&str; 3] = ["kvctl", "kvd", "kvagent"];
/// Unicode's replacement for an object.
const COMMAND: char = '\u{fffc}';

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn commands_are_left_out_and_the_cause_stays() {
        for (message, expected) in [
            (
                "no key; create it with `kvctl transit create a`",
                "no key; create it",
            ),
            ("no key; see `kvctl list`; try again", "no key; try again"),
            (
                "no leader; retry (or check `kvctl status`)",
                "no leader; retry",
            ),
            (
                "denied. Run `kvctl grant add --allow 'read:a; b. c'`",
                "denied",
            ),
            ("only `kvd` does this", "only a dedicated command does this"),
            (
                "the key ` (ü) is bad; use `kvagent copies`",
                "the key ` (ü) is bad",
            ),
        ] {
            assert_eq!(without_tools(message), expected);
        }
    }

    proptest! {
        #[test]
        fn advice_about_an_option_is_left_out_and_the_value_stays(value in "(--force|kvctl|[a;.() ]){0,12}") {
            let cause = format!("found {value:?} (web 1); correct it");
            let message = format!("{cause} (or add --force in `kvctl`); see `kvctl fleet --check`");
            prop_assert_eq!(without_options(&message), format!("{cause}; see `kvctl fleet --check`"));
        }
    }

    #[test]
    fn calls_are_left_out_wherever_they_stand() {
        let line = r#"why="lost (a program calls `client.cluster().remove`): gone (a program calls `A::b`)" n=1"#;
        assert_eq!(without_calls(line), r#"why="lost: gone" n=1"#);
    }

    #[test]
    fn other_text_stays() {
        for message in [
            "",
            "; ",
            "it hangs (a program has failed)",
            "kvctl/a; missing field `port` (line 1). `kvdb` with --force`",
        ] {
            assert_eq!(without_tools(message), message);
        }
    }
}
