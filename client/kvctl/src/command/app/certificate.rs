//! The certificate that `app add` gives to an app.

use holdfast_app::{App, Definition};
use holdfast_client::certificates::{
    CertificateName, IssueCertificate, KeyAlgorithm, StoredCertificate,
};
use holdfast_model::record::Violation;

use crate::{error::CommandError, session::Session};

/// What `add` does about it.
pub(super) enum Plan {
    Nothing,
    Keep(CertificateName),
    /// With these names.
    Issue(CertificateName, Vec<String>),
}

/// Fails if the app may not have the certificate, before anything is stored.
pub(super) async fn plan(
    app: &App,
    definition: &Definition,
    earlier: Option<&Definition>,
) -> Result<Plan, CommandError> {
    let Some(name) = definition.certificate_name(app.name()) else {
        return Ok(Plan::Nothing);
    };
    let found = app.client().certificates().get(&name).await?;
    if found.is_none() && definition.certificate.is_some() {
        return Err(CommandError::failed(format!(
            "there is no certificate {name}; nothing was stored. `kvctl certificate list` shows all, and --dns issues one"
        )));
    }
    let chain = found
        .as_ref()
        .and_then(|it| it.chain.as_ref()?.as_ref().ok());
    // The names do not matter for a certificate that the app has had for its own.
    let earlier_names = earlier.map(|it| &it.dns).filter(|it| !it.is_empty());
    let mut required = definition.clone();
    if earlier_names.is_some() {
        required.dns.clear();
    }
    check(&required, &name, found.as_ref())
        .map_err(|why| CommandError::failed(format!("{why}; nothing was stored")))?;
    let has_other_names =
        definition.certificate.is_none() && earlier_names.is_some_and(|it| *it != definition.dns);
    // Others may use the certificate for the names that the app has never had.
    let mut names = definition.dns.clone();
    let is_own = |name: &&String| {
        let mut own = definition
            .dns
            .iter()
            .chain(earlier_names.into_iter().flatten());
        own.any(|it| it.eq_ignore_ascii_case(name))
    };
    let present = chain.iter().flat_map(|it| &it.info().names);
    names.extend(present.filter(|it| !is_own(it)).cloned());
    Ok(if found.is_none() || has_other_names {
        Plan::Issue(name, names)
    } else {
        Plan::Keep(name)
    })
}

/// Fails unless an app with this definition may have the key of that certificate.
pub(super) fn check(
    definition: &Definition,
    name: &CertificateName,
    found: Option<&StoredCertificate>,
) -> Result<(), Violation> {
    let settings = found.and_then(|it| it.settings.as_ref().ok());
    let chain = found.and_then(|it| it.chain.as_ref()?.as_ref().ok());
    definition.check_certificate(name, settings.map(|it| it.purpose), chain)
}

impl Plan {
    pub(super) async fn carry_out(
        self,
        session: &Session,
        app: &App,
        definition: &Definition,
    ) -> Result<(), CommandError> {
        match self {
            Self::Nothing => {}
            Self::Keep(name) => session.output.info(format_args!(
                "{} uses the certificate {name}; `kvctl certificate show {name}` shows its names",
                app.name()
            )),
            Self::Issue(name, names) => {
                let certificate = IssueCertificate {
                    names,
                    // The CryptoAPI, which many services of Windows use, has no other keys.
                    algorithm: definition.is_for_windows().then_some(KeyAlgorithm::Rsa3072),
                    ..IssueCertificate::default()
                };
                app.client()
                    .certificates()
                    .issue(&name, certificate)
                    .await?;
            }
        }
        Ok(())
    }
}
