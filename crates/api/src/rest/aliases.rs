//! Releases and aliases.

use std::sync::Arc;

use axum::{
    Json,
    extract::{Request, State},
};
use onrush_types::{Annotations, ReleaseNumber, Revision};

use super::{
    endpoint::endpoints,
    input::{AliasDocument, ChangeQuery, PathParams, QueryParams, ReadQuery},
    openapi::schemas::Errors,
    output::{Change, JsonResult},
};
use crate::{
    Api, convert,
    operations::{AliasName, AliasRequest, PublishRequest},
    parse,
    views::{AliasSetView, AliasView, PublishedView},
};

endpoints! {
    publish_release => ChangeFunction,
    remove_release => ChangeFunction,
    list_aliases => ReadFunctions,
    set_alias => ChangeFunction,
    roll_back_alias => ChangeFunction,
    remove_alias => ChangeFunction,
}

/// Publishes the newest version, so that it is retained. Repeating this changes nothing.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/functions/{name}/releases",
    params(ChangeQuery),
    responses((status = 200, body = PublishedView), Errors<400, 404, 409, 502, 503>),
)]
async fn publish_release(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<PublishedView> {
    let request = PublishRequest {
        name: parse::function_name(&namespace, &name)?,
        annotations: Annotations::new(),
        expected: None,
        request: parse::request_id(&query.request_id)?,
    };
    Ok(Json(convert::published_to_wire(api.publish(request).await?).into()))
}

/// Withdraws a release. Its version is dropped after later deploys.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/functions/{name}/releases/{release}",
    params(ChangeQuery),
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn remove_release(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name, release)): PathParams<(String, String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<Change> {
    let name = parse::function_name(&namespace, &name)?;
    let release: ReleaseNumber = parse::field("release", &release)?;
    let revision = api.unpublish(name, release, parse::request_id(&query.request_id)?).await?;
    Ok(Json(revision.into()))
}

/// Lists the aliases of a function, by name.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/functions/{name}/aliases",
    params(ReadQuery),
    responses((status = 200, body = Vec<AliasView>), Errors<400, 404, 503>),
)]
async fn list_aliases(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ReadQuery>,
) -> JsonResult<Vec<AliasView>> {
    let function = api.describe(&parse::function_name(&namespace, &name)?, query.fresh).await?;
    let aliases = function.aliases.iter().map(|(label, alias)| {
        let name = AliasName { function: function.name.clone(), alias: label.clone() };
        convert::alias_to_wire(&name, alias).into()
    });
    Ok(Json(aliases.collect()))
}

/// Sets the target of an alias: one version, or several by weight.
#[utoipa::path(
    put, path = "/v1/namespaces/{namespace}/functions/{name}/aliases/{alias}",
    request_body = AliasDocument,
    responses((status = 200, body = AliasSetView), Errors<400, 404, 409, 413, 502, 503>),
)]
async fn set_alias(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name, alias)): PathParams<(String, String, String)>,
    request: Request,
) -> JsonResult<AliasSetView> {
    let document: AliasDocument = api.read_document(request).await?;
    let name = convert::alias_name(&namespace, &name, &alias)?;
    let request = AliasRequest {
        name: name.clone(),
        target: parse::field("to", &document.to)?,
        annotations: None,
        expected: document.expected_revision.map(Revision),
        request: parse::request_id(&document.request_id)?,
    };
    Ok(Json(convert::set_alias_reply(&name, &api.set_alias(request).await?).into()))
}

/// Resets an alias to the last version that had all of its calls.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/functions/{name}/aliases/{alias}/rollback",
    params(ChangeQuery),
    responses((status = 200, body = AliasSetView), Errors<400, 404, 409, 502, 503>),
)]
async fn roll_back_alias(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name, alias)): PathParams<(String, String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<AliasSetView> {
    let name = convert::alias_name(&namespace, &name, &alias)?;
    let set = api.rollback(name.clone(), parse::request_id(&query.request_id)?).await?;
    Ok(Json(convert::set_alias_reply(&name, &set).into()))
}

/// Removes an alias.
#[utoipa::path(
    delete, path = "/v1/namespaces/{namespace}/functions/{name}/aliases/{alias}",
    params(ChangeQuery),
    responses((status = 200, body = Change), Errors<400, 404, 409, 502, 503>),
)]
async fn remove_alias(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name, alias)): PathParams<(String, String, String)>,
    QueryParams(query): QueryParams<ChangeQuery>,
) -> JsonResult<Change> {
    let name = convert::alias_name(&namespace, &name, &alias)?;
    let revision = api.remove_alias(name, parse::request_id(&query.request_id)?).await?;
    Ok(Json(revision.into()))
}
