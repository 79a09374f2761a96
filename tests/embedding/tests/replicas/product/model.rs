//! Settings as plain JSON with their passwords, and what each version of the product makes of them. It uses nothing of the SDK.

use serde_json::{Value as Json, json};

use super::settings::{self, FATAL_LIMIT, Version};

/// A change to one field or entry, in a form or in the model.
#[derive(Clone, Debug)]
pub(super) enum Edit {
    Set(Vec<&'static str>, Json),
    RemoveDirectory(&'static str),
    RenameDirectory(&'static str, &'static str),
    AddHook(Json),
    RemoveHook(usize),
    ReverseHooks,
}

impl Edit {
    pub(super) fn apply(&self, settings: &mut Json) {
        match self {
            Self::Set(path, value) => {
                *path.iter().fold(settings, |parent, name| &mut parent[name]) = value.clone();
            }
            Self::RemoveDirectory(name) => {
                if let Some(directories) = settings
                    .get_mut("directories")
                    .and_then(Json::as_object_mut)
                {
                    directories.remove(*name);
                }
            }
            Self::RenameDirectory(from, to) => {
                settings["directories"][to] = settings["directories"][from].take();
                Self::RemoveDirectory(from).apply(settings);
            }
            Self::AddHook(hook) => hooks(settings).push(hook.clone()),
            Self::RemoveHook(position) => drop(hooks(settings).remove(*position)),
            Self::ReverseHooks => hooks(settings).reverse(),
        }
    }
}

pub(super) fn initial() -> Json {
    let mut initial = settings::defaults();
    for (name, value) in settings::fixed() {
        initial[name] = json!(value);
    }
    initial
}

pub(super) fn is_valid(settings: &Json, version: Version) -> bool {
    let limit = |name| settings["limits"][name].as_u64();
    let limits = limit("low").zip(limit("high"));
    let has_good_limits = limits.is_some_and(|(low, high)| low != FATAL_LIMIT && low <= high);
    let knows_mode = version == Version::Newer || settings["mode"] != "audited";
    let has_passwords = directories(settings).all(|(_, it)| it["password"].is_string());
    let keeps_region = settings["region"] == initial()["region"];
    has_good_limits && knows_mode && has_passwords && keeps_region
}

/// The fields that a version has. Those without a value are `null`.
pub(super) fn view(settings: &Json, version: Version) -> Json {
    let mut view = json!({"directories": {}});
    for name in [
        "stamp", "limits", "ratio", "mode", "password", "hooks", "region", "license",
    ] {
        view[name] = settings[name].clone();
    }
    if version == Version::Newer {
        view["theme"] = settings["theme"].clone();
    }
    for (name, directory) in directories(settings) {
        let entry = &mut view["directories"][name];
        *entry = json!({"url": directory["url"], "password": directory["password"]});
        if version == Version::Newer {
            entry["token"] = directory["token"].clone();
        }
    }
    view
}

/// Like [`view`], but it only shows which secrets have a value, as a form does.
pub(super) fn masked_view(settings: &Json, version: Version) -> Json {
    let mut view = view(settings, version);
    mask(&mut view);
    view
}

fn mask(value: &mut Json) {
    value.as_array_mut().into_iter().flatten().for_each(mask);
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "password" | "token" | "license" => *field = field.is_string().into(),
            _ => mask(field),
        }
    }
}

fn hooks(settings: &mut Json) -> &mut Vec<Json> {
    settings["hooks"].as_array_mut().unwrap()
}

fn directories(settings: &Json) -> impl Iterator<Item = (&String, &Json)> {
    settings["directories"].as_object().into_iter().flatten()
}
