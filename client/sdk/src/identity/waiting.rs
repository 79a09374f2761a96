//! Lists, admits and rejects machines that wait for a name.

use holdfast_proto::{Timestamp, v1};

use crate::{AccessClient, ReadError, WriteError, transport::attempt::Attempt};

/// A machine that needs an administrator's consent to use a name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingMachine {
    /// The identity that the machine asks for: `client/NAME`.
    pub identity: String,
    /// The fingerprint of the machine's key, which the machine also logs. It becomes the id of the
    /// machine's certificate.
    pub key: u64,
    /// Why the machine waits.
    pub cause: WaitingCause,
    /// When the machine first asked.
    pub since: Timestamp,
    /// The IP address from which the machine first asked.
    pub address: String,
    /// The id of the token that the machine has presented.
    pub token: Option<u64>,
    /// The roles that an admission adds to those of the name.
    pub roles: Vec<String>,
    /// The account of a person who signs in.
    pub subject: Option<String>,
    /// Whether the machine was rejected. It can still be admitted.
    pub is_rejected: bool,
}

/// Why a machine waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WaitingCause {
    /// The machine has a token, but its name exists already.
    NameTaken,
    /// The machine's certificate expired too long ago to be renewed.
    Expired,
    /// A person signs in, and the name belongs to another account.
    OtherAccount,
}

impl WaitingCause {
    /// The name of the cause in lower case, with hyphens.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NameTaken => "name-taken",
            Self::Expired => "expired",
            Self::OtherAccount => "other-account",
        }
    }
}

impl AccessClient {
    /// Lists the machines that wait or were rejected, by identity.
    pub async fn waiting(&self) -> Result<Vec<WaitingMachine>, ReadError> {
        let request = v1::IdentityListRequest {
            only_waiting: true,
            ..v1::IdentityListRequest::default()
        };
        let rpc = async |attempt: Attempt, request| attempt.access().identity_list(request).await;
        let response = self.client.send_read(&request, rpc);
        let identities = response.await?.message.identities.into_iter();
        let machines = identities.flat_map(|known| known.waiting);
        Ok(machines.map(WaitingMachine::from_wire).collect())
    }

    /// Gives an identity (`client/NAME`) to the machine that waits with this key. If the key is
    /// new, all other certificates of the identity are revoked, and the identity can no longer
    /// reveal secrets below `escrow/NAME/`.
    pub async fn admit(&self, identity: &str, key: u64) -> Result<(), WriteError> {
        self.decide(identity, key, true).await
    }

    /// Refuses the machine that waits with this key.
    pub async fn reject(&self, identity: &str, key: u64) -> Result<(), WriteError> {
        self.decide(identity, key, false).await
    }

    async fn decide(&self, identity: &str, key: u64, admits: bool) -> Result<(), WriteError> {
        let write = self.client.begin_write();
        let request = v1::WaitingRequest {
            request: Some(write.id().into()),
            identity: identity.to_owned(),
            key,
        };
        let response = self.client.call(self.client.write_call(), |attempt| {
            let request = attempt.request(request.clone());
            async move {
                if admits {
                    attempt.access().identity_admit(request).await
                } else {
                    attempt.access().identity_reject(request).await
                }
            }
        });
        response.await?;
        Ok(())
    }
}

impl WaitingMachine {
    fn from_wire(wire: v1::WaitingMachine) -> Self {
        Self {
            cause: match wire.token {
                0 => WaitingCause::Expired,
                _ if wire.subject.is_empty() => WaitingCause::NameTaken,
                _ => WaitingCause::OtherAccount,
            },
            identity: wire.identity,
            key: wire.key,
            since: Timestamp::from_millis(wire.since_ms),
            address: wire.address,
            token: (wire.token != 0).then_some(wire.token),
            roles: wire.roles,
            subject: Some(wire.subject).filter(|subject| !subject.is_empty()),
            is_rejected: wire.rejected,
        }
    }
}
