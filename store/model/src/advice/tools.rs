//! Messages for people who have none of our tools, such as the customers of a product with an embedded store.
//!
//! A message is written once, for an operator, and has each command in backticks. So this also works for the texts that are
//! stored and cannot change, and for those of older nodes and clients.

/// The message without the commands of `kvctl`, `kvd` and `kvagent`.
///
/// Advice that ends in ``with `COMMAND` `` or has the command in parentheses stays, without the command. Any other clause with a
/// command is left out, except the first, which says what has happened.
pub fn without_tools(message: &str) -> String {
    let masked = mask_commands(message);
    if masked == message {
        return masked;
    }
    let means = format!(" with {COMMAND}");
    let mut clauses = clauses(&masked).map(|clause| without_asides(clause).replace(&means, ""));
    let cause = clauses.next().unwrap_or_default();
    let mut kept = cause.replace(COMMAND, "a dedicated command");
    kept.extend(clauses.filter(|clause| !clause.contains(COMMAND)));
    kept
}

/// Rewrites a message for the operator of `kvd`, who cannot call the library. Advice for embedding programs is a clause of its
/// own that begins with "a program".
pub fn without_calls(message: &str) -> String {
    let clauses = clauses(message);
    clauses
        .filter(|it| !it.starts_with("; a program "))
        .collect()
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

/// Removes the parentheses that contain a command.
fn without_asides(clause: &str) -> String {
    let mut parts = clause.split(" (");
    let mut kept = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(')') {
            Some((aside, after)) if aside.contains(COMMAND) => kept += after,
            _ => kept.extend([" (", part]),
        }
    }
    kept
}

const TOOLS: [&str; 3] = ["kvctl", "kvd", "kvagent"];
/// Unicode's replacement for an object.
const COMMAND: char = '\u{fffc}';

#[cfg(test)]
mod tests {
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

    #[test]
    fn other_text_stays() {
        for message in [
            "",
            "; ",
            "kvctl/a; missing field `port` (line 1). `kvdb` with --force`",
        ] {
            assert_eq!(without_tools(message), message);
        }
    }
}
