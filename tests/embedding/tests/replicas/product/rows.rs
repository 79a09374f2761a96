//! The encrypted rows of the product's database, and the life of their key.
//!
//! The operator retires old versions when each row was rewrapped after the last rotation. That decision rests only on the
//! replies, and never on the version that a row names, so nothing excuses a lost row.

use holdfast_server::client::transit::TransitKey;
use rand::seq::IndexedRandom as _;

use super::{
    leaks::PASSWORD_MARK,
    protocol::{KeyRequest, Reply, Request},
    steps::Effect,
    world::{MACHINES, World},
};
use crate::site::until;

#[derive(Default)]
pub(super) struct Rows {
    all: Vec<Row>,
    /// The version of the last acknowledged rotation, or 0.
    rotated_to: u32,
}

struct Row {
    plaintext: String,
    ciphertext: String,
    /// What [`Rows::rotated_to`] was before its last successful rewrap.
    rewrapped_after: u32,
}

impl Rows {
    fn awaiting_rewrap(&self) -> Vec<usize> {
        let awaits = |number: &usize| self.all[*number].rewrapped_after < self.rotated_to;
        (0..self.all.len()).filter(awaits).collect()
    }
}

impl World {
    /// Starts no other instance, so this one may have no majority.
    pub(super) async fn add_row(&mut self, index: usize) {
        let plaintext = format!("{PASSWORD_MARK}row {}", self.rows.all.len());
        let request = Request::Key(KeyRequest::Encrypt(plaintext.clone()));
        let reply = self.run(index).await.ask(request).reply().await;
        let Reply::Text(ciphertext) = reply else {
            panic!("{index} does not encrypt: {reply:?}");
        };
        println!("  row {} on {index}: {ciphertext}", self.rows.all.len());
        self.rows.all.push(Row {
            plaintext,
            ciphertext,
            rewrapped_after: 0,
        });
        let running = self.machines.iter().filter(|it| it.instance.is_some());
        if running.count() == 1 {
            self.effects.insert(Effect::EncryptedAlone);
        }
    }

    /// The rewrap follows at once, also on an instance that has not heard of the rotation.
    pub(super) async fn rotate_and_rewrap(&mut self) {
        self.rotate().await;
        self.rewrap().await;
    }

    /// Tries once. The cluster may refuse, for example because an instance is down.
    pub(super) async fn rewrap_and_retire(&mut self) -> bool {
        self.rewrap().await;
        self.rows.awaiting_rewrap().is_empty() && self.retire().await
    }

    /// While all instances run, nothing else may be needed to get rid of the old versions.
    pub(super) async fn replace_key(&mut self) {
        MACHINES.into_iter().for_each(|index| self.launch(index));
        until("a rotation", async || self.rotate().await).await;
        until("the retirement", async || self.rewrap_and_retire().await).await;
    }

    pub(super) async fn assert_rows_readable(&mut self, index: usize) {
        for number in 0..self.rows.all.len() {
            let ciphertext = self.rows.all[number].ciphertext.clone();
            let reply = self.ask_key(index, KeyRequest::Decrypt(ciphertext)).await;
            assert!(
                matches!(&reply, Reply::Text(text) if *text == self.rows.all[number].plaintext),
                "{index} does not read row {number}: {reply:?}"
            );
        }
    }

    async fn rotate(&mut self) -> bool {
        let index = self.any_machine();
        let reply = self.ask_key(index, KeyRequest::Rotate).await;
        println!("  rotation on {index}: {reply:?}");
        let Reply::Rotated(version) = reply else {
            return false;
        };
        self.rows.rotated_to = version;
        self.effects.insert(Effect::Rotated);
        true
    }

    /// Rewraps all rows at once, each on any running instance.
    async fn rewrap(&mut self) {
        let mut running = MACHINES.to_vec();
        running.retain(|index| self.machines[*index].instance.is_some());
        let mut sent = Vec::new();
        for number in self.rows.awaiting_rewrap() {
            let index = *running.choose(&mut self.random).unwrap_or(&0);
            let request = KeyRequest::Rewrap(self.rows.all[number].ciphertext.clone());
            sent.push((number, index, self.ask(index, Request::Key(request)).await));
        }
        for (number, index, pending) in sent {
            match pending.reply().await {
                Reply::Text(ciphertext) => {
                    println!("  row {number} is rewrapped on {index}: {ciphertext}");
                    self.store_rewrapped(number, ciphertext);
                }
                Reply::Refused(_) => {
                    self.effects.insert(Effect::RewrapRefused);
                }
                other => println!("  rewrap of row {number} on {index}: {other:?}"),
            }
        }
    }

    fn store_rewrapped(&mut self, number: usize, ciphertext: String) {
        let rotated_to = self.rows.rotated_to;
        // A later rewrap could hide this before a retirement shows it.
        assert!(
            TransitKey::version_of(&ciphertext) >= Some(rotated_to),
            "row {number} would be lost with the versions before {rotated_to}"
        );
        let row = &mut self.rows.all[number];
        (row.ciphertext, row.rewrapped_after) = (ciphertext, rotated_to);
        self.effects.insert(Effect::Rewrapped);
    }

    async fn retire(&mut self) -> bool {
        let index = self.any_machine();
        let request = KeyRequest::RetireBefore(self.rows.rotated_to);
        let reply = self.ask_key(index, request).await;
        println!("  retirement on {index}: {reply:?}");
        let Reply::Retired(versions) = reply else {
            return false;
        };
        if !versions.is_empty() {
            self.effects.insert(Effect::Retired);
        }
        true
    }

    async fn ask_key(&mut self, index: usize, request: KeyRequest) -> Reply {
        self.ask(index, Request::Key(request)).await.reply().await
    }
}
