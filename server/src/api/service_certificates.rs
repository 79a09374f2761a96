//! `holdfast.v1.Certificates`: imports, issues and requests certificates of services.
//!
//! Issuing requires the right to write the service CA's keys too, since clients trust whatever it signs; the same holds
//! for certificates that a command of the nodes obtains. Renewals repeat what was [approved](approval).

use std::{sync::Arc, time::Instant};

use holdfast_core::State;
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose, CertificateSettings,
    CertificateSource, KeyAlgorithm, SERVICE_CA,
};
use holdfast_pki::{CertificateError, KeyUri};
use holdfast_proto::v1::{self, certificates_server::Certificates};
use holdfast_seal::SecretBytes;
use tonic::{Request, Response, Status};

use crate::{
    access::{Caller, Permit},
    admission::Actor,
    certificates::{
        approval,
        change::{Change, Origin},
        plan::{self, Planner},
        stored,
    },
    context::{NodeContext, deadline},
    status::{Reason, invalid},
};

/// Implements `holdfast.v1.Certificates`.
pub(crate) struct CertificatesService {
    context: Arc<NodeContext>,
}

/// A request without its details.
struct Write {
    caller: Caller,
    deadline: Instant,
    name: CertificateName,
    origin: Origin,
    /// Whether the cluster obtains the certificate, now and for each renewal.
    is_issued: bool,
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
        let ca: CertificateName = SERVICE_CA.parse().map_err(invalid)?;
        let (range, ca) = (write.name.range(), ca.range());
        loop {
            self.context.barrier(write.deadline).await?;
            let check = |_: &State, permit: &Permit| {
                permit.write_all(&range)?;
                match write.is_issued {
                    true => permit.write_all(&ca),
                    false => Ok(()),
                }
            };
            self.context
                .permit(&write.caller, write.deadline, check)
                .await?;
            let plan = Arc::clone(&plan);
            let change = plan::plan(&self.context, move |planner| plan(planner)).await;
            let change = match change {
                Err(status) if Reason::KeyringClosed.is_of(&status) => {
                    deadline::pause(write.deadline, status).await?;
                    continue;
                }
                change => change?,
            };
            let applied = change
                .commit(&self.context, &write.origin, write.deadline)
                .await?;
            if let Some(revision) = applied {
                // Another node may have applied the write first.
                let is_here = |state: &State| (state.revision() >= revision.get()).then_some(());
                self.context.wait_for(Some(write.deadline), is_here).await?;
                return Ok(Response::new(self.response(&write.name, revision.get())));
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
    fn response(&self, name: &CertificateName, revision: u64) -> v1::CertificateResponse {
        let text = |part| {
            let key = name.key(part);
            self.context
                .read(|state| stored::text(state, &key))
                .unwrap_or_default()
        };
        let signing_request = text(Part::Request);
        let next = name.next(Part::Certificate);
        let next = self.context.read(|state| stored::text(state, &next));
        v1::CertificateResponse {
            header: self.context.header(revision),
            revision,
            is_next: next.is_some(),
            certificate: match signing_request.is_empty() {
                true => next.unwrap_or_else(|| text(Part::Certificate)),
                false => String::new(),
            },
            signing_request,
        }
    }

    /// The settings for a new certificate: as requested, or else as before.
    fn settings(
        &self,
        request: &v1::CertificateIssueRequest,
        source: CertificateSource,
        name: &CertificateName,
    ) -> Result<CertificateSettings, Status> {
        let is_issued = source == CertificateSource::Issue || !request.issuer.is_empty();
        // Whoever may write the certificate must not choose what others issue.
        let before = self.context.read(|state| match is_issued {
            true => approval::settings(state, name),
            false => stored::settings(state, name),
        });
        let purpose = match parse::<CertificatePurpose>(&request.purpose)? {
            Some(CertificatePurpose::Ca) => {
                return Err(invalid(
                    "the service CA issues no other CAs; import one with its certificate and key",
                ));
            }
            Some(purpose) => purpose,
            None => before.as_ref().map(|it| it.purpose).unwrap_or_default(),
        };
        let algorithm = match (parse::<KeyAlgorithm>(&request.algorithm)?, &before) {
            (Some(algorithm), _) => algorithm,
            (None, Some(before)) => before.algorithm,
            // .NET and older programs decrypt with RSA only.
            (None, None) if purpose == CertificatePurpose::Encryption => KeyAlgorithm::Rsa3072,
            (None, None) => KeyAlgorithm::default(),
        };
        let names = match request.names.is_empty() {
            true => before.map_or_else(Vec::new, |it| it.names),
            false => request.names.clone(),
        };
        if names.is_empty() && purpose == CertificatePurpose::Tls {
            return Err(invalid(
                "a certificate for TLS needs the names that clients connect to; add --dns or --ip",
            ));
        }
        let valid_seconds = match (source, request.valid_seconds) {
            (CertificateSource::Request, _) => 0,
            (_, 0) => DEFAULT_VALIDITY,
            (_, seconds @ MIN_VALIDITY..=MAX_VALIDITY) => seconds,
            _ => {
                return Err(invalid(
                    "certificates of the service CA are valid for 10 seconds to 825 days",
                ));
            }
        };
        let issuer = Some(request.issuer.clone()).filter(|issuer| !issuer.is_empty());
        Ok(CertificateSettings {
            purpose,
            source,
            names,
            valid_seconds,
            algorithm,
            issuer: issuer.filter(|_| source == CertificateSource::Request),
        })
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
        let purpose = parse(&request.purpose)?;
        let key_uri: Option<KeyUri> = parse(&request.key_uri)?;
        write.origin.request = request.request.take();
        write.origin.note = std::mem::take(&mut request.note);
        let name = write.name.clone();
        self.write(write, move |planner| {
            if let Some(key_uri) = &key_uri {
                return planner.import_external(&name, purpose, &request.certificate, key_uri);
            }
            planner.import(&name, purpose, &request.certificate, key.as_ref())
        })
        .await
    }

    async fn issue(
        &self,
        request: Request<v1::CertificateIssueRequest>,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        let mut write = Write::of(&request, &request.get_ref().name)?;
        let mut request = request.into_inner();
        write.is_issued = true;
        write.origin.request = request.request.take();
        write.origin.note = std::mem::take(&mut request.note);
        let name = write.name.clone();
        let settings = self.settings(&request, CertificateSource::Issue, &name)?;
        self.write(write, move |planner| planner.issue(&name, &settings))
            .await
    }

    async fn request(
        &self,
        request: Request<v1::CertificateIssueRequest>,
    ) -> Result<Response<v1::CertificateResponse>, Status> {
        let mut write = Write::of(&request, &request.get_ref().name)?;
        let mut request = request.into_inner();
        write.origin.request = request.request.take();
        write.is_issued = !request.issuer.is_empty();
        write.origin.note = std::mem::take(&mut request.note);
        let name = write.name.clone();
        let settings = self.settings(&request, CertificateSource::Request, &name)?;
        self.write(write, move |planner| planner.request(&name, &settings))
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
        })
    }
}

/// A word of a request. Empty means that the caller did not choose.
fn parse<T: std::str::FromStr<Err = CertificateError>>(word: &str) -> Result<Option<T>, Status> {
    match word {
        "" => Ok(None),
        word => word.parse().map(Some).map_err(invalid),
    }
}

const DEFAULT_VALIDITY: u64 = 90 * DAY;
const MIN_VALIDITY: u64 = 10;
/// Apple's systems accept no longer ones for TLS.
const MAX_VALIDITY: u64 = 825 * DAY;
const DAY: u64 = 24 * 60 * 60;
