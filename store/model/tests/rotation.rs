//! Rotations among crashes, failing programs, cancellations, and readers that come and go.
//!
//! The law: no reader that counts holds only a login that has ended, except after an urgent rotation.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use holdfast_model::{
    reader::{Presence, Progress, Reader},
    rotation::{
        Phase, Rotation,
        steps::{self, Answer, Call, Effect, Event, Mode, Request, Seen, Step},
    },
};
use proptest::{collection::vec, prelude::*};

/// A user and a password.
type Login = (String, u32);

#[derive(Clone, Copy, Debug)]
enum Action {
    /// A caller starts again, whatever it was doing.
    Start(usize, Mode),
    /// It takes its next step. The node crashes after storing this many records.
    Proceed(usize, usize),
    /// Its program fails, before or after it has done its work.
    Fail(usize, bool),
    /// A request from before arrives again.
    Repeat(usize),
    Load(usize),
    GoBack(usize),
    Silence(usize),
    Leave(usize),
    /// The cluster loses history, but nothing that concerns the login.
    Doubt,
    Wait(u64),
}

#[derive(Default)]
struct World {
    has_two_users: bool,
    now_ms: u64,
    /// What the database accepts.
    logins: BTreeSet<Login>,
    rotation: Rotation,
    /// Each login that the store has had.
    stored: Vec<Login>,
    spare: Option<u32>,
    passwords: u32,
    leases: BTreeSet<u64>,
    last_lease: u64,
    callers: [Option<Caller>; 2],
    sent: Vec<Request>,
    services: [Option<Service>; 3],
    was_urgent: bool,
    is_in_doubt: bool,
    /// Whether the end of the last replaced login may have begun.
    is_ending: bool,
    written_at_ms: u64,
}

#[derive(Clone)]
struct Caller {
    request: Request,
    stage: Stage,
}

#[derive(Clone)]
enum Stage {
    Asking,
    Claiming,
    Running(u64, Call, u32),
    Reporting(u64),
}

#[derive(Clone, Copy)]
struct Service {
    /// A position in `World::stored`.
    loaded: usize,
    is_silent: bool,
    since_ms: u64,
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn no_reader_is_left_with_a_login_that_has_ended(has_two_users: bool, actions in vec(action(), 1..120)) {
        let mut world = World::new(has_two_users);
        for action in actions {
            world.perform(action);
            world.check();
        }
        world.finish();
        prop_assert_eq!(Vec::from_iter(&world.logins), [world.stored.last().unwrap()]);
        prop_assert_eq!(world.spare, None);
    }
}

#[test]
fn a_command_that_goes_on_starts_no_other_rotation_unless_it_is_urgent() {
    for (mode, rotations) in [(Mode::Ordinary, 1), (Mode::Now, 2)] {
        let mut world = World::new(true);
        world.perform(Action::Start(0, Mode::Ordinary));
        for _ in 0..3 {
            world.perform(Action::Proceed(0, usize::MAX));
        }
        world.run_to_end(mode);
        assert_eq!(world.passwords, rotations, "{mode:?}");
    }
}

#[test]
fn an_ordinary_command_replaces_a_leaked_password_after_an_urgent_one_was_interrupted() {
    for steps in 2..12 {
        let mut world = World::new(true);
        for (mode, steps) in [(Mode::Ordinary, 3), (Mode::Now, steps)] {
            world.perform(Action::Start(0, mode));
            for _ in 0..steps {
                world.perform(Action::Proceed(0, usize::MAX));
            }
        }
        world.run_to_end(Mode::Ordinary);
        assert!(world.logins.iter().all(|login| login.1 > 1), "{steps}");
    }
}

#[test]
fn a_rotation_is_due_after_its_interval_and_after_a_loss_of_history() {
    let rotation = Rotation {
        number: 4,
        every_ms: Some(100),
        rotated_at_ms: Some(1_000),
        ..Rotation::default()
    };
    let request = Request {
        every_ms: Some(100),
        ..Request::default()
    };
    for (now_ms, is_in_doubt, answer) in [
        (1_099, false, Answer::NotDue(1)),
        (1_100, false, Answer::Follow(5)),
        (1_001, true, Answer::Follow(5)),
    ] {
        let seen = Seen {
            now_ms,
            is_in_doubt,
            written_at_ms: Some(1_000),
            user: None,
            has_runner: false,
            readers: &[],
        };
        assert_eq!(
            steps::next(&rotation, &request, &seen),
            Ok(Step::Answer(answer))
        );
    }
}

fn action() -> impl Strategy<Value = Action> {
    let (caller, service) = (|| 0..2_usize, || 0..3_usize);
    let mode =
        prop_oneof![20 => Just(Mode::Ordinary), 8 => Just(Mode::Cancel), 1 => Just(Mode::Now)];
    let stores = prop_oneof![6 => Just(usize::MAX), 1 => 1..3_usize];
    prop_oneof![
        4 => (caller(), mode).prop_map(|(caller, mode)| Action::Start(caller, mode)),
        30 => (caller(), stores).prop_map(|(caller, stores)| Action::Proceed(caller, stores)),
        2 => (caller(), any::<bool>()).prop_map(|(caller, has_worked)| Action::Fail(caller, has_worked)),
        2 => any::<usize>().prop_map(Action::Repeat),
        12 => service().prop_map(Action::Load),
        2 => service().prop_map(Action::GoBack),
        1 => service().prop_map(Action::Silence),
        1 => service().prop_map(Action::Leave),
        1 => Just(Action::Doubt),
        8 => (1..2 * OVERLAP_MS).prop_map(Action::Wait),
    ]
}

impl World {
    fn new(has_two_users: bool) -> Self {
        let first = ("a".to_owned(), 0);
        let mut world = Self {
            has_two_users,
            logins: [first.clone()].into(),
            stored: vec![first],
            ..Self::default()
        };
        world.perform(Action::Load(0));
        world.perform(Action::Load(1));
        world
    }

    fn perform(&mut self, action: Action) {
        let (newest, now_ms) = (self.stored.len() - 1, self.now_ms);
        match action {
            Action::Start(caller, mode) => self.start(caller, mode),
            Action::Proceed(caller, stores) => self.proceed(caller, stores),
            Action::Fail(caller, has_worked) => {
                if let Some(Stage::Running(_, call, password)) =
                    self.callers[caller].clone().map(|it| it.stage)
                {
                    if has_worked {
                        self.run_program(&call, password);
                    }
                    self.kill(caller);
                }
            }
            Action::Repeat(number) if !self.sent.is_empty() => {
                let request = self.sent[number % self.sent.len()].clone();
                self.answer(request, usize::MAX);
            }
            Action::Repeat(_) => {}
            Action::Load(service) => {
                let unchanged = self.services[service].filter(|it| it.loaded == newest);
                self.services[service] = Some(Service {
                    loaded: newest,
                    is_silent: false,
                    since_ms: unchanged.map_or(now_ms, |it| it.since_ms),
                });
            }
            // A service stays only on a login that works, and nothing can protect one that goes back while that is being ended.
            Action::GoBack(service)
                if newest > 0
                    && !self.is_ending
                    && self.logins.contains(&self.stored[newest - 1]) =>
            {
                if let Some(service) = &mut self.services[service] {
                    (service.loaded, service.since_ms) = (newest - 1, now_ms);
                }
            }
            Action::GoBack(_) => {}
            Action::Silence(service) => self.services[service]
                .iter_mut()
                .for_each(|it| it.is_silent = true),
            Action::Leave(service) => self.services[service] = None,
            Action::Doubt => {
                self.kill(0);
                self.kill(1);
                self.sent.clear();
                self.is_in_doubt = true;
            }
            Action::Wait(ms) => self.now_ms += ms,
        }
    }

    fn check(&self) {
        assert!(
            self.logins.contains(self.stored.last().unwrap()),
            "the stored login has ended"
        );
        for service in self.services.iter().flatten().filter(|_| !self.was_urgent) {
            let login = &self.stored[service.loaded];
            assert!(self.logins.contains(login), "a reader has {login:?}");
        }
    }

    fn start(&mut self, caller: usize, mode: Mode) {
        self.kill(caller);
        self.was_urgent |= mode == Mode::Now;
        let users = if self.has_two_users {
            &["a", "b"][..]
        } else {
            &[]
        };
        let request = Request {
            user_key: Some("user".to_owned()),
            users: users.iter().map(|&user| user.to_owned()).collect(),
            overlap_ms: OVERLAP_MS,
            mode,
            ..Request::default()
        };
        self.callers[caller] = Some(Caller {
            request,
            stage: Stage::Asking,
        });
    }

    /// Its guard stops its program before its lease ends.
    fn kill(&mut self, caller: usize) {
        if let Some(Stage::Running(lease, ..) | Stage::Reporting(lease)) =
            self.callers[caller].take().map(|it| it.stage)
        {
            self.leases.remove(&lease);
        }
    }

    fn proceed(&mut self, number: usize, stores: usize) {
        let Some(mut caller) = self.callers[number].clone() else {
            return;
        };
        let event = match caller.stage.clone() {
            Stage::Asking => None,
            Stage::Claiming => {
                self.last_lease += 1;
                self.leases.insert(self.last_lease);
                Some(Event::Claim(self.last_lease))
            }
            Stage::Running(lease, call, password) => {
                self.run_program(&call, password);
                caller.stage = Stage::Reporting(lease);
                self.callers[number] = Some(caller);
                return;
            }
            Stage::Reporting(lease) => Some(Event::Succeeded(lease)),
        };
        let request = Request {
            event,
            ..caller.request.clone()
        };
        self.sent.push(request.clone());
        let answer = self.answer(request, stores);
        caller.stage = match (&answer, event) {
            (Some(Answer::Run(call)), Some(Event::Claim(lease))) => {
                let password = if call.revokes {
                    self.stored.last().unwrap().1
                } else {
                    self.spare.unwrap()
                };
                Stage::Running(lease, call.clone(), password)
            }
            (_, Some(Event::Claim(lease) | Event::Succeeded(lease))) => {
                self.leases.remove(&lease);
                Stage::Asking
            }
            (Some(Answer::Claimable), None) => Stage::Claiming,
            _ => Stage::Asking,
        };
        if let Some(Answer::Follow(follows)) = answer {
            caller.request.follows = Some(follows);
        }
        let has_ended = matches!(answer, None | Some(Answer::Rotated | Answer::Cancelled));
        self.callers[number] = (!has_ended).then_some(caller);
    }

    /// As a node. `None`: it has crashed, or has refused the request.
    fn answer(&mut self, request: Request, stores: usize) -> Option<Answer> {
        for _ in 0..stores.min(MAX_STORES) {
            let readers = self.readers();
            let runner = self.rotation.run.as_ref().and_then(|run| run.runner);
            let seen = Seen {
                now_ms: self.now_ms,
                is_in_doubt: self.is_in_doubt,
                written_at_ms: Some(self.written_at_ms),
                user: Some(&self.stored.last().unwrap().0),
                has_runner: runner.is_some_and(|lease| self.leases.contains(&lease)),
                readers: &readers,
            };
            match steps::next(&self.rotation, &request, &seen).ok()? {
                Step::Answer(answer) => return Some(answer),
                Step::Store(rotation, effect) => self.store(rotation, effect),
            }
        }
        assert!(stores < MAX_STORES, "the node stores records without end");
        None
    }

    /// Checks the overlap when a caller gets the permission to end a login that the store has had.
    fn note(&mut self, next: &Rotation) {
        let runner = |rotation: &Rotation| rotation.run.as_ref()?.runner;
        let new_runner = runner(next).filter(|_| runner(next) != runner(&self.rotation));
        let is_live = new_runner.is_some_and(|lease| self.leases.contains(&lease));
        if is_live && next.run.as_ref().unwrap().phase == Phase::Waiting {
            let loads = self.services.iter().flatten().map(|it| it.since_ms);
            let settled_at_ms = loads.fold(self.written_at_ms, u64::max);
            assert!(
                self.was_urgent || self.now_ms >= settled_at_ms + OVERLAP_MS,
                "the overlap was cut short"
            );
            self.is_ending = true;
        }
    }

    fn store(&mut self, rotation: Rotation, effect: Option<Effect>) {
        self.note(&rotation);
        match effect {
            Some(Effect::Generate) => {
                self.passwords += 1;
                let replaced = self.spare.replace(self.passwords);
                assert!(
                    replaced.is_none() || self.is_in_doubt,
                    "a password was lost"
                );
                // From now on, a call may end what a lost rotation has left.
                self.is_ending = true;
            }
            Some(Effect::Exchange) => {
                let next = self.spare.replace(self.stored.last().unwrap().1).unwrap();
                self.stored
                    .push((rotation.run.as_ref().unwrap().user.clone(), next));
                (self.is_ending, self.written_at_ms) = (false, self.now_ms);
            }
            Some(Effect::Destroy) => self.spare = None,
            None => {}
        }
        self.is_in_doubt = false;
        self.rotation = Rotation::from_json(&rotation.to_json()).unwrap();
    }

    /// With two users, each has one password.
    fn run_program(&mut self, call: &Call, password: u32) {
        let own = (call.user.clone(), password);
        let ended_user = if call.revokes {
            &call.old_user
        } else {
            &call.user
        };
        if call.revokes || self.has_two_users {
            self.logins
                .retain(|login| login.0 != *ended_user || *login == own);
        }
        if !call.revokes {
            self.logins.insert(own);
        }
    }

    fn readers(&self) -> Vec<Reader> {
        let reader = |service: &Service| Reader {
            name: None,
            progress: if service.loaded + 1 == self.stored.len() {
                Progress::Loaded
            } else {
                Progress::Pending
            },
            presence: if service.is_silent {
                Presence::Silent
            } else {
                Presence::Reporting
            },
            since_ms: service.since_ms,
        };
        self.services.iter().flatten().map(reader).collect()
    }

    /// When the faults end, the ordinary command completes what has begun.
    fn finish(&mut self) {
        self.kill(1);
        self.run_to_end(Mode::Ordinary);
        assert_eq!(self.rotation.run, None);
    }

    fn run_to_end(&mut self, mode: Mode) {
        self.start(0, mode);
        for _ in 0..40 {
            let loads = (0..self.services.len()).map(Action::Load);
            for action in loads.chain([Action::Wait(OVERLAP_MS), Action::Proceed(0, usize::MAX)]) {
                self.perform(action);
                self.check();
            }
        }
        assert!(self.callers[0].is_none(), "the command does not end");
    }
}

const OVERLAP_MS: u64 = 10;
const MAX_STORES: usize = 10;
