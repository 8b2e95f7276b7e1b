//! `onrush.v1.Workflows`.

use onrush_invoke::Body;
use onrush_proto::v1::{
    CancelRunRequest, DescribeRunRequest, ListRunsReply, ListRunsRequest, ListWorkflowsReply, ListWorkflowsRequest,
    RemoveWorkflowReply, RemoveWorkflowRequest, ResumeRunRequest, SetWorkflowReply, SetWorkflowRequest, SignalRunReply,
    SignalRunRequest, StartRunReply, StartRunRequest, WorkflowRun, workflows_server::Workflows,
};
use onrush_workflows::{NewRun, NewSignal};
use tonic::{Request, Response, Status};

use super::GrpcService;
use crate::{convert, parse};

/// Missing texts are empty.
fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

#[async_trait::async_trait]
impl Workflows for GrpcService {
    async fn set(&self, request: Request<SetWorkflowRequest>) -> Result<Response<SetWorkflowReply>, Status> {
        let workflow = request.into_inner().workflow.ok_or_else(|| convert::missing("workflow"))?;
        let name = parse::workflow_name(&workflow.namespace, &workflow.name)?;
        let spec = convert::workflow_spec(&workflow.steps)?;
        Ok(Response::new(SetWorkflowReply { changed: self.0.set_workflow(name, spec).await? }))
    }

    async fn list(&self, request: Request<ListWorkflowsRequest>) -> Result<Response<ListWorkflowsReply>, Status> {
        let namespace = parse::optional_namespace(&request.into_inner().namespace)?;
        let workflows = self.0.list_workflows(namespace.as_ref()).await?;
        let workflows = workflows.iter().map(|(name, spec)| convert::workflow_to_wire(name, spec)).collect();
        Ok(Response::new(ListWorkflowsReply { workflows }))
    }

    async fn remove(&self, request: Request<RemoveWorkflowRequest>) -> Result<Response<RemoveWorkflowReply>, Status> {
        let RemoveWorkflowRequest { namespace, name } = request.into_inner();
        self.0.remove_workflow(parse::workflow_name(&namespace, &name)?).await?;
        Ok(Response::new(RemoveWorkflowReply {}))
    }

    async fn start(&self, request: Request<StartRunRequest>) -> Result<Response<StartRunReply>, Status> {
        let StartRunRequest { namespace, workflow, body, content_type, idempotency_key, depth } = request.into_inner();
        let new = NewRun {
            workflow: parse::workflow_name(&namespace, &workflow)?,
            content_type: non_empty(content_type),
            body: Body::whole(body),
            idempotency_key: non_empty(idempotency_key),
            depth,
        };
        Ok(Response::new(StartRunReply { id: self.0.start_run(new).await?.to_string() }))
    }

    async fn describe(&self, request: Request<DescribeRunRequest>) -> Result<Response<WorkflowRun>, Status> {
        let id = parse::call_id(&request.into_inner().id)?;
        Ok(Response::new(convert::run_to_wire(id, &self.0.find_run(id).await?)))
    }

    async fn list_runs(&self, request: Request<ListRunsRequest>) -> Result<Response<ListRunsReply>, Status> {
        let ListRunsRequest { namespace, workflow, after, limit } = request.into_inner();
        let workflow = parse::workflow_name(&namespace, &workflow)?;
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        Ok(Response::new(convert::run_page_to_wire(&self.0.list_runs(&workflow, &after, limit).await?)))
    }

    async fn cancel(&self, request: Request<CancelRunRequest>) -> Result<Response<WorkflowRun>, Status> {
        let id = parse::call_id(&request.into_inner().id)?;
        Ok(Response::new(convert::run_to_wire(id, &self.0.cancel_run(id).await?)))
    }

    async fn resume(&self, request: Request<ResumeRunRequest>) -> Result<Response<WorkflowRun>, Status> {
        let id = parse::call_id(&request.into_inner().id)?;
        Ok(Response::new(convert::run_to_wire(id, &self.0.resume_run(id).await?)))
    }

    async fn signal(&self, request: Request<SignalRunRequest>) -> Result<Response<SignalRunReply>, Status> {
        let SignalRunRequest { id, name, body, content_type } = request.into_inner();
        let name = parse::field("name", &name)?;
        let signal = NewSignal { name, content_type: non_empty(content_type), body: Body::whole(body) };
        self.0.signal_run(parse::call_id(&id)?, signal).await?;
        Ok(Response::new(SignalRunReply {}))
    }
}
