//! The agent's API beside Vault, through the same HTTP client.

mod servers;

use std::{
    thread,
    time::{Duration, Instant},
};

use holdfast_tests::{figures, harness::Folder};
use serde_json::{Value as Json, json};

use self::servers::Api;

/// A request that the clients repeat.
#[derive(Clone, Copy)]
enum Request {
    Read,
    Write,
    Encrypt,
}

pub(crate) async fn measure(seconds: u64) -> anyhow::Result<()> {
    let folder = Folder::new()?;
    let (ours, _cluster, _agent) = servers::holdfast().await?;
    let (theirs, _nodes) = servers::vault(&folder).await?;
    for api in [&ours, &theirs] {
        (0..PATHS).try_for_each(|path| Request::Write.send(api, path))?;
    }
    figures::table("Beside Vault", &["", "Holdfast", "Vault", "ratio"]);
    for (name, request) in [
        ("read", Request::Read),
        ("write", Request::Write),
        ("encrypt", Request::Encrypt),
    ] {
        for connections in [1, 64] {
            let (mut rounds, time) = (Vec::new(), Duration::from_secs(seconds) / 2);
            for round in 0..ROUNDS {
                let mut rates = [0.0; 2];
                for side in [round % 2, 1 - round % 2] {
                    rates[side] = rate([&ours, &theirs][side], request, connections, time)?;
                }
                rounds.push([rates[0], rates[1], rates[0] / rates[1]]);
            }
            let [ours, theirs, ratio] = [(0, "/s"), (1, "/s"), (2, "")].map(|(column, unit)| {
                rounds.sort_by(|one, other| one[column].total_cmp(&other[column]));
                figures::rounded(rounds[ROUNDS / 2][column], unit)
            });
            figures::row(&[
                &format!("{name}, {connections} at a time"),
                &ours,
                &theirs,
                &ratio,
            ]);
        }
    }
    Ok(())
}

/// Requests per second. Each connection has its own paths.
fn rate(api: &Api, request: Request, connections: usize, time: Duration) -> anyhow::Result<f64> {
    let began = Instant::now();
    let repeat = |first: usize| {
        let (api, mut count) = (api.connect(), 0);
        while began.elapsed() < time {
            request.send(&api, (first + count * connections) % PATHS)?;
            count += 1;
        }
        anyhow::Ok(count)
    };
    let count: anyhow::Result<usize> = thread::scope(|scope| {
        let threads: Vec<_> = (0..connections)
            .map(|first| scope.spawn(move || repeat(first)))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("a client does not panic"))
            .sum()
    });
    Ok(count? as f64 / began.elapsed().as_secs_f64())
}

impl Request {
    fn send(self, api: &Api, path: usize) -> anyhow::Result<()> {
        let path = format!("secret/data/billing/{path}");
        let answer = match self {
            Self::Read => api.send(&path, &Json::Null),
            Self::Write => api.send(&path, &json!({ "data": { "password": "x".repeat(64) } })),
            Self::Encrypt => api.send(
                "transit/encrypt/billing-data",
                &json!({ "plaintext": "eHh4".repeat(21) }),
            ),
        };
        answer.map(drop)
    }
}

const PATHS: usize = 1_024;
const ROUNDS: usize = 5;
