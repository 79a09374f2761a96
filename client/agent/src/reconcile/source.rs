//! Builds the files of a set from the store: the newest, and those of earlier revisions.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use holdfast_app::{Definition, Scope};
use holdfast_client::{
    FleetEntry, ReadError, ReportState, certificates::CertificatePart, default_instance, limits,
};
use holdfast_model::{record::Violation, report::ItemKind};
use holdfast_plan::set::{self, Files, Offer, Peer, Turns};
use tokio_util::sync::CancellationToken;

use super::{
    Context, app, blocking,
    held_keys::HeldVersions,
    journal::{Journal, digest_of},
};
use crate::{
    certificate::CertificateSummary,
    error::chain,
    install::{self, DesiredSet, Installed, Record},
    settings::Layout,
    values::{Extent, Feed, TemplateReader, Templates, Values},
};

/// Files with all that they were made from.
pub(super) struct Built {
    pub(super) files: Files,
    pub(super) desired: DesiredSet,
    pub(super) values: Arc<Values>,
    pub(super) layout: Option<Layout>,
}

pub(super) struct Source {
    context: Context,
    feed: Option<Feed>,
    newest: Option<Arc<Built>>,
    keys: HeldVersions,
    /// Whether an operator has asked for one run. Then nothing is reported, and no other node tries a certificate first.
    pub(super) is_single_run: bool,
    /// Whether the cluster lacks the certificate but knows of no deletion, so that its files stay.
    is_missing_undeleted: bool,
    /// The stored definition of the app, if it is not the one that was attached. An error if this release cannot read it.
    other_definition: Option<Result<Definition, Violation>>,
    pub(super) state: FeedState,
}

/// The feed at the last build.
#[derive(Clone, Default)]
pub(super) struct FeedState {
    /// When the cluster last confirmed the values.
    pub(super) confirmed: Option<Instant>,
    pub(super) is_offline: bool,
    /// Set while the cluster has lost the history of the values. It explains every other problem.
    pub(super) reverted: Option<String>,
    pub(super) extents: Vec<Extent>,
}

impl Source {
    pub(super) fn new(context: Context) -> Self {
        Self {
            keys: HeldVersions::new(context.clone()),
            context,
            feed: None,
            newest: None,
            is_single_run: false,
            is_missing_undeleted: false,
            other_definition: None,
            state: FeedState::default(),
        }
    }

    /// Opens the feed, unless it is open.
    pub(super) async fn open(&mut self) -> Result<(), ReadError> {
        if self.feed.is_none() {
            let Context {
                settings,
                mirrors,
                place,
                ..
            } = &self.context;
            let feed =
                Feed::open(mirrors, &settings.prefixes, settings.secrets, place.clone()).await?;
            self.feed = Some(match settings.certificate {
                Some(_) => feed.mix_cached(),
                None => feed,
            });
        }
        Ok(())
    }

    pub(super) fn feed(&self) -> Option<&Feed> {
        self.feed.as_ref()
    }

    pub(super) fn newest(&self) -> Option<&Arc<Built>> {
        self.newest.as_ref()
    }

    pub(super) fn is_offline(&self) -> bool {
        self.feed.as_ref().is_none_or(Feed::is_offline)
    }

    /// Waits until the values change. Can be cancelled.
    pub(super) async fn changed(&mut self) {
        if let Some(feed) = &mut self.feed
            && feed.changed().await
        {
            return;
        }
        std::future::pending().await
    }

    pub(super) fn unavailable(why: String) -> Offer {
        Offer::Unavailable {
            revision: 0,
            is_confirmed: false,
            why,
        }
    }

    /// Builds the newest files. `None` if that is aborted.
    pub(super) async fn build(
        &mut self,
        journal: &mut Journal,
        abort: &CancellationToken,
    ) -> Option<Offer> {
        let feed = self.feed.as_mut()?;
        let Context {
            settings, mirrors, ..
        } = &self.context;
        if let Some(certificate) = settings.certificate.as_ref().filter(|it| !it.trust) {
            abort
                .run_until_cancelled(feed.follow_versions(mirrors, &certificate.name))
                .await?;
        }
        let values = abort.run_until_cancelled(feed.values()).await?;
        self.state.confirmed = Instant::now().checked_sub(feed.age());
        self.state.is_offline = feed.is_offline();
        self.state.reverted = feed.reverted();
        self.newest = None;
        let values = match values {
            Ok(values) => Arc::new(self.keys.add_lost(feed, &journal.record, values).await),
            Err(not_ready) => return Some(Self::unavailable(not_ready.to_string())),
        };
        if !self.is_single_run && values.is_confirmed {
            self.keys.announce(&journal.record).await;
        }
        let feed_problem = self.state.reverted.clone().or_else(|| feed.problem());
        self.state.extents = values.extents.clone();
        self.note_definition(&values);
        if self.is_deleted(&values).await {
            return Some(Offer::Deleted);
        }
        let revision = values.revision;
        let is_confirmed = values.is_confirmed;
        if let Some(installed) = &mut journal.record.installed
            && is_confirmed
            && installed.revision > revision
        {
            // After an accepted revert, the installed revision would outrank the cache.
            installed.revision = revision;
            journal.try_save().await;
        }
        let installed = journal.record.installed.clone();
        let built = match self.render(values, installed, None).await {
            Ok(built) => built,
            Err(why) => {
                return Some(Offer::Unavailable {
                    revision,
                    is_confirmed,
                    why,
                });
            }
        };
        let held_back = Some(built.desired.held_back.join("; ")).filter(|it| !it.is_empty());
        let offer = set::Built {
            files: built.files,
            is_confirmed,
            is_save: app::is_save(&journal.record, &built),
            shortcoming: held_back,
            interruption: feed_problem,
            turns: self.turns(&journal.record, &built).await,
        };
        self.newest = Some(built);
        Some(Offer::Files(offer))
    }

    /// The files of an earlier revision. Without `templates`, it uses those on the disk.
    pub(super) async fn at(
        &self,
        revision: u64,
        templates: Option<Templates>,
        record: &Record,
    ) -> Result<Arc<Built>, String> {
        let feed = self.feed.as_ref().filter(|feed| feed.problem().is_none());
        let feed = feed.ok_or("the values cannot be read")?;
        let state = feed.state_at(&self.context.mirrors, revision).await;
        let values = feed.values_of(&state.map_err(|error| chain(&error))?);
        self.render_earlier(values, templates.unwrap_or_default(), None, record)
            .await
    }

    /// Builds files that may replace newer ones.
    pub(super) async fn render_earlier(
        &self,
        mut values: Values,
        templates: Templates,
        layout: Option<Layout>,
        record: &Record,
    ) -> Result<Arc<Built>, String> {
        values.templates = TemplateReader::with(templates);
        values.lost_keys = self.keys.lost();
        // The keys that a failed change has added do not vanish by mistake.
        let installed = record
            .installed
            .clone()
            .map(|it| Installed { keys: 0, ..it });
        let layout = layout.filter(|layout| self.context.settings.can_install(layout));
        self.render(Arc::new(values), installed, layout).await
    }

    /// Returns whether a version of an encryption certificate has turned out to be retired.
    pub(super) async fn review_keys(&mut self) -> bool {
        match &self.feed {
            Some(feed) => self.keys.review(feed).await,
            None => false,
        }
    }

    /// Whether the versions that only this node has are others than at the last call.
    pub(super) fn take_key_change(&mut self) -> bool {
        self.keys.take_change()
    }

    pub(super) fn has_retired_key(&self) -> bool {
        self.keys.has_retired
    }

    /// The paths of the stored definition, if this node has another.
    pub(super) fn stored_scope(&self) -> Option<Scope> {
        let definition = self.other_definition.as_ref()?.as_ref().ok()?;
        Scope::of(definition, Path::new("/")).ok()
    }

    /// What needs a person, although the set is installed.
    pub(super) fn note(&self) -> Option<String> {
        let Some(app) = &self.context.settings.app else {
            return self.keys.note();
        };
        let is_other = self.other_definition.is_some();
        is_other.then(|| ItemKind::OtherDefinition(&app.name).result())
    }

    /// `layout` replaces that of the settings.
    async fn render(
        &self,
        values: Arc<Values>,
        installed: Option<Installed>,
        layout: Option<Layout>,
    ) -> Result<Arc<Built>, String> {
        let settings = Arc::clone(&self.context.settings);
        blocking(move || {
            let wanted = layout.as_ref().map_or(&settings.files, |it| &it.files);
            let desired = DesiredSet::build_files(&settings, wanted, &values, installed.as_ref())?;
            let is_trust = settings.certificate.as_ref().is_some_and(|it| it.trust);
            let decrypts = desired
                .certificate
                .as_ref()
                .is_some_and(|it| !it.decrypts.is_empty());
            // An earlier certificate stays valid until it expires or is revoked.
            let secret = desired.secrets.values().max().copied();
            let files = Files {
                digest: digest_of(&desired.digest),
                since: values.since(),
                revision: values.revision,
                templates: values.templates.templates().digest(),
                secret: secret.filter(|_| settings.certificate.is_none()),
                is_staged: values.is_staged,
                is_irreversible: is_trust || decrypts || values.has_trust_or_decryption_keys(),
            };
            let layout = layout.or_else(|| settings.layout());
            Ok::<_, install::BuildError>(Arc::new(Built {
                files,
                desired,
                values,
                layout,
            }))
        })
        .await
    }

    fn note_definition(&mut self, values: &Values) {
        if let Some(app) = &self.context.settings.app {
            let stored = values.plain(&app.name.definition_key().to_string());
            let stored = stored.ok().flatten().map(Definition::read);
            self.other_definition =
                stored.filter(|it| !it.as_ref().is_ok_and(|it| it.digest() == app.definition));
        }
    }

    /// Whether the cluster confirms that the installed certificate was deleted. Missing access, an old cache or a new
    /// cluster are no deletion.
    async fn is_deleted(&mut self, values: &Values) -> bool {
        let settings = &self.context.settings;
        let Some(certificate) = &settings.certificate else {
            return false;
        };
        let has = |part| {
            matches!(
                values.item(&certificate.name.key(part).to_string()),
                Ok(Some(_))
            )
        };
        if has(CertificatePart::Certificate) || has(CertificatePart::Key) {
            self.is_missing_undeleted = false;
            return false;
        }
        // The deletion may be older than a version that the cluster has lost.
        let may_be_deleted = values.lost_keys.is_empty() && values.is_confirmed;
        if !may_be_deleted || self.is_missing_undeleted || !install::has_versions(settings) {
            return false;
        }
        let key = certificate.name.key(CertificatePart::Certificate);
        match self.context.mirrors.is_deleted(key).await {
            Ok(true) => return true,
            Ok(false) => {
                self.is_missing_undeleted = true;
                tracing::warn!(
                    set = %settings.name,
                    "the certificate is missing, but the cluster knows of no deletion; its files are kept"
                );
            }
            Err(error) => {
                let why = chain(&error);
                tracing::warn!(set = %settings.name, why, "cannot find out whether a certificate was deleted");
            }
        }
        false
    }

    /// The other agents, if this is a new certificate with a probe. If nobody can be asked, a node does not miss a renewal.
    async fn turns(&self, record: &Record, built: &Built) -> Option<Turns> {
        let Context {
            settings,
            mirrors,
            place,
            ..
        } = &self.context;
        settings
            .certificate
            .as_ref()
            .filter(|_| !self.is_single_run)?
            .probe
            .as_ref()?;
        let next = built.desired.certificate.as_ref()?;
        let installed = record.installed.as_ref()?.certificate.as_ref()?;
        let is_urgent = installed.seconds_left(SystemTime::now()) < URGENT_SECONDS;
        if is_urgent || installed.fingerprint == next.fingerprint {
            return None;
        }
        let reports = mirrors.fleet(settings.prefixes.first()?).await.ok()?;
        let peers = reports.iter().filter(|entry| {
            let is_current = entry.heard < Duration::from_millis(limits::FLEET_STALE_MS);
            is_current && entry.report.subject.set_name() == Some(settings.name.as_str())
        });
        Some(Turns {
            own: default_instance(place.node_name()),
            peers: peers.map(|entry| peer(entry, next)).collect(),
        })
    }
}

fn peer(entry: &FleetEntry, next: &CertificateSummary) -> Peer {
    let items = &entry.report.items;
    let is_installed = items.iter().any(|item| {
        ItemKind::Certificate.matches(item) && hex::encode(&item.digest) == next.fingerprint
    });

    let is_applied = entry.report.state == ReportState::Applied;
    Peer {
        instance: entry.instance.clone(),
        has_succeeded: is_installed && is_applied && ItemKind::HookSucceeded.is_in(items),
        is_spare: ItemKind::HookNotNeeded.is_in(items),
    }
}

/// An installed certificate that expires this soon is replaced at once.
const URGENT_SECONDS: i64 = 24 * 60 * 60;
