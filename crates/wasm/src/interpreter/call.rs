//! Calls a snapshot, and gives it the request and the response of its call. The interface is defined in
//! `crates/js/engine/wit/interpreter.wit`.
#![allow(unsafe_code, reason = "an entry point knows the memory of its store")]

use http::{HeaderMap, StatusCode, header::HOST, uri::Scheme};
use http_body_util::BodyExt as _;
use onrush_invoke::Body;
use tokio::sync::oneshot;
use wasmtime::{
    Store, StoreContextMut,
    component::{ComponentExportIndex, Func, InstancePre, Linker, Resource},
    error::Context as _,
};
use wasmtime_wasi_http::{WasiBody, p2::body::HostIncomingBody};

use super::{
    message::{HeaderList, encode_headers, parse_headers, whole_body},
    reset::{ResetPolicy, ResettableMemory},
    state_request::{self, StateRequests},
};
use crate::{
    guest_state::to_wasi_body,
    host::{Host, StoreTemplate},
    instance::{ReplySlot, request_body_error},
};

const INTERFACE: &str = "onrush:interpreter/call";

/// The function that serves a call, in the interpreter's code and in a function's component.
pub(super) const ENTRY_POINT: &str = "serve";

/// The function of a component that returns an empty list at the start of its memory.
pub(super) const LOCATOR: &str = "locate-memory";

type Context<'a> = StoreContextMut<'a, Host>;

/// A function's component with all imports resolved.
pub(crate) struct LinkedSnapshot {
    pub(crate) pre: InstancePre<Host>,
    entry_point: ComponentExportIndex,
    reset: ResetPolicy,
}

/// The entry point of an instance.
pub(crate) struct SnapshotEntry {
    function: Func,
    memory: Option<ResettableMemory>,
}

/// What a snapshot can ask for while it serves a call.
pub(crate) struct SnapshotCall {
    headers: HeaderMap,
    body: Option<Body>,
    reply: ReplySlot,
    /// Only if the reply has a held body.
    body_read: Option<oneshot::Receiver<()>>,
    /// `None` until the first one.
    pub(super) state_requests: Option<Resource<StateRequests>>,
}

impl LinkedSnapshot {
    pub(super) fn new(pre: InstancePre<Host>) -> wasmtime::Result<Self> {
        let entry_point = pre.component().get_export_index(None, ENTRY_POINT).context("no entry point")?;
        Ok(Self { pre, entry_point, reset: ResetPolicy::default() })
    }

    pub(crate) async fn instantiate(
        &self,
        template: &StoreTemplate,
        store: &mut Store<Host>,
    ) -> wasmtime::Result<SnapshotEntry> {
        let instance = self.pre.instantiate_async(&mut *store).await?;
        let locator = |store: &mut Store<Host>| instance.get_func(store, LOCATOR).context("no locator");
        let memory = self.reset.track(template, store, locator).await?;
        Ok(SnapshotEntry { function: instance.get_func(store, self.entry_point).context("no entry point")?, memory })
    }
}

impl SnapshotEntry {
    /// Returns whether the memory is as that of a new instance.
    pub(crate) fn restore_memory(&self, store: &mut Store<Host>, max_bytes: u64) -> bool {
        let Some(memory) = &self.memory else { return false };
        // This panics for the store of another instance.
        let _type = self.function.ty(&*store);
        // SAFETY: the store has the entry point, and therefore its memory.
        unsafe { memory.restore(store, max_bytes) }
    }

    pub(crate) async fn serve(
        &self,
        store: &mut Store<Host>,
        request: http::Request<Body>,
        reply: ReplySlot,
    ) -> wasmtime::Result<()> {
        let url = absolute_url(&request)?;
        let (head, body) = request.into_parts();
        let call =
            SnapshotCall { headers: head.headers, body: Some(body), reply, body_read: None, state_requests: None };
        store.data_mut().snapshot_call = Some(call);

        let entry_point = self.function.typed::<(&str, &str), ()>(&*store)?;
        let outcome = entry_point.call_async(&mut *store, (head.method.as_str(), &url)).await;
        let call = store.data_mut().snapshot_call.take();
        *store.data_mut().held_bodies() = None;
        outcome?;
        let Some(SnapshotCall { state_requests, body_read, .. }) = call else { return Ok(()) };
        if let Some(requests) = state_requests {
            store.data_mut().table().delete(requests)?;
        }
        if let Some(body_read) = body_read {
            // The call keeps its deadline and its permit, as if it wrote the body.
            body_read.await.unwrap_or_default();
        }
        Ok(())
    }
}

fn absolute_url(request: &http::Request<Body>) -> wasmtime::Result<String> {
    let uri = request.uri();
    let scheme = if uri.scheme() == Some(&Scheme::HTTPS) { "https://" } else { "http://" };
    let authority = match uri.authority() {
        Some(authority) => authority.as_str(),
        None => request.headers().get(HOST).context("the request has no host")?.to_str()?,
    };
    Ok([scheme, authority, uri.path_and_query().map_or("", |path| path.as_str())].concat())
}

/// `max_header_bytes` limits each list of headers, as it does in WASI.
pub(super) fn add_to_linker(linker: &mut Linker<Host>, max_header_bytes: usize) -> wasmtime::Result<()> {
    let mut call = linker.instance(INTERFACE)?;
    state_request::add_to_linker(&mut call, max_header_bytes)?;
    call.func_wrap("request-headers", |mut store: Context<'_>, ()| {
        Ok((encode_headers(&current_call(store.data_mut())?.headers),))
    })?;
    call.func_wrap("take-request-body", |mut store: Context<'_>, ()| Ok((take_body(store.data_mut())?,)))?;
    call.func_wrap("open-response", |mut store: Context<'_>, ()| {
        let reply = current_call(store.data_mut())?.reply.clone();
        Ok((reply.into_outparam(store.data_mut())?,))
    })?;
    call.func_wrap("respond", move |mut store: Context<'_>, (status, list, body): (u16, HeaderList, Vec<u8>)| {
        let host = store.data_mut();
        let headers = parse_headers(host, list, max_header_bytes)?;
        let (Ok(status), Some(headers)) = (StatusCode::from_u16(status), headers) else { return Ok((Err(()),)) };

        let mut response = http::Response::new(whole_body(body));
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        send_reply(host, response)?;
        Ok((Ok(()),))
    })
}

fn send_reply(host: &mut Host, mut response: http::Response<WasiBody>) -> wasmtime::Result<()> {
    let held = host.held_bodies().as_ref().map_or(Ok(None), |held| held.take_for_reply(response.headers_mut()));
    let call = current_call(host)?;
    match held {
        Ok(None) => call.reply.set(Ok(response)),
        Ok(Some(body)) => call.body_read = Some(call.reply.set_observed(response.map(|_| to_wasi_body(body)))),
        Err(error) => call.reply.set(Err(error.to_string())),
    }
    Ok(())
}

pub(super) fn current_call(host: &mut Host) -> wasmtime::Result<&mut SnapshotCall> {
    host.snapshot_call.as_mut().context("no call is running")
}

fn take_body(host: &mut Host) -> wasmtime::Result<Option<Resource<HostIncomingBody>>> {
    let Some(body) = current_call(host)?.body.take() else { return Ok(None) };
    let body = HostIncomingBody::new(body.map_err(request_body_error).boxed_unsync());
    Ok(Some(host.table().push(body)?))
}
