//! Feeds one planner with events, hands its effects to the executors, and publishes what it reports.

use std::{path::Path, sync::Arc, time::Duration};

use holdfast_plan::{Effect, Event, Planner, Time, service, set};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::{
    Context, ReconcileError, Supervisor,
    executor::{self, Executor, Order},
    observer::Observer,
    repeated_probe::RepeatedProbe,
    rules,
    status::{self, Details},
};
use crate::{monitor::Statuses, settings::ServiceSettings, values::Extent};

pub(super) struct Driver {
    planner: Planner,
    state: Arc<Path>,
    statuses: Statuses,
    mailbox: Mailbox,
    messages: mpsc::UnboundedReceiver<Message>,
    sets: Vec<SetPort>,
    services: Vec<(
        mpsc::UnboundedSender<ServiceOrder>,
        watch::Sender<service::Report>,
    )>,
    executors: JoinSet<()>,
    observations: JoinSet<()>,
    is_ending: bool,
    has_ended: watch::Sender<bool>,
}

/// Where executors send their events.
#[derive(Clone)]
pub(super) struct Mailbox {
    sender: mpsc::UnboundedSender<Message>,
    /// The origin of the planner's time.
    origin: Instant,
}

/// The same for the executor of one set.
#[derive(Clone)]
pub(super) struct SetMailbox {
    mailbox: Mailbox,
    index: usize,
}

enum Message {
    Close,
    Event(Event),
    /// Details count from the same moment as the event that comes with them.
    Set(usize, Box<Details>, Option<set::Event>),
    /// The repeated probe of a set has another result.
    Probed(usize),
}

struct SetPort {
    context: Context,
    /// `None` until its executor runs.
    orders: Option<mpsc::UnboundedSender<Order>>,
    observer: Arc<Observer>,
    /// Of the latest task.
    abort: CancellationToken,
    details: Details,
    /// `None` when the details have changed since.
    published: Option<set::Report>,
    probe: Option<RepeatedProbe>,
}

/// Connects the executor of a service with its planner.
pub(crate) struct ServiceLink {
    mailbox: Mailbox,
    index: usize,
    pub(crate) orders: tokio::sync::Mutex<mpsc::UnboundedReceiver<ServiceOrder>>,
    pub(crate) report: watch::Receiver<service::Report>,
}

/// An effect for a service.
pub(crate) struct ServiceOrder {
    pub(crate) effect: service::Effect,
    /// For a takeover: the keys from which the sets were built that must be current.
    pub(crate) extents: Vec<Extent>,
}

impl Driver {
    pub(super) fn new(
        supervisor: &Supervisor,
        sets: Vec<Context>,
        services: &[&ServiceSettings],
    ) -> (Self, Vec<ServiceLink>) {
        let settings = Vec::from_iter(sets.iter().map(|set| Arc::clone(&set.settings)));
        let node = supervisor.place.node_name().unwrap_or_default();
        let of_sets = settings
            .iter()
            .map(|set| rules::of_set(set, &settings, services));
        let of_sets: Vec<_> = of_sets.collect();
        let of_services = services.iter().enumerate();
        let of_services =
            of_services.map(|(index, it)| rules::of_service(it, index, node, &settings));
        let ports = sets
            .into_iter()
            .zip(&of_sets)
            .map(|(context, rules)| SetPort {
                observer: Arc::new(Observer::new(context.clone(), rules.unit.is_some())),
                context,
                orders: None,
                abort: CancellationToken::new(),
                details: Details::default(),
                published: None,
                probe: None,
            });
        let (sender, messages) = mpsc::unbounded_channel();
        let mut this = Self {
            sets: ports.collect(),
            planner: Planner::new(of_sets, of_services.collect()),
            state: Arc::clone(&supervisor.state),
            statuses: supervisor.statuses.clone(),
            mailbox: Mailbox {
                sender,
                origin: Instant::now(),
            },
            messages,
            services: Vec::new(),
            executors: JoinSet::new(),
            observations: JoinSet::new(),
            is_ending: false,
            has_ended: watch::Sender::new(false),
        };
        let links = (0..services.len()).map(|index| this.link(index)).collect();
        (this, links)
    }

    pub(super) fn handle(&self) -> (Mailbox, watch::Receiver<bool>) {
        (self.mailbox.clone(), self.has_ended.subscribe())
    }

    /// Runs until its mailbox is closed.
    pub(super) async fn run(mut self) {
        for index in 0..self.sets.len() {
            let (orders, mailbox) = self.connect(index);
            let context = self.sets[index].context.clone();
            let state = Arc::clone(&self.state);
            self.executors
                .spawn(executor::supervise(context, state, mailbox, orders));
        }
        while self.step().await {}
        self.close().await;
    }

    /// Runs its only set until the planner has to wait.
    pub(super) async fn run_once(mut self) -> Result<(), ReconcileError> {
        let (mut orders, mailbox) = self.connect(0);
        let mut executor =
            Executor::open(self.sets[0].context.clone(), &self.state, mailbox).await?;
        executor.prepare_single_run().await?;
        self.executors
            .spawn(async move { executor.run(&mut orders).await });
        while !self.planner.set(0).is_tried || self.planner.is_busy() {
            self.step().await;
        }
        self.close().await;
        match (
            self.sets.remove(0).details.hook_error,
            self.planner.set(0).problem,
        ) {
            (Some(why), _) => Err(ReconcileError::Hook(why)),
            (None, Some(why)) => Err(ReconcileError::NotInstalled(why)),
            (None, None) => Ok(()),
        }
    }

    /// Each executor ends when it has carried out its orders.
    async fn close(&mut self) {
        self.observations.abort_all();
        self.sets.iter_mut().for_each(|port| port.orders = None);
        while self.executors.join_next().await.is_some() {}
    }

    fn link(&mut self, index: usize) -> ServiceLink {
        let (sender, orders) = mpsc::unbounded_channel();
        let (reports, report) = watch::channel(self.planner.service(index).clone());
        self.services.push((sender, reports));
        ServiceLink {
            mailbox: self.mailbox.clone(),
            index,
            orders: orders.into(),
            report,
        }
    }

    fn connect(&mut self, index: usize) -> (mpsc::UnboundedReceiver<Order>, SetMailbox) {
        let (sender, orders) = mpsc::unbounded_channel();
        self.sets[index].orders = Some(sender);
        (orders, self.mailbox.of_set(index))
    }

    /// Returns `false` when the mailbox is closed.
    async fn step(&mut self) -> bool {
        let Some(event) = self.next_event().await else {
            return false;
        };
        self.is_ending |= matches!(event, Event::Ending);
        let effects = self.planner.handle(self.mailbox.now(), event);
        // First, so that the executor of a service finds the report that belongs to an effect.
        self.publish();
        for effect in effects {
            match effect {
                Effect::Set(index, effect) => self.dispatch(index, effect),
                Effect::Service(index, effect) => {
                    let extents = self.extents(&effect);
                    // Fails only after the agent has left the service alone.
                    let _ = self.services[index]
                        .0
                        .send(ServiceOrder { effect, extents });
                }
            }
        }
        self.has_ended.send_if_modified(|has_ended| {
            let now = self.is_ending && !self.planner.is_busy();
            std::mem::replace(has_ended, now) != now
        });
        true
    }

    async fn next_event(&mut self) -> Option<Event> {
        let latest = self.mailbox.now() + LONGEST_SLEEP;
        let Time(wake_at) = self
            .planner
            .wake_at()
            .map_or(latest, |time| time.min(latest));
        let message = tokio::select! {
            Some(message) = self.messages.recv() => message,
            () = sleep_until(self.mailbox.origin + wake_at) => return Some(Event::Time),
        };
        match message {
            Message::Close => None,
            Message::Event(event) => Some(event),
            Message::Probed(index) => {
                self.sets[index].published = None;
                Some(Event::Time)
            }
            Message::Set(index, details, event) => {
                self.sets[index].details = *details;
                self.sets[index].published = None;
                Some(event.map_or(Event::Time, |event| Event::Set(index, event)))
            }
        }
    }

    fn dispatch(&mut self, index: usize, effect: set::Effect) {
        let port = &mut self.sets[index];
        let order = match effect {
            set::Effect::Save(memory) => Order::Save(memory),
            set::Effect::Run(task) => {
                port.abort = CancellationToken::new();
                Order::Run(task, port.abort.clone())
            }
            set::Effect::Abort => return port.abort.cancel(),
            set::Effect::Log(line) => {
                return tracing::warn!(set = %port.context.settings.name, "{line}");
            }
            set::Effect::Observe => {
                while self.observations.try_join_next().is_some() {}
                let observer = Arc::clone(&port.observer);
                let mailbox = self.mailbox.of_set(index);
                let installed_at = port.details.installed_at;
                self.observations
                    .spawn(async move { observer.observe(installed_at, &mailbox).await });
                return;
            }
        };
        // The executor ends only with the driver.
        let _ = port.orders.as_ref().map(|orders| orders.send(order));
    }

    fn extents(&self, effect: &service::Effect) -> Vec<Extent> {
        let service::Effect::TakeOver { current, .. } = effect else {
            return Vec::new();
        };
        let of_sets = current
            .iter()
            .map(|set| &self.sets[*set].details.feed.extents);
        of_sets.flatten().cloned().collect()
    }

    fn publish(&mut self) {
        for (index, port) in self.sets.iter_mut().enumerate() {
            let report = self.planner.set(index);
            if port.published.as_ref() != Some(&report) {
                port.repeat_probe(&report, &self.mailbox, index);
                status::publish(
                    &self.statuses,
                    &port.context.settings,
                    &port.details,
                    &report,
                    port.probe.as_ref(),
                );
                port.published = Some(report);
            }
        }
        for (index, (_, reports)) in self.services.iter().enumerate() {
            let report = self.planner.service(index);
            if *reports.borrow() != *report {
                reports.send_replace(report.clone());
            }
        }
    }
}

impl SetPort {
    /// Keeps probing while a service on this node should use the installed certificate.
    fn repeat_probe(&mut self, report: &set::Report, mailbox: &Mailbox, index: usize) {
        let is_in_use = report.progress == set::Progress::Done && !report.is_spare;
        let wanted = self.details.installed_certificate().filter(|_| is_in_use);
        if wanted == self.probe.as_ref().map(|probe| &probe.installed) {
            return;
        }
        let (settings, mailbox) = (Arc::clone(&self.context.settings), mailbox.clone());
        let notify = move || mailbox.send(Message::Probed(index));
        self.probe = wanted.map(|it| RepeatedProbe::start(settings, it.clone(), notify));
    }
}

impl Mailbox {
    pub(super) fn tell(&self, event: Event) {
        self.send(Message::Event(event));
    }

    pub(super) fn close(&self) {
        self.send(Message::Close);
    }

    fn now(&self) -> Time {
        Time(self.origin.elapsed())
    }

    fn of_set(&self, index: usize) -> SetMailbox {
        let mailbox = self.clone();
        SetMailbox { mailbox, index }
    }

    fn send(&self, message: Message) {
        // Fails only while the agent ends.
        let _ = self.sender.send(message);
    }
}

impl SetMailbox {
    pub(super) fn tell(&self, event: set::Event) {
        self.mailbox.tell(Event::Set(self.index, event));
    }

    pub(super) fn describe(&self, details: Details, event: Option<set::Event>) {
        self.mailbox
            .send(Message::Set(self.index, Box::new(details), event));
    }
}

impl ServiceLink {
    pub(crate) fn tell(&self, event: service::Event) {
        self.mailbox.tell(Event::Service(self.index, event));
    }

    /// An instant as the planner counts time.
    pub(crate) fn time_of(&self, instant: Instant) -> Time {
        Time(instant.duration_since(self.mailbox.origin))
    }
}

const LONGEST_SLEEP: Duration = Duration::from_secs(60 * 60);
