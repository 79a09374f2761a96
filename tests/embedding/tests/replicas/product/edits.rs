//! What people type into a form, and the invalid values that a script writes past it.

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Value as Json, json};

use super::{
    leaks::PASSWORD_MARK,
    model::Edit,
    settings::{FATAL_LIMIT, Version},
};

/// Any changes to a form. They may leave it invalid or make it so.
pub(super) fn any(random: &mut StdRng, form: &Json, version: Version) -> Vec<Edit> {
    let mut edits = if random.random_bool(0.7) {
        repair(random)
    } else {
        Vec::new()
    };
    let name = *DIRECTORIES.choose(random).unwrap();
    let directory = |field, value| Edit::Set(vec!["directories", name, field], value);
    let url = json!(format!("ldap://{}", random.random::<u32>()));
    let exists = form["directories"][name].is_object();
    let unused = DIRECTORIES
        .iter()
        .find(|it| form["directories"][it].is_null());
    match random.random_range(0..5) {
        0 if exists => edits.push(Edit::RemoveDirectory(name)),
        1 if exists => edits.push(directory("url", url)),
        2 if exists && version == Version::Newer => {
            edits.push(directory("token", password(random)))
        }
        // The older version would lose the token.
        3 if let Some(unused) = unused
            && exists
            && version == Version::Newer =>
        {
            edits.push(Edit::RenameDirectory(name, unused))
        }
        _ => edits.extend([
            directory("url", url),
            directory("password", password(random)),
        ]),
    }
    edits.extend(of_hooks(random, form));
    let field = |name, value| Edit::Set(vec![name], value);
    edits.push(match random.random_range(0..11) {
        0 | 1 => field("password", password(random)),
        2 => field("password", Json::Null),
        3 => Edit::Set(vec!["limits", "high"], json!(0)),
        4 | 5 if version == Version::Newer => {
            field("theme", json!(format!("theme {}", random.random::<u32>())))
        }
        6..=8 if version == Version::Newer => field("mode", json!("audited")),
        9 => field("region", json!("south")),
        _ => field(
            "ratio",
            json!(random.random::<f64>() * 10_f64.powi(random.random_range(-300..300))),
        ),
    });
    edits
}

fn of_hooks(random: &mut StdRng, form: &Json) -> Option<Edit> {
    let count = form["hooks"].as_array().unwrap().len();
    let url = format!("https://{}", random.random::<u32>());
    match random.random_range(0..5) {
        0 => None,
        1 if count > 0 => Some(Edit::RemoveHook(random.random_range(0..count))),
        2 | 3 if count > 1 => Some(Edit::ReverseHooks),
        _ => Some(Edit::AddHook(
            json!({"url": url, "token": password(random)}),
        )),
    }
}

/// Makes any settings valid for both versions.
pub(super) fn repair(random: &mut StdRng) -> Vec<Edit> {
    let low = random.random_range(1..MAX_LIMIT);
    vec![
        Edit::Set(vec!["limits", "low"], json!(low)),
        Edit::Set(vec!["limits", "high"], json!(low + 1)),
        Edit::Set(vec!["mode"], json!(["open", "closed"].choose(random))),
        Edit::RemoveDirectory(BROKEN),
    ]
}

/// A path and a value that make any settings invalid for both versions.
pub(super) fn invalid(random: &mut StdRng) -> (Vec<&'static str>, Json) {
    match random.random_range(0..4) {
        0 => (vec!["limits", "low"], json!("many")),
        1 => (vec!["limits", "low"], json!(MAX_LIMIT + 1)),
        2 => (vec!["limits", "low"], json!(FATAL_LIMIT)),
        _ => (
            vec!["directories", BROKEN, "url"],
            json!("ldap://without-password"),
        ),
    }
}

fn password(random: &mut StdRng) -> Json {
    json!(format!("{PASSWORD_MARK}{}", random.random::<u32>()))
}

const DIRECTORIES: [&str; 3] = ["corp", "a/b", "é@example.org"];
const BROKEN: &str = "broken";
const MAX_LIMIT: u64 = 1_000_000;
