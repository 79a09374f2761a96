use holdfast_proto::{Key, Timestamp, v1};

use super::*;

/// The keys and the record of the machine `pc`. Each write takes one revision and one millisecond.
#[derive(Clone, Default)]
struct Store {
    keys: Vec<(Key, u64, &'static str, &'static str)>,
    record: MachineRecord,
    facts: Facts,
}

impl Store {
    fn tick(&mut self) -> u64 {
        self.facts.now.revision += 1;
        self.facts.now.at_ms += 1;
        self.facts.now.revision
    }

    fn put(&mut self, id: &str, author: &'static str, note: &'static str) {
        let key = Key::new(format!("escrow/pc/disk/{id}")).unwrap();
        self.delete(id);
        let revision = self.tick();
        self.keys.push((key, revision, author, note));
    }

    fn delete(&mut self, id: &str) {
        let key = format!("escrow/pc/disk/{id}");
        self.keys.retain(|one| one.0.to_string() != key);
    }

    fn machine(&self) -> Machine {
        let keys = self
            .keys
            .iter()
            .map(|(key, revision, author, note)| Listed {
                key,
                is_secret: marked(key.as_bytes()).is_none(),
                revision: *revision,
                at: Timestamp::from_millis(*revision),
                author,
                note,
            });
        let keys = Vec::from_iter(keys);
        Machine::new("pc", &keys, self.record.clone(), self.facts.clone())
    }

    fn check_in(&mut self, request: &v1::EscrowCheckInRequest) -> CheckedIn {
        check_request(request).unwrap();
        let checked = self.machine().check_in(request).unwrap();
        if let Some(record) = &checked.record {
            self.record = record.clone();
            self.tick();
        }
        if checked.marker.is_some() {
            self.put(&format!("{}{ACTIVE}", request.id), "client/pc", "");
        }
        checked
    }

    fn replace(&mut self, previous: &str, id: &str) {
        self.put(id, "client/pc", NOTE);
        self.check_in(&uses(previous, id));
    }

    /// The states, newest first, and the problems.
    fn describe(&self) -> String {
        let machine = self.machine();
        let states = machine.deposits().into_iter();
        let states = states.map(|one| format!("{} {}", one.id, one.state.as_str()));
        let problems = machine.problems(Timestamp::default()).into_iter();
        let problems = problems.map(|one| one.kind.as_str().to_owned());
        Vec::from_iter(states.chain(problems)).join(", ")
    }
}

fn uses(previous: &str, id: &str) -> v1::EscrowCheckInRequest {
    v1::EscrowCheckInRequest {
        name: "disk".to_owned(),
        id: id.to_owned(),
        previous_id: previous.to_owned(),
        check: v1::EscrowCheck::Present.into(),
        host: "pc".to_owned(),
        ..Default::default()
    }
}

fn with_two_keys() -> Store {
    let mut store = Store::default();
    store.replace("", "A");
    store.replace("A", "B");
    assert_eq!(store.describe(), "B active, A replaced");
    store
}

#[test]
fn a_check_in_without_news_writes_nothing() {
    let mut store = with_two_keys();
    store.tick();
    assert!(store.check_in(&uses("A", "B")).record.is_none());
    let fresh = v1::EscrowCheckInRequest {
        fresh: true,
        ..uses("A", "B")
    };
    let now = Timestamp::from_millis(store.facts.now.at_ms);
    store.check_in(&fresh);
    assert_eq!(store.machine().deposits()[0].confirmed, Some(now));
}

#[test]
fn no_deletion_or_overwrite_revives_an_older_key() {
    let mut store = with_two_keys();
    store.put("B", "client/admin", "");
    assert_eq!(store.describe(), "B unconfirmed, A replaced, lost");
    store.delete("B");
    store.delete("B.active");
    assert_eq!(store.describe(), "A replaced, lost");
    assert_ne!(store.check_in(&uses("A", "B")).response.replace, "");
}

#[test]
fn markers_decide_for_machines_that_do_not_check_in() {
    let mut store = with_two_keys();
    store.record = MachineRecord::default();
    assert_eq!(store.describe(), "B active, A replaced");
    assert!(!store.machine().deposits()[0].is_checked);
    store.facts.lost.revision = store.tick();
    assert_eq!(store.describe(), "B doubtful, A replaced, unheard");
    let reported = (store.facts.now, String::new());
    store.facts.reports.insert("disk".to_owned(), reported);
    assert_eq!(store.describe(), "B active, A replaced");
    store.delete("B");
    assert_eq!(store.describe(), "A replaced, lost");
    store.put("by-script", "client/pc", "");
    assert_eq!(store.describe(), "by-script active, A replaced");
}

#[test]
fn copies_are_told_apart_by_host_hardware_or_their_keys() {
    let other_host = v1::EscrowCheckInRequest {
        host: "other".to_owned(),
        ..uses("A", "B")
    };
    let other_hardware = v1::EscrowCheckInRequest {
        hardware: "other".to_owned(),
        ..uses("A", "B")
    };
    for copy in [other_host, other_hardware, uses("", "A")] {
        let mut store = with_two_keys();
        store.check_in(&copy);
        assert!(store.describe().ends_with("cloned, cloned"), "{copy:?}");
        store.check_in(&uses("A", "B"));
        store.put("B.accepted", "client/pc", "");
        assert!(store.describe().ends_with("cloned"));
        store.put("B.accepted", "client/admin", "");
        assert_eq!(store.describe(), "B active, A replaced");
        store.check_in(&uses("A", "B"));
        store.check_in(&copy);
        assert!(store.describe().ends_with("cloned"), "{copy:?}");
    }
}

#[test]
fn a_renamed_machine_and_one_with_an_old_state_folder_are_no_copies() {
    let mut store = with_two_keys();
    let gone = v1::EscrowCheckInRequest {
        check: v1::EscrowCheck::Gone.into(),
        ..uses("", "A")
    };
    assert_ne!(store.check_in(&gone).response.replace, "");
    store.replace("", "C");
    store.check_in(&v1::EscrowCheckInRequest {
        host: "sales".to_owned(),
        previous_host: "pc".to_owned(),
        ..uses("", "C")
    });
    assert_eq!(store.describe(), "C active, B replaced, A replaced");
    let found = Machine::find(store.machine().deposits().into_iter(), "SALES");
    assert_eq!(found.len(), 3);
}

#[test]
fn a_new_key_replaces_the_copy_whose_key_was_gone() {
    let mut store = with_two_keys();
    store.check_in(&uses("", "A"));
    store.check_in(&v1::EscrowCheckInRequest {
        check: v1::EscrowCheck::Gone.into(),
        ..uses("", "A")
    });
    store.replace("", "C");
    let expected = "C active, B doubtful, A replaced, cloned, cloned";
    assert_eq!(store.describe(), expected);
}

#[test]
fn the_newer_key_of_a_forgotten_copy_is_no_replacement() {
    let mut store = with_two_keys();
    store.check_in(&uses("", "A"));
    store.put("A.accepted", "client/admin", "");
    assert_eq!(store.describe(), "B unconfirmed, A active");
    assert_eq!(store.check_in(&uses("", "A")).response.replace, "");
}

#[test]
fn a_refused_installation_is_a_doubt_until_the_machine_is_heard() {
    let mut store = with_two_keys();
    store.tick();
    store.facts.asked_ms = store.facts.now.at_ms;
    assert_eq!(store.describe(), "B doubtful, A replaced, refused");
    store.check_in(&uses("A", "B"));
    assert_eq!(store.describe(), "B active, A replaced");
}

#[test]
fn a_successor_ends_the_doubt_only_with_a_key_of_its_own() {
    let mut store = with_two_keys();
    store.tick();
    store.facts.revoked_ms = store.facts.now.at_ms;
    let successor = |id| v1::EscrowCheckInRequest {
        hardware: "new".to_owned(),
        ..uses("", id)
    };
    store.check_in(&successor(""));
    assert_eq!(store.describe(), "B doubtful, A replaced, unheard");
    store.put("C", "client/pc", NOTE);
    store.check_in(&successor("C"));
    assert_eq!(store.describe(), "C active, B replaced, A replaced");
}

#[test]
fn a_replacement_is_a_doubt_at_once_and_an_alarm_only_if_it_lasts() {
    let mut store = with_two_keys();
    store.put("C", "client/pc", NOTE);
    assert_eq!(
        store.describe(),
        "C unconfirmed, B doubtful, A replaced, replacing"
    );
    assert!(store.machine().alarms().is_empty());
    store.facts.now.at_ms += 7 * 60_000;
    assert_eq!(store.machine().alarms(), [ProblemKind::Replacing].into());
}

#[test]
fn a_month_of_silence_is_a_doubt_without_an_alarm() {
    let mut store = with_two_keys();
    store.facts.now.at_ms += 31 * 24 * 3_600_000;
    assert_eq!(store.describe(), "B doubtful, A replaced, silent");
    assert!(store.machine().alarms().is_empty());
}

#[test]
fn a_waiting_key_is_dropped_when_it_is_revealed_or_exposed() {
    let mut store = with_two_keys();
    let waits = |masked: &'static [u8]| v1::EscrowCheckInRequest {
        next: Some(v1::EscrowNext {
            id: "C".to_owned(),
            masked: masked.into(),
        }),
        ..uses("A", "B")
    };
    store.check_in(&waits(b"masked"));
    store.put("C", "client/pc", NOTE);
    assert_eq!(store.describe(), "C unconfirmed, B active, A replaced");
    let response = store.check_in(&waits(b"")).response;
    assert!(response.next == waits(b"masked").next && !response.next_is_backed_up);
    store.facts.backup = store.facts.now;
    assert!(store.check_in(&waits(b"")).response.next_is_backed_up);

    let mut revealed = store.clone();
    revealed.put("C.revealed", "client/desk", "");
    store.facts.exposed = store.facts.now.revision;
    for mut store in [revealed, store] {
        assert_eq!(store.check_in(&waits(b"")).response.next, None);
    }
}

#[test]
fn a_record_has_a_limited_size() {
    let mut store = with_two_keys();
    let named = |name: String| v1::EscrowCheckInRequest {
        name,
        ..uses("", "A")
    };
    for number in 0..100 {
        store.check_in(&v1::EscrowCheckInRequest {
            host: format!("host-{number}"),
            problem: "x".repeat(10_000),
            ..named(format!("name-{}", number % 15))
        });
    }
    assert!(store.record.to_value().as_str().unwrap().len() < 100_000);
    assert!(store.machine().check_in(&named("17th".to_owned())).is_err());
    for name in ["", "a/b", "a\nb", &"x".repeat(254)] {
        assert!(check_request(&named(name.to_owned())).is_err());
    }
}
