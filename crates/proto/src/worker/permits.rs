//! Loans and counts of permits between workers. Each loan is one stream.

use std::{future::ready, sync::Arc, time::Duration};

use futures::{
    StreamExt as _,
    future::OptionFuture,
    stream::{self, BoxStream},
};
use onrush_invoke::{Deadline, HeldPermits, InvokeError, LentPermit, PermitPeer, PermitRequest};
use onrush_types::{ClusterId, ClusterView, Code, FunctionName, NodeId};
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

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

/// Calls wait for the count, so a broken link to one worker must not take their whole time.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

/// Lends the permits of this node's worker to other nodes.
pub struct PermitsService {
    worker: Arc<dyn PermitPeer>,
    cluster: ClusterId,
    view: watch::Receiver<Arc<ClusterView>>,
}

impl PermitsService {
    /// The gRPC service for this worker.
    pub fn server(
        worker: Arc<dyn PermitPeer>,
        cluster: ClusterId,
        view: watch::Receiver<Arc<ClusterView>>,
    ) -> PermitsServer<Self> {
        PermitsServer::new(Self { worker, cluster, view })
    }

    /// Holds a permit until its borrower ends the stream. If their link breaks, the call may still run: it then lasts
    /// until its deadline, or until its process has died.
    fn hold(
        &self,
        permit: LentPermit,
        mut loan: Streaming<pb::LendRequest>,
        borrower: NodeId,
        deadline: Deadline,
    ) -> JoinHandle<()> {
        let mut view = self.view.clone();
        let find_process =
            move |view: &ClusterView| view.get(borrower).filter(|node| node.alive).map(|node| node.generation);
        let process = find_process(&view.borrow());
        tokio::spawn(async move {
            if loan.message().await.is_err() {
                let has_died = async { view.wait_for(|view| find_process(view) != process).await.is_ok() };
                let _is_over = deadline.bound(has_died).await.is_ok();
            }
            drop(permit);
        })
    }
}

#[tonic::async_trait]
impl Permits for PermitsService {
    type LendStream = BoxStream<'static, Result<pb::LendReply, Status>>;

    async fn lend(&self, request: Request<Streaming<pb::LendRequest>>) -> Result<Response<Self::LendStream>, Status> {
        let me = self.view.borrow().me;
        check_identity(&request, self.cluster, me)?;
        let mut loan = request.into_inner();
        let first = loan.message().await?.ok_or_else(|| Status::invalid_argument("the stream has no request"))?;
        let pb::LendRequest { function, cap, remaining_us, is_background, borrower } = first;
        let deadline = Deadline::after(Duration::from_micros(remaining_us));
        let request = PermitRequest { lender: me, function: decode_name(function)?, cap, deadline, is_background };

        let lent = tokio::select! {
            lent = self.worker.lend(request) => lent,
            _ = loan.message() => return Err(Status::cancelled("the borrower no longer waits")),
        };
        let refusal = lent.as_ref().err().map(|error| encode_error(error, &me.to_string()));
        let holder = lent.ok().map(|permit| self.hold(permit, loan, NodeId(borrower), deadline));
        let end = stream::once(OptionFuture::from(holder)).filter_map(|_| ready(None));
        Ok(Response::new(stream::iter([Ok(pb::LendReply { refusal })]).chain(end).boxed()))
    }

    async fn count_held(&self, request: Request<pb::CountHeldRequest>) -> Result<Response<pb::CountHeldReply>, Status> {
        let me = self.view.borrow().me;
        check_identity(&request, self.cluster, me)?;
        let pb::CountHeldRequest { function, cap } = request.into_inner();
        let function = decode_name(function)?;
        let HeldPermits { own, lent, borrowed } = self.worker.count_held(me, &function, cap).await;
        Ok(Response::new(pb::CountHeldReply { own, lent, borrowed }))
    }
}

/// The workers of the other nodes.
pub struct RemoteLenders {
    /// This node.
    pub me: NodeId,
    /// The connections to them.
    pub peers: PeerChannels,
}

impl RemoteLenders {
    async fn open_loan(&self, request: &PermitRequest) -> Result<(pb::LendReply, LentPermit), Status> {
        let message = pb::LendRequest {
            function: Some(encode_name(&request.function)),
            cap: request.cap,
            remaining_us: to_micros(request.deadline.remaining()),
            is_background: request.is_background,
            borrower: self.me.0,
        };
        // Nothing is sent on it: the stream ends when the sender is dropped.
        let (sender, rest) = mpsc::channel(1);
        let messages = stream::iter([message]).chain(ReceiverStream::new(rest));
        let mut client = PermitsClient::new(self.peers.channel(request.lender)?);
        let (reply_sender, reply) = oneshot::channel();
        // A task, so that the stream is never reset: the lender could not tell that from a broken link.
        tokio::spawn(async move {
            match client.lend(messages).await.map(Response::into_inner) {
                Ok(mut replies) => {
                    drop(reply_sender.send(replies.message().await));
                    drop(replies.message().await);
                }
                Err(status) => drop(reply_sender.send(Err(status))),
            }
        });
        let reply = reply.await.unwrap_or(Ok(None))?;
        Ok((reply.ok_or_else(|| Status::internal("the stream has ended without a reply"))?, Box::new(sender)))
    }
}

#[tonic::async_trait]
impl PermitPeer for RemoteLenders {
    async fn lend(&self, request: PermitRequest) -> Result<LentPermit, InvokeError> {
        let (reply, permit) = self.open_loan(&request).await.map_err(|status| {
            let node = self.peers.name_of(request.lender);
            let why = format!("node {node} has the function's concurrency and does not answer: {}", status.message());
            InvokeError::refused(Code::Unavailable, why).retry_after(Duration::from_secs(1))
        })?;
        reply.refusal.map_or(Ok(permit), |refusal| Err(decode_error(refusal)))
    }

    async fn count_held(&self, node: NodeId, function: &FunctionName, cap: u32) -> HeldPermits {
        let Ok(channel) = self.peers.channel(node) else { return HeldPermits::default() };
        let request = pb::CountHeldRequest { function: Some(encode_name(function)), cap };
        let Ok(Ok(reply)) = timeout(COUNT_TIMEOUT, PermitsClient::new(channel).count_held(request)).await else {
            return HeldPermits::default();
        };
        let pb::CountHeldReply { own, lent, borrowed } = reply.into_inner();
        HeldPermits { own, lent, borrowed }
    }
}
