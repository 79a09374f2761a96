//! `identity revoke`: ends an identity, and says what its holder may still have.

use std::time::SystemTime;

use holdfast_client::{
    Capability, Client, KeyRange, ReadError, Timestamp,
    identity::{GivenCertificate, Renewal},
};
use serde_json::{Value as Json, json};

use crate::{
    command::secret::{known, list},
    convert::{prefix::Prefix, text::count},
    error::CommandError,
    output::Output,
    prompt,
    session::Session,
};

pub(super) async fn run(session: &Session, identity: &str, yes: bool) -> Result<(), CommandError> {
    prompt::confirm_unless(yes, &format!("Revoke {identity} permanently?"))?;
    let (client, output) = (session.connect().await?, &session.output);
    let access = client.access();
    super::token::warn_of_sign_in_tokens(session, &access, identity).await;
    access.revoke(identity).await?;
    output.info(format_args!(
        "{identity} is revoked; the name cannot be issued again"
    ));

    // Only now is the account final. The revocation has succeeded, whatever fails here.
    let secrets = report_secrets(&client, output, identity).await;
    let secrets = or_warn(output, secrets, "the secrets that it knows");
    let certificates = given_certificates(&client, output, identity).await;
    if session.is_json() {
        let certificates = certificates.map(|all| Vec::from_iter(all.iter().map(certificate_json)));
        return output.json(&json!({
            "identity": identity,
            "known_secrets": secrets,
            "certificates": certificates,
        }));
    }
    show_certificates(output, identity, &certificates.unwrap_or_default())
}

/// Returns their number.
async fn report_secrets(
    client: &Client,
    output: &Output,
    identity: &str,
) -> Result<usize, ReadError> {
    let mut secrets = list::read(client, output, &Prefix::from("")).await?.entries;
    let known = known::retain(client, output, identity, &mut secrets).await?;
    let access = client.access();
    let all = access.can("", Capability::List, Some(KeyRange::all()));
    let scope = if all.await?.allowed {
        ""
    } else {
        " among those that you may list"
    };
    let (number, reach) = (count(secrets.len() as u64, "secret"), known::reach(&known));
    if secrets.is_empty() {
        output.info(format_args!("{identity} knows {number}{scope}; {reach}"));
    } else {
        output.warn(format_args!(
            "{identity} knows {number}{scope}; {reach}; change what `kvctl secret list --known-to {}` lists",
            identity.trim_prefix("client/")
        ));
    }
    Ok(secrets.len())
}

/// Those that still work, or can be renewed. `None`: unknown.
async fn given_certificates(
    client: &Client,
    output: &Output,
    identity: &str,
) -> Option<Vec<GivenCertificate>> {
    let given = client.access().certificates_from(identity).await;
    let mut given = or_warn(output, given, "the certificates that it has issued")?;
    let earlier = client.audit().earlier_certificates_from(identity).await;
    let what = "the certificates that it has issued before cluster version 6";
    given.extend(or_warn(output, earlier, what).unwrap_or_default());

    let now = Timestamp::from(SystemTime::now());
    given.retain(|one| {
        one.certificate.expires_at > now || one.certificate.renewal != Renewal::Temporary
    });
    given.sort_by(|a, b| a.identity.cmp(&b.identity));
    Some(given)
}

fn or_warn<T>(output: &Output, result: Result<T, ReadError>, what: &str) -> Option<T> {
    let warn = |error: &ReadError| {
        output.warn(format_args!(
            "cannot look for {what} ({error}); repeat the command as an administrator who may read the audit log and list the keys"
        ));
    };
    result.inspect_err(warn).ok()
}

fn show_certificates(
    output: &Output,
    identity: &str,
    all: &[GivenCertificate],
) -> Result<(), CommandError> {
    if all.is_empty() {
        return Ok(());
    }
    output.warn(format_args!(
        "{identity} may have kept the key of {} of others, which this revocation does not end; give each holder a new \
         certificate, and run the command below",
        count(all.len() as u64, "certificate")
    ));
    for one in all {
        let how = match one.certificate.token {
            Some(token) => format!("enrolled with its token {token:016x}"),
            None => format!("issued by {identity}"),
        };
        output.line(format_args!("{} # {how}", command(one)))?;
    }
    Ok(())
}

fn certificate_json(one: &GivenCertificate) -> Json {
    json!({
        "identity": one.identity,
        "id": format!("{:016x}", one.certificate.id),
        "token": one.certificate.token.map(|token| format!("{token:016x}")),
        "command": command(one),
    })
}

/// The command that ends a certificate, and leaves its identity the name and the roles.
fn command(one: &GivenCertificate) -> String {
    // Without its prefix, a name with a leading hyphen would be an option.
    let name = one.identity.trim_prefix("client/");
    let name = if name.starts_with('-') {
        &one.identity
    } else {
        name
    };
    format!(
        "kvctl identity revoke {name} --certificate {:016x}",
        one.certificate.id
    )
}
