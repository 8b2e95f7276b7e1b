//! Parsing of documents, queries and paths, with errors that name the invalid part.

use std::time::Duration;

use axum::{
    body::Body,
    extract::{FromRequestParts, Path, Query, Request},
};
use http::request::Parts;
use onrush_stats::Resolution;
use onrush_store_api::verify_body;
use onrush_types::{ArtifactRef, Code, ImageRef, Revision, with_function_settings};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Map, Value};
use utoipa::{IntoParams, ToSchema};

use super::openapi::schemas::{request_id, voter_count};
use crate::{
    Api, ApiError,
    operations::{DeployRequest, RouteRequest},
    parse::{self, RouteText},
};

/// How long a client may take to send a document.
pub(super) const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Extracts the query string. Errors are [`ApiError`]s, unlike those of axum's extractor.
pub struct QueryParams<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for QueryParams<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, ApiError> {
        let query = Query::try_from_uri(&parts.uri);
        query
            .map(|Query(query)| Self(query))
            .map_err(|error| ApiError::bad_request(format!("query: {}", error.body_text())))
    }
}

/// Extracts the parameters of the path; see [`QueryParams`].
pub struct PathParams<T>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for PathParams<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let path = Path::from_request_parts(parts, state).await;
        path.map(|Path(path)| Self(path)).map_err(|error| ApiError::bad_request(format!("path: {}", error.body_text())))
    }
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ReadQuery {
    /// Includes all committed changes, which needs a quorum. Otherwise the node answers from its own replica.
    pub(super) fresh: bool,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ChangeQuery {
    #[param(schema_with = request_id)]
    pub(super) request_id: String,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct RemoveNodeQuery {
    #[param(schema_with = request_id)]
    pub(super) request_id: String,
    /// Removes the node even if data or a quorum is lost.
    pub(super) force: bool,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct RemoveQuery {
    #[param(schema_with = request_id)]
    pub(super) request_id: String,
    /// Also removes the routes to the function. Otherwise a function with routes is not removed.
    pub(super) with_routes: bool,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct LogQuery {
    /// Number of recent lines of each node. The default is 100, or all lines with both `since_ms` and `until_ms`.
    pub(super) tail: Option<u32>,
    /// Only lines from this time on, in milliseconds since the epoch.
    pub(super) since_ms: u64,
    /// Only lines before this time.
    pub(super) until_ms: Option<u64>,
    /// Only lines that contain this text.
    pub(super) grep: String,
    /// Only lines of the call with this id.
    pub(super) invocation: Option<String>,
    /// Keeps the response open, and sends new lines.
    #[serde(deserialize_with = "parse_flag")]
    pub(super) follow: bool,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct AuditQuery {
    /// Number of recent lines.
    pub(super) tail: u32,
    /// Only lines from this time on, in milliseconds since the epoch.
    pub(super) since_ms: u64,
    /// Keeps the response open, and sends new lines.
    #[serde(deserialize_with = "parse_flag")]
    pub(super) follow: bool,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct StatsQuery {
    /// Keeps the response open, and sends one document per second.
    #[serde(deserialize_with = "parse_flag")]
    pub(super) follow: bool,
    /// Names of functions, separated by commas. Default: those with the most calls and failures.
    pub(super) functions: String,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct RouteStatsQuery {
    /// `second` for the last five minutes, or `minute` for the last hour. Default: `minute`.
    #[param(value_type = String)]
    pub(super) interval: Resolution,
    /// Only routes in this namespace.
    pub(super) namespace: Option<String>,
    /// Only routes with this name.
    pub(super) name: Option<String>,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct UsageQuery {
    /// The start of the period, in milliseconds since the epoch. Default: 24 hours before its end.
    pub(super) since_ms: Option<u64>,
    /// Its end. Default: now.
    pub(super) until_ms: Option<u64>,
    /// What has a row: `function`, `namespace`, `day` or `hour`. Default: `function`.
    #[param(value_type = String)]
    pub(super) by: UsageRows,
    /// Only functions in this namespace.
    pub(super) namespace: Option<String>,
    /// Only functions with this name.
    pub(super) function: Option<String>,
    /// `json` or `csv`. Default: `json`.
    #[param(value_type = String)]
    pub(super) format: UsageFormat,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum UsageRows {
    #[default]
    Function,
    Namespace,
    Day,
    Hour,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum UsageFormat {
    #[default]
    Json,
    Csv,
}

/// A flag may stand without a value: `?follow`.
pub(super) fn parse_flag<'de, D: Deserializer<'de>>(value: D) -> Result<bool, D::Error> {
    match String::deserialize(value)?.as_str() {
        "" | "true" => Ok(true),
        "false" => Ok(false),
        other => Err(D::Error::custom(format!("invalid flag {other:?}: expected true or false"))),
    }
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct CallQuery {
    /// The path and query that the function sees. Default: `/`.
    pub(super) path: String,
    /// The method that the function sees. Default: `POST`.
    pub(super) method: String,
    /// A version or an alias. Default: `latest`.
    pub(super) qualifier: String,
}

/// The number of voters.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SetVoters)]
pub(super) struct VotersDocument {
    #[schema(schema_with = voter_count)]
    pub(super) wanted: u32,
    #[serde(default)]
    #[schema(schema_with = request_id)]
    pub(super) request_id: String,
}

/// How the cluster version is raised.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = Upgrade)]
pub(super) struct UpgradeDocument {
    /// True suspends automatic upgrades; false raises the version as soon as all nodes support it.
    pub(super) hold: bool,
    #[schema(schema_with = request_id)]
    pub(super) request_id: String,
}

with_function_settings! {
    serde = true, utoipa = true, clap = false;
    /// A function version. Defaults are those of the manifest.
    #[derive(Debug, Deserialize, ToSchema)]
    #[serde(deny_unknown_fields)]
    #[schema(as = Deploy)]
    pub(super) struct DeployDocument {
        /// `wasm`, the default, `js`, `process`, `static`, or a managed runtime such as `python3.12`.
        #[serde(default)]
        runtime: String,
        /// sha256 of the code, which must be uploaded first.
        #[schema(pattern = "^(sha256:)?[0-9a-fA-F]{64}$")]
        digest: String,
        /// Size of the code in bytes. Default: that of the upload.
        #[serde(default)]
        size: u64,
        /// An image whose parts were uploaded first. For an image without a package, `digest` is that of its `config`.
        #[serde(default)]
        image: Option<ImageRef>,
        /// An uploaded zip that a program sees in /opt/dependencies.
        #[serde(default)]
        dependencies: Option<ArtifactRef>,
        /// An uploaded archive of static files. With the runtime `static`, `digest` names it.
        #[serde(default)]
        assets: Option<ArtifactRef>,
        /// Deploys only if this is still the function's `changed_revision`; otherwise 409.
        #[serde(default)]
        pub(super) expected_revision: Option<u64>,
        #[serde(default)]
        #[schema(schema_with = request_id)]
        pub(super) request_id: String,
    }
}

/// The target of an alias.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SetAlias)]
pub(super) struct AliasDocument {
    /// `3`, `3=90,4=10` or `latest`.
    pub(super) to: String,
    /// Makes the change only if this is still the revision of the object; otherwise 409.
    #[serde(default)]
    pub(super) expected_revision: Option<u64>,
    #[serde(default)]
    #[schema(schema_with = request_id)]
    pub(super) request_id: String,
}

impl DeployDocument {
    /// The request that the document stands for.
    pub(super) fn into_request(self, namespace: &str, name: &str) -> Result<DeployRequest, ApiError> {
        let artifact = ArtifactRef { digest: parse::field("digest", &self.digest)?, size: self.size };
        let settings = self.settings();
        let is_engine_named = settings.engine.is_some();
        let mut spec = settings.into_spec(parse::runtime(&self.runtime)?, artifact);
        spec.process.image = self.image.map(Box::new);
        spec.process.dependencies = self.dependencies;
        spec.assets = self.assets.or(spec.assets);
        Ok(DeployRequest {
            name: parse::function_name(namespace, name)?,
            spec,
            expected: self.expected_revision.map(Revision),
            is_engine_named,
            request: parse::request_id(&self.request_id)?,
        })
    }
}

/// A route as JSON, with the fields of the manifest. The function's version is called `qualifier`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SetRoute)]
pub(super) struct RouteDocument {
    /// The host. Default: all hosts.
    #[serde(default)]
    host: Option<String>,
    /// The path pattern, such as `/users/{id}`.
    #[serde(default)]
    path: String,
    /// The methods. Default: all methods.
    #[serde(default)]
    methods: Vec<String>,
    /// The function, in the same namespace.
    function: String,
    /// A version or an alias. Default: `latest`.
    #[serde(default)]
    qualifier: String,
    /// The filters, each an object with `use` and its parameters.
    #[serde(default)]
    #[schema(value_type = Vec<Object>)]
    filters: Vec<Map<String, Value>>,
    /// Makes the change only if this is still the revision of the object; otherwise 409.
    #[serde(default)]
    pub(super) expected_revision: Option<u64>,
    #[serde(default)]
    #[schema(schema_with = request_id)]
    pub(super) request_id: String,
}

impl RouteDocument {
    /// The request that the document stands for.
    pub(super) fn into_request(self, namespace: &str, name: &str) -> Result<RouteRequest, ApiError> {
        let name = parse::route_name(namespace, name)?;
        let text = RouteText {
            host: self.host,
            path: self.path,
            methods: self.methods,
            function: self.function,
            qualifier: self.qualifier,
            filters: self.filters,
        };
        let spec = parse::route_spec(&name, text)?;
        let expected = self.expected_revision.map(Revision);
        Ok(RouteRequest { name, spec, expected, request: parse::request_id(&self.request_id)? })
    }
}

impl Api {
    /// Reads a document with a secret. A parser error could quote the secret, so it is replaced by the expected form.
    pub async fn read_secret_document<T: DeserializeOwned>(
        &self,
        request: Request<Body>,
        form: &str,
    ) -> Result<T, ApiError> {
        self.read_document(request).await.map_err(|error| match error.code {
            Code::BadRequest => ApiError::bad_request(format!("document: expected {form}")),
            _ => error,
        })
    }

    /// Reads a JSON document of limited size.
    pub async fn read_document<T: DeserializeOwned>(&self, request: Request<Body>) -> Result<T, ApiError> {
        let bytes = read_body(request, self.config.max_json).await?;
        parse_document(&bytes).map_err(|why| ApiError::bad_request(format!("document: {why}")))
    }
}

/// For a request whose parameters have defaults: a document that names them must not be ignored.
pub(super) async fn refuse_document(api: &Api, request: Request<Body>) -> Result<(), ApiError> {
    if matches!(read_body(request, api.config.max_json).await?.trim_ascii(), b"" | b"{}") {
        return Ok(());
    }
    Err(ApiError::bad_request("this request takes no document; put its parameters into the URL, as in ?NAME=VALUE"))
}

/// Reads a document of at most `limit` bytes.
pub(super) async fn read_body(request: Request<Body>, limit: usize) -> Result<bytes::Bytes, ApiError> {
    let (head, body) = request.into_parts();
    let reading = axum::body::to_bytes(body, limit);
    let bytes = tokio::time::timeout(DOCUMENT_TIMEOUT, reading).await;
    let bytes = bytes
        .map_err(|_| ApiError::bad_request(format!("the document was not complete within {DOCUMENT_TIMEOUT:?}")))?;
    let bytes = bytes.map_err(|error| {
        let is_too_large =
            std::error::Error::source(&error).is_some_and(|source| source.is::<http_body_util::LengthLimitError>());
        if is_too_large {
            return ApiError::new(Code::TooLarge, format!("the document is larger than {limit} bytes"));
        }
        ApiError::bad_request(format!("the document broke off: {error}"))
    })?;
    verify_body(&head.headers, bytes.clone().into())?;
    Ok(bytes)
}

/// Parses a JSON object. Serde also accepts an array with the values of all fields, which no client means.
pub fn parse_document<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, String> {
    if text.trim_ascii_start().starts_with(b"[") {
        return Err("expected a JSON object, not an array".to_owned());
    }
    serde_json::from_slice(text).map_err(|error| error.to_string())
}
