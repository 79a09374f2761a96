//! From the claims of the provider to a name and roles.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use axum::http::StatusCode;
use serde_json::Value as Json;

use super::{problem::Problem, settings::ProviderSettings};
use crate::console::view::shorten;

pub(super) type Claims = serde_json::Map<String, Json>;

/// What the provider says about someone who has signed in there.
pub(super) struct Account {
    pub(super) claims: Claims,
    /// The status with which userinfo has refused the access token. The claims are then only those of the ID token.
    pub(super) userinfo_refusal: Option<StatusCode>,
}

/// An account with a name and at least one role.
#[derive(Debug)]
pub(super) struct Person {
    /// The name of the identity, without `sso.`.
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) roles: Vec<String>,
}

impl Account {
    /// Issuer and subject. Unlike a name, they never pass to someone else.
    pub(super) fn subject(&self, settings: &ProviderSettings) -> String {
        let subject = self.claims.get("sub").and_then(Json::as_str);
        format!("{} {}", settings.issuer, subject.unwrap_or_default())
    }

    pub(super) fn roles(
        &self,
        settings: &ProviderSettings,
        roles_of_groups: &BTreeMap<String, Vec<String>>,
    ) -> Vec<String> {
        let groups = self.groups(settings).unwrap_or_default().iter();
        let roles = groups.filter_map(|group| roles_of_groups.get(group.as_str()?));
        Vec::from_iter(BTreeSet::from_iter(roles.flatten().cloned()))
    }

    /// Fails if the account has no usable name, or if `roles` is empty.
    pub(super) fn person(
        &self,
        settings: &ProviderSettings,
        roles: Vec<String>,
    ) -> Result<Person, Problem> {
        let subject = self.subject(settings);
        let name = identity(self.name(settings)?, &subject);
        if settings.name_claim == "email" {
            self.check_email()?;
        }
        if roles.is_empty() {
            let why = self.why_no_role(settings);
            let message = format!("The provider has confirmed you as sso.{name}. {why}");
            return Err(Problem::refused("You have no role", message));
        }
        Ok(Person {
            name,
            subject,
            roles,
        })
    }

    fn name(&self, settings: &ProviderSettings) -> Result<&str, Problem> {
        let name = claim(&self.claims, &settings.name_claim).and_then(Json::as_str);
        name.filter(|name| !name.is_empty()).ok_or_else(|| {
            Problem::misconfigured(format!(
                "The provider sends no claim {}. Set `name_claim` to one of: {}.{}",
                settings.name_claim,
                self.claim_names(),
                self.userinfo_note()
            ))
        })
    }

    fn check_email(&self) -> Result<(), Problem> {
        match claim(&self.claims, "email_verified") {
            Some(verified) if *verified == false || verified == "false" => Err(Problem::refused(
                "Your email address is not verified",
                "Verify it in your company account, and sign in again.",
            )),
            // Userinfo might have called the address unverified.
            None if self.userinfo_refusal.is_some() => Err(Problem::misconfigured(format!(
                "The provider does not say whether your email address is verified. Let it send the claim \
                 email_verified, or set `name_claim` to another of: {}.{}",
                self.claim_names(),
                self.userinfo_note()
            ))),
            _ => Ok(()),
        }
    }

    /// `None` if the claim is missing.
    fn groups(&self, settings: &ProviderSettings) -> Option<&[Json]> {
        match claim(&self.claims, &settings.groups_claim)? {
            Json::Array(groups) => Some(groups),
            one => Some(std::slice::from_ref(one)),
        }
    }

    fn why_no_role(&self, settings: &ProviderSettings) -> String {
        let name = &settings.groups_claim;
        let is_left_out = self.claims.contains_key("hasgroups")
            || claim(&self.claims, &format!("_claim_names.{name}")).is_some();
        match self.groups(settings) {
            Some([]) => "It sends an empty list of groups. Ask an administrator to add you to a group.".to_owned(),
            Some(groups) => format!(
                "None of your groups has a role here. Ask an administrator for access. A name in `[groups]` must be \
                 exactly as the provider sends it. Your groups are: {}.",
                list_groups(groups)
            ),
            None if is_left_out => {
                "You are in more groups than the provider sends. Ask an administrator to send only the groups that \
                 are assigned to this application, or to use application roles with groups_claim = \"roles\"."
                    .to_owned()
            }
            None => format!(
                "The provider sends no claim {name} for you. Ask an administrator to add you to a group, or to check \
                 `groups_claim` and `scopes`. Your claims are: {}.{}",
                self.claim_names(),
                self.userinfo_note()
            ),
        }
    }

    fn claim_names(&self) -> String {
        let names = Vec::from_iter(self.claims.keys().map(String::as_str));
        shorten(&names.join(", "), MAX_CLAIM_NAMES_CHARACTERS)
    }

    /// Follows a sentence about a missing claim. Empty unless userinfo has refused.
    fn userinfo_note(&self) -> String {
        match self.userinfo_refusal {
            Some(status) => format!(
                " The provider's userinfo endpoint answers {status}, so the claim must be in the ID token."
            ),
            None => String::new(),
        }
    }
}

/// Whether userinfo is not needed.
pub(super) fn is_complete(claims: &Claims, settings: &ProviderSettings) -> bool {
    let is_verifiable = settings.name_claim != "email" || claim(claims, "email_verified").is_some();
    is_verifiable
        && claim(claims, &settings.name_claim).is_some()
        && claim(claims, &settings.groups_claim).is_some()
}

/// Adds those of `others` that are missing or null, also inside of objects.
pub(super) fn add_missing(claims: &mut Claims, others: Claims) {
    for (name, other) in others {
        match (claims.entry(name).or_insert(Json::Null), other) {
            (Json::Object(own), Json::Object(other)) => add_missing(own, other),
            (own @ Json::Null, other) => *own = other,
            _ => {}
        }
    }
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

/// Each name is quoted, so that its spaces show and it can be copied into `[groups]`.
fn list_groups(groups: &[Json]) -> String {
    let listed = groups.iter().take(MAX_LISTED_GROUPS);
    let listed = listed.map(|group| shorten(&group.to_string(), MAX_GROUP_CHARACTERS));
    let listed = Vec::from_iter(listed).join(", ");
    match groups.len().saturating_sub(MAX_LISTED_GROUPS) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

/// A name that loses more than its `@` gets a suffix, so that it does not collide with a similar one.
fn identity(name: &str, subject: &str) -> String {
    let name = name.to_ascii_lowercase().replace('@', "_");
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.len() <= MAX_NAME_BYTES && name.chars().all(is_allowed) {
        return name;
    }
    let suffix = hex::encode(&digest(&SHA256, subject.as_bytes()).as_ref()[..4]);
    let kept = MAX_NAME_BYTES - 1 - suffix.len();
    format!("{:.kept$}-{suffix}", name.replace(|c| !is_allowed(c), "_"))
}

const MAX_NAME_BYTES: usize = 63 - "sso.".len();
const MAX_LISTED_GROUPS: usize = 30;
const MAX_GROUP_CHARACTERS: usize = 100;
const MAX_CLAIM_NAMES_CHARACTERS: usize = 1_000;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::convert::arguments::parse_identity;

    fn person(claims: Json, settings: &str) -> Result<Person, Problem> {
        let settings = format!("issuer = 'https://a'\nclient_id = 'b'\n{settings}");
        let settings = toml::from_str(&settings).unwrap();
        let roles = toml::from_str("desk = ['helpdesk']\nops = ['reader', 'helpdesk']").unwrap();
        let account = Account {
            claims: claims.as_object().unwrap().clone(),
            userinfo_refusal: None,
        };
        account.person(&settings, account.roles(&settings, &roles))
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
    fn userinfo_replaces_only_missing_and_null_claims() {
        let claims = |json: Json| json.as_object().unwrap().clone();
        let mut own = claims(json!({ "a": null, "b": [], "realm": { "roles": null } }));
        let userinfo = json!({ "a": 1, "b": [2], "c": 3, "realm": { "roles": [4] } });
        add_missing(&mut own, claims(userinfo));
        let merged = json!({ "a": 1, "b": [], "c": 3, "realm": { "roles": [4] } });
        assert_eq!(own, claims(merged));
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (claims, cause) in [
            (json!({ "upn": "a" }), "one of: upn"),
            (json!({ "email": "a", "email_verified": false }), "Verify"),
            (json!({ "email": "a", "groups": ["Desk"] }), "None of your"),
            (json!({ "email": "a", "groups": [] }), "empty list"),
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

    #[test]
    fn an_address_that_userinfo_could_not_verify_is_refused() {
        let settings = "issuer = 'https://a'\nclient_id = 'b'\nname_claim = 'email'";
        let settings = toml::from_str(settings).unwrap();
        let mut account = Account {
            claims: Claims::from_iter([("email".to_owned(), json!("a"))]),
            userinfo_refusal: Some(StatusCode::UNAUTHORIZED),
        };
        let roles = vec!["helpdesk".to_owned()];
        let problem = account.person(&settings, roles.clone()).unwrap_err();
        assert!(problem.message.contains("email_verified"), "{problem:?}");
        let claims = &mut account.claims;
        claims.insert("email_verified".to_owned(), json!(true));
        assert!(account.person(&settings, roles).is_ok());
    }
}
