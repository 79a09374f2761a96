use holdfast_core::{
    Body, COMMANDS_VERSION, Command, Context, Put, PutOperation,
    access::{GrantChange, Role},
    apply,
};
use holdfast_model::report::ItemKind;
use holdfast_proto::Value;

use super::*;

const KEY: &str = "shop/db/password";
const HOUR_MS: u64 = 60 * 60 * 1_000;

struct Store {
    state: State,
    now: Timestamp,
    /// The revision of the key.
    written: u64,
}

impl Store {
    fn new() -> Self {
        let mut this = Self {
            state: State::new(),
            now: Timestamp::from_millis(1_800_000_000_000),
            written: 0,
        };
        this.run(Body::ClusterVersion {
            version: COMMANDS_VERSION,
            members: Vec::new(),
        });
        for value in ["old", "new"] {
            let put = PutOperation::new(Key::new(KEY).unwrap(), Value::from(value));
            this.run(Body::Put(Put {
                put,
                expected: None,
            }));
        }
        this.written = this.state.revision();
        this
    }

    fn run(&mut self, body: Body) {
        let context = Context {
            index: 1,
            term: 1,
            at: self.now,
        };
        apply(&mut self.state, context, Command::internal("node/n1", body));
    }

    /// Advances the clock in steps that count as no jump.
    fn pass(&mut self, minutes: u64) {
        for _ in 0..minutes {
            self.now = Timestamp::from_millis(self.now.as_millis() + 60_000);
            self.run(Body::FleetForget(Vec::new()));
        }
    }

    fn report(&mut self, identity: &str, report: v1::FleetReport) {
        let identity = format!("client/{identity}").into();
        self.run(Body::FleetReports(vec![(
            identity,
            report.try_into().unwrap(),
        )]));
    }

    fn readers(&self) -> Vec<Reader> {
        let may_list = |prefix: &[u8]| prefix.starts_with(b"shop/");
        of(
            &self.state,
            &Key::new(KEY).unwrap(),
            self.written,
            self.now,
            may_list,
        )
    }

    fn names(&self) -> Vec<String> {
        let readers = self.readers().into_iter();
        readers.map(|it| it.name.unwrap_or_default()).collect()
    }
}

fn service(prefix: &'static str, revision: u64) -> v1::FleetReport {
    v1::FleetReport {
        prefix: prefix.into(),
        instance: "n1".to_owned(),
        state: v1::FleetState::Applied.into(),
        revision,
        run: 1,
        ..v1::FleetReport::default()
    }
}

fn set(name: &str, first: &'static str, items: &[(ItemKind<'_>, &str)]) -> v1::FleetReport {
    let items = items.iter().chain(&[(ItemKind::Rollouts, "")]);
    let items = items.map(|(kind, result)| v1::FleetItem {
        name: kind.name().to_owned(),
        result: (*result).to_owned(),
        ..v1::FleetItem::default()
    });
    v1::FleetReport {
        set: name.to_owned(),
        items: items.collect(),
        ..service(first, 1)
    }
}

#[test]
fn every_prefix_of_the_key_has_readers_and_only_listable_ones_are_named() {
    let mut store = Store::new();
    for (identity, prefix) in [("a", ""), ("b", "shop/"), ("c", KEY), ("d", "shop/web/")] {
        store.report(identity, service(prefix, 1));
    }
    let both = [(ItemKind::Prefix, "shop/db/"), (ItemKind::AllPrefixes, "")];
    store.report("e", set("web", "web/", &both));
    let named = [
        "",
        "n1 (client/b)",
        "n1 (client/c)",
        "n1 (client/e, set web)",
    ];
    assert_eq!(store.names(), named);
    assert!(store.readers().iter().all(Reader::is_awaited));
}

#[test]
fn a_set_that_names_only_its_first_prefix_counts_once_if_it_may_reveal_the_key() {
    let mut store = Store::new();
    let rules = vec!["allow reveal:shop/db/".parse().unwrap()];
    store.run(Body::RoleSet(Role::new("db", rules).unwrap()));
    store.run(Body::GrantChange(GrantChange {
        identity: "client/may".into(),
        add: vec!["db".into()],
        remove: Vec::new(),
    }));
    store.report("may", set("first", "shop/", &[]));
    store.report("may", set("old", "shop/web/", &[]));
    store.report(
        "may",
        set("new", "shop/web/", &[(ItemKind::AllPrefixes, "")]),
    );
    store.report("may", set("app", "holdfast/apps/app/", &[]));
    store.report("other", set("old", "shop/web/", &[]));
    assert_eq!(
        store.names(),
        ["n1 (client/may, set first)", "n1 (client/may, set old)"]
    );
}

#[test]
fn a_silent_reader_counts_for_a_week_and_a_revoked_one_is_only_named() {
    let mut store = Store::new();
    for identity in ["gone", "thief"] {
        store.run(Body::IdentityIssued {
            identity: format!("client/{identity}").into(),
            expires: Timestamp::from_millis(u64::MAX / 2),
        });
        store.report(identity, service("shop/", 1));
    }
    store.run(Body::IdentityRevoke("client/thief".into()));
    let week = limits::FLEET_READER_MS / 60_000;
    store.pass(week);
    let found = store.readers().into_iter();
    let found = Vec::from_iter(found.map(|it| (it.presence, it.is_awaited())));
    assert_eq!(
        found,
        [(Presence::Silent, true), (Presence::Revoked, false)]
    );
    store.pass(1);
    assert_eq!(store.readers(), []);
}

#[test]
fn a_jump_of_the_clock_drops_no_reader() {
    let mut store = Store::new();
    store.report("web", service("shop/", 1));
    store.now = Timestamp::from_millis(store.now.as_millis() + 200 * HOUR_MS);
    store.pass(1);
    assert!(store.readers()[0].is_awaited());
}

#[test]
fn a_reader_that_goes_back_and_loads_again_has_a_later_time() {
    let mut store = Store::new();
    let mut after = |revision| {
        store.pass(1);
        store.report("web", service("shop/", revision));
        let reader = store.readers().remove(0);
        (reader.progress, reader.since_ms)
    };
    let (loaded, repeated, back, again) = (after(2), after(2), after(1), after(2));
    assert_eq!((loaded.0, repeated), (Progress::Loaded, loaded));
    assert_eq!(back.0, Progress::Pending);
    assert_eq!(again, (Progress::Loaded, loaded.1 + 3 * 60_000));
}

#[test]
fn a_report_that_may_be_untrue_proves_nothing() {
    let mut store = Store::new();
    store.report("ahead", service("shop/", store.written + 1));
    let mut overridden = service("shop/", store.written);
    overridden.r#override = Some(v1::FleetOverride::default());
    store.report("overridden", overridden);
    for (run, revision) in [(1, 1), (2, 1), (1, store.written)] {
        let report = service("shop/", revision);
        store.report("shared", v1::FleetReport { run, ..report });
    }
    let awaited = |store: &Store| Vec::from_iter(store.readers().iter().map(Reader::is_awaited));
    assert_eq!(awaited(&store), [true, true, true]);
    store.pass(2);
    assert_eq!(awaited(&store), [true, true, false]);
}
