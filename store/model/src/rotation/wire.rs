//! Requests and answers as messages.

use holdfast_proto::v1::{
    self, rotation_request::Event as WireEvent, rotation_response::Answer as WireAnswer,
};

use super::steps::{Answer, Call, Event, Mode, Request};

impl From<&v1::RotationRequest> for Request {
    fn from(wire: &v1::RotationRequest) -> Self {
        Self {
            user_key: Some(wire.user_key.clone()).filter(|key| !key.is_empty()),
            users: wire.users.clone(),
            every_ms: Some(wire.every_ms).filter(|ms| *ms != 0),
            overlap_ms: wire.overlap_ms,
            mode: match wire.mode() {
                v1::RotationMode::Ordinary => Mode::Ordinary,
                v1::RotationMode::Now => Mode::Now,
                v1::RotationMode::Cancel => Mode::Cancel,
            },
            ends_other_user: wire.ends_other_user,
            follows: Some(wire.follows).filter(|number| *number != 0),
            event: wire.event.map(|event| match event {
                WireEvent::Claim(lease) => Event::Claim(lease),
                WireEvent::Succeeded(lease) => Event::Succeeded(lease),
            }),
        }
    }
}

/// Without the key and the note.
impl From<Request> for v1::RotationRequest {
    fn from(request: Request) -> Self {
        let mode = match request.mode {
            Mode::Ordinary => v1::RotationMode::Ordinary,
            Mode::Now => v1::RotationMode::Now,
            Mode::Cancel => v1::RotationMode::Cancel,
        };
        Self {
            user_key: request.user_key.unwrap_or_default(),
            users: request.users,
            every_ms: request.every_ms.unwrap_or(0),
            overlap_ms: request.overlap_ms,
            mode: mode.into(),
            ends_other_user: request.ends_other_user,
            follows: request.follows.unwrap_or(0),
            event: request.event.map(|event| match event {
                Event::Claim(lease) => WireEvent::Claim(lease),
                Event::Succeeded(lease) => WireEvent::Succeeded(lease),
            }),
            ..Self::default()
        }
    }
}

impl From<Answer> for WireAnswer {
    fn from(answer: Answer) -> Self {
        match answer {
            Answer::Follow(number) => Self::Follow(number),
            Answer::NotDue(ms) => Self::NotDueForMs(ms),
            Answer::Confirm(user) => Self::ConfirmUser(user),
            Answer::Busy => Self::Busy(true),
            Answer::AwaitsReaders => Self::AwaitsReaders(true),
            Answer::Overlaps(ms) => Self::OverlapLeftMs(ms),
            Answer::Claimable => Self::Claimable(true),
            Answer::Run(call) => Self::Run(v1::RotationCall {
                revokes: call.revokes,
                user: call.user,
                old_user: call.old_user,
                is_urgent: call.is_urgent,
            }),
            Answer::Rotated => Self::Rotated(true),
            Answer::Cancelled => Self::Rotated(false),
        }
    }
}

impl From<WireAnswer> for Answer {
    fn from(wire: WireAnswer) -> Self {
        match wire {
            WireAnswer::Follow(number) => Self::Follow(number),
            WireAnswer::NotDueForMs(ms) => Self::NotDue(ms),
            WireAnswer::ConfirmUser(user) => Self::Confirm(user),
            WireAnswer::Busy(_) => Self::Busy,
            WireAnswer::AwaitsReaders(_) => Self::AwaitsReaders,
            WireAnswer::OverlapLeftMs(ms) => Self::Overlaps(ms),
            WireAnswer::Claimable(_) => Self::Claimable,
            WireAnswer::Run(call) => Self::Run(Call {
                revokes: call.revokes,
                user: call.user,
                old_user: call.old_user,
                is_urgent: call.is_urgent,
            }),
            WireAnswer::Rotated(true) => Self::Rotated,
            WireAnswer::Rotated(false) => Self::Cancelled,
        }
    }
}
