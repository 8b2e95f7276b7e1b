//! Triggers and schedules over REST.

use std::{collections::BTreeMap, sync::Arc};

use axum::{
    Json,
    extract::{Request, State},
};
use onrush_types::{Label, TriggerSpec};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::{
    endpoint::endpoints,
    input::{PathParams, QueryParams},
    openapi::schemas::{Errors, request_id},
    output::{AcceptedCall, Change, JsonResult, Paused},
};
use crate::{Api, ApiError, convert, operations::TriggersRequest, parse, views::TriggerView};

endpoints! {
    list_triggers => ListTriggers,
    set_triggers => ChangeTriggers,
    run_schedule => RunSchedule,
    pause_schedule => ChangeTriggers,
    resume_schedule => ChangeTriggers,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct ListQuery {
    /// Only this namespace. Default: all that the caller may read.
    namespace: String,
}

/// All triggers of a function.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SetTriggers)]
struct TriggersDocument {
    /// The triggers by name.
    #[schema(value_type = BTreeMap<String, onrush_types::TriggerDocument>)]
    triggers: BTreeMap<Label, TriggerSpec>,
    #[serde(default)]
    #[schema(schema_with = request_id)]
    request_id: String,
}

/// Lists schedules and other triggers with their states, by function and name.
#[utoipa::path(
    get, path = "/v1/triggers",
    params(ListQuery),
    responses((status = 200, body = Vec<TriggerView>), Errors<400, 503>),
)]
async fn list_triggers(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> JsonResult<Vec<TriggerView>> {
    let namespace = parse::optional_namespace(&query.namespace)?;
    let triggers = api.triggers(namespace.as_ref()).await?;
    Ok(Json(triggers.iter().map(|trigger| convert::trigger_to_wire(trigger).into()).collect()))
}

/// Replaces the schedules and other triggers of a function.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/functions/{name}/triggers",
    request_body = TriggersDocument,
    responses((status = 200, body = Change), Errors<400, 404, 409, 413, 502, 503>),
)]
async fn set_triggers(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> JsonResult<Change> {
    let TriggersDocument { triggers, request_id } = api.read_document(request).await?;
    let function = parse::function_name(&namespace, &name)?;
    let request = TriggersRequest { function, triggers, request: parse::request_id(&request_id)? };
    Ok(Json(api.set_triggers(request).await?.into()))
}

/// Calls the function of a schedule now, and returns the id of the call.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/schedules/{name}/run",
    responses((status = 200, body = AcceptedCall), Errors<400, 404, 409, 429, 502, 503>),
)]
async fn run_schedule(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> JsonResult<AcceptedCall> {
    let (namespace, name) = schedule_name(&namespace, &name)?;
    Ok(Json(AcceptedCall { id: api.run_schedule(namespace, name).await? }))
}

/// Stops a schedule until it is resumed.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/schedules/{name}/pause",
    responses((status = 200, body = Paused), Errors<400, 404, 409, 429, 502, 503>),
)]
async fn pause_schedule(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> JsonResult<Paused> {
    let (namespace, name) = schedule_name(&namespace, &name)?;
    api.set_schedule_paused(namespace, name, true).await?;
    Ok(Json(Paused { paused: true }))
}

/// Resumes a schedule with its next tick.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/schedules/{name}/pause",
    responses((status = 200, body = Paused), Errors<400, 404, 409, 429, 502, 503>),
)]
async fn resume_schedule(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> JsonResult<Paused> {
    let (namespace, name) = schedule_name(&namespace, &name)?;
    api.set_schedule_paused(namespace, name, false).await?;
    Ok(Json(Paused { paused: false }))
}

fn schedule_name(namespace: &str, name: &str) -> Result<(Label, Label), ApiError> {
    Ok((parse::namespace(namespace)?, parse::field("name", name)?))
}

#[cfg(test)]
mod tests;
