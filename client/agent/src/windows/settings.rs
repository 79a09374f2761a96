//! The settings that Windows cannot follow.

use std::{
    collections::BTreeMap,
    path::{Component, Path},
};

use holdfast_os::{
    Directory, ForeignOwner,
    windows_names::{folded, is_storable},
};

use crate::settings::{InvalidField, SetSettings, Settings, SettingsError};

/// Removes the tables that are not ported, and names them.
pub(crate) fn take_unavailable(settings: &mut Settings) -> Vec<InvalidField> {
    let of_services = settings.services.drain(..).map(|service| {
        let why = "[[service]] is not available on Windows; let the failover cluster move the service, and see `kvagent wait`";
        InvalidField::new(service.table(), why)
    });
    let of_socket = settings.socket.take().map(|_| {
        let why = "the agent's socket is not available on Windows; give the service a context of its own, or use [vault]";
        InvalidField::new("socket", why)
    });
    of_services.chain(of_socket).collect()
}

/// Finds the names that Windows cannot store, or that differ only in their case.
pub(crate) fn check_names(sets: &[SetSettings]) -> Vec<InvalidField> {
    let (mut errors, mut seen) = (Vec::new(), BTreeMap::new());
    let is_stored = |part: Component<'_>| !matches!(part, Component::Normal(name) if !is_storable(&name.to_string_lossy()));
    for set in sets.iter().filter(|set| set.app.is_none()) {
        let own = set.paths();
        let folder = own
            .first()
            .filter(|_| set.is_in_folder())
            .cloned()
            .unwrap_or_default();
        let files = set.files.iter().map(|file| folder.join(&file.path));
        let of_name = Path::new(&set.name.to_file_name()).with_added_extension("json");
        for path in files.chain([of_name]) {
            let text = path.display().to_string().replace('/', r"\");
            let why = match seen.insert(folded(&text), text.clone()) {
                _ if !path.components().all(is_stored) => {
                    format!("Windows cannot store {text}; rename it")
                }
                Some(other) if other != text => {
                    format!("Windows cannot tell {other} from {text}; rename one")
                }
                _ => continue,
            };
            errors.push(InvalidField::new(set.table(), why));
        }
    }
    errors
}

/// Settings name hooks, and every user may create folders in most places.
pub(crate) fn check_writers(file: &Path) -> Result<(), SettingsError> {
    let is_writable = || {
        let file = holdfast_os::real_path(file).ok()?;
        let entry = Directory::open(file.parent()?)
            .ok()?
            .stat(file.file_name()?)
            .ok()??;
        Some(entry.access.is_world_writable())
    };
    let why = match ForeignOwner::of(file, None) {
        Some(owner) => owner.to_string(),
        None if is_writable() == Some(true) => {
            r"every user can change them, and so act as the agent; keep them in %ProgramData%\Holdfast".to_owned()
        }
        None => return Ok(()),
    };
    Err(SettingsError::Malformed {
        path: file.to_owned(),
        why,
    })
}
