//! Databases: their state, statements of operators, and migrations.

use std::{collections::BTreeMap, sync::Arc};

use axum::{
    Json,
    extract::{Request, State},
    response::{IntoResponse as _, Response},
};
use http::header::CONTENT_TYPE;
use onrush_sql::{MAX_MIGRATION_BYTES, Migrations};
use onrush_types::DatabaseName;
use serde::Deserialize;
use utoipa::ToSchema;

use super::{
    apps::keep_warnings,
    endpoint::endpoints,
    input::{PathParams, QueryParams, parse_document, read_body},
    openapi::schemas::Errors,
    output::JsonResult,
    workflows::ListQuery,
};
use crate::{
    Api, ApiError, parse,
    views::{DatabaseView, MigratedView},
};

endpoints! {
    list_databases => ReadDatabases,
    describe_database => ReadDatabases,
    query_database => QueryDatabase,
    migrate_database => QueryDatabase,
}

/// Migrations, and the database as a manifest declares it.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = MigrateDatabase)]
struct MigrateDocument {
    /// The content of the folder by path, also of the files that were applied before.
    #[serde(default)]
    migrations: BTreeMap<String, String>,
    /// The name of the secret with the URL. Default: as the last release has defined it.
    secret: Option<String>,
    /// Names the new files without applying them.
    #[serde(default)]
    dry_run: bool,
    /// Runs nothing, and lets the namespace migrate a database that already has tables.
    adopt: Option<AdoptDocument>,
}

/// What a database already has.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = AdoptDatabase)]
struct AdoptDocument {
    /// The last file that is recorded as applied. Default: none.
    through: Option<String>,
}

/// Lists databases with their connections, waiting requests and errors.
#[utoipa::path(
    get, path = "/v1/databases",
    params(ListQuery),
    responses((status = 200, body = Vec<DatabaseView>), Errors<400>),
)]
async fn list_databases(
    State(api): State<Arc<Api>>,
    QueryParams(query): QueryParams<ListQuery>,
) -> JsonResult<Vec<DatabaseView>> {
    Ok(Json(api.databases(parse::optional_namespace(&query.namespace)?.as_ref()).await?))
}

/// Describes a database, and asks its server which migrations are applied.
#[utoipa::path(
    get, path = "/v1/namespaces/{namespace}/databases/{name}",
    responses((status = 200, body = DatabaseView), Errors<400, 404>),
)]
async fn describe_database(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
) -> JsonResult<DatabaseView> {
    Ok(Json(api.describe_database(&database_name(&namespace, &name)?).await?))
}

/// Runs a statement or a transaction. The body is as for functions: `{"query": ..., "params": [...]}`.
///
/// The message of an error contains PostgreSQL's code. If the client disconnects, the statement is cancelled.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/databases/{name}/query",
    request_body = Value,
    responses((status = 200, body = Value), Errors<400, 404, 409, 413, 500, 502, 503, 504>),
)]
async fn query_database(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> Result<Response, ApiError> {
    let name = database_name(&namespace, &name)?;
    api.allow_database_change("db query", &name)?;
    let headers = request.headers().clone();
    let body = read_body(request, api.config.max_json).await?;
    let request =
        onrush_sql::parse_request(&headers, &body).map_err(|error| ApiError::new(error.code, error.message))?;
    Ok(([(CONTENT_TYPE, "application/json")], api.query_database(&name, request).await?).into_response())
}

/// Applies the new migrations of a database, without a release.
///
/// After a failure, the message names the files that were applied. If the client disconnects, no further file starts.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/databases/{name}/migrate",
    request_body = MigrateDocument,
    responses((status = 200, body = MigratedView), Errors<400, 404, 409, 413, 500, 502, 503, 504>),
)]
async fn migrate_database(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> JsonResult<MigratedView> {
    let name = database_name(&namespace, &name)?;
    api.allow_database_change("db migrate", &name)?;
    // JSON escapes line breaks and quotes.
    let body = read_body(request, 2 * MAX_MIGRATION_BYTES).await?;
    let document: MigrateDocument =
        parse_document(&body).map_err(|why| ApiError::bad_request(format!("document: {why}")))?;
    let spec = document.secret.map(|secret| parse::database_spec(&secret, None)).transpose()?;
    let files = Migrations::new(document.migrations)?;
    if let Some(AdoptDocument { through }) = document.adopt {
        let applied = api.adopt_database(name, spec, &files, through.as_deref(), document.dry_run).await?;
        return Ok(Json(MigratedView { applied, warnings: Vec::new() }));
    }

    let migrate = |progress| api.migrate_database(name, spec, files, document.dry_run, progress);
    let (applied, warnings) = keep_warnings(migrate).await?;
    Ok(Json(MigratedView { applied, warnings }))
}

fn database_name(namespace: &str, name: &str) -> Result<DatabaseName, ApiError> {
    Ok(DatabaseName::new(parse::namespace(namespace)?, parse::field("name", name)?))
}
