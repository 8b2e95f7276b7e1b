//! The cache of a function below `$ONRUSH_STATE_URL`, for every runtime. Without `name`, it is the default cache.
//!
//! | request | content | response |
//! |---|---|---|
//! | `GET cache?url=URL&name=NAME` | the headers to match | the stored response, which has an `Age`; else `504` |
//! | `PUT cache?url=URL&name=NAME` | the response; its status and the request's headers with a prefix | `204` |
//! | `DELETE cache?url=URL&name=NAME` | | `204` if this node had an entry, else `504` |
//! | `POST cache/purge` | a [`PurgeSelection`] | a [`PurgeOutcome`](crate::PurgeOutcome) |

use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use onrush_invoke::CallStart;
use onrush_types::Code;
use serde_json::json;

use super::{FunctionBody, FunctionCache, whole_body};
use crate::purge::{EntryName, PurgeSelection};

const STATUS_HEADER: &str = "x-onrush-status";
const REQUEST_HEADER_PREFIX: &str = "x-onrush-request-";

/// Headers of a `PUT` that HTTP clients add, and that are not part of the response.
const CLIENT_HEADERS: [HeaderName; 6] = [
    header::ACCEPT,
    header::ACCEPT_ENCODING,
    header::ACCEPT_LANGUAGE,
    header::EXPECT,
    header::HOST,
    header::USER_AGENT,
];

const MISS: StatusCode = StatusCode::GATEWAY_TIMEOUT;

impl FunctionCache {
    /// Answers a request below `/v1/cache`, which the function sends during `call`.
    pub async fn answer<E: Send + Unpin + 'static>(
        &self,
        request: Request<FunctionBody<E>>,
        call: Option<CallStart>,
    ) -> Response<FunctionBody<E>> {
        let answered = match (request.uri().path(), request.method()) {
            ("/v1/cache", &Method::GET | &Method::PUT | &Method::DELETE) => self.answer_entry(request, call).await,
            ("/v1/cache/purge", &Method::POST) => Box::pin(self.answer_purge(request.into_body(), call)).await,
            (path, method) => Err(format!(
                "unknown request {method} {path}: expected POST cache/purge, or GET, PUT or DELETE cache?url=URL"
            )),
        };
        answered.unwrap_or_else(|message| {
            json_response(StatusCode::BAD_REQUEST, &json!({ "code": Code::BadRequest.name(), "message": message }))
        })
    }

    async fn answer_entry<E: Send + Unpin + 'static>(
        &self,
        request: Request<FunctionBody<E>>,
        call: Option<CallStart>,
    ) -> Result<Response<FunctionBody<E>>, String> {
        let (head, body) = request.into_parts();
        let name = read_name(head.uri.query().unwrap_or_default())?;
        let status = match head.method {
            Method::GET => match self.get(&name, &head.headers) {
                Some(response) => return Ok(response.map(whole_body)),
                None => MISS,
            },
            Method::PUT => {
                let (request, response) = split_exchange(&head.headers, body)?;
                self.put(&name, &request, response, call).await;
                StatusCode::NO_CONTENT
            }
            _ if Box::pin(self.delete(&name, call)).await => StatusCode::NO_CONTENT,
            _ => MISS,
        };

        let mut response = Response::default();
        *response.status_mut() = status;
        Ok(response)
    }

    async fn answer_purge<E: Send + Unpin + 'static>(
        &self,
        body: FunctionBody<E>,
        call: Option<CallStart>,
    ) -> Result<Response<FunctionBody<E>>, String> {
        let json = read_selection(body).await.ok_or("the purge broke off, or is larger than 128 KiB")?;
        let selection = PurgeSelection::from_json(&json).map_err(|error| error.to_string())?;
        let purged = self.node.purges.purge_for_call(&self.function.namespace, selection, call).await;
        Ok(json_response(StatusCode::OK, &json!(purged.map_err(|error| error.to_string())?)))
    }
}

async fn read_selection<E>(mut body: FunctionBody<E>) -> Option<Vec<u8>> {
    let mut json = Vec::new();
    while let Some(frame) = body.frame().await {
        let data = frame.ok()?.into_data().unwrap_or_default();
        if json.len() + data.len() > PurgeSelection::MAX_BYTES {
            return None;
        }
        json.extend_from_slice(&data);
    }
    Some(json)
}

fn read_name(query: &str) -> Result<EntryName, String> {
    let mut url = None;
    let mut cache = None;
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match &*name {
            "url" => url = Some(value.into_owned()),
            "name" => cache = Some(value.into_owned()),
            _ => return Err(format!("unknown parameter {name:?}: expected url and name")),
        }
    }
    Ok(EntryName { cache, url: url.ok_or("expected cache?url=URL, with the URL percent-encoded")? })
}

/// The headers of the request, and the response, that a `PUT` contains.
fn split_exchange<B>(headers: &HeaderMap, body: B) -> Result<(HeaderMap, Response<B>), String> {
    let mut request = HeaderMap::new();
    let mut response = Response::new(body);
    if let Some(status) = headers.get(STATUS_HEADER) {
        let invalid = |_| format!("invalid {STATUS_HEADER}: expected a status, such as 200");
        *response.status_mut() = StatusCode::from_bytes(status.as_bytes()).map_err(invalid)?;
    }
    if !headers.contains_key(header::CONTENT_LENGTH) {
        return Err("a response needs a content-length to be stored".to_owned());
    }

    for (name, value) in headers.iter().filter(|(name, _)| *name != STATUS_HEADER && !CLIENT_HEADERS.contains(name)) {
        match name.as_str().strip_prefix(REQUEST_HEADER_PREFIX).map(str::parse::<HeaderName>) {
            Some(own) => request.append(own.map_err(|_| format!("invalid header {name}"))?, value.clone()),
            None => response.headers_mut().append(name, value.clone()),
        };
    }
    Ok((request, response))
}

fn json_response<E: 'static>(status: StatusCode, document: &serde_json::Value) -> Response<FunctionBody<E>> {
    let mut response = Response::new(whole_body(document.to_string().into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
