//! `onrush.v1.Invocations`.

use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_invoke::Body;
use onrush_proto::{
    code_status,
    v1::{HttpHeader, InvokeReply, InvokeRequest, invocations_server::Invocations},
};
use onrush_types::{FunctionRef, InvocationId};
use tonic::{Request, Response, Status};

use super::GrpcService;
use crate::{ApiError, operations::CallRequest, parse};

#[async_trait::async_trait]
impl Invocations for GrpcService {
    async fn invoke(&self, request: Request<InvokeRequest>) -> Result<Response<InvokeReply>, Status> {
        let (target, call) = parse_call(request.into_inner(), self.0.config.max_call_body)?;
        let id = InvocationId::new();
        let with_id = |mut status: Status| {
            if let Ok(value) = id.to_string().parse() {
                status.metadata_mut().insert("x-onrush-invocation", value);
            }
            status
        };
        let reply = self
            .0
            .call(id, &target, call, None)
            .await
            .map_err(|error| with_id(code_status(error.code, error.message())))?;
        let (head, body) = reply.response.into_parts();
        let body = body.collect(self.0.config.max_call_body).await;
        let body = body.map_err(|error| with_id(code_status(error.code, error.message)))?;
        Ok(Response::new(InvokeReply {
            status: head.status.as_u16().into(),
            headers: headers_to_wire(&head.headers),
            body,
            invocation: id.to_string(),
            node: reply.node.to_string(),
        }))
    }
}

/// The function and the request of a call.
pub(super) fn parse_call(request: InvokeRequest, largest: usize) -> Result<(FunctionRef, CallRequest), ApiError> {
    let namespace = parse::namespace(&request.namespace)?;
    let target = FunctionRef::parse_in(&request.function, &namespace);
    let target = target.map_err(|error| ApiError::bad_request(format!("function: {error}")))?;
    if request.body.len() > largest {
        let why = format!("body: at most {largest} bytes here; larger ones go through the gateway");
        return Err(ApiError::new(onrush_types::Code::TooLarge, why));
    }
    let method = match request.method.as_str() {
        "" if request.body.is_empty() => http::Method::GET,
        "" => http::Method::POST,
        method => parse::field("method", method)?,
    };
    let headers = headers_from_wire(request.headers)?;
    let body = Body::whole(request.body);
    Ok((target, CallRequest { method, path: request.path, headers, body, event: None }))
}

fn headers_from_wire(wire: Vec<HttpHeader>) -> Result<HeaderMap, ApiError> {
    let mut headers = HeaderMap::with_capacity(wire.len().min(128));
    for header in wire {
        let name: HeaderName = parse::field("headers", &header.name)?;
        let value = HeaderValue::from_bytes(&header.value);
        let value = value.map_err(|error| ApiError::bad_request(format!("headers: {name}: {error}")))?;
        let appended = headers.try_append(name, value);
        appended.map_err(|_| ApiError::bad_request("headers: too many"))?;
    }
    Ok(headers)
}

pub(super) fn headers_to_wire(headers: &HeaderMap) -> Vec<HttpHeader> {
    let pair = |(name, value): (&HeaderName, &HeaderValue)| HttpHeader {
        name: name.as_str().to_owned(),
        value: bytes::Bytes::copy_from_slice(value.as_bytes()),
    };
    headers.iter().map(pair).collect()
}
