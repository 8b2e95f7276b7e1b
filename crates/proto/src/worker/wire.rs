//! Encodes and decodes the heads of calls and replies, errors, and load reports.

use std::{fmt::Write as _, time::Duration};

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header, request, response};
use onrush_invoke::{
    Body, BodyError, CallTarget, Deadline, EarlierVersion, EventCall, Fallback, Invocation, InvokeError, LoadReport,
    Reached, SharingOptions, WorkerTiming,
};
use onrush_types::{Code, FunctionName, InvocationId, NodeId, Origin, Revision, VersionNumber, to_millis};

use super::{
    HEADER_BYTES_LIMIT, HEADER_COUNT_LIMIT,
    sharing::{decode_sharing, encode_sharing},
    to_micros,
};
use crate::{FormatError, internal as pb};

/// Headers that are for one connection only and are never forwarded (RFC 9110, 7.6.1). A static, because a
/// constant is built and dropped with each use.
static HOP_BY_HOP: [HeaderName; 8] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

fn is_hop_by_hop(name: &HeaderName, connection_options: &[HeaderName]) -> bool {
    HOP_BY_HOP.contains(name) || connection_options.contains(name)
}

/// The headers that `Connection` lists, which are hop-by-hop too.
fn connection_options(headers: &HeaderMap) -> Vec<HeaderName> {
    let values = headers.get_all(header::CONNECTION).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).filter_map(|name| name.trim().parse().ok()).collect()
}

/// Encodes the end-to-end headers.
///
/// # Errors
/// Their size in bytes, if it exceeds the limit.
pub(super) fn encode_headers(headers: &HeaderMap) -> Result<Vec<pb::Header>, usize> {
    let connection_options = connection_options(headers);
    let end_to_end = || headers.iter().filter(|(name, _)| !is_hop_by_hop(name, &connection_options));
    let size: usize = end_to_end().map(|(name, value)| name.as_str().len() + value.len()).sum();
    if size > HEADER_BYTES_LIMIT {
        return Err(size);
    }
    // All names and values share one allocation.
    let mut buffer = BytesMut::with_capacity(size);
    let mut copy = |bytes: &[u8]| {
        buffer.extend_from_slice(bytes);
        buffer.split().freeze()
    };
    let mut encoded = Vec::with_capacity(headers.len());
    for (name, value) in end_to_end() {
        encoded.push(pb::Header { name: copy(name.as_str().as_bytes()), value: copy(value.as_bytes()) });
    }
    Ok(encoded)
}

/// Decodes headers. Hop-by-hop headers are dropped even if the sender did not remove them.
pub(super) fn decode_headers(headers: Vec<pb::Header>, what: &'static str) -> Result<HeaderMap, FormatError> {
    // `HeaderMap` panics when it is full, and gateways add headers later.
    if headers.len() > HEADER_COUNT_LIMIT {
        return Err(FormatError::Field { what, field: "headers" });
    }
    let mut map = HeaderMap::with_capacity(headers.len());
    for pb::Header { name, value } in headers {
        let name = HeaderName::from_bytes(&name).map_err(|_| FormatError::Field { what, field: "headers" })?;
        let value = HeaderValue::from_maybe_shared(value).map_err(|_| FormatError::Field { what, field: "headers" })?;
        if !is_hop_by_hop(&name, &[]) {
            map.append(name, value);
        }
    }
    Ok(map)
}

/// Encodes a call without its body.
pub(super) fn encode_call(call: &CallMeta, parts: &request::Parts) -> Result<pb::CallHead, InvokeError> {
    let headers = encode_headers(&parts.headers).map_err(|size| {
        let why = format!("the request's headers have {size} bytes; the limit is {HEADER_BYTES_LIMIT}");
        InvokeError::refused(Code::TooLarge, why)
    })?;
    Ok(pb::CallHead {
        invocation: Bytes::copy_from_slice(call.id.0.as_bytes()),
        function: Some(pb::FunctionName {
            namespace: call.target.function.namespace.as_str().to_owned(),
            name: call.target.function.name.as_str().to_owned(),
        }),
        version: call.target.version.0,
        revision: call.target.revision.0,
        remaining_us: to_micros(call.deadline.remaining()),
        attempt: call.attempt.into(),
        method: parts.method.as_str().to_owned(),
        uri: encode_uri(&parts.uri),
        headers,
        sharing: call.sharing.as_deref().and_then(encode_sharing),
        event: call.event.as_deref().map(|event| pb::EventCall { arn: event.arn.clone() }),
        earlier_version: call.target.fallback.earlier_version,
        other_node: call.target.fallback.other_node,
        lender: call.target.lender.map_or(0, |node| node.0),
    })
}

/// Like `to_string`, which would grow the string with almost each part of the URI.
fn encode_uri(uri: &Uri) -> String {
    let mut text = String::with_capacity(128);
    // Writing to a string cannot fail.
    write!(text, "{uri}").ok();
    text
}

/// A call without its request.
pub(super) struct CallMeta {
    pub(super) id: InvocationId,
    pub(super) target: CallTarget,
    pub(super) deadline: Deadline,
    pub(super) attempt: u8,
    pub(super) sharing: Option<Box<SharingOptions>>,
    pub(super) event: Option<Box<EventCall>>,
}

/// Splits a call into its metadata, the head of its request, and the body.
pub(super) fn split_call(call: Invocation) -> (CallMeta, request::Parts, Body) {
    let Invocation { id, target, deadline, attempt, sharing, event, request } = call;
    let (parts, body) = request.into_parts();
    (CallMeta { id, target, deadline, attempt, sharing, event }, parts, body)
}

/// Decodes a call.
pub(super) fn decode_call(head: Option<pb::CallHead>, body: Body) -> Result<Invocation, FormatError> {
    const WHAT: &str = "CallHead";
    let invalid = |field| FormatError::Field { what: WHAT, field };
    let head = head.ok_or(invalid("head"))?;
    let id = uuid::Uuid::from_slice(&head.invocation).map_err(|_| invalid("invocation"))?;
    let name = head.function.ok_or(invalid("function"))?;
    let namespace = name.namespace.parse().map_err(|_| invalid("function"))?;
    let function = FunctionName::new(namespace, name.name.parse().map_err(|_| invalid("function"))?);
    let mut request = http::Request::new(body);
    *request.method_mut() = Method::from_bytes(head.method.as_bytes()).map_err(|_| invalid("method"))?;
    *request.uri_mut() = Uri::from_maybe_shared(Bytes::from(head.uri)).map_err(|_| invalid("uri"))?;
    *request.headers_mut() = decode_headers(head.headers, WHAT)?;
    let fallback = Fallback { earlier_version: head.earlier_version, other_node: head.other_node };
    Ok(Invocation {
        id: InvocationId(id),
        target: CallTarget {
            function,
            version: VersionNumber(head.version),
            revision: Revision(head.revision),
            fallback,
            lender: (head.lender != 0).then_some(NodeId(head.lender)),
        },
        deadline: Deadline::after(Duration::from_micros(head.remaining_us)),
        attempt: u8::try_from(head.attempt).unwrap_or(u8::MAX),
        sharing: head.sharing.map(decode_sharing).transpose()?.map(Box::new),
        event: head.event.map(|event| Box::new(EventCall { arn: event.arn })),
        request,
    })
}

/// Encodes a reply without its body.
pub(super) fn encode_reply_head(
    parts: &response::Parts,
    node: &str,
    load: LoadReport,
) -> Result<pb::ReplyHead, InvokeError> {
    let headers = encode_headers(&parts.headers).map_err(|size| {
        let why = format!("the function's reply has {size} bytes of headers; the limit is {HEADER_BYTES_LIMIT}");
        InvokeError::function(Code::FunctionFailed, why)
    })?;
    Ok(pb::ReplyHead {
        status: parts.status.as_u16().into(),
        headers,
        node: node.to_owned(),
        load: Some(encode_load(load)),
        body: Bytes::new(),
        complete: false,
        earlier_version: parts.extensions.get::<EarlierVersion>().map_or(0, |earlier| earlier.0.0),
    })
}

/// Decodes the head of a response.
pub(super) fn decode_response(status: u32, headers: Vec<pb::Header>) -> Result<http::Response<()>, FormatError> {
    const WHAT: &str = "ReplyHead";
    let status = u16::try_from(status).ok().and_then(|status| StatusCode::from_u16(status).ok());
    let mut response = http::Response::new(());
    *response.status_mut() = status.ok_or(FormatError::Field { what: WHAT, field: "status" })?;
    *response.headers_mut() = decode_headers(headers, WHAT)?;
    Ok(response)
}

/// Encodes an error for the calling node.
pub(super) fn encode_error(error: &InvokeError, node: &str) -> pb::CallError {
    pb::CallError {
        code: error.code.name().to_owned(),
        from_function: error.origin == Origin::Function,
        maybe_ran: error.reached == Reached::MaybeRan,
        message: error.message().to_owned(),
        retry_after_ms: error.retry_after.map(to_millis),
        load: error.load.as_deref().copied().map(encode_load),
        node: node.to_owned(),
    }
}

/// Decodes an error. An unknown code comes from a node with a newer build.
pub(super) fn decode_error(error: pb::CallError) -> InvokeError {
    let code = Code::from_name(&error.code).unwrap_or(Code::Internal);
    let mut invoke = InvokeError::refused(code, error.message);
    invoke.origin = if error.from_function { Origin::Function } else { Origin::Platform };
    invoke.reached = if error.maybe_ran { Reached::MaybeRan } else { Reached::NotSent };
    invoke.retry_after = error.retry_after_ms.map(Duration::from_millis);
    invoke.load = error.load.map(decode_load).map(Box::new);
    invoke
}

/// Encodes an error in the middle of a body.
pub(super) fn encode_body_error(error: &BodyError) -> pb::CallError {
    encode_error(&InvokeError::interrupted(error.code, error.message.clone()), "")
}

/// Decodes an error in the middle of a body.
pub(super) fn decode_body_error(error: pb::CallError) -> BodyError {
    BodyError::new(Code::from_name(&error.code).unwrap_or(Code::Internal), error.message)
}

/// Encodes a load report.
pub(super) fn encode_load(load: LoadReport) -> pb::LoadReport {
    pb::LoadReport {
        in_flight: load.in_flight,
        queued: load.queued,
        slots: load.slots,
        expected_wait_us: to_micros(load.expected_wait),
        busy: load.busy,
        compute_us: load.compute_us,
        call_queued_us: load.timing.queued_us,
        call_instance_us: load.timing.instance_us,
    }
}

/// Decodes a load report.
pub(super) fn decode_load(load: pb::LoadReport) -> LoadReport {
    LoadReport {
        in_flight: load.in_flight,
        queued: load.queued,
        slots: load.slots,
        expected_wait: Duration::from_micros(load.expected_wait_us),
        busy: load.busy,
        compute_us: load.compute_us,
        timing: WorkerTiming { queued_us: load.call_queued_us, instance_us: load.call_instance_us },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_with_too_many_headers_is_refused() {
        let headers = |count| vec![pb::Header { name: Bytes::from_static(b"a"), value: Bytes::new() }; count];
        assert!(decode_headers(headers(HEADER_COUNT_LIMIT), "CallHead").is_ok());
        assert!(decode_headers(headers(40_000), "CallHead").is_err());
    }
}
