//! `onrush.v1.Apps` and `onrush.v1.Hosts`.

use onrush_catalog::Command;
use onrush_proto::v1::{
    ChangeHostReply, ForgetAppReply, ForgetAppRequest, GrantHostRequest, HostGrant, ListAppsReply, ListAppsRequest,
    ListHostsReply, ListHostsRequest, ReleaseAppRequest, ReleaseEvent, ReleaseStep, RevokeHostRequest,
    RollbackAppRequest, apps_server::Apps, hosts_server::Hosts, release_event::Event,
};
use tonic::{Request, Response, Status};

use super::{GrpcService, functions::ReplyStream, progress::stream_progress};
use crate::{
    convert,
    operations::{ReleaseOptions, Released, Step},
    parse,
};

#[async_trait::async_trait]
impl Apps for GrpcService {
    type ReleaseStream = ReplyStream<ReleaseEvent>;

    async fn release(&self, request: Request<ReleaseAppRequest>) -> Result<Response<Self::ReleaseStream>, Status> {
        let request = convert::release_request(request.into_inner())?;
        Ok(Response::new(stream_progress(&self.0, step_event, |api, progress| async move {
            Ok(done_event(&api.release(request, progress).await?))
        })))
    }

    type RollbackStream = ReplyStream<ReleaseEvent>;

    async fn rollback(&self, request: Request<RollbackAppRequest>) -> Result<Response<Self::RollbackStream>, Status> {
        let RollbackAppRequest { namespace, name, release, user, dry_run, request_id } = request.into_inner();
        let name = parse::app_name(&namespace, &name)?;
        let number = Some(release).filter(|number| *number != 0);
        let options = ReleaseOptions { user, is_dry_run: dry_run, request: parse::request_id(&request_id)? };
        Ok(Response::new(stream_progress(&self.0, step_event, |api, progress| async move {
            Ok(done_event(&api.roll_back_app(name, number, options, progress).await?))
        })))
    }

    async fn list(&self, request: Request<ListAppsRequest>) -> Result<Response<ListAppsReply>, Status> {
        let namespace = parse::optional_namespace(&request.into_inner().namespace)?;
        let apps = self.0.apps(namespace.as_ref()).await?;
        Ok(Response::new(ListAppsReply { apps: apps.iter().map(|app| convert::app_to_wire(app)).collect() }))
    }

    async fn forget(&self, request: Request<ForgetAppRequest>) -> Result<Response<ForgetAppReply>, Status> {
        let ForgetAppRequest { namespace, name, request_id } = request.into_inner();
        let command = Command::ForgetApp { name: parse::app_name(&namespace, &name)? };
        let revision = self.0.change(parse::request_id(&request_id)?, command).await?;
        Ok(Response::new(ForgetAppReply { revision: revision.0 }))
    }
}

fn step_event(Step { function, step, detail }: Step) -> ReleaseEvent {
    ReleaseEvent { event: Some(Event::Step(ReleaseStep { function, step: step.to_owned(), detail })) }
}

fn done_event(released: &Released) -> ReleaseEvent {
    ReleaseEvent { event: Some(Event::Done(convert::release_done(released))) }
}

#[async_trait::async_trait]
impl Hosts for GrpcService {
    async fn grant(&self, request: Request<GrantHostRequest>) -> Result<Response<ChangeHostReply>, Status> {
        let GrantHostRequest { host, namespace, request_id } = request.into_inner();
        let namespace = parse::namespace(&namespace)?;
        let revision = self.0.grant_host(&host, Some(namespace), parse::request_id(&request_id)?).await?;
        Ok(Response::new(ChangeHostReply { revision: revision.0 }))
    }

    async fn revoke(&self, request: Request<RevokeHostRequest>) -> Result<Response<ChangeHostReply>, Status> {
        let RevokeHostRequest { host, request_id } = request.into_inner();
        let revision = self.0.grant_host(&host, None, parse::request_id(&request_id)?).await?;
        Ok(Response::new(ChangeHostReply { revision: revision.0 }))
    }

    async fn list(&self, request: Request<ListHostsRequest>) -> Result<Response<ListHostsReply>, Status> {
        let namespace = parse::optional_namespace(&request.into_inner().namespace)?;
        let hosts = self.0.granted_hosts(namespace.as_ref()).await?.into_iter();
        let hosts = hosts.map(|(host, namespace)| HostGrant { host, namespace: namespace.into() }).collect();
        Ok(Response::new(ListHostsReply { hosts }))
    }
}
