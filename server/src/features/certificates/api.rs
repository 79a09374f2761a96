//! `holdfast.v1.Certificates`: imports, issues, requests and revokes certificates of services.
//!
//! Issuing requires the right to write the service CA's keys too, since clients trust whatever it signs; the same holds
//! for certificates that a command of the nodes obtains. Renewals repeat what was [approved](super::approval).

mod rehearsal;
mod template;

use std::{sync::Arc, time::Instant};

use holdfast_core::State;
use holdfast_kernel::{
    access::{Caller, Permit},
    admission::Actor,
    api::request::unpack,
    context::{NodeContext, deadline},
    status::{Reason, invalid},
};
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose, CertificateSource, service_ca,
};
use holdfast_pki::{CertificateError, KeyUri};
use holdfast_proto::{
    Revision,
    v1::{self, certificates_server::Certificates},
};
use holdfast_seal::SecretBytes;
use tonic::{Request, Response, Status};

use self::template::parse;
use crate::features::certificates::{
    change::{Change, Origin},
    plan::{self, Planner, Selection},
    stored,
};

/// Implements `holdfast.v1.Certificates`.
pub(crate) struct CertificatesService {
    context: Arc<NodeContext>,
}

/// A request without its details.
#[derive(Clone)]
struct Write {
    caller: Caller,
    deadline: Instant,
    name: CertificateName,
    origin: Origin,
    /// Whether the cluster obtains the certificate, now and for each renewal.
    is_issued: bool,
    /// Whether the certificate must not exist yet.
    only_new: bool,
    /// The settings that the certificate must have, as JSON.
    expected_settings: Option<String>,
}

impl CertificatesService {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self { context }
    }

    /// Plans and applies a change, again if the certificate changed meanwhile.
    async fn write(
        &self,
        mut write: Write,
        plan: impl Fn(&Planner<'_>) -> Result<Change, Status> + Send + Sync + 'static,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        let plan = Arc::new(plan);
        let (range, ca) = (write.name.range(), service_ca().range());
        loop {
            self.context.barrier(write.deadline).await?;
            let check = |_: &State, permit: &Permit| {
                permit.write_all(&range)?;
                if write.is_issued {
                    permit.write_all(&ca)
                } else {
                    Ok(())
                }
            };
            self.context
                .permit(&write.caller, write.deadline, check)
                .await?;
            let (plan, attempt) = (Arc::clone(&plan), write.clone());
            let change = plan::plan(&self.context, move |planner| {
                attempt.check_expectations(planner.history().state)?;
                plan(planner)
            });
            let change = change.await;
            let change = match change {
                Err(status) if Reason::KeyringClosed.is_of(&status) => {
                    deadline::pause(write.deadline, status).await?;
                    continue;
                }
                change => change?,
            };
            if change.approves && !write.is_issued {
                write.is_issued = true;
                continue;
            }
            if let Some(since) = change.in_force_since {
                let response = self.response(&write.name, since.get(), change);
                return Ok(Response::new(v1::CertificateResponse {
                    header: self.context.header_now(),
                    ..response
                }));
            }
            let applied = change
                .commit(&self.context, &write.origin, write.deadline)
                .await?;
            if let Some(revision) = applied {
                // Another node may have applied the write first.
                let is_here = |state: &State| (state.revision() >= revision.get()).then_some(());
                self.context.wait_for(Some(write.deadline), is_here).await?;
                return Ok(Response::new(self.response(
                    &write.name,
                    revision.get(),
                    change,
                )));
            }
            // The first attempt was refused; its request id would only return that again.
            write.origin.request = None;
            let kept_changing = Reason::Conflict.status(format!(
                "{} kept changing, so nothing was written; retry",
                write.name
            ));
            deadline::pause(write.deadline, kept_changing).await?;
        }
    }

    /// What is stored now. A repeated request planned another certificate than the one that was written.
    fn response(
        &self,
        name: &CertificateName,
        revision: u64,
        change: Change,
    ) -> v1::CertificateResponse {
        let text = |part| {
            let key = name.key(part);
            self.context
                .read(|state| stored::text(state, &key))
                .unwrap_or_default()
        };
        let signing_request = if change.is_request {
            text(Part::Request)
        } else {
            String::new()
        };
        let next = name.next(Part::Certificate);
        let next = self.context.read(|state| stored::text(state, &next));
        v1::CertificateResponse {
            header: self.context.header(revision),
            revision,
            is_next: next.is_some(),
            certificate: if signing_request.is_empty() {
                next.unwrap_or_else(|| text(Part::Certificate))
            } else {
                String::new()
            },
            signing_request,
            warnings: change.warnings,
        }
    }

    /// Issues a certificate or creates a signing request.
    async fn obtain(
        &self,
        request: Request<v1::CertificateIssueRequest>,
        source: CertificateSource,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        let mut write = Write::of(&request, &request.get_ref().name)?;
        let mut request = request.into_inner();
        write.origin.request = request.request.take();
        write.origin.note = std::mem::take(&mut request.note);
        let name = write.name.clone();
        self.context.barrier(write.deadline).await?;
        let template = (self.context).read(|state| template::of(state, &name, &request, source))?;
        write.is_issued = template.renews_automatically();
        write.only_new = request.only_new;
        write.expected_settings = Some(request.expected_settings).filter(|it| !it.is_empty());
        let is_repeated = self.context.read(|state| write.is_repeated(state));
        self.write(write, move |planner| match source {
            CertificateSource::Issue => planner.issue(&name, &template),
            _ if is_repeated => planner.request(&name, &template),
            _ => planner.request_unless_in_force(&name, &template),
        })
        .await
    }
}

#[tonic::async_trait]
impl Certificates for CertificatesService {
    async fn import(
        &self,
        request: Request<v1::CertificateImportRequest>,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        let mut write = Write::of(&request, &request.get_ref().name)?;
        let mut request = request.into_inner();
        let key = SecretBytes::new(std::mem::take(&mut request.key).to_vec());
        let key = (!key.is_empty()).then_some(key);
        let purpose = parse(&request.purpose)?
            .or((write.name == service_ca()).then_some(CertificatePurpose::Ca));
        if write.name == service_ca() && purpose != Some(CertificatePurpose::Ca) {
            return Err(template::reserved_for_ca(&write.name));
        }
        let key_uri: Option<KeyUri> = parse(&request.key_uri)?;
        write.origin.request = request.request.take();
        write.origin.note = std::mem::take(&mut request.note);
        let name = write.name.clone();
        self.write(write, move |planner| {
            if request.trust {
                return planner.import_trusted(&name, &request.certificate);
            }
            if let Some(key_uri) = &key_uri {
                return planner.import_external(&name, purpose, &request.certificate, key_uri);
            }
            planner.import(
                &name,
                purpose,
                &request.certificate,
                key.as_ref(),
                request.reuse_retired,
            )
        })
        .await
    }

    async fn issue(
        &self,
        request: Request<v1::CertificateIssueRequest>,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        self.obtain(request, CertificateSource::Issue).await
    }

    async fn check(
        &self,
        request: Request<v1::CertificateCheckRequest>,
    ) -> Result<Response<v1::CertificateCheckResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let settings = rehearsal::check(&self.context, request, &caller, deadline).await?;
        Ok(Response::new(v1::CertificateCheckResponse {
            header: self.context.header_now(),
            settings: settings.to_json(),
        }))
    }

    async fn request(
        &self,
        request: Request<v1::CertificateIssueRequest>,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        self.obtain(request, CertificateSource::Request).await
    }

    async fn rollback(
        &self,
        request: Request<v1::CertificateVersionRequest>,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        let reuses_retired = request.get_ref().reuse_retired;
        let (write, selection) = Write::of_version(request)?;
        let name = write.name.clone();
        self.write(write, move |planner| {
            planner.roll_back(&name, selection.as_ref(), reuses_retired)
        })
        .await
    }

    async fn revoke(
        &self,
        request: Request<v1::CertificateVersionRequest>,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        let (mut write, selection) = Write::of_version(request)?;
        write.is_issued = true;
        let name = write.name.clone();
        self.write(write, move |planner| {
            planner.revoke(&name, selection.as_ref())
        })
        .await
    }

    async fn renew(
        &self,
        request: Request<v1::CertificateRenewRequest>,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        let mut write = Write::of(&request, &request.get_ref().name)?;
        let request = request.into_inner();
        let name = write.name.clone();
        write.origin.request = request.request;
        write.origin.note = request.note;
        self.write(write, move |planner| planner.renew(&name)).await
    }
}

impl Write {
    /// A call with the same request id may find what it has created. It gets its earlier result.
    fn is_repeated(&self, state: &State) -> bool {
        let id = self
            .origin
            .request
            .as_ref()
            .and_then(|it| it.try_into().ok());
        id.is_some_and(|id| state.has_ended(&id))
    }

    fn check_expectations(&self, state: &State) -> Result<(), Status> {
        let name = &self.name;
        if self.is_repeated(state) {
            return Ok(());
        }
        let present = stored::settings(state, name).map(|settings| settings.to_json());
        if self.only_new && present.is_some() {
            return Err(Reason::NotPossible.status(format!(
                "the certificate {name} exists; nothing was changed, use `kvctl certificate issue`"
            )));
        }
        if self.expected_settings.is_some() && self.expected_settings != present {
            return Err(Reason::NotPossible.status(format!(
                "someone else has just changed the certificate {name}, so it was not issued; try again"
            )));
        }
        Ok(())
    }

    fn of_version(
        request: Request<v1::CertificateVersionRequest>,
    ) -> Result<(Self, Option<Selection>), Status> {
        let mut write = Self::of(&request, &request.get_ref().name)?;
        let request = request.into_inner();
        (write.origin.request, write.origin.note) = (request.request, request.note);
        let selection = if request.fingerprint.is_empty() {
            Revision::new(request.revision).map(Selection::At)
        } else {
            Some(Selection::Fingerprint(request.fingerprint))
        };
        Ok((write, selection))
    }

    fn of<T>(request: &Request<T>, name: &str) -> Result<Self, Status> {
        let caller = Caller::of(request);
        let name: CertificateName = name
            .parse()
            .map_err(|error: CertificateError| invalid(error))?;
        Ok(Self {
            deadline: deadline::of(request.metadata()),
            name: name.clone(),
            origin: Origin {
                request: None,
                actor: Actor::CertificateOwner(caller.clone(), name),
                note: String::new(),
            },
            caller,
            is_issued: false,
            only_new: false,
            expected_settings: None,
        })
    }
}
