//! The state of one process behind its Runtime API: calls that it fetches, their replies, and whether it is ready. The
//! HTTP part is in `runtime_api.rs`.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use onrush_store_api::HeldBodies;
use onrush_types::InvocationId;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::{
    call_context::CallContext, event_queue::EventQueue, extensions::ExtensionRegistry, pool::RunningCalls,
    streamed_reply::StreamedReply,
};

/// A call, as the process gets it.
#[derive(Debug, Clone)]
pub(crate) struct CallEvent {
    pub(crate) id: InvocationId,
    pub(crate) payload: Bytes,
    /// The call's deadline, in milliseconds since the epoch.
    pub(crate) deadline_ms: u64,
    pub(crate) arn: Arc<str>,
    pub(crate) context: CallContext,
}

/// How a process replied to a call.
#[derive(Debug)]
pub(crate) enum ProcessReply {
    Complete(Bytes),
    Streamed(StreamedReply),
    /// An error of the handler, as the process describes it.
    HandlerError(Bytes),
    TooLarge,
    /// The connection broke before the end of the reply.
    Truncated,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ProcessPhase {
    Starting,
    /// The process and its extensions have asked for events, so it can be called.
    Ready,
    /// The process takes no more calls, for this reason.
    Ended(Arc<str>),
}

/// The process replied to a call that does not wait for a reply.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnknownCall;

pub(crate) struct RuntimeApiSession {
    calls: EventQueue<CallEvent>,
    /// Where the replies of running calls go.
    replies: Mutex<HashMap<InvocationId, oneshot::Sender<ProcessReply>>>,
    has_asked: AtomicBool,
    pub(crate) extensions: ExtensionRegistry,
    pub(crate) running: RunningCalls,
    /// Only the engine of a script has any.
    pub(crate) held_bodies: HeldBodies,
    phase: watch::Sender<ProcessPhase>,
}

impl RuntimeApiSession {
    /// The session of a process that is started with these extensions.
    pub(crate) fn new(extensions: &[String]) -> Arc<Self> {
        Arc::new(Self {
            calls: EventQueue::default(),
            replies: Mutex::default(),
            has_asked: AtomicBool::new(false),
            extensions: ExtensionRegistry::new(extensions),
            held_bodies: HeldBodies::default(),
            running: RunningCalls::default(),
            phase: watch::Sender::new(ProcessPhase::Starting),
        })
    }

    /// Offers a call to the process. The returned channel closes without a reply if the process ends first.
    pub(crate) fn send_call(&self, event: CallEvent) -> oneshot::Receiver<ProcessReply> {
        let (sender, reply) = oneshot::channel();
        let id = event.id;
        self.replies.lock().insert(id, sender);
        self.extensions.notify_call(&event);
        self.calls.push(event);
        // `end` sets the phase before it clears the replies, so either it sees this call, or this sees the phase.
        if self.end_reason().is_some() {
            self.replies.lock().remove(&id);
        }
        reply
    }

    /// Whether the process has not fetched this call.
    pub(crate) fn is_unfetched(&self, id: InvocationId) -> bool {
        self.calls.waiting().iter().any(|event| event.id == id)
    }

    /// Waits for the next call, for the process.
    pub(crate) async fn next_call(&self) -> CallEvent {
        self.has_asked.store(true, Ordering::SeqCst);
        self.extensions.close_registration();
        self.check_readiness();
        self.calls.next().await
    }

    /// Marks the process as ready if it and all its extensions have asked for events.
    pub(crate) fn check_readiness(&self) {
        let is_starting = *self.phase.borrow() == ProcessPhase::Starting;
        if is_starting && self.has_asked.load(Ordering::SeqCst) && self.extensions.silent().is_empty() {
            self.set_ready();
        }
    }

    /// Marks a process that is starting as ready for calls.
    pub(crate) fn set_ready(&self) {
        self.phase.send_if_modified(|phase| {
            let is_starting = *phase == ProcessPhase::Starting;
            if is_starting {
                *phase = ProcessPhase::Ready;
            }
            is_starting
        });
    }

    /// Passes the reply of the process to the call with this id.
    pub(crate) fn reply(&self, id: &str, reply: ProcessReply) -> Result<(), UnknownCall> {
        let id = id.parse().map_err(|_| UnknownCall)?;
        let sender = self.replies.lock().remove(&id).ok_or(UnknownCall)?;
        // Fails if the caller has gone, which is not the process's error.
        drop(sender.send(reply));
        Ok(())
    }

    /// Ends the session: the process gets no more calls, and running ones get no reply. The first reason is kept.
    /// Returns the phase before.
    pub(crate) fn end(&self, reason: impl Into<Arc<str>>) -> ProcessPhase {
        let mut before = ProcessPhase::Starting;
        self.phase.send_if_modified(|phase| {
            before = phase.clone();
            let is_running = !matches!(phase, ProcessPhase::Ended(_));
            if is_running {
                *phase = ProcessPhase::Ended(reason.into());
            }
            is_running
        });
        self.replies.lock().clear();
        before
    }

    /// Waits until the process is ready or has ended.
    pub(crate) async fn wait_until_started(&self) {
        let mut phase = self.phase.subscribe();
        // Cannot fail, because `self` has the sender. The result is a lock on the phase, so it is dropped at once.
        phase.wait_for(|phase| *phase != ProcessPhase::Starting).await.map(drop).ok();
    }

    /// Why the session has ended, if it has.
    pub(crate) fn end_reason(&self) -> Option<Arc<str>> {
        match &*self.phase.borrow() {
            ProcessPhase::Ended(reason) => Some(Arc::clone(reason)),
            ProcessPhase::Starting | ProcessPhase::Ready => None,
        }
    }

    /// Waits until the session has ended, and returns the reason.
    pub(crate) async fn wait_until_ended(&self) -> Arc<str> {
        let mut phase = self.phase.subscribe();
        let ended = phase.wait_for(|phase| matches!(phase, ProcessPhase::Ended(_))).await.map(drop);
        ended.ok().and_then(|()| self.end_reason()).unwrap_or_else(|| "the process ended".into())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn call() -> CallEvent {
        CallEvent {
            id: InvocationId::new(),
            payload: Bytes::from_static(b"{}"),
            deadline_ms: 0,
            arn: "arn".into(),
            context: CallContext::default(),
        }
    }

    fn is_ready(session: &RuntimeApiSession) -> bool {
        *session.phase.borrow() == ProcessPhase::Ready
    }

    #[tokio::test]
    async fn each_call_gets_one_reply_under_its_id() {
        let session = RuntimeApiSession::new(&[]);
        assert!(!is_ready(&session));
        let first = call();
        let second = call();
        let first_reply = session.send_call(first.clone());
        let second_reply = session.send_call(second.clone());
        assert!(session.is_unfetched(first.id));
        assert_eq!(session.next_call().await.id, first.id);
        assert_eq!(session.next_call().await.id, second.id);
        assert!(!session.is_unfetched(first.id) && is_ready(&session));
        assert_eq!(session.reply("another", ProcessReply::TooLarge), Err(UnknownCall));
        let complete = |text: &'static str| ProcessReply::Complete(Bytes::from_static(text.as_bytes()));
        let second_id = second.id.to_string();
        assert_eq!(session.reply(&second_id, complete("second")), Ok(()));
        assert_eq!(session.reply(&second_id, ProcessReply::TooLarge), Err(UnknownCall), "a second reply");
        assert_eq!(session.reply(&first.id.to_string(), complete("first")), Ok(()));
        for (reply, expected) in [(first_reply, "first"), (second_reply, "second")] {
            assert_matches!(reply.await, Ok(ProcessReply::Complete(reply)) if reply == expected);
        }
    }

    #[tokio::test]
    async fn the_end_of_a_process_closes_its_calls_and_keeps_its_first_reason() {
        let session = RuntimeApiSession::new(&[]);
        let reply = session.send_call(call());
        assert_eq!(session.end("exit status: 1"), ProcessPhase::Starting);
        assert_eq!(session.end("closed"), ProcessPhase::Ended("exit status: 1".into()));
        assert!(reply.await.is_err());
        assert_eq!(session.end_reason().as_deref(), Some("exit status: 1"));
        assert_eq!(&*session.wait_until_ended().await, "exit status: 1");
        assert!(session.send_call(call()).await.is_err(), "a call after the end does not wait");
    }
}
