//! Finds a member by the name or id given on the command line.

use holdfast_client::{Client, Member, NodeId};

use crate::error::CommandError;

/// The id of the member.
pub(crate) async fn resolve(client: &Client, named: &str) -> Result<NodeId, CommandError> {
    let members = client.cluster().member_list().await?.members;
    find(&members, named)
}

/// Like [`resolve`], but also finds removed members; of several with the same name, the latest. Returns whether the
/// member was removed before.
pub(crate) async fn resolve_for_removal(
    client: &Client,
    named: &str,
) -> Result<(Member, bool), CommandError> {
    let known = client.cluster().member_list().await?;
    match find(&known.members, named) {
        Ok(id) => known.members.into_iter().find(|member| member.id == id),
        Err(unknown) => {
            let is_meant =
                |member: &&Member| member.name == named || named.parse() == Ok(member.id.0);
            let before = known.removed.iter().rev().find(is_meant).cloned();
            return before.map(|member| (member, true)).ok_or(unknown);
        }
    }
    .map(|member| (member, false))
    .ok_or_else(|| CommandError::failed(format!("no member is named {named}")))
}

pub(super) fn find(members: &[Member], named: &str) -> Result<NodeId, CommandError> {
    let by_name = members.iter().find(|member| member.name == named);
    let by_id = || {
        members
            .iter()
            .find(|member| named.parse() == Ok(member.id.0))
    };
    by_name
        .or_else(by_id)
        .map(|member| member.id)
        .ok_or_else(|| {
            let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
            CommandError::failed(format!(
                "no member has the name or id {named}; nothing was changed. Members: {}",
                names.join(", ")
            ))
        })
}

#[cfg(test)]
mod tests {
    use holdfast_client::{Role, Timestamp};

    use super::*;

    #[test]
    fn member_name_takes_precedence_over_its_id() {
        let member = |id, name: &str| Member {
            id: NodeId(id),
            name: name.to_owned(),
            address: String::new(),
            role: Role::Voter,
            joined_at: Timestamp::default(),
        };
        let members = [member(1, "2"), member(2, "n2")];
        assert_eq!(find(&members, "n2").unwrap(), NodeId(2));
        assert_eq!(find(&members, "2").unwrap(), NodeId(1));
        assert_eq!(find(&members, "1").unwrap(), NodeId(1));
        let failure = find(&members, "n3").unwrap_err();
        assert!(format!("{failure:?}").contains("Members: 2, n2"));
    }
}
