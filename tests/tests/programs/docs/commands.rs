//! Every command and option in the manual exists, and every command is in the manual.

use std::{collections::BTreeSet, env, fs};

use super::{
    help::{self, Help},
    page::{self, Page, blocks, code_spans},
    transcript::command_of,
};

#[test]
fn commands_and_options_in_the_manual_exist() {
    let mut errors = Vec::new();
    for page in page::all() {
        for line in command_lines(&page) {
            for call in calls(&line) {
                if let Err(error) = call {
                    errors.push(format!("{}: {error} in: {line}", page.path.display()));
                }
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

#[test]
fn options_that_are_named_alone_exist() {
    let known: BTreeSet<&str> = help::all()
        .values()
        .flat_map(|help| help.options.keys().map(String::as_str))
        .collect();
    // These pages are about cargo, the benchmarks and scripts.
    let others = [
        "CONTRIBUTING.md",
        "docs/reference/performance.md",
        "docs/reference/rotation-scripts.md",
    ];
    for page in page::all() {
        if others.iter().any(|other| page.path.ends_with(other)) {
            continue;
        }
        for span in page.prose().into_iter().flat_map(code_spans) {
            let option = span.split([' ', '=']).next().unwrap();
            let is_option =
                option.starts_with("--") && !option.starts_with("---") && option != "--";
            assert!(
                !is_option || known.contains(option),
                "{} names {option}, which no program has",
                page.path.display()
            );
        }
    }
}

#[test]
fn the_reference_is_the_help_of_every_command() {
    let mut text = INTRODUCTION.to_owned();
    for (command, help) in help::all() {
        let own = if command.contains(' ') {
            without_common_options(&help.text)
        } else {
            help.text.clone()
        };
        // A new node needs that option only where the package is not installed.
        let own = if ["kvd init", "kvd join", "kvd restore"].contains(&command.as_str()) {
            own.replace(" --dir <DIR>\n\n", "\n\n")
        } else {
            own
        };
        let level = "#".repeat(command.split(' ').count().min(3) + 1);
        let mut lines = Vec::from_iter(own.trim().lines().map(str::trim_end));
        // The introduction names that command.
        lines.retain(|line| !line.starts_with("  help "));
        text += &format!(
            "\n{level} {command}\n\n```text\n{}\n```\n",
            lines.join("\n")
        );
    }
    let file = page::root().join("docs/reference/commands.md");
    if env::var_os("HOLDFAST_GENERATE").is_some() {
        fs::write(&file, &text).unwrap();
    }
    assert!(
        fs::read_to_string(file).unwrap() == text,
        "repeat this test with HOLDFAST_GENERATE=1"
    );
}

fn without_common_options(help: &str) -> String {
    let mut is_common = false;
    let own = help.split("\n\n").filter(|paragraph| {
        if !paragraph.starts_with(' ') {
            is_common = paragraph.starts_with("Global options:");
        }
        let first = paragraph.trim_start_matches("Options:").trim_start();
        !is_common && !first.starts_with("-h, --help")
    });
    Vec::from_iter(own).join("\n\n")
}

const INTRODUCTION: &str = "# Commands

This page is generated from the help of the programs, which you also get with `kvctl help COMMAND`. The options that
all commands accept stand once, under [kvctl](#kvctl). [The page about kvctl](kvctl.md) explains what the commands have in common.
";

/// Lines that a shell could run: in code blocks, and between backticks.
fn command_lines(page: &Page) -> Vec<String> {
    let mut lines = Vec::new();
    for block in blocks(&page.text) {
        let commands = block.lines.iter().filter_map(|line| match block.language {
            "console" => command_of(line).map(|(_, command)| command),
            "sh" => Some(*line),
            _ => None,
        });
        lines.extend(commands.map(str::to_owned));
    }
    let spans = page.prose().into_iter().flat_map(code_spans);
    lines.extend(spans.map(str::to_owned));
    lines
}

/// The commands of our programs that a line calls, such as `kvctl member list`, or what is wrong.
fn calls(line: &str) -> Vec<Result<String, String>> {
    let line = line.replace("--bin kvd -- ", "kvd ");
    let words: Vec<&str> = line.split_whitespace().collect();
    let is_start = |place: usize| {
        place == 0
            || ["sudo", "&&", "|", "--"].contains(&words[place - 1])
            || words[place - 1].contains('=')
            || words[..place].ends_with(&["-u", "holdfast"])
            || line.starts_with("cargo run")
    };
    let starts = (0..words.len()).filter(|place| is_start(*place));
    starts
        .filter(|place| ["kvd", "kvctl", "kvagent"].contains(&words[*place]))
        .map(|place| call(&words[place..]))
        .collect()
}

/// Follows the words of one call through the help.
fn call(words: &[&str]) -> Result<String, String> {
    let mut command = words[0].to_owned();
    let (mut is_value, mut is_quoted) = (false, false);
    for word in &words[1..] {
        let help = &help::all()[&command];
        if is_value {
            // A value in quotes may have several words.
            is_quoted ^= word.matches('\'').count() % 2 == 1;
            is_value = is_quoted;
            continue;
        }
        if ["--", "|", ">", "&&", "#", "<"].contains(word) {
            break;
        }
        if word.starts_with('-') && word.len() > 1 {
            is_value = takes_value(help, &command, word)?;
        } else if *word == "help" {
            break;
        } else if help.commands.contains(*word) {
            command = format!("{command} {word}");
        } else if !help.commands.is_empty() && word.starts_with(|c: char| c.is_ascii_lowercase()) {
            // `kvctl fleet billing/` is a command with subcommands and an argument.
            if !word.contains('/') {
                return Err(format!("`{command}` has no command {word}"));
            }
        }
    }
    Ok(command)
}

fn takes_value(help: &Help, command: &str, word: &str) -> Result<bool, String> {
    let (option, value) = match word.split_once('=') {
        Some((option, _)) => (option, true),
        None => (word, false),
    };
    match help.options.get(option) {
        Some(takes_value) => Ok(*takes_value && !value),
        None => Err(format!("`{command}` has no option {option}")),
    }
}
