//! Loans of permits between workers. A loan lasts as long as its stream, so it also ends if the borrower dies.

use std::{sync::Arc, time::Duration};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use onrush_invoke::{Deadline, InvokeError, LendPermit, LentPermit, PermitRequest};
use onrush_types::{ClusterId, Code, NodeId};
use tonic::{Request, Response, Status};

use super::{
    to_micros,
    wire::{decode_error, encode_error},
};
use crate::{
    control::{decode_name, encode_name},
    internal::{
        self as pb,
        permits_client::PermitsClient,
        permits_server::{Permits, PermitsServer},
    },
    peers::{PeerChannels, check_identity},
};

/// Lends the permits of this node's worker to other nodes.
pub struct PermitsService {
    worker: Arc<dyn LendPermit>,
    cluster: ClusterId,
    me: NodeId,
}

impl PermitsService {
    /// The gRPC service for this worker.
    pub fn server(worker: Arc<dyn LendPermit>, cluster: ClusterId, me: NodeId) -> PermitsServer<Self> {
        PermitsServer::new(Self { worker, cluster, me })
    }
}

#[tonic::async_trait]
impl Permits for PermitsService {
    type LendStream = BoxStream<'static, Result<pb::LendReply, Status>>;

    async fn lend(&self, request: Request<pb::LendRequest>) -> Result<Response<Self::LendStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let pb::LendRequest { function, cap, remaining_us, is_background } = request.into_inner();
        let deadline = Deadline::after(Duration::from_micros(remaining_us));
        let request = PermitRequest { lender: self.me, function: decode_name(function)?, cap, deadline, is_background };

        let loan = self.worker.lend(request).await;
        let refusal = loan.as_ref().err().map(|error| encode_error(error, &self.me.to_string()));
        let hold = stream::once(async move {
            let _loan = loan;
            std::future::pending().await
        });
        Ok(Response::new(stream::iter([Ok(pb::LendReply { refusal })]).chain(hold).boxed()))
    }
}

/// The workers of the other nodes.
pub struct RemoteLenders(pub PeerChannels);

impl RemoteLenders {
    async fn open_loan(&self, request: &PermitRequest) -> Result<(pb::LendReply, LentPermit), Status> {
        let message = pb::LendRequest {
            function: Some(encode_name(&request.function)),
            cap: request.cap,
            remaining_us: to_micros(request.deadline.remaining()),
            is_background: request.is_background,
        };
        let mut loan = PermitsClient::new(self.0.channel(request.lender)?).lend(message).await?.into_inner();
        let reply = loan.message().await?.ok_or_else(|| Status::internal("the stream has ended without a reply"))?;
        Ok((reply, Box::new(loan)))
    }
}

#[tonic::async_trait]
impl LendPermit for RemoteLenders {
    async fn lend(&self, request: PermitRequest) -> Result<LentPermit, InvokeError> {
        let (reply, permit) = self.open_loan(&request).await.map_err(|status| {
            let node = self.0.name_of(request.lender);
            let why = format!("node {node} has the function's concurrency and does not answer: {}", status.message());
            InvokeError::refused(Code::Unavailable, why).retry_after(Duration::from_secs(1))
        })?;
        reply.refusal.map_or(Ok(permit), |refusal| Err(decode_error(refusal)))
    }
}
