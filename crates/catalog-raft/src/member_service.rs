//! Answers handshakes, also before Raft runs on this node.

use std::sync::Arc;

use onrush_proto::{
    code_status,
    internal::{
        HandshakeReply, HandshakeRequest,
        member_server::{Member, MemberServer},
    },
    peers::{AuthenticatedPeer, NODE_KEY, check_identity},
};
use onrush_types::Code;
use tonic::{Request, Response, Status};

use crate::{JoinContext, handshake::ProcessProof, join_service::MAX_REQUEST_BYTES};

/// The `Member` service. Must be served as early as [`join_service`](crate::join_service), to members only.
pub fn member_service(context: Arc<JoinContext>) -> MemberServer<MemberService> {
    MemberServer::new(MemberService { context }).max_decoding_message_size(MAX_REQUEST_BYTES)
}

/// Answers `Handshake`.
pub struct MemberService {
    context: Arc<JoinContext>,
}

#[tonic::async_trait]
impl Member for MemberService {
    async fn handshake(&self, request: Request<HandshakeRequest>) -> Result<Response<HandshakeReply>, Status> {
        let Some(handshakes) = self.context.handshakes() else {
            let expected_node = request.metadata().get(NODE_KEY).and_then(|node| node.to_str().ok()?.parse().ok());
            expected_node.into_iter().for_each(|node| self.context.set_expected_node(node));
            return Err(code_status(Code::Unavailable, "this node does not belong to a cluster yet; ask again"));
        };
        let identity = handshakes.identity();
        check_identity(&request, identity.cluster, identity.node)?;
        let authenticated = request.extensions().get::<AuthenticatedPeer>().copied();
        let request = request.into_inner();
        let sender = ProcessProof::from_message(request.sender)?;
        if authenticated.is_some_and(|AuthenticatedPeer(node)| node != sender.node) {
            return Err(Status::permission_denied("the certificate belongs to another node"));
        }
        Ok(Response::new(handshakes.answer(&sender, request.record, request.refusal).await?))
    }
}
