//! Other words for the same command or option.
//!
//! None is more destructive than it sounds. So `create` is a command of its own where the usual one would replace something, and
//! `remove` stands for nothing that destroys a key.

use clap::{Arg, ArgAction, Command};

pub(super) const JSON: &str = "json";

pub(super) fn add(program: Command) -> Command {
    let json = Arg::new(JSON)
        .long(JSON)
        .global(true)
        .action(ArgAction::SetTrue);
    let mut program = program.arg(
        json.help("The same as --output json")
            .help_heading(super::EVERY_COMMAND),
    );
    for (noun, others) in NOUNS {
        program = program.mut_subcommands(|it| {
            if it.get_name() == *noun {
                it.aliases(*others)
            } else {
                it
            }
        });
    }
    with_verbs(program)
}

/// The command that a word such as `nodes` stands for.
pub(crate) fn noun_of_plural(word: &str) -> Option<&'static str> {
    word.ends_with('s').then(|| noun_of(word)).flatten()
}

pub(super) fn noun_of(word: &str) -> Option<&'static str> {
    let found = NOUNS.iter().find(|(_, others)| others.contains(&word));
    found.map(|(noun, _)| *noun)
}

fn with_verbs(mut command: Command) -> Command {
    for (parent, verb, usual) in USUAL_VERBS {
        if command.get_name() == *parent {
            command = command.mut_subcommands(|it| {
                if it.get_name() == *verb {
                    it.visible_alias(usual)
                } else {
                    it
                }
            });
        }
    }
    for (verb, other) in OTHER_VERBS {
        let named = command
            .find_subcommand(verb)
            .map(|it| it.get_name().to_owned());
        if command.find_subcommand(other).is_none() {
            let is_named = |it: &Command| Some(it.get_name()) == named.as_deref();
            command =
                command.mut_subcommands(|it| if is_named(&it) { it.alias(other) } else { it });
        }
    }
    with_options(command).mut_subcommands(with_verbs)
}

fn with_options(mut command: Command) -> Command {
    // Only in a history are the first items the last ones.
    let last = (command.get_name() == "history").then_some(&("limit", "last"));
    for (option, other) in OTHER_OPTIONS.iter().chain(last) {
        let has_other = |it: &Arg| {
            it.get_long() == Some(other)
                || it.get_all_aliases().is_some_and(|all| all.contains(other))
        };
        if !command.get_arguments().any(has_other) {
            command = command.mut_args(|it| match it.get_long() == Some(option) {
                true if USUAL_OPTIONS.contains(other) => it.visible_alias(other),
                true => it.alias(other),
                false => it,
            });
        }
    }
    command
}

const NOUNS: &[(&str, &[&str])] = &[
    ("alert", &["alerts"]),
    ("app", &["apps"]),
    ("backup", &["backups"]),
    ("certificate", &["certificates", "cert", "certs"]),
    ("change", &["changes", "proposal", "proposals"]),
    ("grant", &["grants"]),
    ("identity", &["identities"]),
    ("member", &["members", "node", "nodes"]),
    ("override", &["overrides"]),
    ("role", &["roles"]),
    ("rollout", &["rollouts"]),
    ("schema", &["schemas"]),
    ("secret", &["secrets"]),
    ("service", &["services"]),
];
/// Where `create` and `remove` have another name: the parent, that name, and the usual verb.
const USUAL_VERBS: &[(&str, &str, &str)] = &[
    ("kvctl", "delete", "remove"),
    ("app", "add", "create"),
    ("change", "propose", "create"),
    ("fleet", "forget", "remove"),
    ("grant", "add", "create"),
    ("identity", "issue", "create"),
    ("rollout", "start", "create"),
    ("token", "revoke", "remove"),
];
const OTHER_VERBS: &[(&str, &str)] = &[
    ("create", "add"),
    ("list", "ls"),
    ("put", "set"),
    ("remove", "del"),
    ("remove", "delete"),
    ("remove", "rm"),
    ("show", "get"),
];
/// A command with the first also accepts the second, unless it has both.
const OTHER_OPTIONS: &[(&str, &str)] = &[
    ("note", "reason"),
    ("reason", "note"),
    ("last", "limit"),
    ("count", "limit"),
    ("watch", "follow"),
    ("follow", "watch"),
];
const USUAL_OPTIONS: &[&str] = &["limit", "follow"];
