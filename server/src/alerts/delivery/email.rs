//! Sends e-mail over SMTP.

use holdfast_client::AlertReceiver;
use http::Uri;
use lettre::{
    AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor,
    message::{Mailbox, header::ContentType},
    transport::smtp::{
        self,
        authentication::Credentials,
        client::{Certificate, CertificateStore, Tls, TlsParameters},
    },
};

use super::formats;
use crate::alerts::notification::Notification;

type Transport = AsyncSmtpTransport<Tokio1Executor>;

pub(super) async fn send(
    receiver: &AlertReceiver,
    notification: &Notification,
) -> Result<(), String> {
    let message = message(receiver, notification)?;
    let sending = async { transport(receiver)?.send(message).await };
    sending
        .await
        .map(drop)
        .map_err(|error| match error.status() {
            // The server's text may repeat the login.
            Some(code) => format!(
                "the mail server answered {code}; check the credentials, the addresses and its log"
            ),
            None if error.is_response() => {
                "the server does not answer in SMTP; check the port".to_owned()
            }
            None => format!("{error}; check the URL, the firewall and the CA"),
        })
}

fn message(receiver: &AlertReceiver, notification: &Notification) -> Result<Message, String> {
    let mailbox = |address: &str| {
        let parsed = address.parse::<Mailbox>();
        parsed.map_err(|_| {
            format!("{address:?} is not an e-mail address; correct it with `kvctl alert set`")
        })
    };
    let mut message = Message::builder()
        .from(mailbox(receiver.from.as_deref().unwrap_or_default())?)
        .subject(notification.title())
        .message_id(None)
        .header(ContentType::TEXT_PLAIN);
    for address in &receiver.to {
        message = message.to(mailbox(address)?);
    }
    let body = formats::paragraphs(notification, usize::MAX).join("\n\n");
    message.body(body).map_err(|error| error.to_string())
}

fn transport(receiver: &AlertReceiver) -> Result<Transport, smtp::Error> {
    let url: Uri = receiver.target.parse().unwrap_or_default();
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let mut parameters = TlsParameters::builder(host.to_owned());
    for root in receiver.trusted().into_iter().flatten() {
        parameters = parameters
            .certificate_store(CertificateStore::None)
            .add_root_certificate(Certificate::from_der(root.to_vec())?);
    }
    let (tls, default_port) = match url.scheme_str() {
        Some("smtp+plain") => (Tls::None, smtp::SMTP_PORT),
        Some("smtps") => (
            Tls::Wrapper(parameters.build_rustls()?),
            smtp::SUBMISSIONS_PORT,
        ),
        _ => (
            Tls::Required(parameters.build_rustls()?),
            smtp::SUBMISSION_PORT,
        ),
    };
    let mut transport = Transport::builder_dangerous(host)
        .tls(tls)
        .port(url.port_u16().unwrap_or(default_port));
    if let (Some(user), Some(password)) = (&receiver.user, &receiver.password) {
        transport = transport.credentials(Credentials::new(user.clone(), password.clone()));
    }
    Ok(transport.build())
}
