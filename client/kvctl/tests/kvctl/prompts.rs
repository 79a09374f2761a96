//! Prompts: what the terminal shows, and its state afterwards.

use crate::{home::Home, terminal::Terminal};

impl Home {
    fn terminal(&self, arguments: &[&str]) -> Terminal {
        Terminal::start(self.command(arguments))
    }
}

#[test]
fn secret_is_asked_for_twice_without_echo() {
    let home = Home::new();
    let mut terminal = home.terminal(&["secret", "put", "svc/db"]);
    terminal.wait_for("Secret for svc/db");
    terminal.wait_for("(not shown): ");
    assert!(!terminal.is_echo_on(), "what is typed would be shown");
    terminal.type_keys(b"hunter2\n");
    terminal.wait_for("Repeat: ");
    terminal.type_keys(b"hunter3\n");
    let (code, output, echo_on) = terminal.wait();
    assert_eq!(code, 1, "{output}");
    assert!(
        output.contains("the two entries differ; nothing was written"),
        "{output}"
    );
    assert!(!output.contains("hunter"), "{output}");
    assert!(echo_on, "echo was not turned on again");
    home.kvctl(&["secret", "get", "svc/db"])
        .fails(1, &["kvctl secret list"]);
}

#[test]
fn line_editing_applies_to_a_typed_secret() {
    let home = Home::new();
    let mut terminal = home.terminal(&["secret", "put", "svc/db"]);
    terminal.wait_for("(not shown): ");
    // Both lines at once, as when pasting.
    terminal.type_keys("pä\tsswort\x7fd\nbeside\x15pä\tsswort\x7fd\r".as_bytes());
    let (code, output, echo_on) = terminal.wait();
    assert_eq!(code, 0, "{output}");
    assert!(
        output.contains("svc/db written at revision 1, version 1"),
        "{output}"
    );
    assert!(!output.contains("sswor"), "{output}");
    assert!(echo_on);
    let opened = home.kvctl(&["secret", "get", "svc/db"]).succeeds();
    assert_eq!(opened, "pä\tssword".as_bytes());
}

#[test]
fn secret_from_standard_input_must_not_be_a_terminal() {
    let home = Home::new();
    let (code, output, _) = home.terminal(&["secret", "put", "svc/db", "-"]).wait();
    assert_eq!(code, 2, "{output}");
    assert!(output.contains("without echo"), "{output}");
}

#[test]
fn interrupted_prompt_restores_the_terminal() {
    let home = Home::new();
    for (keys, expected) in [
        (&b"hunter2\x03"[..], "interrupted; nothing was done"),
        (b"hunter2\x1b[A", "control characters"),
        (b"\x04", "interrupted; nothing was done"),
    ] {
        let mut terminal = home.terminal(&["secret", "put", "svc/db"]);
        terminal.wait_for("(not shown): ");
        terminal.type_keys(keys);
        let (code, output, echo_on) = terminal.wait();
        assert_eq!(code, 1, "{output}");
        assert!(output.contains(expected), "{output}");
        assert!(!output.contains("hunter2"), "{output}");
        assert!(echo_on);
    }
    assert!(home.cluster.shared.state().entries.is_empty());
}

#[test]
fn destroy_explains_its_effect_and_asks_for_confirmation() {
    let home = Home::new();
    home.kvctl_with(&["secret", "put", "svc/db", "-"], b"hunter2")
        .succeeds();
    for (answer, code, outcome) in [
        (&b"\n"[..], 1, "nothing was destroyed"),
        (b"yess\n", 1, "nothing was destroyed"),
        (b"y\n", 0, "1 version of svc/db destroyed"),
    ] {
        let mut terminal = home.terminal(&["secret", "destroy", "svc/db"]);
        terminal.wait_for("[y/N] ");
        terminal.type_keys(answer);
        let (ended, output, _) = terminal.wait();
        assert_eq!(ended, code, "{output}");
        for expected in [
            "all versions of svc/db and the key",
            "deleted on every node",
            "Backups made earlier",
            outcome,
        ] {
            assert!(output.contains(expected), "{expected:?} is not in {output}");
        }
    }
}

#[test]
fn prompt_asks_for_a_reason_if_the_policy_requires_one() {
    let home = Home::new();
    home.kvctl_with(&["secret", "put", "svc/db", "-"], b"hunter2")
        .succeeds();
    home.cluster.shared.state().wants_reason = true;
    home.kvctl(&["secret", "get", "svc/db"])
        .fails(1, &["the policy wants a reason", "--reason TEXT"]);
    let mut terminal = home.terminal(&["secret", "get", "svc/db"]);
    terminal.wait_for("Reason for opening svc/db: ");
    terminal.type_keys(b" a look \n");
    let (code, output, _) = terminal.wait();
    assert_eq!(code, 0, "{output}");
    assert!(output.contains("hunter2\r\n"), "{output}");
    let given = home.kvctl(&["secret", "get", "svc/db", "--reason", "another"]);
    assert_eq!(given.succeeds(), b"hunter2");
    let state = home.cluster.shared.state();
    let reasons: Vec<_> = state.reveals.iter().map(|one| one.2.as_str()).collect();
    assert_eq!(reasons, ["a look", "another"]);
}

#[test]
fn binary_secret_is_printed_to_a_terminal_only_with_binary() {
    let home = Home::new();
    home.kvctl_with(&["secret", "put", "svc/db", "-"], b"\x1b[31mhunter2")
        .succeeds();
    let (code, output, _) = home.terminal(&["secret", "get", "svc/db"]).wait();
    assert_eq!(code, 1, "{output}");
    assert!(
        output.contains("--binary") && !output.contains("hunter2"),
        "{output}"
    );
    let (code, output, _) = home
        .terminal(&["secret", "get", "svc/db", "--binary"])
        .wait();
    assert_eq!(code, 0, "{output}");
    assert!(output.contains("\x1b[31mhunter2"), "{output}");
}
