//! Calls of functions that list `channels`. Such a function may hand its client to the gateway, which then holds the
//! connection as server-sent events or as a WebSocket. The call ends there, with its permits and its line in the log.

mod message_calls; // the messages of a WebSocket become calls

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{
    HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, UPGRADE},
    request, response,
};
use hyper::{body::Body as _, upgrade::OnUpgrade};
use hyper_util::rt::TokioIo;
use onrush_catalog::FunctionVersion;
use onrush_channels::{
    Channels, EventStream, MAX_MESSAGE_BYTES, MessageHandler, SubscribeRequest, Subscriber,
    grip::{self, HoldInstruction},
    websocket::{Handshake, SocketEvent, WebSocket},
};
use onrush_invoke::{Body, Deadline, Invoke, InvokeError};
use onrush_server::HeldResponse;
use onrush_types::{Code, Label};
use percent_encoding::percent_decode_str;
use tokio::time::Instant;

use self::message_calls::MessageCalls;
use super::{CallReply, CallReplyBody, CallTime, FunctionCall, process_call, stream_limit};
use crate::{
    call_log::CallLogEntry,
    client_connection::ClientConnection,
    gateway::Gateway,
    metrics::InFlightRequest,
    reply_body::{BufferedBody, ReplyBody, track_response},
};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Polyfills of `EventSource`, and the clients of Mercure and Nchan, each have their own spelling.
const RESUME_PARAMETERS: [&str; 3] = ["last-event-id", "last_event_id", "lastEventId"];

/// Tells nginx and similar proxies to pass on each event immediately.
const ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Retry delay for the clients of a full gateway.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// What a gateway needs to hold clients.
pub(crate) struct HoldContext {
    channels: Arc<Channels>,
    invoke: Arc<dyn Invoke>,
}

impl Gateway {
    /// Also holds the subscribers of channels. `invoke` runs and counts the calls for their messages.
    #[must_use]
    pub fn with_channels(self, channels: Arc<Channels>, invoke: Arc<dyn Invoke>) -> Self {
        Self { holds: Some(HoldContext { channels, invoke }), ..self }
    }
}

/// A client that the gateway holds.
pub(super) enum HeldClient {
    EventStream(EventStream),
    WebSocket { socket: Box<WebSocket>, connection: OnUpgrade, initial: Vec<SocketEvent> },
}

/// A request for a WebSocket.
struct SocketRequest {
    handshake: Handshake,
    connection: OnUpgrade,
    calls: Option<MessageCalls>,
}

/// Calls the function, and holds the client if the response says so.
pub(super) async fn call_and_hold(
    gateway: &Gateway,
    client: &ClientConnection,
    mut call: Box<FunctionCall<'_>>,
    time: CallTime,
    log: &mut CallLogEntry,
) -> Result<CallReply, InvokeError> {
    let (Some(context), Some(version)) = (&gateway.holds, call.target.with_channels.clone()) else {
        return process_call(gateway, client, call, time, log).await;
    };
    let called_at = Instant::now();
    let function = call.target.target.function.clone();
    let is_head = call.parts.method == Method::HEAD;
    let last_event_id = last_event_id(&call.parts);
    grip::remove_headers(&mut call.parts.headers);
    if is_socket_request(&call)
        && let Some(refusal) = Handshake::refuse_version(&call.parts.headers)
    {
        let (head, body) = refusal.into_parts();
        let body = CallReplyBody::Http(BufferedBody::Complete(body), stream_limit(gateway, false, time.deadline));
        return Ok(CallReply { head, body, permit: None });
    }
    let socket = SocketRequest::take_from(gateway, context, client, &mut call, time, log)?;

    let mut reply = process_call(gateway, client, call, time, log).await?;
    let hold = read_instruction(&mut reply.head, &function.namespace, &version)?;
    let Some(hold) = hold.filter(|_| !is_head) else { return Ok(reply) };
    let CallReply { mut head, body, .. } = reply;
    let initial = read_initial(&head, body, time.deadline).await?;

    let request = SubscribeRequest {
        function: &function,
        client: log.client_address(),
        channels: hold.channels,
        last_event_id: last_event_id.as_deref(),
        called_at,
    };
    let subscriber = context.channels.subscribe(request);
    let subscriber =
        subscriber.map_err(|error| InvokeError::interrupted(error.code, error.why).retry_after(RETRY_AFTER))?;
    head.headers.remove(CONTENT_LENGTH);
    head.extensions.insert(HeldResponse);
    let held = match socket {
        Some(mut socket) => {
            socket.calls = socket.calls.filter(|_| hold.wants_messages).map(|calls| calls.with_meta(hold.meta));
            socket.accept(&mut head, subscriber, initial)?
        }
        None => start_event_stream(&mut head, subscriber, &initial),
    };
    Ok(CallReply { head, body: CallReplyBody::Held(Box::new(held)), permit: None })
}

fn is_socket_request(call: &FunctionCall<'_>) -> bool {
    call.wants_websocket() && call.parts.method == Method::GET && call.body.is_end_stream()
}

/// Browsers send the header when they reconnect by themselves. The parameter is for WebSockets and new pages.
fn last_event_id(parts: &request::Parts) -> Option<String> {
    if let Some(id) = parts.headers.get(LAST_EVENT_ID) {
        return Some(String::from_utf8_lossy(id.as_bytes()).into_owned());
    }
    let mut parameters = parts.uri.query()?.split('&').filter_map(|parameter| parameter.split_once('='));
    let (_, id) =
        parameters.find(|(name, _)| RESUME_PARAMETERS.iter().any(|known| name.eq_ignore_ascii_case(known)))?;
    Some(percent_decode_str(id).decode_utf8_lossy().into_owned())
}

fn invalid_hold(reason: impl std::fmt::Display) -> InvokeError {
    InvokeError::function(Code::FunctionFailed, format!("the gateway cannot hold the client: {reason}"))
}

/// Takes the instruction out of the response's headers.
fn read_instruction(
    head: &mut response::Parts,
    namespace: &Label,
    version: &FunctionVersion,
) -> Result<Option<HoldInstruction>, InvokeError> {
    let hold = HoldInstruction::parse(&head.headers, namespace, &version.spec.channels).map_err(invalid_hold)?;
    grip::remove_headers(&mut head.headers);
    // A middleware may have replaced the status, for example with 401.
    Ok(hold.filter(|_| head.status.is_success()))
}

/// The body of the function's response, which the client gets first.
async fn read_initial(head: &response::Parts, body: CallReplyBody, deadline: Deadline) -> Result<Bytes, InvokeError> {
    let too_large = || invalid_hold(format_args!("the response's body is larger than {} KiB", MAX_MESSAGE_BYTES >> 10));
    let initial = match body {
        CallReplyBody::Http(BufferedBody::Complete(bytes), _) => bytes,
        CallReplyBody::Http(BufferedBody::Partial { frames, rest }, _) => {
            let rest = deadline.bound(Body::collect(rest, MAX_MESSAGE_BYTES)).await;
            let rest = rest.map_err(|_| invalid_hold("the response's body did not end within the timeout"))?;
            let rest = rest.map_err(|error| invalid_hold(error.message))?;
            let pieces = frames.into_iter().filter_map(|frame| frame.into_data().ok()).chain([rest]);
            pieces.collect::<Vec<_>>().concat().into()
        }
        _ => return Err(invalid_hold("the response has no ordinary body")),
    };
    if head.headers.contains_key(CONTENT_ENCODING) {
        return Err(invalid_hold("the response is compressed; give it the content-type text/event-stream"));
    }
    if initial.len() > MAX_MESSAGE_BYTES { Err(too_large()) } else { Ok(initial) }
}

fn start_event_stream(head: &mut response::Parts, subscriber: Subscriber, initial: &[u8]) -> HeldClient {
    head.status = StatusCode::OK;
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    head.headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-transform"));
    head.headers.insert(ACCEL_BUFFERING, HeaderValue::from_static("no"));
    HeldClient::EventStream(EventStream::new(subscriber, initial))
}

impl SocketRequest {
    /// Turns a request for a WebSocket into an ordinary one, except for programs that may accept it themselves.
    fn take_from(
        gateway: &Gateway,
        context: &HoldContext,
        client: &ClientConnection,
        call: &mut FunctionCall<'_>,
        time: CallTime,
        log: &CallLogEntry,
    ) -> Result<Option<Self>, InvokeError> {
        let Some(connection) = call.parts.extensions.get::<OnUpgrade>().filter(|_| is_socket_request(call)).cloned()
        else {
            return Ok(None);
        };
        let handshake = Handshake::parse(&call.parts.headers);
        let handshake = handshake.map_err(|reason| InvokeError::refused(Code::BadRequest, reason))?;

        let calls = MessageCalls::new(gateway, Arc::clone(&context.invoke), client, call, time, log)?;
        if !call.target.accepts_upgrades {
            call.parts.headers.remove(UPGRADE);
            call.upgrade = None;
        }
        call.parts.headers.insert(grip::TRANSPORT, HeaderValue::from_static("websocket"));
        Ok(Some(Self { handshake, connection, calls }))
    }

    fn accept(
        self,
        head: &mut response::Parts,
        subscriber: Subscriber,
        body: Bytes,
    ) -> Result<HeldClient, InvokeError> {
        let content_type = head.headers.remove(CONTENT_TYPE);
        let content_type = content_type.as_ref().map_or(&[][..], HeaderValue::as_bytes);
        let initial = SocketEvent::from_response(content_type, body).map_err(invalid_hold)?;
        head.status = StatusCode::SWITCHING_PROTOCOLS;
        let has_envelopes = self.handshake.accept(&mut head.headers);
        let handler = self.calls.map(|calls| Box::new(calls) as Box<dyn MessageHandler>);
        let socket = Box::new(WebSocket::new(subscriber, has_envelopes, handler));
        Ok(HeldClient::WebSocket { socket, connection: self.connection, initial })
    }
}

impl HeldClient {
    pub(super) fn into_response(
        self,
        gateway: &Gateway,
        head: response::Parts,
        in_flight: InFlightRequest,
        log: Box<CallLogEntry>,
    ) -> Response<ReplyBody> {
        let response = Response::from_parts(head, ReplyBody::complete(Bytes::new()));
        // Replacing the body ends the call.
        let mut response = track_response(response, in_flight, Some(log));
        *response.body_mut() = match self {
            Self::EventStream(events) => ReplyBody::held(events),
            Self::WebSocket { socket, connection, initial } => {
                gateway.tasks.spawn(async move {
                    if let Ok(upgraded) = connection.await {
                        socket.serve(TokioIo::new(upgraded), initial).await;
                    }
                });
                ReplyBody::complete(Bytes::new())
            }
        };
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_resumes_with_each_spelling_of_the_parameter() {
        let find =
            |name| last_event_id(&http::Request::get(format!("/?a&{name}=1%2C2")).body(()).unwrap().into_parts().0);
        for name in ["last-event-id", "Last-Event-ID", "lastEventId", "lastEventID", "last_event_id"] {
            assert_eq!(find(name).as_deref(), Some("1,2"), "{name}");
        }
        assert_eq!(find("event-id"), None);
    }
}
