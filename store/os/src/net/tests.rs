use std::{
    future::pending,
    sync::{Arc, Mutex},
};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tokio::time::Instant;

use super::{
    name::{FRESH, NO_SUCH_NAME, Name, REFRESH_TIMEOUT, TIMEOUT},
    *,
};

fn numbered(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn millis(random: &mut StdRng, choices: &[u64]) -> Duration {
    Duration::from_millis(*choices.choose(random).unwrap())
}

#[derive(Clone, Copy, Default)]
struct NameServer {
    is_asked: bool,
    answered_at: Option<Instant>,
    last_address: Option<SocketAddr>,
}

/// The name server is quick, slow or failing, each answer is a new address or "no such name", and callers give up at any time.
#[tokio::test(start_paused = true)]
async fn a_look_up_outlives_its_caller_and_its_addresses_outlive_the_name_server() {
    for seed in 0..200 {
        let random = &mut StdRng::seed_from_u64(seed);
        let (name, server) = (Name::default(), Arc::<Mutex<NameServer>>::default());
        for step in 0..30 {
            sleep(millis(random, &[0, 100, 1_100, 9_000])).await;
            let delay = millis(random, &[1, 1, 5_003, 40_007]);
            let answer = random.random_bool(0.5).then_some(numbered(step));
            let failure = *[ErrorKind::Other, NO_SUCH_NAME].choose(random).unwrap();
            let (before, began) = (*server.lock().unwrap(), Instant::now());
            let mut has_asked = false;
            let ask = || {
                has_asked = true;
                server.lock().unwrap().is_asked = true;
                let (name, server) = (name.clone(), server.clone());
                tokio::spawn(async move {
                    sleep(delay).await;
                    let mut server = server.lock().unwrap();
                    (server.is_asked, server.answered_at) = (false, Some(Instant::now()));
                    let kept = server.last_address.filter(|_| failure != NO_SUCH_NAME);
                    server.last_address = answer.or(kept);
                    name.record(answer.map(|it| vec![it]).ok_or(failure.into()));
                });
            };
            let patience = millis(random, &[50, 2_500, 60_000]);
            let _ = timeout(patience, name.refresh(ask)).await;

            let is_fresh = before.answered_at.is_some_and(|at| began < at + FRESH);
            assert_eq!(has_asked, !before.is_asked && !is_fresh, "seed {seed}");
            let limit = before.last_address.map_or(TIMEOUT, |_| REFRESH_TIMEOUT);
            assert!(began.elapsed() <= limit, "seed {seed}");
            if has_asked {
                let expected = delay.min(limit).min(patience);
                assert_eq!(began.elapsed(), expected, "seed {seed}");
            }
            let found = name.addresses("n1:7").map_err(|error| error.kind());
            let expected = server.lock().unwrap().last_address.ok_or(name::FAILED);
            assert_eq!(found, expected.map(|it| vec![it]), "seed {seed}");
        }
    }
}

#[test]
fn address_families_alternate() {
    let [a, b, c] = ["[::1]:1", "[::1]:2", "127.0.0.1:3"].map(|it| it.parse().unwrap());
    let name = Name::default();
    name.record(Ok(vec![a, b, c]));
    assert_eq!(name.addresses("n1:7").unwrap(), [a, c, b]);
}

#[derive(Clone, Copy, PartialEq)]
enum Host {
    Works,
    Off,
    Frozen,
    Refuses,
    NoRoute,
    Stranger,
}

#[tokio::test(start_paused = true)]
async fn any_working_address_is_found_soon_and_silence_is_no_refusal() {
    use Host::{Frozen, NoRoute, Off, Refuses, Stranger, Works};
    for seed in 0..1_000 {
        let random = &mut StdRng::seed_from_u64(seed);
        let count = random.random_range(1..6);
        let kinds = [Works, Off, Frozen, Refuses, NoRoute, Stranger];
        let hosts = &Vec::from_iter((0..count).map(|_| *kinds.choose(random).unwrap()));
        let open = |to: SocketAddr| async move {
            match hosts[usize::from(to.port())] {
                Off => timeout(TIMEOUT, pending()).await?,
                Refuses => Err(ErrorKind::ConnectionRefused.into()),
                NoRoute => Err(ErrorKind::NetworkUnreachable.into()),
                _ => Ok(usize::from(to.port())),
            }
        };
        let handshake = |index: usize| async move {
            match hosts[index] {
                Frozen => timeout(TIMEOUT, pending()).await?,
                Stranger => Err(ErrorKind::InvalidData.into()),
                _ => Ok(index),
            }
        };
        let began = Instant::now();
        let found = race((0..count).map(numbered).collect(), open, handshake).await;
        let expected = match hosts.iter().position(|host| *host == Works) {
            Some(index) => Ok(index),
            None if hosts.contains(&Stranger) => Err(ErrorKind::InvalidData),
            None if hosts.contains(&Off) || hosts.contains(&Frozen) => Err(ErrorKind::TimedOut),
            None if hosts.contains(&Refuses) => Err(ErrorKind::ConnectionRefused),
            None => Err(ErrorKind::NetworkUnreachable),
        };
        assert_eq!(found.map_err(|it| it.kind()), expected, "seed {seed}");
        if let Ok(index) = expected {
            let delays = hosts[..index].iter().map(|host| match host {
                Off => STAGGER,
                Frozen | Stranger => STAGGER + HANDSHAKE_STAGGER,
                _ => Duration::ZERO,
            });
            assert!(began.elapsed() <= delays.sum(), "seed {seed}");
        }
    }
}
