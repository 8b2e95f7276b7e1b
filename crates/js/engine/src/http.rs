//! HTTP for the library: outgoing requests, and the bodies of both directions.
pub(crate) mod handles; // open bodies and requests, by number
pub(crate) mod headers;
mod operation; // reads, writes and responses that may have to wait
pub(crate) mod state_requests; // small requests to the cluster's state

use rquickjs::{Ctx, Function, Object, Result};
use wasip2::http::{
    outgoing_handler,
    types::{ErrorCode, Method, OutgoingRequest, Scheme},
};

use self::handles::{Handle, Sink};
pub(crate) use self::operation::Operation;
use crate::{
    ambient::{Taint, reach_host},
    convert::{Bytes, Text, define, type_error},
    event_loop::submit,
};

pub(crate) fn install<'js>(host: &Object<'js>) -> Result<()> {
    define(host, "startRequest", start_request)?;
    define(host, "requestState", state_requests::start)?;
    define(host, "awaitResponse", |id: u32, callback: Function<'js>| submit(Operation::Response(id), callback))?;
    define(host, "read", |id: u32, callback: Function<'js>| submit(Operation::Read(id), callback))?;
    define(host, "write", |id: u32, bytes: Bytes, callback: Function<'js>| {
        submit(Operation::Write { id, bytes: bytes.0, written: 0 }, callback);
    })?;
    define(host, "finishBody", |id: u32| match handles::remove(id) {
        Some(Handle::Sink(sink)) => sink.finish(),
        _ => false,
    })?;
    define(host, "close", |id: u32| drop(handles::remove(id)))
}

/// Returns the handles of the exchange and of the request's body. Before the snapshot nothing is sent, and operations
/// on these handles never finish.
fn start_request(ctx: Ctx<'_>, method: Text, url: Text, headers: Vec<Text>) -> Result<Vec<u32>> {
    if !reach_host(Taint::Request) {
        return Ok(vec![0, 0]);
    }
    let invalid = |()| type_error(&ctx, "invalid method or URL: expected an http or https URL");
    let url = url::Url::parse(&url.0).map_err(|_| invalid(()))?;
    let scheme = match url.scheme() {
        "http" => Scheme::Http,
        "https" => Scheme::Https,
        _ => return Err(invalid(())),
    };

    let request = OutgoingRequest::new(headers::from_list(&ctx, &headers, None)?);
    request.set_method(&Method::Other(method.0)).map_err(invalid)?;
    request.set_scheme(Some(&scheme)).map_err(invalid)?;
    request.set_authority(Some(&url[url::Position::BeforeHost..url::Position::AfterPort])).map_err(invalid)?;
    request.set_path_with_query(Some(&url[url::Position::BeforePath..url::Position::AfterQuery])).map_err(invalid)?;

    let sink = request.body().ok().and_then(Sink::open).ok_or_else(|| type_error(&ctx, "cannot open the body"))?;
    let exchange = outgoing_handler::handle(request, None).map_err(|code| type_error(&ctx, &describe_error(&code)))?;
    Ok(vec![handles::insert(Handle::Exchange(exchange)), handles::insert(Handle::Sink(sink))])
}

fn describe_error(code: &ErrorCode) -> String {
    match code {
        ErrorCode::InternalError(Some(message)) => message.clone(),
        ErrorCode::HttpRequestDenied | ErrorCode::DestinationIpProhibited => {
            "the request is denied by the function's `egress` or by a limit; its log has the reason".to_owned()
        }
        other => format!("{other:?}").trim_start_matches("ErrorCode::").to_owned(),
    }
}
