//! `onrush.v1.Triggers`.

use onrush_proto::v1::{
    ListTriggersReply, ListTriggersRequest, PauseScheduleReply, PauseScheduleRequest, RunScheduleReply,
    RunScheduleRequest, SetTriggersReply, SetTriggersRequest, triggers_server::Triggers,
};
use tonic::{Request, Response, Status};

use super::GrpcService;
use crate::{convert, parse};

#[async_trait::async_trait]
impl Triggers for GrpcService {
    async fn set(&self, request: Request<SetTriggersRequest>) -> Result<Response<SetTriggersReply>, Status> {
        let revision = self.0.set_triggers(convert::triggers_request(request.into_inner())?).await?;
        Ok(Response::new(SetTriggersReply { revision: revision.0 }))
    }

    async fn list(&self, request: Request<ListTriggersRequest>) -> Result<Response<ListTriggersReply>, Status> {
        let namespace = parse::optional_namespace(&request.into_inner().namespace)?;
        let triggers = self.0.triggers(namespace.as_ref()).await?;
        Ok(Response::new(ListTriggersReply { triggers: triggers.iter().map(convert::trigger_to_wire).collect() }))
    }

    async fn run_schedule(&self, request: Request<RunScheduleRequest>) -> Result<Response<RunScheduleReply>, Status> {
        let RunScheduleRequest { namespace, name } = request.into_inner();
        let id = self.0.run_schedule(parse::namespace(&namespace)?, parse::field("name", &name)?).await?;
        Ok(Response::new(RunScheduleReply { id: id.to_string() }))
    }

    async fn pause_schedule(
        &self,
        request: Request<PauseScheduleRequest>,
    ) -> Result<Response<PauseScheduleReply>, Status> {
        let PauseScheduleRequest { namespace, name, paused } = request.into_inner();
        let namespace = parse::namespace(&namespace)?;
        let name = parse::field("name", &name)?;
        self.0.set_schedule_paused(namespace, name, paused).await?;
        Ok(Response::new(PauseScheduleReply {}))
    }
}
