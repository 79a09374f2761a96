//! `docs/reference/commands.md` is the help of the programs, in which each thing is said once.

use std::{collections::BTreeMap, env, fs};

use super::{help, page};

const INTRODUCTION: &str = "# Commands

This page is generated from the help of the programs, which you also get, with more examples, from `kvctl help COMMAND`.
The options that all commands accept stand once, under [kvctl](#kvctl). Other shared arguments and options are described under
one command, to which the others link. A usage line names only the required options. Where it has the argument `PREFIX`, you can
also write `--prefix PREFIX`. Each program has `--help` and `--version`.
[The page about kvctl](kvctl.md) explains what the commands have in common.
";

/// A shared parameter is described under the first of these that has it, or else under its first command.
const MAIN_COMMANDS: [&str; 16] = [
    "kvctl put",
    "kvctl get",
    "kvctl secret get",
    "kvctl import",
    "kvctl rollback",
    "kvctl alert set",
    "kvctl app add",
    "kvctl app push",
    "kvctl certificate issue",
    "kvctl role set",
    "kvctl rollout start",
    "kvctl secret put",
    "kvctl transit encrypt",
    "kvd run",
    "kvd init",
    "kvd restore",
];

/// Shorter descriptions are repeated, because a link would be about as long.
const MIN_LINKED_WORDS: usize = 12;

/// The width of the help.
const WIDTH: usize = 100;

/// A paragraph of the help, or a heading with its commands, arguments, options or examples.
#[derive(Default)]
struct Section {
    text: String,
    entries: Vec<String>,
}

type Commands = BTreeMap<&'static str, Vec<Section>>;

#[test]
fn the_reference_is_the_help_of_every_command() {
    let commands: Commands = help::all()
        .iter()
        .map(|(command, help)| (command.as_str(), sections(command, &help.text)))
        .collect();
    let mut owners = BTreeMap::new();
    for command in MAIN_COMMANDS.into_iter().chain(commands.keys().copied()) {
        for parameter in parameters(&commands[command]) {
            owners.entry(words(parameter)).or_insert(command);
        }
    }

    let mut text = INTRODUCTION.to_owned();
    for (&command, sections) in &commands {
        let mut linked: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for parameter in parameters(sections) {
            linked
                .entry(owners[&words(parameter)])
                .or_default()
                .push(parameter);
        }
        linked.retain(|owner, shared| {
            *owner != command && words(&shared.concat()).len() >= MIN_LINKED_WORDS
        });
        let mut omitted = Vec::from_iter(linked.values().flatten().copied());
        omitted.extend(examples_of_subcommands(&commands, command));
        let own = sections
            .iter()
            .filter_map(|section| section.render(command, &omitted));
        let level = "#".repeat(command.split(' ').count().min(3) + 1);
        text += &format!(
            "\n{level} {command}\n\n```text\n{}\n```\n",
            Vec::from_iter(own).join("\n\n")
        );
        for (owner, shared) in linked {
            let names = Vec::from_iter(shared.into_iter().filter_map(parameter_name));
            text += &format!(
                "\nDescribed under [{owner}](#{}): `{}`.\n",
                owner.replace(' ', "-"),
                names.join("`, `")
            );
        }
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

/// The help of a command, without what the introduction and the program's own help say.
fn sections(command: &str, help: &str) -> Vec<Section> {
    let mut help = help.replace(" [OPTIONS]", "");
    // A new node needs that option only where the package is not installed.
    if ["kvd init", "kvd join", "kvd restore"].contains(&command) {
        help = help.replace(" --dir <DIR>\n\n", "\n\n");
    }
    let mut sections: Vec<Section> = Vec::new();
    let mut follows_blank = true;
    for line in help.trim().lines().map(str::trim_end) {
        let indent = line.len() - line.trim_start().len();
        if follows_blank && indent == 0 && !line.is_empty() {
            sections.push(Section::default());
        }
        follows_blank = line.is_empty();
        let section = sections.last_mut().unwrap();
        // Descriptions are indented further.
        if (1..=6).contains(&indent) {
            section.entries.push(String::new());
        }
        let part = section.entries.last_mut().unwrap_or(&mut section.text);
        part.push_str(line);
        part.push('\n');
    }
    sections.retain_mut(|section| {
        let is_paragraph = section.entries.is_empty();
        section.entries.retain(|entry| match words(entry)[..] {
            ["help" | "-h," | "-V,", ..] | ["--prefix", _, "The", "same", "as", ..] => false,
            // Such as `<NAME> Name of the app`, which the usage line says too.
            [name, _, "of", "the", _] | [name, "Key", "to", _] => !name.starts_with(['<', '[']),
            _ => true,
        });
        let is_global = command.contains(' ') && section.text == "Global options:\n";
        !is_global && (is_paragraph || !section.entries.is_empty())
    });
    sections
}

impl Section {
    /// The section without the `omitted` entries, unless nothing is left of it.
    fn render(&self, command: &str, omitted: &[&str]) -> Option<String> {
        if self.text.to_lowercase().ends_with("commands:\n") {
            return Some(self.names_of_commands());
        }
        if self.entries.is_empty() {
            let text = self.text.trim_end();
            let usage = text.trim_end_matches(" <COMMAND>").strip_prefix("Usage: ");
            return (usage != Some(command)).then(|| text.to_owned());
        }
        let entries: String = self
            .entries
            .iter()
            .filter(|entry| !omitted.iter().any(|other| words(other) == words(entry)))
            .filter(|entry| !self.repeats_the_usage(command, entry))
            .take(if self.is_examples() { 1 } else { usize::MAX })
            .map(
                |entry| match entry.split_once("[possible values: no-quorum,") {
                    Some((start, _)) => format!("{start}[possible values: see findings.md]\n\n"),
                    None => entry.clone(),
                },
            )
            .collect();
        (!entries.is_empty()).then(|| format!("{}{}", self.text, entries.trim_end()))
    }

    /// Such as the example `kvctl app status shop`.
    fn repeats_the_usage(&self, command: &str, entry: &str) -> bool {
        let has_more = |rest: &str| rest.contains(" -") || rest.contains(['<', '>', '|']);
        let rest = entry.trim().strip_prefix(command);
        self.is_examples() && rest.is_some_and(|rest| !has_more(rest))
    }

    fn is_examples(&self) -> bool {
        self.text.starts_with("Example")
    }

    /// Only the names and aliases, because each command's own section begins with its description.
    fn names_of_commands(&self) -> String {
        let mut text = self.text.trim_end().to_owned();
        for (place, entry) in self.entries.iter().enumerate() {
            let words = words(entry);
            let mut name = words[0].to_owned();
            if let Some(alias) = words.iter().position(|word| word.starts_with("[alias")) {
                let aliases = words[alias + 1..].join(" ");
                name += &format!(" (or {})", aliases.trim_end_matches(']'));
            }
            if place + 1 < self.entries.len() {
                name.push(',');
            }
            let is_full = text.lines().last().unwrap().len() + name.len() >= WIDTH;
            text += if is_full { "\n  " } else { " " };
            text += &name;
        }
        text
    }
}

fn examples_of_subcommands<'a>(commands: &'a Commands, command: &str) -> Vec<&'a str> {
    let start = format!("{command} ");
    commands
        .iter()
        .filter(|(other, _)| other.starts_with(&start))
        .flat_map(|(_, sections)| sections)
        .filter(|section| section.is_examples())
        .flat_map(|section| &section.entries)
        .map(String::as_str)
        .collect()
}

/// The arguments and options with their descriptions.
fn parameters(sections: &[Section]) -> impl Iterator<Item = &str> {
    let entries = sections.iter().flat_map(|section| &section.entries);
    entries
        .map(String::as_str)
        .filter(|entry| parameter_name(entry).is_some())
}

/// The placeholder of an argument, or the long name of an option.
fn parameter_name(entry: &str) -> Option<&str> {
    let mut names = entry
        .split_whitespace()
        .take_while(|word| word.starts_with(['-', '<', '[']));
    names.find(|name| !name.ends_with(','))
}

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}
