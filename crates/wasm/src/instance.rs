//! A live instance of a guest, and how each world's entry point is called.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use http_body_util::BodyExt;
use onrush_invoke::{Body, BodyError, Deadline, ParentCall};
use onrush_types::{Code, InvocationId};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};
use wasmtime::{Engine, Store, component::Resource};
use wasmtime_wasi_http::{
    Error as HttpError, WasiBody, WasiHttpView,
    p2::bindings::{
        Proxy, ProxyPre,
        http::types::{ErrorCode, ResponseOutparam, Scheme},
    },
    p3::{
        Request as P3Request,
        bindings::{Service, ServicePre},
    },
};

use crate::{
    cgi::{CgiCall, LinkedProgram, ProgramEntry},
    guest_failure::CapacityError,
    host::{Host, StoreTemplate},
    interpreter::{LinkedSnapshot, SnapshotEntry, SnapshotUse},
};

/// More headers than any client accepts. A `HeaderMap` panics when it is full, and gateways add some of their own.
pub(crate) const MAX_HEADERS: usize = 1_000;

/// A version's code with all imports resolved, ready to be instantiated.
pub(crate) enum LinkedGuest {
    P2(ProxyPre<Host>),
    P3(ServicePre<Host>),
    Program(LinkedProgram),
    Snapshot(LinkedSnapshot),
}

/// A live guest and its memory.
pub(crate) struct GuestInstance {
    pub(crate) store: Store<Host>,
    entry: GuestEntry,
    pub(crate) served_calls: u32,
    pub(crate) idle_since: Instant,
    /// After `store`, so that it is dropped after it.
    _snapshot: Option<SnapshotUse>,
}

enum GuestEntry {
    P2(Proxy),
    P3(Service),
    Program(ProgramEntry),
    Snapshot(SnapshotEntry),
}

/// A reply's head and body, or the guest's own error as text.
pub(crate) type GuestReply = Result<http::Response<WasiBody>, String>;

/// Passes the reply from the guest to its driver.
#[derive(Clone, Default)]
pub(crate) struct ReplySlot(Arc<Mutex<Option<GuestReply>>>);

impl ReplySlot {
    pub(crate) fn take(&self) -> Option<GuestReply> {
        self.0.lock().take()
    }

    /// Replaces a reply with too many headers by an error.
    pub(crate) fn set(&self, reply: GuestReply) {
        let reply = reply.and_then(|response| match response.headers().len() {
            ..=MAX_HEADERS => Ok(response),
            _ => Err(format!("its reply has more than {MAX_HEADERS} headers")),
        });
        *self.0.lock() = Some(reply);
    }

    /// The receiver wakes when the body was read to its end, or is dropped.
    pub(crate) fn set_observed(&self, response: http::Response<WasiBody>) -> oneshot::Receiver<()> {
        let (read_guard, body_read) = oneshot::channel();
        self.set(Ok(response.map(|inner| ObservedBody { inner, read_guard: Some(read_guard) }.boxed_unsync())));
        body_read
    }

    /// The resource with which a guest of WASI 0.2 fills this slot.
    pub(crate) fn into_outparam(self, host: &mut Host) -> wasmtime::Result<Resource<ResponseOutparam>> {
        host.http().new_response_outparam_from_callback(move |response| {
            self.set(response.map_err(|code| match code {
                ErrorCode::InternalError(Some(message)) => message,
                other => format!("{other:?}"),
            }));
        })
    }
}

impl LinkedGuest {
    /// The engine whose pool holds the instances.
    pub(crate) fn engine(&self) -> &Engine {
        match self {
            Self::P2(pre) => pre.engine(),
            Self::P3(pre) => pre.engine(),
            Self::Program(pre) => pre.engine(),
            Self::Snapshot(linked) => linked.pre.engine(),
        }
    }

    /// Creates an instance. A CGI program starts with its call, so it needs `cgi_call`.
    ///
    /// # Errors
    /// With a [`CapacityError`] as context if the node was out of capacity.
    pub(crate) async fn instantiate(
        &self,
        template: &StoreTemplate,
        cgi_call: Option<&CgiCall>,
    ) -> wasmtime::Result<GuestInstance> {
        let mut store = template.new_store(self.engine(), cgi_call);
        let entry = match self {
            Self::P2(pre) => pre.instantiate_async(&mut store).await.map(GuestEntry::P2),
            Self::P3(pre) => pre.instantiate_async(&mut store).await.map(GuestEntry::P3),
            // Boxed, because it would enlarge the future of all HTTP handlers.
            Self::Program(pre) => Box::pin(pre.instantiate(&mut store)).await.map(GuestEntry::Program),
            Self::Snapshot(linked) => linked.instantiate(template, &mut store).await.map(GuestEntry::Snapshot),
        };
        // The reached limit is known only as long as there is a store.
        let entry = entry.map_err(|error| CapacityError::add_context(error, store.data().limits().last_reached()))?;
        let snapshot = template.snapshot.clone().map(SnapshotUse);
        Ok(GuestInstance { store, entry, served_calls: 0, idle_since: Instant::now(), _snapshot: snapshot })
    }
}

impl GuestInstance {
    /// Serves one call. Returns when the guest has finished, which may be long after its reply.
    pub(crate) async fn serve_http(
        &mut self,
        id: InvocationId,
        deadline: Deadline,
        request: http::Request<Body>,
        reply: ReplySlot,
    ) -> wasmtime::Result<()> {
        self.begin_call(id, ParentCall::new(request.headers(), deadline));
        match &self.entry {
            GuestEntry::Snapshot(entry) => entry.serve(&mut self.store, request, reply).await?,
            GuestEntry::P2(proxy) => call_p2(&mut self.store, proxy, request, reply).await?,
            // Boxed, because it would enlarge the future of all calls, which is copied several times before it starts.
            GuestEntry::P3(service) => Box::pin(call_p3(&mut self.store, service, request, reply)).await?,
            GuestEntry::Program(_) => {
                return Err(wasmtime::Error::msg("bug: a CGI program was called as HTTP handler"));
            }
        }
        self.store.data().end_call();
        Ok(())
    }

    /// Runs a CGI program to its end.
    pub(crate) async fn run_program(&mut self, id: InvocationId, call: &CgiCall) -> wasmtime::Result<()> {
        self.begin_call(id, call.parent.clone());
        let GuestEntry::Program(program) = &self.entry else {
            return Err(wasmtime::Error::msg("bug: an HTTP handler was run as CGI program"));
        };
        let outcome = program.run(&mut self.store).await;
        call.end(&outcome);
        self.store.data().end_call();
        outcome
    }

    /// Makes the instance of a script like a new one, after a call that has not failed. Returns whether it is.
    pub(crate) fn reset(&mut self, template: &StoreTemplate) -> bool {
        let GuestEntry::Snapshot(entry) = &self.entry else { return false };
        let limits = self.store.data().limits();
        let has_its_size = limits.grown_memory() == 0 && limits.last_reached().is_none();
        let is_reset = has_its_size
            && self.store.data_mut().table().is_empty()
            && entry.restore_memory(&mut self.store, template.config.keep_resident);
        if is_reset {
            template.renew_host(self.store.data_mut());
            template.memory_budget.resets.fetch_add(1, Relaxed);
            self.served_calls = 0;
        }
        is_reset
    }

    fn begin_call(&mut self, id: InvocationId, call: ParentCall) {
        self.served_calls = self.served_calls.saturating_add(1);
        self.store.set_epoch_deadline(1);
        self.store.data_mut().begin_call(id, call);
    }
}

async fn call_p2(
    store: &mut Store<Host>,
    proxy: &Proxy,
    request: http::Request<Body>,
    reply: ReplySlot,
) -> wasmtime::Result<()> {
    let scheme = match request.uri().scheme_str() {
        Some("https") => Scheme::Https,
        _ => Scheme::Http,
    };
    let request = request.map(|body| body.map_err(request_body_error));
    let request = store.data_mut().http().new_incoming_request(scheme, request)?;
    let out = reply.into_outparam(store.data_mut())?;
    proxy.wasi_http_incoming_handler().call_handle(store, request, out).await
}

async fn call_p3(
    store: &mut Store<Host>,
    service: &Service,
    request: http::Request<Body>,
    reply: ReplySlot,
) -> wasmtime::Result<()> {
    let request = request.map(|body| body.map_err(request_body_error));
    let (request, sent) = P3Request::from_http(store.data_mut().http().hooks, request);
    store
        .run_concurrent(async move |accessor| {
            let response = match service.handle(accessor, request).await? {
                Ok(response) => response,
                Err(code) => {
                    reply.set(Err(format!("{code:?}")));
                    return Ok(());
                }
            };
            let response = accessor.with(|store| response.into_http(store, sent))?;
            let body_read = reply.set_observed(response);
            // The guest writes the body only while this store's event loop runs. So it runs until the body is read or
            // dropped, and then until the tasks that the guest has left are done.
            body_read.await.unwrap_or_default();
            poll_fn(|cx| accessor.poll_no_interesting_tasks(cx)).await;
            wasmtime::Result::Ok(())
        })
        .await?
}

/// Drops `read_guard` when the body was read to its end, or is dropped.
struct ObservedBody {
    inner: WasiBody,
    read_guard: Option<oneshot::Sender<()>>,
}

impl HttpBody for ObservedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        if !matches!(frame, Some(Ok(_))) {
            self.read_guard = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}

/// The error that the guest sees when the body of its request is incomplete.
pub(crate) fn request_body_error(error: BodyError) -> HttpError {
    match error.code {
        Code::TooLarge => HttpError::HttpRequestBodySize(None),
        _ => HttpError::InternalError(Some(error.message)),
    }
}
