//! `grpc.health.v1.Health`, with the same result as `/readyz`.

use std::{pin::Pin, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use onrush_types::Code;
use tonic::{Request, Response, Status};
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse, health_check_response::ServingStatus, health_server::Health,
};

use super::GrpcService;
use crate::ApiError;

/// How often the state is checked for watchers.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The server as a whole, and its services.
const SERVICES: [&str; 15] = [
    "",
    "grpc.health.v1.Health",
    "onrush.v1.Aliases",
    "onrush.v1.Apps",
    "onrush.v1.Calls",
    "onrush.v1.Cluster",
    "onrush.v1.Functions",
    "onrush.v1.Hosts",
    "onrush.v1.Invocations",
    "onrush.v1.Routes",
    "onrush.v1.Secrets",
    "onrush.v1.Stores",
    "onrush.v1.Tokens",
    "onrush.v1.Triggers",
    "onrush.v1.Workflows",
];

impl GrpcService {
    fn health(&self, name: &str) -> Option<ServingStatus> {
        let serving = || match (self.0.deps.ready)() {
            Ok(()) => ServingStatus::Serving,
            Err(_) => ServingStatus::NotServing,
        };
        SERVICES.contains(&name).then(serving)
    }
}

#[async_trait::async_trait]
impl Health for GrpcService {
    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        let name = request.into_inner().service;
        let unknown = || ApiError::new(Code::NotFound, format!("there is no service {name:?}"));
        let status = self.health(&name).ok_or_else(unknown)?;
        Ok(Response::new(HealthCheckResponse { status: status.into() }))
    }

    type WatchStream = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let name = request.into_inner().service;
        let service = self.clone();
        let mut last = None;
        let ticks = stream::unfold(tokio::time::interval(CHECK_INTERVAL), |mut ticks| async move {
            ticks.tick().await;
            Some(((), ticks))
        });
        let answers = ticks.filter_map(move |()| {
            let status = service.health(&name).unwrap_or(ServingStatus::ServiceUnknown);
            let change = (last != Some(status)).then_some(status);
            last = Some(status);
            std::future::ready(change.map(|status| Ok(HealthCheckResponse { status: status.into() })))
        });
        // An open stream would hold up the node's stop.
        let last = [
            Ok(HealthCheckResponse { status: ServingStatus::NotServing.into() }),
            Err(ApiError::new(Code::Unavailable, "this node is stopping").into()),
        ];
        let answers = answers.take_until(self.0.stopping.clone().cancelled_owned()).chain(stream::iter(last));
        Ok(Response::new(Box::pin(answers)))
    }
}
