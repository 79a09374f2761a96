//! `holdfast.v1.LostKeys`.

use std::sync::Arc;

use holdfast_kernel::{
    admission::Actor,
    api::{convert, history::on_blocking_thread, request::unpack},
    audit::{Entry, action},
    context::NodeContext,
    status::invalid,
};
use holdfast_model::lost_key::KeyId;
use holdfast_proto::v1::{self, KeyFate, lost_keys_server::LostKeys};
use tonic::{Request, Response, Status};

use super::offer::Offer;
use crate::features::certificates::change::Origin;

pub(super) struct LostKeysService(pub(super) Arc<NodeContext>);

#[tonic::async_trait]
impl LostKeys for LostKeysService {
    async fn offer(
        &self,
        request: Request<v1::OfferKeyRequest>,
    ) -> Result<Response<v1::OfferKeyResponse>, Status> {
        let (request, caller, deadline) = unpack(request);
        let context = &self.0;
        let id = KeyId::of_record(&convert::key(request.record.clone())?)
            .ok_or_else(|| invalid("this names no version of a named key or a certificate"))?;
        let (place, has_secret) = (id.place(), request.secret.is_some());
        context.barrier(deadline).await?;
        let permit = caller.permit_now(context);
        permit.read(&id.range())?;
        let is_encryptor =
            request.lacks_secret && !has_secret && matches!(id, KeyId::Certificate(..));
        if !is_encryptor {
            permit.reveal(place.as_bytes(), NOTE)?;
        }

        let offer = Offer {
            context: context.clone(),
            state: context.replica.store().view(),
            holder: caller.author().to_string(),
            id,
            request,
            may_reveal: !is_encryptor,
        };
        let mut answer = on_blocking_thread(move || offer.plan()).await?;
        if let Some(change) = answer.change {
            if has_secret && answer.fate == KeyFate::Present {
                let entry = Entry::by_caller(caller.who(), action::SECRET_PUT);
                let entry = entry.target(place.to_bytes()).reason(NOTE.to_owned());
                context.audit.record(entry).await?;
            }
            let origin = Origin {
                request: None,
                actor: Actor::Node(context.author()),
                note: format!("{NOTE}: {}", caller.author()),
            };
            if change.commit(context, &origin, deadline).await?.is_none() {
                // Another write came first, so the client has to ask again.
                answer.fate = KeyFate::Lost;
                answer.is_decided = false;
                answer.reported = 0;
            }
        }
        Ok(Response::new(v1::OfferKeyResponse {
            header: context.header_now(),
            fate: answer.fate.into(),
            is_decided: answer.is_decided,
            reported: answer.reported,
        }))
    }
}

const NOTE: &str = "a client holds a lost key";
