//! From the claims of the provider to a name and roles.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::Value as Json;

use super::{problem::Problem, settings::ProviderSettings};
use crate::convert::text::hex;

pub(super) type Claims = serde_json::Map<String, Json>;

#[derive(Debug)]
pub(super) struct Person {
    /// The name of the identity, without `sso.`.
    pub(super) name: String,
    /// Issuer and subject. Unlike a name, they never pass to someone else.
    pub(super) subject: String,
    pub(super) roles: Vec<String>,
}

impl Person {
    pub(super) fn of(
        claims: &Claims,
        settings: &ProviderSettings,
        roles: &BTreeMap<String, Vec<String>>,
    ) -> Result<Self, Problem> {
        let subject = claims.get("sub").and_then(Json::as_str);
        let subject = format!("{} {}", settings.issuer, subject.unwrap_or_default());
        let name = claim(claims, &settings.name_claim).and_then(Json::as_str);
        let name = name.filter(|name| !name.is_empty()).ok_or_else(|| {
            Problem::misconfigured(format!(
                "The provider sends no claim {}. Set `name_claim` to one of: {}.",
                settings.name_claim,
                Vec::from_iter(claims.keys().map(String::as_str)).join(", ")
            ))
        })?;
        let is_unverified = |verified: &Json| *verified == false || verified == "false";
        if settings.name_claim == "email" && claims.get("email_verified").is_some_and(is_unverified)
        {
            return Err(Problem::refused(
                "Your email address is not verified",
                "Verify it in your company account, and sign in again.",
            ));
        }
        let groups = match claim(claims, &settings.groups_claim) {
            Some(Json::Array(groups)) => groups.as_slice(),
            one => one.map(std::slice::from_ref).unwrap_or_default(),
        };
        let roles = groups.iter().filter_map(|group| roles.get(group.as_str()?));
        Ok(Self {
            name: identity(name, &subject),
            subject,
            roles: Vec::from_iter(BTreeSet::from_iter(roles.flatten().cloned())),
        })
    }

    /// Says why this person has no role.
    pub(super) fn without_role(&self, claims: &Claims, settings: &ProviderSettings) -> Problem {
        let name = &settings.groups_claim;
        let is_left_out = claims.contains_key("hasgroups")
            || claim(claims, &format!("_claim_names.{name}")).is_some();
        let why = match claim(claims, name) {
            Some(_) => "None of your groups has a role here. Ask an administrator for access.".to_owned(),
            None if is_left_out => {
                "You are in more groups than the provider sends. Ask an administrator to send only the groups that \
                 are assigned to this application, or to use application roles with groups_claim = \"roles\"."
                    .to_owned()
            }
            None => format!(
                "The provider sends no claim {name} for you. Ask an administrator to add you to a group, or to check \
                 `groups_claim` and `scopes`."
            ),
        };
        let message = format!("The provider has confirmed you as sso.{}. {why}", self.name);
        Problem::refused("You have no role", message)
    }
}

/// Whether userinfo is not needed.
pub(super) fn is_complete(claims: &Claims, settings: &ProviderSettings) -> bool {
    let is_verifiable = settings.name_claim != "email" || claims.contains_key("email_verified");
    is_verifiable
        && claim(claims, &settings.name_claim).is_some()
        && claim(claims, &settings.groups_claim).is_some()
}

/// A name may contain dots, or else be a path such as `realm_access.roles`.
fn claim<'a>(claims: &'a Claims, name: &str) -> Option<&'a Json> {
    let nested = || {
        let (first, rest) = name.split_once('.')?;
        claim(claims.get(first)?.as_object()?, rest)
    };
    let found = claims.get(name).or_else(nested);
    found.filter(|found| !found.is_null())
}

/// A name that loses more than its `@` gets a suffix, so that it does not collide with a similar one.
fn identity(name: &str, subject: &str) -> String {
    let name = name.to_ascii_lowercase().replace('@', "_");
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.len() <= MAX_NAME_BYTES && name.chars().all(is_allowed) {
        return name;
    }
    let suffix = hex(&digest(&SHA256, subject.as_bytes()).as_ref()[..4]);
    let kept = MAX_NAME_BYTES - 1 - suffix.len();
    format!("{:.kept$}-{suffix}", name.replace(|c| !is_allowed(c), "_"))
}

const MAX_NAME_BYTES: usize = 63 - "sso.".len();

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::convert::arguments::parse_identity;

    fn person(claims: Json, settings: &str) -> Result<Person, Problem> {
        let settings = format!("issuer = 'https://a'\nclient_id = 'b'\n{settings}");
        let settings = toml::from_str(&settings).unwrap();
        let roles = toml::from_str("desk = ['helpdesk']\nops = ['reader', 'helpdesk']").unwrap();
        let claims = claims.as_object().unwrap();
        let person = Person::of(claims, &settings, &roles)?;
        match person.roles.is_empty() {
            true => Err(person.without_role(claims, &settings)),
            false => Ok(person),
        }
    }

    #[test]
    fn every_name_becomes_a_valid_identity_of_its_own() {
        assert_eq!(identity("Ann.Lee@Example.com", "1"), "ann.lee_example.com");
        for name in ["山田", "o'neil", "../a/b", &"a".repeat(60)] {
            assert!(
                parse_identity(&format!("sso.{}", identity(name, "1"))).is_ok(),
                "{name}"
            );
            assert_ne!(identity(name, "1"), identity(name, "2"));
        }
    }

    #[test]
    fn groups_may_be_a_list_a_text_or_nested() {
        for (mut claims, name) in [
            (json!({ "roles": ["desk", "ops", 7, "other"] }), "roles"),
            (
                json!({ "https://a.example/g": "ops" }),
                "https://a.example/g",
            ),
            (json!({ "realm": { "roles": ["ops"] } }), "realm.roles"),
        ] {
            claims["preferred_username"] = json!("ann");
            let found = person(claims, &format!("groups_claim = '{name}'"));
            assert_eq!(found.unwrap().roles, ["helpdesk", "reader"]);
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (claims, cause) in [
            (json!({ "upn": "a" }), "one of: upn"),
            (json!({ "email": "a", "email_verified": false }), "Verify"),
            (json!({ "email": "a", "groups": ["Desk"] }), "None of your"),
            (json!({ "email": "a" }), "no claim groups"),
            (
                json!({ "email": "a", "_claim_names": { "groups": "src1" } }),
                "more groups than",
            ),
        ] {
            let problem = person(claims, "name_claim = 'email'").unwrap_err();
            assert!(problem.message.contains(cause), "{problem:?}");
        }
    }
}
