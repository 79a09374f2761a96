//! Request ids, by which repeated writes are detected.

use std::fmt;

use crate::v1;

/// Identifies a client process: 16 random bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId([u8; 16]);

impl SessionId {
    /// Creates an id from random bytes.
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// The bytes of the id.
    pub fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// Identifies a write within a session. It is applied at most once, however often it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId {
    /// The session.
    pub session: SessionId,
    /// 1, 2, 3 … per session.
    pub sequence: u64,
    /// The client has received the replies to all lower sequences, which the store can therefore delete.
    pub first_incomplete: u64,
}

/// Why a wire message is not a valid request id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a request id needs a session of 16 bytes and a sequence of at least 1")]
pub struct RequestIdError;

impl TryFrom<&v1::RequestId> for RequestId {
    type Error = RequestIdError;

    fn try_from(wire: &v1::RequestId) -> Result<Self, RequestIdError> {
        let session = wire.session[..]
            .try_into()
            .map(SessionId)
            .map_err(|_| RequestIdError)?;
        if wire.sequence == 0 || wire.first_incomplete > wire.sequence {
            return Err(RequestIdError);
        }
        Ok(Self {
            session,
            sequence: wire.sequence,
            first_incomplete: wire.first_incomplete,
        })
    }
}

impl From<RequestId> for v1::RequestId {
    fn from(id: RequestId) -> Self {
        Self {
            session: id.session.0.to_vec().into(),
            sequence: id.sequence,
            first_incomplete: id.first_incomplete,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_id_requires_a_session_and_a_sequence() {
        let good = v1::RequestId {
            session: vec![7; 16].into(),
            sequence: 1,
            first_incomplete: 1,
        };
        assert!(RequestId::try_from(&good).is_ok());
        for bad in [
            v1::RequestId {
                session: vec![7; 15].into(),
                ..good.clone()
            },
            v1::RequestId {
                sequence: 0,
                ..good.clone()
            },
            v1::RequestId {
                first_incomplete: 2,
                ..good
            },
        ] {
            assert_eq!(RequestId::try_from(&bad), Err(RequestIdError));
        }
    }
}
