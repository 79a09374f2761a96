//! Reports to the cluster which version of a certificate this process uses.

use std::time::{Duration, SystemTime};

use holdfast_model::report::ItemKind;

use super::{LiveSource, Shared, Usage, Version};
use crate::{
    KeptMirror, Mirror, Origin, Report, ReportItem, Reporter, Subject,
    certificates::CertificateInfo, held_keys::holder_reporter::HolderReporter,
};

/// Reports on one certificate.
pub(super) struct VersionReporter {
    reporter: HolderReporter,
    subject: Subject,
    usage: Usage,
}

impl VersionReporter {
    pub(super) fn new(source: &LiveSource) -> Self {
        let instance = source.instance.clone();
        let instance = instance.unwrap_or_else(|| source.client.default_instance(None));
        Self {
            reporter: match source.usage {
                Usage::Tls => HolderReporter::Process(source.client.reporter(instance)),
                Usage::Encrypts | Usage::Decrypts => HolderReporter::new(&source.client, instance),
            },
            subject: Subject::config(&source.prefix),
            usage: source.usage,
        }
    }

    /// Says that there is a cache without a known version. `None`: the cluster does not wait for this process.
    pub(super) fn first_report(&self) -> Option<(Reporter, Report)> {
        let mut report = Report::applied(self.subject.clone(), 0);
        match self.usage {
            Usage::Tls => return None,
            Usage::Encrypts => report.items.push(ItemKind::Encrypts.into()),
            Usage::Decrypts => {}
        }
        self.reporter.announcement(report)
    }

    /// Waits until the cluster knows what the cache has now, because the process may end at once.
    pub(super) async fn announce<T>(
        &self,
        shared: &Shared<T>,
        mirror: &Mirror,
        kept: Option<&KeptMirror>,
    ) {
        if self.usage != Usage::Tls && self.has_cache(kept) && mirror.is_confirmed() {
            self.reporter
                .announce(self.report(shared, mirror, kept))
                .await;
        }
    }

    pub(super) fn tell<T>(&self, shared: &Shared<T>, mirror: &Mirror, kept: Option<&KeptMirror>) {
        self.reporter.tell(self.report(shared, mirror, kept));
    }

    /// Whether the holder can start while no server answers.
    fn has_cache(&self, kept: Option<&KeptMirror>) -> bool {
        kept.is_some() || self.reporter.has_replica()
    }

    fn report<T>(&self, shared: &Shared<T>, mirror: &Mirror, kept: Option<&KeptMirror>) -> Report {
        let processed = *shared.processed.borrow();
        let subject = self.subject.clone();
        let mut report = match shared.problem.lock().clone() {
            // Its revision is of another history, and would activate versions that it lacks.
            _ if mirror.is_reverted() => {
                Report::rejected(subject, 0, 0, mirror.problem().unwrap_or_default())
            }
            None => Report {
                detail: mirror
                    .problem()
                    .or_else(|| shared.cache_status(kept)?.problem)
                    .or_else(|| shared.unreadable.problem(mirror))
                    .unwrap_or_default(),
                ..Report::applied(subject, processed.applied)
            },
            Some(why) => Report::rejected(subject, processed.applied, processed.seen, why),
        };
        let age = mirror.age();
        report.age = (age != Duration::MAX).then_some(age);
        report.offline = mirror.origin() == Origin::Disk;
        let in_use = shared.in_use.load();
        report.items = in_use.certificates.iter().map(certificate_item).collect();
        report.items.extend(shared.uses.lock().iter().map(use_item));
        if self.usage == Usage::Encrypts {
            report.items.extend(encrypts_item(&in_use, kept));
        }
        if self.usage == Usage::Decrypts {
            // The first is the one in use. The others decrypt also after their end.
            for older in report.items.iter_mut().skip(1) {
                older.failed = false;
            }
            if !self.has_cache(kept) {
                report.items.insert(0, ItemKind::MemoryOnly.into());
            }
        }
        report
    }
}

/// As agents report an installed certificate.
fn certificate_item(certificate: &CertificateInfo) -> ReportItem {
    let expires = jiff::Timestamp::try_from(certificate.not_after);
    let expires = expires.map_or_else(|_| "?".to_owned(), |at| at.strftime("%F").to_string());
    let is_expired = certificate.not_after <= SystemTime::now();
    let verb = if is_expired {
        "expired on"
    } else {
        "valid until"
    };
    ReportItem {
        name: ItemKind::Certificate.name().to_owned(),
        digest: bytes(&certificate.fingerprint),
        result: format!("{}, {verb} {expires}", certificate.subject),
        failed: is_expired,
    }
}

/// Names the version only when the cache has it too, because a start without servers uses the cache.
fn encrypts_item<T>(in_use: &Version<T>, kept: Option<&KeptMirror>) -> Option<ReportItem> {
    let certificate = in_use.certificates.first()?;
    let is_saved = kept.is_none_or(|it| it.cache_status().revision >= in_use.revision.get());
    Some(ReportItem {
        name: ItemKind::Encrypts.name().to_owned(),
        digest: if is_saved {
            bytes(&certificate.fingerprint)
        } else {
            Vec::new()
        },
        ..ReportItem::default()
    })
}

fn use_item((fingerprint, date): (&String, &String)) -> ReportItem {
    ReportItem {
        name: ItemKind::Decrypted.name().to_owned(),
        digest: bytes(fingerprint),
        result: date.clone(),
        failed: false,
    }
}

fn bytes(fingerprint: &str) -> Vec<u8> {
    hex::decode(fingerprint).unwrap_or_default()
}
