//! The commands and options of the programs, from their own help.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Command,
    sync::OnceLock,
};

use holdfast_tests::harness::binaries;

/// Options and subcommands of one command.
#[derive(Debug, Default)]
pub(crate) struct Help {
    pub(crate) commands: BTreeSet<String>,
    /// Each option, and whether it takes a value.
    pub(crate) options: BTreeMap<String, bool>,
    /// As it is printed.
    pub(crate) text: String,
}

/// Every command of every program, by its words: `kvctl member list`.
pub(crate) fn all() -> &'static BTreeMap<String, Help> {
    static ALL: OnceLock<BTreeMap<String, Help>> = OnceLock::new();
    ALL.get_or_init(|| {
        let mut all = BTreeMap::new();
        for program in ["kvd", "kvctl", "kvagent"] {
            collect(program.to_owned(), &mut all);
        }
        all
    })
}

fn collect(command: String, all: &mut BTreeMap<String, Help>) {
    let mut words = command.split(' ');
    let program = match words.next().unwrap() {
        "kvd" => binaries::kvd(),
        "kvctl" => binaries::kvctl(),
        _ => binaries::kvagent(),
    };
    let mut ran = Command::new(program);
    let ran = ran.env_clear().args(words).arg("--help").output();
    let help = Help::parse(&String::from_utf8(ran.unwrap().stdout).unwrap());
    for subcommand in &help.commands {
        collect(format!("{command} {subcommand}"), all);
    }
    all.insert(command, help);
}

impl Help {
    /// Reads what clap prints: options are lines that start with `-`, commands are indented by two
    /// spaces below a heading that ends with `commands:`.
    fn parse(text: &str) -> Self {
        let mut help = Self {
            text: text.to_owned(),
            ..Self::default()
        };
        let mut is_command = false;
        for line in text.lines() {
            let (indent, rest) = (line.len() - line.trim_start().len(), line.trim_start());
            match indent {
                0 if !rest.is_empty() => is_command = rest.to_lowercase().ends_with("commands:"),
                2 if is_command => help
                    .commands
                    .extend(rest.split(' ').next().map(str::to_owned)),
                _ => {}
            }
            if indent > 0 && rest.starts_with('-') {
                let names = rest.split("  ").next().unwrap();
                let takes_value = names.contains('<');
                let names = names.split([' ', ',']).filter(|name| name.starts_with('-'));
                help.options
                    .extend(names.map(|name| (name.to_owned(), takes_value)));
            }
        }
        let aliases = text.split("[alias").skip(1);
        let aliases = aliases.filter_map(|rest| rest.split([':', ']']).nth(1));
        for alias in aliases.flat_map(|list| list.split(',')).map(str::trim) {
            if alias.starts_with("--") {
                help.options.insert(alias.to_owned(), alias != "--follow");
            }
        }
        help.commands.remove("help");
        help
    }
}
