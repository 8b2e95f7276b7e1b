//! The API over HTTP and JSON. Translates documents; the operations contain the rules.

mod aliases;
mod async_calls;
pub(crate) mod calls;
mod cluster;
pub(crate) mod endpoint;
mod functions;
pub(crate) mod input;
mod node;
mod routes;
mod secrets;
mod stats;
mod stores;
mod triggers;
mod workflows;

use std::sync::Arc;

use axum::{
    Router,
    routing::{self, MethodRouter},
};

use self::endpoint::Endpoint;
use crate::Api;

/// All endpoints under their paths.
pub(crate) fn router() -> Router<Arc<Api>> {
    let mut router = Router::new();
    for endpoint in Endpoint::ALL {
        router = router.route(endpoint.spec().path, handler(endpoint));
    }
    router
}

/// The handler of an endpoint. The match is exhaustive, so none can be forgotten.
#[allow(clippy::too_many_lines, reason = "one line for each endpoint")]
fn handler(endpoint: Endpoint) -> MethodRouter<Arc<Api>> {
    match endpoint {
        Endpoint::ListAll => routing::get(functions::list_all),
        Endpoint::List => routing::get(functions::list),
        Endpoint::Describe => routing::get(functions::describe),
        Endpoint::Deploy => routing::put(functions::deploy),
        Endpoint::Remove => routing::delete(functions::remove),
        Endpoint::Publish => routing::post(aliases::publish),
        Endpoint::Unpublish => routing::delete(aliases::unpublish),
        Endpoint::ListAliases => routing::get(aliases::list),
        Endpoint::SetAlias => routing::put(aliases::set),
        Endpoint::RemoveAlias => routing::delete(aliases::remove),
        Endpoint::Rollback => routing::post(aliases::rollback),
        Endpoint::ListAllRoutes => routing::get(routes::list_all),
        Endpoint::ListRoutes => routing::get(routes::list),
        Endpoint::DescribeRoute => routing::get(routes::describe),
        Endpoint::SetRoute => routing::put(routes::set),
        Endpoint::RemoveRoute => routing::delete(routes::remove),
        Endpoint::Filters => routing::get(routes::filters),
        Endpoint::ListAllSecrets => routing::get(secrets::list_all),
        Endpoint::ListSecrets => routing::get(secrets::list),
        Endpoint::SetSecret => routing::put(secrets::set),
        Endpoint::RemoveSecret => routing::delete(secrets::remove),
        Endpoint::ListStores => routing::get(stores::list),
        Endpoint::ListKeys | Endpoint::GetKey => routing::get(stores::keys),
        Endpoint::SetKey => routing::put(stores::keys),
        Endpoint::AddToKey => routing::post(stores::keys),
        Endpoint::DeleteKey => routing::delete(stores::keys),
        Endpoint::ListObjects | Endpoint::GetObject => routing::get(stores::objects),
        Endpoint::PutObject => routing::put(stores::objects),
        Endpoint::DeleteObject => routing::delete(stores::objects),
        Endpoint::SignObject => routing::post(stores::objects),
        Endpoint::Logs => routing::get(functions::logs),
        Endpoint::Upload => routing::put(functions::upload),
        Endpoint::Download => routing::get(functions::download),
        Endpoint::Invoke => routing::post(calls::invoke),
        Endpoint::StartCall => routing::post(async_calls::start),
        Endpoint::ListCalls => routing::get(async_calls::list),
        Endpoint::DescribeCall => routing::get(async_calls::describe),
        Endpoint::CancelCall => routing::delete(async_calls::cancel),
        Endpoint::CallResult => routing::get(async_calls::result),
        Endpoint::ListDeadLetters => routing::get(async_calls::dead_letters),
        Endpoint::RedriveDeadLetters => routing::post(async_calls::redrive),
        Endpoint::PurgeDeadLetters => routing::delete(async_calls::purge),
        Endpoint::GetBacklog => routing::get(async_calls::backlog),
        Endpoint::GetPaused => routing::get(async_calls::is_paused),
        Endpoint::PauseCalls => routing::put(async_calls::pause),
        Endpoint::ResumeCalls => routing::delete(async_calls::resume),
        Endpoint::DescribeHeld => routing::get(async_calls::held),
        Endpoint::ReleaseHeld => routing::post(async_calls::release),
        Endpoint::CallbackKeys => routing::get(async_calls::callback_keys),
        Endpoint::ListTriggers => routing::get(triggers::list),
        Endpoint::SetTriggers => routing::put(triggers::set),
        Endpoint::RunSchedule => routing::post(triggers::run),
        Endpoint::PauseSchedule => routing::put(triggers::pause),
        Endpoint::ResumeSchedule => routing::delete(triggers::resume),
        Endpoint::ListWorkflows => routing::get(workflows::list),
        Endpoint::SetWorkflow => routing::put(workflows::set),
        Endpoint::RemoveWorkflow => routing::delete(workflows::remove),
        Endpoint::StartRun => routing::post(workflows::start),
        Endpoint::ListRuns => routing::get(workflows::runs),
        Endpoint::DescribeRun => routing::get(workflows::describe),
        Endpoint::CancelRun => routing::delete(workflows::cancel),
        Endpoint::ResumeRun => routing::post(workflows::resume),
        Endpoint::SignalRun => routing::post(workflows::signal),
        Endpoint::Cluster => routing::get(cluster::status),
        Endpoint::Stats => routing::get(stats::stats),
        Endpoint::Audit => routing::get(cluster::audit),
        Endpoint::SetVoters => routing::put(cluster::set_voters),
        Endpoint::Upgrade => routing::put(cluster::upgrade),
        Endpoint::RotateKeys => routing::post(cluster::rotate_keys),
        Endpoint::Drain => routing::post(cluster::drain),
        Endpoint::Undrain => routing::post(cluster::undrain),
        Endpoint::Cordon => routing::post(cluster::cordon),
        Endpoint::Uncordon => routing::post(cluster::uncordon),
        Endpoint::CheckNode => routing::get(cluster::check_node),
        Endpoint::RemoveNode => routing::delete(cluster::remove_node),
        Endpoint::OpenApi => routing::get(node::openapi),
        Endpoint::Metrics => routing::get(node::metrics),
        Endpoint::Healthz => routing::get(node::healthz),
        Endpoint::Readyz => routing::get(node::readyz),
    }
}

#[cfg(test)]
mod tests;
