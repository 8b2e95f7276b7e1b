//! The API over gRPC. Translates messages; the operations contain the rules.

mod aliases;
mod apps;
mod async_calls;
mod cluster;
pub(crate) mod deadline; // ends a request at its `grpc-timeout`
mod functions;
mod gzip; // inflates compressed requests
mod health;
mod invocations;
mod paging; // pages of the catalog's lists
mod progress; // streams the steps of a deploy or a release
mod routes;
mod secrets;
mod stores;
mod tokens;
mod triggers;
mod workflows;

use std::sync::Arc;

use onrush_proto::{
    PUBLIC_DESCRIPTORS,
    v1::{
        aliases_server::AliasesServer, apps_server::AppsServer, calls_server::CallsServer,
        cluster_server::ClusterServer, functions_server::FunctionsServer, hosts_server::HostsServer,
        invocations_server::InvocationsServer, routes_server::RoutesServer, secrets_server::SecretsServer,
        stores_server::StoresServer, tokens_server::TokensServer, triggers_server::TriggersServer,
        workflows_server::WorkflowsServer,
    },
};
use onrush_types::Code;
use tonic::{
    codec::CompressionEncoding,
    service::{LayerExt as _, Routes},
};
use tonic_health::pb::{FILE_DESCRIPTOR_SET as HEALTH_DESCRIPTORS, health_server::HealthServer};
use tonic_reflection::server::Builder;
use tower::util::MapRequestLayer;

use crate::{Api, ApiError};

/// A gRPC service over the operations.
#[derive(Clone)]
struct GrpcService(Arc<Api>);

/// Size of a message beside the body in it.
const MESSAGE_OVERHEAD: usize = 1 << 20;

/// Size of a message without a body or migrations. It is the default of all gRPC libraries.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// Size of a release with the migrations of several databases.
const MAX_RELEASE_BYTES: usize = 4 * onrush_sql::MAX_MIGRATION_BYTES;

/// All gRPC services, with reflection (both versions) and health. Requests may be compressed; replies never are.
pub(crate) fn routes(api: &Arc<Api>) -> Result<Routes, ApiError> {
    let service = GrpcService(Arc::clone(api));
    let largest = api.config.max_call_body + MESSAGE_OVERHEAD;
    let describe = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(PUBLIC_DESCRIPTORS)
            .register_encoded_file_descriptor_set(HEALTH_DESCRIPTORS)
    };
    let broken = |error| ApiError::new(Code::Internal, format!("reflection cannot be built: {error}"));
    macro_rules! serve {
        ($server:ident) => {
            serve!($server, MAX_MESSAGE_BYTES)
        };
        ($server:ident, $max_bytes:expr) => {
            serve!($server::new(service.clone()), $max_bytes)
        };
        ($server:expr, $max_bytes:expr) => {
            MapRequestLayer::new(move |request| gzip::inflate_request(request, $max_bytes))
                .named_layer($server.accept_compressed(CompressionEncoding::Gzip).max_decoding_message_size($max_bytes))
        };
    }
    Ok(Routes::new(serve!(FunctionsServer))
        .add_service(serve!(AliasesServer))
        .add_service(serve!(AppsServer, MAX_RELEASE_BYTES))
        .add_service(serve!(HostsServer))
        .add_service(serve!(RoutesServer))
        .add_service(serve!(TokensServer))
        .add_service(serve!(SecretsServer))
        .add_service(serve!(StoresServer))
        .add_service(serve!(TriggersServer))
        .add_service(serve!(ClusterServer))
        .add_service(serve!(InvocationsServer, largest))
        .add_service(serve!(CallsServer, largest))
        .add_service(serve!(WorkflowsServer, largest))
        .add_service(serve!(HealthServer))
        .add_service(serve!(describe().build_v1().map_err(broken)?, MAX_MESSAGE_BYTES))
        .add_service(serve!(describe().build_v1alpha().map_err(broken)?, MAX_MESSAGE_BYTES))
        .prepare())
}

#[cfg(test)]
mod tests;
