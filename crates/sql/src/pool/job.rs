//! A request in a pool. It ends with its call: at the deadline, or when the caller leaves.

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use onrush_invoke::Deadline;
use onrush_types::Code;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, sleep_until},
};

use super::Attempt;
use crate::{
    Caller, SqlError, SqlRequest,
    connection::{Connection, Exchange},
};

/// A statement is cancelled up to this long before its deadline, so that the server can confirm the rollback.
const CONFIRMATION_TIME: Duration = Duration::from_secs(1);

/// A statement whose caller has left may finish within this time, which costs the server less than cancelling it.
const ORPHAN_GRACE: Duration = Duration::from_millis(100);

const READ_ONLY_TRANSACTION: &str = "25006";

pub(super) struct Job {
    pub(super) caller: Caller,
    pub(super) queued_at: Instant,
    request: Arc<SqlRequest>,
    cancel_at: Instant,
    deadline: Deadline,
    reply: oneshot::Sender<Attempt>,
}

/// What becomes of a connection after a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reuse {
    Keep,
    Close,
    /// The server may have become a standby. New connections find the new primary.
    CloseAll,
}

impl Job {
    pub(super) fn new(
        caller: Caller,
        request: Arc<SqlRequest>,
        deadline: Deadline,
    ) -> (Self, oneshot::Receiver<Attempt>) {
        let (reply, receiver) = oneshot::channel();
        let cancel_at = deadline.instant() - CONFIRMATION_TIME.min(deadline.remaining() / 8);
        (Self { caller, queued_at: Instant::now(), request, cancel_at, deadline, reply }, receiver)
    }

    /// Until it would be cancelled.
    pub(super) fn time_left(&self, now: Instant) -> Duration {
        self.cancel_at.saturating_duration_since(now)
    }

    pub(super) fn answer(self, attempt: Attempt) {
        self.reply.send(attempt).ok();
    }

    pub(super) async fn run(&mut self, connection: &mut Connection) -> (Result<Bytes, SqlError>, Reuse) {
        let backend = Arc::clone(&connection.backend);
        let mut exchange = Exchange::new(&self.request);
        let mut was_cancelled = false;
        let is_reset = {
            let mut running = pin!(exchange.run(connection));
            let abandoned = async {
                self.reply.closed().await;
                sleep(ORPHAN_GRACE).await;
            };
            let cancelled = async {
                tokio::select! {
                    () = abandoned => {}
                    () = sleep_until(self.cancel_at) => {}
                }
                was_cancelled = true;
                let cancel = async {
                    backend.cancel().await;
                    backend.cancel_repeatedly().await;
                };
                self.deadline.shrink(CONFIRMATION_TIME).bound(Box::pin(cancel)).await.ok();
            };
            tokio::select! {
                biased;
                is_reset = &mut running => is_reset,
                () = cancelled => false,
            }
        };

        let mut outcome = exchange.into_outcome();
        // A cancel request that is still on its way would hit the next caller's statement.
        let mut reuse = if is_reset && !was_cancelled { Reuse::Keep } else { Reuse::Close };
        if let Err(error) = &mut outcome {
            if was_cancelled && error.code == Code::DeadlineExceeded {
                "the request did not finish before its deadline, and was rolled back".clone_into(&mut error.message);
            }
            if error.sqlstate() == Some(READ_ONLY_TRANSACTION) && !self.is_read_only() {
                error.code = Code::Unavailable;
                reuse = Reuse::CloseAll;
            }
        }
        (outcome, reuse)
    }

    fn is_read_only(&self) -> bool {
        self.request.transaction.as_ref().is_some_and(|transaction| transaction.begin.contains("READ ONLY"))
    }
}
