//! Parsing of documents, queries and paths, with errors that name the invalid part.

use std::time::Duration;

use axum::{
    body::Body,
    extract::{FromRequestParts, Path, Query, Request},
};
use http::request::Parts;
use onrush_store_api::verify_body;
use onrush_types::{ArtifactRef, Code, Revision, function_document};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Map, Value};

use crate::{
    Api, ApiError,
    convert::{self, RouteText},
    operations::{DeployRequest, RouteRequest},
};

/// How long a client may take to send a document.
const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(30);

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

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ReadQuery {
    pub(super) fresh: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ChangeQuery {
    pub(super) request_id: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RemoveNodeQuery {
    pub(super) request_id: String,
    pub(super) force: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RemoveQuery {
    pub(super) request_id: String,
    pub(super) with_routes: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct LogQuery {
    pub(super) tail: Option<u32>,
    #[serde(deserialize_with = "parse_flag")]
    pub(super) follow: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct AuditQuery {
    pub(super) tail: u32,
    pub(super) since_ms: u64,
    #[serde(deserialize_with = "parse_flag")]
    pub(super) follow: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct StatsQuery {
    #[serde(deserialize_with = "parse_flag")]
    pub(super) follow: bool,
    /// Names of functions, separated by commas.
    pub(super) functions: String,
}

/// A flag may stand without a value: `?follow`.
fn parse_flag<'de, D: Deserializer<'de>>(value: D) -> Result<bool, D::Error> {
    match String::deserialize(value)?.as_str() {
        "" | "true" => Ok(true),
        "false" => Ok(false),
        other => Err(D::Error::custom(format!("invalid flag {other:?}: expected true or false"))),
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct CallQuery {
    pub(super) path: String,
    pub(super) method: String,
    pub(super) qualifier: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct VotersDocument {
    pub(super) wanted: u32,
    #[serde(default)]
    pub(super) request_id: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct UpgradeDocument {
    pub(super) hold: bool,
    pub(super) request_id: String,
}

function_document! {
    /// A function version as JSON. Defaults are those of the manifest.
    #[derive(Debug)]
    pub(super) struct DeployDocument {
        #[serde(default)]
        runtime: String,
        digest: String,
        #[serde(default)]
        size: u64,
        #[serde(default)]
        expected_revision: Option<u64>,
        #[serde(default)]
        request_id: String,
    }
}

/// The target of an alias.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AliasDocument {
    /// `3`, `3=90,4=10` or `latest`.
    pub(super) to: String,
    #[serde(default)]
    pub(super) expected_revision: Option<u64>,
    #[serde(default)]
    pub(super) request_id: String,
}

impl DeployDocument {
    /// The request that the document stands for.
    pub(super) fn into_request(self, namespace: &str, name: &str) -> Result<DeployRequest, ApiError> {
        let artifact = ArtifactRef { digest: convert::field("digest", &self.digest)?, size: self.size };
        let spec = self.to_spec(convert::runtime(&self.runtime)?, artifact);
        Ok(DeployRequest {
            name: convert::function_name(namespace, name)?,
            spec,
            expected: self.expected_revision.map(Revision),
            request: convert::request_id(&self.request_id)?,
        })
    }
}

/// A route as JSON, with the fields of the manifest. The function's version is called `qualifier`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RouteDocument {
    #[serde(default)]
    host: Option<String>,
    #[serde(default)]
    path: String,
    #[serde(default)]
    methods: Vec<String>,
    function: String,
    #[serde(default)]
    qualifier: String,
    #[serde(default)]
    filters: Vec<Map<String, Value>>,
    #[serde(default)]
    expected_revision: Option<u64>,
    #[serde(default)]
    request_id: String,
}

impl RouteDocument {
    /// The request that the document stands for.
    pub(super) fn into_request(self, namespace: &str, name: &str) -> Result<RouteRequest, ApiError> {
        let name = convert::route_name(namespace, name)?;
        let text = RouteText {
            host: self.host,
            path: self.path,
            methods: self.methods,
            function: self.function,
            qualifier: self.qualifier,
            filters: self.filters,
        };
        let spec = convert::route_spec(&name, text)?;
        let expected = self.expected_revision.map(Revision);
        Ok(RouteRequest { name, spec, expected, request: convert::request_id(&self.request_id)? })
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
        let limit = self.config.max_json;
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
        parse_document(&bytes).map_err(|why| ApiError::bad_request(format!("document: {why}")))
    }
}

/// Parses a JSON object. Serde also accepts an array with the values of all fields, which no client means.
pub fn parse_document<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, String> {
    if text.trim_ascii_start().starts_with(b"[") {
        return Err("expected a JSON object, not an array".to_owned());
    }
    serde_json::from_slice(text).map_err(|error| error.to_string())
}
