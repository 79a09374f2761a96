//! What a listed replica says about itself, also before it has a certificate.
//!
//! The caller connects to the replica's port, and sends [`REQUEST`] and a random challenge. The replica answers with its
//! [`Greeting`], encrypted with the shared secret and bound to the challenge. So an answer proves the secret, cannot be
//! replayed, and tells a stranger nothing.
//!
//! A challenge that begins with [`TRIMMED`] asks for the secret itself. Other callers get the text as this replica was given it,
//! because they count a byte order mark and blanks as part of the secret.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use holdfast_os::net;
use holdfast_seal::{OsRandom, SymmetricKey, transit};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::ReplicaList;
use crate::identity::tls::{
    self, dial,
    verify::{DerivedCluster, Verifier},
};

/// What a replica says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Greeting {
    /// Its own address.
    pub address: String,
    /// The addresses of all replicas, according to its settings.
    pub list: Vec<String>,
    pub stage: Stage,
}

/// How far a replica has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// Its folder has been empty since the start that has this random number.
    Empty {
        start: u64,
    },
    /// It has begun to join, so a cluster exists or has existed.
    Joining,
    /// It has lost its folder, and asks to replace the member at its address.
    Replacing,
    Member(Cluster),
}

/// The cluster of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: String,
    pub ca_pin: [u8; 32],
    /// Whether the member has the key of the CA, and reaches a leader with a majority.
    pub can_admit: bool,
    /// The starts of the empty replicas that have agreed to the founding, if the member's own start is one of them.
    pub founders: Vec<u64>,
    /// The address of each member, by its name.
    pub members: BTreeMap<String, String>,
    /// The name of the member that answers. A member without a greeting does not say it.
    #[serde(default)]
    pub name: Option<String>,
    /// See [`crate::dir::starts::Starts::by_secret`].
    #[serde(default)]
    pub by_secret: BTreeSet<u64>,
    /// Which of the caller's spellings of the secret the member has proven, and so accepts in a token.
    #[serde(skip)]
    pub spelling: usize,
}

/// What was found at an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Replica(Greeting),
    /// A replica or a node that does not prove the secret.
    Stranger,
    /// Why there is no answer. That says nothing about the replica.
    Silent(String),
}

/// The answers of the other replicas, by address.
pub type Answers = BTreeMap<String, Answer>;

/// Answers for this replica.
#[derive(Clone)]
pub struct Greeter {
    pub list: ReplicaList,
    pub stage: Arc<dyn Fn() -> Stage + Send + Sync>,
}

impl Cluster {
    /// The name of the member that has answered at this address, if it is known.
    pub fn name_at(&self, address: &str) -> Option<&str> {
        let is_it = |at: &String| at == address || self.members.len() == 1;
        let listed = || self.members.iter().find(|(_, at)| is_it(at));
        Some(self.name.as_ref().or_else(|| Some(listed()?.0))?)
    }

    /// Whether the process at this address has a majority that the member `own` is no part of. Clusters that come from copies
    /// of one folder have the same id, so only their members tell them apart. `own` has heard of those that it `knows`.
    pub fn is_apart_from(&self, address: &str, own: &str, knows: impl Fn(&str) -> bool) -> bool {
        let is_apart = |name| name == own || !knows(name) || !self.members.contains_key(own);
        self.can_admit && self.name_at(address).is_some_and(is_apart)
    }
}

impl Answer {
    pub fn stage(&self) -> Option<&Stage> {
        match self {
            Self::Replica(greeting) => Some(&greeting.stage),
            Self::Stranger | Self::Silent(_) => None,
        }
    }

    pub fn cluster(&self) -> Option<&Cluster> {
        match self.stage()? {
            Stage::Member(cluster) => Some(cluster),
            Stage::Empty { .. } | Stage::Joining | Stage::Replacing => None,
        }
    }
}

impl Greeter {
    /// Answers if a new connection asks for a greeting. Returns any other connection unread.
    pub async fn intercept(&self, mut stream: TcpStream) -> io::Result<Option<TcpStream>> {
        let mut request = [0; REQUEST.len()];
        timeout(TIMEOUT, stream.peek(&mut request[..1])).await??;
        if request[0] != REQUEST[0] {
            return Ok(Some(stream));
        }
        let mut challenge = Challenge::default();
        timeout(TIMEOUT, stream.read_exact(&mut request)).await??;
        timeout(TIMEOUT, stream.read_exact(&mut challenge)).await??;
        let greeting = serde_json::to_vec(&Greeting {
            address: self.list.own.clone(),
            list: self.list.addresses.clone(),
            stage: (self.stage)(),
        })?;
        let key = key(if challenge.starts_with(TRIMMED) {
            &self.list.secret
        } else {
            &self.list.given
        });
        let sealed = transit::seal(&mut OsRandom, &key, bound_to(&challenge), &greeting);
        stream.write_all(&[RESPONSE, &sealed].concat()).await?;
        Ok(None)
    }
}

/// Asks all other replicas at once.
pub async fn ask_others(list: &ReplicaList) -> Answers {
    let answers = join_all(list.others().map(|address| ask(list, address))).await;
    list.others().cloned().zip(answers).collect()
}

/// Finds out what is at an address.
pub async fn ask(list: &ReplicaList, address: &str) -> Answer {
    match greet(list, address).await {
        Ok(Some(answer)) => answer,
        Ok(None) => read_certificate(list, address).await,
        Err(error) => Answer::Silent(error.to_string()),
    }
}

/// Asks for a greeting, and guesses nothing. `None`: the process at this address knows no greeting.
pub(crate) async fn greet(list: &ReplicaList, address: &str) -> io::Result<Option<Answer>> {
    let mut challenge: Challenge = rand::random();
    challenge[..TRIMMED.len()].copy_from_slice(TRIMMED);
    let asking = net::connect(address, 0, TIMEOUT, |stream| exchange(stream, &challenge));
    let response = net::timeout_after_look_up(address, TIMEOUT, asking).await??;
    let Some(sealed) = response.strip_prefix(RESPONSE) else {
        return Ok(None);
    };
    let open = |(spelling, secret)| {
        let opened = transit::open(&key(secret), bound_to(&challenge), sealed)?;
        let mut greeting: Greeting = serde_json::from_slice(opened.expose()).ok()?;
        if let Stage::Member(cluster) = &mut greeting.stage {
            cluster.spelling = spelling;
        }
        Some(greeting)
    };
    let greeting = list.spellings.iter().enumerate().find_map(open);
    Ok(Some(greeting.map_or(Answer::Stranger, Answer::Replica)))
}

async fn exchange(mut stream: TcpStream, challenge: &Challenge) -> io::Result<Vec<u8>> {
    stream.write_all(&[REQUEST, challenge].concat()).await?;
    let mut response = Vec::new();
    stream.take(MAX_BYTES).read_to_end(&mut response).await?;
    Ok(response)
}

/// A node without a list knows no greeting. The id in its certificate shows whether its founder had the secret, and
/// only an attempt to join shows the rest.
async fn read_certificate(list: &ReplicaList, address: &str) -> Answer {
    let verifier = Arc::new(Verifier::new(DerivedCluster::new(list.spellings.clone())));
    let config = tls::client_builder(verifier.clone()).with_no_client_auth();
    let probed = dial::probe(address, Arc::new(config)).await;
    match (verifier.cluster(), probed) {
        (Some((id, ca_pin)), Ok(())) => Answer::Replica(Greeting {
            address: address.to_owned(),
            list: list.addresses.clone(),
            stage: Stage::Member(Cluster {
                id,
                ca_pin: *ca_pin.as_bytes(),
                can_admit: true,
                ..Cluster::default()
            }),
        }),
        (None, _) if verifier.has_met_node() => Answer::Stranger,
        _ => Answer::Silent("what listens there is no replica".to_owned()),
    }
}

fn key(secret: &[u8; 32]) -> SymmetricKey {
    SymmetricKey::derive_from("holdfast 1 greeting", secret)
}

fn bound_to(challenge: &Challenge) -> transit::Context<'_> {
    transit::Context {
        name: "greeting",
        version: 1,
        associated_data: challenge,
    }
}

type Challenge = [u8; 32];

/// No TLS record begins with its first byte.
const REQUEST: &[u8] = b"holdfast greeting 1?";
const RESPONSE: &[u8] = b"holdfast greeting 1:";
/// The rest of such a challenge is random.
const TRIMMED: &[u8] = b"trimmed:";
const MAX_BYTES: u64 = 64 * 1024;
const TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_a_fresh_answer_with_the_same_secret_counts() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let list = |secret| ReplicaList::new(secret, vec![address.clone()], address.clone());
        let greeter = Greeter {
            list: list("ours"),
            stage: Arc::new(|| Stage::Joining),
        };
        let accept = async || listener.accept().await.unwrap().0;
        let greet = async || greeter.intercept(accept().await).await.unwrap();

        let (answer, _) = tokio::join!(ask(&greeter.list, &address), greet());
        assert_eq!(answer.stage(), Some(&Stage::Joining));
        let other = list("theirs");
        let (answer, _) = tokio::join!(ask(&other, &address), greet());
        assert_eq!(answer, Answer::Stranger);

        let stream = TcpStream::connect(&address).await.unwrap();
        let (recorded, _) = tokio::join!(exchange(stream, &[7; 32]), greet());
        let recorded = recorded.unwrap();
        assert!(!String::from_utf8_lossy(&recorded).contains(&address));
        let replay = async {
            let mut stream = accept().await;
            stream
                .read_exact(&mut [0; REQUEST.len() + 32])
                .await
                .unwrap();
            stream.write_all(&recorded).await.unwrap();
        };
        let (answer, ()) = tokio::join!(ask(&greeter.list, &address), replay);
        assert_eq!(answer, Answer::Stranger);
    }
}
