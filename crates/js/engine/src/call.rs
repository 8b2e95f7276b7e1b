//! The request and the response of the current call.

use std::cell::Cell;

use rquickjs::{Ctx, FromJs, Object, Result, TypedArray, Value};
use wasip2::http::types::{ErrorCode, OutgoingResponse, ResponseOutparam};

use crate::{
    convert::{Text, define, type_error, with_bytes, with_text},
    http::{
        handles::{self, Handle, Sink, Source},
        headers,
    },
    onrush::interpreter::call as node,
};

/// A larger body is streamed, so that the node holds no copy of it outside of the function's memory limit.
const MAX_WHOLE_BYTES: usize = 64 << 10;

thread_local! {
    static AWAITS_RESPONSE: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn start() {
    AWAITS_RESPONSE.set(true);
}

pub(crate) fn install<'js>(host: &Object<'js>) -> Result<()> {
    define(host, "requestHeaders", || headers::from_lines(&node::request_headers()))?;
    define(host, "openRequestBody", open_request_body)?;
    define(host, "respond", respond)?;
    define(host, "startResponse", |ctx: Ctx<'js>, status: u16, headers: Vec<Text>| {
        Result::Ok(handles::insert(Handle::Sink(send_head(&ctx, status, &headers, None)?)))
    })?;
    define(host, "failCall", fail_call)
}

fn open_request_body(ctx: Ctx<'_>) -> Result<u32> {
    let source = node::take_request_body().and_then(Source::open);
    let source = source.ok_or_else(|| type_error(&ctx, "the request's body is already in use"))?;
    Ok(handles::insert(Handle::Source(source)))
}

/// Sends a response whose body is complete: a string, bytes, or null.
fn respond<'js>(ctx: Ctx<'js>, status: u16, list: Vec<Text>, body: Value<'js>) -> Result<()> {
    if body.is_null() {
        return send_whole(&ctx, status, &list, None);
    }
    let send = |bytes: &[u8]| send_whole(&ctx, status, &list, Some(bytes));
    if body.is_string() {
        return with_text(rquickjs::String::from_js(&ctx, body)?, |text| send(text.as_bytes()))?;
    }
    // SAFETY: JavaScript runs only for the stack of an error, after the last use of the bytes.
    unsafe { with_bytes(&TypedArray::from_js(&ctx, body)?, send) }
}

fn send_whole(ctx: &Ctx<'_>, status: u16, list: &[Text], body: Option<&[u8]>) -> Result<()> {
    let length = body.map(<[u8]>::len);
    let bytes = body.unwrap_or_default();
    if bytes.len() > MAX_WHOLE_BYTES {
        let sink = send_head(ctx, status, list, length)?;
        // A failure means that the caller has gone.
        if sink.write_all(bytes) {
            sink.finish();
        }
        return Ok(());
    }
    check_awaits_response(ctx)?;
    node::respond(status, &headers::to_entries(list, length), bytes).map_err(|()| headers::refuse(ctx))?;
    AWAITS_RESPONSE.set(false);
    Ok(())
}

fn send_head(ctx: &Ctx<'_>, status: u16, list: &[Text], length: Option<usize>) -> Result<Sink> {
    check_awaits_response(ctx)?;
    let response = OutgoingResponse::new(headers::from_list(ctx, list, length)?);
    response.set_status_code(status).map_err(|()| type_error(ctx, "invalid status of the response"))?;
    let sink = response.body().ok().and_then(Sink::open).ok_or_else(|| type_error(ctx, "cannot open the body"))?;

    ResponseOutparam::set(node::open_response(), Ok(response));
    AWAITS_RESPONSE.set(false);
    Ok(sink)
}

fn check_awaits_response(ctx: &Ctx<'_>) -> Result<()> {
    if AWAITS_RESPONSE.get() { Ok(()) } else { Err(type_error(ctx, "the call already has a response")) }
}

fn fail_call(message: Text) {
    if AWAITS_RESPONSE.replace(false) {
        ResponseOutparam::set(node::open_response(), Err(ErrorCode::InternalError(Some(message.0))));
    }
}
