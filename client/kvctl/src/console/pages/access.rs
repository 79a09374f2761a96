//! Roles, grants, and the question "who may do this?".

use futures::future::try_join_all;
use holdfast_client::{AccessDecision, AccessGrant, AccessRole, Capability};
use maud::{Html, html};

use super::{Outcome, Reply};
use crate::{
    command::access::{
        can,
        grant::{known_identities, warn_unless_known},
    },
    console::{
        request::{Link, Request},
        state::Console,
        view::{Tone, field, paged, select, table, warnings},
    },
    convert::{arguments::parse_identity, text::escape},
    error::CommandError,
    output::Output,
};

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    let access = console.client.access();
    if !access.can("", Capability::AdminPolicy, None).await?.allowed {
        return Ok(Reply::page("Access", question(request, false)));
    }
    let (roles, grants) = (access.roles().await?, access.grants().await?);
    let (shown, links) = paged(&grants, request, Link::to("access"))?;
    let known = known_identities(&console.client).await?;
    let grants = html! { @for one in shown { (grant(one, known.contains(&one.identity))) } };
    let names: Vec<&str> = roles.iter().map(|role| role.name.as_str()).collect();
    let content = html! {
        (question(request, true))
        h2 { "Grants" }
        (table(&["Identity", "Roles"], "There are no grants.", grants))
        (links)
        form.row method="post" action="access-grant" data-keep {
            label { "Identity" input name="identity" autocomplete="off" required; }
            (select("Role", "role", Some("Select a role"), &names, ""))
            button { "Grant" }
        }
        h2 { "Roles" }
        (table(&["Role", "Rules"], "There are no roles.", html! { @for one in &roles { (role(one)) } }))
    };
    Ok(Reply::page("Access", content))
}

pub(super) async fn check(console: &Console, request: &Request) -> Outcome {
    let access = console.client.access();
    let own = access.can("", Capability::AdminPolicy, None).await?;
    let form = question(request, own.allowed);
    Ok(Reply::below_form(
        "Access",
        form,
        answers(console, request, own).await,
    ))
}

/// Asks the servers about each identity that has a role, so the answer is the one that they enforce.
async fn answers(
    console: &Console,
    request: &Request,
    own: AccessDecision,
) -> Result<Html, CommandError> {
    let access = console.client.access();
    let capability = request.required("capability")?;
    let range = can::range(capability, request.optional::<String>("key")?.as_deref())?;
    let identities: Vec<String> = if own.allowed {
        access
            .grants()
            .await?
            .into_iter()
            .map(|grant| grant.identity)
            .collect()
    } else {
        vec![own.identity]
    };
    let mut decisions = Vec::new();
    for batch in identities.chunks(CONCURRENT_QUESTIONS) {
        let questions: Vec<_> = batch
            .iter()
            .map(|name| access.can(name.clone(), capability, range.clone()))
            .collect();
        decisions.extend(try_join_all(questions).await?);
    }
    decisions.sort_by_key(|decision| !decision.allowed);
    let (shown, links) = paged(
        &decisions,
        request,
        request.link("access-check", &["capability", "key"]),
    )?;
    let rows = html! { @for one in shown { (decision(one)) } };
    Ok(html! {
        (table(&["Identity", "Answer", "Why"], "No identity has a role.", rows))
        (links)
    })
}

pub(super) async fn change_grant(console: &Console, request: &Request) -> Outcome {
    let identity = parse_identity(request.text("identity").trim()).map_err(CommandError::usage)?;
    let role: String = request.required("role")?;
    let access = console.client.access();
    let output = Output::collecting();
    let message = if request.bytes("remove").is_empty() {
        access.change_grant(identity.clone(), &[&role], &[]).await?;
        warn_unless_known(&output, &console.client, &identity).await;
        format!("{identity} now has the role {role}.")
    } else {
        access.change_grant(identity.clone(), &[], &[&role]).await?;
        format!("{identity} no longer has the role {role}.")
    };
    console.refresh_operator().await;
    let result = html! { (Tone::Good.message(message)) (warnings(output)) };
    Ok(Reply::Done(Link::to("access"), result))
}

fn question(request: &Request, is_administrator: bool) -> Html {
    let capabilities = Capability::ALL.map(Capability::as_str);
    html! {
        h2 { @if is_administrator { "Who may do this?" } @else { "May I do this?" } }
        form.row action="access-check" {
            (select("Capability", "capability", None, &capabilities, &request.text("capability")))
            (field("Key, or prefix that ends with /", "key", &request.text("key"), "All keys"))
            button { "Check" }
        }
    }
}

fn decision(decision: &AccessDecision) -> Html {
    html! {
        tr {
            td { (decision.identity) }
            td {
                @if !decision.allowed { (Tone::Neutral.badge("no")) }
                @else if decision.reason_required { (Tone::Good.badge("yes, with a reason")) }
                @else { (Tone::Good.badge("yes")) }
            }
            td.wrap {
                @if decision.revoked { "the identity is revoked" }
                @else if let Some(rule) = &decision.by { (escape(&rule.to_string())) }
                @else { "no rule allows it" }
            }
        }
    }
}

fn grant(grant: &AccessGrant, is_known: bool) -> Html {
    let action = Link::to("access-grant")
        .with("identity", &grant.identity)
        .with("remove", "yes");
    html! {
        tr {
            td { (grant.identity) @if !is_known { " " (Tone::Warning.badge("no such identity")) } }
            td {
                div.actions {
                    @for role in &grant.roles {
                        @let label = format!("Remove the role {role} from {}", grant.identity);
                        form.badge.neutral method="post" action=(action) data-confirm={ (label) "?" } {
                            (role)
                            button name="role" value=(role) aria-label=(label) title=(label) { "×" }
                        }
                    }
                }
            }
        }
    }
}

fn role(role: &AccessRole) -> Html {
    html! {
        tr {
            td { (role.name) @if role.built_in { " " small.faint { "built in" } } }
            td.wrap { @for rule in &role.rules { div { code { (escape(&rule.to_string())) } } } }
        }
    }
}

const CONCURRENT_QUESTIONS: usize = 32;
