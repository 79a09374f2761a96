//! The machines of one history, what the customer has entrusted to them, and the checks that they still have it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    fs,
    ops::Range,
    time::{Duration, Instant, SystemTime},
};

use holdfast_server::client::certificates::CertificateChain;
use rand::{RngExt as _, rngs::StdRng};
use serde_json::{Value as Json, json};

use super::machine::Machine;
use crate::{
    product::{
        leaks::PASSWORD_MARK,
        protocol::{KeyRequest, Reply, Request, Running},
    },
    site::Site,
};

pub(super) struct World {
    pub(super) random: StdRng,
    pub(super) machines: Vec<Machine>,
    pub(super) acknowledged: Acknowledged,
    name: String,
    began: Instant,
    next_number: u64,
    /// Last, so that the disks are unmounted before their folder is deleted.
    pub(super) site: Site,
}

/// What no fault may take away.
#[derive(Clone, Default)]
pub(super) struct Acknowledged {
    /// Each save adds a directory with its number, so a later save does not hide its loss.
    pub(super) saves: BTreeSet<u64>,
    /// The ciphertext of each plaintext.
    pub(super) rows: BTreeMap<String, String>,
}

impl World {
    pub(super) fn new(name: String, replicas: usize, random: StdRng) -> Self {
        let site = Site::new(replicas);
        let machines = (0..replicas).map(|index| Machine::new(&site, index));
        Self {
            random,
            machines: machines.collect(),
            acknowledged: Acknowledged::default(),
            name,
            began: Instant::now(),
            next_number: 0,
            site,
        }
    }

    pub(super) fn say(&self, text: impl Display) {
        println!("{}, {:.1?}: {text}", self.name, self.began.elapsed());
    }

    pub(super) fn all(&self) -> Vec<usize> {
        (0..self.machines.len()).collect()
    }

    pub(super) fn any_machine(&mut self) -> usize {
        self.random.random_range(0..self.machines.len())
    }

    pub(super) fn has_peers(&self) -> bool {
        self.machines.len() > 1
    }

    /// Waits until the programs run.
    pub(super) async fn start(&mut self, machines: &[usize]) {
        let launch = |index: &usize| (*index, self.machines[*index].launch(None));
        for (index, start) in Vec::from_iter(machines.iter().map(launch)) {
            let reply = start.reply().await;
            assert!(
                matches!(reply, Reply::Running(_)),
                "{index} does not start: {reply:?}"
            );
        }
    }

    pub(super) async fn stop(&mut self, machines: &[usize]) {
        self.say(format!("  {machines:?} stop"));
        for index in machines {
            self.machines[*index].stop().await;
        }
    }

    pub(super) fn kill(&mut self, machines: &[usize]) {
        self.say(format!("  {machines:?} are killed"));
        for index in machines {
            self.machines[*index].kill();
        }
    }

    pub(super) async fn stop_or_kill(&mut self, machines: &[usize]) {
        if self.random.random() {
            self.stop(machines).await;
        } else {
            self.kill(machines);
        }
    }

    pub(super) async fn restart_all(&mut self) {
        self.stop_or_kill(&self.all()).await;
        self.start(&self.all()).await;
    }

    /// The save may be refused. Fails if the page shows no form.
    pub(super) async fn try_save(&mut self, index: usize) -> Result<Reply, String> {
        let mut form = match self.machines[index].ask(Request::Form).await {
            Reply::Form(form) => form,
            other => return Err(format!("{index} shows no form: {other:?}")),
        };
        let number = self.new_number();
        form.settings["directories"][directory_name(number)] = directory(number);
        let note = number.to_string();
        let in_set_up = false;
        let reply = self.machines[index]
            .ask(Request::Save {
                form,
                note,
                in_set_up,
            })
            .await;
        if matches!(reply, Reply::Written(_)) {
            self.acknowledged.saves.insert(number);
        }
        Ok(reply)
    }

    /// Repeats a save until it is acknowledged.
    pub(super) async fn save(&mut self, index: usize) {
        eventually(async || match self.try_save(index).await? {
            Reply::Written(_) => Ok(()),
            other => Err(format!("{index} does not save: {other:?}")),
        })
        .await;
    }

    /// Makes the log longer by about `bytes`.
    pub(super) async fn put_ballast(&mut self, index: usize, bytes: usize) -> Reply {
        let request = Request::Put {
            key: "ballast".to_owned(),
            value: format!("{}{}", self.new_number(), "x".repeat(bytes)).into(),
            note: String::new(),
        };
        self.machines[index].ask(request).await
    }

    pub(super) async fn add_row(&mut self, index: usize) {
        let plaintext = format!("row {}", self.new_number());
        let request = Request::Key(KeyRequest::Encrypt(plaintext.clone()));
        match self.machines[index].ask(request).await {
            Reply::Text(ciphertext) => self.acknowledged.rows.insert(plaintext, ciphertext),
            other => panic!("{index} does not encrypt: {other:?}"),
        };
    }

    /// Every machine saves, encrypts and has all that was acknowledged, and its certificates are valid.
    pub(super) async fn assert_works(&mut self) {
        for index in self.all() {
            self.save(index).await;
            self.add_row(index).await;
        }
        let acknowledged = self.acknowledged.clone();
        for index in self.all() {
            self.assert_has(index, &acknowledged).await;
            eventually(async || self.check_certificates(index).await).await;
        }
    }

    pub(super) async fn assert_has(&mut self, index: usize, expected: &Acknowledged) {
        eventually(async || {
            let lost = &expected.saves - &self.saves_in_use(index).await;
            if lost.is_empty() {
                return Ok(());
            }
            Err(format!("{index} lacks the saves {lost:?}"))
        })
        .await;
        for (plaintext, ciphertext) in &expected.rows {
            let request = Request::Key(KeyRequest::Decrypt(ciphertext.clone()));
            let reply = self.machines[index].ask(request).await;
            let is_right = matches!(&reply, Reply::Text(text) if text == plaintext);
            assert!(is_right, "{index} does not decrypt {plaintext}: {reply:?}");
        }
    }

    /// The saves whose directories the program has, with their passwords.
    pub(super) async fn saves_in_use(&mut self, index: usize) -> BTreeSet<u64> {
        let directories = &self.status(index).await.settings["directories"];
        let is_in_use = |number: &u64| directories[directory_name(*number)] == directory(*number);
        (0..self.next_number).filter(is_in_use).collect()
    }

    /// By the right clock.
    async fn check_certificates(&mut self, index: usize) -> Result<(), String> {
        check_valid("the page's certificate", self.status(index).await.validity)?;
        for name in ["tls/ca.crt", "tls/node.crt"] {
            let pem = fs::read(self.machines[index].dir().join(name)).unwrap();
            let chain = CertificateChain::from_pem(&pem).unwrap();
            check_valid(name, chain.info().not_before..chain.info().not_after)?;
        }
        Ok(())
    }

    async fn status(&mut self, index: usize) -> Running {
        match self.machines[index].ask(Request::Status).await {
            Reply::Running(running) => running,
            other => panic!("{index} has no status: {other:?}"),
        }
    }

    fn new_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }
}

/// Repeats a check until it passes. Panics with its last error at the deadline.
pub(super) async fn eventually(mut check: impl AsyncFnMut() -> Result<(), String>) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(why) = check().await {
        assert!(Instant::now() < deadline, "{why}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn check_valid(name: &str, validity: Range<SystemTime>) -> Result<(), String> {
    let now = SystemTime::now();
    if validity.contains(&now) {
        return Ok(());
    }
    Err(format!(
        "{name} is valid in {validity:?}, and not at {now:?}"
    ))
}

fn directory_name(number: u64) -> String {
    format!("save-{number}")
}

fn directory(number: u64) -> Json {
    json!({"url": format!("ldap://{number}"), "password": format!("{PASSWORD_MARK}{number}")})
}

/// Cluster time is set back half a minute after the clocks, and the certificates follow it.
const PATIENCE: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
