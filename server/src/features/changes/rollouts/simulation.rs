//! Rollouts with outages of the cluster before and during them, in simulated seconds.

use std::time::{Duration, Instant};

use holdfast_core::{Body, COMMANDS_VERSION, Command, Context, State, apply};
use holdfast_model::{
    rollout::{self, NewValue, Rollout, SILENT_MS},
    transaction::Transaction,
};
use holdfast_proto::{
    Key, KeyRange, Timestamp, Value, limits::FLEET_REPEAT_MS, log::v1 as log, v1,
};
use proptest::{collection::vec, prelude::*};

use super::{
    active_at,
    attendance::Attendance,
    decision::{self, Decision},
};

const PREFIX: &str = "shop/";
const INSTANCES: usize = 4;
const EPOCH_MS: u64 = 1_800_000_000_000;
/// What the steps 1, 50% and 100% select.
const ALL_STEPS: [usize; 3] = [1, 2, 4];

#[derive(Clone, Debug)]
struct Outage {
    seconds: u64,
    /// When each instance reaches the cluster again, in seconds after the end.
    delays: Vec<u64>,
    /// For how long the cluster works afterwards.
    calm: u64,
}

/// After a short outage, instances are as fast as the manual demands. After a long one, they may be slow.
fn outage() -> impl Strategy<Value = Outage> {
    let short = (1..90_u64, vec(0..8_u64, INSTANCES));
    let long = (91..400_u64, vec(0..50_u64, INSTANCES));
    (prop_oneof![short, long], 1..60_u64).prop_map(|((seconds, delays), calm)| Outage {
        seconds,
        delays,
        calm,
    })
}

#[derive(Clone, Copy, Default)]
struct Instance {
    unreachable_until: u64,
    reported_at: u64,
    reported_revision: u64,
}

struct World {
    state: State,
    attendance: Attendance,
    began: Instant,
    second: u64,
    instances: [Instance; INSTANCES],
    /// The number of instances in each step so far.
    steps: Vec<usize>,
    end: Option<Decision>,
}

impl World {
    /// A cluster that has worked for some minutes.
    fn new() -> Self {
        let mut world = Self {
            state: State::new(),
            attendance: Attendance::default(),
            began: Instant::now(),
            second: 0,
            instances: Default::default(),
            steps: Vec::new(),
            end: None,
        };
        world.run(Body::ClusterVersion {
            version: COMMANDS_VERSION,
            members: Vec::new(),
        });
        world.work(180);
        world
    }

    fn now(&self) -> Instant {
        self.began + Duration::from_secs(self.second)
    }

    fn now_ms(&self) -> u64 {
        EPOCH_MS + self.second * 1_000
    }

    fn apply(&mut self, command: Command) {
        let context = Context {
            index: 1,
            term: 1,
            at: Timestamp::from_millis(self.now_ms()),
        };
        let outcome = apply(&mut self.state, context, command);
        assert_eq!(outcome.reply.refusal(), None);
    }

    fn run(&mut self, body: Body) {
        self.apply(Command::internal("node/n1", body));
    }

    fn write(&mut self, transaction: Transaction) {
        let command = log::Command {
            author: "node/n1".to_owned(),
            body: Some(log::command::Body::Transact(transaction.into_wire())),
            ..log::Command::default()
        };
        self.apply(command.try_into().unwrap());
    }

    fn start(&mut self, wait: u64) {
        let steps = ["1", "50%", "100%"].map(|step| step.parse().unwrap());
        let wait = Duration::from_secs(wait);
        let mut rollout = Rollout::new(PREFIX.to_owned(), steps.to_vec(), wait, String::new());
        let value = NewValue {
            key: Key::new("shop/limit").unwrap(),
            value: Value::Integer(2),
            replaces: 0,
        };
        self.write(rollout.start(Transaction::new(), vec![value], 0).unwrap());
    }

    fn fail(&mut self, outage: &Outage) {
        self.second += outage.seconds;
        for (instance, delay) in self.instances.iter_mut().zip(&outage.delays) {
            instance.unreachable_until = instance.unreachable_until.max(self.second + delay);
        }
        self.work(outage.calm);
    }

    fn work(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.second += 1;
            self.attendance.confirm(self.now());
            self.lead();
            self.run(Body::FleetForget(Vec::new()));
            (0..INSTANCES).for_each(|number| self.report_if_due(number));
        }
    }

    fn report_if_due(&mut self, number: usize) {
        let revision = self.state.last_change(&KeyRange::prefix(PREFIX));
        let instance = &mut self.instances[number];
        let is_due = instance.reported_revision != revision
            || (self.second - instance.reported_at) * 1_000 >= FLEET_REPEAT_MS;
        if !is_due || self.second < instance.unreachable_until {
            return;
        }
        (instance.reported_at, instance.reported_revision) = (self.second, revision);
        let report = v1::FleetReport {
            prefix: PREFIX.into(),
            instance: format!("web{number}"),
            state: v1::FleetState::Applied.into(),
            revision,
            sequence: self.second,
            items: vec![v1::FleetItem {
                name: Rollout::ITEM.to_owned(),
                ..v1::FleetItem::default()
            }],
            ..v1::FleetReport::default()
        };
        let reports = vec![("client/web".into(), report.try_into().unwrap())];
        self.run(Body::FleetReports(reports));
    }

    fn lead(&mut self) {
        let key = rollout::record_key(PREFIX).unwrap();
        let Some(mut rollout) = active_at(&self.state, &key).filter(|_| self.end.is_none()) else {
            return;
        };
        let read_at = self.state.get(key.as_bytes()).unwrap().meta.revision;
        let (now_ms, attended_ms) = (self.now_ms(), self.attendance.length_ms(self.now()));
        let change = match decision::decide(&self.state, &rollout, now_ms, attended_ms) {
            Decision::Wait => return,
            Decision::Begin(step, instances) => {
                self.steps.push(instances.len());
                rollout.begin_step(read_at, step, instances, now_ms)
            }
            Decision::Working => {
                rollout.working_since_ms = now_ms;
                rollout.change(read_at)
            }
            Decision::AskForReports => rollout.ask_for_reports(read_at, now_ms),
            end => {
                self.end = Some(end);
                return;
            }
        };
        self.write(change.unwrap());
    }

    fn finish(&mut self) {
        for _ in 0..1_000 {
            if self.end.is_none() {
                self.work(1);
            }
        }
    }
}

proptest! {
    #[test]
    fn no_outage_reverts_a_healthy_rollout_or_skips_a_step(
        before in proptest::option::of(outage()),
        during in vec(outage(), 0..3),
        wait in 1..30_u64,
    ) {
        let mut world = World::new();
        before.iter().for_each(|outage| world.fail(outage));
        world.start(wait);
        during.iter().for_each(|outage| world.fail(outage));
        world.finish();
        prop_assert_eq!((world.end, &world.steps[..]), (Some(Decision::Finish), &ALL_STEPS[..]));
    }

    #[test]
    fn a_selected_instance_that_ends_reverts_the_rollout_despite_outages(during in vec(outage(), 0..3), wait in 1..30_u64) {
        let mut world = World::new();
        world.start(wait);
        world.work(2);
        prop_assert_eq!(&world.steps, &[1]);
        world.instances[0].unreachable_until = u64::MAX;
        during.iter().for_each(|outage| world.fail(outage));
        world.finish();
        prop_assert!(matches!(world.end, Some(Decision::Revert(_))), "{:?}", world.end);
        prop_assert_eq!(world.steps, [1]);
    }
}

#[test]
fn an_instance_that_ended_while_the_cluster_worked_delays_no_rollout() {
    let mut world = World::new();
    world.instances[0].unreachable_until = u64::MAX;
    world.work(SILENT_MS / 1_000 + 1);
    world.start(600);
    world.work(2);
    assert_eq!(world.steps, [1]);
}
