//! Renews the certificate of the context in use before it expires.

use std::time::{Duration, SystemTime};

use holdfast_client::{Capability, Client, Context, Timestamp};
use rcgen::{CertificateParams, KeyPair};

use crate::{
    convert::{duration, time},
    error::CommandError,
    output::Output,
};

/// Renews the certificate in the last third of its validity, if the caller may issue certificates. Others are told in
/// time. A command never fails because of this.
pub(crate) async fn renew_if_due(output: &Output, context: &Context, client: &Client) {
    let Some((start, end)) = context.validity() else {
        return;
    };
    let validity = end.duration_since(start).unwrap_or_default();
    let left = end.duration_since(SystemTime::now()).unwrap_or_default();
    // Somebody wanted a short one to end.
    if left > validity / 3 || validity < MIN_VALIDITY {
        return;
    }
    match renew(context, client, validity).await {
        Ok(Some(expires_at)) => output.info(format_args!(
            "this context's certificate was renewed; it is valid until {} UTC",
            time::short(expires_at)
        )),
        Ok(None) if left > NOTICE => {}
        Ok(None) => output.warn(format_args!(
            "this context's certificate expires in {}; ask an administrator for a new one (`kvctl identity issue`)",
            duration::show(left)
        )),
        Err(error) => output.warn(format_args!(
            "this context's certificate expires in {} and could not be renewed: {error}",
            duration::show(left)
        )),
    }
}

/// `None`: the caller may not issue certificates.
async fn renew(
    context: &Context,
    client: &Client,
    validity: Duration,
) -> Result<Option<Timestamp>, CommandError> {
    let Some(file) = &context.file else {
        return Ok(None);
    };
    let access = client.access();
    let own = access.can("", Capability::AdminPolicy, None).await?;
    if !own.allowed {
        return Ok(None);
    }
    Context::check_renewable(file)?;
    let failed = |error: rcgen::Error| CommandError::failed(error.to_string());
    let key = std::str::from_utf8(&context.key).unwrap_or_default();
    let key = KeyPair::from_pem(key).map_err(failed)?;
    let request = CertificateParams::default().serialize_request(&key);
    let request = request.map_err(failed)?.der().to_vec();
    let name = own.identity.trim_start_matches("client/");
    let issued = access.issue(name, request, Some(validity)).await?;
    Context::renew(file, &issued.authority_pem(), &issued.certificate_pem())?;
    Ok(Some(issued.expires_at))
}

const MIN_VALIDITY: Duration = Duration::from_secs(24 * 60 * 60);
const NOTICE: Duration = Duration::from_secs(30 * 24 * 60 * 60);
