//! Purges of cached responses.

use std::sync::Arc;

use axum::{
    Json,
    extract::{Request, State},
};
use onrush_cache::{PurgeOutcome, PurgeSelection};
use onrush_types::Label;
use serde::Deserialize;
use utoipa::IntoParams;

use super::{
    endpoint::endpoints,
    input::{QueryParams, read_body},
    openapi::schemas::Errors,
    output::JsonResult,
};
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
    parse,
};

/// The audit log names this many items of a purge, each with this many characters.
const AUDITED_ITEMS: usize = 5;
const AUDITED_CHARACTERS: usize = 200;

endpoints! {
    purge_cache => PurgeCache,
}

#[derive(Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct PurgeQuery {
    /// By default `default`.
    namespace: String,
}

/// Drops cached responses of a namespace on all nodes, and names the nodes that have not confirmed it.
#[utoipa::path(
    post, path = "/v1/cache/purge",
    params(PurgeQuery),
    request_body = PurgeSelection,
    responses((status = 200, body = PurgeOutcome), Errors<400, 404, 413, 503>),
)]
async fn purge_cache(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<PurgeQuery>,
    request: Request,
) -> JsonResult<PurgeOutcome> {
    let namespace = parse::optional_namespace(&query.namespace)?.unwrap_or_else(Label::default_namespace);
    audit::about(AuditedChange::new("cache purge", &namespace, None));
    api.allow(Some(&namespace), Operation::PurgeCache)?;

    let json = read_body(request, PurgeSelection::MAX_BYTES).await?;
    let selection = PurgeSelection::from_json(&json).map_err(|error| ApiError::bad_request(error.to_string()))?;
    audit::about(AuditedChange::new("cache purge", format!("{namespace}/{}", describe(&selection)), None));
    Ok(Json(api.purge_cache(namespace, selection).await?))
}

/// The first items, without their queries, which may have secrets.
fn describe(PurgeSelection { urls, prefixes, tags, functions }: &PurgeSelection) -> String {
    let kinds = [("url", urls), ("prefix", prefixes), ("tag", tags), ("function", functions)];
    let mut items = kinds.into_iter().flat_map(|(kind, items)| items.iter().map(move |item| (kind, item)));
    let shorten =
        |item: &str| item.chars().take_while(|letter| *letter != '?').take(AUDITED_CHARACTERS).collect::<String>();
    let named: Vec<_> =
        items.by_ref().take(AUDITED_ITEMS).map(|(kind, item)| format!("{kind} {}", shorten(item))).collect();
    match items.count() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}
