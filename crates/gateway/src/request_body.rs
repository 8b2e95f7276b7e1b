//! Bodies of requests. Small ones are read before the call, so that it can be retried on another node; others are
//! streamed.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError, Deadline, InvokeError, Reached};
use onrush_server::{IncomingBody, IncompleteBody};
use onrush_store_api::verify_body;
use onrush_types::Code;
use tokio::time::{Instant, Sleep};

use crate::{Gateway, signed_url::convert_error};

/// The body of a request, received within its limits.
pub(crate) struct RequestBody {
    pub(crate) body: Body,
    pub(crate) upload: UploadState,
}

impl RequestBody {
    /// Reads a small body, or returns a stream. The lower of the route's and the gateway's size limit applies.
    pub(crate) async fn read(
        incoming: IncomingBody,
        gateway: &Gateway,
        route_limit: Option<u64>,
        deadline: Deadline,
    ) -> Result<Self, InvokeError> {
        let config = &gateway.config;
        let limit = config.body_limit.into_iter().chain(route_limit).min();
        if incoming.is_end_stream() {
            return Ok(Self { body: Body::empty(), upload: UploadState::default() });
        }
        let length = incoming.size_hint().exact();
        if let (Some(length), Some(limit)) = (length, limit)
            && length > limit
        {
            return Err(too_large(limit));
        }
        let timeout = config.body_idle_timeout;
        if let Some(length) = length.filter(|length| *length <= config.whole_body_bytes)
            && let Some(_lease) = gateway.read_budget.try_lease(length)
            && let Ok(length) = usize::try_from(length)
        {
            let body = read_body(incoming, length, timeout, deadline).await?.into();
            return Ok(Self { body, upload: UploadState::default() });
        }
        let flags = Arc::new(UploadFlags { is_too_large: AtomicBool::new(false), is_waiting: AtomicBool::new(false) });
        let stream = UploadStream {
            incoming,
            remaining: limit.unwrap_or(u64::MAX),
            flags: Arc::clone(&flags),
            idle_timer: tokio::time::sleep(timeout),
            idle_timeout: timeout,
            waiting_since: None,
            rate_check: RateCheck { interval: timeout, min_rate: config.body_min_rate, ..RateCheck::default() },
        };
        Ok(Self { body: Body::stream(stream), upload: UploadState { limit, flags: Some(flags) } })
    }

    /// For a body that is stored: it fails unless it has the checksums in its request's headers.
    pub(crate) fn verified(self, headers: &HeaderMap) -> Result<Self, InvokeError> {
        let body = verify_body(headers, self.body).map_err(convert_error)?;
        Ok(Self { body, upload: self.upload })
    }
}

/// Tells after a call what became of its streamed body.
#[derive(Default)]
pub(crate) struct UploadState {
    limit: Option<u64>,
    /// `None` for a body that was read before the call.
    flags: Option<Arc<UploadFlags>>,
}

struct UploadFlags {
    is_too_large: AtomicBool,
    /// The function has read all that arrived so far, and waits for more.
    is_waiting: AtomicBool,
}

impl UploadState {
    /// The error for a body over the size limit. The client gets it whatever the function replied to its incomplete
    /// body.
    pub(crate) fn check_size(&self) -> Result<(), InvokeError> {
        match (&self.flags, self.limit) {
            (Some(flags), Some(limit)) if flags.is_too_large.load(Relaxed) => Err(too_large(limit)),
            _ => Ok(()),
        }
    }

    /// The error of a call whose timeout passed while the function waited for the client, not the other way round.
    pub(crate) fn explain_timeout(&self, error: InvokeError, timeout: Duration) -> InvokeError {
        let was_waiting = self.flags.as_ref().is_some_and(|flags| flags.is_waiting.load(Relaxed));
        if error.code != Code::DeadlineExceeded || !was_waiting {
            return error;
        }
        let message = format!("the request's body did not arrive within the call's timeout of {timeout:?}");
        InvokeError::deadline(error.reached, message)
    }
}

fn too_large(limit: u64) -> InvokeError {
    InvokeError::refused(Code::TooLarge, format!("the request's body is larger than the limit of {limit} bytes"))
}

fn idle_message(timeout: Duration) -> String {
    format!("no byte of the request's body arrived for {timeout:?}")
}

fn receive_error_message(error: &IncompleteBody) -> String {
    format!("the request's body is incomplete: {error}")
}

async fn read_body(
    mut incoming: IncomingBody,
    length: usize,
    idle_timeout: Duration,
    deadline: Deadline,
) -> Result<Bytes, InvokeError> {
    let mut first = Bytes::new();
    let mut joined = BytesMut::new();
    loop {
        let timeout = deadline.instant().min(Instant::now() + idle_timeout);
        let next_frame = std::future::poll_fn(|cx| Pin::new(&mut incoming).poll_frame(cx));
        let frame = match tokio::time::timeout_at(timeout, next_frame).await {
            Ok(None) => break,
            Ok(Some(Ok(frame))) => frame,
            Ok(Some(Err(error))) => return Err(InvokeError::refused(Code::BadRequest, receive_error_message(&error))),
            Err(_) if deadline.has_passed() => {
                let message = "the timeout passed before the request's body was complete";
                return Err(InvokeError::deadline(Reached::NotSent, message));
            }
            Err(_) => return Err(InvokeError::refused(Code::BadRequest, idle_message(idle_timeout))),
        };
        // Trailers of small bodies are dropped: they are not worth a stream.
        let Ok(data) = frame.into_data() else { continue };
        if first.is_empty() {
            first = data;
        } else {
            if joined.is_empty() {
                // Reserved at once, because a growing buffer is copied several times.
                joined.reserve(length);
                joined.extend_from_slice(&first);
            }
            joined.extend_from_slice(&data);
        }
    }
    Ok(if joined.is_empty() { first } else { joined.freeze() })
}

pin_project_lite::pin_project! {
    /// A streamed body that enforces its limits.
    struct UploadStream {
        incoming: IncomingBody,
        // Bytes left until the size limit.
        remaining: u64,
        flags: Arc<UploadFlags>,
        #[pin]
        idle_timer: Sleep,
        idle_timeout: Duration,
        // Set while the function waits for the client.
        waiting_since: Option<Instant>,
        rate_check: RateCheck,
    }
}

/// Checks whether a client sends fast enough. Only time in which the gateway waited for the client counts.
#[derive(Default)]
struct RateCheck {
    /// The rate is checked each time that the waiting times reach this sum.
    interval: Duration,
    /// Bytes per second.
    min_rate: u32,
    waited: Duration,
    bytes: u64,
}

impl RateCheck {
    /// Records bytes that arrived after a waiting time; returns whether the client is too slow.
    fn is_too_slow(&mut self, waited: Duration, bytes: usize) -> bool {
        self.waited += waited;
        self.bytes += bytes as u64;
        if self.waited < self.interval {
            return false;
        }
        let waited = std::mem::take(&mut self.waited);
        let bytes = std::mem::take(&mut self.bytes);
        u128::from(bytes) * 1_000 < u128::from(self.min_rate) * waited.as_millis()
    }
}

impl HttpBody for UploadStream {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let mut this = self.project();
        let frame = Pin::new(&mut *this.incoming).poll_frame(cx);
        this.flags.is_waiting.store(frame.is_pending(), Relaxed);
        let Poll::Ready(frame) = frame else {
            // The timeout runs only while the function waits for the client, not the other way round.
            if this.waiting_since.is_none() {
                let now = Instant::now();
                *this.waiting_since = Some(now);
                this.idle_timer.as_mut().reset(now + *this.idle_timeout);
            }
            ready!(this.idle_timer.poll(cx));
            return Poll::Ready(Some(Err(BodyError::new(Code::BadRequest, idle_message(*this.idle_timeout)))));
        };
        let waited = this.waiting_since.take().map(|since| since.elapsed());
        let Some(frame) = frame else { return Poll::Ready(None) };
        let frame = frame.map_err(|error| BodyError::new(Code::BadRequest, receive_error_message(&error)))?;
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        if this.rate_check.is_too_slow(waited.unwrap_or_default(), bytes) {
            let min_rate = this.rate_check.min_rate;
            let message = format!("the request's body arrives slower than {min_rate} bytes per second");
            return Poll::Ready(Some(Err(BodyError::new(Code::BadRequest, message))));
        }
        let Some(remaining) = this.remaining.checked_sub(bytes as u64) else {
            this.flags.is_too_large.store(true, Relaxed);
            let message = "the request's body is larger than its limit";
            return Poll::Ready(Some(Err(BodyError::new(Code::TooLarge, message))));
        };
        *this.remaining = remaining;
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_rate_is_checked_over_the_time_that_the_gateway_waited_for_it() {
        let mut check = RateCheck { interval: Duration::from_secs(30), min_rate: 240, ..RateCheck::default() };
        assert!(!check.is_too_slow(Duration::ZERO, 10 << 20), "there was no waiting time");
        assert!(!check.is_too_slow(Duration::from_secs(30), 0), "many bytes arrived in the interval");
        for _ in 0..29 {
            assert!(!check.is_too_slow(Duration::from_secs(1), 240));
        }
        assert!(!check.is_too_slow(Duration::from_secs(1), 240), "exactly the minimum rate");
        assert!(!check.is_too_slow(Duration::from_secs(29), 1));
        assert!(check.is_too_slow(Duration::from_secs(1), 1), "bytes of earlier intervals do not count");
        let mut without_minimum = RateCheck { min_rate: 0, ..check };
        assert!(!without_minimum.is_too_slow(Duration::from_secs(99), 0));
    }
}
