//! `app add`: makes an app of a service on this machine.

use std::path::PathBuf;

use holdfast_app::{Definition, is_socket};
use serde_json::json;

use super::{
    Named,
    attach::{self, Setup},
    known_units,
    local_path::real_path,
    options::{self, Options},
    redefinition::Redefinition,
    units,
};
use crate::{error::CommandError, session::Session};

/// Store the files of a service byte for byte and encrypted, and attach this machine
///
/// Looks at the running service first, and shows what it has found. Without --address and --failover, the service runs on all its
/// nodes. You can repeat the command.
#[derive(Debug, clap::Args)]
pub(super) struct Add {
    #[command(flatten)]
    app: Named,

    /// Files and folders of the service, and on Windows also registry keys below HKLM
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,

    #[command(flatten)]
    options: Options,

    /// Do not use the check that Holdfast knows for the unit
    #[arg(long, conflicts_with = "check")]
    no_check: bool,

    /// Replace the whole definition of an existing app. Its stored files stay, and new paths are added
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
        let (name, typed) = (&self.app.name, self.typed_definition()?);
        if !self.no_attach {
            self.setup.check(name, &typed)?;
        }
        let app = self.app.connect(session).await?;
        let mut change = Redefinition::begin(&app).await?;
        change.keeps_files |= self.replace;
        let definition = self.definition(session, typed, &change)?;
        if !self.no_attach {
            self.setup.check(name, &definition)?;
        }
        if !self.options.reuse_address {
            change.check_addresses_are_free(&definition).await?;
        }
        if !self.no_attach && self.setup.machine.uses_units() {
            change.check_units_are_free(&definition).await?;
        }
        change.store(session, &definition, &self.setup).await?;
        if self.setup.dry_run {
            return attach::report(session, json!({ "app": name, "dry_run": true }));
        }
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

    fn typed_definition(&self) -> Result<Definition, CommandError> {
        let root = self.setup.machine.root()?;
        let paths = self.paths.iter().map(|path| real_path(&root, path));
        let mut definition = Definition {
            paths: paths.collect::<Result<_, _>>()?,
            ..Definition::default()
        };
        self.options.apply(&mut definition);
        self.options.check_key_user(&definition)?;
        options::check(&definition).map(|()| definition)
    }

    /// The stored one if the command is a repetition. Otherwise the typed one, with what this machine says about the service.
    fn definition(
        &self,
        session: &Session,
        typed: Definition,
        change: &Redefinition<'_>,
    ) -> Result<Definition, CommandError> {
        let (name, is_local) = (&self.app.name, self.setup.machine.uses_units());
        let mut definition = typed.clone();
        if is_local {
            units::resolve_aliases(session, &mut definition)?;
        }
        if let Some(earlier) = &change.earlier {
            if self.repeats(&typed, earlier) || self.repeats(&definition, earlier) {
                return Ok(earlier.clone());
            }
            // The service may run on another node.
            if definition.unit == earlier.unit && typed.user.is_none() {
                definition.user.clone_from(&earlier.user);
            }
            definition.listening.clone_from(&earlier.listening);
        }
        if change.exists() && !self.replace {
            return Err(CommandError::failed(format!(
                "{name} exists with another definition; nothing was changed. `kvctl app status {name}` shows it, `kvctl app \
                 attach {name}` attaches this machine, `kvctl app set {name}` changes single options, and --replace all"
            )));
        }
        if is_local {
            units::inspect(session, &mut definition, !self.no_check)?;
        }
        options::drop_unused_findings(&mut definition);
        options::check(&definition).map(|()| definition)
    }

    /// Whether the definitions differ only in what an earlier `add` has found out.
    fn repeats(&self, typed: &Definition, earlier: &Definition) -> bool {
        let mut same = Definition {
            user: typed.user.clone().or_else(|| earlier.user.clone()),
            listening: earlier.listening.clone(),
            ..typed.clone()
        };
        let sockets = earlier.units().filter(|it| is_socket(it));
        options::set_units(&mut same, typed.units().chain(sockets).map(str::to_owned));
        if typed.check.is_none() && !self.no_check && known_units::has_known_check(earlier) {
            same.check.clone_from(&earlier.check);
        }
        same == *earlier
    }
}
