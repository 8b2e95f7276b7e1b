//! Requests to the cluster's state whose bodies are in memory.
//!
//! Their promises are made and settled here. Each call starts with cold processor caches, so that closures and further
//! promises in JavaScript would cost as much as a whole call that does nothing.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
};

use rquickjs::{Ctx, Function, Persistent, Promise, Result, TypedArray, Value};
use wasip2::io::poll::Pollable;

use super::headers;
use crate::{
    ambient::{Taint, reach_host},
    convert::{Bytes, Text, decode_utf8},
    event_loop::Callback,
    interpreter::{hook, report_uncaught},
    onrush::interpreter::call::{self as node, StateResponse},
};

/// The node's limit. Further requests wait here, in the function's own memory.
const MAX_RUNNING: usize = 256;

thread_local! {
    static REQUESTS: RefCell<Requests> = const { RefCell::new(Requests::new()) };
}

struct Requests {
    running: BTreeMap<u32, Caller>,
    waiting: VecDeque<(Message, Caller)>,
    last_id: u32,
}

struct Message {
    method: String,
    path: String,
    headers: Vec<(String, Vec<u8>)>,
    body: Vec<u8>,
}

/// What is done with the response.
struct Caller {
    is_text: bool,
    convert: Callback,
    resolve: Callback,
    reject: Callback,
}

/// Before the snapshot nothing is sent, and the promise never settles.
pub(super) fn start<'js>(
    method: Text,
    path: Text,
    list: Vec<Text>,
    body: Option<Bytes>,
    convert: Function<'js>,
    is_text: bool,
) -> Result<Promise<'js>> {
    let ctx = convert.ctx().clone();
    let (promise, resolve, reject) = ctx.promise()?;
    if reach_host(Taint::Request) {
        let body = body.map(|bytes| bytes.0).unwrap_or_default();
        let message = Message { method: method.0, path: path.0, headers: headers::to_entries(&list, None), body };
        let [convert, resolve, reject] = [convert, resolve, reject].map(|function| Persistent::save(&ctx, function));
        REQUESTS.with_borrow_mut(|requests| requests.send(message, Caller { is_text, convert, resolve, reject }));
    }
    Ok(promise)
}

pub(crate) fn count_running() -> usize {
    REQUESTS.with_borrow(|requests| requests.running.len())
}

/// The event after which [`settle_next`] has something to do.
pub(crate) fn subscribe() -> Option<Pollable> {
    (count_running() > 0).then(node::subscribe_state_responses)
}

/// Settles the promise of one request that has finished. Returns false if there is none.
pub(crate) fn settle_next(ctx: &Ctx<'_>, may_wait: bool) -> bool {
    let Some((id, outcome)) = node::take_state_response(may_wait) else { return false };
    if let Some(caller) = REQUESTS.with_borrow_mut(|requests| requests.finish(id)) {
        report_uncaught(ctx, caller.settle(ctx, outcome));
    }
    true
}

/// Forgets all requests at the end of a call.
pub(crate) fn clear() {
    drop(REQUESTS.replace(Requests::new()));
}

impl Requests {
    const fn new() -> Self {
        Self { running: BTreeMap::new(), waiting: VecDeque::new(), last_id: 0 }
    }

    fn send(&mut self, message: Message, caller: Caller) {
        if self.running.len() >= MAX_RUNNING {
            return self.waiting.push_back((message, caller));
        }
        self.last_id = self.last_id.wrapping_add(1);
        let Message { method, path, headers, body } = &message;
        node::start_state_request(self.last_id, method, path, headers, body, !caller.is_text);
        self.running.insert(self.last_id, caller);
    }

    fn finish(&mut self, id: u32) -> Option<Caller> {
        let finished = self.running.remove(&id);
        if let Some((message, caller)) = self.waiting.pop_front() {
            self.send(message, caller);
        }
        finished
    }
}

impl Caller {
    fn settle<'js>(self, ctx: &Ctx<'js>, outcome: std::result::Result<StateResponse, String>) -> Result<()> {
        let convert = self.convert.restore(ctx)?;
        let converted: Result<Value<'js>> = match outcome {
            Ok(StateResponse { status, body, .. }) if self.is_text => convert.call((status, &*decode_utf8(&body))),
            Ok(StateResponse { status, headers: lines, body }) => TypedArray::new_copy(ctx.clone(), body)
                .and_then(|content| convert.call((status, content, headers::from_lines(&lines)))),
            Err(reason) => hook(ctx, "throwStateFailure")?.call((reason,)),
        };
        match converted {
            Ok(value) => self.resolve.restore(ctx)?.call((value,)),
            Err(_) => self.reject.restore(ctx)?.call((ctx.catch(),)),
        }
    }
}
