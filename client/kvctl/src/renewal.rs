//! Renews the certificate of the context in use, which the SDK would not complete before a command ends.

use std::time::{Duration, SystemTime};

use holdfast_client::{Client, Context};

use crate::{
    convert::{duration, time},
    error::CommandError,
    output::Output,
};

/// Says if the certificate was renewed, or expires soon. A command never fails because of this.
pub(crate) async fn renew_if_due(output: &Output, context: &Context, client: &Client) {
    let in_use = client.certificate_expiry();
    let renewed = client.renew_certificate().await;
    let (Some((start, before)), Some(end)) = (context.validity(), client.certificate_expiry())
    else {
        return;
    };
    let left = before.duration_since(SystemTime::now()).unwrap_or_default();
    let is_short = before.duration_since(start).unwrap_or_default() < MIN_VALIDITY;
    let is_rewritten = || {
        let file = context
            .file
            .as_ref()
            .and_then(|file| Context::load(file).ok());
        file.is_some_and(|file| file.cert != context.cert)
    };
    match renewed {
        Ok(()) if end > before && is_rewritten() => output.info(format_args!(
            "this context's certificate was renewed; it is valid until {} UTC",
            time::short(end.into())
        )),
        // Other programs that use these files do not know the state folder of kvctl.
        Ok(()) if Some(end) > in_use => {
            if let Some(Err(why)) = context.file.as_deref().map(Context::check_renewable) {
                let why = CommandError::from(why);
                output.warn(format_args!(
                    "this context's files could not be renewed, so only kvctl has the new certificate: {why}"
                ));
            }
        }
        Err(why) if end > before || (left < NOTICE && !is_short) => output.warn(format_args!(
            "this context's certificate expires in {} and could not be renewed: {why}",
            duration::show(left)
        )),
        _ => {}
    }
}

/// Somebody wanted a shorter one to end.
const MIN_VALIDITY: Duration = Duration::from_secs(24 * 60 * 60);
const NOTICE: Duration = Duration::from_secs(30 * 24 * 60 * 60);
