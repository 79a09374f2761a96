//! `app set`: changes single options and paths of an app.

use std::path::{Path, PathBuf};

use holdfast_app::{Definition, windows_path::shown};
use serde_json::json;

use super::{
    Named,
    attach::{self, Setup},
    local_path::real_path,
    options::{self, Options},
    redefinition::Redefinition,
    units,
};
use crate::{error::CommandError, session::Session};

/// Change single options and paths of an app, and keep the rest
///
/// An option that may be repeated replaces its whole list. If this machine is attached, it gets the change at once. The other nodes
/// keep the earlier definition until you run `kvctl app attach` on them.
#[derive(Debug, clap::Args)]
pub(super) struct Set {
    #[command(flatten)]
    app: Named,

    /// Further file or folder, which is read from this machine. May be repeated
    #[arg(long, value_name = "PATH")]
    add_path: Vec<PathBuf>,

    /// Path that no longer belongs to the app. Its files stay on the nodes. May be repeated
    #[arg(long, value_name = "PATH")]
    remove_path: Vec<String>,

    /// Option that the app no longer has. May be repeated
    #[arg(long, value_name = "OPTION")]
    unset: Vec<OptionName>,

    #[command(flatten)]
    options: Options,

    #[command(flatten)]
    setup: Setup,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum OptionName {
    Exclude,
    Unit,
    Exec,
    Check,
    Reload,
    Restart,
    Health,
    Dns,
    Certificate,
    Address,
    Failover,
    Lease,
    StartTimeout,
    Grace,
    Prefer,
    Capture,
}

impl Set {
    pub(super) async fn run(mut self, session: &Session) -> Result<(), CommandError> {
        let (name, app) = (&self.app.name, self.app.connect(session).await?);
        let change = Redefinition::begin(&app).await?;
        let earlier = match &change.earlier {
            Some(earlier) => earlier.clone(),
            // Its error says why there is none.
            None => app.definition().await?,
        };
        let definition = self.changed(session, earlier.clone())?;
        let attachment = self.setup.machine.attachment(name)?;
        if attachment.is_some() {
            self.setup.check(name, &definition)?;
        }
        if !self.options.reuse_address {
            change.check_addresses_are_free(&definition).await?;
        }
        change.store(session, &definition, &self.setup).await?;
        let result = json!({ "app": name, "dry_run": self.setup.dry_run });
        if self.setup.dry_run {
            return attach::report(session, result);
        }
        session.output.info(if definition == earlier {
            format!("{name} has this definition already")
        } else {
            format!("{name} is changed; run `kvctl app attach {name}` on each other node")
        });
        match attachment.map(|it| it.app.definition) {
            Some(attached) if attached == definition.digest() => attach::report(session, result),
            Some(attached) if attached == earlier.digest() || self.setup.yes => {
                self.setup.yes = true;
                self.setup.attach(session, &app, &definition, true).await
            }
            // What others have changed before still needs the approval of this machine.
            Some(_) => {
                session.output.warn(format_args!(
                    "this node has missed an earlier change, so run `kvctl app attach {name}` here too"
                ));
                attach::report(session, result)
            }
            None => attach::report(session, result),
        }
    }

    fn changed(
        &self,
        session: &Session,
        mut definition: Definition,
    ) -> Result<Definition, CommandError> {
        self.change_paths(&mut definition.paths)?;
        for option in &self.unset {
            option.remove_from(&mut definition);
        }
        let earlier_unit = definition.unit.clone();
        self.options.apply(&mut definition);
        self.options.check_key_user(&definition)?;
        let needs_a_look =
            self.options.concern_the_service() || self.unset.contains(&OptionName::Health);
        if needs_a_look && self.setup.machine.uses_units() {
            units::resolve_aliases(session, &mut definition)?;
            if definition.unit != earlier_unit {
                definition.user.clone_from(&self.options.key_user);
            }
            units::inspect(session, &mut definition, false)?;
        }
        options::drop_unused_findings(&mut definition);
        options::check(&definition).map(|()| definition)
    }

    fn change_paths(&self, paths: &mut Vec<String>) -> Result<(), CommandError> {
        for path in &self.remove_path {
            let is_meant = |it: &String| Path::new(&shown(it)) == Path::new(path);
            let index = paths.iter().position(is_meant).ok_or_else(|| {
                CommandError::usage(format!(
                    "{path} is no path of {0}; nothing was changed. `kvctl app status {0}` shows them, and --exclude leaves out a part of one",
                    self.app.name
                ))
            })?;
            paths.remove(index);
        }
        for path in &self.add_path {
            let path = real_path(&self.setup.machine.root()?, path)?;
            if !paths.contains(&path) {
                paths.push(path);
            }
        }
        Ok(())
    }
}

impl OptionName {
    fn remove_from(self, definition: &mut Definition) {
        match self {
            Self::Exclude => definition.exclude.clear(),
            Self::Unit => options::set_units(definition, []),
            Self::Exec => definition.exec = None,
            Self::Check => definition.check = None,
            Self::Reload => definition.reload = None,
            Self::Restart => definition.restart = false,
            Self::Health => definition.health = None,
            Self::Dns => definition.dns.clear(),
            Self::Certificate => definition.certificate = None,
            Self::Address => definition.addresses.clear(),
            Self::Failover => {
                definition.failover = false;
                for dependent in [Self::Address, Self::Lease, Self::Grace, Self::Prefer] {
                    dependent.remove_from(definition);
                }
            }
            Self::Lease => definition.lease = None,
            Self::StartTimeout => definition.start_timeout = None,
            Self::Grace => definition.grace = None,
            Self::Prefer => definition.prefer.clear(),
            Self::Capture => definition.capture = false,
        }
    }
}
