//! The steps of a history, and the effects that show that they have tested something.

use rand::{
    RngExt as _, SeedableRng as _,
    rngs::StdRng,
    seq::{IndexedRandom as _, SliceRandom as _},
};

use super::world::World;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Save,
    SaveTwiceAtOnce,
    /// A person leaves a form open. A later save uses it, on any instance.
    OpenForm,
    /// Another save comes between a form and its save.
    SaveStaleForm,
    PutInvalid,
    Undo,
    Upload,
    AddRow,
    RotateAndRewrap,
    RewrapAndRetire,
    /// Rotates, and repeats rewrap and retirement until they succeed.
    ReplaceKey,
    Kill,
    KillDuringSave,
    KillDuringUpload,
    /// One instance then starts alone, and adds a row.
    KillAll,
    Restart,
    ChangeVersion,
    Replace,
    ChangeClusterSecret,
    ChangeRecoverySecret,
}

/// Each history has all of these, and some of them again.
const STEPS: [Step; 27] = [
    Step::Save,
    Step::Save,
    Step::Save,
    Step::SaveTwiceAtOnce,
    Step::SaveTwiceAtOnce,
    Step::OpenForm,
    Step::SaveStaleForm,
    Step::PutInvalid,
    Step::PutInvalid,
    Step::Undo,
    Step::Undo,
    Step::Upload,
    Step::AddRow,
    Step::RotateAndRewrap,
    Step::RotateAndRewrap,
    Step::RewrapAndRetire,
    Step::ReplaceKey,
    Step::Kill,
    Step::KillDuringSave,
    Step::KillDuringUpload,
    Step::KillAll,
    Step::Restart,
    Step::ChangeVersion,
    Step::ChangeVersion,
    Step::Replace,
    Step::ChangeClusterSecret,
    Step::ChangeRecoverySecret,
];
const FURTHER_STEPS: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    Saved,
    SavedByNewerVersion,
    OneOfTwoSavesWon,
    StaleFormRefused,
    InvalidSaveRefused,
    SaveOutcomeUnknown,
    Undone,
    UploadedVersion1,
    RestartedWithRejectedSettings,
    StartedAlone,
    ReplacedWithRejectedSettings,
    LockHadSeveralHolders,
    EncryptedAlone,
    Rotated,
    RewrapRefused,
    Rewrapped,
    Retired,
}

impl Effect {
    pub(super) const ALL: [Self; 17] = [
        Self::Saved,
        Self::SavedByNewerVersion,
        Self::OneOfTwoSavesWon,
        Self::StaleFormRefused,
        Self::InvalidSaveRefused,
        Self::SaveOutcomeUnknown,
        Self::Undone,
        Self::UploadedVersion1,
        Self::RestartedWithRejectedSettings,
        Self::StartedAlone,
        Self::ReplacedWithRejectedSettings,
        Self::LockHadSeveralHolders,
        Self::EncryptedAlone,
        Self::Rotated,
        Self::RewrapRefused,
        Self::Rewrapped,
        Self::Retired,
    ];
}

/// Each step has a seed of its own, so that a race in one step does not change the choices of the next.
pub(super) fn generate(seed: u64) -> Vec<(Step, u64)> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut steps = STEPS.to_vec();
    steps.extend((0..FURTHER_STEPS).map(|_| *STEPS.choose(&mut random).unwrap()));
    steps.shuffle(&mut random);
    steps
        .into_iter()
        .map(|step| (step, random.random()))
        .collect()
}

impl World {
    pub(super) async fn take(&mut self, step: Step, seed: u64) {
        self.random = StdRng::seed_from_u64(seed);
        match step {
            Step::Save => self.save().await,
            Step::SaveTwiceAtOnce => self.save_twice_at_once().await,
            Step::OpenForm => self.leave_form_open().await,
            Step::SaveStaleForm => self.save_stale_form().await,
            Step::PutInvalid => self.put_invalid().await,
            Step::Undo => self.undo().await,
            Step::Upload => self.upload().await,
            Step::AddRow => {
                let index = self.any_machine();
                self.add_row(index).await;
            }
            Step::RotateAndRewrap => self.rotate_and_rewrap().await,
            Step::RewrapAndRetire => {
                self.rewrap_and_retire().await;
            }
            Step::ReplaceKey => self.replace_key().await,
            Step::Kill => self.kill_any().await,
            Step::KillDuringSave => self.kill_during_save().await,
            Step::KillDuringUpload => self.kill_during_upload().await,
            Step::KillAll => self.kill_all().await,
            Step::Restart => self.restart().await,
            Step::ChangeVersion => self.change_version().await,
            Step::Replace => self.replace().await,
            Step::ChangeClusterSecret => self.change_cluster_secret().await,
            Step::ChangeRecoverySecret => self.change_recovery_secret().await,
        }
    }
}
