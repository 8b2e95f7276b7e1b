//! The attempts whose results this node must write, because it has sent them or taken them over.

use onrush_types::InvocationId;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    CallQueue,
    attempt::EndedAttempt,
    record::{CallRecord, StoredRequest},
};

/// Capacity of the takeover channel. While it is full, attempts stay with their senders.
const MAX_QUEUED_TAKEOVERS: usize = 256;

/// A running attempt that this node has taken over from its sender.
pub(crate) struct Takeover {
    pub(crate) id: InvocationId,
    pub(crate) call: CallRecord,
    /// The revision that started the attempt.
    pub(crate) revision: u64,
    pub(crate) request: Option<StoredRequest>,
    pub(crate) task: AbortOnDropHandle<EndedAttempt>,
}

/// What the dispatcher shares with the rest of the node.
pub(crate) struct LocalAttempts {
    /// The number of attempts that are running or whose result is not written yet.
    count: watch::Sender<usize>,
    /// Cancelled when the node stops and cannot wait for its attempts any longer.
    pub(crate) interrupt: CancellationToken,
    pub(crate) takeovers: mpsc::Sender<Takeover>,
    receiver: Mutex<Option<mpsc::Receiver<Takeover>>>,
}

impl LocalAttempts {
    pub(crate) fn new() -> Self {
        let (takeovers, receiver) = mpsc::channel(MAX_QUEUED_TAKEOVERS);
        let receiver = Mutex::new(Some(receiver));
        Self { count: watch::Sender::new(0), interrupt: CancellationToken::new(), takeovers, receiver }
    }

    /// The takeovers, for the node's dispatcher. A second caller gets a closed channel.
    pub(crate) fn take_receiver(&self) -> mpsc::Receiver<Takeover> {
        self.receiver.lock().take().unwrap_or_else(|| mpsc::channel(1).1)
    }

    /// Sets the number of attempts that the dispatcher knows. Queued takeovers are added.
    pub(crate) fn set_count(&self, known: usize) {
        self.count.send_if_modified(|count| {
            let attempts = known + (MAX_QUEUED_TAKEOVERS - self.takeovers.capacity());
            std::mem::replace(count, attempts) != attempts
        });
    }

    /// Counts a takeover immediately, since the dispatcher may be waiting for a write.
    pub(crate) fn count_takeover(&self) {
        self.count.send_modify(|count| *count += 1);
    }
}

impl CallQueue {
    /// The attempts that would be lost or repeated if this node stopped now.
    pub fn attempts_in_flight(&self) -> usize {
        *self.attempts.count.borrow()
    }

    /// Waits until this node has no [attempts in flight](Self::attempts_in_flight). While it drains, other nodes take
    /// over the attempts that it has sent to them.
    pub async fn wait_until_idle(&self) {
        // Cannot fail: the sender lives as long as `self`.
        let _idle = self.attempts.count.subscribe().wait_for(|count| *count == 0).await.is_ok();
    }

    /// Interrupts the attempts that run on this node or on its behalf, for shutdown. They use up no retry. The node
    /// starts no more attempts.
    pub fn interrupt_attempts(&self) {
        self.attempts.interrupt.cancel();
    }
}
