//! Applying committed commands.

use bytes::Bytes;
use holdfast_core::{
    Command, CommandError, Context, Reason, Refusal, Reply, RetiredValue, State, VersionId, apply,
};
use parking_lot::RwLockUpgradableReadGuard;

use super::{Applied, StateHashes, Store};

/// Committed commands, in order.
pub struct CommandBatch(Vec<(Context, Result<Command, CommandError>)>);

/// What a batch leaves for its proposers and for the version history.
#[derive(Default)]
struct Effects {
    replies: Vec<Reply>,
    retired: Vec<RetiredValue>,
    forgotten: Vec<VersionId>,
    /// By how many bytes the state has shrunk.
    freed: isize,
}

impl CommandBatch {
    /// A command that does not decode will be refused, on every node alike.
    pub fn decode(commands: impl Iterator<Item = (Context, Bytes)>) -> Self {
        let decoded = commands.map(|(context, bytes)| (context, Command::decode(bytes)));
        Self(decoded.collect())
    }

    /// Whether applying it may take so long that it needs a thread of its own.
    pub fn may_take_long(&self) -> bool {
        let mut commands = self.0.iter().flat_map(|(_, command)| command);
        commands.any(|command| command.body.may_remove_many())
    }

    fn apply_to(self, applied: &mut Applied) -> Effects {
        let mut effects = Effects::default();
        let held = held_bytes(&applied.state);
        let mut commands = self.0.into_iter().peekable();
        while let Some((context, command)) = commands.next() {
            let reply = match command {
                Ok(command) => {
                    let outcome = apply(&mut applied.state, context, command);
                    effects.retired.extend(outcome.retired);
                    effects.forgotten.extend(outcome.pruned);
                    outcome.reply
                }
                Err(error) => {
                    tracing::error!(index = context.index, %error, "refused a committed command that does not decode");
                    let why = format!("the command cannot be read: {error}");
                    Reply::refused(applied.state.revision(), Refusal::new(Reason::Invalid, why))
                }
            };
            effects.replies.push(reply);
            applied.index = context.index;
            if commands.peek().is_none() || StateHashes::is_milestone(context.index) {
                let hash = applied.state.hash();
                applied.hashes.insert(context.index, hash);
            }
        }
        effects.freed = held - held_bytes(&applied.state);
        effects
    }
}

impl Store {
    /// Like [`Store::apply_batch`], for encoded commands.
    pub fn apply(&self, commands: impl Iterator<Item = (Context, Bytes)>) -> Vec<Reply> {
        self.apply_batch(CommandBatch::decode(commands))
    }

    /// Applies commands, and returns a reply for each. Readers see all of them or none. Watchers hear of the new revisions by
    /// [`Store::notify_watchers`].
    pub fn apply_batch(&self, batch: CommandBatch) -> Vec<Reply> {
        if batch.may_take_long() {
            return self.apply_to_copy(batch);
        }
        let mut applied = self.0.state.write();
        let effects = batch.apply_to(&mut applied);
        // Before the lock is released, so that readers find every value in the state or in the history.
        self.0.history.insert(effects.retired, effects.freed);
        self.0.history.remove(effects.forgotten);
        effects.replies
    }

    /// Readers use the earlier state meanwhile. They include the answers to heartbeats.
    fn apply_to_copy(&self, batch: CommandBatch) -> Vec<Reply> {
        let current = self.0.state.upgradable_read();
        let mut next = current.clone();
        let effects = batch.apply_to(&mut next);
        self.0.history.insert(effects.retired, effects.freed);
        let mut current = RwLockUpgradableReadGuard::upgrade(current);
        let earlier = std::mem::replace(&mut *current, next);
        self.0.history.remove(effects.forgotten);
        drop(current);
        // This may free many keys.
        drop(earlier);
        effects.replies
    }
}

/// The memory for current values, and for replaced ones that the version history has not taken over yet.
fn held_bytes(state: &State) -> isize {
    let usage = state.usage();
    (usage.state_bytes - usage.history_bytes + usage.recent_bytes) as isize
}
