//! The product, as its maker would write it from the manual. It sets no cache, time limit or start policy.

mod job;
mod key;

use std::{collections::BTreeSet, error::Error, fmt::Debug, sync::Arc, time::Duration};

use holdfast_server::{
    Embedded,
    client::{
        Client, Config, ConfigEditor, ConfigError, Form, PutOptions, RangeOptions, ReadError,
        Reason, SaveError, Value, WriteError,
        admin::ReportState,
        certificates::{IssueCertificate, KeyedCertificate, TlsCertificate},
        config::Saved,
        kv::HistoryOptions,
    },
    node::Node,
};
use serde_json::Value as Json;
use tokio::{net::TcpListener, sync::mpsc, task::JoinSet};

use self::key::RowKey;
use super::{
    protocol::{Arguments, Event, Input, Output, Repair, Reply, Request, Revisions, Running},
    settings::{self, Newer, Older, PREFIX, Settings, Version},
};
use crate::{
    openssl,
    process::{read_inputs, send, start_log},
    site::{OTHER_SECRET, TIMEOUT},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "child: of the histories of a product"]
async fn run_product() {
    start_log();
    let mut inputs = read_inputs();
    let Some(Input {
        id,
        request: Request::Start(arguments),
    }) = inputs.recv().await
    else {
        panic!("the first request is not the start");
    };
    let ended = match arguments.version {
        Version::Older => run::<Older>(id, arguments, inputs).await,
        Version::Newer => run::<Newer>(id, arguments, inputs).await,
    };
    if let Err(error) = ended {
        let reply = match error.downcast_ref() {
            Some(ConfigError::Field(_) | ConfigError::Invalid(_) | ConfigError::Panicked) => {
                Reply::Invalid(error.to_string())
            }
            _ => fault(error),
        };
        send(&Output::Reply(id, reply));
    }
}

async fn run<T: Settings>(
    start: u64,
    arguments: Arguments,
    mut inputs: mpsc::UnboundedReceiver<Input>,
) -> Result<(), Box<dyn Error>> {
    let mut replica = Embedded::new(&arguments.dir)
        .listen(&arguments.address)
        .cluster(&arguments.cluster_secret, &arguments.replicas)
        .recovery_secret(&arguments.recovery_secret);
    if arguments.has_passphrase {
        replica = replica.passphrase(OTHER_SECRET);
    }
    let node = match repair_and_start(&replica, arguments.repair).await {
        Ok(node) => node,
        Err(error) => {
            send(&Output::Reply(start, Reply::NoStart(message(&*error))));
            return Ok(());
        }
    };
    let page = Arc::new(Page::<T>::open(node.client(), node.name().to_string()).await?);

    let mut tasks = JoinSet::new();
    let listener = TcpListener::bind(&arguments.https).await?;
    tasks.spawn(openssl::serve(listener, page.certificate.clone()));
    tasks.spawn(Arc::clone(&page).announce_settings());
    if arguments.runs_job {
        tasks.spawn(job::run(node.client()));
    }
    send(&Output::Reply(start, page.running()));
    while let Some(Input { id, request }) = inputs.recv().await {
        match request {
            Request::Stop => break,
            Request::ReplaceRecoveryKey => replica.replace_recovery_key(&node).await?,
            _ => {}
        }
        let page = Arc::clone(&page);
        tasks.spawn(async move { send(&Output::Reply(id, page.answer(request).await)) });
    }
    node.shutdown().await;
    Ok(())
}

async fn repair_and_start(
    replica: &Embedded,
    repair: Option<Repair>,
) -> Result<Node, Box<dyn Error>> {
    match repair {
        Some(Repair::Replace) => replica.replace().await?,
        Some(Repair::Recover) => drop(replica.recover().await?.apply().await?),
        Some(Repair::Restore(backup)) => replica.restore(backup).await?,
        None => {}
    }
    Ok(replica.clone().start().await?)
}

/// The error with its causes.
fn message(error: &dyn Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", message(source)),
        None => error.to_string(),
    }
}

struct Page<T> {
    client: Client,
    node: String,
    config: Config<T>,
    set_up: ConfigEditor<T>,
    certificate: TlsCertificate,
    key: RowKey,
}

impl<T: Settings> Page<T> {
    async fn open(client: Client, node: String) -> Result<Self, Box<dyn Error>> {
        let variables =
            settings::fixed().map(|(name, it)| (format!("APP_{name}").to_uppercase(), it));
        let builder = client
            .config(PREFIX)
            .defaults(settings::defaults())
            .env_from("APP_", variables)
            .allow_empty_start()
            .validate(T::validate)
            .reveal("the product starts");
        let (set_up, config) = (builder.editor()?, builder.open().await?);
        let first = IssueCertificate {
            names: vec!["localhost".into()],
            ..IssueCertificate::default()
        };
        client
            .certificates()
            .create_if_absent(&WEB.parse()?, first)
            .await?;
        let certificate = client.tls_certificate(WEB.parse()?).open().await?;
        let key = RowKey::open(&client).await?;
        Ok(Self {
            client,
            node,
            config,
            set_up,
            certificate,
            key,
        })
    }

    async fn announce_settings(self: Arc<Self>) {
        let mut changes = self.config.subscribe();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            let settings = Arc::clone(&changes.borrow_and_update());
            let settings = serde_json::to_value(&*settings).unwrap();
            send(&Output::Event(Event::Uses(settings)));
        }
    }

    async fn answer(&self, request: Request) -> Reply {
        match request {
            Request::Status | Request::ReplaceRecoveryKey => self.running(),
            Request::Form => self
                .config
                .form()
                .await
                .map_or_else(save_error, Reply::Form),
            Request::Save {
                form,
                note,
                in_set_up,
            } => self.save(&form, &note, in_set_up).await,
            Request::Undo { form, to, note } => saved(self.config.undo(&form, to, &note).await),
            Request::Put { key, value, note } => self.put(key, &value, note).await,
            Request::Upload { certificate, key } => self.upload(&certificate, &key).await,
            Request::CatchUp => self.catch_up().await.unwrap_or_else(read_error),
            Request::History => self.history().await.unwrap_or_else(read_error),
            Request::Backup => self.backup().await,
            Request::Key(request) => self.key.answer(request).await,
            Request::Start(_) | Request::Stop => unreachable!("`run` handles these"),
        }
    }

    /// The page checks each form first, which must give the verdict of the save.
    async fn save(&self, form: &Form, note: &str, in_set_up: bool) -> Reply {
        let refusal = self.config.check(form).await.err().map(save_error);
        let reply = if in_set_up {
            saved(self.set_up.save(form, note).await)
        } else {
            saved(self.config.save(form, note).await)
        };
        match (&refusal, &reply) {
            (None, Reply::Invalid(_)) | (Some(Reply::Invalid(_)), Reply::Written(_)) => {
                fault(("the check and the save differ", refusal, reply))
            }
            _ => reply,
        }
    }

    async fn put(&self, key: String, value: &Json, note: String) -> Reply {
        let value = match value.as_i64() {
            Some(number) => Value::from(number),
            None => Value::from(value.as_str().unwrap()),
        };
        let options = PutOptions {
            note,
            ..PutOptions::default()
        };
        let written = self.client.put_with(key, value, options).await;
        written.map_or_else(write_error, |it| Reply::Written(it.revision.get()))
    }

    async fn upload(&self, certificate: &str, key: &str) -> Reply {
        let pair = KeyedCertificate::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap();
        let (certificates, name) = (self.client.certificates(), WEB.parse().unwrap());
        let written = certificates.import(&name, &pair, None, "").await;
        written.map_or_else(write_error, |it| Reply::Written(it.revision.get()))
    }

    async fn backup(&self) -> Reply {
        let made = self.client.backups().create(None).await;
        made.map_or_else(write_error, |it| Reply::Text(it.backup.name))
    }

    async fn catch_up(&self) -> Result<Reply, ReadError> {
        let newest = self
            .client
            .range(PREFIX, RangeOptions::default())
            .await?
            .revision;
        if !self.config.wait_for(newest, TIMEOUT / 2).await {
            return Ok(fault((
                "the instance lacks revision",
                newest,
                self.config.status(),
            )));
        }
        if let Some(rejected) = self.config.status().rejected {
            // The test has a deadline for the reply.
            while !self.has_reported(rejected.revision).await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(self.running())
    }

    async fn has_reported(&self, rejected: u64) -> bool {
        let entries = self.client.fleet().list(PREFIX).await.map(|it| it.entries);
        let mut own = entries
            .iter()
            .flatten()
            .filter(|it| it.instance.contains(&self.node));
        own.any(|it| it.report.state == ReportState::Rejected && it.report.offered >= rejected)
    }

    async fn history(&self) -> Result<Reply, ReadError> {
        let history = self
            .client
            .history(PREFIX, HistoryOptions::default())
            .await?;
        assert!(!history.more);
        let entries = history.versions.iter().map(|it| &it.entry);
        // A deletion has no lease, so only the version before it shows that it ends a lock.
        let locks = entries.clone().filter(|it| it.is_lock_key());
        let locks: BTreeSet<_> = locks.map(|it| &it.key).collect();
        let mut revisions = Revisions::default();
        for entry in entries {
            if locks.contains(&entry.key) {
                revisions.of_lock.insert(entry.modified.get());
            } else {
                let write = (entry.modified.get(), entry.note.clone());
                revisions.of_settings.push(write);
            }
        }
        Ok(Reply::History(revisions))
    }

    fn running(&self) -> Reply {
        let status = self.config.status();
        let tls = self.certificate.status();
        let problems = [status.problem, status.cache_problem, tls.problem];
        Reply::Running(Running {
            settings: serde_json::to_value(&*self.config.load_full()).unwrap(),
            rejects_newest: status.rejected.is_some(),
            validity: tls.certificate.not_before..tls.certificate.not_after,
            problems: problems.into_iter().flatten().collect(),
        })
    }
}

fn saved(result: Result<Saved, SaveError>) -> Reply {
    result.map_or_else(save_error, |saved| Reply::Written(saved.revision))
}

fn save_error(error: SaveError) -> Reply {
    if error
        .field_error()
        .is_some_and(|it| it.path().count() == 0 || it.message().contains("u64"))
    {
        return fault(("no customer understands", error));
    }
    match error {
        SaveError::Conflict => Reply::Conflict,
        SaveError::Rejected(_) | SaveError::Field(_) => Reply::Invalid(error.to_string()),
        SaveError::Read(error) => read_error(error),
        SaveError::Write(error) => write_error(error),
        other => fault(other),
    }
}

fn read_error(error: ReadError) -> Reply {
    match error {
        ReadError::Unreachable { .. } => Reply::Unavailable(error.to_string()),
        other => fault(other),
    }
}

fn write_error(error: WriteError) -> Reply {
    match error {
        WriteError::Unknown { .. } => Reply::Unknown,
        WriteError::Refused {
            reason: Reason::StateFull,
            ..
        } => Reply::Shortage(error.to_string()),
        WriteError::Unreachable { .. } => Reply::Unavailable(error.to_string()),
        other => fault(other),
    }
}

fn fault(error: impl Debug) -> Reply {
    Reply::Fault(format!("{error:?}"))
}

const WEB: &str = "web";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
