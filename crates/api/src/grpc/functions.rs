//! `onrush.v1.Functions`.

use std::{io, pin::Pin};

use futures::{Stream, StreamExt as _, stream};
use onrush_catalog::{ByteStream, LogQuery};
use onrush_proto::v1::{
    DeployEvent, DeployRequest, DeployStep, DescribePlatformRequest, DescribeRequest, FindMissingReply,
    FindMissingRequest, Function, ListReply, ListRequest, LogLine, LogsRequest, Platform, PublishReply, PublishRequest,
    RemoveReply, RemoveRequest, RollbackFunctionRequest, UnpublishReply, UnpublishRequest, UploadReply, UploadRequest,
    deploy_event::Event, functions_server::Functions, upload_request::Part,
};
use onrush_types::{ReleaseNumber, Revision, VersionNumber};
use tonic::{Request, Response, Status, Streaming};

use super::{GrpcService, paging::PageRequest, progress::stream_progress};
use crate::{
    ApiError, convert,
    operations::{self, AnnouncedArtifact, DEFAULT_TAIL, FunctionRollback, Step},
    parse, spec_message,
};

pub(super) type ReplyStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[async_trait::async_trait]
impl Functions for GrpcService {
    async fn upload(&self, request: Request<Streaming<UploadRequest>>) -> Result<Response<UploadReply>, Status> {
        let mut parts = request.into_inner();
        let idle = self.0.config.upload_idle;
        let first = tokio::time::timeout(idle, parts.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("the upload stalled"))??;
        let Some(Part::Head(head)) = first.and_then(|message| message.part) else {
            return Err(ApiError::bad_request("the first message of an upload is its head").into());
        };
        let announced = AnnouncedArtifact {
            sends_all: false,
            digest: match head.digest.as_str() {
                "" => None,
                digest => Some(parse::field("digest", digest)?),
            },
            size: Some(head.size).filter(|size| *size > 0),
        };
        let artifact = self.0.upload(announced, upload_bytes(parts, announced.size)).await?;
        Ok(Response::new(UploadReply { digest: artifact.digest.to_string(), size: artifact.size }))
    }

    async fn find_missing(&self, request: Request<FindMissingRequest>) -> Result<Response<FindMissingReply>, Status> {
        let artifacts = request.into_inner().artifacts.into_iter().map(spec_message::artifact_from_wire);
        let missing = self.0.find_missing(artifacts.collect::<Result<_, _>>()?).await?;
        Ok(Response::new(FindMissingReply {
            artifacts: missing.into_iter().map(spec_message::artifact_to_wire).collect(),
        }))
    }

    async fn describe_platform(&self, request: Request<DescribePlatformRequest>) -> Result<Response<Platform>, Status> {
        let platform = self.0.describe_platform(&request.into_inner().runtime).await?;
        Ok(Response::new(Platform {
            architecture: platform.architecture.to_owned(),
            runtime: platform.runtime.map(|runtime| runtime.to_string()).unwrap_or_default(),
            python_version: platform.python.version,
            c_library: platform.python.c_library,
            node_version: platform.node_version.unwrap_or_default(),
            max_artifact_bytes: platform.max_artifact_bytes,
            level: platform.level.0.into(),
        }))
    }

    type DeployStream = ReplyStream<DeployEvent>;

    async fn deploy(&self, request: Request<DeployRequest>) -> Result<Response<Self::DeployStream>, Status> {
        let request = deploy_request(request.into_inner())?;
        Ok(Response::new(stream_progress(&self.0, step_event, |api, progress| async move {
            Ok(event(Event::Done(convert::deploy_done(&api.deploy(request, progress).await?))))
        })))
    }

    type RollbackStream = ReplyStream<DeployEvent>;

    async fn rollback(
        &self,
        request: Request<RollbackFunctionRequest>,
    ) -> Result<Response<Self::RollbackStream>, Status> {
        let RollbackFunctionRequest { namespace, name, version, expected_revision, request_id } = request.into_inner();
        let rollback = FunctionRollback {
            name: parse::function_name(&namespace, &name)?,
            version: (version > 0).then_some(VersionNumber(version)),
            expected: expected_revision.map(Revision),
            request: parse::request_id(&request_id)?,
        };
        Ok(Response::new(stream_progress(&self.0, step_event, |api, progress| async move {
            Ok(event(Event::Done(convert::deploy_done(&api.roll_back_function(rollback, progress).await?))))
        })))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListReply>, Status> {
        let ListRequest { namespace, fresh, page_size, page_token } = request.into_inner();
        let namespace = match namespace.as_str() {
            "" => None,
            namespace => Some(parse::namespace(namespace)?),
        };
        let functions = self.0.list(namespace, fresh).await?;
        let (functions, next_page_token) = PageRequest { page_size, page_token }.select(
            &functions,
            |function| (&function.name.namespace, &function.name.name),
            |function| convert::function_to_wire(function),
        )?;
        Ok(Response::new(ListReply { functions, next_page_token }))
    }

    async fn describe(&self, request: Request<DescribeRequest>) -> Result<Response<Function>, Status> {
        let DescribeRequest { namespace, name, fresh } = request.into_inner();
        let function = self.0.describe(&parse::function_name(&namespace, &name)?, fresh).await?;
        let failures = self.0.start_failures_of(&function).await;
        Ok(Response::new(convert::function_with_versions(&function, failures)))
    }

    async fn publish(&self, request: Request<PublishRequest>) -> Result<Response<PublishReply>, Status> {
        let published = self.0.publish(convert::publish_request(&request.into_inner())?).await?;
        Ok(Response::new(convert::published_to_wire(published)))
    }

    async fn unpublish(&self, request: Request<UnpublishRequest>) -> Result<Response<UnpublishReply>, Status> {
        let UnpublishRequest { namespace, name, release, request_id } = request.into_inner();
        let name = parse::function_name(&namespace, &name)?;
        let revision = self.0.unpublish(name, ReleaseNumber(release), parse::request_id(&request_id)?).await?;
        Ok(Response::new(UnpublishReply { revision: revision.0 }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<RemoveReply>, Status> {
        let RemoveRequest { namespace, name, request_id, with_routes } = request.into_inner();
        let name = parse::function_name(&namespace, &name)?;
        let (revision, routes) = self.0.remove(name, with_routes, parse::request_id(&request_id)?).await?;
        Ok(Response::new(RemoveReply { revision: revision.0, routes }))
    }

    type LogsStream = ReplyStream<LogLine>;

    async fn logs(&self, request: Request<LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let LogsRequest { namespace, name, tail, follow, since_ms, until_ms, grep } = request.into_inner();
        let name = parse::function_name(&namespace, &name)?;
        let tail = if tail == 0 { DEFAULT_TAIL } else { tail };
        let lines = self.0.logs(LogQuery { follow, since_ms, until_ms, grep, ..LogQuery::newest(name, tail) }).await?;
        let clock = std::sync::Arc::clone(&self.0.deps.clock);
        let line = move |line| convert::log_line(line, clock.now_ms());
        Ok(Response::new(Box::pin(lines.map(move |next| next.map(&line).map_err(Into::into)))))
    }
}

fn deploy_request(request: DeployRequest) -> Result<operations::DeployRequest, ApiError> {
    let is_engine_named = request.spec.as_ref().is_some_and(|spec| !spec.engine.is_empty());
    Ok(operations::DeployRequest {
        name: parse::function_name(&request.namespace, &request.name)?,
        spec: spec_message::spec_from_wire(request.spec.ok_or_else(|| convert::missing("spec"))?)?,
        expected: request.expected_revision.map(Revision),
        is_engine_named,
        request: parse::request_id(&request.request_id)?,
    })
}

fn event(event: Event) -> DeployEvent {
    DeployEvent { event: Some(event) }
}

fn step_event(step: Step) -> DeployEvent {
    event(Event::Step(DeployStep { step: step.step.to_owned(), detail: step.detail }))
}

/// The bytes of an upload, after its head. They end with an error unless they have the announced size.
fn upload_bytes(parts: Streaming<UploadRequest>, announced: Option<u64>) -> ByteStream {
    Box::pin(stream::try_unfold((parts, 0_u64), move |(mut parts, received)| async move {
        match parts.message().await.map_err(io::Error::other)?.map(|message| message.part) {
            Some(Some(Part::Data(bytes))) => {
                let received = received.saturating_add(bytes.len() as u64);
                Ok(Some((bytes, (parts, received))))
            }
            Some(_) => Err(io::Error::other("expected only data after the head of an upload")),
            None => match announced.filter(|size| *size != received) {
                Some(size) => Err(io::Error::other(format!("the upload announced {size} bytes and sent {received}"))),
                None => Ok(None),
            },
        }
    }))
}
