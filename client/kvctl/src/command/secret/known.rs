//! The secrets that an identity knows, for `secret list --known-to` and `identity revoke`.

use holdfast_client::{
    Client, Entry, Key, ReadError,
    admin::{Knowledge, KnownSecrets},
};

use crate::{
    convert::{text::count, time},
    output::Output,
};

/// Keeps the secrets whose value the identity knows or may know, and warns of what that may miss.
pub(crate) async fn retain(
    client: &Client,
    output: &Output,
    identity: &str,
    secrets: &mut Vec<Entry>,
) -> Result<KnownSecrets, ReadError> {
    let keys: Vec<Key> = secrets.iter().map(|secret| secret.key.clone()).collect();
    let known = client.audit().known_to(identity, &keys).await?;
    secrets.retain(|secret| known.secrets.contains_key(&secret.key));

    let with = |wanted| known.secrets.values().filter(|it| **it == wanted).count() as u64;
    if let number @ 1.. = with(Knowledge::Possible) {
        output.warn(format_args!(
            "this includes {} with a restored value, because {identity} knows a version that may have had it and is no longer kept",
            count(number, "secret")
        ));
    }
    if let number @ 1.. = with(Knowledge::NotCompared) {
        output.warn(format_args!(
            "this includes {} of which {identity} knows another version; comparing the values needs the right to reveal them \
             without a reason",
            count(number, "secret")
        ));
    }
    for gap in &known.gaps {
        output.warn(format_args!("the audit log is incomplete: {gap}"));
    }
    Ok(known)
}

/// Says how far back the audit log reaches.
pub(crate) fn reach(known: &KnownSecrets) -> String {
    match known.reach {
        Some(at) => format!("the audit log reaches back to {} UTC", time::short(at)),
        None => "the node does not say how far back the audit log reaches".to_owned(),
    }
}
