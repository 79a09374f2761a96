//! Sends e-mail over SMTP.

use std::time::Duration;

use holdfast_client::AlertReceiver;
use http::Uri;
use lettre::{
    Message,
    message::{Mailbox, header::ContentType},
    transport::smtp::{
        self,
        authentication::{Credentials, DEFAULT_MECHANISMS},
        client::{AsyncSmtpConnection, CertificateStore, TlsParameters},
        commands::{Data, Mail, Rcpt},
        extension::{ClientId, MailBodyParameter, MailParameter},
    },
};
use rustls::client::danger::ServerCertVerifier as _;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::{Undelivered, formats, proxy::host, trust::Trusted};
use crate::features::alerts::notification::Notification;

/// Sends one message to all recipients that the server accepts.
pub(super) async fn send(
    receiver: &AlertReceiver,
    notification: &Notification,
) -> Result<(), Undelivered> {
    let message = message(receiver, notification)?;
    let mut connection = connect(receiver).await?;
    let refused = transfer(&mut connection, &message).await.map_err(explain)?;
    drop(tokio::time::timeout(QUIT_TIMEOUT, connection.quit()).await);
    if refused.is_empty() {
        return Ok(());
    }
    let is_partial = refused.len() < message.envelope().to().len();
    let others = if is_partial {
        " and accepted the others"
    } else {
        ""
    };
    let why = format!(
        "the mail server refused {}{others}; check the addresses and its log",
        refused.join(", ")
    );
    Err(Undelivered {
        is_partial,
        ..why.into()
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

/// Connects, verifies the server, and logs in.
async fn connect(receiver: &AlertReceiver) -> Result<AsyncSmtpConnection, String> {
    let url: Uri = receiver.target.parse().unwrap_or_default();
    let mut connection = danger_connect_unverified(&url).await.map_err(explain)?;
    if url.scheme_str() != Some(PLAIN) {
        let chain = connection.certificate_chain().map_err(explain)?;
        let chain: Vec<_> = chain.into_iter().map(CertificateDer::from).collect();
        let (own, intermediates) = chain
            .split_first()
            .ok_or("the mail server has no certificate")?;
        let name =
            ServerName::try_from(host(&url)).map_err(|why| format!("{why}; check the URL"))?;
        Trusted::new(receiver.trusted())
            .await
            .verify_server_cert(own, intermediates, &name, &[], UnixTime::now())
            .map_err(|why| format!("{why}; check the URL and the CA"))?;
    }
    if let (Some(user), Some(password)) = (&receiver.user, &receiver.password) {
        let login = Credentials::new(user.clone(), password.clone());
        connection
            .auth(DEFAULT_MECHANISMS, &login)
            .await
            .map_err(explain)?;
    }
    Ok(connection)
}

/// lettre accepts no verifier. It only checks that the server has the key of its certificate, and sends only the greeting.
async fn danger_connect_unverified(url: &Uri) -> Result<AsyncSmtpConnection, smtp::Error> {
    let tls = TlsParameters::builder(host(url).to_owned())
        .certificate_store(CertificateStore::None)
        .dangerous_accept_invalid_certs(true)
        .dangerous_accept_invalid_hostnames(true)
        .build_rustls()?;
    let (implicit, starttls, default_port) = match url.scheme_str() {
        Some(PLAIN) => (None, None, smtp::SMTP_PORT),
        Some("smtps") => (Some(tls), None, smtp::SUBMISSIONS_PORT),
        _ => (None, Some(tls), smtp::SUBMISSION_PORT),
    };
    let (server, own_name) = (
        (host(url), url.port_u16().unwrap_or(default_port)),
        ClientId::default(),
    );
    let mut connection =
        AsyncSmtpConnection::connect_tokio1(server, None, &own_name, implicit, None).await?;
    if let Some(tls) = starttls {
        connection.starttls(tls, &own_name).await?;
    }
    Ok(connection)
}

/// Returns the refused recipients with the server's codes. lettre's own `send` gives up at the first one.
async fn transfer(
    connection: &mut AsyncSmtpConnection,
    message: &Message,
) -> Result<Vec<String>, smtp::Error> {
    let (envelope, text) = (message.envelope(), message.formatted());
    let mut options = Vec::new();
    let mut addresses = envelope.to().iter().chain(envelope.from());
    if addresses.any(|address| !address.to_string().is_ascii()) {
        options.push(MailParameter::SmtpUtfEight);
    }
    if !text.is_ascii() {
        options.push(MailParameter::Body(MailBodyParameter::EightBitMime));
    }
    connection
        .command(Mail::new(envelope.from().cloned(), options))
        .await?;
    let mut refused = Vec::new();
    for to in envelope.to() {
        if let Err(error) = connection.command(Rcpt::new(to.clone(), Vec::new())).await {
            refused.push(format!("{to} ({})", error.status().ok_or(error)?));
        }
    }
    if refused.len() < envelope.to().len() {
        connection.command(Data).await?;
        connection.message(&text).await?;
    }
    Ok(refused)
}

fn explain(error: smtp::Error) -> String {
    match error.status() {
        // The server's text may repeat the login.
        Some(code) => format!(
            "the mail server answered {code}; check the credentials, the addresses and its log"
        ),
        None if error.is_response() => {
            "the server does not answer in SMTP; check the port".to_owned()
        }
        None => format!("{error}; check the URL, the firewall and the CA"),
    }
}

const PLAIN: &str = "smtp+plain";
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
