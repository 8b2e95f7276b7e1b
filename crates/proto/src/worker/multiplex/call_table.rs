//! The caller's state of one stream: the calls in flight, and the messages that are not written yet. No I/O.

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
};

use onrush_invoke::InvokeError;
use onrush_types::Code;
use tokio::sync::mpsc::{self, error::TrySendError};
use tonic::Status;

use super::{MAX_CALLS, MIN_CHUNK_CREDIT, REPLY_WINDOW, error_reply};
use crate::internal::{self as pb, multiplex_request::Kind};

/// With this many unwritten messages, the stream takes no more calls. Cancellations and credits are always queued: the
/// calls in flight and their windows bound them.
const MAX_QUEUED: usize = 256;

/// Maximum number of unread messages of a reply: a window of chunks, the head, the trailers and the end.
const MAX_UNREAD: usize = (REPLY_WINDOW / MIN_CHUNK_CREDIT) as usize + 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum StreamPhase {
    /// The worker has not accepted the stream yet, and may not know the method.
    #[default]
    Opening,
    Open,
    /// Takes no more calls, and ends after the last one.
    Closing,
}

#[derive(Default)]
pub(super) struct CallTable {
    phase: StreamPhase,
    last_id: u64,
    calls: BTreeMap<u64, mpsc::Sender<pb::MultiplexReply>>,
    queue: VecDeque<pb::MultiplexRequest>,
}

impl CallTable {
    /// The worker has accepted the stream.
    pub(super) fn open(&mut self) {
        if self.phase == StreamPhase::Opening {
            self.phase = StreamPhase::Open;
        }
    }

    /// Takes no more calls. Those in flight go on.
    pub(super) fn close(&mut self) {
        self.phase = StreamPhase::Closing;
    }

    /// Takes and queues the call, and returns its id and its replies. Leaves it if the stream is not open, or full.
    pub(super) fn start_call(
        &mut self,
        call: &mut pb::CallRequest,
    ) -> Option<(u64, mpsc::Receiver<pb::MultiplexReply>)> {
        if self.phase != StreamPhase::Open || self.calls.len() >= MAX_CALLS || self.queue.len() >= MAX_QUEUED {
            return None;
        }
        self.last_id += 1;
        let id = self.last_id;
        let (sender, replies) = mpsc::channel(MAX_UNREAD);
        self.calls.insert(id, sender);
        self.queue.push_back(pb::MultiplexRequest { id, kind: Some(Kind::Call(mem::take(call))) });
        Some((id, replies))
    }

    pub(super) fn return_credit(&mut self, id: u64, credit: u32) {
        if self.calls.contains_key(&id) {
            self.queue.push_back(pb::MultiplexRequest { id, kind: Some(Kind::Credit(credit)) });
        }
    }

    pub(super) fn cancel_call(&mut self, id: u64) {
        if self.calls.remove(&id).is_some() {
            self.queue.push_back(pb::MultiplexRequest { id, kind: Some(Kind::Cancel(true)) });
        }
    }

    /// The next message to write. From now on its call may have run. Calls that were cancelled meanwhile are skipped.
    pub(super) fn take_request(&mut self) -> Option<pb::MultiplexRequest> {
        loop {
            let request = self.queue.pop_front()?;
            if matches!(request.kind, Some(Kind::Cancel(_))) || self.calls.contains_key(&request.id) {
                return Some(request);
            }
        }
    }

    /// Passes a message to its call without waiting, so that an unread reply delays no other.
    ///
    /// # Errors
    /// The worker has sent more than its credit.
    pub(super) fn deliver_reply(&mut self, reply: pb::MultiplexReply) -> Result<(), Status> {
        if reply.draining {
            self.close();
        }
        let id = reply.id;
        let is_last = reply.last;
        let Some(call) = self.calls.get(&id) else { return Ok(()) };
        if matches!(call.try_send(reply), Err(TrySendError::Full(_))) {
            return Err(Status::internal("a reply exceeds its credit"));
        }
        if is_last {
            self.calls.remove(&id);
        }
        Ok(())
    }

    /// The stream has ended. Only calls that are still queued have provably not run (P4); the replies of the others
    /// end without their last message.
    pub(super) fn fail_calls(&mut self) {
        self.close();
        let calls = mem::take(&mut self.calls);
        for request in mem::take(&mut self.queue) {
            if let (Some(Kind::Call(_)), Some(call)) = (&request.kind, calls.get(&request.id)) {
                call.try_send(unsent_reply(request.id)).ok();
            }
        }
    }

    /// Whether the writer has a message to write, or the stream to end.
    pub(super) fn needs_writer(&self) -> bool {
        !self.queue.is_empty() || self.is_finished()
    }

    pub(super) fn is_finished(&self) -> bool {
        self.phase == StreamPhase::Closing && self.calls.is_empty()
    }
}

fn unsent_reply(id: u64) -> pb::MultiplexReply {
    error_reply(id, &InvokeError::refused(Code::Unavailable, "the connection broke before the call was sent"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_table() -> CallTable {
        let mut table = CallTable::default();
        table.open();
        table
    }

    fn start(table: &mut CallTable) -> Option<(u64, mpsc::Receiver<pb::MultiplexReply>)> {
        table.start_call(&mut pb::CallRequest::default())
    }

    #[test]
    fn only_calls_that_were_not_written_are_refused_when_the_stream_breaks() {
        let mut table = open_table();
        let (written_id, mut written) = start(&mut table).unwrap();
        let (queued_id, mut queued) = start(&mut table).unwrap();
        assert_eq!(table.take_request().unwrap().id, written_id);
        table.return_credit(written_id, 1);
        table.fail_calls();
        assert!(written.try_recv().is_err());
        assert_eq!(queued.try_recv().unwrap(), unsent_reply(queued_id));
        assert!(table.take_request().is_none() && table.is_finished());
    }

    #[test]
    fn a_call_that_is_cancelled_in_the_queue_is_not_written() {
        let mut table = open_table();
        let (id, _replies) = start(&mut table).unwrap();
        table.cancel_call(id);
        assert_eq!(table.take_request().unwrap().kind, Some(Kind::Cancel(true)));
    }

    #[test]
    fn a_stream_takes_calls_only_while_it_is_open_and_not_full() {
        let mut table = CallTable::default();
        assert!(start(&mut table).is_none());
        table.close();
        table.open();
        assert!(start(&mut table).is_none(), "it was accepted too late");

        let mut table = open_table();
        assert_eq!(std::iter::from_fn(|| start(&mut table)).count(), MAX_QUEUED);
        while table.take_request().is_some() {
            start(&mut table);
        }
        assert_eq!(table.calls.len(), MAX_CALLS);
    }
}
