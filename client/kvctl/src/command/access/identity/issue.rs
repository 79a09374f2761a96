//! `identity issue`: creates a certificate and a context file. The private key never leaves this machine.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_client::{
    Capability, Client, ClientKey, Context, IssuedCertificate, identity::Renewal,
};
use holdfast_os::guarded_fs;
use serde_json::json;

use super::certificates::is_renewed;
use crate::{
    command::context::with_all_members,
    convert::{arguments::parse_identity, duration, time},
    error::CommandError,
    plaintext,
    session::Session,
};

/// Issue a client certificate, and create a context file for use with --context
///
/// The private key is created on this machine and is not sent anywhere. Without a role, the new identity can
/// only ask for its own permissions, and for the addresses of the members. kvctl, kvagent and the SDK renew the
/// certificate by themselves, unless it is temporary or --ttl is shorter than a year.
#[derive(Debug, clap::Args)]
pub(crate) struct Issue {
    /// Name of the identity
    #[arg(value_parser = parse_identity)]
    identity: String,
    /// Role to grant to the identity; repeat the option for several
    #[arg(long, value_name = "ROLE")]
    role: Vec<String>,
    /// Validity of the certificate
    #[arg(long = "ttl", value_name = "TIME", value_parser = duration::parse_nonzero, default_value = "365d")]
    #[arg(visible_alias = "valid")]
    valid: Duration,
    /// Never renew the certificate
    #[arg(long)]
    temporary: bool,
    /// Renew the certificate although --ttl is shorter than a year
    #[arg(long, conflicts_with = "temporary")]
    renew: bool,
    /// Folder to create for the context file, certificates and key [default: the identity's name]
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

impl Issue {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let name = self.identity.trim_start_matches("client/");
        let folder = self.out.clone().unwrap_or_else(|| PathBuf::from(name));
        let own = session.own_context()?;
        let client = session.connect().await?;
        // Created first, so that an issued certificate can be stored.
        let unwritten = |error| unwritten(&folder, &error);
        holdfast_os::modes::create_public_parents(&folder).map_err(unwritten)?;
        guarded_fs::entry(&folder)
            .and_then(fs::create_dir)
            .map_err(unwritten)?;
        match self.issue(&client, name, &folder, &own).await {
            Ok((context, issued)) => {
                let roles = self.roles(&client).await;
                let policy = client
                    .access()
                    .can(&self.identity, Capability::AdminPolicy, None)
                    .await;
                let is_administrator = policy.is_ok_and(|policy| policy.allowed);
                self.print(session, &context, &issued, &roles)?;
                if !session.is_json() && !is_renewed(self.renewal(), self.valid, is_administrator) {
                    session.output.info(if self.temporary {
                        "it is temporary, and ends then"
                    } else {
                        "it ends then, because its validity is shorter than a year; --renew would renew it"
                    });
                }
                Ok(())
            }
            Err(failure) => {
                // Holds at most a key without a certificate.
                drop(guarded_fs::entry(&folder).and_then(fs::remove_dir_all));
                Err(failure)
            }
        }
    }

    fn renewal(&self) -> Renewal {
        match (self.temporary, self.renew) {
            (true, _) => Renewal::Temporary,
            (_, true) => Renewal::Allowed,
            _ => Renewal::ByValidity,
        }
    }

    async fn issue(
        &self,
        client: &Client,
        name: &str,
        folder: &Path,
        own: &Context,
    ) -> Result<(PathBuf, IssuedCertificate), CommandError> {
        let key = ClientKey::generate();
        let unwritten = |error| unwritten(folder, &error);
        let key_file = format!("{name}.key");
        plaintext::write_private(&folder.join(&key_file), key.pem().expose().as_bytes())
            .map_err(unwritten)?;
        let access = client.access();
        let issued = access
            .issue_with(name, key.request(), Some(self.valid), self.renewal())
            .await?;
        let (ca, certificate) = ("ca.crt", format!("{name}.crt"));
        // Trust the CA that signed the certificate: during a CA rotation there are two.
        for (file, pem) in [
            (ca, issued.authority_pem()),
            (&*certificate, issued.certificate_pem()),
        ] {
            guarded_fs::write(folder.join(file), pem).map_err(unwritten)?;
        }
        // With one address, a service could not start while that node is down.
        let endpoints = with_all_members(own, client).await;
        let endpoints = endpoints.unwrap_or_else(|_| own.endpoints.clone());
        let text = Context::file_text(&own.cluster, &endpoints, ca, certificate, key_file);
        let path = folder.join(format!("{name}.toml"));
        guarded_fs::write(&path, text).map_err(unwritten)?;
        if !self.role.is_empty() {
            let roles: Vec<&str> = self.role.iter().map(String::as_str).collect();
            let granted = access
                .change_grant(self.identity.as_str(), &roles, &[])
                .await;
            granted.map_err(|error| {
                CommandError::from(error)
                    .context("the certificate was issued, but its roles were not granted")
            })?;
        }
        Ok((path, issued))
    }

    /// All roles of the identity; it may have had some before.
    async fn roles(&self, client: &Client) -> Vec<String> {
        let Ok(grants) = client.access().grants().await else {
            return self.role.clone();
        };
        let own = grants
            .into_iter()
            .find(|grant| grant.identity == self.identity);
        own.map_or_else(Vec::new, |grant| grant.roles)
    }

    fn print(
        &self,
        session: &Session,
        context: &Path,
        issued: &IssuedCertificate,
        roles: &[String],
    ) -> Result<(), CommandError> {
        if session.is_json() {
            return session.output.json(&json!({
                "identity": self.identity,
                "context": context,
                "expires_at": issued.expires_at,
                "granted": self.role,
            }));
        }
        session.output.line(context.display())?;
        let roles = match roles {
            [] => "; it has no roles yet, see `kvctl grant add`".to_owned(),
            roles => format!(", with the roles {}", roles.join(", ")),
        };
        session.output.info(format_args!(
            "{} is valid until {} UTC{roles}",
            self.identity,
            time::short(issued.expires_at)
        ));
        Ok(())
    }
}

fn unwritten(folder: &Path, error: &std::io::Error) -> CommandError {
    CommandError::failed(format!(
        "could not write {}: {error}; use --out with a folder that does not exist yet",
        folder.display()
    ))
}
