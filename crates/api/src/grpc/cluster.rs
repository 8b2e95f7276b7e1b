//! `onrush.v1.Cluster`.

use futures::StreamExt as _;
use onrush_catalog::AuditQuery;
use onrush_proto::v1::{
    AuditLine, AuditRequest, BackupPiece, BackupRequest, ChangeReply, CheckNodeRequest, CordonRequest, DrainRequest,
    NodeCheck, RemoveNodeRequest, RotateKeysReply, RotateKeysRequest, SetVotersRequest, StatusReply, StatusRequest,
    UpgradeRequest, cluster_server::Cluster,
};
use onrush_types::{CodedError, Revision};
use tonic::{Request, Response, Status};

use super::{GrpcService, functions::ReplyStream};
use crate::{ApiError, BackupOptions, BackupStream, convert, parse};

fn changed(outcome: Result<Revision, ApiError>) -> Result<Response<ChangeReply>, Status> {
    Ok(Response::new(ChangeReply { revision: outcome?.0 }))
}

fn wants_objects(request: BackupRequest) -> Option<bool> {
    (request.objects || request.no_objects).then_some(request.objects)
}

fn backup_pieces(chunks: BackupStream) -> Response<ReplyStream<BackupPiece>> {
    let pieces = chunks.map(|chunk| match chunk {
        Ok((file, data)) => Ok(BackupPiece { file, data }),
        Err(error) => Err(ApiError::from(error).into()),
    });
    Response::new(Box::pin(pieces))
}

#[async_trait::async_trait]
impl Cluster for GrpcService {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusReply>, Status> {
        let is_brief = request.into_inner().brief;
        let report = if is_brief { self.0.brief_status()? } else { self.0.status_with_health().await? };
        Ok(Response::new(convert::report_to_wire(report)))
    }

    async fn set_voters(&self, request: Request<SetVotersRequest>) -> Result<Response<ChangeReply>, Status> {
        let SetVotersRequest { wanted, request_id } = request.into_inner();
        changed(self.0.set_voters(wanted, parse::request_id(&request_id)?).await)
    }

    async fn upgrade(&self, request: Request<UpgradeRequest>) -> Result<Response<ChangeReply>, Status> {
        let UpgradeRequest { hold, request_id } = request.into_inner();
        changed(self.0.upgrade(hold, parse::request_id(&request_id)?).await)
    }

    async fn drain(&self, request: Request<DrainRequest>) -> Result<Response<ChangeReply>, Status> {
        let DrainRequest { node, undo } = request.into_inner();
        changed(self.0.drain(&node, !undo).await)
    }

    async fn cordon(&self, request: Request<CordonRequest>) -> Result<Response<ChangeReply>, Status> {
        let CordonRequest { node, undo, request_id } = request.into_inner();
        changed(self.0.cordon(&node, !undo, parse::request_id(&request_id)?).await)
    }

    async fn remove_node(&self, request: Request<RemoveNodeRequest>) -> Result<Response<ChangeReply>, Status> {
        let RemoveNodeRequest { node, request_id } = request.into_inner();
        changed(self.0.remove_node(&node, false, parse::request_id(&request_id)?).await)
    }

    async fn force_remove_node(&self, request: Request<RemoveNodeRequest>) -> Result<Response<ChangeReply>, Status> {
        let RemoveNodeRequest { node, request_id } = request.into_inner();
        changed(self.0.remove_node(&node, true, parse::request_id(&request_id)?).await)
    }

    async fn check_node(&self, request: Request<CheckNodeRequest>) -> Result<Response<NodeCheck>, Status> {
        Ok(Response::new(convert::node_check(self.0.check_node(&request.into_inner().node).await?)))
    }

    async fn rotate_keys(&self, _request: Request<RotateKeysRequest>) -> Result<Response<RotateKeysReply>, Status> {
        let rotated = self.0.rotate_keys().await?;
        let secrets = u64::try_from(rotated.secrets).unwrap_or(u64::MAX);
        Ok(Response::new(RotateKeysReply { key: rotated.key.to_string(), secrets }))
    }

    type BackupStream = ReplyStream<BackupPiece>;

    async fn backup(&self, request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let options = BackupOptions { with_objects: wants_objects(request.into_inner()), skips_unreadable: false };
        Ok(backup_pieces(self.0.backup(options).await?))
    }

    type BackupReadableStream = ReplyStream<BackupPiece>;

    async fn backup_readable(&self, request: Request<BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        let options = BackupOptions { with_objects: wants_objects(request.into_inner()), skips_unreadable: true };
        Ok(backup_pieces(self.0.backup(options).await?))
    }

    type AuditStream = ReplyStream<AuditLine>;

    async fn audit(&self, request: Request<AuditRequest>) -> Result<Response<Self::AuditStream>, Status> {
        let AuditRequest { tail, since_ms, follow } = request.into_inner();
        let lines = self.0.audit(AuditQuery { tail, since_ms, follow }).await?;
        let line = |line: Result<String, CodedError>| match line {
            Ok(text) => AuditLine { text, missing: String::new() },
            Err(CodedError { why, .. }) => AuditLine { text: String::new(), missing: why },
        };
        Ok(Response::new(Box::pin(lines.map(move |next| next.map(line).map_err(Into::into)))))
    }
}
