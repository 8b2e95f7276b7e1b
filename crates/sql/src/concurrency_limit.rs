//! How many requests a flood may run concurrently. Pure.
//!
//! Once the server's processors or a lock are busy, further requests only wait inside the server, where they delay all
//! other clients. As in TCP Vegas, the time of a request that runs alone tells how many of them do useful work. A lower
//! limit always rests on a new measurement, because statements may also have become slower by themselves.

use std::{mem, time::Duration};

use tokio::time::Instant;

/// The requests after which the limit is chosen again. The fastest one counts, so a mix of statements is not limited.
const WINDOW_REQUESTS: u32 = 8;

/// A wait in the server that is not worth a limit.
const TOLERATED_WAIT: Duration = Duration::from_millis(5);

/// The limit relative to the useful requests, in percent. The surplus keeps the server busy, and finds new capacity.
const GAIN_PERCENT: u128 = 125;

/// The windows after which a limit needs a new measurement.
const MAX_WINDOWS: u32 = 100;

/// A limit ends if no request finishes for this multiple of their time, so that a stuck one does not stop the others.
const PATIENCE: u32 = 4;

/// A request that has finished.
pub(crate) struct Completion {
    pub(crate) time: Duration,
    /// The caller's requests, including this one.
    pub(crate) running: u32,
    pub(crate) waiting: usize,
}

/// The time of a request while a number of them run.
#[derive(Clone, Copy)]
struct Load {
    running: u32,
    time: Duration,
}

#[derive(Clone, Copy)]
enum State {
    Unlimited,
    /// One request runs at a time, until one has run alone.
    Measuring,
    Limited {
        limit: u32,
        windows: u32,
    },
}

/// The limit of one caller.
pub(crate) struct ConcurrencyLimit {
    state: State,
    /// Whether the running request has been the caller's only one since its start.
    runs_alone: bool,
    /// The time of the last request that ran alone.
    base_time: Duration,
    /// What the last complete window has shown.
    load: Load,
    window_requests: u32,
    window_fastest: Duration,
    window_has_refusal: bool,
    expires_at: Option<Instant>,
}

impl ConcurrencyLimit {
    pub(crate) const fn new() -> Self {
        Self {
            state: State::Unlimited,
            runs_alone: false,
            base_time: Duration::ZERO,
            load: Load { running: 1, time: Duration::ZERO },
            window_requests: 0,
            window_fastest: Duration::MAX,
            window_has_refusal: false,
            expires_at: None,
        }
    }

    pub(crate) fn admits(&self, running: u32, now: Instant) -> bool {
        let limit = match self.state {
            State::Unlimited => return true,
            State::Measuring => 1,
            State::Limited { limit, .. } => limit,
        };
        running < limit || self.has_expired(now)
    }

    /// `None` also during a measurement.
    pub(crate) const fn current(&self) -> Option<u32> {
        if let State::Limited { limit, .. } = self.state { Some(limit) } else { None }
    }

    /// `others` are the caller's requests that already run.
    pub(crate) const fn record_start(&mut self, others: u32) {
        self.runs_alone = others == 0;
    }

    /// Short deadlines keep the queue short, and then only refusals show the backlog.
    pub(crate) const fn record_refusal(&mut self) {
        self.window_has_refusal = true;
    }

    pub(crate) fn record(&mut self, completion: &Completion, now: Instant) {
        if self.has_expired(now) {
            self.expire();
        }
        if self.runs_alone {
            self.base_time = completion.time;
        }

        if !matches!(self.state, State::Measuring) {
            self.add_to_window(completion);
        } else if self.runs_alone {
            let limit = self.wanted_limit();
            self.state =
                if limit < self.load.running { State::Limited { limit, windows: 0 } } else { State::Unlimited };
        }
        let is_limited = !matches!(self.state, State::Unlimited);
        self.expires_at = is_limited.then(|| now + self.load.time * PATIENCE);
    }

    fn has_expired(&self, now: Instant) -> bool {
        self.expires_at.is_some_and(|at| now >= at)
    }

    fn expire(&mut self) {
        if matches!(self.state, State::Measuring) {
            // Otherwise each window would start another measurement, which the same stuck request prevents.
            self.base_time = self.load.time;
        }
        self.state = State::Unlimited;
    }

    fn add_to_window(&mut self, completion: &Completion) {
        self.window_requests += 1;
        self.window_fastest = self.window_fastest.min(completion.time);
        if self.window_requests < WINDOW_REQUESTS {
            return;
        }
        self.load = Load { running: completion.running, time: self.window_fastest };
        (self.window_requests, self.window_fastest) = (0, Duration::MAX);

        let wanted = self.wanted_limit();
        let has_refusal = mem::take(&mut self.window_has_refusal);
        let has_backlog = has_refusal || completion.waiting >= completion.running as usize;
        self.state = match self.state {
            _ if completion.waiting == 0 && !has_refusal => State::Unlimited,
            _ if has_backlog && wanted <= completion.running / 2 => State::Measuring,
            // Other callers or `connections` leave it no more than this.
            State::Limited { limit, .. } if completion.running < limit / 2 => State::Unlimited,
            State::Limited { windows: MAX_WINDOWS, .. } => State::Measuring,
            State::Limited { limit, windows } => State::Limited { limit: limit.max(wanted), windows: windows + 1 },
            state => state,
        };
    }

    /// By Little's law, the rate under load times the time without load.
    fn wanted_limit(&self) -> u32 {
        let work = u128::from(self.load.running) * (self.base_time + TOLERATED_WAIT).as_nanos() * GAIN_PERCENT;
        u32::try_from(work.div_ceil(self.load.time.as_nanos().max(1) * 100)).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests;
