//! Calls that send one message and receive one response.

use std::future::Future;

use tonic::{Request, Response, Status};

use super::call::{Call, CallResponse};
use crate::{
    Client,
    error::Failure,
    transport::{attempt::Attempt, header::HasHeader},
};

/// A method of the server's API that takes the message `M`, as one attempt calls it.
///
/// An `AsyncFn` bound cannot say that its future is `Send`.
pub(crate) trait Rpc<M, T>: Fn(Attempt, Request<M>) -> Self::Sending + Sync {
    type Sending: Future<Output = Result<Response<T>, Status>> + Send;
}

impl<M, T, R, F> Rpc<M, T> for R
where
    R: Fn(Attempt, Request<M>) -> F + Sync,
    F: Future<Output = Result<Response<T>, Status>> + Send,
{
    type Sending = F;
}

impl Client {
    /// Makes a call in which every attempt sends a copy of `message`.
    pub(crate) async fn send<M: Clone + Sync, T: HasHeader + Send + 'static>(
        &self,
        call: Call,
        message: &M,
        rpc: impl Rpc<M, T>,
    ) -> Result<CallResponse<T>, Failure> {
        let attempt = |attempt: Attempt| {
            let request = attempt.request(message.clone());
            rpc(attempt, request)
        };
        self.call(call, attempt).await
    }

    /// [`Client::send`] with the route and the limits of an ordinary read.
    pub(crate) async fn send_read<M: Clone + Sync, T: HasHeader + Send + 'static>(
        &self,
        message: &M,
        rpc: impl Rpc<M, T>,
    ) -> Result<CallResponse<T>, Failure> {
        self.send(self.read_call(), message, rpc).await
    }

    /// [`Client::send`] with the route and the limits of an ordinary write.
    pub(crate) async fn send_write<M: Clone + Sync, T: HasHeader + Send + 'static>(
        &self,
        message: &M,
        rpc: impl Rpc<M, T>,
    ) -> Result<CallResponse<T>, Failure> {
        self.send(self.write_call(), message, rpc).await
    }
}
