//! The life of a pool's connections. Each counts against the limit from before it is opened until the server has
//! closed it. A request leaves the queue only for a connection that is ready, so a failure to connect proves that
//! nothing ran.

use std::{sync::Arc, time::Duration};

use onrush_types::Code;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::{
    Attempt, Pool, PoolState,
    job::{Job, Reuse},
    to_count,
};
use crate::{SqlError, connection::Connection, server_url::ServerUrl};

/// A connection that was idle for longer is pinged before it gets a request.
const TRUSTED_IDLE_TIME: Duration = Duration::from_secs(1);

const MAX_IDLE_TIME: Duration = Duration::from_secs(60);

/// Lets connections follow a changed DNS record, and frees the memory of the server's processes.
const MAX_AGE: Duration = Duration::from_secs(30 * 60);

/// After a failure to connect, requests get the same error for this long, so that a flood causes no storm of attempts.
const CONNECT_BACKOFF: Duration = Duration::from_millis(250);

impl PoolState {
    /// For a connection that `slots` counts.
    fn wants(&self, connection: &Connection, now: Instant) -> bool {
        let is_current = self.server.as_ref().is_ok_and(|server| Arc::ptr_eq(server, &connection.backend.server));
        let is_young = now < connection.opened_at + MAX_AGE && now < connection.used_at + MAX_IDLE_TIME;
        is_current && is_young && self.slots() - self.closing <= self.limit
    }

    fn backoff_error(&self, now: Instant) -> Option<&SqlError> {
        self.failure.as_ref().filter(|(_, retry_at)| now < *retry_at).map(|(error, _)| error)
    }

    /// Answers all waiting requests if no connection will serve them.
    fn refuse_hopeless(&mut self, now: Instant) {
        let has_connections = self.open() + self.preparing > 0;
        let error = match &self.server {
            _ if self.share.connections == 0 => None,
            Err(error) => Some(error.clone()),
            Ok(_) if has_connections => return,
            Ok(_) if self.backoff_error(now).is_none() => return,
            Ok(_) => self.backoff_error(now).cloned(),
        };
        for job in self.queue.remove_all() {
            job.answer(error.clone().map_or(Attempt::Declined, |error| Attempt::Finished(Err(error))));
        }
    }
}

impl Pool {
    /// Starts all that can start. Called after each change of the state.
    pub(super) fn dispatch(self: &Arc<Self>, state: &mut PoolState) {
        let now = Instant::now();
        state.refuse_hopeless(now);
        while let Some((connection, job)) = self.assign(state, now) {
            self.runtime.spawn(Arc::clone(self).serve(connection, job));
        }
        self.update_gauges(state);
    }

    pub(super) fn update_gauges(&self, state: &PoolState) {
        self.metrics.connections.set(state.open());
        self.metrics.limit.set(state.limit);
        self.metrics.waiting.set(to_count(state.queue.waiting()));
    }

    /// Closes the idle connections that are too many, too old, ended by the server, or for another URL.
    pub(super) fn close_unwanted(self: &Arc<Self>, state: &mut PoolState, now: Instant) {
        state.queue.forget_inactive(now);
        let mut index = 0;
        while index < state.idle.len() {
            if state.wants(&state.idle[index], now) && state.idle[index].is_quiet() {
                index += 1;
            } else {
                let connection = state.idle.remove(index);
                self.close(state, connection);
            }
        }
    }

    /// Pairs the next request with a connection, or prepares connections for the requests that wait.
    fn assign(self: &Arc<Self>, state: &mut PoolState, now: Instant) -> Option<(Connection, Job)> {
        let caller = state.queue.next_caller(state.free(), now)?;
        while let Some(mut connection) = state.idle.pop() {
            if !connection.is_quiet() {
                self.close(state, connection);
            } else if now < connection.used_at + TRUSTED_IDLE_TIME {
                while let Some(late) = state.queue.remove_late(&caller, |job| job.time_left(now)) {
                    late.answer(Attempt::Finished(Err(self.overloaded("a connection became free too late"))));
                }
                let job = state.queue.start(&caller, now).expect("the next caller has a waiting request");
                state.busy += 1;
                return Some((connection, job));
            } else if state.preparing < to_count(state.queue.waiting()) {
                state.preparing += 1;
                self.runtime.spawn(Arc::clone(self).verify(connection));
            } else {
                state.idle.push(connection);
                return None;
            }
        }

        let server = Arc::clone(state.server.as_ref().ok().filter(|_| state.backoff_error(now).is_none())?);
        while state.slots() < state.limit && state.preparing < to_count(state.queue.waiting()) {
            state.preparing += 1;
            self.runtime.spawn(Arc::clone(self).connect(Arc::clone(&server)));
        }
        None
    }

    /// Runs requests for as long as any are waiting, so that the server never waits for a caller to be scheduled.
    async fn serve(self: Arc<Self>, mut connection: Connection, mut job: Job) {
        loop {
            let started = Instant::now();
            self.metrics.wait_time.record(started - job.queued_at);
            let (outcome, reuse) = job.run(&mut connection).await;
            let now = Instant::now();
            self.metrics.statement_time.record(now - started);

            let mut state = self.state.lock();
            state.queue.finish(&job.caller, now - started, now);
            state.busy_time += now - started;
            let reuse = if reuse == Reuse::Keep && !state.wants(&connection, now) { Reuse::Close } else { reuse };
            state.busy -= 1;
            self.release(&mut state, connection, reuse);
            let next = self.assign(&mut state, now);
            self.dispatch(&mut state);
            drop(state);

            job.answer(Attempt::Finished(outcome));
            let Some(next) = next else { return };
            (connection, job) = next;
        }
    }

    async fn verify(self: Arc<Self>, mut connection: Connection) {
        let is_alive = connection.ping().await;
        self.finish_preparing(&mut self.state.lock(), connection, is_alive);
    }

    async fn connect(self: Arc<Self>, server: Arc<ServerUrl>) {
        match self.connector.connect(&server).await {
            Ok(connection) => {
                let mut state = self.state.lock();
                if state.failure.take().is_some() {
                    info!(database = %self.name, "connected to database again");
                }
                self.finish_preparing(&mut state, connection, true);
            }
            Err(error) => {
                self.record_failure(&server, error);
                sleep(CONNECT_BACKOFF).await;
                self.dispatch(&mut self.state.lock());
            }
        }
    }

    fn record_failure(self: &Arc<Self>, server: &Arc<ServerUrl>, mut error: SqlError) {
        // Also a wrong password: it is not the caller's mistake, and the same request succeeds once it is corrected.
        if error.code != Code::Forbidden {
            error.code = Code::Unavailable;
        }
        error.may_have_committed = false;
        error.message = format!("cannot connect to the database {}: {}", self.name.name, error.message);

        let mut state = self.state.lock();
        state.preparing -= 1;
        if state.server.as_ref().is_ok_and(|current| Arc::ptr_eq(current, server)) {
            if state.failure.is_none() && state.open() == 0 {
                warn!(database = %self.name, %error, "database is not reachable");
            }
            state.failure = Some((error, Instant::now() + CONNECT_BACKOFF));
        }
        self.dispatch(&mut state);
    }

    fn finish_preparing(self: &Arc<Self>, state: &mut PoolState, connection: Connection, is_alive: bool) {
        let reuse = match is_alive {
            // The other idle connections have most likely met the same fate.
            false => Reuse::CloseAll,
            true if state.wants(&connection, Instant::now()) => Reuse::Keep,
            true => Reuse::Close,
        };
        state.preparing -= 1;
        self.release(state, connection, reuse);
        self.dispatch(state);
    }

    fn release(self: &Arc<Self>, state: &mut PoolState, connection: Connection, reuse: Reuse) {
        match reuse {
            Reuse::Keep => state.idle.push(connection),
            Reuse::Close => self.close(state, connection),
            Reuse::CloseAll => {
                for connection in std::mem::take(&mut state.idle).into_iter().chain([connection]) {
                    self.close(state, connection);
                }
            }
        }
    }

    fn close(self: &Arc<Self>, state: &mut PoolState, connection: Connection) {
        state.closing += 1;
        let pool = Arc::clone(self);
        self.runtime.spawn(async move {
            connection.close().await;
            let mut state = pool.state.lock();
            state.closing -= 1;
            pool.dispatch(&mut state);
        });
    }
}
