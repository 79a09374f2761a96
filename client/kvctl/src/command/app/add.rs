//! `app add`: stores the files of a service, and creates its role and certificate.

use std::path::{Path, PathBuf};

use holdfast_app::{App, AppError, Definition, Manifest, Scan, Scope, scan};
use holdfast_client::{
    Condition, Operation, Retention, Transaction, certificates::CertificateName, limits,
};
use serde_json::json;

use super::{
    Named,
    attach::{self, Setup},
    certificate, units,
};
use crate::{
    convert::text::{count, size},
    error::CommandError,
    session::Session,
};

/// Store the files of a service byte for byte and encrypted, and attach this machine
///
/// Without --address and --failover, the service runs on all its nodes. You can repeat the command.
#[derive(Debug, clap::Args)]
pub(super) struct Add {
    #[command(flatten)]
    app: Named,

    /// Files and folders of the service, and on Windows also registry keys below HKLM
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,

    /// Leave out what belongs to one node: a name, or the end of a path. * stands for any characters. May be repeated
    #[arg(long, value_name = "PATTERN")]
    exclude: Vec<String>,

    /// Service of systemd or Windows, which is reloaded after a change, or else restarted
    #[arg(long, value_name = "UNIT")]
    unit: Option<String>,

    /// With failover and without systemd: shell command that runs the service in the foreground
    #[arg(long, value_name = "COMMAND", conflicts_with = "unit")]
    exec: Option<String>,

    /// Shell command that fails if the files are invalid, such as 'nginx -t'
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,

    /// Shell command that makes the service read its files, instead of a reload of the unit
    #[arg(long, value_name = "COMMAND")]
    reload: Option<String>,

    /// Restart the service after a change, instead of reloading it
    #[arg(long, conflicts_with = "reload")]
    restart: bool,

    /// How to find out whether the service works: a URL, tcp://HOST:PORT, or a shell command
    #[arg(long, value_name = "CHECK")]
    health: Option<String>,

    /// Name in a certificate that the cluster issues and renews for the service. May be repeated
    #[arg(long, value_name = "NAME")]
    dns: Vec<String>,

    /// Existing certificate that the service gets instead
    #[arg(long, value_name = "NAME", conflicts_with = "dns")]
    certificate: Option<CertificateName>,

    /// Address that moves with the service, such as 192.0.2.50/24; implies --failover. May be repeated
    #[arg(long, value_name = "ADDRESS")]
    address: Vec<String>,

    /// Run the service on one node at a time
    #[arg(long)]
    failover: bool,

    /// Publish the changes that the service or you make to the files, without `kvctl app push`
    #[arg(long)]
    capture: bool,

    /// Replace the definition of an existing app. Its stored files stay, and new paths are added
    #[arg(long)]
    replace: bool,

    /// Do not attach this machine
    #[arg(long)]
    no_attach: bool,

    #[command(flatten)]
    setup: Setup,
}

impl Add {
    pub(super) async fn run(mut self, session: &Session) -> Result<(), CommandError> {
        let (name, definition) = (&self.app.name, self.definition()?);
        let scope = Scope::of(&definition, &self.setup.machine.root()?)?
            .with_account(units::account(&definition));
        if !self.no_attach {
            self.setup.check(name, &definition)?;
        }
        let app = self.app.connect(session).await?;
        check_addresses(&app, &definition).await?;
        let stored = app.client().get(name.definition_key()).await?;
        let defined_at = stored.as_ref().map_or(0, |it| it.entry.modified.get());
        let stored = stored.map(|found| Definition::read(found.value()).ok());
        if stored
            .as_ref()
            .is_some_and(|it| it.as_ref() != Some(&definition))
            && !self.replace
        {
            return Err(CommandError::failed(format!(
                "{name} exists with another definition; nothing was changed. `kvctl app status {name}` shows it, `kvctl app \
                 attach {name}` attaches this machine, and --replace changes it"
            )));
        }
        let files = app.files().await?;
        let earlier = stored.flatten();
        // Without a definition, a manifest is left from an interrupted command, whose files may be outdated.
        let mut manifest = if earlier.is_some() || self.replace {
            files.manifest.clone()
        } else {
            Manifest::default()
        };
        let earlier_scope = earlier
            .as_ref()
            .and_then(|it| Scope::of(it, Path::new("/")).ok());
        let new = read_new_files(&scope, earlier_scope.as_ref(), &manifest)?;
        let bytes = new.manifest.files().map(|(.., size)| size).sum();
        let summary = format!(
            "{} with {}",
            count(new.manifest.files().count() as u64, "file"),
            size(bytes, "B")
        );
        manifest.entries.extend(new.manifest.entries);
        manifest.to_secret()?;
        let new_certificate = certificate::plan(&app, &definition, earlier.as_ref()).await?;
        if self.setup.dry_run {
            attach::describe(session, name, &definition);
            session.output.info(format_args!(
                "dry run, nothing was written: {summary} would be stored"
            ));
            return attach::report(session, json!({ "app": name, "dry_run": true }));
        }

        prepare(
            session,
            &app,
            &definition,
            earlier.is_none(),
            new_certificate,
        )
        .await?;
        // One write decides between two commands at once.
        let key = name.definition_key();
        let mut defining = Transaction::new().when(Condition::unchanged(&key, defined_at));
        if earlier.as_ref() != Some(&definition) {
            defining =
                defining.then(Operation::put(&key, definition.to_value()).replacing_secret());
        }
        if manifest.entries != files.manifest.entries {
            app.upload(&files, &mut manifest, &new.contents).await?;
            app.switch(&files, &manifest, defining, "added".to_owned())
                .await?;
            app.collect(&[&files.manifest]).await?;
            session
                .output
                .info(format_args!("{name}: stored {summary}"));
        } else if !app.client().transact(defining, "").await?.succeeded {
            return Err(AppError::Conflict.into());
        }
        let access = app.client().access();
        access.set_role(name.role(), definition.rules(name)).await?;
        if self.no_attach {
            session.output.info(format_args!(
                "next, run `kvctl app attach {name}` on each node"
            ));
            return attach::report(session, json!({ "app": name, "dry_run": false }));
        }
        // This command has named the definition.
        self.setup.yes = true;
        self.setup.attach(session, &app, &definition, true).await
    }

    fn definition(&self) -> Result<Definition, CommandError> {
        let root = self.setup.machine.root()?;
        let with_suffix = |unit: &String| match unit.ends_with(".service") || cfg!(windows) {
            true => unit.clone(),
            false => format!("{unit}.service"),
        };
        let definition = Definition {
            paths: self
                .paths
                .iter()
                .map(|path| real_path(&root, path))
                .collect::<Result<_, _>>()?,
            exclude: self.exclude.clone(),
            unit: self.unit.as_ref().map(with_suffix),
            exec: self.exec.clone(),
            check: self.check.clone(),
            reload: self.reload.clone(),
            health: self.health.clone(),
            dns: self.dns.clone(),
            addresses: self.address.clone(),
            failover: self.failover || !self.address.is_empty(),
            capture: self.capture,
            restart: self.restart,
            certificate: self.certificate.as_ref().map(ToString::to_string),
        };
        let checked = Scope::of(&definition, Path::new("/")).and_then(|_| Ok(definition.check()?));
        checked.map_err(|why| CommandError::usage(why.to_string()))?;
        Ok(definition)
    }
}

/// Checks that the name of the role is free, and prepares the certificate and the history.
async fn prepare(
    session: &Session,
    app: &App,
    definition: &Definition,
    is_new: bool,
    certificate: certificate::Plan,
) -> Result<(), CommandError> {
    let (client, name) = (app.client(), app.name());
    let roles = client.access().roles().await?;
    let is_foreign =
        |rules: &[holdfast_client::Rule]| !rules.iter().any(|it| *it.prefix() == name.prefix());
    if roles
        .iter()
        .any(|role| role.name == name.role() && is_foreign(&role.rules))
    {
        return Err(CommandError::failed(format!(
            "the role {} has another purpose; nothing was changed, choose another name for the app",
            name.role()
        )));
    }
    certificate.carry_out(session, app, definition).await?;
    if is_new {
        // By default, the history would keep few lists of many files, and no large file.
        let retention = Retention {
            versions: limits::RETENTION_VERSIONS,
            age: std::time::Duration::from_millis(limits::RETENTION_AGE_MS),
            bytes: HISTORY_BYTES,
        };
        client.set_retention(name.prefix(), Some(retention)).await?;
    }
    Ok(())
}

/// The holder would take the address from a node, and so cut it off.
async fn check_addresses(app: &App, definition: &Definition) -> Result<(), CommandError> {
    for address in &definition.addresses {
        let floating = address.split('/').next().and_then(|it| it.parse().ok());
        for member in app.client().cluster().member_list().await?.members {
            let own = tokio::net::lookup_host(&member.address).await;
            if own.is_ok_and(|mut own| own.any(|it| Some(it.ip()) == floating)) {
                return Err(CommandError::usage(format!(
                    "{address} is the address of the node {}; nothing was stored, choose one that no machine has",
                    member.name
                )));
            }
        }
    }
    Ok(())
}

/// The local files that the app did not cover before.
fn read_new_files(
    scope: &Scope,
    earlier: Option<&Scope>,
    stored: &Manifest,
) -> Result<Scan, CommandError> {
    let is_new = |path: &String| match earlier {
        Some(earlier) => !earlier.contains(path),
        None => !stored.entries.contains_key(path),
    };
    let mut found = scan(scope, &Manifest::default())?;
    found.refused.retain(|path, _| is_new(path));
    found.manifest.entries.retain(|path, _| is_new(path));
    match found.refusal() {
        Some(why) => Err(CommandError::failed(format!(
            "an app is for settings, but {why}; nothing was stored. Leave them out with --exclude PATTERN"
        ))),
        None => Ok(found),
    }
}

/// Without links, which the agent would not follow, and in the spelling that the disk has.
#[cfg(windows)]
fn real_path(_root: &Path, path: &Path) -> Result<String, CommandError> {
    use holdfast_app::windows_path;
    let refused =
        |why: String| CommandError::usage(format!("{} {why}; nothing was stored", path.display()));
    if let Some(key) = windows_path::of_registry_key(&path.to_string_lossy()).transpose()? {
        let on_machine = Scope::of_path(Path::new("/"), &key)
            .on_disk(&key)
            .display()
            .to_string();
        let opened = holdfast_os::registry::Key::open(on_machine.trim_start_matches(r"HKLM:\"));
        return opened
            .map(|_| key)
            .map_err(|error| refused(format!("is no registry key that can be read: {error}")));
    }
    let real = holdfast_os::real_path(path)
        .map_err(|error| refused(format!("cannot be read: {error}")))?;
    match real.to_str().is_some_and(|it| !it.starts_with('\\')) {
        true => Ok(windows_path::stored(&real)),
        false => Err(refused("is not on a drive of this machine".to_owned())),
    }
}

/// Without links, which the agent would not follow.
#[cfg(not(windows))]
fn real_path(root: &Path, path: &Path) -> Result<String, CommandError> {
    let refused =
        |why: String| CommandError::usage(format!("{} {why}; nothing was stored", path.display()));
    let absolute = std::path::absolute(path)?;
    let on_disk = root.join(absolute.strip_prefix("/").unwrap_or(&absolute));
    let real = on_disk
        .canonicalize()
        .map_err(|error| refused(format!("cannot be read: {error}")))?;
    let below = real
        .strip_prefix(root)
        .map_err(|_| refused("is a link that leaves --root".to_owned()))?;
    let text = below
        .to_str()
        .ok_or_else(|| refused("is not UTF-8".to_owned()))?;
    Ok(format!("/{text}"))
}

/// For each key of an app.
const HISTORY_BYTES: u64 = 16 << 20;
