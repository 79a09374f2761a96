//! Every command and option in the manual exists.

use std::collections::BTreeSet;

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
