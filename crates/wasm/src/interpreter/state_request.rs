//! A snapshot's request to the cluster's state, whose two bodies are in memory.

use std::{
    future::ready,
    task::{self, Waker},
};

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::BodyExt as _;
use wasmtime::{
    StoreContextMut,
    component::{LinkerInstance, Resource, ResourceType},
};
use wasmtime_wasi::{
    p2::{Pollable, subscribe},
    runtime::{AbortOnDropJoinHandle, spawn},
};
use wasmtime_wasi_http::{Error as HttpError, WasiHttpView as _};

use super::message::{HeaderList, encode_headers, parse_headers, whole_body};
use crate::{guest_state::STATE_URL, host::Host};

type Context<'a> = StoreContextMut<'a, Host>;

/// The status, the encoded headers and the body, or a message for the function's author.
type Outcome = Result<(u16, Vec<u8>, Bytes), String>;

/// It runs in its own task, so that a guest that computes does not hold what other requests wait for.
enum StateRequest {
    Running(AbortOnDropJoinHandle<Outcome>),
    Finished(Outcome),
}

#[async_trait]
impl Pollable for StateRequest {
    async fn ready(&mut self) {
        if let Self::Running(task) = self {
            *self = Self::Finished(task.await);
        }
    }
}

pub(super) fn add_to_linker(linker: &mut LinkerInstance<'_, Host>, max_header_bytes: usize) -> wasmtime::Result<()> {
    linker.resource("state-request", ResourceType::host::<StateRequest>(), |mut store, index| {
        store.data_mut().table().delete(Resource::<StateRequest>::new_own(index))?;
        Ok(())
    })?;
    linker.func_wrap(
        "[constructor]state-request",
        move |mut store: Context<'_>, (method, path, list, body): (String, String, HeaderList, Vec<u8>)| {
            let host = store.data_mut();
            let request = match parse_headers(host, list, max_header_bytes)? {
                Some(headers) => start(host, &method, &path, headers, body),
                None => StateRequest::Finished(Err("a header has a character that HTTP does not allow".to_owned())),
            };
            Ok((host.table().push(request)?,))
        },
    )?;
    linker.func_wrap(
        "[method]state-request.subscribe",
        |mut store: Context<'_>, (request,): (Resource<StateRequest>,)| {
            Ok((subscribe(store.data_mut().table(), request)?,))
        },
    )?;
    linker.func_wrap(
        "[method]state-request.outcome",
        |mut store: Context<'_>, (request,): (Resource<StateRequest>,)| {
            let request = store.data_mut().table().get_mut(&request)?;
            let _is_ready = request.ready().as_mut().poll(&mut task::Context::from_waker(Waker::noop()));
            Ok((if let StateRequest::Finished(outcome) = request { Some(outcome.clone()) } else { None },))
        },
    )
}

fn start(host: &mut Host, method: &str, path: &str, headers: HeaderMap, body: Vec<u8>) -> StateRequest {
    let mut request =
        match Request::builder().method(method).uri([STATE_URL, "/", path].concat()).body(whole_body(body)) {
            Ok(request) => request,
            Err(error) => return StateRequest::Finished(Err(error.to_string())),
        };
    *request.headers_mut() = headers;

    let sent = Box::into_pin(host.http().hooks.send_request(request, None, Box::new(ready(Ok(())))));
    StateRequest::Running(spawn(async move {
        let (response, _) = sent.await.map_err(describe_error)?;
        let (head, body) = response.into_parts();
        let body = body.collect().await.map_err(describe_error)?;
        Ok((head.status.as_u16(), encode_headers(&head.headers), body.to_bytes()))
    }))
}

fn describe_error(error: HttpError) -> String {
    match error {
        HttpError::InternalError(Some(reason)) => reason,
        other => other.to_string(),
    }
}
