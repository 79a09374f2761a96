//! What people do on the admin page.

use std::time::Duration;

use holdfast_server::client::Form;
use rand::{RngExt as _, seq::IndexedRandom as _};
use serde_json::json;

use super::{
    edits,
    instance::Pending,
    leaks::PASSWORD_MARK,
    model::Edit,
    oracle::{Change, ShownForm},
    protocol::{Reply, Request},
    settings::{PREFIX, Version},
    steps::Effect,
    world::{World, others},
};
use crate::openssl::{ED25519, ORDINARY, P256, P384, P521, Pair, RSA, Shape};

pub(super) struct OpenForm {
    form: Form,
    shown: ShownForm,
}

pub(super) struct Upload {
    pub(super) fingerprint: String,
    /// The first line of its PEM, which differs between keys.
    pub(super) part_of_key: String,
    pub(super) reply: Reply,
    shape: Shape,
}

/// A write whose reply has not been read yet.
struct Sent {
    number: usize,
    pending: Pending,
}

impl World {
    pub(super) async fn save(&mut self) {
        let index = self.any_machine();
        let form = match self.open_form.take() {
            Some(earlier) => earlier,
            None => self.form(index).await,
        };
        let sent = self.send_any_save(index, form).await;
        let effect = match (self.finish(sent).await, self.version(index)) {
            (Reply::Written(_), Version::Older) => Effect::Saved,
            (Reply::Written(_), Version::Newer) => Effect::SavedByNewerVersion,
            (Reply::Invalid(_), _) => Effect::InvalidSaveRefused,
            _ => return,
        };
        self.effects.insert(effect);
    }

    pub(super) async fn save_twice_at_once(&mut self) {
        let (one, other) = (self.any_machine(), self.any_machine());
        let forms = (self.form(one).await, self.form(other).await);
        let first = self.send_any_save(one, forms.0).await;
        let second = self.send_any_save(other, forms.1).await;
        if let (Reply::Written(_), Reply::Conflict) | (Reply::Conflict, Reply::Written(_)) =
            (self.finish(first).await, self.finish(second).await)
        {
            self.effects.insert(Effect::OneOfTwoSavesWon);
        }
    }

    pub(super) async fn leave_form_open(&mut self) {
        let index = self.any_machine();
        self.open_form = Some(self.form(index).await);
    }

    pub(super) async fn save_stale_form(&mut self) {
        let index = self.any_machine();
        let (stale, newer) = (self.form(index).await, self.form(index).await);
        let mut replies = Vec::new();
        for form in [newer, stale] {
            let edits = edits::repair(&mut self.random);
            let sent = self.send_save(index, form, edits).await;
            replies.push(self.finish(sent).await);
        }
        match replies[..] {
            [Reply::Written(_), Reply::Written(_)] => panic!("a stale form was saved"),
            [Reply::Written(_), Reply::Conflict] => {
                self.effects.insert(Effect::StaleFormRefused);
            }
            _ => {}
        }
    }

    pub(super) async fn put_invalid(&mut self) {
        let index = self.any_machine();
        let (path, value) = edits::invalid(&mut self.random);
        let key = format!("{PREFIX}{}", path.join("/"));
        let change = Change::Edits(vec![Edit::Set(path, value.clone())]);
        let request = |note| Request::Put { key, value, note };
        let sent = self.send(index, change, None, request).await;
        self.finish(sent).await;
    }

    pub(super) async fn undo(&mut self) {
        let index = self.any_machine();
        let Some(&to) = self.oracle.acknowledged().choose(&mut self.random) else {
            return;
        };
        let newest = self.newest_acknowledged();
        let OpenForm { form, shown } = self.form(index).await;
        let request = |note| Request::Undo { form, to, note };
        let sent = self
            .send(index, Change::Undo(to), Some(shown), request)
            .await;
        if matches!(self.finish(sent).await, Reply::Written(_)) && to < newest {
            self.effects.insert(Effect::Undone);
        }
    }

    /// Saves settings that both versions accept.
    pub(super) async fn repair(&mut self) {
        let index = self.any_machine();
        let form = self.form(index).await;
        let edits = edits::repair(&mut self.random);
        let sent = self.send_save(index, form, edits).await;
        let reply = self.finish(sent).await;
        assert!(matches!(reply, Reply::Written(_)), "the repair has failed");
    }

    pub(super) async fn kill_during_save(&mut self) {
        let index = self.any_machine();
        let form = self.form(index).await;
        let sent = self.send_any_save(index, form).await;
        self.kill_soon(index).await;
        if matches!(self.finish(sent).await, Reply::Unknown) {
            self.effects.insert(Effect::SaveOutcomeUnknown);
        }
    }

    pub(super) async fn upload(&mut self) {
        let index = self.any_machine();
        let pending = self.send_upload(index).await;
        self.finish_upload(pending).await;
    }

    pub(super) async fn kill_during_upload(&mut self) {
        let index = self.any_machine();
        let pending = self.send_upload(index).await;
        self.kill_soon(index).await;
        self.finish_upload(pending).await;
    }

    /// Kills the instance that has a request, or another one, and leaves a majority.
    async fn kill_soon(&mut self, asked: usize) {
        let victim = if self.random.random() {
            asked
        } else {
            self.any_machine()
        };
        let delay = Duration::from_micros(1 << self.random.random_range(8..17));
        tokio::time::sleep(delay).await;
        self.kill(victim).await;
        for other in others(victim) {
            self.launch(other);
        }
    }

    async fn form(&mut self, index: usize) -> OpenForm {
        let not_before = self.newest_acknowledged();
        let form = match self.ask(index, Request::Form).await.reply().await {
            Reply::Form(form) => form,
            other => panic!("{index} shows no form: {other:?}"),
        };
        let json = serde_json::to_string(&form).unwrap();
        assert!(
            !json.contains(PASSWORD_MARK),
            "a form has a password: {json}"
        );
        println!("  {index} shows {}", form.settings);
        let shown = ShownForm {
            settings: form.settings.clone(),
            version: self.version(index),
            not_before,
        };
        OpenForm { form, shown }
    }

    async fn send_any_save(&mut self, index: usize, open: OpenForm) -> Sent {
        let version = self.version(index).min(open.shown.version);
        let edits = edits::any(&mut self.random, &open.form.settings, version);
        self.send_save(index, open, edits).await
    }

    async fn send_save(&mut self, index: usize, open: OpenForm, mut edits: Vec<Edit>) -> Sent {
        let OpenForm { mut form, shown } = open;
        let stamp = format!("stamp of write {}", self.oracle.next_number());
        edits.push(Edit::Set(vec!["stamp"], json!(stamp)));
        edits.iter().for_each(|edit| edit.apply(&mut form.settings));
        let in_set_up = self.random.random_bool(0.3);
        let request = |note| Request::Save {
            form,
            note,
            in_set_up,
        };
        self.send(index, Change::Edits(edits), Some(shown), request)
            .await
    }

    /// `request` gets the note.
    async fn send(
        &mut self,
        index: usize,
        change: Change,
        form: Option<ShownForm>,
        request: impl FnOnce(String) -> Request,
    ) -> Sent {
        let number = self.oracle.next_number();
        println!("  write {number} on {index}: {change:?}");
        self.oracle.begin(change, self.version(index), form);
        let pending = self.ask(index, request(number.to_string())).await;
        Sent { number, pending }
    }

    async fn finish(&mut self, sent: Sent) -> Reply {
        let reply = sent.pending.reply().await;
        println!("  write {}: {reply:?}", sent.number);
        self.oracle.end(sent.number, reply.clone());
        reply
    }

    async fn send_upload(&mut self, index: usize) -> Pending {
        let kind = [P256, P384, P521, ED25519, RSA]
            .choose(&mut self.random)
            .unwrap();
        let shape = *[ORDINARY, Shape::Version1]
            .choose(&mut self.random)
            .unwrap();
        println!("  upload on {index}: {kind}, {shape:?}");
        let pair = Pair::new(kind, shape);
        let (certificate, key) = (pair.certificate(), pair.key());
        self.uploads.push(Upload {
            fingerprint: pair.fingerprint(),
            part_of_key: key.lines().nth(1).unwrap().to_owned(),
            reply: Reply::Unknown,
            shape,
        });
        self.ask(index, Request::Upload { certificate, key }).await
    }

    async fn finish_upload(&mut self, pending: Pending) {
        let upload = self.uploads.last_mut().unwrap();
        upload.reply = pending.reply().await;
        println!("  upload: {:?}", upload.reply);
        if matches!(
            (&upload.reply, upload.shape),
            (Reply::Written(_), Shape::Version1)
        ) {
            self.effects.insert(Effect::UploadedVersion1);
        }
    }

    fn newest_acknowledged(&self) -> u64 {
        self.oracle.acknowledged().into_iter().max().unwrap_or(0)
    }
}
