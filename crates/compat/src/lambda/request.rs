//! A request of the Lambda API: reads and authenticates it, and provides its parts to the operations.

use std::{sync::Arc, time::Duration};

use axum::extract::Request;
use bytes::Bytes;
use http::{
    HeaderMap, header,
    request::Parts,
    uri::{Authority, PathAndQuery},
};
use onrush_api::{
    Api, Operation,
    frontend::{parse_document, parse_namespace, set_principal, verify_body},
};
use onrush_catalog::Function;
use onrush_lambda::{
    AccessKey, ClientRegion, ErrorKind, KeyRing, LambdaError, LambdaOperation, QualifiedName, ResourcePath,
    SignedRequest, function_label, presign, verify, verify_head,
};
use onrush_types::{DEFAULT_NAMESPACE, FunctionName, InvocationId, Label, RequestId};
use serde::de::{Deserialize, DeserializeOwned};
use tokio::sync::OwnedSemaphorePermit;

use super::reply::to_lambda_error;

/// Timeout for a small document. A request with code gets more time.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a link in a response works without credentials, as in AWS.
const LINK_LIFETIME: Duration = Duration::from_secs(600);

/// A request of the Lambda API, completely read.
pub(super) struct LambdaRequest {
    pub(super) id: InvocationId,
    pub(super) path: ResourcePath,
    /// The region that the client is configured for.
    pub(super) region: ClientRegion,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    query: Vec<(String, String)>,
    /// The host and port that the client used.
    host: String,
    /// The key that signed the request, if signatures are checked.
    signer: Option<AccessKey>,
    /// Held while a function's code is in memory.
    _permit: Option<OwnedSemaphorePermit>,
}

impl LambdaRequest {
    /// Reads a request, and checks its signature if there are keys.
    pub(super) async fn read(
        api: &Api,
        keys: Option<&KeyRing>,
        id: InvocationId,
        request: Request,
    ) -> Result<Self, LambdaError> {
        let (head, body) = request.into_parts();
        let path = ResourcePath::of(&head.method, head.uri.path_and_query().map_or("/", PathAndQuery::as_str));
        let path = path.ok_or_else(|| {
            let why = format!(
                "Onrush does not support this operation of the Lambda API: {} {}",
                head.method,
                head.uri.path()
            );
            LambdaError::new(ErrorKind::UnknownOperation, why)
        })?;
        let has_code = matches!(path.operation, LambdaOperation::CreateFunction | LambdaOperation::UpdateFunctionCode);
        api.allow(None, Operation::ReadCluster).map_err(to_lambda_error)?;
        // Unauthenticated requests are refused before their body is read, and take no upload permit.
        if let Some(keys) = keys {
            verify_head(keys, &signed_parts(&head, &[]), api.now_ms() / 1_000)?;
        }
        if has_code {
            api.allow(Some(&default_namespace()?), Operation::TransferCode).map_err(to_lambda_error)?;
        }
        let permit = has_code.then(|| api.acquire_upload_permit()).transpose().map_err(to_lambda_error)?;
        let body = read_body(api, path.operation, body).await?;
        let signer = keys.map(|keys| verify(keys, &signed_parts(&head, &body), api.now_ms() / 1_000)).transpose()?;
        verify_body(&head.headers, body.clone().into())
            .map_err(|error| LambdaError::invalid_parameter(error.to_string()))?;
        if let Some(key) = &signer {
            set_principal(format!("aws:{}", key.id));
        }
        let query: Vec<_> =
            form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        let region = client_region(&head.headers, &query);
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let host = head.uri.authority().map(Authority::as_str).or(host).unwrap_or("localhost").to_owned();
        Ok(Self { id, path, region, headers: head.headers, body, query, host, signer, _permit: permit })
    }

    /// The URL of a path of this API. If the client has signed its request, the URL works without credentials.
    pub(super) fn link(&self, api: &Api, path: &str) -> Result<String, LambdaError> {
        let path = match &self.signer {
            Some(key) => presign(key, &self.region, &self.host, path, api.now_ms(), LINK_LIFETIME)?,
            None => path.to_owned(),
        };
        Ok(format!("{}://{}{path}", api.scheme(), self.host))
    }

    /// The first value of a query parameter.
    pub(super) fn query(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// All values of a query parameter.
    pub(super) fn query_all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// A header, if it is text.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// The body, parsed as JSON.
    pub(super) fn document<T: DeserializeOwned>(&self) -> Result<T, LambdaError> {
        parse_json(&self.body)
    }

    /// The function that the request names, with the qualifier from path or query.
    pub(super) fn function_name(&self) -> Result<QualifiedName, LambdaError> {
        QualifiedName::parse(&self.path.name)?.qualified(self.query("Qualifier"))
    }

    /// The same for operations that do not support versions and aliases.
    pub(super) fn unqualified_name(&self) -> Result<QualifiedName, LambdaError> {
        let named = self.function_name()?;
        if named.qualifier.as_deref().is_some_and(|qualifier| qualifier != "$LATEST") {
            return Err(LambdaError::invalid_parameter(
                "This operation is permitted on Lambda functions only. Aliases and versions do not support this \
                 operation. Please specify either a function name or an unqualified function ARN.",
            ));
        }
        Ok(QualifiedName { qualifier: None, ..named })
    }

    /// The request id of the catalog change number `step` of this request. A retry by an SDK has the same id, so that
    /// each change is made once.
    pub(super) fn change_id(&self, step: u8) -> RequestId {
        let own = self.header("amz-sdk-invocation-id").and_then(|id| id.parse::<RequestId>().ok());
        let mut id = own.unwrap_or(RequestId(self.id.0)).0.into_bytes();
        // The last byte is random in all kinds of UUIDs.
        id[15] ^= step;
        let text: String = id.iter().map(|byte| format!("{byte:02x}")).collect();
        text.parse().unwrap_or_else(|_| RequestId::new())
    }

    /// Whether an earlier attempt has made the change number `step`, and has thereby outdated the request's conditions.
    pub(super) async fn is_repeated(&self, api: &Api, step: u8) -> bool {
        api.catalog(false).await.is_ok_and(|catalog| catalog.requests.contains_key(&self.change_id(step)))
    }

    /// The function that the client names, if the client may read it.
    pub(super) async fn readable_function(
        &self,
        api: &Api,
        named: &QualifiedName,
    ) -> Result<Arc<Function>, LambdaError> {
        let name = onrush_name(&named.name)?;
        api.allow(Some(&name.namespace), Operation::ReadFunctions).map_err(to_lambda_error)?;
        self.callable_function(api, named).await
    }

    /// The function that the client names, for a call. If this node does not know it, another node may have just
    /// created it, so a linearizable read follows.
    pub(super) async fn callable_function(
        &self,
        api: &Api,
        named: &QualifiedName,
    ) -> Result<Arc<Function>, LambdaError> {
        let name = onrush_name(&named.name)?;
        if let Ok(function) = api.find(&name, false).await {
            return Ok(function);
        }
        let missing = || LambdaError::function_not_found(&self.region.arn(&named.name, named.qualifier.as_deref()));
        // Without a quorum the local catalog has the last word.
        api.find(&name, true).await.map_err(|_| missing())
    }
}

/// Parses a JSON document. An empty body stands for `{}`.
pub(super) fn parse_json<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, LambdaError> {
    let text: &[u8] = if body.is_empty() { b"{}" } else { body };
    parse_document(text).map_err(|why| {
        LambdaError::new(ErrorKind::InvalidRequestContent, format!("Could not parse request body into json: {why}"))
    })
}

/// SDKs name their region in the credential, in a header or in the query of a presigned URL.
fn client_region(headers: &HeaderMap, query: &[(String, String)]) -> ClientRegion {
    match query.iter().find(|(name, _)| name == "X-Amz-Credential") {
        Some((_, credential)) => ClientRegion::of_credential(credential),
        None => ClientRegion::of(headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok())),
    }
}

async fn read_body(api: &Api, operation: LambdaOperation, body: axum::body::Body) -> Result<Bytes, LambdaError> {
    let config = api.config();
    let code_limit = usize::try_from(super::package::max_zip_bytes(api)).unwrap_or(usize::MAX).saturating_mul(4) / 3
        + config.max_json;
    let (limit, timeout, kind) = match operation {
        // Code is encoded in base64.
        LambdaOperation::CreateFunction | LambdaOperation::UpdateFunctionCode => {
            (code_limit, config.upload_idle.max(READ_TIMEOUT) * 10, ErrorKind::RequestEntityTooLarge)
        }
        LambdaOperation::Invoke | LambdaOperation::InvokeWithResponseStream | LambdaOperation::InvokeAsync => {
            (config.max_call_body, READ_TIMEOUT, ErrorKind::RequestTooLarge)
        }
        _ => (config.max_json, READ_TIMEOUT, ErrorKind::RequestEntityTooLarge),
    };
    let read = tokio::time::timeout(timeout, axum::body::to_bytes(body, limit)).await;
    let read =
        read.map_err(|_| LambdaError::invalid_parameter(format!("the request was not complete within {timeout:?}")))?;
    read.map_err(|error| {
        let is_too_large =
            std::error::Error::source(&error).is_some_and(|source| source.is::<http_body_util::LengthLimitError>());
        if is_too_large {
            let why = format!("Request must be smaller than {limit} bytes for the {operation:?} operation");
            return LambdaError::new(kind, why);
        }
        LambdaError::invalid_parameter(format!("the request broke off: {error}"))
    })
}

fn signed_parts<'r>(head: &'r Parts, body: &'r [u8]) -> SignedRequest<'r> {
    SignedRequest {
        method: head.method.as_str(),
        path: head.uri.path(),
        query: head.uri.query().unwrap_or_default(),
        headers: &head.headers,
        authority: head.uri.authority().map(Authority::as_str),
        body,
    }
}

/// The namespace of all Lambda functions.
pub(super) fn default_namespace() -> Result<Label, LambdaError> {
    parse_namespace(DEFAULT_NAMESPACE).map_err(to_lambda_error)
}

/// The name of a Lambda function in Onrush.
pub(super) fn onrush_name(name: &str) -> Result<FunctionName, LambdaError> {
    Ok(FunctionName::new(default_namespace()?, function_label(name)))
}
