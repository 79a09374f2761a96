//! The named values inside a list or a document.

use holdfast_proto::Value;
use serde_json::Value as Json;

/// A named value inside a list or a document.
pub struct Part {
    /// With the positions in lists: `0/password`.
    pub path: String,
    /// The last part of the path.
    pub name: String,
    pub(super) value: Json,
}

/// Everything inside a list or a document. `NAME=value` and `{name: NAME, value: …}` have that name, too.
pub fn of(value: &Value) -> Vec<Part> {
    let json = match value {
        Value::List(items) => items.clone().into(),
        Value::Json(text) => serde_json::from_str(text).unwrap_or_default(),
        _ => return Vec::new(),
    };
    let mut parts = Vec::new();
    add_parts(&json, "", &mut parts);
    parts
}

fn add_parts(json: &Json, above: &str, parts: &mut Vec<Part>) {
    let mut named: Vec<(String, &Json)> = match json {
        Json::Array(items) => items
            .iter()
            .enumerate()
            .map(|(index, item)| (index.to_string(), item))
            .collect(),
        Json::Object(names) => names
            .iter()
            .map(|(name, item)| (name.clone(), item))
            .collect(),
        _ => Vec::new(),
    };
    let field = |names: [&str; 2]| {
        json.as_object()?
            .iter()
            .find(|(name, _)| names.contains(&&*name.to_lowercase()))
            .map(|(_, item)| item)
    };
    if let (Some(Json::String(name)), Some(value)) =
        (field(["name", "key"]), field(["value", "val"]))
    {
        named.extend((!value.is_array() && !value.is_object()).then(|| (name.clone(), value)));
    }
    // A pair, as in `[[password, X]]`.
    if let (false, Some([Json::String(name), value])) =
        (above.is_empty(), json.as_array().map(Vec::as_slice))
    {
        named.extend((value.is_string() || value.is_number()).then(|| (name.clone(), value)));
    }
    // The argument behind an option, as in `[redis-server, --requirepass, X]`.
    for pair in json
        .as_array()
        .into_iter()
        .flat_map(|items| items.windows(2))
    {
        let option = pair[0]
            .as_str()
            .filter(|option| option.starts_with("--") && !option.contains('='));
        let is_argument =
            pair[1].is_number() || pair[1].as_str().is_some_and(|text| !text.starts_with("--"));
        named.extend(
            option
                .filter(|_| is_argument)
                .map(|option| (option[2..].to_owned(), &pair[1])),
        );
    }
    for (name, item) in named {
        let path = format!("{above}{name}");
        if let (true, Some((name, text))) = (
            json.is_array(),
            item.as_str()
                .and_then(|text| text.split_once('=').or(text.split_once(": "))),
        ) {
            let (path, name, value) = (format!("{path}/{name}"), name.to_owned(), text.into());
            parts.push(Part { path, name, value });
        }
        add_parts(item, &format!("{path}/"), parts);
        // Of a list or table, the first item tells whether its name is that of secrets.
        let value = item.get(0).unwrap_or(item);
        let value = if value.is_array() || value.is_object() {
            Json::Null
        } else {
            value.clone()
        };
        parts.push(Part { path, name, value });
    }
}
