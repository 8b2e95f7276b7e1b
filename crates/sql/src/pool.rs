//! This node's connections to one database, and the requests that wait for them.

mod dispatch; // gives connections to requests; opens, checks and closes them
mod job; // a request, from the queue to its reply

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use onrush_invoke::Deadline;
use onrush_types::{Code, DatabaseName};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::{
    runtime::Handle,
    time::{Instant, timeout},
};

use self::job::Job;
use crate::{
    Caller, SqlError, SqlRequest,
    connection::{Connection, Connector},
    fair_queue::{Demand, FairQueue, Refusal, Ticket},
    metrics::PoolMetrics,
    server_url::ServerUrl,
};

/// What a node does with a request.
#[derive(Debug)]
pub enum Attempt {
    /// The results as JSON, or the error for the caller.
    Finished(Result<Bytes, SqlError>),
    /// The node has no share of the connections, or was not reached. Nothing ran, so another node may be tried.
    Declined,
}

/// One node's pool. The counts start with its process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct PoolStatus {
    /// The connections that it has or intends to open. Other nodes leave them free.
    pub claim: u32,
    /// The connections that it may open.
    pub limit: u32,
    /// Idle and busy connections.
    pub open: u32,
    /// Connections that run a request.
    pub busy: u32,
    /// Requests that wait for a connection.
    pub waiting: u32,
    /// Requests that it has answered.
    pub requests: u64,
    /// How many of them failed or were refused.
    pub errors: u64,
    /// The total time of all requests on connections.
    pub busy_us: u64,
    /// Why the last attempt to connect failed; none after a success.
    pub last_error: Option<String>,
}

/// The connections that a pool is meant to have, as of one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) connections: u32,
    /// Counts the changes, so that a share that has fallen and risen again is not mistaken for the same claim.
    epoch: u64,
}

pub(crate) struct Pool {
    name: DatabaseName,
    connector: Connector,
    /// Connections are served here, and never on the threads of guests.
    runtime: Handle,
    metrics: PoolMetrics,
    state: Mutex<PoolState>,
}

struct PoolState {
    server: Result<Arc<ServerUrl>, SqlError>,
    share: Share,
    /// The part of the share that other nodes are known to have left free.
    limit: u32,
    queue: FairQueue<Job>,
    /// The most recently used one is last.
    idle: Vec<Connection>,
    busy: u32,
    /// Connections that are being opened or checked.
    preparing: u32,
    closing: u32,
    /// The last error of connecting, and when to try again.
    failure: Option<(SqlError, Instant)>,
    requests: u64,
    errors: u64,
    busy_time: Duration,
}

impl PoolState {
    fn open(&self) -> u32 {
        self.busy + to_count(self.idle.len())
    }

    /// All connections that the server may see.
    fn slots(&self) -> u32 {
        self.open() + self.preparing + self.closing
    }

    fn free(&self) -> u32 {
        self.limit.saturating_sub(self.busy)
    }
}

fn to_count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

impl Pool {
    /// It declines all requests until it is configured.
    pub(crate) fn new(name: DatabaseName, connector: Connector, runtime: Handle) -> Arc<Self> {
        let state = PoolState {
            server: Err(SqlError::unavailable("the pool is starting")),
            share: Share { connections: 0, epoch: 0 },
            limit: 0,
            queue: FairQueue::new(),
            idle: Vec::new(),
            busy: 0,
            preparing: 0,
            closing: 0,
            failure: None,
            requests: 0,
            errors: 0,
            busy_time: Duration::ZERO,
        };
        Arc::new(Self { metrics: PoolMetrics::new(&name), name, connector, runtime, state: Mutex::new(state) })
    }

    /// A smaller share applies immediately, and a larger one after [`Self::grant`]. Running requests finish.
    pub(crate) fn configure(self: &Arc<Self>, connections: u32, server: Result<ServerUrl, SqlError>) {
        let mut state = self.state.lock();
        if state.share.connections != connections {
            state.share = Share { connections, epoch: state.share.epoch + 1 };
            state.limit = state.limit.min(connections);
        }
        if state.server.as_deref() != server.as_ref() {
            state.server = server.map(Arc::new);
            state.failure = None;
        }
        self.close_unwanted(&mut state, Instant::now());
        self.dispatch(&mut state);
    }

    /// The share, if a part of it is not granted yet.
    pub(crate) fn pending_share(&self) -> Option<Share> {
        let state = self.state.lock();
        (state.limit < state.share.connections).then_some(state.share)
    }

    /// Raises the limit. `unclaimed` is what the other nodes left free while this one claimed `share`.
    pub(crate) fn grant(self: &Arc<Self>, share: Share, unclaimed: u32) {
        let mut state = self.state.lock();
        if state.share == share {
            state.limit = state.limit.max(share.connections.min(unclaimed));
            self.dispatch(&mut state);
        }
    }

    /// Whether a request of this caller would get a connection without waiting for other requests.
    pub(crate) fn has_capacity(&self, caller: &Caller) -> bool {
        let state = self.state.lock();
        state.queue.may_start(caller, state.free(), Instant::now())
    }

    /// The connections that run a request, or that exceed the share and are not closed yet.
    pub(crate) fn count_unfinished(&self) -> u32 {
        let state = self.state.lock();
        state.busy.max(state.slots().saturating_sub(state.share.connections))
    }

    pub(crate) fn status(&self) -> PoolStatus {
        let state = self.state.lock();
        let error = state.server.as_ref().err().or(state.failure.as_ref().map(|(error, _)| error));
        PoolStatus {
            claim: state.share.connections.max(state.slots()),
            limit: state.limit,
            open: state.open(),
            busy: state.busy,
            waiting: to_count(state.queue.waiting()),
            requests: state.requests,
            errors: state.errors,
            busy_us: u64::try_from(state.busy_time.as_micros()).unwrap_or(u64::MAX),
            last_error: error.filter(|_| state.share.connections > 0).map(ToString::to_string),
        }
    }

    /// Answers by the deadline. Dropping the future cancels the request.
    pub(crate) async fn execute(
        self: &Arc<Self>,
        caller: &Caller,
        request: Arc<SqlRequest>,
        deadline: Deadline,
    ) -> Attempt {
        let attempt = self.wait_and_run(caller, request, deadline).await;
        if let Attempt::Finished(outcome) = &attempt {
            let mut state = self.state.lock();
            state.requests += 1;
            state.errors += u64::from(outcome.is_err());
        }
        attempt
    }

    async fn wait_and_run(self: &Arc<Self>, caller: &Caller, request: Arc<SqlRequest>, deadline: Deadline) -> Attempt {
        // A request that starts just before its deadline would load the server only to be cancelled.
        let demand = Demand { bytes: request.size(), max_wait: deadline.remaining() / 4 * 3 };
        let (job, mut reply) = Job::new(caller.clone(), request, deadline);
        let entry = match self.enqueue(caller, job, &demand) {
            Ok(ticket) => QueueEntry { pool: self, caller, ticket },
            Err(error) => return Attempt::Finished(Err(error)),
        };

        let attempt = match timeout(demand.max_wait, &mut reply).await {
            Ok(attempt) => attempt,
            Err(_) if entry.withdraw() => return Attempt::Finished(Err(self.describe_timeout(demand.max_wait))),
            Err(_) => reply.await,
        };
        attempt.unwrap_or_else(|_| Attempt::Finished(Err(SqlError::new(Code::OutcomeUnknown, "the node is stopping"))))
    }

    fn enqueue(self: &Arc<Self>, caller: &Caller, job: Job, demand: &Demand) -> Result<Ticket, SqlError> {
        if demand.max_wait.is_zero() {
            return Err(SqlError::new(Code::DeadlineExceeded, "the call has no time left for a statement"));
        }
        let mut state = self.state.lock();
        let connections = state.share.connections;
        let ticket = state.queue.push(caller, job, demand, connections).map_err(|refusal| match refusal {
            Refusal::QueueFull => self.overloaded("its queue is full"),
            Refusal::TooSlow(time) => self.overloaded(&format!("the request would finish only in {time:.1?}")),
        })?;
        self.dispatch(&mut state);
        Ok(ticket)
    }

    fn describe_timeout(&self, waited: Duration) -> SqlError {
        if self.state.lock().busy > 0 {
            return self.overloaded(&format!("no connection became free in {waited:.1?}"));
        }
        SqlError::unavailable(format!("cannot connect to the database {} in {waited:.1?}", self.name.name))
    }

    fn overloaded(&self, cause: &str) -> SqlError {
        let advice = "retry later, make statements faster, or raise `connections`";
        SqlError::new(Code::Overloaded, format!("the database {} is overloaded: {cause}; {advice}", self.name.name))
    }
}

/// Removes a request from the queue when its caller leaves.
struct QueueEntry<'a> {
    pool: &'a Pool,
    caller: &'a Caller,
    ticket: Ticket,
}

impl QueueEntry<'_> {
    /// Returns whether the request was still waiting.
    fn withdraw(&self) -> bool {
        let mut state = self.pool.state.lock();
        let was_waiting = state.queue.remove(self.caller, self.ticket).is_some();
        self.pool.update_gauges(&state);
        was_waiting
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        self.withdraw();
    }
}
