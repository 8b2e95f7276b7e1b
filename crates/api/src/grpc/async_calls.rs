//! `onrush.v1.Calls`.

use std::time::Duration;

use onrush_async_calls::{CallOptions, MAX_WAIT};
use onrush_invoke::headers::NODE;
use onrush_proto::v1::{
    AsyncCall, Backlog, CancelCallRequest, DeadLettersReply, DescribeCallRequest, DescribeHeldRequest,
    GetBacklogRequest, GetPausedReply, GetPausedRequest, GetResultReply, GetResultRequest, HeldWork, InvokeReply,
    InvokeRequest, ListCallsReply, ListCallsRequest, ListDeadLettersRequest, PurgeRequest, RedriveRequest,
    ReleaseRequest, SetPausedReply, SetPausedRequest, StartCallReply, calls_server::Calls,
};
use onrush_types::InvocationId;
use tonic::{Request, Response, Status};

use super::{
    GrpcService,
    invocations::{headers_to_wire, parse_call},
};
use crate::{ApiError, convert, parse, views::DeadLettersView};

#[async_trait::async_trait]
impl Calls for GrpcService {
    async fn start(&self, request: Request<InvokeRequest>) -> Result<Response<StartCallReply>, Status> {
        let (function, call) = parse_call(request.into_inner(), self.0.config.max_call_body)?;
        let options = CallOptions::from_headers(&call.headers).map_err(ApiError::from)?;
        let id = self.0.start_call(InvocationId::new(), function, call, options).await?;
        Ok(Response::new(StartCallReply { id: id.to_string() }))
    }

    async fn describe(&self, request: Request<DescribeCallRequest>) -> Result<Response<AsyncCall>, Status> {
        let id = parse::call_id(&request.into_inner().id)?;
        let call = self.0.find_call(id, Duration::ZERO).await?;
        Ok(Response::new(convert::call_to_wire(id, &call)))
    }

    async fn get_result(&self, request: Request<GetResultRequest>) -> Result<Response<GetResultReply>, Status> {
        let GetResultRequest { id, wait_ms } = request.into_inner();
        let id = parse::call_id(&id)?;
        let call = self.0.find_call(id, Duration::from_millis(wait_ms).min(MAX_WAIT)).await?;
        let has_answer = call.ended().is_some_and(|ended| ended.answer.is_some());
        let reply = if has_answer {
            let (head, body) = self.0.deps.calls.respond(id, &call).await.into_parts();
            let body = body.collect(self.0.config.max_call_body).await;
            let body = body.map_err(|error| ApiError::new(error.code, error.message))?;
            let node = head.headers.get(NODE).and_then(|node| node.to_str().ok()).unwrap_or_default().to_owned();
            let status = head.status.as_u16().into();
            let headers = headers_to_wire(&head.headers);
            Some(InvokeReply { status, headers, body, invocation: id.to_string(), node })
        } else {
            None
        };
        Ok(Response::new(GetResultReply { call: Some(convert::call_to_wire(id, &call)), reply }))
    }

    async fn list(&self, request: Request<ListCallsRequest>) -> Result<Response<ListCallsReply>, Status> {
        let ListCallsRequest { namespace, after, limit } = request.into_inner();
        let namespace = parse::optional_namespace(&namespace)?;
        let after = (!after.is_empty()).then(|| parse::field("after", &after)).transpose()?;
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let page = self.0.list_calls(namespace.as_ref(), after, limit).await?;
        Ok(Response::new(convert::page_to_wire(&page)))
    }

    async fn get_request(
        &self,
        request: Request<DescribeCallRequest>,
    ) -> Result<Response<onrush_proto::v1::StoredCallRequest>, Status> {
        let (stored, body) = self.0.describe_call_request(parse::call_id(&request.into_inner().id)?).await?;
        Ok(Response::new(convert::stored_request_to_wire(stored, body)))
    }

    async fn cancel(&self, request: Request<CancelCallRequest>) -> Result<Response<AsyncCall>, Status> {
        let id = parse::call_id(&request.into_inner().id)?;
        let call = self.0.cancel_call(id).await?;
        Ok(Response::new(convert::call_to_wire(id, &call)))
    }

    async fn list_dead_letters(
        &self,
        request: Request<ListDeadLettersRequest>,
    ) -> Result<Response<ListCallsReply>, Status> {
        let ListDeadLettersRequest { filter, after } = request.into_inner();
        let filter = convert::letter_filter(&filter.unwrap_or_default(), after)?;
        Ok(Response::new(convert::page_to_wire(&self.0.dead_letters(&filter).await?)))
    }

    async fn redrive(&self, request: Request<RedriveRequest>) -> Result<Response<DeadLettersReply>, Status> {
        let RedriveRequest { filter, per_second } = request.into_inner();
        let filter = convert::letter_filter(&filter.unwrap_or_default(), String::new())?;
        let change = self.0.redrive(filter, Some(per_second).filter(|rate| *rate > 0)).await?;
        Ok(Response::new(DeadLettersView::from(change).into()))
    }

    async fn purge(&self, request: Request<PurgeRequest>) -> Result<Response<DeadLettersReply>, Status> {
        let filter = convert::letter_filter(&request.into_inner().filter.unwrap_or_default(), String::new())?;
        Ok(Response::new(DeadLettersView::from(self.0.purge(filter).await?).into()))
    }

    async fn get_paused(&self, request: Request<GetPausedRequest>) -> Result<Response<GetPausedReply>, Status> {
        let GetPausedRequest { namespace, function } = request.into_inner();
        let paused = self.0.are_calls_paused(&parse::function_name(&namespace, &function)?).await?;
        Ok(Response::new(GetPausedReply { paused }))
    }

    async fn set_paused(&self, request: Request<SetPausedRequest>) -> Result<Response<SetPausedReply>, Status> {
        let SetPausedRequest { namespace, function, paused } = request.into_inner();
        self.0.set_calls_paused(parse::function_name(&namespace, &function)?, paused).await?;
        Ok(Response::new(SetPausedReply {}))
    }

    async fn get_backlog(&self, request: Request<GetBacklogRequest>) -> Result<Response<Backlog>, Status> {
        let GetBacklogRequest { namespace, function } = request.into_inner();
        let backlog = self.0.backlog(&parse::function_name(&namespace, &function)?).await?;
        Ok(Response::new(convert::backlog_to_wire(backlog)))
    }

    async fn describe_held(&self, _request: Request<DescribeHeldRequest>) -> Result<Response<HeldWork>, Status> {
        Ok(Response::new(convert::held_work_to_wire(self.0.count_held().await?)))
    }

    async fn release(&self, _request: Request<ReleaseRequest>) -> Result<Response<HeldWork>, Status> {
        Ok(Response::new(convert::held_work_to_wire(self.0.release_held().await?)))
    }
}
