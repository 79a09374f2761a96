//! The command line: global options and the list of commands.

mod habits;
mod help;
pub(crate) mod spellings;

use std::{ffi::OsString, path::PathBuf, time::Duration};

use clap::{
    ArgAction, ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, ValueEnum,
    error::ErrorKind,
};

use crate::{command::Command, convert::duration};

/// Reads and writes the settings and secrets of a Holdfast cluster, and administers the cluster
#[derive(Debug, Parser)]
#[command(name = "kvctl", version = holdfast_model::version::for_people(), disable_help_subcommand = true)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) common: Common,
    #[command(subcommand)]
    pub(crate) command: Command,
    /// The key or prefix that the command is about.
    #[arg(skip)]
    pub(crate) subject: Option<String>,
}

impl Arguments {
    /// All commands, with their other spellings and their examples.
    pub fn command_line() -> clap::Command {
        help::add(spellings::add(Self::command()))
    }

    /// Parses the words of a command line. An error is also how clap shows help.
    pub fn read(mut words: Vec<OsString>) -> Result<Self, clap::Error> {
        // A value or a prefix that looks like another spelling keeps its meaning, as in `put flags --json`.
        if let Ok(matches) = Self::command().try_get_matches_from(&words) {
            return Self::of(&matches);
        }
        let mut parsed = Self::command_line().try_get_matches_from(&words);
        let lacks_verb = |error: &clap::Error| {
            matches!(
                error.kind(),
                ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand | ErrorKind::MissingSubcommand
            )
        };
        let is_plural =
            |word: &OsString| word.to_str().and_then(spellings::noun_of_plural).is_some();
        if parsed.as_ref().is_err_and(lacks_verb) && words.iter().any(is_plural) {
            words.push("list".into());
            parsed = Self::command_line().try_get_matches_from(&words);
        }
        let matches = parsed.map_err(|error| habits::advise(&words, error))?;
        let mut arguments = Self::of(&matches)?;
        if matches.get_flag(spellings::JSON) {
            arguments.common.output = Format::Json;
        }
        Ok(arguments)
    }

    fn of(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let innermost = std::iter::successors(Some(matches), |it| Some(it.subcommand()?.1)).last();
        let text = |id| {
            Some(
                innermost?
                    .try_get_raw(id)
                    .ok()??
                    .next()?
                    .to_str()?
                    .to_owned(),
            )
        };
        let prefix = text("prefix").or_else(|| text("prefix_option"));
        let folder =
            prefix.map(|it| holdfast_client::formats::import_prefix(it.trim_end_matches('*')));
        Ok(Self {
            subject: text("key").or(folder).filter(|it| !it.is_empty()),
            ..Self::from_arg_matches(matches)?
        })
    }
}

/// Options that every command accepts.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Common {
    /// Context file: the cluster's name, addresses and your certificate [default: $HOLDFAST_CONTEXT,
    /// or else holdfast/context.toml in the user's config folder, or else
    /// /var/lib/holdfast/context/admin.toml, or else for root the identity that a voter on this machine gives it]
    #[arg(
        long,
        global = true,
        help_heading = EVERY_COMMAND,
        value_name = "FILE"
    )]
    // Not clap's `env`, which would add the option to every usage line.
    pub(crate) context: Option<PathBuf>,

    /// Connect through the kvagent of this node, by its Unix socket. The agent sends requests under its
    /// own identity, as far as its settings allow your user [default: $HOLDFAST_AGENT, or else none]
    #[arg(
        long,
        global = true,
        help_heading = EVERY_COMMAND,
        value_name = "SOCKET",
        conflicts_with = "context"
    )]
    pub(crate) agent: Option<PathBuf>,

    /// Output format
    #[arg(
        short,
        long,
        global = true,
        help_heading = EVERY_COMMAND,
        value_enum,
        default_value_t = Format::Table,
        value_name = "FORMAT"
    )]
    pub(crate) output: Format,

    /// Time limit of a request including retries; units: ms, s, m, h, d
    #[arg(
        long,
        global = true,
        help_heading = EVERY_COMMAND,
        value_parser = duration::parse_nonzero,
        default_value = "10s",
        value_name = "TIME"
    )]
    pub(crate) timeout: Duration,

    /// Do not print informational messages; warnings and errors are still printed
    #[arg(
        short,
        long,
        global = true,
        help_heading = EVERY_COMMAND,
        action = ArgAction::SetTrue
    )]
    pub(crate) quiet: bool,
}

/// Output formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Table with column headings
    Table,
    /// JSON with a stable structure: one document, or one per line for streams
    Json,
    /// Plain values; lists are tab-separated and have no headings
    Raw,
}

/// Heading of the options that are the same for every command. They follow the command's own.
const EVERY_COMMAND: &str = "Global options";

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::read(line.split_whitespace().map(Into::into).collect())
    }

    #[test]
    fn command_line_definition_is_valid() {
        Arguments::command_line().debug_assert();
    }

    #[test]
    fn every_noun_has_list_and_show() {
        let program = Arguments::command();
        let nouns = program
            .get_subcommands()
            .filter(|noun| noun.has_subcommands());
        for noun in nouns.chain([&program]) {
            for verb in ["list", "show"] {
                assert!(noun.find_subcommand(verb).is_some(), "{noun} lacks {verb}");
            }
        }
    }

    #[test]
    fn prefixes_written_files_and_lifetimes_have_one_spelling() {
        let program = Arguments::command();
        let mut commands = vec![&program];
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands());
            let options = command
                .get_arguments()
                .filter_map(clap::Arg::get_long_and_visible_aliases);
            let options: Vec<_> = options.flatten().collect();
            for argument in command.get_arguments() {
                let help = argument.get_help().unwrap().to_string();
                let is_written =
                    help.starts_with("File to create") || help.starts_with("File to write");
                let spelling = match argument.get_long().unwrap_or(argument.get_id().as_str()) {
                    "prefix" => "prefix",
                    "valid" | "expires" | "for" => "ttl",
                    _ if is_written => "out",
                    _ => continue,
                };
                assert!(options.contains(&spelling), "{command} lacks --{spelling}");
            }
        }
    }

    #[test]
    fn global_options_are_accepted_before_and_after_the_command() {
        for line in [
            "kvctl --context c.toml -o json get a",
            "kvctl get a -o json --context c.toml",
        ] {
            let arguments = parse(line).unwrap();
            assert_eq!(arguments.common.output, Format::Json);
            assert_eq!(arguments.common.context, Some("c.toml".into()));
        }
        let arguments = parse("kvctl get a --agent a.sock").unwrap();
        assert_eq!(arguments.common.agent, Some("a.sock".into()));
    }

    #[test]
    fn supported_command_lines_parse() {
        for line in [
            "kvctl put a 1 --type integer --if-revision 0 --note why",
            "kvctl put a --file f",
            "kvctl put a -",
            "kvctl put a -5 --type integer",
            "kvctl get a --revision 3",
            "kvctl list",
            "kvctl list a/ --limit 3",
            "kvctl delete a",
            "kvctl delete a --if-revision 3 --note why",
            "kvctl delete --prefix a/",
            "kvctl delete --prefix a/ --note why",
            "kvctl txn t.json",
            "kvctl history a",
            "kvctl diff a",
            "kvctl diff a 1 2",
            "kvctl rollback a --to 3",
            "kvctl watch a/ --from 2",
            "kvctl import f.reg --prefix p --dry-run",
            "kvctl export p --format env",
            "kvctl explain billing/timeout --node db7 --role db --role web",
            "kvctl export --prefix p --format env --out f",
            "kvctl rollout pause --prefix p",
            "kvctl diff --prefix p 1 2",
            "kvctl rollback --prefix p --to 1",
            "kvctl certificate issue web --dns web --ttl 825d",
            "kvctl fleet forget --prefix p",
            "kvctl fleet",
            "kvctl fleet billing/ --check --local",
            "kvctl fleet forget billing/ --identity web --instance i1 --set s --stale",
            "kvctl fleet forget --stale",
            "kvctl override sign --prefix billing/ --expires 4h --reason why f.toml",
            "kvctl override sign --prefix p --expires 1h --reason why --format json --out f -",
            "kvctl override show f",
            "kvctl lock l -- sh -c true",
            "kvctl audit tail",
            "kvctl audit tail --follow --node n2 --from 7",
            "kvctl audit verify --node 2",
            "kvctl backup create --node n2 --out f",
            "kvctl backup list",
            "kvctl backup verify",
            "kvctl backup verify b",
            "kvctl backup drill b",
            "kvctl backup fetch --out f",
            "kvctl backup fetch b --out f",
            "kvctl member list",
            "kvctl member token --name n2 --ttl 10m --role learner",
            "kvctl member promote n2",
            "kvctl member remove 2",
            "kvctl member remove n2 --compromised --cut-off-clients --yes",
            "kvctl member transfer-leader",
            "kvctl put a 1 --replace-secret",
            "kvctl secret put a",
            "kvctl secret put a - --if-revision 0 --note why",
            "kvctl secret put a --file f",
            "kvctl secret put a --insecure-argv s",
            "kvctl secret get a --revision 3 --reason why",
            "kvctl secret get a --local",
            "kvctl secret list a/",
            "kvctl secret history a",
            "kvctl secret destroy a --revision 3 --yes",
            "kvctl secret generate a --length 20 --alphabet hex --show",
            "kvctl keyring init-recovery --shares 5 --threshold 3 --out d --replace",
            "kvctl keyring verify-recovery",
            "kvctl keyring verify-recovery --share a b --share c",
            "kvctl keyring status --watch",
            "kvctl keyring rotate --reason why --wait",
            "kvctl keyring rotate --wait",
            "kvctl status",
            "kvctl completion bash",
        ] {
            parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
    }

    #[test]
    fn other_spellings_mean_the_same() {
        for (other, usual) in [
            ("set a 1 --reason why", "put a 1 --note why"),
            ("remove a --json", "delete a -o json"),
            ("--json nodes", "-o json member list"),
            ("node ls", "member list"),
            ("certs get web", "certificate show web"),
            ("secrets set a", "secret put a"),
            ("secret get a --note why", "secret get a --reason why"),
            ("role delete a", "role remove a"),
            ("identity create a", "identity issue a"),
            (
                "audit tail --limit 3 --watch",
                "audit tail --last 3 --follow",
            ),
            ("history a --last 3", "history a --limit 3"),
            ("status --follow", "status --watch"),
            ("put flags --json", "put flags -- --json"),
            ("fleet ls", "fleet -- ls"),
        ] {
            let parsed = |line| format!("{:?}", parse(&format!("kvctl {line}")).unwrap());
            assert_eq!(parsed(other), parsed(usual));
        }
    }

    #[test]
    fn habits_from_other_programs_get_advice_without_their_values() {
        for (line, advice) in [
            ("kv put a hunter2", "kvctl put KEY VALUE"),
            ("--timeout 1s snapshot save hunter2", "kvctl backup create"),
            ("secret remove hunter2", "kvctl delete KEY"),
            ("certs delete hunter2", "kvctl certificate destroy"),
            ("get hunter2 --prefix", "kvctl list PREFIX"),
            ("put a=hunter2", "kvctl put KEY VALUE"),
            ("status -w json", "--json"),
        ] {
            let error = parse(&format!("kvctl {line}")).unwrap_err();
            let text = error.to_string();
            assert!(
                text.contains(advice) && !text.contains("hunter2"),
                "{line}: {text}"
            );
            assert_eq!(error.exit_code(), 2);
        }
    }

    #[test]
    fn a_guess_is_never_answered_with_a_command_that_destroys() {
        let answer = |line: &str| parse(&format!("kvctl {line}")).unwrap_err().to_string();
        assert!(answer("app move shop").contains("service move"));
        assert!(!answer("member move n1").contains("remove"));
        assert!(!answer("certificate decrypt data").contains("destroy"));
        assert!(answer("app statsu").contains("'status'"));
    }

    #[test]
    fn invalid_command_lines_are_rejected() {
        for (line, kind) in [
            ("kvctl", ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand),
            ("kvctl frobnicate", ErrorKind::InvalidSubcommand),
            ("kvctl put a", ErrorKind::MissingRequiredArgument),
            ("kvctl put a 1 --file f", ErrorKind::ArgumentConflict),
            (
                "kvctl get a --agent a.sock --context c.toml",
                ErrorKind::ArgumentConflict,
            ),
            ("kvctl put a 1 --type int", ErrorKind::ValueValidation),
            ("kvctl delete", ErrorKind::MissingRequiredArgument),
            ("kvctl delete --prefix", ErrorKind::InvalidValue),
            ("kvctl delete a --prefix b", ErrorKind::ArgumentConflict),
            (
                "kvctl delete --if-revision 3",
                ErrorKind::MissingRequiredArgument,
            ),
            (
                "kvctl delete --prefix a --if-revision 3",
                ErrorKind::ArgumentConflict,
            ),
            (
                "kvctl audit tail --from 1 --last 2",
                ErrorKind::ArgumentConflict,
            ),
            ("kvctl audit tail --from 0", ErrorKind::ValueValidation),
            ("kvctl backup fetch b", ErrorKind::MissingRequiredArgument),
            ("kvctl diff a 1", ErrorKind::MissingRequiredArgument),
            ("kvctl rollback a", ErrorKind::MissingRequiredArgument),
            ("kvctl rollback a --to 0", ErrorKind::ValueValidation),
            ("kvctl import f", ErrorKind::MissingRequiredArgument),
            ("kvctl export p", ErrorKind::MissingRequiredArgument),
            ("kvctl export p --format csv", ErrorKind::ValueValidation),
            (
                "kvctl export --format env",
                ErrorKind::MissingRequiredArgument,
            ),
            ("kvctl rollout revert", ErrorKind::MissingRequiredArgument),
            ("kvctl list a --prefix b", ErrorKind::ArgumentConflict),
            (
                "kvctl alert rule a --reset --after 1s",
                ErrorKind::ArgumentConflict,
            ),
            ("kvctl lock l", ErrorKind::MissingRequiredArgument),
            (
                "kvctl override sign --prefix p --reason why f",
                ErrorKind::MissingRequiredArgument,
            ),
            ("kvctl fleet forget", ErrorKind::MissingRequiredArgument),
            (
                "kvctl member",
                ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand,
            ),
            ("kvctl secret put a - --file f", ErrorKind::ArgumentConflict),
            (
                "kvctl secret put a --insecure-argv s --file f",
                ErrorKind::ArgumentConflict,
            ),
            (
                "kvctl secret generate a --alphabet greek",
                ErrorKind::ValueValidation,
            ),
            (
                "kvctl secret generate a --length 0",
                ErrorKind::ValueValidation,
            ),
            ("kvctl keyring rotate", ErrorKind::MissingRequiredArgument),
            ("kvctl get a -o xml", ErrorKind::InvalidValue),
            ("kvctl get a --timeout soon", ErrorKind::ValueValidation),
            ("kvctl get a --timeout 0s", ErrorKind::ValueValidation),
            (
                "kvctl lock l --ttl 10ms -- true",
                ErrorKind::ValueValidation,
            ),
        ] {
            assert_eq!(parse(line).map(|_| ()).unwrap_err().kind(), kind, "{line}");
        }
    }
}
