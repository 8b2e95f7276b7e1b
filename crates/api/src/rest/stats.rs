//! Live numbers, as one document or one per second, and the numbers of the past.

use std::sync::Arc;

use axum::{
    Json,
    body::Body,
    extract::State,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use futures::StreamExt as _;
use http::header;
use onrush_stats::{HALF_HOUR_MS, HALF_HOURS_PER_DAY, UsageGrouping};
use onrush_types::FunctionRef;

use super::{
    endpoint::endpoints,
    input::{PathParams, QueryParams, RouteStatsQuery, StatsQuery, UsageFormat, UsageQuery, UsageRows},
    openapi::schemas::Errors,
};
use crate::{
    Api, ApiError, parse,
    views::{CallSamplesView, DayView, RouteStatsView, StatsView, UsageView},
};

endpoints! {
    get_stats => ReadCluster,
    get_day => ReadCluster,
    get_route_stats => ReadCluster,
    get_call_samples => ReadLogs,
    get_usage => ReadFunctions,
}

/// Returns rates and latencies of recent calls, for the cluster, its nodes and its functions.
#[utoipa::path(
    get, path = "/v1/stats",
    params(StatsQuery),
    responses(
        (status = 200, content((StatsView = "application/json"), (StatsView = "application/x-ndjson"))),
        Errors<400, 503>,
    ),
)]
async fn get_stats(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<StatsQuery>,
) -> Result<Response, ApiError> {
    let names = query.functions.split(',').filter(|name| !name.is_empty());
    let selected = names.map(|name| Ok(parse::field::<FunctionRef>("functions", name)?.function));
    let selected = selected.collect::<Result<_, ApiError>>()?;
    if !query.follow {
        return Ok(Json(api.stats(selected).await?).into_response());
    }
    let documents = api.follow_stats(selected)?.map(|document| {
        let mut text = match document {
            Ok(document) => serde_json::to_vec(&document)?,
            Err(error) => serde_json::to_vec(&error.document())?,
        };
        text.push(b'\n');
        Ok::<_, serde_json::Error>(Bytes::from(text))
    });
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(documents)).into_response())
}

/// Returns the calls of the last 24 hours by half hour, for the functions that the caller may read.
#[utoipa::path(get, path = "/v1/stats/day", responses((status = 200, body = DayView), Errors<503>))]
async fn get_day(State(api): State<Arc<Api>>) -> Result<Json<DayView>, ApiError> {
    Ok(Json(api.day().await?))
}

/// Returns the requests of the last hour by status and cache result, and their most frequent paths, referrers,
/// clients and errors, for the routes that the caller may read.
#[utoipa::path(
    get, path = "/v1/stats/routes",
    params(RouteStatsQuery),
    responses((status = 200, body = RouteStatsView), Errors<400, 503>),
)]
async fn get_route_stats(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<RouteStatsQuery>,
) -> Result<Json<RouteStatsView>, ApiError> {
    let namespace = query.namespace.as_deref().map(parse::namespace).transpose()?;
    let name = query.name.as_deref().map(|name| parse::field("name", name)).transpose()?;
    Ok(Json(api.route_stats(query.interval, namespace, name).await?))
}

/// Returns the slowest and the latest failed calls of a function, with the requests that each has made.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/functions/{name}/samples",
    responses((status = 200, body = CallSamplesView), Errors<400, 404, 503>),
)]
async fn get_call_samples(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> Result<Json<CallSamplesView>, ApiError> {
    Ok(Json(api.call_samples(&parse::function_name(&namespace, &name)?).await?))
}

/// Returns the calls, failures, refusals, processor time and bytes of a period, for the functions that the caller may
/// read. Hours are kept for 14 days, and days for 400.
#[utoipa::path(
    get, path = "/v1/usage",
    params(UsageQuery),
    responses((status = 200, content((UsageView = "application/json"), (String = "text/csv"))), Errors<400, 503>),
)]
async fn get_usage(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<UsageQuery>,
) -> Result<Response, ApiError> {
    let namespace = query.namespace.as_deref().map(parse::namespace).transpose()?;
    let function = query.function.as_deref().map(|name| parse::field("function", name)).transpose()?;
    if query.until_ms.is_some_and(|until_ms| i64::try_from(until_ms).is_err()) {
        return Err(ApiError::bad_request("`until_ms` is too large: expected milliseconds since the epoch"));
    }
    let until_ms = query.until_ms.unwrap_or(u64::MAX).min(api.now_ms() + 1);
    let since_ms = query.since_ms.unwrap_or(until_ms.saturating_sub(HALF_HOURS_PER_DAY * HALF_HOUR_MS));
    let grouping = match query.by {
        UsageRows::Function => UsageGrouping::Function,
        UsageRows::Namespace => UsageGrouping::Namespace,
        UsageRows::Day => UsageGrouping::Day,
        UsageRows::Hour => UsageGrouping::Hour,
    };
    let usage = api.usage(since_ms..until_ms, grouping, namespace, function).await?;
    Ok(match query.format {
        UsageFormat::Json => Json(usage).into_response(),
        UsageFormat::Csv => ([(header::CONTENT_TYPE, "text/csv")], usage.to_csv()).into_response(),
    })
}

#[cfg(test)]
mod tests;
