//! Channels: publishing events, for operators and for functions.

use std::{sync::Arc, time::Duration};

use axum::{
    Json,
    extract::{FromRequestParts as _, Request, State},
    response::{IntoResponse as _, Response},
};
use http::Method;
use onrush_channels::{ChannelName, Event, EventKind, MAX_MESSAGE_BYTES};
use onrush_store_api::CallingFunction;
use onrush_types::Code;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::{IntoParams, ToSchema};

use super::{
    calls::request_body,
    endpoint::endpoints,
    input::{PathParams, QueryParams},
    openapi::schemas::Errors,
    output::JsonResult,
};
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
    parse,
};

/// The path of channels, in REST and below `$ONRUSH_STATE_URL`.
pub(crate) const CHANNELS: &str = "/v1/channels/";

/// How long a client may take to send the data.
const DATA_TIMEOUT: Duration = Duration::from_secs(30);

endpoints! {
    publish_event => PublishEvent,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct PublishQuery {
    /// The event replaces all earlier ones, and new subscribers start with it.
    #[serde(default)]
    latest: bool,
}

/// An event that the channel's owner has accepted.
#[derive(Serialize, ToSchema)]
struct PublishedEvent {
    /// The id that subscribers see.
    id: String,
}

/// Publishes an event to the subscribers of a channel. The body is its data, in UTF-8.
#[utoipa::path(
    post, path = "/v1/channels/{*channel}",
    params(PublishQuery),
    request_body(content = Value, content_type = "application/octet-stream"),
    responses((status = 200, body = PublishedEvent), Errors<400, 409, 413, 502, 503>),
)]
async fn publish_event(
    State(api): State<Arc<Api>>,
    PathParams(channel): PathParams<String>,
    request: Request,
) -> JsonResult<PublishedEvent> {
    let channel = parse_channel(&channel)?;
    audit::about(AuditedChange::new("channel publish", &channel, None));
    api.allow(Some(channel.namespace()), Operation::PublishEvent)?;
    let event = read_event(request).await?;

    let id = api.publish_event(channel, event).await?;
    Ok(Json(PublishedEvent { id: id.to_string() }))
}

/// Answers a function's request below [`CHANNELS`]. Its manifest replaces a token, and nothing is audited.
pub(crate) async fn answer_function(
    api: &Api,
    caller: &CallingFunction,
    request: Request,
) -> Result<Response, ApiError> {
    if request.method() != Method::POST {
        return Err(ApiError::bad_request("expected POST channels/NAME; clients subscribe through the gateway"));
    }
    let path = request.uri().path().strip_prefix(CHANNELS).unwrap_or_default();
    let channel = ChannelName::from_function(&caller.name.namespace, &caller.spec.channels, path)?;
    let id = api.deps.channels.publish(&channel, read_event(request).await?).await?;
    Ok(Json(PublishedEvent { id: id.to_string() }).into_response())
}

/// Reads `NAME[.NAMESPACE][/PATH]`.
fn parse_channel(text: &str) -> Result<ChannelName, ApiError> {
    let (root, rest) = text.split_at(text.find('/').unwrap_or(text.len()));
    let (name, namespace) = root.split_once('.').unwrap_or((root, onrush_types::DEFAULT_NAMESPACE));
    Ok(ChannelName::new(parse::namespace(namespace)?, &format!("{name}{rest}"))?)
}

async fn read_event(request: Request) -> Result<Event, ApiError> {
    let (mut head, body) = request.into_parts();
    let QueryParams(PublishQuery { latest }) = QueryParams::from_request_parts(&mut head, &()).await?;
    let data = timeout(DATA_TIMEOUT, request_body(body).collect(MAX_MESSAGE_BYTES)).await;
    let data = data.map_err(|_| ApiError::bad_request(format!("the data was not complete within {DATA_TIMEOUT:?}")))?;
    let data = data.map_err(|error| match error.code {
        Code::TooLarge => Event::too_large().into(),
        code => ApiError::new(code, error.message),
    })?;
    Ok(Event::new(if latest { EventKind::Latest } else { EventKind::Message }, data)?)
}
