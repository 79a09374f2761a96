//! The templates and programs that root would refuse, because another user can change them.

use holdfast_os::guarded_fs;

use super::paths;
use crate::settings::Settings;

pub(super) fn problems(settings: &Settings) -> Vec<String> {
    let templates = settings.sets.iter().flat_map(|set| {
        let templates = set.files.iter().filter_map(|file| file.template.clone());
        templates.map(|path| (set.table(), path))
    });
    let of_services = settings.services.iter().map(|service| {
        let command = service.exec.as_deref().unwrap_or_default();
        (service.table(), command)
    });
    let of_escrow = settings.escrow.iter().flat_map(|escrow| {
        [&escrow.exec, &escrow.check].map(|command| (escrow.table(), command.as_slice()))
    });
    let of_tables = of_services.chain(of_escrow);
    let programs = of_tables.filter_map(|(table, command)| Some((table, command.first()?.into())));
    let programs = programs.chain(paths::hook_programs(settings));
    let found =
        programs.filter_map(|(table, name)| Some((table, holdfast_os::find_program(name)?)));
    let refused = templates.chain(found).filter_map(|(table, path)| {
        let refusal = guarded_fs::check_trusted(&path).err()?;
        Some(format!("{table}: {refusal}"))
    });
    refused.collect()
}
