//! Emergency overrides: a signed file on a service's host that has priority over the store for a
//! limited time, for changes while no server is reachable.

mod administrators;
mod fields;
mod names;
mod proof;
mod text;

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use holdfast_proto::limits;
use serde_json::{Map, Value as Json};

pub(crate) use self::{administrators::Administrators, proof::ClusterCa};
use self::{proof::Signer, text::Document};
use crate::{Context, ContextError};

/// A verified emergency override. `Debug` omits the values.
///
/// `docs/internals/formats/override.md` describes the format. A file is valid if:
///
/// 1. It is signed with the key of a valid client certificate from the cluster CA. Signing needs no
///    server.
/// 2. The signer is an administrator, who may change the access policy, according to the cluster's
///    last response. Certificates do not contain this information, so the service stores the names
///    of the administrators in its cache. A revoked signer is rejected once the service learns of
///    it.
/// 3. It is for this cluster and exactly this prefix, and has not expired. The maximum lifetime is
///    24 hours.
///
/// Active overrides are shown in [`crate::ConfigStatus`] and in the reports to the cluster.
///
/// ```no_run
/// use std::time::{Duration, SystemTime};
///
/// use holdfast_client::{Context, config::{Override, OverrideFormat, OverrideTerms}};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let terms = OverrideTerms {
///     prefix: "shop/".into(),
///     lifetime: Duration::from_secs(3600),
///     reason: "the payment provider is down".into(),
/// };
/// let signed = Override::sign(&Context::discover()?, &terms, OverrideFormat::Toml, "payment = false", SystemTime::now())?;
/// std::fs::write("/etc/shop/override.toml", signed)?;
/// # Ok(()) }
/// ```
#[derive(Clone, PartialEq)]
pub struct Override {
    prefix: String,
    signer: String,
    signed: SystemTime,
    expires: SystemTime,
    reason: String,
    fields: Arc<Map<String, Json>>,
    names: Arc<[String]>,
}

/// The terms of a new emergency override, for [`Override::sign`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverrideTerms {
    /// The prefix of the configuration, as the service names it.
    pub prefix: String,
    /// The time until the override expires; at most 24 hours.
    pub lifetime: Duration,
    /// The reason for the override, visible to everyone who can see it; at most 512 bytes.
    pub reason: String,
}

/// The format in which the fields of an emergency override are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverrideFormat {
    /// TOML, with tables for groups of fields.
    Toml,
    /// A JSON object.
    Json,
}

/// Why an emergency override is not valid. No message contains a value.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OverrideError {
    /// The file is not an override, or has a newer version.
    #[error("it is not a valid emergency override: {0}; sign a new one")]
    Malformed(String),
    /// The override is for another cluster.
    #[error("it is for cluster {found}, but this service belongs to {expected}")]
    ForeignCluster {
        /// The cluster that the override names.
        found: String,
        /// The service's cluster.
        expected: String,
    },
    /// The override is for another configuration.
    #[error("it is for the prefix {found}, but this configuration has {expected}")]
    OtherPrefix {
        /// The prefix that the override names.
        found: String,
        /// The prefix of the configuration.
        expected: String,
    },
    /// The signer's certificate is not valid.
    #[error(
        "the certificate of its signer is not from this cluster's CA, or is not valid now: {0}"
    )]
    Untrusted(String),
    /// The certificate belongs to another client than the named signer.
    #[error("it names {named} as its signer, but the certificate belongs to {found}")]
    OtherSigner {
        /// The signer that the override names.
        named: String,
        /// The client that the certificate names.
        found: String,
    },
    /// The override's file was changed after it was signed.
    #[error("it was changed after {signer} signed it, or is damaged; copy it again")]
    Tampered {
        /// The signer that the override names.
        signer: String,
    },
    /// The signer is not an administrator.
    #[error(
        "it was signed by {signer}, who was not an administrator when this service last heard from the cluster"
    )]
    NotAdministrator {
        /// The client that has signed the override.
        signer: String,
    },
    /// The service does not know the administrators, so it cannot check the signer.
    #[error(
        "it was signed by {signer}, but this service does not know the cluster's administrators: it \
         has not reached the cluster yet and has no cache with their names"
    )]
    AdministratorsUnknown {
        /// The client that has signed the override.
        signer: String,
    },
    /// The override has expired, this long ago.
    #[error("it expired {} ago; sign a new one", ago(*.0))]
    Expired(Duration),
    /// The override was signed this far in the future.
    #[error("it was signed {} in the future; check the clocks of both machines", ago(*.0))]
    NotYet(Duration),
    /// The lifetime of the override exceeds 24 hours.
    #[error("its lifetime exceeds 24 hours")]
    TooLong,
    /// The lifetime of the override is zero.
    #[error("its lifetime is zero; set one, such as 4h")]
    TooShort,
    /// The fields of the override are not valid.
    #[error("its fields are not valid: {0}")]
    Fields(String),
    /// The signer's certificate or key cannot be used.
    #[error("it could not be signed: {0}")]
    Signing(String),
    /// The CA certificate cannot be read.
    #[error("the CA of the signers cannot be read: {0}")]
    Authority(String),
    /// The context with the signer's key or the cluster's CA cannot be used.
    #[error(transparent)]
    Context(#[from] ContextError),
}

impl Override {
    /// Signs fields with the key of a context and returns the text of the file. Needs no server.
    /// The file is not encrypted: everyone who can read it sees the values.
    pub fn sign(
        context: &Context,
        terms: &OverrideTerms,
        format: OverrideFormat,
        fields: &str,
        now: SystemTime,
    ) -> Result<String, OverrideError> {
        if terms.lifetime > MAX_LIFETIME {
            return Err(OverrideError::TooLong);
        }
        if terms.lifetime < MIN_LIFETIME {
            return Err(OverrideError::TooShort);
        }
        if terms.reason.trim().is_empty() || terms.reason.len() > limits::FLEET_DETAIL_BYTES {
            return Err(OverrideError::Malformed(
                "its reason has 1 to 512 bytes".to_owned(),
            ));
        }
        fields::parse(format, fields)?;
        let signer = Signer::new(context)?;
        let document = Document {
            cluster: context.cluster.clone(),
            prefix: terms.prefix.clone(),
            signer: signer.name().to_owned(),
            signed: now,
            expires: now + terms.lifetime,
            reason: terms.reason.trim().to_owned(),
            format,
            fields: fields.to_owned(),
        };
        let signed = document.to_text()?;
        let proof = signer.sign(signed.as_bytes())?;
        Ok(text::with_proof(&signed, &proof))
    }

    /// Verifies the file of an override as far as possible without a cluster. To check that the signer is an administrator,
    /// use [`crate::FleetClient::administrators`].
    pub fn inspect(context: &Context, text: &str, now: SystemTime) -> Result<Self, OverrideError> {
        let ca = ClusterCa::of(context);
        let (read, _) = Self::verify(&ca, text, now)?;
        read.check_time(now)?;
        Ok(read)
    }

    /// Verifies a file for use by a configuration.
    pub(crate) fn read(
        ca: &ClusterCa,
        prefix: &str,
        administrators: Option<&[String]>,
        text: &str,
        now: SystemTime,
    ) -> Result<Self, OverrideError> {
        let (read, document) = Self::verify(ca, text, now)?;
        if document.prefix != prefix {
            return Err(OverrideError::OtherPrefix {
                found: document.prefix,
                expected: prefix.to_owned(),
            });
        }
        let signer = read.signer.clone();
        match administrators {
            None => return Err(OverrideError::AdministratorsUnknown { signer }),
            Some(known) if !known.contains(&signer) => {
                return Err(OverrideError::NotAdministrator { signer });
            }
            Some(_) => {}
        }
        read.check_time(now)?;
        Ok(read)
    }

    /// Verifies the signature and parses the content.
    fn verify(
        ca: &ClusterCa,
        text: &str,
        now: SystemTime,
    ) -> Result<(Self, Document), OverrideError> {
        let (signed, proof) = text::split(text)?;
        let document = Document::parse(signed)?;
        if document.cluster != ca.cluster() {
            return Err(OverrideError::ForeignCluster {
                found: document.cluster,
                expected: ca.cluster().to_owned(),
            });
        }
        let found = ca.verify(signed.as_bytes(), &proof, &document.signer, now)?;
        if found != document.signer {
            return Err(OverrideError::OtherSigner {
                named: document.signer,
                found,
            });
        }
        let fields = fields::parse(document.format, &document.fields)?;
        let read = Self {
            prefix: document.prefix.clone(),
            signer: found,
            signed: document.signed,
            expires: document.expires,
            reason: document.reason.clone(),
            fields: Arc::new(fields),
            names: names::list(document.format, &document.fields).into(),
        };
        Ok((read, document))
    }

    fn check_time(&self, now: SystemTime) -> Result<(), OverrideError> {
        if let Ok(ahead) = self.signed.duration_since(now)
            && ahead > MAX_CLOCK_DIFFERENCE
        {
            return Err(OverrideError::NotYet(ahead));
        }
        match self.expires.duration_since(self.signed) {
            Ok(life) if life > MAX_LIFETIME => return Err(OverrideError::TooLong),
            Err(_) => return Err(OverrideError::TooShort),
            Ok(_) => {}
        }
        match now.duration_since(self.expires) {
            Ok(ago) => Err(OverrideError::Expired(ago)),
            Err(_) => Ok(()),
        }
    }

    /// Returns the prefix of the configuration that is overridden.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns who has signed the override, as `client/NAME`.
    pub fn signer(&self) -> &str {
        &self.signer
    }

    /// Returns when the override was signed, on the signer's clock.
    pub fn signed(&self) -> SystemTime {
        self.signed
    }

    /// Returns when the override expires.
    pub fn expires(&self) -> SystemTime {
        self.expires
    }

    /// Returns the reason that the signer has given for the override.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns the names of the overridden fields, such as `database/host`.
    pub fn fields(&self) -> Vec<String> {
        self.names.to_vec()
    }

    pub(crate) fn tree(&self) -> &Map<String, Json> {
        &self.fields
    }
}

/// Shows the names of the fields without their values.
impl fmt::Debug for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Override")
            .field("prefix", &self.prefix)
            .field("signer", &self.signer)
            .field("expires", &self.expires)
            .field("reason", &self.reason)
            .field("fields", &self.fields())
            .finish_non_exhaustive()
    }
}

fn ago(time: Duration) -> String {
    format!("{:?}", Duration::from_secs(time.as_secs()))
}

const MAX_LIFETIME: Duration = Duration::from_millis(limits::OVERRIDE_LIFE_MS);
const MIN_LIFETIME: Duration = Duration::from_secs(1);
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_millis(limits::CLOCK_APART_MS);

#[cfg(test)]
mod tests;
