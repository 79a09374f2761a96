//! Files that are emptied, cut or removed, and a customer who does what the error says.
//!
//! Each damage begins with a copy of the same folders, so it is the only one.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use rand::{RngExt as _, rngs::StdRng};

use super::{
    disk::{copy_folder, files_in},
    world::{Acknowledged, World},
};
use crate::{
    product::protocol::{Repair, Reply, Request},
    site::until,
};

/// What a folder has been through, which decides what files it has.
#[derive(Clone, Copy, Debug)]
pub(super) enum Past {
    Founding,
    Snapshot,
    Recovery,
}

impl Past {
    pub(super) const ALL: [Self; 3] = [Self::Founding, Self::Snapshot, Self::Recovery];
}

#[derive(Debug)]
pub(super) struct Damage {
    /// Relative to the folder.
    file: PathBuf,
    harm: Harm,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    Emptied,
    Cut,
    Removed,
}

/// The intact folders of a stopped cluster.
pub(super) struct Original {
    folders: Vec<PathBuf>,
    /// The machine whose files are damaged.
    victim: usize,
    acknowledged: Acknowledged,
    /// Relative to the folder of the victim.
    backup: PathBuf,
    in_backup: Acknowledged,
    /// False if a single replica was killed. Nothing can prove then how far its log has reached.
    may_lose_log: bool,
}

impl Original {
    pub(super) async fn make(world: &mut World, past: Past) -> Self {
        let (all, victim) = (world.all(), world.any_machine());
        world.say(format!("the folder of {victim}, after a {past:?}"));
        world.start(&all).await;
        world.assert_works().await;
        match past {
            Past::Founding => {}
            Past::Snapshot => make_snapshot(world, victim).await,
            Past::Recovery => recover(world, victim).await,
        }
        world.assert_works().await;
        let backup = match world.machines[victim].ask(Request::Backup).await {
            Reply::Text(name) => Path::new("backups").join(name),
            other => panic!("no backup: {other:?}"),
        };
        let in_backup = world.acknowledged.clone();
        world.assert_works().await;

        // A single replica needs an orderly stop in some histories, so that its log is damaged at all.
        let may_be_killed = world.has_peers() || matches!(past, Past::Recovery);
        let is_orderly = !may_be_killed || world.random.random();
        if is_orderly {
            world.stop(&all).await;
        } else {
            world.kill(&all);
        }
        let copy_of = |index: &usize| world.site.dir(*index).with_extension("original");
        let folders = Vec::from_iter(all.iter().map(copy_of));
        for (machine, folder) in world.machines.iter().zip(&folders) {
            copy_folder(machine.dir(), folder);
        }
        Self {
            folders,
            victim,
            acknowledged: world.acknowledged.clone(),
            backup,
            in_backup,
            may_lose_log: is_orderly || world.has_peers(),
        }
    }

    pub(super) fn damages(&self) -> Vec<Damage> {
        let mut damages = Vec::new();
        for file in files_in(&self.folders[self.victim]) {
            for harm in [Harm::Emptied, Harm::Cut, Harm::Removed] {
                let file = file.clone();
                damages.push(Damage { file, harm });
            }
        }
        damages.retain(|damage| self.may_lose_log || !damage.hits_log());
        damages
    }

    pub(super) async fn try_damage(&self, world: &mut World, damage: &Damage) {
        world.say(format!("{damage:?}"));
        for (machine, folder) in world.machines.iter_mut().zip(&self.folders) {
            machine.kill();
            copy_folder(folder, machine.dir());
        }
        world.acknowledged = self.acknowledged.clone();
        damage.apply(world.machines[self.victim].dir(), &mut world.random);

        let start = world.machines[self.victim].launch(None);
        let mut peers = world.all();
        peers.retain(|index| *index != self.victim);
        world.start(&peers).await;
        match start.reply().await {
            Reply::Running(_) => {}
            Reply::NoStart(message) => {
                let heals = world.has_peers() && damage.hits_log() && damage.harm != Harm::Removed;
                let must_start = heals || damage.can_be_rebuilt();
                assert!(!must_start, "{damage:?} prevents the start: {message}");
                let dir = world.machines[self.victim].dir().to_str().unwrap();
                let names_cause = CAUSES.iter().any(|cause| message.contains(cause));
                assert!(names_cause && message.contains(dir), "no cause: {message}");
                self.follow(world, message).await;
            }
            other => panic!("{damage:?} prevents the start: {other:?}"),
        }
        world.assert_works().await;
        // What the first start has rebuilt or repaired must last.
        world.stop_or_kill(&[self.victim]).await;
        world.start(&[self.victim]).await;
        world.assert_works().await;
    }

    /// Tries the repair that the message names. If that is refused, its error must name another one.
    async fn follow(&self, world: &mut World, mut message: String) {
        let dir = world.machines[self.victim].dir().to_owned();
        let mut repairs = if world.has_peers() {
            vec![("Embedded::replace", Repair::Replace)]
        } else {
            vec![
                ("Embedded::recover", Repair::Recover),
                ("Embedded::restore", Repair::Restore(dir.join(&self.backup))),
            ]
        };
        loop {
            let named = repairs.iter().position(|(call, _)| message.contains(call));
            let (call, repair) =
                repairs.remove(named.unwrap_or_else(|| panic!("no repair: {message}")));
            world.say(format!("  {call} after: {message}"));
            let files = files_in(&dir);
            match world.machines[self.victim]
                .launch(Some(repair.clone()))
                .reply()
                .await
            {
                Reply::Running(_) => return self.note_repair(world, &repair, &files).await,
                Reply::NoStart(next) => message = next,
                other => panic!("no start after {call}: {other:?}"),
            }
        }
    }

    /// Forgets what the repair may lose. `files` were in the folder before it.
    async fn note_repair(&self, world: &mut World, repair: &Repair, files: &[PathBuf]) {
        let dir = world.machines[self.victim].dir().to_owned();
        match repair {
            Repair::Replace => assert_kept(&dir, files),
            Repair::Restore(_) => {
                assert_kept(&dir, files);
                world.acknowledged = self.in_backup.clone();
            }
            // The log may have ended before the named key was made.
            Repair::Recover => {
                let saves = world.saves_in_use(self.victim).await;
                if saves.is_empty() {
                    world.acknowledged.rows.clear();
                }
                let lost = &world.acknowledged.saves - &saves;
                assert!(
                    lost.first().is_none_or(|first| saves.last() < Some(first)),
                    "the saves {saves:?} have a gap"
                );
                world.acknowledged.saves = saves;
            }
        }
    }
}

impl Damage {
    fn apply(&self, dir: &Path, random: &mut StdRng) {
        let path = dir.join(&self.file);
        let length = match self.harm {
            Harm::Removed => return fs::remove_file(path).unwrap(),
            Harm::Emptied => 0,
            Harm::Cut => {
                // Zeros at the end may only be space for later.
                let last = fs::read(&path).unwrap().iter().rposition(|byte| *byte != 0);
                (last.unwrap_or(0) as f64 * random.random::<f64>()).ceil() as u64
            }
        };
        let file = File::options().write(true).open(path).unwrap();
        file.set_len(length).unwrap();
    }

    fn hits_log(&self) -> bool {
        self.file.extension().is_some_and(|it| it == "wal")
    }

    fn can_be_rebuilt(&self) -> bool {
        self.file.ends_with("FORMAT") || REBUILT.iter().any(|it| self.file.starts_with(it))
    }
}

async fn make_snapshot(world: &mut World, index: usize) {
    let dir = world.machines[index].dir().to_owned();
    world.stop(&[index]).await;
    let settings = fs::read_to_string(dir.join("node.toml")).unwrap();
    let settings = format!("archive_after_bytes = {SNAPSHOT_AFTER_BYTES}\n{settings}");
    fs::write(dir.join("node.toml"), settings).unwrap();
    world.start(&[index]).await;
    until("a snapshot", async || {
        world.put_ballast(index, SNAPSHOT_AFTER_BYTES).await;
        let files = files_in(&dir.join("data/archive"));
        files.iter().any(|file| !file.ends_with("FORMAT"))
    })
    .await;
}

/// The other machines lose their folders, and join again.
async fn recover(world: &mut World, survivor: usize) {
    let mut others = world.all();
    world.stop(&others).await;
    others.retain(|index| *index != survivor);
    for index in &others {
        fs::remove_dir_all(world.machines[*index].dir()).unwrap();
    }
    let start = world.machines[survivor].launch(Some(Repair::Recover));
    world.start(&others).await;
    let reply = start.reply().await;
    assert!(matches!(reply, Reply::Running(_)), "no recovery: {reply:?}");
}

fn assert_kept(dir: &Path, files: &[PathBuf]) {
    for file in files.iter().filter(|file| *file != Path::new("lock")) {
        let kept = dir.join("damaged-1").join(file);
        assert!(kept.exists(), "{} was not kept", file.display());
    }
}

/// The files and folders that never prevent a start, besides each `FORMAT`.
const REBUILT: [&str; 14] = [
    "audit",
    "backups",
    "client-caches",
    "data/log-end",
    "data/members",
    "data/node",
    "data/past",
    "data/reserve",
    "lock",
    "node.toml",
    "starts.json",
    "tls/ca.crt",
    "tls/ca.key",
    "tls/node.crt",
];
const CAUSES: [&str; 3] = ["is damaged", "is missing", "has lost"];
const SNAPSHOT_AFTER_BYTES: usize = 64 << 10;
