//! Elections during failovers: tokens rise, there is one leader at a time, and observers see each leader.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use holdfast_client::{Client, Leadership, LockOptions, Revision, Value};
use holdfast_tests::harness::{Cluster, wait};
use tokio::{runtime::Runtime, sync::watch};

const OFFICE: &str = "offices/scheduler";
const TIMEOUT: Duration = Duration::from_secs(60);
/// No lease can be renewed while the cluster elects a leader, so this is longer than an election.
const TTL: Duration = Duration::from_secs(12);

fn options() -> LockOptions {
    LockOptions {
        ttl: TTL,
        wait: Some(TIMEOUT),
    }
}

/// A leader that an observer saw: its token and value.
type Told = (Revision, Value);

/// Records each leader that an observer sees.
async fn observe(client: Client, told: watch::Sender<Vec<Told>>) {
    let mut observer = client.election(OFFICE).observe();
    loop {
        if let Some(leader) = observer.next().await.unwrap() {
            let leader = (leader.created, leader.value.unwrap());
            told.send_modify(|told| told.push(leader));
        }
    }
}

async fn is_told(told: &watch::Sender<Vec<Told>>, token: Revision, value: &str) {
    let mut told = told.subscribe();
    let seen = told.wait_for(|told| told.contains(&(token, value.into())));
    tokio::time::timeout(TIMEOUT, seen)
        .await
        .unwrap_or_else(|_| panic!("the observer was never told of {token}, {value}"))
        .unwrap();
}

/// A candidate that leads several times.
struct Candidate {
    client: Client,
    name: String,
    leader_count: Arc<AtomicUsize>,
    told: watch::Sender<Vec<Told>>,
}

impl Candidate {
    /// Campaigns and resigns `terms` times. Returns its tokens.
    async fn serve(self, terms: usize) -> Vec<Revision> {
        let mut tokens = Vec::new();
        for _ in 0..terms {
            let election = self.client.election(OFFICE);
            let leadership = election
                .campaign(self.name.as_str(), options())
                .await
                .unwrap();
            let others = self.leader_count.fetch_add(1, Ordering::SeqCst);
            assert_eq!(others, 0, "{} leads beside another", self.name);
            let token = leadership.token();
            is_told(&self.told, token, &self.name).await;
            let busy = format!("{} at work", self.name);
            leadership.proclaim(busy.as_str()).await.unwrap();
            is_told(&self.told, token, &busy).await;
            assert!(leadership.is_held(), "{} lost its leadership", self.name);
            self.leader_count.fetch_sub(1, Ordering::SeqCst);
            leadership.resign().await.unwrap();
            tokens.push(token);
        }
        tokens
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_election_has_one_leader_at_a_time_and_observers_see_each() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let told = watch::Sender::new(Vec::new());
    let observing = tokio::spawn(observe(client.clone(), told.clone()));

    let leader_count = Arc::new(AtomicUsize::new(0));
    let mut serving = Vec::new();
    for number in 1..=3 {
        let candidate = Candidate {
            client: cluster.client().await.unwrap(),
            name: format!("candidate {number}"),
            leader_count: Arc::clone(&leader_count),
            told: told.clone(),
        };
        serving.push(tokio::spawn(candidate.serve(TERMS)));
    }
    // After some terms, the leader of the cluster is killed and restarted.
    for served in [4, 10, 16] {
        let mut seen = told.subscribe();
        let enough = seen.wait_for(|told| told.len() >= served);
        tokio::time::timeout(TIMEOUT, enough)
            .await
            .unwrap()
            .unwrap();
        let leader = cluster.leader(&client).await.unwrap();
        cluster.kill(leader);
        cluster.run(leader).unwrap();
    }
    let mut tokens = Vec::new();
    for candidate in serving {
        let own = candidate.await.unwrap();
        assert!(own.is_sorted(), "{own:?}");
        tokens.extend(own);
    }
    observing.abort();

    tokens.sort();
    let all = tokens.len();
    tokens.dedup();
    assert_eq!(
        (all, tokens.len()),
        (3 * TERMS, 3 * TERMS),
        "one token, one leader"
    );
    let seen: Vec<_> = told.borrow().iter().map(|(token, _)| *token).collect();
    assert!(seen.is_sorted(), "tokens rise as leaders follow: {seen:?}");
    let mut distinct = seen;
    distinct.dedup();
    assert_eq!(distinct, tokens, "told of each leader, and of nobody else");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn leadership_survives_a_failover_and_ends_with_its_process() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let context = cluster.context().unwrap();

    // All tasks of this runtime end at once, like those of a killed process.
    let process = Runtime::new().unwrap();
    let doomed = process.spawn(async move {
        let client = Client::connect(&context).await.unwrap();
        client.election(OFFICE).campaign("doomed", options()).await
    });
    let doomed: Leadership = doomed.await.unwrap().unwrap();

    let leader = cluster.leader(&client).await.unwrap();
    cluster.kill(leader);
    let heir = client.clone();
    let heir = tokio::spawn(async move { heir.election(OFFICE).campaign("heir", options()).await });
    let renewed = doomed.lease().remaining();
    wait::until_true("a renewal at another node", TIMEOUT, || {
        doomed.lease().remaining() > renewed
    })
    .await
    .unwrap();
    doomed.proclaim("still here").await.unwrap();
    assert!(doomed.is_held() && !heir.is_finished());

    process.shutdown_background();
    let heir = tokio::time::timeout(TIMEOUT, heir).await.unwrap();
    let heir = heir.unwrap().unwrap();
    assert!(!doomed.is_held(), "it knew before the heir was told");
    assert!(heir.token() > doomed.token());
    let leader = client.election(OFFICE).leader().await.unwrap().unwrap();
    assert_eq!(leader.created, heir.token(), "the heir still leads");
    heir.resign().await.unwrap();
}

const TERMS: usize = 4;

/// The streams of the holds are spread over all nodes. Without evidence from the stream, a connection ends only after 30 s.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: waits for a frozen node"]
async fn holds_hear_of_their_end_while_a_follower_is_frozen() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let mut guards = Vec::new();
    for number in 0..18 {
        let name = format!("jobs/{number}");
        let options = LockOptions {
            ttl: Duration::from_secs(3600),
            wait: None,
        };
        guards.push(client.lock(&name, options).await.unwrap());
    }
    let follower = cluster.follower(&client).await.unwrap();
    cluster.freeze(follower);
    let patient = client.with_timeout(TIMEOUT);
    for guard in &guards {
        patient.delete(guard.key().clone()).await.unwrap();
    }
    let all_lost = futures::future::join_all(guards.iter().map(|guard| guard.lost()));
    let before_the_connection_ends = Duration::from_secs(20);
    let told = tokio::time::timeout(before_the_connection_ends, all_lost).await;
    assert!(told.is_ok(), "a holder has stayed with the frozen node");
}
