//! Lets clients take turns, so that a burst of requests waits in its sockets.
//!
//! Clients and consensus share the threads of a node. If it read thousands of requests at once, each step of a heartbeat
//! would wait behind their tasks, and the cluster would lose its leader. So it reads from a few connections at a time, in
//! the order of arrival, and from the next ones when its threads have caught up.
//!
//! A burst may last longer than a lease, so the connections that renew leases have a queue of their own.
//! Handshakes have a third queue, so that a node that connects does not wait behind the requests of clients.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore},
    task::yield_now,
};
use tokio_util::sync::PollSemaphore;

/// Whether a connection has carried a keep-alive for leases. It shares this with its requests.
#[derive(Clone, Default)]
pub(crate) struct RenewsLeases(Arc<AtomicBool>);

impl RenewsLeases {
    pub(crate) fn set(&self) {
        self.0.store(true, Relaxed);
    }
}

/// The queues of one listener. Each connection has a clone.
#[derive(Clone)]
pub(super) struct Queues {
    handshakes: Turns,
    with_leases: Turns,
    others: Turns,
}

impl Queues {
    /// Gives out turns until `end`. After that, nobody waits.
    pub(super) fn until(end: impl Future<Output = ()> + Send + 'static) -> Self {
        let end = end.shared();
        Self {
            handshakes: Turns::until(end.clone(), yield_now),
            with_leases: Turns::until(end.clone(), catch_up),
            others: Turns::until(end, catch_up),
        }
    }

    /// Lets each step of a handshake wait for its turn.
    pub(super) async fn pace<T>(&mut self, handshake: impl Future<Output = T>) -> T {
        let mut handshake = pin!(handshake);
        poll_fn(|context| {
            ready!(self.handshakes.poll_take(context));
            handshake.as_mut().poll(context)
        })
        .await
    }

    pub(super) fn choose(&mut self, renews_leases: &RenewsLeases) -> &mut Turns {
        if renews_leases.0.load(Relaxed) {
            &mut self.with_leases
        } else {
            &mut self.others
        }
    }
}

/// One queue of connections.
#[derive(Clone)]
pub(super) struct Turns {
    /// Permits are used up and not returned, so a client that stalls holds up nobody.
    free: PollSemaphore,
    wanted: Arc<Notify>,
}

impl Turns {
    /// Gives out a few turns after each `pause`.
    fn until<Pause>(end: impl Future<Output = ()> + Send + 'static, pause: fn() -> Pause) -> Self
    where
        Pause: Future<Output = ()> + Send + 'static,
    {
        let free = Arc::new(Semaphore::new(AT_ONCE));
        let wanted = Arc::new(Notify::new());
        let this = Self {
            free: PollSemaphore::new(free.clone()),
            wanted: wanted.clone(),
        };
        tokio::spawn(async move {
            tokio::select! {
                () = refill(&free, &wanted, pause) => {}
                () = end => free.close(),
            }
        });
        this
    }

    /// Waits until this connection may read.
    pub(super) fn poll_take(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Poll::Ready(permit) = self.free.poll_acquire(context) else {
            self.wanted.notify_one();
            return Poll::Pending;
        };
        if let Some(permit) = permit {
            permit.forget();
        }
        Poll::Ready(())
    }
}

async fn refill<Pause: Future<Output = ()>>(
    free: &Semaphore,
    wanted: &Notify,
    pause: fn() -> Pause,
) {
    loop {
        wanted.notified().await;
        while free.available_permits() == 0 {
            pause().await;
            free.add_permits(AT_ONCE);
        }
    }
}

/// Waits until few tasks wait for a thread. The global queue gets those for which the threads' own queues have no room.
async fn catch_up() {
    let runtime = Handle::current().metrics();
    let mut fewest = usize::MAX;
    let mut progress_at = Instant::now();
    while fewest > FEW_TASKS && progress_at.elapsed() < LONGEST_STANDSTILL {
        yield_now().await;
        let waiting = runtime.global_queue_depth();
        if waiting < fewest {
            fewest = waiting;
            progress_at = Instant::now();
        }
    }
}

/// Each of these connections may bring hundreds of requests.
const AT_ONCE: usize = 8;
const FEW_TASKS: usize = 64;
/// Other work may keep the threads busy, and must not shut the clients out.
const LONGEST_STANDSTILL: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::{sync::Barrier, task::JoinSet, time::timeout};

    use super::*;

    async fn take(turns: &mut Turns) {
        poll_fn(|context| turns.poll_take(context)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_burst_leaves_few_requests_in_front_of_other_work() {
        const CLIENTS: usize = 500;
        const REQUESTS_OF_EACH: usize = 50;
        let turns = Turns::until(pending(), catch_up);
        let in_progress = Arc::new(());
        let burst = async move {
            let mut clients = JoinSet::new();
            for _ in 0..CLIENTS {
                let mut turns = turns.clone();
                let in_progress = Arc::downgrade(&in_progress);
                clients.spawn(async move {
                    take(&mut turns).await;
                    let _client = in_progress.upgrade();
                    let steps = JoinSet::from_iter([(); REQUESTS_OF_EACH].map(std::future::ready));
                    steps.join_all().await;
                    in_progress.strong_count()
                });
            }
            clients.join_all().await.into_iter().max()
        };
        let most = tokio::spawn(burst).await.unwrap().unwrap();
        let requests = most * REQUESTS_OF_EACH;
        assert!(requests < 3_000, "{requests} requests were in progress");
    }

    #[tokio::test]
    async fn handshakes_that_can_all_continue_at_once_let_other_work_in() {
        const CLIENTS: usize = 200;
        let queues = Queues::until(pending());
        let all_connected = Arc::new(Barrier::new(CLIENTS + 1));
        let mut handshakes = Vec::new();
        for _ in 0..CLIENTS {
            let (mut queues, all_connected) = (queues.clone(), all_connected.clone());
            let handshake = async move { queues.pace(all_connected.wait()).await };
            handshakes.push(tokio::spawn(handshake));
        }
        all_connected.wait().await;
        let other_work = async move { handshakes.iter().filter(|it| it.is_finished()).count() };
        let earlier = tokio::spawn(other_work).await.unwrap();
        assert!(earlier < CLIENTS / 2, "{earlier} handshakes came first");
    }

    #[tokio::test]
    async fn clients_that_never_use_their_turn_hold_up_nobody() {
        let mut turns = Turns::until(pending(), catch_up);
        let mut stalled = vec![turns.clone(); 4 * AT_ONCE];
        for turns in &mut stalled {
            tokio::task::unconstrained(take(turns)).now_or_never();
        }
        timeout(TIMEOUT, take(&mut turns)).await.unwrap();
    }

    #[tokio::test]
    async fn open_connections_go_on_after_the_listener_has_ended() {
        let mut turns = Turns::until(async {}, catch_up);
        for _ in 0..4 * AT_ONCE {
            timeout(TIMEOUT, take(&mut turns)).await.unwrap();
        }
    }

    const TIMEOUT: Duration = Duration::from_secs(20);
}
