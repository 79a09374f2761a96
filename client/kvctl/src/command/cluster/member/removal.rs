//! `member remove`: confirms, removes the member, and reports what its disk gives access to.

use std::collections::BTreeSet;

use holdfast_client::{Client, Key, Member, Removal};
use holdfast_model::{app::AppName, rollout};
use serde::Serialize;
use serde_json::{Value as Json, json};

use super::{super::find_member, MemberView};
use crate::{
    command::context,
    convert::{
        text::count,
        time,
        view::{KeyView, join},
    },
    error::CommandError,
    prompt,
    session::Session,
};

/// Removes the member with this name or id; for a removed member, reports again.
pub(super) async fn remove(
    session: &Session,
    client: &Client,
    named: &str,
    skip_confirmation: bool,
) -> Result<(), CommandError> {
    let (member, was_removed) = find_member::resolve_for_removal(client, named).await?;
    confirm_unless(skip_confirmation || was_removed, &member)?;
    let removed = client.cluster().remove(member.id).await?;
    if let Ok(members) = client.cluster().member_list().await {
        context::learn(session, &members.members);
    }
    let Some(removal) = removed else {
        session
            .output
            .info(format_args!("{} was removed", member.name));
        return Ok(());
    };
    if session.is_json() {
        return session.output.json(&json!(RemovalView::new(&removal)));
    }
    let advice = "It has the key of the cluster CA, so its owner could issue certificates in any name. If its disk may be \
                  in the wrong hands, repeat the command with --compromised.";
    lines(&removal)
        .into_iter()
        .chain(removal.held_authority.then(|| advice.to_owned()))
        .try_for_each(|line| session.output.line(line))
}

pub(super) fn confirm_unless(yes: bool, member: &Member) -> Result<(), CommandError> {
    let question = format!(
        "This removes {} (id {}, {}) permanently; to return, it must join as a new member. Continue?",
        member.name, member.id, member.address
    );
    prompt::confirm_unless(yes, &question)
}

/// The report as text.
pub(super) fn lines(removal: &Removal) -> Vec<String> {
    let Removal { member, .. } = removal;
    let mut lines = vec![format!(
        "{} (id {}) was removed{}. Its certificate is rejected by all members.",
        member.name,
        member.id,
        removal
            .at
            .map_or_else(String::new, |at| format!(" at {} UTC", time::short(at)))
    )];
    lines.push(match removal.heard {
        Some(heard) => format!("Last contact: {} UTC.", time::short(heard)),
        None => "Last contact: unknown.".into(),
    });
    lines.push(
        "Anyone with its data folder can read all plaintext values stored there before the removal.".into(),
    );
    lines.extend(secret_lines(removal));
    lines
}

fn secret_lines(removal: &Removal) -> Vec<String> {
    let Some(epoch) = removal.epoch else {
        return vec![
            "The cluster does not know which secrets it could open: if there are any, rotate the keyring \
             and change them."
                .into(),
        ];
    };
    let Some(held) = removal.newest_held else {
        return vec!["It never had a key of the keyring, so it could not open any secrets.".into()];
    };
    let mut lines = vec![format!(
        "It could open {} (epoch {held} and earlier):",
        count(removal.secrets.len() as u64, "secret")
    )];
    let own = removal
        .secrets
        .iter()
        .filter(|it| app_of(&it.key).is_none());
    lines.extend(own.map(|secret| {
        let advice = if secret.changed_since {
            "changed since"
        } else {
            "not changed since: change it where it is used"
        };
        let versions = count(secret.revisions.len() as u64, "version");
        format!("  {}  {versions}, {advice}", secret.key)
    }));
    let readable = removal.secrets.iter().map(|it| &it.key);
    let all = readable.chain(removal.destroyed.iter().map(|it| &it.key));
    lines.extend(BTreeSet::from_iter(all.filter_map(app_of)).iter().map(|app| {
        format!("  the files of the app {app}: change the passwords in them, and run `kvctl app push {app}`")
    }));
    let destroyed = Vec::from_iter(
        removal
            .destroyed
            .iter()
            .filter(|it| app_of(&it.key).is_none()),
    );
    if !destroyed.is_empty() {
        lines.push("Destroyed meanwhile, but its data folder may still contain the keys:".into());
        lines.extend(destroyed.iter().map(|secret| {
            let versions = count(secret.revisions.len() as u64, "version");
            format!("  {}  {versions}", secret.key)
        }));
    }
    lines.push(if epoch > held {
        format!(
            "Epoch {epoch} was started without it; {} of {} not re-encrypted yet{}.",
            removal.to_rewrap,
            count(removal.versions, "version"),
            match removal.to_rewrap {
                0 => "",
                _ => " (`kvctl keyring rotate --wait` shows the progress)",
            }
        )
    } else {
        "No new epoch has been started yet: repeat the command.".into()
    });
    lines
}

/// The app whose files a secret is a part of.
fn app_of(key: &Key) -> Option<String> {
    let key = rollout::unstaged(key.as_bytes()).unwrap_or(key.as_bytes());
    AppName::of_key(key).map(|(name, _)| name.to_string())
}

#[derive(Serialize)]
pub(super) struct RemovalView<'a> {
    id: u64,
    member: MemberView<'a>,
    removed_at: Option<String>,
    revision: u64,
    heard_at: Option<String>,
    held_authority: bool,
    newest_held: Option<u64>,
    epoch: Option<u64>,
    secrets: Vec<Json>,
    destroyed: Vec<Json>,
    versions: u64,
    to_rewrap: u64,
}

impl<'a> RemovalView<'a> {
    pub(super) fn new(removal: &'a Removal) -> Self {
        let secrets = removal.secrets.iter().map(|secret| {
            let fields =
                json!({ "revisions": secret.revisions, "changed_since": secret.changed_since });
            join(KeyView::new(&secret.key), fields)
        });
        let destroyed = removal.destroyed.iter().map(|secret| {
            let fields = json!({ "revisions": secret.revisions });
            join(KeyView::new(&secret.key), fields)
        });
        Self {
            id: removal.member.id.0,
            member: MemberView::new(&removal.member),
            removed_at: removal.at.map(|at| at.to_string()),
            revision: removal.revision,
            heard_at: removal.heard.map(|at| at.to_string()),
            held_authority: removal.held_authority,
            newest_held: removal.newest_held,
            epoch: removal.epoch,
            secrets: secrets.collect(),
            destroyed: destroyed.collect(),
            versions: removal.versions,
            to_rewrap: removal.to_rewrap,
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_client::{DestroyedSecret, NodeId, ReadableSecret, Role, Timestamp};

    use super::*;

    fn removal() -> Removal {
        let member = Member {
            id: NodeId(3),
            name: "n3".to_owned(),
            address: "10.0.0.3:7101".to_owned(),
            role: Role::Voter,
            joined_at: Timestamp::default(),
        };
        let at = Timestamp::from_millis(1_700_000_000_000);
        Removal {
            revision: 9,
            heard: Some(at),
            held_authority: true,
            ..Removal::new(member, Some(at))
        }
    }

    #[test]
    fn report_includes_last_contact() {
        let output = lines(&removal()).join("\n").to_lowercase();
        for part in [
            "n3 (id 3) was removed at 2023-11-14 22:13:20 utc",
            "last contact: 2023-11-14",
            "does not know which secrets",
        ] {
            assert!(output.contains(part), "{part} in {output}");
        }
    }

    #[test]
    fn unknown_last_contact_is_reported() {
        let output = lines(&Removal {
            heard: None,
            ..removal()
        });
        assert!(output.join("\n").contains("Last contact: unknown"));
    }

    #[test]
    fn an_app_takes_one_line() {
        let parts = [
            "manifest",
            "manifest@role:rollout",
            "content/0123456789abcdef0123456789abcdef",
        ];
        let secret = |part| {
            let key = Key::new(format!("holdfast/apps/shop/files/{part}")).unwrap();
            ReadableSecret::new(key, vec![8], false)
        };
        let report = Removal {
            newest_held: Some(2),
            epoch: Some(3),
            secrets: parts.map(secret).into(),
            ..removal()
        };
        let output = lines(&report).join("\n");
        assert_eq!(output.matches("the files of the app shop").count(), 1);
        assert!(!output.contains("holdfast/apps"), "{output}");
    }

    #[test]
    fn report_lists_secrets_and_remaining_steps() {
        let secret = |key: &str, changed_since| {
            let key = holdfast_client::Key::new(key).unwrap();
            ReadableSecret::new(key, vec![8, 5], changed_since)
        };
        let mut report = Removal {
            newest_held: Some(2),
            epoch: Some(3),
            secrets: vec![secret("db/password", false), secret("api/token", true)],
            destroyed: vec![DestroyedSecret::new(
                holdfast_client::Key::new("old/pin").unwrap(),
                vec![4],
            )],
            versions: 40,
            to_rewrap: 7,
            ..removal()
        };
        let output = lines(&report).join("\n");
        for part in [
            "2 secrets (epoch 2 and earlier)",
            "db/password  2 versions, not changed since",
            "api/token  2 versions, changed since",
            "Destroyed meanwhile, but its data folder may still contain the keys:\n  old/pin  1 version",
            "7 of 40 versions not re-encrypted yet",
            "keyring rotate --wait",
        ] {
            assert!(output.contains(part), "{part} in {output}");
        }
        let json = json!(RemovalView::new(&report));
        assert_eq!(json["id"], 3);
        assert_eq!(json["secrets"][0]["key"], "db/password");
        report.epoch = Some(2);
        assert!(lines(&report).join("\n").contains("No new epoch"));
    }
}
