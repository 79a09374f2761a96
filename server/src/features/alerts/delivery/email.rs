//! Sends e-mail over SMTP.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use holdfast_client::{AlertReceiver, ReceiverKind};
use holdfast_outbound::{Trusted, host};
use http::Uri;
use lettre::{
    Address, Message,
    message::{Mailbox, SinglePart},
    transport::smtp::{
        self,
        authentication::{Credentials, DEFAULT_MECHANISMS},
        client::{AsyncSmtpConnection, CertificateStore, TlsParameters},
        commands::{Data, Mail, Rcpt},
        extension::{ClientId, Extension, MailBodyParameter, MailParameter},
        response::Code,
    },
};
use rustls::client::danger::ServerCertVerifier as _;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::UdpSocket;

use super::{Undelivered, formats};
use crate::features::alerts::notification::Notification;

/// Why a server has not taken a mailbox.
enum Refusal {
    /// For good.
    OfMailbox(Code),
    /// For now, or only from this node.
    Other(Code),
}

impl Refusal {
    /// Servers also answer a mailbox with their complaints about the sender, such as a missing login or right to relay. Only
    /// the enhanced status code tells the two apart.
    fn of(error: smtp::Error) -> Result<Self, smtp::Error> {
        let answer = error.to_string();
        let is_about_mailbox = answer
            .split_whitespace()
            .any(|word| BAD_MAILBOX.contains(&word));
        let is_final = error.is_permanent() && is_about_mailbox;
        let code = error.status().ok_or(error)?;
        Ok(if is_final {
            Self::OfMailbox(code)
        } else {
            Self::Other(code)
        })
    }
}

/// Sends one message to those of `mailboxes` that the server accepts.
pub(super) async fn send(
    receiver: &AlertReceiver,
    notification: &Notification,
    mailboxes: &[String],
) -> Result<(), Undelivered> {
    let mut connection = connect(receiver).await?;
    let takes_utf8 = connection
        .server_info()
        .supports_feature(Extension::SmtpUtfEight);
    let fits = |address: &&String| {
        takes_utf8 || mailbox(address).is_ok_and(|it| it.email.to_string().is_ascii())
    };
    let (mailboxes, unfit): (Vec<_>, Vec<_>) = mailboxes.iter().partition(fits);
    let mut problems = Vec::from_iter(
        unfit
            .iter()
            .map(|it| format!("takes only ASCII addresses, not {it}")),
    );
    let mut answers = Vec::new();
    if !mailboxes.is_empty() {
        let body = formats::paragraphs(notification, usize::MAX).join("\n\n");
        let message = message(
            receiver,
            receiver.to.iter().filter(fits),
            notification.title(),
            body,
        )?;
        let addresses = mailboxes.iter().map(|it| Ok(mailbox(it)?.email));
        let addresses = addresses.collect::<Result<Vec<_>, String>>()?;
        answers = transfer(&mut connection, &message, &addresses)
            .await
            .map_err(explain)?;
    }
    drop(tokio::time::timeout(QUIT_TIMEOUT, connection.quit()).await);

    let mut result = Undelivered::default();
    for (mailbox, answer) in mailboxes.into_iter().zip(answers) {
        match answer {
            Ok(()) => result.accepted.push(mailbox.clone()),
            Err(Refusal::OfMailbox(code)) => {
                problems.push(format!("refused {mailbox} ({code})"));
                result.refused.push(mailbox.clone());
            }
            Err(Refusal::Other(code)) => problems.push(format!("deferred {mailbox} ({code})")),
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    let problems = problems.join(", ");
    result.why = format!("the mail server {problems}; check the addresses and its log");
    Err(result)
}

/// Fails unless a message can be made with the addresses of a receiver.
pub(in crate::features::alerts) fn check_addresses(receiver: &AlertReceiver) -> Result<(), String> {
    if receiver.kind == ReceiverKind::Email {
        message(receiver, &receiver.to, String::new(), String::new())?;
    }
    Ok(())
}

fn message<'a>(
    receiver: &AlertReceiver,
    to: impl IntoIterator<Item = &'a String>,
    subject: String,
    body: String,
) -> Result<Message, String> {
    let mut message = Message::builder()
        .from(mailbox(receiver.from.as_deref().unwrap_or_default())?)
        .subject(subject)
        .message_id(None);
    for address in to {
        message = message.to(mailbox(address)?);
    }
    let message = message.singlepart(SinglePart::plain(body));
    message.map_err(|_| format!("no e-mail can have these addresses; {ADDRESS_ADVICE}"))
}

fn mailbox(address: &str) -> Result<Mailbox, String> {
    // lettre also takes an IPv6 address without its brackets, which no mail server does.
    let is_valid = |it: &Mailbox| it.email.domain().parse::<Ipv6Addr>().is_err();
    let parsed = address.parse().ok().filter(is_valid);
    parsed.ok_or_else(|| format!("{address:?} is not an e-mail address; {ADDRESS_ADVICE}"))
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
    let server = (host(url), url.port_u16().unwrap_or(default_port));
    let own_name = own_name(server).await;
    let mut connection =
        AsyncSmtpConnection::connect_tokio1(server, None, &own_name, implicit, None).await?;
    if let Some(tls) = starttls {
        connection.starttls(tls, &own_name).await?;
    }
    Ok(connection)
}

/// Returns the server's answer for each address. lettre's own `send` gives up at the first refusal.
async fn transfer(
    connection: &mut AsyncSmtpConnection,
    message: &Message,
    addresses: &[Address],
) -> Result<Vec<Result<(), Refusal>>, smtp::Error> {
    let (envelope, text) = (message.envelope(), message.formatted());
    let mut options = Vec::new();
    let mut all = envelope.to().iter().chain(envelope.from());
    if all.any(|address| !address.to_string().is_ascii()) {
        options.push(MailParameter::SmtpUtfEight);
    }
    if !text.is_ascii() {
        options.push(MailParameter::Body(MailBodyParameter::EightBitMime));
    }
    connection
        .command(Mail::new(envelope.from().cloned(), options))
        .await?;
    let mut answers = Vec::new();
    for to in addresses {
        answers.push(
            match connection.command(Rcpt::new(to.clone(), Vec::new())).await {
                Ok(_) => Ok(()),
                Err(error) => Err(Refusal::of(error)?),
            },
        );
    }
    if answers.iter().any(Result::is_ok) {
        connection.command(Data).await?;
        connection.message(&text).await?;
    }
    Ok(answers)
}

/// The name for the greeting: a full domain name, or else the address from which this node reaches the server (RFC 5321, 2.3.5).
async fn own_name(server: (&str, u16)) -> ClientId {
    let host_name = ClientId::default();
    if matches!(&host_name, ClientId::Domain(name) if name.contains('.')) {
        return host_name;
    }
    match own_address(server).await {
        Some(IpAddr::V6(address)) => ClientId::Ipv6(address),
        Some(IpAddr::V4(address)) => ClientId::Ipv4(address),
        None => ClientId::Ipv4(Ipv4Addr::LOCALHOST),
    }
}

/// Asks the routing table, and sends nothing.
async fn own_address(server: (&str, u16)) -> Option<IpAddr> {
    let server = tokio::net::lookup_host(server).await.ok()?.next()?;
    let any = if server.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    };
    let socket = UdpSocket::bind(any).await.ok()?;
    socket.connect(server).await.ok()?;
    Some(socket.local_addr().ok()?.ip())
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

/// The codes of RFC 3463 and RFC 7505 for a mailbox that does not exist, has moved, or is disabled.
const BAD_MAILBOX: [&str; 6] = ["5.1.1", "5.1.2", "5.1.3", "5.1.6", "5.1.10", "5.2.1"];
const ADDRESS_ADVICE: &str = "write an address like ops@example.com, or Ops <ops@example.com>";
const PLAIN: &str = "smtp+plain";
const QUIT_TIMEOUT: Duration = Duration::from_secs(1);
