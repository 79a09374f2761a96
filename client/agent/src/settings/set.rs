//! The settings of a set of files.

use std::{
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_app::{AppSettings, Scope};
use holdfast_model::report::CERTIFICATE_SET;
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};

use super::{
    CertificateSource, CheckSettings, DurationSetting, FileMode, FileSettings, Guard,
    HealthSettings, HookSettings, InvalidField, hook::in_start_order,
};

/// Files that are built and installed together.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SetSettings {
    /// Unique name of the set.
    pub(crate) name: SetName,
    /// Folder for the versions of the set; services use the link `current` in it.
    pub(super) folder: Option<PathBuf>,
    /// Whether each file is replaced at its own path instead. Each file is replaced atomically, but not all files
    /// together. Default: false.
    #[serde(default)]
    pub(super) single: bool,
    /// Whether the folder also has the real folder `watched`, for programs that miss the switch of a link. Default: false.
    #[serde(default)]
    pub(crate) watched: bool,
    /// Prefixes of the keys that the files use.
    pub(crate) prefixes: Vec<String>,
    /// Whether files may contain secrets, which are then stored on disk. Default: false.
    #[serde(default)]
    pub(crate) secrets: bool,
    /// Number of older versions to keep in the folder. Default: 2.
    #[serde(default = "default_keep")]
    pub(crate) keep: usize,
    /// Permissions of the folders. Default: 0755.
    #[serde(default = "default_folder_mode")]
    pub(crate) folder_mode: FileMode,
    /// Owner of folders and files, by name or number. Default: the agent's user.
    pub(crate) owner: Option<String>,
    /// Group of folders and files, by name or number. Default: the agent's group.
    pub(crate) group: Option<String>,
    /// Time without further changes before the set is installed, to combine several changes. Default: 50ms.
    #[serde(default = "default_settle")]
    pub(crate) settle: DurationSetting,
    /// Interval of comparing the disk with the installed set. Default: 30s.
    #[serde(default = "default_inspect")]
    pub(crate) inspect: DurationSetting,
    /// Protection against keys that were deleted by mistake.
    #[serde(default)]
    pub(crate) guard: Guard,
    /// Its files.
    #[serde(default, rename = "file")]
    pub(crate) files: Vec<FileSettings>,
    /// Instead of files: those of an app, at their real paths. `kvctl app attach` writes it.
    pub(crate) app: Option<AppSettings>,
    /// Program that checks the set before it is installed; for an app, before its hook.
    pub(crate) check: Option<CheckSettings>,
    /// Action after an installation.
    pub(crate) hook: Option<HookSettings>,
    /// How to find out whether the service works.
    pub(crate) health: Option<HealthSettings>,
    /// How long the service may be unhealthy after a change, before the last good files return. Default: 60s.
    pub(super) start_timeout: Option<DurationSetting>,
    /// For the set of a [`super::CertificateSettings`]: what its files are made from.
    #[serde(skip)]
    pub(crate) certificate: Option<CertificateSource>,
    /// The further units of the app whose service uses the files.
    #[serde(skip)]
    pub(super) more_units: Vec<String>,
}

/// The settings that say which files a set has, and which keys they contain.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Layout {
    pub(crate) prefixes: Vec<String>,
    pub(crate) files: Vec<FileSettings>,
}

/// The name of a set, which is also used in file names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SetName(String);

/// Where a set is installed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target<'a> {
    /// In versions in this folder.
    Folder(&'a Path),
    /// Each file at its own path.
    SingleFiles,
    /// At the paths that its manifest names.
    App(&'a AppSettings),
}

impl SetSettings {
    pub(crate) fn target(&self) -> Target<'_> {
        match (&self.app, &self.folder) {
            (Some(app), _) => Target::App(app),
            (None, Some(folder)) => Target::Folder(folder),
            (None, None) => Target::SingleFiles,
        }
    }

    /// `None` for a certificate, whose files follow from its keys.
    pub(crate) fn layout(&self) -> Option<Layout> {
        self.certificate.is_none().then(|| Layout {
            prefixes: self.prefixes.clone(),
            files: self.files.clone(),
        })
    }

    /// Whether the files of earlier settings can be installed in the same way as its own.
    pub(crate) fn can_install(&self, layout: &Layout) -> bool {
        let mut files = layout.files.iter();
        files.all(|file| file.check(self.single, &layout.prefixes).is_ok())
    }

    /// Whether the set is installed in versions.
    pub(crate) fn is_in_folder(&self) -> bool {
        self.folder.is_some()
    }

    /// The name of its table in messages about the settings.
    pub(crate) fn table(&self) -> String {
        match self.name.0.strip_prefix(CERTIFICATE_SET) {
            Some(name) => format!("certificate[{name}]"),
            None => format!("set[{}]", self.name),
        }
    }

    /// The paths that belong to this set only.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        match self.target() {
            Target::Folder(folder) => vec![folder.to_owned()],
            Target::SingleFiles => self.files.iter().map(|file| file.path.clone()).collect(),
            Target::App(app) => {
                let on_disk = |path: &String| Scope::of_path(&app.root, path).on_disk(path);
                app.paths.iter().map(on_disk).collect()
            }
        }
    }

    /// The unit, or the service of Windows, that uses the files.
    pub(crate) fn unit(&self) -> Option<&str> {
        let of_app = self.app.as_ref().and_then(|app| app.unit.as_deref());
        let of_hook = self.hook.as_ref().and_then(HookSettings::unit);
        let of_health = || self.health.as_ref().filter(|_| self.app.is_some())?.unit();
        of_app.or(of_hook).or_else(of_health)
    }

    /// That unit and those that belong to it, in the order in which they start.
    pub(crate) fn units(&self) -> Vec<&str> {
        in_start_order(self.unit(), &self.more_units)
    }

    /// Whether its health check only asks whether that unit is active.
    pub(crate) fn is_health_of_unit(&self) -> bool {
        self.health.as_ref().and_then(HealthSettings::unit) == self.unit()
    }

    pub(crate) fn start_timeout(&self) -> Duration {
        self.start_timeout
            .map_or(START_TIMEOUT, DurationSetting::get)
    }

    /// Whether local changes of its files are published.
    pub(crate) fn captures(&self) -> bool {
        self.app.as_ref().is_some_and(|app| app.capture)
    }

    pub(super) fn rebase(&mut self, folder: &Path) {
        if let Some(own) = &mut self.folder {
            *own = folder.join(&own);
        }
        self.files.iter_mut().for_each(|file| file.rebase(folder));
    }

    /// The result for each of its parts.
    pub(super) fn checks(&self) -> Vec<Result<(), InvalidField>> {
        let mut checks = match &self.app {
            Some(app) => vec![self.check_app(app)],
            None => vec![self.check_target(), self.check_content()],
        };
        for file in &self.files {
            let table = format!("file[{}]", file.path.display());
            let checked = file.check(self.single, &self.prefixes);
            checks.push(checked.map_err(|invalid| invalid.within(&table)));
            checks.push(self.check_path(&file.path, &table));
        }
        for (table, checked) in [
            ("guard", Some(self.guard.check())),
            ("check", self.check.as_ref().map(CheckSettings::check)),
            (
                "health",
                self.health.as_ref().map(|it| it.check().map(drop)),
            ),
            ("hook", self.hook.as_ref().map(HookSettings::check)),
        ] {
            checks.extend(checked.map(|it| it.map_err(|invalid| invalid.within(table))));
        }
        checks
    }

    fn check_app(&self, app: &AppSettings) -> Result<(), InvalidField> {
        app.scope()
            .map_err(|error| InvalidField::new("app.paths", error.to_string()))?;
        let has_own_files =
            self.folder.is_some() || self.single || self.watched || !self.files.is_empty();
        if has_own_files || !self.secrets || self.prefixes != [app.name.prefix()] {
            Err(InvalidField::new(
                "app",
                "the set of an app has its prefix and secrets, and no other files; repeat `kvctl app attach`",
            ))
        } else {
            Ok(())
        }
    }

    fn check_target(&self) -> Result<(), InvalidField> {
        if self.folder.is_some() == self.single {
            return Err(InvalidField::new(
                "folder",
                "specify either folder, or single = true with absolute paths of the files",
            ));
        }
        if self.watched && self.single {
            let why = "programs notice when a single file is replaced; remove it";
            return Err(InvalidField::new("watched", why));
        }
        if self.check.is_some() && self.single {
            let why = "single files have no folder to check; use folder instead of single";
            return Err(InvalidField::new("check", why));
        }
        Ok(())
    }

    fn check_content(&self) -> Result<(), InvalidField> {
        if self.prefixes.is_empty() {
            return Err(InvalidField::new("prefixes", "specify at least one prefix"));
        }
        let overlaps = |(index, prefix): (usize, &String)| {
            let others = self.prefixes.iter().enumerate();
            others
                .filter(|(other, _)| *other != index)
                .any(|(_, other)| prefix.starts_with(other.as_str()))
        };
        if self.prefixes.iter().enumerate().any(overlaps) {
            let why = "one prefix is part of another; remove the longer one";
            return Err(InvalidField::new("prefixes", why));
        }
        if self.files.is_empty() {
            return Err(InvalidField::new(
                "file",
                "the set has no files; add one with [[set.file]]",
            ));
        }
        Ok(())
    }

    /// Fails if another file has the same path, or needs it as a folder.
    fn check_path(&self, path: &Path, table: &str) -> Result<(), InvalidField> {
        let overlaps = |other: &&FileSettings| other.path.starts_with(path);
        match self.files.iter().filter(overlaps).count() {
            1 => Ok(()),
            _ => Err(InvalidField::new(
                format!("{table}.path"),
                "another file has this path or is below it; change one",
            )),
        }
    }
}

impl SetName {
    /// The name of a certificate's set. No set in the settings can have it.
    pub(super) fn of_certificate(name: &str) -> Self {
        Self(format!("{CERTIFICATE_SET}{name}"))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// For the names of its files. On Windows, a colon would name a stream.
    pub(crate) fn to_file_name(&self) -> String {
        self.0.replace(':', if cfg!(windows) { "=" } else { ":" })
    }
}

impl fmt::Display for SetName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for SetName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_name = (1..=MAX_NAME_BYTES).contains(&name.len())
            && !name.starts_with('.')
            && name.bytes().all(is_allowed);
        if is_name {
            Ok(Self(name))
        } else {
            Err(D::Error::custom(format!(
                "{name:?} is not a valid name of a set; use up to {MAX_NAME_BYTES} letters, digits, `-`, `_` and `.`"
            )))
        }
    }
}

const MAX_NAME_BYTES: usize = 64;
const START_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn default_keep() -> usize {
    2
}

pub(super) fn default_folder_mode() -> FileMode {
    FileMode::of(0o755)
}

pub(super) fn default_settle() -> DurationSetting {
    DurationSetting::of(Duration::from_millis(50))
}

pub(super) fn default_inspect() -> DurationSetting {
    DurationSetting::of(Duration::from_secs(30))
}
