//! The commands of a guide with their output, and the comments that prepare its test. `CONTRIBUTING.md` has the syntax.

use super::page::{self, Page};

/// All that a test of a guide does.
pub(crate) struct Transcript {
    /// The machines `n1`, `n2` and so on.
    pub(crate) machines: usize,
    /// How many of them form a cluster before the first step.
    pub(crate) nodes: usize,
    pub(crate) steps: Vec<Step>,
}

pub(crate) struct Step {
    /// Its index.
    pub(crate) machine: usize,
    pub(crate) action: Action,
    pub(crate) text: String,
}

/// What to do with the text of a step.
pub(crate) enum Action {
    /// Run it as the reader does. It prints these lines.
    Type(Vec<String>),
    /// Run it as a script that the reader does not see.
    Prepare,
    /// The same, and its output replaces this word in later steps.
    Define(String),
    /// Write it to this file.
    Save(String),
    /// Copy this path in root's home to that machine.
    Copy(usize),
}

impl Transcript {
    pub(crate) fn of(page: &Page) -> Self {
        let (mut steps, mut nodes, mut file) = (Vec::new(), 1, None);
        let mut lines = page.text.lines();
        while let Some(line) = lines.next() {
            if let Some(language) = line.strip_prefix("```") {
                let block = Vec::from_iter(lines.by_ref().take_while(|line| *line != "```"));
                match file.take() {
                    Some((machine, path)) => steps.push(Step::new(
                        machine,
                        Action::Save(path),
                        block.join("\n") + "\n",
                    )),
                    None if language == "console" => add_commands(&block, &mut steps),
                    None => {}
                }
            } else if let Some(start) = line.strip_prefix("<!-- ") {
                let mut comment = start.to_owned();
                while !comment.ends_with("-->") {
                    comment = format!("{comment}\n{}", lines.next().expect("a comment ends"));
                }
                let (head, text) = comment
                    .trim_end_matches("-->")
                    .split_once(':')
                    .expect("a comment has a colon");
                let text = resolve(page, text.trim());
                match head.split(' ').collect::<Vec<_>>()[..] {
                    ["nodes"] => nodes = text.parse().unwrap(),
                    ["run", on] => steps.push(Step::new(index(on), Action::Prepare, text)),
                    ["let", name, on] => {
                        steps.push(Step::new(index(on), Action::Define(name.to_owned()), text))
                    }
                    ["copy", from, to] => {
                        steps.push(Step::new(index(from), Action::Copy(index(to)), text))
                    }
                    ["file", on] => file = Some((index(on), text)),
                    _ => panic!("{} has the unknown comment {head:?}", page.path.display()),
                }
            }
        }
        let machines = steps
            .iter()
            .map(|step| step.machine + 1)
            .fold(nodes, usize::max);
        Self {
            machines,
            nodes,
            steps,
        }
    }
}

impl Step {
    fn new(machine: usize, action: Action, text: String) -> Self {
        Self {
            machine,
            action,
            text,
        }
    }
}

/// The machine and the command of a line that begins with `$` or `n2$`.
pub(crate) fn command_of(line: &str) -> Option<(usize, &str)> {
    match line.split_once("$ ")? {
        ("", command) => Some((0, command)),
        (name @ ("n1" | "n2" | "n3" | "n4"), command) => Some((index(name), command)),
        _ => None,
    }
}

/// Whether the lines that a page shows were printed in this order. Words with digits may differ, and `…` ends a line early.
/// An error must be shown.
pub(crate) fn shows(shown: &[String], printed: &str) -> bool {
    let words = |line: &str| -> Vec<String> {
        let words = line
            .split_whitespace()
            .filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
        words.map(str::to_owned).collect()
    };
    let is_error = |line: &str| line.starts_with("error:");
    let mut rest = printed.lines().map(words);
    let is_printed = |line: &String| match line.split_once('…') {
        _ if matches!(line.trim(), "" | "…") => true,
        Some((start, _)) => rest.any(|other| other.starts_with(&words(start))),
        None => rest.any(|other| other == words(line)),
    };
    shown.iter().all(is_printed)
        && printed.lines().any(is_error) == shown.iter().any(|line| is_error(line))
}

/// The text of a comment. `@NAME` stands for the section `## NAME` of the page's file in `scripts`.
fn resolve(page: &Page, text: &str) -> String {
    let Some(name) = text.strip_prefix('@') else {
        return text.to_owned();
    };
    let stem = page.path.file_stem().unwrap().to_str().unwrap();
    let scripts = Page::read(format!("tests/tests/programs/docs/scripts/{stem}.sh"));
    scripts.section(name).trim().to_owned()
}

fn add_commands(block: &[&str], steps: &mut Vec<Step>) {
    let mut lines = block.iter().peekable();
    while let Some(line) = lines.next() {
        let (machine, command) =
            command_of(line).unwrap_or_else(|| panic!("{line:?} is no command"));
        let (mut text, mut shown) = (command.to_owned(), Vec::new());
        while text.ends_with('\\') || (text.contains("<<'END'") && !text.ends_with("\nEND")) {
            text = format!("{text}\n{}", lines.next().expect("a command ends"));
        }
        while let Some(line) = lines.next_if(|line| command_of(line).is_none()) {
            shown.push((*line).to_owned());
        }
        steps.push(Step::new(machine, Action::Type(shown), text));
    }
}

fn index(machine: &str) -> usize {
    let number: Option<usize> = machine.strip_prefix('n').and_then(|it| it.parse().ok());
    number.unwrap_or_else(|| panic!("{machine} is no machine")) - 1
}

#[test]
fn every_guide_has_commands_to_run() {
    for page in page::guides() {
        let is_typed = |step: &Step| matches!(step.action, Action::Type(_));
        assert!(
            Transcript::of(&page).steps.iter().any(is_typed),
            "{}",
            page.path.display()
        );
    }
}

#[test]
fn output_differs_only_in_numbers_and_in_what_is_left_out() {
    let shown = ["a written at revision 1", "…", "last of …"].map(str::to_owned);
    assert!(shows(&shown, "a written at revision 7\nmore\nlast of all"));
    assert!(!shows(&shown, "last of all\na written at revision 7"));
    assert!(!shows(&shown, "b written at revision 7\nlast of all"));
    assert!(!shows(
        &shown,
        "a written at revision 7\nlast of all\nerror: no"
    ));
}
