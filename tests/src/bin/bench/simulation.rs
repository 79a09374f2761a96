//! Machines that do what `kvagent` does for `[enroll]` and `[[escrow]]`, each with its own key and connections.
//!
//! The process prints a line when all are enrolled, and another for each line of input, after all have called again.

use std::{ops::Range, sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};
use holdfast_client::{
    Capability, Client, ClientKey, ClientOptions, Key, Report, Reporter, Secret, Subject,
    identity::{Enrolment, EnrolmentError},
    internal::jittered,
};
use holdfast_proto::{Backoff, v1};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::Mutex;

struct Machine {
    name: String,
    /// The id of the machine's secret.
    id: String,
    client: Client,
    reporter: Reporter,
    calling: Mutex<()>,
}

pub(crate) async fn run(token: &str, numbers: Range<usize>) -> anyhow::Result<()> {
    allow_many_files()?;
    let enrolment = Enrolment::new(token)?;
    let started = numbers.map(|number| Machine::start(enrolment.clone().with_name(name(number))));
    let machines: Vec<_> = stream::iter(started)
        .buffer_unordered(AT_ONCE)
        .try_collect()
        .await?;
    println!("enrolled");
    let read_line = || std::io::stdin().read_line(&mut String::new());
    while tokio::task::spawn_blocking(read_line).await?? > 0 {
        let calls = machines
            .iter()
            .cloned()
            .map(|machine| tokio::spawn(async move { machine.look_until_answered().await }));
        join_all(calls).await;
        println!("called");
    }
    Ok(())
}

/// Returns how many files this process may have open now.
pub(crate) fn allow_many_files() -> anyhow::Result<u64> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )?;
    Ok(maximum.unwrap_or(u64::MAX))
}

pub(crate) fn name(number: usize) -> String {
    format!("pc-{number:05}")
}

impl Machine {
    async fn start(enrolment: Enrolment) -> anyhow::Result<Arc<Self>> {
        let (key, name) = (ClientKey::generate(), enrolment.name().to_owned());
        let enrolled = loop {
            match enrolment.request(&key).await {
                Err(EnrolmentError::Unavailable(_)) => {}
                result => break result?,
            }
        };
        // Those of an agent.
        let options = ClientOptions {
            connections_per_endpoint: 1,
            ..ClientOptions::default()
        };
        let client = Client::lazy(&enrolled.context, options)?;
        let machine = Arc::new(Self {
            reporter: client.reporter(&name),
            name,
            id: format!("{:016X}", rand::random::<u64>()),
            client,
            calling: Mutex::default(),
        });
        let key = Key::try_from(format!("escrow/{}/disk/{}", machine.name, machine.id))?;
        while machine.deposit(&key).await.is_err() {}
        let polling = machine.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                polling.look_until_answered().await;
            }
        });
        Ok(machine)
    }

    async fn deposit(&self, key: &Key) -> anyhow::Result<()> {
        for capability in [Capability::Read, Capability::Create] {
            let folder = format!("escrow/{}/", self.name);
            self.client
                .access()
                .can("", capability, Some(folder.into()))
                .await?;
        }
        let escrow = self.client.escrow();
        self.check_in("").await?;
        escrow.deposit(key, Secret::from(vec![b'7'; 55])).await?;
        self.look().await
    }

    /// Returns the revision of the store.
    async fn check_in(&self, id: &str) -> anyhow::Result<u64> {
        let request = v1::EscrowCheckInRequest {
            name: "disk".to_owned(),
            id: id.to_owned(),
            host: self.name.clone(),
            ..v1::EscrowCheckInRequest::default()
        };
        let response = self.client.escrow().check_in(&request).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Like an agent, it makes one call at a time, and pauses longer after each failure.
    async fn look_until_answered(&self) {
        let Ok(_calling) = self.calling.try_lock() else {
            // The answer to the running call counts for this one, too.
            return drop(self.calling.lock().await);
        };
        let mut pauses = RETRIES.pauses();
        while self.look().await.is_err() {
            tokio::time::sleep(jittered(pauses())).await;
        }
    }

    async fn look(&self) -> anyhow::Result<()> {
        let revision = self.check_in(&self.id).await?;
        let subject = Subject::set("escrow", format!("escrow/{}/disk/", self.name));
        self.reporter.tell(Report::applied(subject, revision));
        Ok(())
    }
}

const AT_ONCE: usize = 32;
const POLL_INTERVAL: Duration = Duration::from_secs(60);
const RETRIES: Backoff = Backoff::new(Duration::from_millis(250), POLL_INTERVAL);
