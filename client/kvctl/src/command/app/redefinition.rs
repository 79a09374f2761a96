//! Stores a new or changed definition, with the new files, the certificate and the role that it needs.

use std::{net::IpAddr, path::Path};

use holdfast_app::{App, AppError, Definition, Manifest, Scan, Scope, scan};
use holdfast_client::{Condition, Operation, Retention, Transaction, limits};

use super::{
    attach::{self, Setup},
    certificate, options, role, units,
};
use crate::{
    convert::text::{count, escape, size},
    error::CommandError,
    prompt::{self, Prompt},
    session::Session,
};

/// A change that fails if someone else changes the definition first.
pub(super) struct Redefinition<'a> {
    app: &'a App,
    /// `None` if there is none, or if it is damaged.
    pub(super) earlier: Option<Definition>,
    /// The revision of the stored definition; 0 without one.
    defined_at: u64,
    /// Without a definition, a manifest is left from an interrupted command, whose files may be outdated.
    pub(super) keeps_files: bool,
}

impl<'a> Redefinition<'a> {
    pub(super) async fn begin(app: &'a App) -> Result<Self, CommandError> {
        let stored = app.client().get(app.name().definition_key()).await?;
        let earlier = stored
            .as_ref()
            .and_then(|it| Definition::read(it.value()).ok());
        Ok(Self {
            app,
            keeps_files: earlier.is_some(),
            earlier,
            defined_at: stored.map_or(0, |it| it.entry.modified.get()),
        })
    }

    pub(super) fn exists(&self) -> bool {
        self.defined_at > 0
    }

    /// In a dry run, it only shows what it would do.
    pub(super) async fn store(
        &self,
        session: &Session,
        definition: &Definition,
        setup: &Setup,
    ) -> Result<(), CommandError> {
        let (app, name, earlier) = (self.app, self.app.name(), self.earlier.as_ref());
        check_addresses(app, definition).await?;
        role::check_is_free(app).await?;
        let files = app.files().await?;
        let mut manifest = if self.keeps_files {
            files.manifest.clone()
        } else {
            Manifest::default()
        };
        let new = read_new_files(definition, earlier, &setup.machine.root()?, &manifest)?;
        let bytes = new.manifest.files().map(|(.., size)| size).sum();
        let summary = format!(
            "{} with {}",
            count(new.manifest.files().count() as u64, "file"),
            size(bytes, "B")
        );
        manifest.entries.extend(new.manifest.entries);
        manifest.to_secret()?;
        let new_certificate = certificate::plan(app, definition, earlier).await?;
        self.confirm_removals(session, definition, setup)?;
        if setup.dry_run {
            attach::describe(session, name, definition);
            session.output.info(format_args!(
                "dry run, nothing was written: {summary} would be stored"
            ));
            return Ok(());
        }

        new_certificate.carry_out(session, app, definition).await?;
        if earlier.is_none() {
            keep_history(app).await?;
        }
        // One write decides between two commands at once.
        let key = name.definition_key();
        let mut defining = Transaction::new().when(Condition::unchanged(&key, self.defined_at));
        if earlier != Some(definition) {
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
        role::update(app).await
    }

    /// Two services with one address would put it on two machines. An address that this app has already may stay.
    pub(super) async fn check_addresses_are_free(
        &self,
        definition: &Definition,
    ) -> Result<(), CommandError> {
        let mut new = ips(definition);
        new.retain(|ip| self.earlier.iter().all(|it| !ips(it).contains(ip)));
        if new.is_empty() {
            return Ok(());
        }
        let client = self.app.client();
        for other in App::names(client).await? {
            let stored = client.get(other.definition_key()).await?;
            let theirs = stored.and_then(|it| Definition::read(it.value()).ok());
            if let Some(ip) = theirs.iter().flat_map(ips).find(|ip| new.contains(ip)) {
                return Err(CommandError::usage(format!(
                    "{ip} is the address of the app {other}; nothing was stored. Choose another, or add the unit to {other} so \
                     that both move together. For separate networks, add --reuse-address"
                )));
            }
        }
        // Agents also tell of services that are no apps, and of definitions that are still attached.
        let services = client.services().list().await?;
        for other in services
            .iter()
            .filter(|it| it.name.as_str() != self.app.name().as_str())
        {
            let agents = other.nodes.values().flatten();
            let mut theirs = agents.flat_map(|it| &it.readiness.addresses);
            if let Some(ip) = theirs.find(|ip| new.contains(ip)) {
                return Err(CommandError::usage(format!(
                    "{ip} is the address of the service {}; nothing was stored. Choose another, or for separate networks, add \
                     --reuse-address",
                    other.name
                )));
            }
        }
        Ok(())
    }

    /// A node that was detached from an app with failover would run the service a second time.
    pub(super) async fn check_units_are_free(
        &self,
        definition: &Definition,
    ) -> Result<(), CommandError> {
        let (client, name) = (self.app.client(), self.app.name());
        let is_new = |unit: &&str| {
            self.earlier
                .iter()
                .flat_map(Definition::units)
                .all(|it| it != *unit)
        };
        for other in App::names(client).await?.iter().filter(|it| *it != name) {
            let stored = client.get(other.definition_key()).await?;
            let theirs = stored.and_then(|it| Definition::read(it.value()).ok());
            let is_theirs = |unit: &&str| {
                theirs
                    .iter()
                    .flat_map(Definition::units)
                    .any(|it| it == *unit)
            };
            let Some(unit) = definition.units().filter(is_new).find(is_theirs) else {
                continue;
            };
            let services = client.services().list().await?;
            let service = services
                .iter()
                .find(|it| it.name.as_str() == other.as_str());
            if let Some(node) = service.and_then(|it| it.active()) {
                return Err(CommandError::usage(format!(
                    "{unit} belongs to the app {other}, which runs on {node}; nothing was stored. To join it, use `kvctl app \
                     attach {other}`. For a separate service, add --no-attach, and then use `kvctl app attach {name}`"
                )));
            }
        }
        Ok(())
    }

    fn confirm_removals(
        &self,
        session: &Session,
        definition: &Definition,
        setup: &Setup,
    ) -> Result<(), CommandError> {
        let name = self.app.name();
        let removed = match &self.earlier {
            Some(earlier) => options::removed(earlier, definition),
            None => Vec::new(),
        };
        for what in &removed {
            session
                .output
                .notice(format_args!("this removes {}", escape(what)));
        }
        let had_failover = self.earlier.iter().filter(|it| it.failover);
        for unit in had_failover.flat_map(Definition::units) {
            if definition.unit.is_some() && definition.units().all(|it| it != unit) {
                session
                    .output
                    .notice(format_args!("{unit} then stops, and no node starts it"));
            }
        }
        if removed.is_empty() || setup.dry_run || setup.yes {
            return Ok(());
        }
        if Prompt::detect().is_none() {
            return Err(CommandError::usage(format!(
                "this would remove the above from {name}; nothing was changed. Add --yes, or name only what changes with `kvctl app set {name}`"
            )));
        }
        prompt::confirm_unless(false, &format!("Remove that from {name}?"))
    }
}

/// By default, the history would keep few lists of many files, and no large file.
async fn keep_history(app: &App) -> Result<(), CommandError> {
    let retention = Retention {
        versions: limits::RETENTION_VERSIONS,
        age: std::time::Duration::from_millis(limits::RETENTION_AGE_MS),
        bytes: HISTORY_BYTES,
    };
    let client = app.client();
    client
        .set_retention(app.name().prefix(), Some(retention))
        .await?;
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

fn ips(definition: &Definition) -> Vec<IpAddr> {
    let addresses = definition.addresses.iter();
    addresses
        .filter_map(|it| it.split('/').next()?.parse().ok())
        .collect()
}

/// The local files that the app did not cover before.
fn read_new_files(
    definition: &Definition,
    earlier: Option<&Definition>,
    root: &Path,
    stored: &Manifest,
) -> Result<Scan, CommandError> {
    let has_same_files =
        |it: &Definition| it.paths == definition.paths && it.exclude == definition.exclude;
    if earlier.is_some_and(has_same_files) {
        return Ok(Scan::default());
    }
    let earlier = earlier.and_then(|it| Scope::of(it, Path::new("/")).ok());
    let is_new = |path: &String| match &earlier {
        Some(earlier) => !earlier.contains(path),
        None => !stored.entries.contains_key(path),
    };
    let scope = Scope::of(definition, root)?.with_account(units::account(definition));
    let mut found = scan(&scope, &Manifest::default())?;
    found.refused.retain(|path, _| is_new(path));
    found.manifest.entries.retain(|path, _| is_new(path));
    match found.refusal() {
        Some(why) => Err(CommandError::failed(format!(
            "an app is for settings, but {why}; nothing was stored. Leave them out with --exclude PATTERN"
        ))),
        None => Ok(found),
    }
}

/// For each key of an app.
const HISTORY_BYTES: u64 = 16 << 20;
