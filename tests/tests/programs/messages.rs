//! Advice follows how a node was started. No finding's description and no error of an embedded client names a tool, a context, an
//! endpoint or a channel. `kvd` advises no call of the library, and systemd only where that runs it.
//!
//! Most findings need a fault, and many quote an error. So this test reads every text in the code that can become part of one.

use std::{fs, path::Path};

use holdfast_model::advice::{without_calls, without_options, without_tools};

#[test]
fn no_text_shows_a_tool_to_the_customers_of_a_product() {
    let mut found = Vec::new();
    for (path, text) in texts(&["server/kernel/src", "server/src", "store", "client/sdk/src"]) {
        // These errors arise in the caller's process, so no node rewords them.
        let is_local = is_in(&path, &["client/", "store/pki/"]);
        let shown = if is_local {
            text.clone()
        } else {
            without_tools(&text)
        };
        let is_exempt = is_in(&path, NEVER_SHOWN)
            || is_solution(&text)
            || EXEMPT.iter().any(|it| text.contains(it));
        if is_for_operators(&shown) && !is_exempt {
            found.push(format!("{path}: {shown}"));
        }
    }
    assert!(
        found.is_empty(),
        "in the server, put the whole command in backticks; in the SDK, leave it out:\n{}",
        found.join("\n")
    );
}

#[test]
fn no_text_of_a_node_shows_an_option_in_the_console_except_in_a_whole_command() {
    let mut found = texts(SERVER);
    found.retain(|(path, text)| {
        let is_exempt = is_in(path, NEVER_SHOWN)
            || is_solution(text)
            || EXEMPT.iter().any(|it| text.contains(it));
        let shown = without_options(text);
        let outside_commands = shown.split('`').step_by(2);
        let mut words = outside_commands.flat_map(|it| it.split([' ', '(']));
        !is_exempt && is_sentence(text) && words.any(is_flag)
    });
    assert!(found.is_empty(), "write (--OPTION in `kvctl`): {found:#?}");
}

#[test]
fn no_text_of_kvd_advises_a_call_of_the_library() {
    let mut found = Vec::new();
    for (path, text) in texts(SERVER) {
        let shown = if is_in(&path, LOSES_ITS_CALLS) {
            without_calls(&text)
        } else {
            text
        };
        let has_call = CALLS.iter().any(|call| shown.contains(call));
        if has_call && !ONLY_AFTER_A_CALL.iter().any(|it| shown.contains(it)) {
            found.push(format!("{path}: {shown}"));
        }
    }
    assert!(
        found.is_empty(),
        "leave out the call, or write (a program calls `CALL`) in a text that loses its calls:\n{}",
        found.join("\n")
    );
}

#[test]
fn no_text_advises_systemd_to_a_node_without_it() {
    let mut found = texts(SERVER);
    found.retain(|(path, text)| {
        let names_systemd = text.contains("systemctl ") || text.contains("journalctl ");
        names_systemd && !is_in(path, KNOWS_OF_SYSTEMD)
    });
    assert!(found.is_empty(), "add it to health/unit.rs: {found:#?}");
}

/// The string literals outside tests, each with its file. Paths begin at the repository.
fn texts(paths: &[&str]) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for path in paths.iter().filter(|path| !path.contains("tests")) {
        let full = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
        if full.is_dir() {
            for entry in fs::read_dir(full).unwrap() {
                let name = entry.unwrap().file_name();
                found.extend(texts(&[&format!("{path}/{}", name.display())]));
            }
        } else if path.ends_with(".rs") && !path.ends_with("/simulation.rs") {
            let source = fs::read_to_string(full).unwrap();
            let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let literals = string_literals(code).into_iter();
            found.extend(literals.map(|text| ((*path).to_owned(), text)));
        }
    }
    found
}

fn is_in(path: &str, beginnings: &[&str]) -> bool {
    beginnings.iter().any(|it| path.starts_with(it))
}

fn is_for_operators(text: &str) -> bool {
    let is_part_of_word = |it: char| it.is_alphanumeric() || "-_/.{}".contains(it);
    let mut words = text.split(|it| !is_part_of_word(it));
    is_sentence(text)
        && words.any(|word| is_flag(word) || WORDS.contains(&word.trim_end_matches(['s', '.'])))
}

fn is_sentence(text: &str) -> bool {
    text.trim().matches(' ').count() > 1
}

fn is_flag(word: &str) -> bool {
    word.strip_prefix("--")
        .is_some_and(|name| name.starts_with(char::is_alphabetic))
}

/// The solution of a finding is a command line, perhaps with a comment.
fn is_solution(text: &str) -> bool {
    let programs = [
        "kvctl ",
        "systemctl ",
        "journalctl ",
        "ss ",
        "editor ",
        "scp ",
    ];
    programs.iter().any(|it| text.starts_with(it)) || text.contains(" # ")
}

/// With their continued lines joined. Other escapes stay as they are.
fn string_literals(mut code: &str) -> Vec<String> {
    let mut literals = Vec::new();
    while let Some(first) = code.chars().next() {
        let length = if code.starts_with("//") {
            code.find('\n').unwrap_or(code.len())
        } else if let Some((open, close)) = RAW.iter().find(|(open, _)| code.starts_with(open)) {
            let (text, _) = code[open.len()..].split_once(close).unwrap();
            literals.push(text.to_owned());
            open.len() + text.len() + close.len()
        } else if let Some(quote) = ["'\"'", "'\\\"'"].iter().find(|it| code.starts_with(**it)) {
            quote.len()
        } else if first == '"' {
            let text = until_closing_quote(&code[1..]);
            let mut lines = text.split("\\\n");
            let start = lines.next().into_iter();
            literals.push(start.chain(lines.map(str::trim_start)).collect());
            text.len() + 2
        } else {
            first.len_utf8()
        };
        code = &code[length..];
    }
    literals
}

fn until_closing_quote(text: &str) -> &str {
    let mut is_escaped = false;
    let end = text.find(|character| {
        let is_end = character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    });
    &text[..end.unwrap()]
}

/// The delimiters of raw strings.
const RAW: [(&str, &str); 2] = [("r\"", "\""), ("r#\"", "\"#")];
const WORDS: [&str; 8] = [
    "kvctl",
    "kvd",
    "kvagent",
    "systemctl",
    "journalctl",
    "context",
    "endpoint",
    "channel",
];

/// The beginnings of paths.
const NEVER_SHOWN: &[&str] = &[
    // The program `kvd`, and what happens before a node runs.
    "server/src/cli",
    "server/src/http",
    "server/src/setup",
    "server/src/features/recovery/re",
    "server/kernel/src/dir/configuration.rs",
    "server/kernel/src/dir/error.rs",
    "server/kernel/src/dir/node_key",
    // Clients on the network.
    "client/sdk/src/client/discovery.rs",
    "client/sdk/src/client/renewal.rs",
    "client/sdk/src/context",
    "client/sdk/src/error/connect.rs",
    "client/sdk/src/identity",
    "client/sdk/src/reason.rs",
    "client/sdk/src/transport",
    "server/kernel/src/gate/authentication.rs",
    "server/src/api/access/renewal.rs",
    // What `kvctl app` and `kvctl service` say about their own options.
    "store/model/src/app/definition.rs",
    "store/model/src/service/maintenance.rs",
    // Root's access to files, systemd, and the labels of cryptography.
    "store/os/src/guarded_fs",
    "store/os/src/systemctl.rs",
    "store/seal/src/known_answers.rs",
    "store/seal/src/protector.rs",
    "store/seal/src/transit.rs",
];

/// Parts of texts.
const EXEMPT: &[&str] = &[
    // Pieces of solutions and commands.
    "if no data needs it, kvctl",
    "if the files were not the cause: kvctl",
    "{before} --allow",
    // The context from which a named key derives its key.
    "bind the context",
    "associated data, or another context",
    "'context' for key derivation",
    // For clients on the network.
    "not to the requested one",
    "next to `agent`",
    // An alert, and a statement of an invariant.
    "more: see kvctl status",
    "one channel is enough",
];

const SERVER: &[&str] = &[
    "server/kernel/src",
    "server/etcd/src",
    "server/src",
    "store",
];
const CALLS: [&str; 5] = [
    "Embedded::",
    "Node::",
    "Client::",
    "client.cluster()",
    "call `",
];

/// The beginnings of paths whose texts pass `without_calls` before `kvd` shows them. Other texts can reach clients as they are.
const LOSES_ITS_CALLS: &[&str] = &[
    // Fatal errors, the log, and the reason for a wait.
    "server/kernel/src/api/cluster/listed.rs",
    "server/kernel/src/dir/error.rs",
    "server/kernel/src/dir/node_key_error.rs",
    "server/src/embedded",
    "server/src/features/backup/mod.rs",
    "server/src/features/recovery",
    // Findings.
    "server/kernel/src/context/program.rs",
    "server/kernel/src/health",
    // Only for the embedded client.
    "server/src/node/in_process.rs",
    "server/kernel/src/start/founding.rs",
];

/// Parts of texts about calls that `kvd` never makes or leaves out.
const ONLY_AFTER_A_CALL: &[&str] = &["call `cluster`", "call `start`"];

/// The beginnings of paths whose texts appear only where systemd runs the program.
const KNOWS_OF_SYSTEMD: &[&str] = &[
    "server/kernel/src/health/unit.rs",
    // The next steps of `kvd init` and the like, which ask systemd, and their option `--start`.
    "server/src/cli/command.rs",
    "server/src/cli/command/start.rs",
    "server/src/cli/start",
    // Apps are units.
    "store/model/src/app",
];
