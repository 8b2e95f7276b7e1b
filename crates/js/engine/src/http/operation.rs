//! I/O that may have to wait for the host.

use rquickjs::{Ctx, IntoJs, TypedArray, Value, convert::List};
use wasip2::{
    http::types::{IncomingResponse, http_error_code},
    io::{poll::Pollable, streams::StreamError},
};

use super::{
    describe_error,
    handles::{self, Handle, Source},
    headers,
};

const MAX_READ_BYTES: u64 = 64 << 10;

/// The numbers are handles.
pub(crate) enum Operation {
    Read(u32),
    Write { id: u32, bytes: Vec<u8>, written: usize },
    Response(u32),
}

/// The value of a finished operation.
pub(crate) enum Output {
    Nothing,
    Chunk(Vec<u8>),
    Head { status: u16, headers: Vec<String>, body: u32 },
}

/// The error is a message for the function's author.
type Outcome = Result<Output, String>;

impl Operation {
    /// `None` if it has to wait.
    pub(crate) fn try_finish(&mut self) -> Option<Outcome> {
        match self {
            Self::Read(id) => try_read(*id),
            Self::Write { id, bytes, written } => handles::with(*id, |handle| {
                let Some(Handle::Sink(sink)) = handle else { return Some(Err(closed())) };
                match sink.write_available(&bytes[*written..]) {
                    Ok(length) => *written += length,
                    Err(error) => return Some(Err(describe_stream_error(&error))),
                }
                (*written == bytes.len()).then_some(Ok(Output::Nothing))
            }),
            Self::Response(id) => try_receive(*id),
        }
    }

    /// The event after which it can continue. It must be dropped before JavaScript runs, which may close the handle.
    pub(crate) fn subscribe(&self) -> Option<Pollable> {
        let (Self::Read(id) | Self::Write { id, .. } | Self::Response(id)) = self;
        handles::with(*id, |handle| {
            Some(match handle? {
                Handle::Source(source) => source.stream.subscribe(),
                Handle::Sink(sink) => sink.stream.subscribe(),
                Handle::Exchange(exchange) => exchange.subscribe(),
            })
        })
    }
}

impl<'js> IntoJs<'js> for Output {
    fn into_js(self, ctx: &Ctx<'js>) -> rquickjs::Result<Value<'js>> {
        match self {
            Self::Nothing => Ok(Value::new_null(ctx.clone())),
            Self::Chunk(bytes) => TypedArray::new_copy(ctx.clone(), bytes).map(TypedArray::into_value),
            Self::Head { status, headers, body } => List((status, headers, body)).into_js(ctx),
        }
    }
}

fn try_read(id: u32) -> Option<Outcome> {
    let read = handles::with(id, |handle| match handle {
        Some(Handle::Source(source)) => Some(source.stream.read(MAX_READ_BYTES)),
        _ => None,
    });
    let outcome = match read {
        None => Err(closed()),
        Some(Ok(bytes)) => return (!bytes.is_empty()).then_some(Ok(Output::Chunk(bytes))),
        Some(Err(StreamError::Closed)) => Ok(Output::Nothing),
        Some(Err(error)) => Err(describe_stream_error(&error)),
    };
    handles::remove(id);
    Some(outcome)
}

fn try_receive(id: u32) -> Option<Outcome> {
    let received = handles::with(id, |handle| match handle {
        Some(Handle::Exchange(exchange)) => exchange.get(),
        _ => Some(Err(())),
    })?;
    handles::remove(id);
    Some(match received {
        Ok(Ok(response)) => open_response(&response),
        Ok(Err(code)) => Err(describe_error(&code)),
        Err(()) => Err(closed()),
    })
}

fn open_response(response: &IncomingResponse) -> Outcome {
    let source = response.consume().ok().and_then(Source::open).ok_or_else(closed)?;
    let headers = headers::to_list(&response.headers());
    Ok(Output::Head { status: response.status(), headers, body: handles::insert(Handle::Source(source)) })
}

fn describe_stream_error(error: &StreamError) -> String {
    match error {
        StreamError::Closed => closed(),
        StreamError::LastOperationFailed(error) => {
            http_error_code(error).map_or_else(|| error.to_debug_string(), |code| describe_error(&code))
        }
    }
}

fn closed() -> String {
    "the stream is closed".to_owned()
}
