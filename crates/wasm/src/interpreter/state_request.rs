//! A snapshot's requests to the cluster's state, whose two bodies are in memory.

use std::{collections::VecDeque, future::ready, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use http::Request;
use http_body_util::BodyExt as _;
use onrush_runtime::{StepEnd, StepName};
use onrush_store_api::{KeyRead, error_response};
use tokio::task::{JoinError, JoinSet};
use wasmtime::{
    StoreContextMut,
    component::{ComponentType, LinkerInstance, Lower, Resource},
    ensure,
};
use wasmtime_wasi::p2::{Pollable, subscribe};
use wasmtime_wasi_http::{Error as HttpError, WasiBody, WasiHttpView as _};

use super::{
    call::current_call,
    message::{HeaderList, encode_headers, parse_headers, whole_body},
};
use crate::{guest_state::STATE_URL, host::Host};

/// Limits the requests of a call whose responses it has not taken. The engine has this number too.
const MAX_RUNNING: usize = 256;

type Context<'a> = StoreContextMut<'a, Host>;

/// The id, the method, the path, the headers, the body, and whether the response's headers are needed.
type StartArguments = (u32, String, String, HeaderList, Vec<u8>, bool);

/// The error is a message for the function's author.
type Outcome = Result<StateResponse, String>;

#[derive(ComponentType, Lower)]
#[component(record)]
struct StateResponse {
    status: u16,
    headers: Vec<u8>,
    body: Bytes,
}

/// The requests of one call, with their ids. Dropping it cancels them.
#[derive(Default)]
pub(super) struct StateRequests {
    /// Each that has to wait has its own task, so that a guest that computes does not hold what other requests wait
    /// for.
    running: JoinSet<(u32, Outcome)>,
    finished: VecDeque<Result<(u32, Outcome), JoinError>>,
}

#[async_trait]
impl Pollable for StateRequests {
    async fn ready(&mut self) {
        if self.finished.is_empty() {
            let next = self.running.join_next().await;
            self.finished.extend(next);
        }
    }
}

pub(super) fn add_to_linker(linker: &mut LinkerInstance<'_, Host>, max_header_bytes: usize) -> wasmtime::Result<()> {
    linker.func_wrap("start-state-request", move |mut store: Context<'_>, arguments: StartArguments| {
        start(store.data_mut(), arguments, max_header_bytes)
    })?;
    linker.func_wrap_async("take-state-response", |mut store: Context<'_>, (may_wait,): (bool,)| {
        Box::new(async move {
            let requests = open_requests(store.data_mut())?;
            let StateRequests { running, finished } = store.data_mut().table().get_mut(&requests)?;
            let next = match finished.pop_front() {
                None if may_wait => running.join_next().await,
                None => running.try_join_next(),
                finished => finished,
            };
            Ok((next.transpose()?,))
        })
    })?;
    linker.func_wrap("subscribe-state-responses", |mut store: Context<'_>, ()| {
        let requests = open_requests(store.data_mut())?;
        Ok((subscribe(store.data_mut().table(), requests)?,))
    })
}

/// The requests of the current call. They are in the table, because a pollable can refer only to what is there.
fn open_requests(host: &mut Host) -> wasmtime::Result<Resource<StateRequests>> {
    if let Some(requests) = &current_call(host)?.state_requests {
        return Ok(Resource::new_borrow(requests.rep()));
    }
    let requests = host.table().push(StateRequests::default())?;
    Ok(Resource::new_borrow(current_call(host)?.state_requests.insert(requests).rep()))
}

fn start(host: &mut Host, arguments: StartArguments, max_header_bytes: usize) -> wasmtime::Result<()> {
    let (id, method, path, list, _, needs_headers) = &arguments;
    let (id, is_plain_read) = (*id, method == "GET" && list.is_empty());
    let read = if is_plain_read { read_key(host, path, *needs_headers) } else { None };
    let (outcome, receive) = match read {
        Some(mut read) => ((&mut read).now_or_never(), read),
        None => (None, send_request(host, arguments, max_header_bytes)?),
    };

    let requests = open_requests(host)?;
    let StateRequests { running, finished } = host.table().get_mut(&requests)?;
    ensure!(
        running.len() + finished.len() < MAX_RUNNING,
        "bug: more than {MAX_RUNNING} requests to the cluster's state"
    );
    match outcome {
        Some(outcome) => finished.push_back(Ok((id, outcome))),
        None => drop(running.spawn(receive.map(move |outcome| (id, outcome)))),
    }
    Ok(())
}

/// The most frequent request does without HTTP. `None` for any other one.
fn read_key(host: &Host, path: &str, needs_headers: bool) -> Option<BoxFuture<'static, Outcome>> {
    let access = host.guest_state().access()?;
    let (read, keys) = (KeyRead::parse(access, path)?, Arc::clone(&access.state.keys));
    let step = host.start_step(StepName::of_key_read(read.store_name()));
    Some(Box::pin(async move {
        let found = read.run(&*keys).await;
        step.finish(found.as_ref().map_or_else(|error| StepEnd::Error(error.code()), |_| StepEnd::Status(200)));
        Ok(match found {
            Ok(entry) => {
                let headers = needs_headers.then(|| format!("etag\n\"{}\"\n", entry.revision));
                StateResponse { status: 200, headers: headers.unwrap_or_default().into_bytes(), body: entry.value }
            }
            Err(error) => {
                let (head, body) = error_response(&error).into_parts();
                let headers = if needs_headers { encode_headers(&head.headers) } else { Vec::new() };
                StateResponse { status: head.status.as_u16(), headers, body: body.as_whole().unwrap_or_default() }
            }
        })
    }))
}

fn send_request(
    host: &mut Host,
    arguments: StartArguments,
    max_header_bytes: usize,
) -> wasmtime::Result<BoxFuture<'static, Outcome>> {
    let (_, method, path, list, body, needs_headers) = arguments;
    let request = match parse_headers(host, list, max_header_bytes)? {
        Some(headers) => new_request(&method, &path, headers, body).map_err(|error| error.to_string()),
        None => Err("a header has a character that HTTP does not allow".to_owned()),
    };
    let sent = request.map(|request| host.http().hooks.send_request(request, None, Box::new(ready(Ok(())))));
    Ok(Box::pin(async move {
        let (response, _) = Box::into_pin(sent?).await.map_err(describe_error)?;
        let (head, body) = response.into_parts();
        let headers = if needs_headers { encode_headers(&head.headers) } else { Vec::new() };
        let body = body.collect().await.map_err(describe_error)?.to_bytes();
        Ok(StateResponse { status: head.status.as_u16(), headers, body })
    }))
}

fn new_request(method: &str, path: &str, headers: http::HeaderMap, body: Vec<u8>) -> http::Result<Request<WasiBody>> {
    let mut request = Request::builder().method(method).uri([STATE_URL, "/", path].concat()).body(whole_body(body))?;
    *request.headers_mut() = headers;
    Ok(request)
}

fn describe_error(error: HttpError) -> String {
    match error {
        HttpError::InternalError(Some(reason)) => reason,
        other => other.to_string(),
    }
}
